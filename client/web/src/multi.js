// Several edges of a cluster, used as one.

import { StatusError } from "./connection.js";
import { Edge } from "./edge.js";
import { Emitter } from "./emitter.js";
import { Requests } from "./requests.js";

/**
 * @typedef {import("./chunks.js").Message} Message
 * @typedef {import("./connection.js").NetConnection} NetConnection
 */

/** Edges of one connection. */
const EDGES_MAX = 16;

/** How long a call waits for an edge, in milliseconds. */
const CALL_WAIT = 10_000;

/** The pause before undecided requests are repeated, in milliseconds. An edge lets a client resume once per second. */
const REPEAT_PAUSE = 1200;

/**
 * Several edges of one cluster, used in place of a {@link NetConnection}. One of them does the work. When it is lost, the
 * next one goes on with all shared objects and streams; what was written meanwhile is written once. Events: `netStatus` with
 * `info`, `switch` when another edge has taken over, and `close`.
 * @extends {Emitter<{netStatus: {info: import("./connection.js").Info}, close: {}, switch: {}}>}
 */
export class MultiConnection extends Emitter {
  /** The methods that servers can call. @type {Record<string, (...args: any[]) => any>} */
  client = {};

  /**
   * Whether a write that is answered with `SharedObject.Undecided` stays pending until its outcome is known. It is repeated
   * under its number, so it is applied at most once. `sync` then has its `success` or `reject`.
   */
  awaitOutcomes = false;

  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #repetition;
  /** @type {Edge[]} */
  #edges = [];
  /** The edge that does the work, or is about to. @type {NetConnection | null} */
  #next = null;
  /** The same, as soon as it has the session. @type {NetConnection | null} */
  #primary = null;
  #session = "";
  #requests = new Requests();
  /** @type {Map<string, (body: Uint8Array) => void>} */
  #objects = new Map();

  /** The address of the edge in use. */
  get uri() {
    return this.#primary?.uri ?? "";
  }

  get connected() {
    return this.#primary !== null;
  }

  /**
   * Connects to an application at several edges. Further arguments are passed to the application.
   * @param {string[]} uris
   * @param {...unknown} args
   * @returns {Promise<void>} Resolves when one of them can be used. The others follow.
   */
  async connect(uris, ...args) {
    this.close();
    if (uris.length === 0 || uris.length > EDGES_MAX) {
      throw new RangeError(`a MultiConnection has 1 to ${EDGES_MAX} addresses`);
    }
    const random = crypto.getRandomValues(new Uint8Array(16));
    this.#session = Array.from(random, (byte) => byte.toString(16).padStart(2, "0")).join("");
    this.#requests = new Requests();
    const identity = { selvageSession: this.#session };
    const open = (/** @type {NetConnection} */ connection, /** @type {string} */ uri) => {
      connection.client = this.client;
      connection.addEventListener("netStatus", ({ info }) => this.#tell(info));
      return connection._follower(uri, identity, ...args);
    };
    const edges = uris.map((uri) => new Edge(uri, open, () => this.#choose()));
    this.#edges = edges;
    try {
      await Promise.any(edges.map((edge) => edge.dial()));
    } catch (error) {
      this.close();
      const description = /** @type {AggregateError} */ (error).errors.map(({ message }) => message).join("; ");
      throw new StatusError({ code: "NetConnection.Setup.Failed", description });
    }
    await this.#ready();
    this.#tell({ code: "NetConnection.Setup.Success", level: "status" });
  }

  /** Closes the connections to all edges. */
  close() {
    clearTimeout(this.#repetition);
    const edges = this.#edges;
    this.#edges = [];
    [this.#next, this.#primary] = [null, null];
    edges.forEach((edge) => edge.close());
    if (edges.length > 0) {
      this._emit("close", {});
    }
  }

  /**
   * Calls a method of the application. If no edge can be reached, it waits for one. A call is not repeated: if its edge is
   * lost before it answers, nobody knows whether it was carried out.
   * @param {string} method
   * @param {...unknown} args
   * @returns {Promise<any>} What it returns.
   */
  async call(method, ...args) {
    return (await this.#ready()).call(method, ...args);
  }

  /** @param {string} name @param {((body: Uint8Array) => void) | null} receive */
  _follow(name, receive) {
    receive ? this.#objects.set(name, receive) : this.#objects.delete(name);
    this.#primary?._follow(name, receive);
  }

  /** @param {string} name @param {Message} message */
  _request(name, message) {
    this.#requests.add({ name, message });
    if (!this.#requests.isHolding) {
      this.#primary?._send(message);
    }
  }

  /** @param {Message} message */
  _answered(message) {
    this.#requests.answered(message);
  }

  /** @param {string} name @param {boolean} isUndecided */
  _refused(name, isUndecided) {
    if (!this.awaitOutcomes) {
      return undefined;
    }
    const message = this.#requests.refused(name, isUndecided);
    this.#repeatLater();
    return message;
  }

  /** @param {Message | null} message */
  _isHeld(message) {
    return this.#requests.isHeld(message);
  }

  /** @param {number} number */
  _delivered(number) {
    return this.#requests.delivered(number);
  }

  /** @param {(message: Message) => void} receive */
  async _open(receive) {
    return (await this.#ready())._open(receive);
  }

  /** @param {number} stream */
  _delete(stream) {
    this.#primary?._delete(stream);
  }

  /** @param {number} stream @param {string} method @param {...unknown} args */
  _command(stream, method, ...args) {
    this.#primary?._command(stream, method, ...args);
  }

  get _waiting() {
    return this.#primary?._waiting ?? 0;
  }

  /** @param {Message} message */
  _send(message) {
    this.#primary?._send(message);
  }

  /** The edge in use, as soon as there is one. @returns {Promise<NetConnection>} */
  #ready() {
    if (this.#primary) {
      return Promise.resolve(this.#primary);
    }
    return new Promise((resolve, reject) => {
      const end = () => {
        clearTimeout(timer);
        this.removeEventListener("switch", end);
        this.removeEventListener("close", end);
        const failed = { code: "NetConnection.Call.Failed", description: "no edge can be reached" };
        this.#primary ? resolve(this.#primary) : reject(new StatusError(failed));
      };
      const timer = setTimeout(end, CALL_WAIT);
      this.addEventListener("switch", end);
      this.addEventListener("close", end);
    });
  }

  /** An edge was connected, lost, or is about to end. */
  #choose() {
    const open = this.#edges.filter(({ connection }) => connection);
    const stays = open.filter(({ isLeaving }) => !isLeaving);
    const candidates = stays.length > 0 ? stays : open;
    if (candidates.some(({ connection }) => connection === this.#next)) {
      return;
    }
    this.#next = candidates[0]?.connection ?? null;
    this.#primary = null;
    if (this.#next) {
      this.#take(this.#next);
    }
  }

  /** Gives the work to another edge. @param {NetConnection} connection */
  async #take(connection) {
    try {
      await connection.call("selvage.resume", this.#session, this.#requests.first);
    } catch {
      // Lost meanwhile, or a server of others, which does not know sessions.
    }
    if (this.#next !== connection) {
      return;
    }
    this.#primary = connection;
    this.#objects.forEach((receive, name) => connection._follow(name, receive));
    // Objects and streams begin anew, and then come the requests.
    this._emit("switch", {});
    const [object] = this.#objects.keys();
    this.#requests.again(object).forEach((message) => connection._send(message));
    // An edge that is left behind, but not lost.
    this.#edges.filter(({ isLeaving, connection: other }) => isLeaving && other !== connection).forEach((edge) => edge.connection?.close());
  }

  #repeatLater() {
    clearTimeout(this.#repetition);
    if (this.#requests.isHolding) {
      this.#repetition = setTimeout(() => this.#repeat(), REPEAT_PAUSE);
    }
  }

  /** Repeats the undecided requests. The Raft log decides each number once, so the answers are their outcomes. */
  async #repeat() {
    const connection = this.#primary;
    // The edge would answer a pending request because of the resumption, and again when it is repeated.
    if (!connection || !this.#requests.isHolding || this.#requests.isPending) {
      this.#repeatLater();
      return;
    }
    const first = this.#requests.first;
    const isResumed = await connection.call("selvage.resume", this.#session, first).then(
      () => true,
      () => false,
    );
    if (isResumed && this.#primary === connection && this.#requests.first === first) {
      this.#requests.again(undefined).forEach((message) => connection._send(message));
    }
    this.#repeatLater();
  }

  /** @param {import("./connection.js").Info} info */
  #tell(info) {
    this._emit("netStatus", { info });
  }
}
