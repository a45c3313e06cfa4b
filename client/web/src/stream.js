// A stream of a connection: plays into a <video>, or publishes a MediaStream.

import { Reader, Writer } from "./amf.js";
import { UNCALLABLE, call } from "./call.js";
import { TYPE } from "./chunks.js";
import { Emitter } from "./emitter.js";
import { message, packet } from "./media.js";
import { Outcome, WAIT } from "./outcome.js";
import { Player } from "./player.js";
import { Publisher } from "./publisher.js";
import { StatusError } from "./status.js";

/**
 * @typedef {import("./connection.js").Info} Info
 * @typedef {import("./connection.js").NetConnection | import("./multi.js").MultiConnection} Connection
 * @typedef {Record<string, (...args: any[]) => void>} Methods
 */

/** In user control messages: how much a player keeps in front. */
const SET_BUFFER = 3;

/** They confirm `play` and `publish`. */
const STARTS = ["NetStream.Play.Start", "NetStream.Publish.Start"];

/** `play` begins with what is published now, or waits for it. */
const LIVE_OR_RECORDED = -2;

/**
 * A stream, as in ActionScript. Event: `netStatus` with `info`.
 *
 *     const stream = new NetStream(connection);
 *     stream.attach(document.querySelector("video"));
 *     await stream.play("a");
 *
 *     const mine = new NetStream(connection);
 *     mine.attach(await navigator.mediaDevices.getUserMedia({ audio: true, video: true }));
 *     await mine.publish("b");
 *
 * @extends {Emitter<{netStatus: {info: Info}}>}
 */
export class NetStream extends Emitter {
  static {
    UNCALLABLE.add(this.prototype);
  }

  /** @type {any} */
  #client = {};
  #connection;
  /** On the connection. */
  #id = 0;
  #name = "";
  #bufferTime = 0.5;
  /** @type {HTMLVideoElement | null} */
  #video = null;
  /** @type {Player | null} */
  #player = null;
  /** @type {MediaStream | null} */
  #media = null;
  /** @type {import("./publisher.js").Rates} */
  #rates = {};
  /** @type {Publisher | null} */
  #publisher = null;
  /** When the publish began. */
  #began = 0;
  /** Waits for the answer to a command. @type {Outcome | null} */
  #waiting = null;
  /** Counts the attempts to begin. A message stream that an earlier attempt gets is deleted. */
  #attempt = 0;
  /** What another edge is told when it takes over. @type {[string, ...unknown[]] | null} */
  #last = null;
  /** Ends what it hears from the connection. */
  #listening = new AbortController();

  /** @param {Connection} connection */
  constructor(connection) {
    super();
    this.#connection = connection;
  }

  /** The methods that data messages call, such as `onMetaData`. It may be an instance of a class. @returns {Methods} */
  get client() {
    return this.#client;
  }

  /** @param {Methods | object} client */
  set client(client) {
    this.#client = client;
  }

  /** Seconds in front of the picture. More means fewer interruptions and a longer delay. */
  get bufferTime() {
    return this.#bufferTime;
  }

  set bufferTime(seconds) {
    this.#bufferTime = seconds;
    if (this.#player) {
      this.#player.bufferTime = seconds;
    }
    this.#announce();
  }

  /** Seconds that are ready to be played. */
  get bufferLength() {
    return this.#player?.bufferLength ?? 0;
  }

  /** The position, in seconds. */
  get time() {
    return this.#publisher ? this.#elapsed() / 1000 : (this.#video?.currentTime ?? 0);
  }

  /**
   * Where the stream is shown, or what is published.
   * @param {HTMLVideoElement | MediaStream} target
   * @param {import("./publisher.js").Rates} [rates] For what is published.
   */
  attach(target, rates = {}) {
    if ("getTracks" in target) {
      this.#media = target;
      this.#rates = rates;
      this.#publisher && this.#encode();
    } else {
      this.#player?.close();
      this.#player = null;
      this.#video = target;
    }
  }

  /**
   * Plays a stream. If nobody publishes it, it begins as soon as somebody does. After a connection was lost, call it again:
   * the picture stays.
   * @param {string} name
   * @param {number} [start] As in ActionScript.
   * @returns {Promise<Info>} The status that confirms it.
   */
  async play(name, start = LIVE_OR_RECORDED) {
    if (name !== this.#name) {
      this.#player?.close();
      this.#player = null;
    }
    this.#player?.repeat();
    this.#name = name;
    return this.#start("play", name, start * 1000, -1000, true);
  }

  /**
   * Publishes what is attached, encoded as this browser can. Pictures are left out while the network is too slow.
   * @param {string} name
   * @param {string} [type] As in ActionScript.
   * @returns {Promise<Info>} The status that confirms it.
   */
  async publish(name, type = "live") {
    this.#name = name;
    this.#began = performance.now();
    return this.#start("publish", name, type);
  }

  /**
   * Calls a method of {@link client} at all viewers.
   * @param {string} method
   * @param {...unknown} args
   */
  send(method, ...args) {
    const writer = new Writer();
    [method, ...args].forEach((value) => writer.value(value));
    this.#connection._send({ type: TYPE.data, stream: this.#id, time: this.#elapsed(), body: writer.finish() });
  }

  /** Stops the picture and the sound. */
  pause() {
    this.#command("pause", true, this.time * 1000);
    this.#video?.pause();
  }

  /** Goes on with what is published now. */
  resume() {
    this.#player?.repeat();
    this.#command("pause", false, this.time * 1000);
    this.#video?.play().catch(() => {});
  }

  /** Ends the stream. It can be used again. */
  close() {
    if (this.#id) {
      this.#connection._delete(this.#id);
    }
    this.#listening.abort();
    this.#name = "";
    this.#last = null;
    this.#player?.close();
    this.#player = null;
    this.#leave();
    this.#answer(new StatusError({ code: "NetStream.Play.Stop", description: "the stream was closed" }));
  }

  /** The message stream is gone. The picture stays. */
  #leave() {
    this.#attempt++;
    this.#id = 0;
    this.#publisher?.close();
    this.#publisher = null;
  }

  /** Begins a stream. A status answers the command. @param {string} method @param {...unknown} args @returns {Promise<Info>} */
  #start(method, ...args) {
    this.#answer(new StatusError({ code: "NetStream.Failed", description: "another command followed" }));
    const late = new StatusError({ code: "NetStream.Failed", description: `the server has not answered ${method} in time` });
    const waiting = (this.#waiting = new Outcome((began) => began + WAIT, () => late));
    this.#last = [method, ...args];
    this.#begin();
    return waiting.promise;
  }

  /** Sends the command with which the stream begins, on a new message stream if there is none. */
  async #begin() {
    const attempt = ++this.#attempt;
    try {
      if (!this.#id) {
        this.#listen();
        const id = await this.#connection._open((message) => this.#handle(message));
        if (attempt !== this.#attempt) {
          this.#connection._delete(id);
          return;
        }
        this.#id = id;
      }
      this.#announce();
      if (this.#last) {
        this.#command(...this.#last);
      }
    } catch (error) {
      if (attempt === this.#attempt) {
        this.#answer(/** @type {Error} */ (error));
      }
    }
  }

  #listen() {
    this.#listening.abort();
    this.#listening = new AbortController();
    const { signal } = this.#listening;
    const closed = () => {
      this.#leave();
      this.#answer(new StatusError({ code: "NetConnection.Connect.Closed" }));
    };
    this.#connection.addEventListener("close", closed, { signal });
    this.#connection.addEventListener("switch", () => this.#again(), { signal });
  }

  /** Another edge has taken over. */
  #again() {
    this.#leave();
    this.#player?.repeat();
    if (this.#last) {
      this.#begin();
    }
  }

  /** Milliseconds since the publish began. */
  #elapsed() {
    return Math.round(performance.now() - this.#began);
  }

  /** Begins to encode what is attached. */
  #encode() {
    this.#publisher?.close();
    this.#publisher = this.#media && new Publisher(this.#media, this.#rates, {
      time: () => this.#elapsed(),
      send: (packet) => this.#connection._send({ ...message(packet), stream: this.#id }),
      waiting: () => this.#connection._waiting,
      fail: (description) => this.#tell({ code: "NetStream.Failed", level: "error", description }),
    });
  }

  /** @param {Info | Error} answer */
  #answer(answer) {
    const waiting = this.#waiting;
    this.#waiting = null;
    answer instanceof Error ? waiting?.reject(answer) : waiting?.resolve(answer);
  }

  /** @param {string} method @param {...unknown} args */
  #command(method, ...args) {
    if (this.#id) {
      this.#connection._command(this.#id, method, ...args);
    }
  }

  /** Says how much is kept in front. */
  #announce() {
    if (this.#id) {
      const writer = new Writer();
      writer.u16(SET_BUFFER);
      writer.u32(this.#id);
      writer.u32(this.#bufferTime * 1000);
      this.#connection._send({ type: TYPE.control, stream: 0, body: writer.finish() });
    }
  }

  /** @param {import("./chunks.js").Message} message */
  #handle(message) {
    const { type, body } = message;
    if (type === TYPE.audio || type === TYPE.video) {
      const media = this.#video && packet(message);
      if (media) {
        this.#player ??= this.#show(/** @type {HTMLVideoElement} */ (this.#video));
        this.#player.push(media);
      }
    } else if (type === TYPE.data) {
      this.#said(body);
    } else if (type === TYPE.command) {
      const [method, , , info] = new Reader(body).values();
      if (method === "onStatus") {
        this.#tell(info);
      }
    }
  }

  /** @param {HTMLVideoElement} video */
  #show(video) {
    const player = new Player(video, (info) => this.#tell(info));
    player.bufferTime = this.#bufferTime;
    return player;
  }

  /** A data message. Its values come from the publisher. @param {Uint8Array} body */
  #said(body) {
    let values;
    try {
      values = new Reader(body).values();
    } catch {
      return;
    }
    const [method, ...args] = values;
    if (method === "onPlayStatus" && args[0]?.code) {
      this.#tell(args[0]);
    }
    call(this.client, method, args);
  }

  /** @param {Info} info */
  #tell(info) {
    if (info.level === "error") {
      this.#answer(new StatusError(info));
    } else if (STARTS.includes(info.code)) {
      try {
        if (this.#last?.[0] === "publish") {
          this.#encode();
        }
        this.#answer(info);
      } catch (error) {
        this.#answer(/** @type {Error} */ (error));
      }
    }
    this._emit("netStatus", { info });
  }
}
