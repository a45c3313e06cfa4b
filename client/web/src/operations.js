// Increments, appends and presence of one connection. They are calls with numbers of their own: `proto/wire/session/src/room.rs`.

import { REPEAT_MAX, REPEAT_PAUSE } from "./outcome.js";
import { StatusError, TOO_FAST, UNAVAILABLE, UNDECIDED, errorOf } from "./status.js";

/**
 * @typedef {import("./connection.js").NetConnection} NetConnection
 * @typedef {import("./subscription.js").Subscription} Subscription
 */

/**
 * @typedef {object} Job What the owner of an operation says about it.
 * @property {Subscription} owner
 * @property {"increment" | "append" | "remove" | "presence"} method
 * @property {unknown[]} args Those after the object's name.
 * @property {(value: any) => void} resolve
 * @property {(error: StatusError) => void} reject
 */

/**
 * `due`: it has a number, and the edge in use has not got it. `held`: it waits for its repetition. `isInDoubt`: an attempt may
 * have been applied.
 * @typedef {Job & {state: "queued" | "due" | "sent" | "held" | "done", number: number, isInDoubt: boolean, since: number}} Operation
 */

/** Calls without an answer. */
const CALLS_MAX = 32;

/** The Raft log keeps the results of this many numbers. */
const WINDOW = 64;

/** @param {string} method */
const changesList = (method) => method === "append" || method === "remove";

export class Operations {
  /** Operations without a number, in order. @type {Set<Operation>} */
  #queue = new Set();
  /** Numbered operations that are not settled, in order. @type {Set<Operation>} */
  #open = new Set();
  #next = 1;
  /** The edge in use, and how many calls it has not answered. @type {{edge: NetConnection, calls: number} | null} */
  #turn = null;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #repetition;
  #link;

  /** @param {import("./objects.js").Objects} link */
  constructor(link) {
    this.#link = link;
  }

  /** Queues an operation. {@link pump} sends it. @param {Job} job @returns {Operation} */
  add(job) {
    /** @type {Operation} */
    const operation = { ...job, state: "queued", number: 0, isInDoubt: false, since: 0 };
    this.#queue.add(operation);
    return operation;
  }

  /**
   * Ends an operation without success.
   * @param {Operation} operation
   * @param {StatusError} error The reason, unless an attempt may have been applied.
   */
  fail(operation, error) {
    if (operation.state !== "done") {
      const isUnknown = (operation.isInDoubt || operation.state === "sent") && error.code !== UNDECIDED;
      this.#end(operation);
      operation.reject(isUnknown ? errorOf(UNDECIDED) : error);
    }
  }

  /** Ends operations without their answers. @param {(operation: Operation) => boolean} isMeant @param {string} code */
  abandon(isMeant, code) {
    [...this.#open, ...this.#queue].filter(isMeant).forEach((operation) => this.fail(operation, errorOf(code)));
  }

  /** @param {NetConnection | null} edge The edge in use. */
  attach(edge) {
    clearTimeout(this.#repetition);
    [this.#turn, this.#repetition] = [edge && { edge, calls: 0 }, undefined];
    for (const operation of this.#open) {
      operation.isInDoubt ||= operation.state === "sent";
      operation.state = "due";
    }
    // Presence must be sent to the next edge under a new number, or the Raft log would take the call for a repetition.
    this.abandon(({ method, number }) => method === "presence" && number > 0, UNAVAILABLE);
  }

  /** Sends what may be sent. */
  pump() {
    const turn = this.#turn;
    for (const operation of this.#open) {
      if (operation.state === "due" && Date.now() - operation.since > REPEAT_MAX) {
        this.fail(operation, errorOf(UNAVAILABLE));
        this.#link.advance();
      } else if (turn && operation.state === "due" && operation.owner.isReady && turn.calls < CALLS_MAX) {
        this.#send(operation, turn);
      }
    }
    // An operation must not overtake an earlier one of its object that waits for its repetition.
    const waiting = new Set([...this.#open].filter(({ state }) => state !== "sent").map(({ owner }) => owner));
    for (const operation of this.#queue) {
      if (!turn || turn.calls >= CALLS_MAX || this.#next - this.#first() >= WINDOW) {
        return;
      }
      if (this.#followsOpenAppend(operation)) {
        waiting.add(operation.owner);
      } else if (operation.owner.isReady && !waiting.has(operation.owner)) {
        this.#queue.delete(operation);
        [operation.number, operation.since] = [this.#next++, Date.now()];
        this.#open.add(operation);
        this.#send(operation, turn);
      }
    }
  }

  /**
   * Whether an append or a removal must wait for an earlier one to the same list. If both were under way, the edge could apply the second and
   * leave the first undecided, whose repetition would then follow it.
   * @param {Operation} operation
   */
  #followsOpenAppend({ owner, method, args }) {
    const isEarlier = (/** @type {Operation} */ other) => other.owner === owner && changesList(other.method) && other.args[0] === args[0];
    return changesList(method) && this.#link.awaitsOutcomes && [...this.#open].some(isEarlier);
  }

  #first() {
    const [oldest] = this.#open;
    return oldest?.number ?? this.#next;
  }

  /** @param {Operation} operation @param {{edge: NetConnection, calls: number}} turn */
  async #send(operation, turn) {
    const { owner, method, args, number } = operation;
    operation.state = "sent";
    turn.calls++;
    const call = turn.edge.call(`selvage.${method}`, owner.name, ...args, number, this.#first());
    // The edge fails a call only if it has not looked at it, as when too many calls are open.
    const result = await call.catch((error) => ({ code: turn.edge.connected ? UNAVAILABLE : UNDECIDED, description: error.message }));
    turn.calls--;
    // An answer that came just before the edge was lost is still the answer.
    if (turn === this.#turn ? operation.state === "sent" : this.#open.has(operation) && result?.code === undefined) {
      this.#answered(operation, result);
    }
    this.#link.advance();
  }

  /** @param {Operation} operation @param {{value?: unknown, code?: string, description?: string} | null} result */
  #answered(operation, result) {
    const code = result?.code;
    operation.state = "held";
    operation.isInDoubt ||= code === UNDECIDED;
    const mayRepeat = this.#link.awaitsOutcomes && operation.method !== "presence";
    if (code === undefined) {
      this.#end(operation);
      operation.owner.noteProgress();
      operation.resolve(result?.value);
    } else if (mayRepeat && operation.isInDoubt && [UNDECIDED, UNAVAILABLE, TOO_FAST].includes(code)) {
      this.#repetition ??= setTimeout(() => this.#repeat(), REPEAT_PAUSE);
    } else {
      this.fail(operation, new StatusError({ ...result, level: "error" }));
    }
  }

  /** @param {Operation} operation */
  #end(operation) {
    operation.state = "done";
    this.#queue.delete(operation);
    this.#open.delete(operation);
  }

  #repeat() {
    this.#repetition = undefined;
    this.#open.forEach((operation) => (operation.state = operation.state === "held" ? "due" : operation.state));
    this.#link.advance();
  }
}
