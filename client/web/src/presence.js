// Who is present in an object, and this client's own presence.

import { Reader } from "./amf.js";
import { copyOf, isEqual } from "./events.js";
import { Outcome, REPEAT_PAUSE, WAIT } from "./outcome.js";
import { CLOSED, TOO_FAST, UNAVAILABLE, UNDECIDED, errorOf } from "./status.js";

/**
 * A client that is present in an object.
 * @template [State=any]
 * @typedef {object} Peer
 * @property {string} id Stays the same when a `MultiConnection` changes edges.
 * @property {string | null} identity The name of its key, the `sub` of its token, or its user. The server vouches for it.
 * @property {"key" | "token" | "user" | null} by Where the identity comes from.
 * @property {State} state What the client has passed to `setPresence`.
 * @property {boolean} isSelf
 */

/** An encoded state; without `data`, the client leaves. @typedef {{data: Uint8Array | undefined}} Wish */

export class Presence {
  /** The encoded slots of present clients, by their IDs. @type {Map<string, Uint8Array>} */
  slots = new Map();
  /** The newest state of this client. @type {Wish} */
  wanted = { data: undefined };

  /** The last state that a server has accepted. */
  #accepted = this.wanted;
  /** Whether the wanted state must be sent to the edge in use. */
  #isDue = false;
  #isCalling = false;
  /** The edge in use has refused to restore the state, and is not asked again. */
  #isRefused = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #pause;
  /** @type {Set<Outcome>} */
  #outcomes = new Set();
  /** @type {Map<string, {data: Uint8Array, peer: Peer}>} */
  #shown = new Map();
  /** @type {readonly Peer[]} */
  #peers = [];
  #isStale = false;
  #owner;

  /** @param {import("./subscription.js").Subscription} owner */
  constructor(owner) {
    this.#owner = owner;
  }

  get isWanted() {
    return this.wanted.data !== undefined;
  }

  /** Whether the subscription must stay. A call that is applied after the release would leave a slot behind. */
  get isBusy() {
    return this.#outcomes.size > 0 || this.#isCalling;
  }

  /** The present clients, by their IDs. The list and its entries keep their identity until they change. */
  get peers() {
    const { self } = this.#owner.link;
    // The first own slot arrives before the answer that names this client's ID.
    if (this.#isStale && (self || !this.#isCalling)) {
      const before = this.#shown;
      [this.#shown, this.#isStale] = [new Map(), false];
      for (const id of [...this.slots.keys()].sort()) {
        const [data, known] = [/** @type {Uint8Array} */ (this.slots.get(id)), before.get(id)];
        const isKnown = known && isEqual(known.data, data) && known.peer.isSelf === (id === self);
        this.#shown.set(id, isKnown ? known : { data, peer: peerOf(id, data, id === self) });
      }
      const peers = [...this.#shown.values()].map(({ peer }) => peer);
      const isSame = peers.length === this.#peers.length && peers.every((peer, at) => peer === this.#peers[at]);
      this.#peers = isSame ? this.#peers : peers;
    }
    return this.#peers;
  }

  /** @param {string} id @param {Uint8Array | undefined} data Absent if the client has left. */
  apply(id, data) {
    if (data) {
      this.slots.set(id, data);
    } else {
      this.slots.delete(id);
    }
    this.touch();
  }

  /** The slots, or this client's ID, have changed. */
  touch() {
    this.#isStale = true;
  }

  /** Replaces the wanted state. @param {Uint8Array | undefined} data */
  want(data) {
    [this.wanted, this.#isDue, this.#isRefused] = [{ data }, true, false];
  }

  /** Resolves when this state or a newer one is applied. @param {Uint8Array | undefined} data */
  set(data) {
    this.want(data);
    const outcome = new Outcome(
      (began) => this.#owner.link.deadline(began, WAIT),
      () => {
        this.#outcomes.delete(outcome);
        queueMicrotask(() => this.#owner.link.advance());
        return errorOf(UNDECIDED);
      },
    );
    this.#outcomes.add(outcome);
    return outcome.promise;
  }

  /** The subscription has lost its edge. The state is sent to the next edge; otherwise the slot would be removed with the lost edge. */
  interrupt() {
    clearTimeout(this.#pause);
    [this.#pause, this.#isRefused] = [undefined, false];
    this.#isDue ||= this.isWanted;
  }

  /** The subscription has ended. @param {string} code */
  suspend(code) {
    this.slots.clear();
    this.touch();
    this.#isDue = this.isWanted;
    this.#settle([...this.#outcomes], (outcome) => outcome.reject(errorOf(code)));
  }

  /** Calls the edge if it does not have the wanted state. Only the newest state matters, so one call is under way at most. */
  prepare() {
    const { link } = this.#owner;
    // The cluster removes a client that was cut off for too long.
    const isRemoved = this.isWanted && !this.slots.has(link.self) && !this.#isRefused;
    if (this.#isCalling || this.#pause !== undefined || !(this.#isDue || isRemoved)) {
      return;
    }
    const [wish, outcomes] = [this.wanted, [...this.#outcomes]];
    link.operations.add({
      owner: this.#owner,
      method: "presence",
      args: [wish.data ? copyOf(wish.data) : null],
      resolve: (id) => {
        [link.self, this.#accepted, this.#isCalling] = [id, wish, false];
        this.touch();
        this.#settle(outcomes, (outcome) => outcome.resolve());
        if (wish.data && !this.slots.has(id)) {
          this.#wait();
        }
      },
      reject: (error) => this.#refused(wish, outcomes, error),
    });
    [this.#isCalling, this.#isDue] = [true, false];
  }

  /** @param {Wish} wish @param {Outcome[]} outcomes @param {import("./status.js").StatusError} error */
  #refused(wish, outcomes, error) {
    this.#isCalling = false;
    if ([UNAVAILABLE, UNDECIDED, TOO_FAST, CLOSED].includes(error.code)) {
      this.#isDue = true;
      this.#wait();
      return;
    }
    if (wish === this.wanted) {
      [this.wanted, this.#isRefused] = [this.#accepted, wish === this.#accepted];
    }
    if (outcomes.length === 0) {
      this.#owner.tell({ code: error.code, level: "error", description: error.message });
    }
    this.#settle(outcomes, (outcome) => outcome.reject(error));
  }

  #wait() {
    if (this.#owner.isReady) {
      this.#pause ??= setTimeout(() => {
        this.#pause = undefined;
        this.#owner.link.advance();
      }, REPEAT_PAUSE);
    }
  }

  /** @param {Outcome[]} outcomes @param {(outcome: Outcome) => void} settle */
  #settle(outcomes, settle) {
    for (const outcome of outcomes) {
      this.#outcomes.delete(outcome);
      settle(outcome);
    }
  }
}

/** @param {string} id @param {Uint8Array} data @param {boolean} isSelf @returns {Peer} */
function peerOf(id, data, isSelf) {
  const { identity = null, by = null, state } = new Reader(data).value() ?? {};
  return { id, identity, by, state, isSelf };
}
