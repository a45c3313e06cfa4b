// The shared objects of one connection.

import { EVENT, decodeMessage } from "./events.js";
import { Operations } from "./operations.js";
import { GRACE } from "./outcome.js";
import { Requests } from "./requests.js";
import { BAD_PERSISTENCE, CALL_FAILED, CLOSED, NO_READ_ACCESS, StatusError, UNAVAILABLE } from "./status.js";
import { Subscription } from "./subscription.js";

/** @typedef {import("./connection.js").NetConnection} NetConnection */

/**
 * @typedef {object} Multi What a MultiConnection adds.
 * @property {() => boolean} awaitsOutcomes
 * @property {() => boolean} hasTokens Whether each dial gets a fresh token.
 * @property {(isSessionLost: boolean) => void} redial
 */

/** A script can give one name to a persistent and to a temporary object. @param {string} name @param {boolean} isPersistent */
const keyOf = (name, isPersistent) => `${Number(isPersistent)}${name}`;

export class Objects {
  /** Whether the program has called `connect` of the connection, and it has not ended since. */
  isOpen = false;
  /** The edge in use. @type {NetConnection | null} */
  edge = null;
  /** Whether that edge numbers requests, confirms each message by its number, and delivers the messages that this client has missed. */
  isNumbered = false;
  /** Empty for a plain connection. */
  session = "";
  /** The ID of this client's presence, once an edge has returned it. */
  self = "";
  requests = new Requests(this);
  operations = new Operations(this);

  /** @type {Map<string, Subscription>} */
  #subscriptions = new Map();
  #isAdvancing = false;
  #isDue = false;
  #multi;

  /** @param {Multi} [multi] */
  constructor(multi) {
    this.#multi = multi;
  }

  get awaitsOutcomes() {
    return this.#multi?.awaitsOutcomes() ?? false;
  }

  get hasPresence() {
    return [...this.#subscriptions.values()].some(({ presence }) => presence.isWanted);
  }

  /** The one subscription to an object. @param {string} name @param {boolean} isPersistent */
  subscription(name, isPersistent) {
    const key = keyOf(name, isPersistent);
    const subscription = this.#subscriptions.get(key) ?? new Subscription(this, name, isPersistent);
    this.#subscriptions.set(key, subscription);
    return subscription;
  }

  /** When a promise expires. It does not wait long for a connection that nobody opens. @param {number} since @param {number} wait */
  deadline(since, wait) {
    return since + (this.isOpen ? wait : GRACE);
  }

  findReady() {
    return [...this.#subscriptions.values()].find(({ isReady }) => isReady);
  }

  /** The connection begins to open. @param {string} [session] */
  open(session = "") {
    [this.isOpen, this.session, this.self] = [true, session, ""];
    this.requests.reset();
    if (this.#multi) {
      this.#subscriptions.forEach((subscription) => subscription.activate());
    }
  }

  /** Goes on in a new session. Requests of the old session cannot be repeated. @param {string} session */
  renew(session) {
    this.#forgetNumbers();
    [this.session, this.self] = [session, ""];
    this.advance();
  }

  /** @param {NetConnection | null} edge The edge in use. @param {boolean} [isNumbered] */
  attach(edge, isNumbered = false) {
    if (this.edge) {
      this.edge._receive = () => {};
    }
    [this.edge, this.isNumbered] = [edge, isNumbered];
    if (edge) {
      edge._receive = (body) => this.#receive(body);
    }
    this.#subscriptions.forEach((subscription) => subscription.interrupt());
    this.requests.attach(edge);
    this.operations.attach(edge);
    if (edge && !isNumbered && this.#multi) {
      this.#forgetNumbers();
    }
    this.advance();
  }

  /** Sends what the program has just written, before the connection is closed. */
  flush() {
    this.#subscriptions.forEach(({ slots }) => slots.endCollecting());
    this.advance();
  }

  /** Releases all objects before the connection is closed, so that this client's presence ends at once. */
  leave() {
    this.#subscriptions.forEach((subscription) => subscription.release());
  }

  /** The connection has ended. */
  close() {
    this.isOpen = false;
    this.#subscriptions.forEach((subscription) => subscription.suspend(CLOSED));
    this.attach(null);
  }

  /** The Raft log has forgotten the session. */
  loseSession() {
    this.#multi?.redial(true);
  }

  /** Dials again with fresh tokens. Returns whether the connection can do that. */
  refreshTokens() {
    const canRefresh = this.#multi?.hasTokens() ?? false;
    if (canRefresh) {
      this.#multi?.redial(false);
    }
    return canRefresh;
  }

  /** Calls `selvage.lock` or `selvage.unlock`, which use up a request number. @param {string} method @param {unknown[]} args */
  lock(method, args) {
    const subscription = [...this.#subscriptions.values()].find(({ name, isActive }) => isActive && name === args[0]);
    const unused = { code: CALL_FAILED, description: "The object is not in use." };
    return subscription?.lock(method, args) ?? Promise.reject(new StatusError(unused));
  }

  /** Does everything that has become possible, and then calls the program's listeners. Listeners may call this again. */
  advance() {
    this.#isDue = true;
    if (this.#isAdvancing) {
      return;
    }
    this.#isAdvancing = true;
    try {
      while (this.#isDue) {
        this.#isDue = false;
        this.#subscriptions.forEach((subscription) => subscription.prepare(!this.#sibling(subscription)?.isOpening));
        this.requests.pump();
        this.operations.pump();
        this.#subscriptions.forEach((subscription, key) => {
          if (subscription.isUnused) {
            subscription.release();
            subscription.suspend(CLOSED);
            this.#subscriptions.delete(key);
          }
        });
      }
    } finally {
      this.#isAdvancing = false;
    }
    this.#subscriptions.forEach((subscription) => subscription.publish());
  }

  #forgetNumbers() {
    this.requests.abandon(({ number }) => number > 0, UNAVAILABLE);
    this.operations.abandon(({ number }) => number > 0, UNAVAILABLE);
    this.requests.reset();
  }

  /** @param {{name: string, isPersistent: boolean}} object */
  #sibling({ name, isPersistent }) {
    return this.#subscriptions.get(keyOf(name, !isPersistent));
  }

  /** @param {Uint8Array} body */
  #receive(body) {
    const message = decodeMessage(body);
    const [subscription, sibling] = [this.#subscriptions.get(keyOf(message.name, message.isPersistent)), this.#sibling(message)];
    // The refusal of a subscription has the persistence of the existing object, not the one that was asked for.
    const { type, name } = message.events[0] ?? {};
    const isRefusal = type === EVENT.status && (!subscription?.isActive || name === BAD_PERSISTENCE || name === NO_READ_ACCESS);
    (isRefusal && sibling?.isOpening ? sibling : subscription)?.handle(message);
    this.advance();
  }
}
