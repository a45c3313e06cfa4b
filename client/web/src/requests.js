// Requests about shared objects, numbered so that a second edge does not apply them again.

import { Writer } from "./amf.js";
import { TYPE } from "./chunks.js";

/** Requests that are not answered. */
const REQUESTS_MAX = 1024;

/** In messages about objects: the removal of a slot. */
const REMOVE = 10;

/** A slot that programs do not use. Its removal uses up a number, and changes nothing. */
export const NO_SLOT = "\0selvage.void";

/**
 * A message, and the name of its object.
 * @typedef {{name: string, message: import("./chunks.js").Message}} Request
 */

/** The requests of one client, without gaps in their numbers. */
export class Requests {
  /** The number of the first in the list. */
  first = 1;
  /**
   * `isHeld`: it waits to be sent with the next repetition.
   * @type {(Request & {isAnswered: boolean, isHeld?: boolean})[]}
   */
  #list = [];
  /** Requests that were repeated only for their numbers, and that the edge may still refuse. @type {{name: string, number: number}[]} */
  #fillers = [];

  /** Whether requests wait to be repeated. New ones wait with them. */
  get isHolding() {
    return this.#list.some(({ isAnswered, isHeld }) => !isAnswered && isHeld);
  }

  /** Whether the edge has a request that it has not answered. */
  get isPending() {
    return this.#list.some(({ isAnswered, isHeld }) => !isAnswered && !isHeld);
  }

  /** @param {import("./chunks.js").Message | null} message */
  isHeld(message) {
    return this.#list.some((request) => request.message === message && request.isHeld);
  }

  /**
   * The edge has refused the oldest pending request about an object. Returns that request.
   * @param {string} name
   * @param {boolean} isUndecided Whether it is held for a repetition, which tells its outcome.
   */
  refused(name, isUndecided) {
    const request = this.#list.find((one) => one.name === name && !one.isAnswered && !one.isHeld);
    if (request && isUndecided) {
      request.isHeld = true;
    } else if (request) {
      this.answered(request.message);
    }
    return request?.message;
  }

  /**
   * Whether a refusal is for a request that was repeated only for its number. Until an edge has accepted the subscription, such a
   * refusal names no slot, and only the order of the requests tells it from the refusal of a later one.
   * @param {string} name
   * @param {boolean} isBare Whether the message has nothing but the status. Otherwise it is for a later request.
   */
  refusesFiller(name, isBare) {
    const pending = this.#list.findIndex((one) => one.name === name && !one.isAnswered && !one.isHeld);
    const earlier = this.#fillers.filter((one) => one.name === name && (pending < 0 || one.number < this.first + pending));
    const ended = isBare ? earlier.slice(0, 1) : earlier;
    this.#fillers = this.#fillers.filter((one) => !ended.includes(one));
    return isBare && ended.length > 0;
  }

  /** @param {Request} request */
  add(request) {
    if (this.#list.length >= REQUESTS_MAX) {
      throw new RangeError("too many requests wait for a server");
    }
    this.#list.push({ ...request, isAnswered: false, isHeld: this.isHolding });
  }

  /** @param {import("./chunks.js").Message} message */
  answered(message) {
    this.#end(this.#list.findIndex((request) => request.message === message));
  }

  /** A message to all clients was delivered. Returns it. @param {number} number */
  delivered(number) {
    const index = number - this.first;
    const message = this.#list[index]?.message;
    this.#end(index);
    return message;
  }

  /**
   * What an edge gets that takes over. An answered request is only repeated for its number.
   * @param {string | undefined} object Any that is in use. The edge that sends the last request keeps the numbers, so there
   *   is always one.
   */
  again(object) {
    if (this.#list.length === 0 && this.first > 1 && object !== undefined) {
      this.#list.push({ name: object, message: nothing(object), isAnswered: true });
    }
    this.#list.forEach((request) => (request.isHeld = false));
    this.#fillers = this.#list.flatMap(({ name, isAnswered }, index) => (isAnswered ? [{ name, number: this.first + index }] : []));
    return this.#list.map(({ name, message, isAnswered }) => (isAnswered ? nothing(name) : message));
  }

  /** @param {number} index */
  #end(index) {
    const request = this.#list[index];
    if (request) {
      request.isAnswered = true;
    }
    while (this.#list[0]?.isAnswered || this.#isOverdue()) {
      this.#list.shift();
      this.first++;
    }
  }

  /** Whether the first request will get no answer, as after its object was closed. The Raft log has forgotten it by now. */
  #isOverdue() {
    const half = REQUESTS_MAX / 2;
    return this.#list.length > half && !this.#list[0].isHeld && this.#list.filter(({ isAnswered }) => isAnswered).length >= half;
  }
}

/** @param {string} object @returns {import("./chunks.js").Message} */
function nothing(object) {
  const slot = new Writer();
  slot.text(NO_SLOT);
  const data = slot.finish();
  const writer = new Writer();
  writer.text(object);
  writer.bytes(new Uint8Array(12));
  writer.u8(REMOVE);
  writer.u32(data.length);
  writer.bytes(data);
  return { type: TYPE.object, stream: 0, body: writer.finish() };
}
