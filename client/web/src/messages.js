// The messages (`send`) of an object: those that arrive, and the answers to this client's own.

import { EVENT, isEqual } from "./events.js";
import { Position } from "./position.js";
import { UNAVAILABLE, UNDECIDED, errorOf } from "./status.js";

/** @typedef {import("./requests.js").Request} Request */

/**
 * An own message. `isEchoed`: an equal message has arrived since it was sent.
 * @typedef {{payload: Uint8Array, outcome?: import("./outcome.js").Outcome, isEchoed: boolean, timer?: ReturnType<typeof setTimeout>}} Own
 */

/** Own messages without an answer. */
const OWN_MAX = 65_536;

/** The confirmation of a message follows its echo at once. After this many seconds without it, none will come. */
const CONFIRMATION_SECONDS = 10;

export class Messages {
  position = new Position();

  /** In the order of sending. @type {Map<Request, Own>} */
  #own = new Map();
  /** Statuses that have refused own messages, while it is not known which ones. @type {string[]} */
  #refusals = [];
  #owner;

  /** @param {import("./subscription.js").Subscription} owner */
  constructor(owner) {
    this.#owner = owner;
  }

  get isBusy() {
    return this.#own.size > 0;
  }

  /** @param {Uint8Array} payload @param {boolean} isAwaited */
  send(payload, isAwaited) {
    if (this.#own.size >= OWN_MAX) {
      throw new RangeError("too many requests wait for a server");
    }
    const owner = this.#owner;
    const request = owner.link.requests.add({
      owner,
      transmit: (edge) => edge._send(owner.encode([{ type: EVENT.send, data: payload }])),
      fail: (code) => this.#forget(request)?.outcome?.reject(errorOf(code)),
    });
    const expire = () => {
      owner.link.requests.abandon((other) => other === request && other.attempts === 0, UNAVAILABLE);
      return UNDECIDED;
    };
    const outcome = isAwaited ? owner.outcome(expire) : undefined;
    this.#own.set(request, { payload, outcome, isEchoed: false });
    owner.link.advance();
    return outcome?.promise;
  }

  /** The edge was lost. The next one answers all requests anew. */
  interrupt() {
    this.#refusals = [];
  }

  /** A message has arrived. @param {Uint8Array} payload @param {string} position Empty if the edge sends no positions. */
  receive(payload, position) {
    if (this.#owner.link.isNumbered && !this.position.advance(position)) {
      return;
    }
    this.#owner.deliver(payload);
    for (const [request, own] of this.#own) {
      if (request.attempts === 0) {
        return;
      }
      if (!own.isEchoed && isEqual(own.payload, payload)) {
        own.isEchoed = true;
        if (!this.#owner.link.isNumbered) {
          this.#succeed(request);
        } else if (request.state === "sent") {
          this.#awaitConfirmation(request, own, request.attempts, CONFIRMATION_SECONDS);
        }
        return;
      }
    }
  }

  /** The edge says that an own message was delivered. @param {number} number */
  confirm(number) {
    for (const [request, own] of this.#own) {
      if (request.number === number && request.state === "sent") {
        // An edge that keeps no messages does not repeat one that was delivered while this client changed edges.
        if (!own.isEchoed && !this.#owner.link.isNumbered) {
          this.#owner.deliver(own.payload);
        }
        this.#succeed(request);
        return;
      }
    }
  }

  /**
   * Handles a status that names no slot. Returns `false` if no message waits for an answer.
   *
   * `Undecided` and `Unavailable` come in the order of the messages. Other refusals may overtake the answers to earlier
   * messages, so they are kept until those answers show which message was refused.
   * @param {string} code
   */
  refuse(code) {
    const sent = this.#sent();
    if (sent.length <= this.#refusals.length) {
      return false;
    }
    if (code === UNDECIDED || code === UNAVAILABLE) {
      const isUnknown = code === UNDECIDED || this.#refusals.includes(UNDECIDED);
      // A kept refusal may belong to the oldest message, and this status to a later one.
      this.#refusals = this.#refusals.map((earlier) => (isUnknown ? UNDECIDED : earlier));
      this.#owner.refuse(sent[0], isUnknown ? UNDECIDED : code);
    } else {
      this.#refusals.push(code);
    }
    this.#assignRefusals(0);
    return true;
  }

  #sent() {
    return [...this.#own.keys()].filter(({ state }) => state === "sent");
  }

  /** @param {Request} request */
  #succeed(request) {
    const overtaken = this.#refusals.length > 0 ? this.#sent().indexOf(request) : 0;
    this.#owner.link.requests.end(request);
    this.#owner.noteProgress();
    this.#forget(request)?.outcome?.resolve();
    this.#assignRefusals(overtaken);
  }

  /** @param {number} overtaken How many of the oldest messages have no answer although a later one has. */
  #assignRefusals(overtaken) {
    const sent = this.#refusals.length > 0 ? this.#sent() : [];
    for (const [at, request] of sent.entries()) {
      if (this.#refusals.length === 0 || (at >= overtaken && sent.length - at > this.#refusals.length)) {
        return;
      }
      this.#owner.refuse(request, this.#refusals.shift() ?? UNDECIDED);
    }
  }

  /**
   * An edge confirms no messages once the Raft log has forgotten the session. Single seconds are counted, so that a page that
   * wakes up reads its socket first.
   * @param {Request} request
   * @param {Own} own
   * @param {number} attempt
   * @param {number} seconds
   */
  #awaitConfirmation(request, own, attempt, seconds) {
    if (request.state !== "sent" || request.attempts !== attempt) {
      return;
    }
    if (seconds === 0) {
      this.#owner.link.loseSession();
    } else {
      own.timer = setTimeout(() => this.#awaitConfirmation(request, own, attempt, seconds - 1), 1000);
    }
  }

  /** @param {Request} request */
  #forget(request) {
    const own = this.#own.get(request);
    clearTimeout(own?.timer);
    this.#own.delete(request);
    return own;
  }
}
