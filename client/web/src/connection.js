// A connection to an application.

import { Reader, Writer } from "./amf.js";
import { call } from "./call.js";
import { Decoder, TYPE, begin, encode, hello, setting } from "./chunks.js";
import { Emitter } from "./emitter.js";

/**
 * What a server says about a connection, a call or an object.
 * @typedef {object} Info
 * @property {string} code Such as `NetConnection.Connect.Success`.
 * @property {string} level
 * @property {string} [description]
 * @property {string} [selvageCause] Why a call of a `MultiConnection` has failed, such as `overloaded`.
 */

const FAILED = "NetConnection.Call.Failed";

/** In `capsEx` of enhanced RTMP. */
const RECONNECT = 1;

const PING = 6;
const PONG = 7;

/** Bytes in one message of the WebSocket. The server takes up to 1 MiB. */
const FRAME_MAX = 512 * 1024;

/** What browsers can decode, for servers that withhold the rest. */
const CODECS = ["avc1", "hvc1", "av01", "vp09", "mp4a", "Opus", "fLaC"];

/** Bytes after which the server is told that they have arrived, until it says otherwise. */
const WINDOW = 2_500_000;

/** How long an edge may take to say why it has refused a page, in milliseconds. */
const EXPLANATION = 2000;

/** A refusal by the server. `code` is that of its status. */
export class StatusError extends Error {
  /** @param {Partial<Info> | null | undefined} info */
  constructor(info) {
    super(info?.description || info?.code || "the server gave no reason");
    this.name = "StatusError";
    this.code = info?.code ?? "";
    this._cause = info?.selvageCause;
  }
}

/**
 * A connection to an application, as in ActionScript. Events: `netStatus` with `info`, and `close`.
 * @extends {Emitter<{netStatus: {info: Info}, close: {}, switch: {}, edge: {uri: string, error: Error | null}}>}
 */
export class NetConnection extends Emitter {
  /** The methods that the server can call. @type {Record<string, (...args: any[]) => any>} */
  client = {};
  /** The address of the application. */
  uri = "";
  connected = false;

  /** When the server last sent something. */
  _heard = 0;

  /** Carries out a call of the server. Returns `null` if there is no such method. */
  _called = (/** @type {string} */ method, /** @type {unknown[]} */ args) => call(this.client, method, args);

  /** Fails a `connect` that is under way. @type {(error: Error) => void} */
  #abort = () => {};
  /** @type {WebSocket | null} */
  #socket = null;
  #decoder = new Decoder();
  /** Goes on after the handshake. */
  #begin = () => {};
  #window = WINDOW;
  #acknowledged = 0;
  #last = 0;
  /** @type {Map<number, {resolve: (value: any) => void, reject: (error: Error) => void}>} */
  #calls = new Map();
  /** @type {Map<string, (body: Uint8Array) => void>} */
  #objects = new Map();
  /** @type {Map<number, (message: import("./chunks.js").Message) => void>} */
  #streams = new Map();

  /**
   * Connects to an application: `ws://host:1935/chat/room1`, also written with `rtmp://`. Further arguments are passed to
   * the application.
   * @param {string} uri
   * @param {...unknown} args
   * @returns {Promise<Info>}
   */
  connect(uri, ...args) {
    return this.#connect(uri, {}, args);
  }

  /**
   * Connects a client that leaves when the server asks it to: `NetConnection.Connect.ReconnectRequest`.
   * @param {string} uri
   * @param {...unknown} args
   */
  _follower(uri, ...args) {
    return this.#connect(uri, { capsEx: RECONNECT }, args);
  }

  /**
   * @param {string} uri
   * @param {object} more What else is said about this client.
   * @param {unknown[]} args
   * @returns {Promise<Info>}
   */
  #connect(uri, more, args) {
    this.close();
    const address = new URL(uri.replace(/^rtmp/i, "ws").replace(/^http/i, "ws"));
    const app = decodeURI(address.pathname).replace(/^\/+|\/+$/g, "") + address.search;
    this.uri = uri;
    const socket = new WebSocket(address.href, ["rtmp"]);
    socket.binaryType = "arraybuffer";
    this.#socket = socket;
    this.#decoder = new Decoder();
    this.#acknowledged = 0;
    this.#calls = new Map();
    this.#streams.clear();
    return new Promise((resolve, reject) => {
      let wasOpen = false;
      this.#abort = reject;
      socket.onopen = () => {
        wasOpen = true;
        socket.send(hello());
      };
      this.#begin = () => {
        this._send(begin());
        const scheme = address.protocol === "wss:" ? "rtmps" : "rtmp";
        const setup = {
          app,
          tcUrl: `${scheme}://${address.host}/${app}`,
          flashVer: "SELVAGE WEB",
          objectEncoding: 0,
          fourCcList: CODECS,
          pageUrl: globalThis.location?.href,
          ...more,
        };
        this.#invoke("connect", [setup, ...args]).then((info) => {
          this.connected = true;
          this.#tell(info);
          resolve(info);
        }, reject);
      };
      socket.onmessage = ({ data }) => {
        try {
          this.#receive(new Uint8Array(data));
        } catch (error) {
          this.#end(socket, /** @type {Error} */ (error));
        }
      };
      const closed = async () => {
        const refusal = wasOpen || this.#socket !== socket ? null : await refusalOfPage(address);
        const code = this.connected ? "NetConnection.Connect.Closed" : "NetConnection.Connect.Failed";
        const description = `${address.host} closed the connection, or does not answer`;
        this.#end(socket, new StatusError(refusal ?? { code, description }));
      };
      socket.onclose = closed;
      // Node reports a connection that it cannot open only as an error.
      socket.onerror = () => globalThis.location || closed();
    });
  }

  /** Closes the connection. */
  close() {
    if (this.#socket) {
      this.#end(this.#socket, new StatusError({ code: "NetConnection.Connect.Closed" }));
    }
  }

  /**
   * Calls a method of the application.
   * @param {string} method
   * @param {...unknown} args
   * @returns {Promise<any>} What it returns.
   */
  call(method, ...args) {
    if (!this.connected) {
      return Promise.reject(new StatusError({ code: FAILED, description: "not connected" }));
    }
    return this.#invoke(method, [null, ...args]);
  }

  /**
   * Passes on messages about an object.
   * @param {string} name
   * @param {((body: Uint8Array) => void) | null} receive
   */
  _follow(name, receive) {
    if (receive) {
      this.#objects.set(name, receive);
    } else {
      this.#objects.delete(name);
    }
  }

  /** Sends a request about an object. @param {string} _name @param {import("./chunks.js").Message} message */
  _request(_name, message) {
    this._send(message);
  }

  /** Whether the server is known to continue the numbers of requests. */
  get _isNumbered() {
    return false;
  }

  /** A request was answered. @param {import("./chunks.js").Message} _message */
  _answered(_message) {}

  /**
   * The oldest pending request about an object was refused. Returns it if requests are numbered.
   * @param {string} _name
   * @param {boolean} _isUndecided
   * @returns {import("./chunks.js").Message | undefined}
   */
  _refused(_name, _isUndecided) {
    return undefined;
  }

  /** Whether a refusal is for a request that was repeated only for its number. @param {string} _name @param {boolean} _isBare */
  _refusesFiller(_name, _isBare) {
    return false;
  }

  /** Whether a request waits to be repeated. @param {import("./chunks.js").Message | null} _message */
  _isHeld(_message) {
    return false;
  }

  /**
   * A message to all clients was delivered. Returns it.
   * @param {number} _number
   * @returns {import("./chunks.js").Message | undefined}
   */
  _delivered(_number) {
    return undefined;
  }

  /** Asks the server for a sign of life. */
  _ping() {
    this.#control(PING, 0);
  }

  /**
   * Creates a message stream, and passes on what belongs to it.
   * @param {(message: import("./chunks.js").Message) => void} receive
   * @returns {Promise<number>} Its ID.
   */
  async _open(receive) {
    const stream = await this.call("createStream");
    this.#streams.set(stream, receive);
    return stream;
  }

  /** Deletes a message stream. @param {number} stream */
  _delete(stream) {
    if (this.#streams.delete(stream)) {
      this.#command("deleteStream", 0, [null, stream]);
    }
  }

  /** Sends a command on a message stream. @param {number} stream @param {string} method @param {...unknown} args */
  _command(stream, method, ...args) {
    this.#command(method, 0, [null, ...args], stream);
  }

  /** Bytes that the network has not taken yet. */
  get _waiting() {
    return this.#socket?.bufferedAmount ?? 0;
  }

  /** @param {import("./chunks.js").Message} message */
  _send(message) {
    if (this.#socket?.readyState === WebSocket.OPEN) {
      const bytes = encode(message);
      for (let at = 0; at < bytes.length; at += FRAME_MAX) {
        this.#socket.send(bytes.subarray(at, at + FRAME_MAX));
      }
    }
  }

  /** @param {string} method @param {unknown[]} values */
  #invoke(method, values) {
    const call = ++this.#last;
    const answered = new Promise((resolve, reject) => this.#calls.set(call, { resolve, reject }));
    this.#command(method, call, values);
    return answered;
  }

  /** @param {string} method @param {number} call @param {unknown[]} values @param {number} [stream] */
  #command(method, call, values, stream = 0) {
    const writer = new Writer();
    [method, call, ...values].forEach((value) => writer.value(value));
    this._send({ type: TYPE.command, stream, body: writer.finish() });
  }

  /** @param {number} event @param {number} value */
  #control(event, value) {
    const writer = new Writer();
    writer.u16(event);
    writer.u32(value);
    this._send({ type: TYPE.control, stream: 0, body: writer.finish() });
  }

  /** @param {Uint8Array} bytes */
  #receive(bytes) {
    this._heard = Date.now();
    const { reply, messages } = this.#decoder.push(bytes);
    if (reply) {
      this.#socket?.send(reply);
      this.#begin();
    }
    messages.forEach((message) => this.#handle(message));
    if (this.#decoder.received - this.#acknowledged >= this.#window) {
      this.#acknowledged = this.#decoder.received;
      this._send(setting(TYPE.acknowledgement, this.#acknowledged >>> 0));
    }
  }

  /** @param {import("./chunks.js").Message} message */
  #handle(message) {
    const { type, stream, body } = message;
    const receive = this.#streams.get(stream);
    const reader = new Reader(body);
    if (receive) {
      receive(message);
    } else if (type === TYPE.window) {
      this.#window = reader.u32() || WINDOW;
    } else if (type === TYPE.control && reader.u16() === PING) {
      this.#control(PONG, reader.u32());
    } else if (type === TYPE.object) {
      this.#objects.get(reader.text())?.(body);
    } else if (type === TYPE.command && stream === 0) {
      const [method, call, , ...args] = reader.values();
      this.#commanded(method, call, args);
    }
  }

  /** @param {string} method @param {number} id @param {any[]} args */
  #commanded(method, id, args) {
    const waiting = this.#calls.get(id);
    if (method === "_result" || method === "_error") {
      this.#calls.delete(id);
      method === "_result" ? waiting?.resolve(args[0]) : waiting?.reject(new StatusError(args[0]));
    } else if (method === "onStatus") {
      this.#tell(args[0]);
    } else {
      const result = this._called(method, args);
      if (id > 0) {
        (result ?? Promise.reject(`Method not found (${method}).`)).then(
          (value) => this.#command("_result", id, [null, value]),
          (error) => this.#command("_error", id, [null, { level: "error", code: FAILED, description: String(error) }]),
        );
      }
    }
  }

  /** @param {Info} info */
  #tell(info) {
    this._emit("netStatus", { info });
  }

  /** @param {WebSocket} socket @param {Error} why */
  #end(socket, why) {
    if (this.#socket !== socket) {
      return;
    }
    this.#socket = null;
    this.connected = false;
    socket.close();
    this.#abort(why);
    this.#calls.forEach(({ reject }) => reject(why));
    this.#calls.clear();
    this._emit("close", {});
  }
}

/**
 * Asks an edge whether it refuses this page: browsers do not say why a WebSocket has failed.
 * @param {URL} address That of the WebSocket.
 * @returns {Promise<Partial<Info> | null>}
 */
async function refusalOfPage(address) {
  if (!globalThis.location || globalThis.location.host === address.host) {
    return null;
  }
  try {
    const url = `${address.protocol.replace("ws", "http")}//${address.host}/selvage/page`;
    const response = await fetch(url, { signal: AbortSignal.timeout(EXPLANATION) });
    const description = `${address.host}: ${(await response.text()).trim()}`;
    return response.status === 403 ? { code: "NetConnection.Connect.Rejected", description } : null;
  } catch {
    // The edge cannot be reached, or is of a release that does not answer this.
    return null;
  }
}
