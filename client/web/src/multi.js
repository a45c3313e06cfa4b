// Several edges of a cluster, used as one.

import { UNCALLABLE, call } from "./call.js";
import { Calls } from "./calls.js";
import { hostOf } from "./connection.js";
import { Edge } from "./edge.js";
import { Emitter } from "./emitter.js";
import { encodeValues } from "./events.js";
import { Objects } from "./objects.js";
import { GRACE, Outcome } from "./outcome.js";
import { CALL_FAILED, StatusError } from "./status.js";

/**
 * @typedef {import("./connection.js").ConnectionEvents} ConnectionEvents
 * @typedef {import("./connection.js").GetToken} GetToken
 * @typedef {import("./connection.js").Methods} Methods
 * @typedef {import("./connection.js").NetConnection} NetConnection
 * @typedef {import("./status.js").Info} Info
 */

/**
 * What belongs to one `connect`.
 * @typedef {object} Run
 * @property {Edge[]} edges
 * @property {Calls} calls
 * @property {unknown[]} args
 * @property {{uri: string, id: string} | null} cluster The cluster in use, and the edge that has named it.
 * @property {Map<string, string>} named The cluster that each URL has last named.
 * @property {boolean} mayChoose Enough edges of one cluster have accepted the client.
 * @property {((reason: Partial<Info>) => void) | null} failSetup Until the setup has ended.
 */

/** Edges of one connection. */
const EDGES_MAX = 16;

/** How long a stream waits for an edge, and how long an edge may take to continue the session, in milliseconds. */
const EDGE_WAIT = 10_000;

/** How long all edges together may take to accept the client if all are needed, as in the original. In milliseconds. */
const SETUP_TIME = 3000;

/** How long the other edges may take to name their cluster if one edge is enough, in milliseconds. */
const COMPARISON_TIME = 500;

const LOCKS = ["selvage.lock", "selvage.unlock"];

/**
 * Several edges of one cluster, used in place of a {@link NetConnection}. One of them does the work. When it is lost, the
 * next one goes on with all shared objects and streams; what was written meanwhile is written once. Lost edges are dialled again,
 * until the program closes the connection or the application's script dismisses the client. An edge is also left when it is drained,
 * or is silent for 5 s. The pause between two attempts doubles up to 8 s.
 *
 * A drain and the renewal of a token are planned changes, in which a stream keeps its old connection until the new one has taken
 * over. Plays and publishes then lose no message. After a lost connection, a live play repeats no message but may miss some, a
 * recording plays on with its next frame, and a publish continues with a key frame. A publish moves only while the origins have a
 * majority.
 *
 * Events: `netStatus` with `info`, `switch` when another edge has taken over, `edge` with `uri` and `error` when one is connected
 * (`null`), lost or cannot be connected, and `close`.
 * @extends {Emitter<ConnectionEvents>}
 */
export class MultiConnection extends Emitter {
  static {
    UNCALLABLE.add(this.prototype);
  }

  /**
   * Whether a request that is answered with `SharedObject.Undecided` stays pending until its outcome is known, for nine minutes
   * at most. It is repeated under its number, so it is applied at most once. Later writes and messages wait for an undecided write
   * or message. Appends to one list are sent one at a time, but a repeated increment can follow later increments.
   */
  awaitOutcomes = false;

  /** How many edges {@link connect} needs: one within ten seconds, or all within three. @type {"one" | "all"} */
  need = "one";

  /**
   * Is called whenever an edge is dialled, which also happens when the last token expires. Its result is added to the URL as `token`.
   * If the function throws, it is called again after a pause. If the edge refuses an open object with the new token, six further
   * tokens are tried. The object then gets `SharedObject.NoReadAccess`, and the program must call {@link connect} again.
   * @type {GetToken | undefined}
   */
  getToken;

  /** @type {Objects} */
  _objects = new Objects({
    awaitsOutcomes: () => this.awaitOutcomes,
    hasTokens: () => this.getToken !== undefined,
    redial: (isSessionLost) => this.#redial(isSessionLost),
  });

  /** @type {any} */
  #client = {};
  /** @type {Run | null} */
  #run = null;
  /** The edge that does the work, or is about to. @type {NetConnection | null} */
  #next = null;
  /** The same, as soon as it has the session. @type {NetConnection | null} */
  #primary = null;
  /** Promises for the edge in use. @type {Set<Outcome>} */
  #waiting = new Set();
  /** Releases the objects. Otherwise a visitor who has closed the page would stay present for five more seconds. */
  #hide = () => {
    if (this._objects.hasPresence) {
      this._objects.leave();
      this.#primary?.close();
    }
  };

  /**
   * The options set the properties of their names.
   * @param {{awaitOutcomes?: boolean, need?: "one" | "all", getToken?: GetToken}} [options]
   */
  constructor({ awaitOutcomes = false, need = "one", getToken } = {}) {
    super();
    [this.awaitOutcomes, this.need, this.getToken] = [awaitOutcomes, need, getToken];
  }

  /** The methods that servers can call. It may be an instance of a class. @returns {Methods} */
  get client() {
    return this.#client;
  }

  /** @param {Methods | object} client */
  set client(client) {
    this.#client = client;
  }

  /** The address of the edge in use. */
  get uri() {
    return this.#primary?.uri ?? "";
  }

  /** Whether an edge is in use. */
  get connected() {
    return this.#primary !== null;
  }

  /**
   * Connects to an application at one or several edges of a cluster. Further arguments are passed to the application.
   * `netStatus` reports `NetConnection.Setup.Success`, or `NetConnection.Setup.Failed` with the reason for each edge. The setup fails
   * if the URLs lead to different clusters or applications. An edge of another cluster that answers later is not used.
   * @param {string | readonly string[]} uris
   * @param {...unknown} args
   * @returns {Promise<void>} Resolves when as many can be used as {@link need} says. The others follow.
   */
  async connect(uris, ...args) {
    this.close();
    // A listener of `close` may have connected, too.
    this.#stop();
    const list = typeof uris === "string" ? [uris] : uris;
    if (list.length === 0 || list.length > EDGES_MAX) {
      throw new RangeError(`a MultiConnection has 1 to ${EDGES_MAX} addresses`);
    }
    const calls = new Calls(
      (info) => this.#tell(info),
      (method, values) => call(this.client, method, values),
    );
    /** @type {Run} */
    const run = { edges: [], calls, args, cluster: null, named: new Map(), mayChoose: false, failSetup: null };
    const open = (/** @type {NetConnection} */ connection, /** @type {string} */ uri) => this.#open(run, connection, uri);
    run.edges = list.map((uri, index) => new Edge(uri, open, () => this.#run === run && this.#changed(run.edges[index])));
    this.#run = run;
    this._objects.open(newSession());
    globalThis.addEventListener?.("pagehide", this.#hide);
    /** @type {Partial<Info> | null} */
    const failure = await new Promise((resolve) => {
      run.failSetup = resolve;
      this.#setUp(run).then(
        () => resolve(null),
        () => resolve({ description: reasonsOf(run.edges) }),
      );
    });
    run.failSetup = null;
    if (failure || this.#run !== run) {
      const info = { description: "the connection was closed", ...failure, code: "NetConnection.Setup.Failed", level: "error" };
      // Otherwise the program has closed it, or has connected it anew.
      if (this.#run === run) {
        this.close();
        this.#tell(info);
      }
      throw new StatusError(info);
    }
    this.#tell({ code: "NetConnection.Setup.Success", level: "status" });
  }

  /** Closes the connections to all edges. */
  close() {
    if (this.#run) {
      this._objects.flush();
    }
    if (this.#run) {
      this.#stop();
      this._emit("close", {});
    }
  }

  /** Closes the connections, and settles every promise. */
  #stop() {
    const run = this.#run;
    if (!run) {
      return;
    }
    [this.#run, this.#next, this.#primary] = [null, null, null];
    globalThis.removeEventListener?.("pagehide", this.#hide);
    this._objects.leave();
    run.failSetup?.({});
    run.calls.close();
    run.edges.forEach((edge) => edge.close());
    this.#settleWaiting();
    this._objects.close();
  }

  /**
   * Calls a method of the application's script. If the edge is lost, the call is repeated at another one and carried out once.
   * Without an edge that reaches the script, it waits up to 30 s. If it fails with the code `NetConnection.Call.Undecided`, it
   * may have been carried out: the instance was lost, or a server without numbered calls. `netStatus` reports
   * `NetConnection.Connect.Restarted` when the script has a new `Client` for this connection, and `NetConnection.Call.Missed` when
   * calls of the script did not arrive. An instance keeps its calls for 30 s, and 2 MiB of them for all clients.
   * @param {string} method
   * @param {...unknown} args
   * @returns {Promise<any>} The value that the method returns.
   */
  async call(method, ...args) {
    if (LOCKS.includes(method)) {
      // A call that cannot be encoded must not take a request number.
      encodeValues(...args);
      return this._objects.lock(method, args);
    }
    // Methods of the edge itself belong to one connection.
    if (!this.#run || method.startsWith("selvage.")) {
      return (await this.#ready()).call(method, ...args);
    }
    return this.#run.calls.call(method, args);
  }

  /** What the edges name as their cluster and application instance, if they do. */
  get _cluster() {
    return this.#run?.cluster?.id;
  }

  /** The connection for a new message stream. */
  _edge() {
    return this.#ready();
  }

  /** Resolves when enough edges are connected, and one of them is in use. @param {Run} run */
  async #setUp(run) {
    const dialled = run.edges.map((edge) => edge.dial());
    if (this.need === "all") {
      if (!(await isWithin(SETUP_TIME, Promise.all(dialled)))) {
        throw new Error("an edge is late");
      }
    } else {
      await Promise.any(dialled);
      await isWithin(COMPARISON_TIME, Promise.allSettled(run.cluster ? dialled : []));
    }
    if (this.#run === run) {
      run.mayChoose = true;
      this.#choose();
      await this.#ready();
    }
  }

  /** Connects to one edge. @param {Run} run @param {NetConnection} connection @param {string} uri */
  async #open(run, connection, uri) {
    connection.getToken = this.getToken?.bind(this);
    connection._called = (method, values) => run.calls.handleCall(connection, method, values);
    connection.addEventListener("netStatus", ({ info }) => this.#handleStatus(run, info));
    connection.addEventListener("close", () => run.calls.handleDown(connection));
    const identity = { selvageSession: this._objects.session, selvageCalls: true, selvagePositions: true };
    const info = await connection._follower(uri, identity, ...run.args).catch((error) => {
      if (error instanceof StatusError && isDismissal(error.info)) {
        this.#handleStatus(run, /** @type {Info} */ (error.info));
      }
      throw error;
    });
    if (this.#run !== run) {
      return;
    }
    if (info?.selvageCluster) {
      this.#checkCluster(run, uri, info.selvageCluster);
    }
  }

  /** Refuses an edge of another cluster, which would never get what is written. @param {Run} run @param {string} uri @param {string} id */
  #checkCluster(run, uri, id) {
    const known = run.cluster ?? { uri, id };
    if (id !== known.id && run.named.get(uri) !== known.id) {
      const edges = `${hostOf(known.uri)} and ${hostOf(uri)}`;
      const description = `${edges} are different clusters or applications; a MultiConnection needs edges of one`;
      run.failSetup?.({ description });
      throw new StatusError({ code: "NetConnection.Connect.Failed", level: "error", description });
    }
    run.named.set(uri, id);
    run.cluster = id === known.id ? known : { uri, id };
    if (id !== known.id) {
      // The cluster was recreated.
      this.#redial(true);
    }
  }

  /** @param {Run} run @param {Info} info */
  #handleStatus(run, info) {
    if (this.#run !== run) {
      return;
    }
    if (isDismissal(info) && run.failSetup) {
      run.failSetup(info);
      return;
    }
    this.#tell(info);
    if (this.#run === run && isDismissal(info)) {
      this.close();
    } else if (this.#run === run && info.code === "NetConnection.Connect.SessionLost") {
      this.#redial(true);
    }
  }

  /**
   * Dials all edges again.
   * @param {boolean} isSessionLost The Raft log no longer knows the session's numbers. A new session needs new connections.
   */
  #redial(isSessionLost) {
    const run = this.#run;
    [this.#next, this.#primary] = [null, null];
    if (run) {
      const { mayChoose } = run;
      run.mayChoose = false;
      this._objects.attach(null);
      if (isSessionLost) {
        this._objects.renew(newSession());
      }
      run.edges.forEach((edge) => edge.hangUp());
      run.mayChoose = mayChoose;
    }
  }

  /** The edge in use, as soon as there is one. @returns {Promise<NetConnection>} */
  #ready() {
    if (this.#primary) {
      return Promise.resolve(this.#primary);
    }
    const outcome = new Outcome(
      (began) => began + (this.#run ? EDGE_WAIT : GRACE),
      () => {
        this.#waiting.delete(outcome);
        return unreachable();
      },
    );
    this.#waiting.add(outcome);
    return outcome.promise;
  }

  #settleWaiting() {
    this.#waiting.forEach(({ resolve, reject }) => (this.#primary ? resolve(this.#primary) : reject(unreachable())));
    this.#waiting.clear();
  }

  /** An edge was connected, lost, or is about to end. @param {Edge} edge */
  #changed({ uri, error, isLeaving, connection }) {
    this.#choose();
    if (!connection || !isLeaving) {
      this._emit("edge", { uri, error });
    }
  }

  #choose() {
    const open = this.#run?.mayChoose ? this.#run.edges.filter(({ connection }) => connection) : [];
    const stays = open.filter(({ isLeaving }) => !isLeaving);
    const candidates = stays.length > 0 ? stays : open;
    if (candidates.some(({ connection }) => connection === this.#next)) {
      return;
    }
    candidates.sort((one, other) => one.since - other.since);
    const next = candidates[0]?.connection ?? null;
    [this.#next, this.#primary] = [next, null];
    this._objects.attach(null);
    if (next && this.#next === next) {
      this.#take(next);
    }
  }

  /** Gives the work to another edge. @param {NetConnection} connection */
  async #take(connection) {
    const mute = setTimeout(() => connection.close(), EDGE_WAIT);
    // Servers of other vendors do not support sessions.
    const isNumbered = await this._objects.requests.resume(connection).then(
      () => true,
      () => false,
    );
    clearTimeout(mute);
    const run = this.#run;
    if (!run || this.#next !== connection) {
      return;
    }
    this.#primary = connection;
    run.calls.setPrimary(connection);
    this._objects.attach(connection, isNumbered);
    if (this.#primary === connection) {
      this.#settleWaiting();
      this._emit("switch", {});
    }
    run.edges.filter(({ isLeaving, connection: other }) => isLeaving && other !== connection).forEach((edge) => edge.connection?._retire());
  }

  /** @param {Info} info */
  #tell(info) {
    this._emit("netStatus", { info });
  }
}

function newSession() {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

const unreachable = () => new StatusError({ code: CALL_FAILED, description: "no edge can be reached" });

/** Whether the script has rejected, redirected or disconnected the client. @param {Partial<Info> | undefined} info */
const isDismissal = (info) => info?.selvageCause === "dismissed";

/** Why edges have no connection. @param {Edge[]} edges */
function reasonsOf(edges) {
  const missing = edges.filter(({ connection }) => !connection);
  return missing.map(({ uri, error }) => error?.message ?? `${hostOf(uri)} does not answer`).join("; ");
}

/** Whether a promise resolves in time. @param {number} wait In milliseconds. @param {Promise<unknown>} promise @returns {Promise<boolean>} */
function isWithin(wait, promise) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(() => resolve(false), wait);
    promise.then(() => resolve(true), reject).finally(() => clearTimeout(timer));
  });
}
