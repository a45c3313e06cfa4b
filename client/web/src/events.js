// Messages about shared objects on the wire. `proto/wire/session/src/object/wire.rs` describes the format.

import { Reader, Writer } from "./amf.js";
import { TYPE } from "./chunks.js";

export const EVENT = {
  use: 1,
  release: 2,
  requestChange: 3,
  change: 4,
  success: 5,
  send: 6,
  status: 7,
  clear: 8,
  remove: 9,
  requestRemove: 10,
  useSuccess: 11,
};

const PERSISTENT = 2;

/**
 * A reserved slot. Every batch of writes ends with its removal, and only the answer to the batch has this removal. So another
 * client's change cannot be taken for the answer.
 */
export const MARK = "\0selvage.mark";

/** A reserved slot. Its removal uses up a request number, and changes nothing. */
export const NO_SLOT = "\0selvage.void";

/** The slots of present clients have names that begin with this. */
export const PRESENCE = "selvage.presence:";

/** Edges close the connection after a message with more events, with more than 256 KiB, or with a longer name of a slot. */
export const [EVENTS_MAX, REQUEST_BYTES_MAX, NAME_BYTES_MAX] = [1024, 240 << 10, 1024];

/** Edges refuse a larger value, and the whole batch with it. */
export const VALUE_BYTES_MAX = 64 << 10;

/**
 * @typedef {object} WireEvent
 * @property {number} type
 * @property {string} [name] The slot, or the code of a status.
 * @property {string} [level] Of a status.
 * @property {Uint8Array} [data] The encoded value of a slot, or the method and the arguments of a message.
 */

/** @typedef {{name: string, isPersistent: boolean, version: number, events: WireEvent[]}} ObjectMessage */

const NAMED = [EVENT.requestChange, EVENT.change, EVENT.success, EVENT.status, EVENT.remove, EVENT.requestRemove];

/** @param {ObjectMessage} message @returns {import("./chunks.js").Message} */
export function encodeMessage({ name, isPersistent, version, events }) {
  const writer = new Writer();
  writer.text(name);
  [version, isPersistent ? PERSISTENT : 0, 0].forEach((number) => writer.u32(number));
  for (const event of events) {
    const data = encodeEvent(event);
    writer.u8(event.type);
    writer.u32(data.length);
    writer.bytes(data);
  }
  return { type: TYPE.object, stream: 0, body: writer.finish() };
}

/** @param {WireEvent} event */
export function encodeEvent({ name, level, data }) {
  const writer = new Writer();
  for (const text of [name, level]) {
    if (text !== undefined) {
      writer.text(text);
    }
  }
  if (data) {
    writer.bytes(data);
  }
  return writer.finish();
}

/** @param {Uint8Array} body @returns {ObjectMessage} */
export function decodeMessage(body) {
  const reader = new Reader(body);
  const [name, version, flags] = [reader.text(), reader.u32(), reader.u32(), reader.u32()];
  /** @type {WireEvent[]} */
  const events = [];
  while (reader.left > 0) {
    const type = reader.u8();
    const event = new Reader(reader.bytes(reader.u32()));
    events.push({
      type,
      name: NAMED.includes(type) ? event.text() : undefined,
      level: type === EVENT.status ? event.text() : undefined,
      // A copy, so that one slot does not keep a whole message in memory.
      data: event.bytes(event.left).slice(),
    });
  }
  return { name, isPersistent: (flags & PERSISTENT) !== 0, version, events };
}

/**
 * Encodes values for one request.
 * @param {...unknown} values
 * @throws {TypeError | RangeError} AMF has no such value, or no message has room for the values.
 */
export function encodeValues(...values) {
  const writer = new Writer();
  values.forEach((value) => writer.value(value));
  const data = writer.finish();
  if (data.length > REQUEST_BYTES_MAX) {
    throw new RangeError(`a write or a message has more than ${REQUEST_BYTES_MAX} bytes`);
  }
  return data;
}

/** An encoded value of this program, as ordinary objects. @param {Uint8Array} data */
export const copyOf = (data) => new Reader(data, Object.prototype).value();

/**
 * Returns the name of a slot that programs may write.
 * @param {string} name
 * @throws {RangeError} The name is reserved or too long.
 */
export function checkSlot(name) {
  const bytes = new TextEncoder().encode(name);
  // The server's answer has the name as it was encoded.
  const slot = new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  if (bytes.length > NAME_BYTES_MAX) {
    throw new RangeError(`the name of a slot has more than ${NAME_BYTES_MAX} bytes`);
  }
  if (slot === MARK || slot === NO_SLOT || slot.startsWith(PRESENCE)) {
    throw new RangeError(`the name of the slot ${JSON.stringify(slot)} is reserved`);
  }
  return slot;
}

/** @param {Uint8Array | undefined} one @param {Uint8Array | undefined} other */
export function isEqual(one, other) {
  return one === other || (one?.length === other?.length && (one?.every((byte, at) => byte === other?.[at]) ?? false));
}
