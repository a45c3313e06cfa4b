// Messages of RTMP, cut into chunks.

import { Reader, Writer } from "./amf.js";

/**
 * @typedef {object} Message
 * @property {number} type
 * @property {number} stream
 * @property {number} [time] In milliseconds; it wraps at 2^32.
 * @property {Uint8Array} body
 */

/** Message types. */
export const TYPE = {
  chunkSize: 1,
  abort: 2,
  acknowledgement: 3,
  control: 4,
  window: 5,
  audio: 8,
  video: 9,
  data3: 15,
  data: 18,
  object: 19,
  command: 20,
};

/** Chunk streams of media. @type {Record<number, number>} */
const CHANNEL = { [TYPE.audio]: 4, [TYPE.data]: 5, [TYPE.video]: 6 };

const HANDSHAKE = 1536;
const CHUNK = 65_536;
const MESSAGE_MAX = 16 * 1024 * 1024;
const EXTENDED = 0xffffff;

/** The bytes with which a client begins. */
export function hello() {
  const bytes = new Uint8Array(1 + HANDSHAKE);
  bytes[0] = 3;
  // No random numbers are needed: only Flash Player proves itself with them.
  bytes.subarray(9).forEach((_, index, rest) => (rest[index] = index));
  return bytes;
}

/** @param {number} type @param {number} value */
export function setting(type, value) {
  const writer = new Writer();
  writer.u32(value);
  return { type, stream: 0, body: writer.finish() };
}

/** Announces the length of our chunks. */
export const begin = () => setting(TYPE.chunkSize, CHUNK);

/**
 * Cuts a message. The first one, {@link begin}, fits into the chunks that are usual before it.
 * @param {Message} message
 */
export function encode({ type, stream, time = 0, body }) {
  const writer = new Writer();
  const channel = type < 7 ? 2 : (CHANNEL[type] ?? 3);
  const isLong = time >= EXTENDED;
  writer.u8(channel);
  writer.u24(isLong ? EXTENDED : time);
  writer.u24(body.length);
  writer.u8(type);
  writer.u32(stream, true);
  for (let at = 0; at === 0 || at < body.length; at += CHUNK) {
    if (at > 0) {
      writer.u8(0xc0 | channel);
    }
    if (isLong) {
      writer.u32(time);
    }
    writer.bytes(body.subarray(at, at + CHUNK));
  }
  return writer.finish();
}

/**
 * The last header of a chunk stream, and its message so far.
 * @typedef {object} Channel
 * @property {number} length
 * @property {number} type
 * @property {number} stream
 * @property {number} time
 * @property {number} step Time between messages without a time of their own.
 * @property {boolean} extended
 * @property {Uint8Array[]} parts
 * @property {number} missing
 */

/** @type {Channel} */
const UNUSED = { length: 0, type: 0, stream: 0, time: 0, step: 0, extended: false, parts: [], missing: 0 };

/** Joins what the server sends: the handshake, and then chunks. */
export class Decoder {
  #pending = new Uint8Array(0);
  #isOpen = false;
  #chunk = 128;
  /** @type {Map<number, Channel>} */
  #channels = new Map();
  /** Bytes of chunks since the last acknowledgement. */
  received = 0;

  /**
   * @param {Uint8Array} bytes
   * @returns {{reply?: Uint8Array<ArrayBuffer>, messages: Message[]}}
   */
  push(bytes) {
    this.received += bytes.length;
    const joined = new Uint8Array(this.#pending.length + bytes.length);
    joined.set(this.#pending);
    joined.set(bytes, this.#pending.length);
    let at = 0;
    let reply;
    if (!this.#isOpen) {
      if (joined.length < 1 + 2 * HANDSHAKE) {
        this.#pending = joined;
        return { messages: [] };
      }
      this.#isOpen = true;
      reply = joined.slice(1, 1 + HANDSHAKE);
      at = 1 + 2 * HANDSHAKE;
    }
    /** @type {Message[]} */
    const messages = [];
    for (;;) {
      const taken = this.#take(joined.subarray(at), messages);
      if (taken === 0) {
        break;
      }
      at += taken;
    }
    this.#pending = joined.slice(at);
    return { reply, messages };
  }

  /**
   * Takes a chunk, if it is complete. Returns its length.
   * @param {Uint8Array} bytes
   * @param {Message[]} messages
   */
  #take(bytes, messages) {
    if (bytes.length === 0) {
      return 0;
    }
    const format = bytes[0] >> 6;
    const short = bytes[0] & 0x3f;
    const basic = short === 0 ? 2 : short === 1 ? 3 : 1;
    let header = basic + [11, 7, 3, 0][format];
    if (bytes.length < header) {
      return 0;
    }
    const channel = short === 0 ? bytes[1] + 64 : short === 1 ? bytes[1] + bytes[2] * 256 + 64 : short;
    const before = this.#channels.get(channel) ?? UNUSED;
    const reader = new Reader(bytes.subarray(basic));
    let { length, type, stream, time, step, extended } = before;
    if (format < 3) {
      step = reader.u24();
      extended = step === EXTENDED;
    }
    if (format < 2) {
      length = reader.u24();
      type = reader.u8();
    }
    if (format === 0) {
      stream = reader.u32(true);
    }
    if (length > MESSAGE_MAX) {
      throw new RangeError("the server sends a message that is too long");
    }
    if (extended) {
      header += 4;
      if (bytes.length < header) {
        return 0;
      }
      // Format 3 repeats it.
      step = format < 3 ? reader.u32() : step;
    }
    const isNew = before.missing === 0;
    const missing = isNew ? length : before.missing;
    const part = Math.min(missing, this.#chunk);
    if (bytes.length < header + part) {
      return 0;
    }
    if (isNew) {
      time = format === 0 ? step : (time + step) >>> 0;
    }
    const parts = isNew ? [] : before.parts;
    parts.push(bytes.slice(header, header + part));
    this.#channels.set(channel, { length, type, stream, time, step, extended, parts, missing: missing - part });
    if (missing === part) {
      this.#finish({ type, stream, time, body: join(parts) }, messages);
    }
    return header + part;
  }

  /** @param {Message} message @param {Message[]} messages */
  #finish(message, messages) {
    if (message.type === TYPE.chunkSize) {
      this.#chunk = Math.max(1, new Reader(message.body).u32() & 0x7fffffff);
    } else if (message.type === TYPE.abort) {
      this.#channels.delete(new Reader(message.body).u32());
    } else {
      messages.push(message);
    }
  }
}

/**
 * One after the other.
 * @param {Uint8Array[]} parts
 */
export function join(parts) {
  if (parts.length === 1) {
    return parts[0];
  }
  const joined = new Uint8Array(parts.reduce((length, part) => length + part.length, 0));
  let at = 0;
  for (const part of parts) {
    joined.set(part, at);
    at += part.length;
  }
  return joined;
}
