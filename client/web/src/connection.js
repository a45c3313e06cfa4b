// A connection to an application.

import { Reader, Writer } from "./amf.js";
import { UNCALLABLE, call } from "./call.js";
import { Decoder, TYPE, begin, encode, hello, setting } from "./chunks.js";
import { Emitter } from "./emitter.js";
import { Objects } from "./objects.js";
import { CALL_FAILED, CLOSED, StatusError } from "./status.js";
import { lifetimeOf, withToken } from "./token.js";

export { StatusError };

/** @typedef {import("./status.js").Info} Info */

/**
 * Returns a token for one attempt to connect to this URL. Without a token, the URL is used as it is.
 * @typedef {(uri: string) => string | null | undefined | Promise<string | null | undefined>} GetToken
 */

/** @typedef {Record<string, (...args: any[]) => any>} Methods */

/** In `capsEx` of enhanced RTMP. */
const RECONNECT = 1;

/** Events of user control messages. */
const IS_RECORDED = 4;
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

/** How long the token and the handshake may take, and how long the application may take to accept the client, in milliseconds. */
const [HANDSHAKE_WAIT, ACCEPT_WAIT] = [20_000, 120_000];

/** While a call waits: how often the server is asked for a sign of life, in milliseconds, and how many in a row it may miss. */
const [PROBE, PROBES_MAX] = [5000, 4];

/** The host of a URL, whose query may have a key. @param {string} uri */
export const hostOf = (uri) => uri.split(/[/?]/)[2] ?? "";

/** @typedef {{netStatus: {info: Info}, close: {}, switch: {}, edge: {uri: string, error: Error | null}}} ConnectionEvents */

/**
 * A connection to an application, as in ActionScript. Events: `netStatus` with `info`, and `close`.
 *
 * The connection ends when its edge is lost, or is silent for 25 s while a call waits. After `close`, call `connect` again, and then
 * `play`, `publish`, and `connect` of each object.
 * @extends {Emitter<ConnectionEvents>}
 */
export class NetConnection extends Emitter {
  static {
    UNCALLABLE.add(this.prototype);
  }

  /** Is called by each {@link connect}. Its result is added to the URL as `token`. @type {GetToken | undefined} */
  getToken;
  /** The address of the application. */
  uri = "";
  /** Whether the application has accepted the client, and the connection is open. */
  connected = false;

  /** When the server last sent something. */
  _heard = 0;

  /** Carries out a call of the server. Returns `null` if there is no such method. */
  _called = (/** @type {string} */ method, /** @type {unknown[]} */ args) => call(this.client, method, args);

  /** How long the token of {@link getToken} is valid, in milliseconds. @type {number | undefined} */
  _tokenLifetime;

  /** @type {Objects} */
  _objects = new Objects();

  /** Handles a message about an object. @type {(body: Uint8Array) => void} */
  _receive = () => {};

  /** @type {any} */
  #client = {};
  /** From `connect` until the end. `abort` fails a `connect` that is under way. @type {{abort: (error: Error) => void} | null} */
  #attempt = null;
  /** Limits a `connect`, and later the silence of the server. @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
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
  /** @type {Map<number, (message: import("./chunks.js").Message) => void>} */
  #streams = new Map();
  /** The connection closes with its last message stream. */
  #isRetired = false;

  /** The option sets the property of its name. @param {{getToken?: GetToken}} [options] */
  constructor({ getToken } = {}) {
    super();
    this.getToken = getToken;
  }

  /** The methods that the server can call. It may be an instance of a class. @returns {Methods} */
  get client() {
    return this.#client;
  }

  /** @param {Methods | object} client */
  set client(client) {
    this.#client = client;
  }

  get _host() {
    return hostOf(this.uri);
  }

  /**
   * Connects to an application: `ws://host:1935/chat/room1`, also written with `rtmp://`. Further arguments are passed to
   * the application. A page whose host is neither the edge's nor in `http.pages` gets `NetConnection.Connect.Rejected`.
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
    // A listener of `close` may have connected, too.
    this.#stop(new StatusError({ code: CLOSED }));
    return new Promise((resolve, abort) => {
      const address = new URL(uri.replace(/^rtmp/i, "ws").replace(/^http/i, "ws"));
      const attempt = (this.#attempt = { abort });
      const fail = (/** @type {unknown} */ error) => this.#end(attempt, /** @type {Error} */ (error));
      const open = (/** @type {unknown} */ token) => {
        if (this.#attempt === attempt) {
          this._tokenLifetime = token ? lifetimeOf(String(token)) : undefined;
          this.#open(attempt, token ? withToken(address, String(token)) : address, { more, args, resolve });
        }
      };
      this.uri = uri;
      this._objects.open();
      this.#limit(attempt, HANDSHAKE_WAIT);
      (async () => (this.getToken ? open(await this.getToken(uri)) : open(null)))().catch(fail);
    });
  }

  /**
   * @param {{abort: (error: Error) => void}} attempt
   * @param {URL} address
   * @param {{more: object, args: unknown[], resolve: (info: Info) => void}} request
   */
  #open(attempt, address, { more, args, resolve }) {
    const app = decodeURI(address.pathname).replace(/^\/+|\/+$/g, "") + address.search;
    const socket = new WebSocket(address.href, ["rtmp"]);
    socket.binaryType = "arraybuffer";
    this.#socket = socket;
    this.#decoder = new Decoder();
    this.#acknowledged = 0;
    let wasOpen = false;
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
      this.#limit(attempt, ACCEPT_WAIT);
      this.#invoke("connect", [setup, ...args], {
        resolve: (info) => {
          clearTimeout(this.#timer);
          [this.connected, this.#timer] = [true, undefined];
          resolve(info);
          this._objects.attach(this);
          this.#tell(info);
        },
        // The server closes the connection after a refusal.
        reject: attempt.abort,
      });
    };
    socket.onmessage = ({ data }) => {
      try {
        this.#receive(socket, new Uint8Array(data));
      } catch (error) {
        this.#end(attempt, /** @type {Error} */ (error));
      }
    };
    const closed = async () => {
      const refusal = wasOpen || this.#socket !== socket ? null : await refusalOfPage(address);
      const code = this.connected ? CLOSED : "NetConnection.Connect.Failed";
      const description = `${address.host} closed the connection, or does not answer`;
      this.#end(attempt, new StatusError(refusal ?? { code, description }));
    };
    socket.onclose = closed;
    // Node reports a connection that it cannot open only as an error.
    socket.onerror = () => globalThis.location || closed();
  }

  /** Fails a `connect` that takes too long. @param {{abort: (error: Error) => void}} attempt @param {number} wait */
  #limit(attempt, wait) {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => {
      this.#end(attempt, this._lateError());
    }, wait);
  }

  /** The error for a `connect` that times out now. Its description says whether the token or the server is late. */
  _lateError() {
    const description = this.#socket ? `${this._host} does not answer` : "getToken has not returned a token";
    return new StatusError({ code: "NetConnection.Connect.Failed", description });
  }

  /** Closes the connection. */
  close() {
    const attempt = this.#attempt;
    if (attempt) {
      this._objects.flush();
      this.#end(attempt, new StatusError({ code: CLOSED }));
    }
  }

  /**
   * Calls a method of the application.
   * @param {string} method
   * @param {...unknown} args
   * @returns {Promise<any>} The value that the method returns.
   */
  call(method, ...args) {
    if (!this.connected) {
      return Promise.reject(new StatusError({ code: CALL_FAILED, description: "not connected" }));
    }
    this.#timer ??= setTimeout(() => this.#probe(this._heard, 0), PROBE);
    return new Promise((resolve, reject) => this.#invoke(method, [null, ...args], { resolve, reject }));
  }

  /** Ends the connection if calls wait for a server that is silent. @param {number} heard @param {number} missed */
  #probe(heard, missed) {
    const silent = this._heard === heard ? missed + 1 : 0;
    const last = this._heard;
    this.#timer = undefined;
    if (this.#attempt && silent > PROBES_MAX) {
      this.#end(this.#attempt, new StatusError({ code: CLOSED, description: `${this._host} does not answer` }));
    } else if (this.#calls.size > 0) {
      this._ping();
      this.#timer = setTimeout(() => this.#probe(last, silent), PROBE);
    }
  }

  /** Asks the server for a sign of life. */
  _ping() {
    this.#control(PING, 0);
  }

  /** The connection for a new message stream. @returns {Promise<NetConnection>} */
  async _edge() {
    return this;
  }

  /** Closes the connection as soon as its streams have moved to another. */
  _retire() {
    this.#isRetired = true;
    if (this.#streams.size === 0) {
      this.close();
    }
  }

  /**
   * Creates a message stream, and passes on its messages. The only user control message among them is `StreamIsRecorded`.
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
      if (this.#isRetired) {
        this._retire();
      }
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

  /** @param {string} method @param {unknown[]} values @param {{resolve: (value: any) => void, reject: (error: Error) => void}} waiting */
  #invoke(method, values, waiting) {
    const call = ++this.#last;
    this.#command(method, call, values);
    this.#calls.set(call, waiting);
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

  /** @param {WebSocket} socket @param {Uint8Array} bytes */
  #receive(socket, bytes) {
    if (this.#socket !== socket) {
      return;
    }
    this._heard = Date.now();
    const { reply, messages } = this.#decoder.push(bytes);
    if (reply) {
      this.#socket?.send(reply);
      this.#begin();
    }
    // A listener may close the connection.
    messages.forEach((message) => this.#socket === socket && this.#handle(message));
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
    } else if (type === TYPE.control) {
      const event = reader.u16();
      if (event === PING) {
        this.#control(PONG, reader.u32());
      } else if (event === IS_RECORDED) {
        this.#streams.get(reader.u32())?.(message);
      }
    } else if (type === TYPE.object) {
      this._receive(body);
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
      const [socket, result] = [this.#socket, this._called(method, args)];
      /** @param {string} command @param {unknown} value */
      const answer = (command, value) => this.#socket === socket && this.#command(command, id, [null, value]);
      if (id > 0) {
        (result ?? Promise.reject(`Method not found (${method}).`))
          .then((value) => answer("_result", value))
          .catch((error) => answer("_error", { level: "error", code: CALL_FAILED, description: String(error) }));
      }
    }
  }

  /** @param {Info} info */
  #tell(info) {
    this._emit("netStatus", { info });
  }

  /** @param {{abort: (error: Error) => void}} attempt @param {Error} why */
  #end(attempt, why) {
    if (this.#attempt === attempt) {
      this.#stop(why);
      this._emit("close", {});
    }
  }

  /** Closes the socket, and settles every promise. @param {Error} why */
  #stop(why) {
    const [attempt, socket, calls] = [this.#attempt, this.#socket, this.#calls];
    if (!attempt) {
      return;
    }
    clearTimeout(this.#timer);
    [this.#attempt, this.#socket, this.#timer, this.#calls, this.connected] = [null, null, undefined, new Map(), false];
    this.#streams.clear();
    socket?.close();
    attempt.abort(why);
    calls.forEach(({ reject }) => reject(why));
    this._objects.close();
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
    // The edge cannot be reached.
    return null;
  }
}
