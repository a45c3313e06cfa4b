// Several edges of a cluster, used as one.

import { call } from "./call.js";
import { Calls } from "./calls.js";
import { StatusError } from "./connection.js";
import { Edge, hostOf } from "./edge.js";
import { Emitter } from "./emitter.js";
import { Requests } from "./requests.js";

/**
 * @typedef {import("./chunks.js").Message} Message
 * @typedef {import("./connection.js").NetConnection} NetConnection
 */

/** Edges of one connection. */
const EDGES_MAX = 16;

/** How long a stream waits for an edge, and how long an edge may take to continue the session, in milliseconds. */
const EDGE_WAIT = 10_000;

/** How long all edges together may take to accept the client if all are needed, as in the original. In milliseconds. */
const SETUP_TIME = 3000;

/** The pause before undecided requests are repeated, in milliseconds. An edge lets a client resume once per second. */
const REPEAT_PAUSE = 1200;

/**
 * Several edges of one cluster, used in place of a {@link NetConnection}. One of them does the work. When it is lost, the
 * next one goes on with all shared objects and streams; what was written meanwhile is written once. Events: `netStatus` with
 * `info`, `switch` when another edge has taken over, `edge` with `uri` and `error` when one is connected (`null`), lost or
 * cannot be connected, and `close`.
 * @extends {Emitter<{netStatus: {info: import("./connection.js").Info}, close: {}, switch: {}, edge: {uri: string, error: Error | null}}>}
 */
export class MultiConnection extends Emitter {
  /** The methods that servers can call. @type {Record<string, (...args: any[]) => any>} */
  client = {};

  /**
   * Whether a write that is answered with `SharedObject.Undecided` stays pending until its outcome is known. It is repeated
   * under its number, so it is applied at most once. `sync` then has its `success` or `reject`.
   */
  awaitOutcomes = false;

  /** How many edges {@link connect} needs: one within ten seconds, or all within three. @type {"one" | "all"} */
  need = "one";

  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #repetition;
  /** @type {Edge[]} */
  #edges = [];
  /** The edge that does the work, or is about to. @type {NetConnection | null} */
  #next = null;
  /** The same, as soon as it has the session. @type {NetConnection | null} */
  #primary = null;
  #session = "";
  #isNumbered = false;
  #requests = new Requests();
  /** @type {Calls | null} */
  #calls = null;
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
   * @returns {Promise<void>} Resolves when as many can be used as {@link need} says. The others follow.
   */
  async connect(uris, ...args) {
    this.close();
    if (uris.length === 0 || uris.length > EDGES_MAX) {
      throw new RangeError(`a MultiConnection has 1 to ${EDGES_MAX} addresses`);
    }
    const random = crypto.getRandomValues(new Uint8Array(16));
    this.#session = Array.from(random, (byte) => byte.toString(16).padStart(2, "0")).join("");
    this.#requests = new Requests();
    const calls = new Calls(
      (info) => this.#tell(info),
      (method, values) => call(this.client, method, values),
    );
    this.#calls = calls;
    const identity = { selvageSession: this.#session, selvageCalls: true };
    const open = (/** @type {NetConnection} */ connection, /** @type {string} */ uri) => {
      connection._called = (method, values) => calls.handleCall(connection, method, values);
      connection.addEventListener("netStatus", ({ info }) => this.#tell(info));
      connection.addEventListener("close", () => calls.handleDown(connection));
      return connection._follower(uri, identity, ...args);
    };
    const edges = uris.map((uri, index) => new Edge(uri, open, () => this.#edges === edges && this.#changed(index)));
    this.#edges = edges;
    try {
      await this.#dial(edges);
      await this.#ready();
    } catch {
      const missing = edges.filter(({ connection }) => !connection);
      const reasons = missing.map(({ uri, error }) => error?.message ?? `${hostOf(uri)} does not answer`);
      const info = { code: "NetConnection.Setup.Failed", level: "error", description: reasons.join("; ") };
      // Otherwise the program has closed it, or has connected it anew.
      if (this.#edges === edges) {
        this.close();
        this.#tell(info);
      }
      throw new StatusError(info);
    }
    this.#tell({ code: "NetConnection.Setup.Success", level: "status" });
  }

  /** Resolves when enough edges are connected. @param {Edge[]} edges */
  async #dial(edges) {
    const dialled = edges.map((edge) => edge.dial());
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer;
    try {
      if (this.need === "all") {
        await Promise.race([Promise.all(dialled), new Promise((_, reject) => (timer = setTimeout(reject, SETUP_TIME)))]);
      } else {
        await Promise.any(dialled);
      }
    } finally {
      clearTimeout(timer);
    }
  }

  /** Closes the connections to all edges. */
  close() {
    clearTimeout(this.#repetition);
    const edges = this.#edges;
    this.#edges = [];
    [this.#next, this.#primary] = [null, null];
    this.#calls?.close();
    this.#calls = null;
    edges.forEach((edge) => edge.close());
    if (edges.length > 0) {
      this._emit("close", {});
    }
  }

  /**
   * Calls a method of the application's script. If the edge is lost, the call is repeated at another one and carried out once.
   * Without an edge that reaches the script, it waits up to 30 s. If it fails with the code `NetConnection.Call.Undecided`, it
   * may have been carried out: the instance was lost, or a server without numbered calls.
   * @param {string} method
   * @param {...unknown} args
   * @returns {Promise<any>} What it returns.
   */
  async call(method, ...args) {
    // Methods of the edge itself, such as locks, belong to one connection.
    if (!this.#calls || method.startsWith("selvage.")) {
      return (await this.#ready()).call(method, ...args);
    }
    return this.#calls.call(method, args);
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

  get _isNumbered() {
    return this.#isNumbered;
  }

  /** @param {Message} message */
  _answered(message) {
    this.#requests.answered(message);
  }

  /** @param {string} name @param {boolean} isUndecided */
  _refused(name, isUndecided) {
    const message = this.#requests.refused(name, isUndecided && this.awaitOutcomes);
    this.#repeatLater();
    return message;
  }

  /** @param {string} name @param {boolean} isBare */
  _refusesFiller(name, isBare) {
    return this.#requests.refusesFiller(name, isBare);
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
      const timer = setTimeout(end, EDGE_WAIT);
      this.addEventListener("switch", end);
      this.addEventListener("close", end);
    });
  }

  /** An edge was connected, lost, or is about to end. @param {number} index */
  #changed(index) {
    const { uri, error, isLeaving, connection } = this.#edges[index];
    this.#choose();
    if (!connection || !isLeaving) {
      this._emit("edge", { uri, error });
    }
  }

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
    const mute = setTimeout(() => connection.close(), EDGE_WAIT);
    let isNumbered = true;
    try {
      // An edge that is left behind still answers requests meanwhile.
      for (let first = 0; first !== this.#requests.first; ) {
        first = this.#requests.first;
        await connection.call("selvage.resume", this.#session, first);
      }
    } catch {
      // Lost meanwhile, or a server of others, which does not know sessions.
      isNumbered = false;
    }
    clearTimeout(mute);
    if (this.#next !== connection) {
      return;
    }
    [this.#primary, this.#isNumbered] = [connection, isNumbered];
    this.#calls?.setPrimary(connection);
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
