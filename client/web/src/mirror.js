// Independent clusters that all get what one client writes and publishes: a MultiConnection for each.

import { Emitter } from "./emitter.js";
import { MirroredObject } from "./mirrored.js";
import { MultiConnection } from "./multi.js";
import { CALL_FAILED, StatusError } from "./status.js";

/** @typedef {import("./connection.js").ConnectionEvents} ConnectionEvents */
/** @typedef {import("./status.js").Info} Info */

/** How long `connect` waits for the other clusters when one has accepted the client, in milliseconds. */
const OTHERS_WAIT_MS = 3000;

/** The pause before a cluster whose setup has failed is dialled again, in milliseconds. */
const REDIAL_MS = 2000;

/**
 * Several clusters that know nothing of each other. Each write, message, call and publish goes once to each cluster, and has a
 * result for each. Reads come from the first cluster that answers, until that is lost. The clusters share no order and no version.
 * If two clients write one slot, the clusters can keep different values for ever, so give each slot one writer. A published video is
 * encoded once, and uploaded once for each cluster.
 *
 * Events: `netStatus` with `info`, whose `cluster` is an index into the URLs; `switch` when plays move; and `close`.
 * @extends {Emitter<ConnectionEvents>}
 */
export class MirrorConnection extends Emitter {
  /** The connection to each cluster, in the order of the URLs. @type {readonly MultiConnection[]} */
  clusters;

  /** The clusters whose setup has succeeded. @type {Set<MultiConnection>} */
  _joined = new Set();
  /** @type {Set<MirroredObject>} */
  _objects = new Set();

  #uris;
  /** The cluster that plays come from. */
  #reader;
  /** Clusters that are joined, or will be dialled again. @type {Set<MultiConnection>} */
  #wanted = new Set();
  /** @type {Set<ReturnType<typeof setTimeout>>} */
  #timers = new Set();
  #wasUsed = false;

  /**
   * @param {readonly (string | readonly string[])[]} uris For each cluster, the URL of an edge or a list of them.
   * @param {ConstructorParameters<typeof MultiConnection>[0]} [options] For each cluster.
   */
  constructor(uris, options) {
    super();
    if (!Array.isArray(uris) || uris.length === 0) {
      throw new RangeError("a MirrorConnection needs a list of clusters");
    }
    this.#uris = [...uris];
    this.clusters = uris.map(() => new MultiConnection(options));
    this.#reader = this.clusters[0];
    this.clusters.forEach((cluster, index) => {
      cluster.addEventListener("netStatus", ({ info }) => this._emit("netStatus", { info: { ...info, cluster: index } }));
      cluster.addEventListener("switch", () => this.#chooseReader(cluster));
      cluster.addEventListener("edge", ({ uri, error }) => {
        this.#chooseReader();
        this._emit("edge", { uri, error });
      });
      // A joined cluster closes only if its script dismisses the client.
      cluster.addEventListener("close", () => this._joined.delete(cluster) && this.#abandon(cluster));
    });
  }

  /** Whether any cluster is connected. */
  get connected() {
    return [...this._joined].some(({ connected }) => connected);
  }

  /**
   * Connects to all clusters, once. The arguments are passed to each application.
   * @param {...unknown} args
   * @returns {Promise<void>} Resolves if one cluster accepts the client. The others are dialled until they do. If two
   *   entries lead to one cluster, only one is used, and `netStatus` has `NetConnection.Setup.Failed` for the other.
   */
  async connect(...args) {
    if (this.#wasUsed) {
      throw new Error("a MirrorConnection connects only once");
    }
    [this.#wasUsed, this.#wanted] = [true, new Set(this.clusters)];
    const setups = this.clusters.map((_, index) => this.#join(index, args));
    try {
      await Promise.any(setups);
    } catch (error) {
      this.close();
      const description = /** @type {AggregateError} */ (error).errors.map(({ message }) => message).join("; ");
      throw new StatusError({ code: "NetConnection.Setup.Failed", level: "error", description });
    }
    await new Promise((resolve) => {
      const timer = setTimeout(resolve, OTHERS_WAIT_MS);
      Promise.allSettled(setups).then(() => resolve(clearTimeout(timer)));
    });
  }

  /**
   * Calls a method of each cluster's script.
   * @param {string} method
   * @param {...unknown} args
   * @returns {Promise<any>[]} The result of each cluster.
   */
  call(method, ...args) {
    return this._each((cluster) => cluster.call(method, ...args), CALL_FAILED);
  }

  /** Opens the shared object of this name at each cluster, as a `MirroredObject`. @param {string} name @param {boolean} [persistent] */
  sharedObject(name, persistent = false) {
    return new MirroredObject(this, name, persistent);
  }

  /** Closes the connections to all clusters. */
  close() {
    const wasOpen = this.#wanted.size > 0;
    this.#wanted.clear();
    this._joined.clear();
    this.#timers.forEach((timer) => clearTimeout(timer));
    this.clusters.forEach((cluster) => cluster.close());
    this._objects.forEach((object) => object.close());
    if (wasOpen) {
      this._emit("close", {});
    }
  }

  /**
   * Makes a request at each cluster. The program need not handle every rejection.
   * @template T
   * @param {(cluster: MultiConnection, index: number) => Promise<T>} request
   * @param {string} code Of the rejection for a cluster that is not joined.
   */
  _each(request, code) {
    return this.clusters.map((cluster, index) => {
      const absent = () => Promise.reject(new StatusError({ code, description: "the cluster is not connected" }));
      const result = this._joined.has(cluster) ? request(cluster, index) : absent();
      result.catch(() => {});
      return result;
    });
  }

  /** The connection for a new play. */
  _edge() {
    return this.#reader._edge();
  }

  /** @param {number} index @param {unknown[]} args */
  async #join(index, args) {
    const cluster = this.clusters[index];
    try {
      await cluster.connect(this.#uris[index], ...args);
    } catch (error) {
      if (!(error instanceof StatusError) || error.info.selvageCause === "dismissed") {
        this.#abandon(cluster);
      } else if (this.#wanted.has(cluster)) {
        const timer = setTimeout(() => this.#timers.delete(timer) && this.#join(index, args).catch(() => {}), REDIAL_MS);
        this.#timers.add(timer);
      }
      throw error;
    }
    const twin = [...this._joined].find(({ _cluster }) => _cluster && _cluster === cluster._cluster);
    if (twin) {
      const description = `the URLs ${this.clusters.indexOf(twin)} and ${index} lead to one cluster; put its edges into one list`;
      const info = { code: "NetConnection.Setup.Failed", level: "error", description, cluster: index };
      cluster.close();
      this.#abandon(cluster);
      this._emit("netStatus", { info });
      throw new StatusError(info);
    }
    if (this.#wanted.has(cluster)) {
      this._joined.add(cluster);
      this._objects.forEach((object) => object._join(index));
      this.#chooseReader(cluster);
    }
  }

  /** @param {MultiConnection} cluster */
  #abandon(cluster) {
    if (this.#wanted.size === 1 && this.#wanted.has(cluster)) {
      this.close();
    }
    this.#wanted.delete(cluster);
    this.#chooseReader();
  }

  /** @param {MultiConnection} [switched] A cluster that uses another edge. */
  #chooseReader(switched) {
    const [before, usable] = [this.#reader, [...this._joined].filter(({ connected }) => connected)];
    this.#reader = usable.includes(before) ? before : (usable[0] ?? before);
    if (this.#reader !== before || (switched === before && usable.includes(before))) {
      this._emit("switch", {});
    }
  }
}
