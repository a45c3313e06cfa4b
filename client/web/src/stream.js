// A stream of a connection: plays into a <video>, or publishes a MediaStream.

import { Reader, Writer } from "./amf.js";
import { UNCALLABLE, call } from "./call.js";
import { TYPE } from "./chunks.js";
import { Emitter } from "./emitter.js";
import { packet } from "./media.js";
import { MirroredPublishing } from "./mirrored.js";
import { Outcome, WAIT } from "./outcome.js";
import { Player } from "./player.js";
import { Playing } from "./playing.js";
import { Publisher } from "./publisher.js";
import { Publishing } from "./publishing.js";
import { CLOSED, StatusError } from "./status.js";

/**
 * @typedef {import("./connection.js").Info} Info
 * @typedef {import("./carrier.js").Connection} Connection
 * @typedef {Record<string, (...args: any[]) => void>} Methods
 */

/** The statuses that confirm `play` and `publish`. */
const STARTS = ["NetStream.Play.Start", "NetStream.Publish.Start"];

/** `play` begins with what is published now, or waits for it. */
const LIVE_OR_RECORDED = -2;

/** @typedef {{netStatus: {info: Info}}} StreamEvents */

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
 * A stream plays H.264, HEVC, AV1, VP9, AAC, Opus and FLAC, as far as the browser has them. If the browser cannot decode the audio or
 * the video, the other track plays, and the status is `NetStream.Play.NoSupportedTrackFound`. `play` and `publish` fail after 30 s
 * without an answer.
 *
 * @extends {Emitter<StreamEvents>}
 */
export class NetStream extends Emitter {
  static {
    UNCALLABLE.add(this.prototype);
  }

  /** @type {any} */
  #client = {};
  #connection;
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
  /** @type {Playing | null} */
  #playing = null;
  /** @type {Publishing | MirroredPublishing | null} */
  #publishing = null;

  /** A stream of any of the three kinds of connection. @param {Connection} connection */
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

  /**
   * Seconds of media that are buffered, 0.5 by default. More means fewer interruptions and a longer delay. After an interruption the
   * video plays a little faster, or skips if it is more than 2 s late.
   */
  get bufferTime() {
    return this.#bufferTime;
  }

  set bufferTime(seconds) {
    this.#bufferTime = seconds;
    if (this.#player) {
      this.#player.bufferTime = seconds;
    }
    this.#playing?.setBufferTime(seconds);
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
   * Plays a stream. If nobody publishes it, it begins as soon as somebody does. After a `NetConnection` was lost, call it
   * again: the video keeps its last frame. With a `MultiConnection`, the play continues by itself.
   * @param {string} name
   * @param {number} [start] The second from which a recording is played, as in ActionScript.
   * @returns {Promise<Info>} The status that confirms it.
   */
  async play(name, start = LIVE_OR_RECORDED) {
    if (name !== this.#name) {
      this.#player?.close();
      this.#player = null;
    }
    const started = this.#start("play", name);
    this.#playing = new Playing(this.#connection, { name, start, bufferTime: this.#bufferTime }, {
      message: (message) => this._receive(message),
      status: (info) => this.#handleStatus(info),
      change: () => this.#player?.repeat(),
      fail: (error) => this.#answer(error),
    });
    return started;
  }

  /**
   * Publishes what is attached. The browser chooses the codecs: H.264, else VP9 or AV1; AAC, else Opus. A key frame follows every
   * 2 s. Video frames are left out while the network is too slow.
   * @param {string} name
   * @param {string} [type] `append` continues the stream's recording. `record` replaces the recording once: after a change of
   *   edges the publish appends.
   * @returns {Promise<Info>} The status that confirms it.
   */
  async publish(name, type = "live") {
    const started = this.#start("publish", name);
    this.#began = performance.now();
    const [connection, wanted] = [this.#connection, { name, type }];
    /** @type {import("./publishing.js").Output} */
    const output = {
      requestKey: () => this.#publisher?.requestKey() ?? false,
      status: (info) => this.#handleStatus(info),
      fail: (error) => {
        if (error instanceof StatusError && error.code === CLOSED) {
          this.#stopEncoding();
        }
        this.#answer(error);
      },
    };
    this.#publishing = "clusters" in connection ? new MirroredPublishing(connection, wanted, output) : new Publishing(connection, wanted, output);
    return started;
  }

  /**
   * Calls a method of {@link client} at all viewers. While a `MultiConnection` has no edge, the last 1,024 messages wait for the
   * next edge, and the data of `@setDataFrame` is sent again.
   * @param {string} method
   * @param {...unknown} args
   */
  send(method, ...args) {
    const writer = new Writer();
    [method, ...args].forEach((value) => writer.value(value));
    this.#publishing?.sendData(writer.finish(), this.#elapsed(), [method, args[0]]);
  }

  /** Stops the video and the audio. */
  pause() {
    this.#playing?.pause(true, this.time * 1000);
    this.#video?.pause();
  }

  /** Continues a recording where it was paused, and a live stream with what is published now. */
  resume() {
    this.#player?.repeat();
    this.#playing?.pause(false, this.time * 1000);
    this.#video?.play().catch(() => {});
  }

  /** Ends the stream. It can be used again. */
  close() {
    this.#name = "";
    this.#player?.close();
    this.#player = null;
    this.#leave();
    this.#answer(new StatusError({ code: "NetStream.Play.Stop", description: "the stream was closed" }));
  }

  /** Ends the play or the publish. The video keeps its last frame. */
  #leave() {
    this.#stopEncoding();
    this.#playing?.close();
    this.#publishing?.close();
    [this.#playing, this.#publishing] = [null, null];
  }

  /** Ends what the stream does, and returns the promise for a new command. @param {string} method @param {string} name @returns {Promise<Info>} */
  #start(method, name) {
    this.#leave();
    this.#name = name;
    this.#answer(new StatusError({ code: "NetStream.Failed", description: "another command followed" }));
    const late = new StatusError({ code: "NetStream.Failed", description: `the server has not answered ${method} in time` });
    this.#waiting = new Outcome((began) => began + WAIT, () => late);
    return this.#waiting.promise;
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
      send: (packet) => this.#publishing?.sendMedia(packet),
      waiting: () => this.#publishing?.unsent ?? 0,
      fail: (description) => this.#tell({ code: "NetStream.Failed", level: "error", description }),
    });
  }

  #stopEncoding() {
    this.#publisher?.close();
    this.#publisher = null;
  }

  /** @param {Info | Error} answer */
  #answer(answer) {
    const waiting = this.#waiting;
    this.#waiting = null;
    answer instanceof Error ? waiting?.reject(answer) : waiting?.resolve(answer);
  }

  /** Handles audio, video or data of the play. @param {import("./chunks.js").Message} message */
  _receive(message) {
    const { type, body } = message;
    if (type === TYPE.audio || type === TYPE.video) {
      const media = this.#video && packet(message);
      if (media) {
        this.#player ??= this.#show(/** @type {HTMLVideoElement} */ (this.#video));
        this.#player.push(media);
      }
    } else if (type === TYPE.data) {
      this.#said(body);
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

  /** A status of the server. A command that is refused at first is not sent to further edges. @param {Info} info */
  #handleStatus(info) {
    if (info.level === "error" && this.#waiting && !this.#waiting.isSettled) {
      this.#leave();
    }
    this.#tell(info);
  }

  /** @param {Info} info */
  #tell(info) {
    if (info.level === "error") {
      this.#answer(new StatusError(info));
    } else if (STARTS.includes(info.code)) {
      try {
        if (this.#publishing && !this.#publisher) {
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
