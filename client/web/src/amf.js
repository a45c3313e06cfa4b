// AMF0, the encoding of values in commands and shared objects.

const MARKER = {
  number: 0,
  boolean: 1,
  string: 2,
  object: 3,
  null: 5,
  undefined: 6,
  reference: 7,
  array: 8,
  end: 9,
  list: 10,
  date: 11,
  longString: 12,
  unsupported: 13,
  xml: 15,
  typedObject: 16,
};

/** Values inside values. */
const DEPTH_MAX = 64;

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { ignoreBOM: true });

/** Collects bytes, in network order. */
export class Writer {
  #bytes = new Uint8Array(256);
  #view = new DataView(this.#bytes.buffer);
  #length = 0;

  /**
   * Makes room, and returns where it begins.
   * @param {number} count
   */
  #room(count) {
    const start = this.#length;
    this.#length += count;
    if (this.#length > this.#bytes.length) {
      const grown = new Uint8Array(this.#length * 2);
      grown.set(this.#bytes.subarray(0, start));
      this.#bytes = grown;
      this.#view = new DataView(grown.buffer);
    }
    return start;
  }

  /** @param {number} value */
  u8(value) {
    const at = this.#room(1);
    this.#view.setUint8(at, value);
  }

  /** @param {number} value */
  u16(value) {
    const at = this.#room(2);
    this.#view.setUint16(at, value);
  }

  /** @param {number} value */
  u24(value) {
    this.u8(value >>> 16);
    this.u16(value & 0xffff);
  }

  /**
   * @param {number} value
   * @param {boolean} [littleEndian]
   */
  u32(value, littleEndian = false) {
    const at = this.#room(4);
    this.#view.setUint32(at, value, littleEndian);
  }

  /** @param {number} value */
  f64(value) {
    const at = this.#room(8);
    this.#view.setFloat64(at, value);
  }

  /** @param {Uint8Array} bytes */
  bytes(bytes) {
    const at = this.#room(bytes.length);
    this.#bytes.set(bytes, at);
  }

  /**
   * A text with its length.
   * @param {string} text
   */
  text(text) {
    const bytes = encoder.encode(text);
    if (bytes.length > 0xffff) {
      throw new RangeError("a name has more than 65,535 bytes");
    }
    this.u16(bytes.length);
    this.bytes(bytes);
  }

  /** What was written. */
  finish() {
    return this.#bytes.slice(0, this.#length);
  }

  /**
   * @param {unknown} value
   * @param {number} [depth]
   */
  value(value, depth = 0) {
    if (depth > DEPTH_MAX) {
      throw new RangeError("a value is nested too deeply, or contains itself");
    }
    const kind = typeof value === "object" ? Object.prototype.toString.call(value).slice(8, -1) : typeof value;
    if (value === null) {
      this.u8(MARKER.null);
    } else if (typeof value === "number") {
      this.u8(MARKER.number);
      this.f64(value);
    } else if (typeof value === "boolean") {
      this.u8(MARKER.boolean);
      this.u8(value ? 1 : 0);
    } else if (typeof value === "string") {
      const bytes = encoder.encode(value);
      const isLong = bytes.length > 0xffff;
      this.u8(isLong ? MARKER.longString : MARKER.string);
      isLong ? this.u32(bytes.length) : this.u16(bytes.length);
      this.bytes(bytes);
    } else if (kind === "Date") {
      this.u8(MARKER.date);
      this.f64(Number(value));
      this.u16(0);
    } else if (Array.isArray(value)) {
      this.u8(MARKER.list);
      this.u32(value.length);
      for (const item of value) {
        this.value(item, depth + 1);
      }
    } else if (typeof value === "object" && kind === "Object") {
      this.u8(MARKER.object);
      for (const [name, item] of Object.entries(value)) {
        if (name === "") {
          throw new TypeError("a property with an empty name cannot be sent");
        }
        if (typeof item !== "function") {
          this.text(name);
          this.value(item, depth + 1);
        }
      }
      this.u16(0);
      this.u8(MARKER.end);
    } else if (value === undefined) {
      this.u8(MARKER.undefined);
    } else {
      throw new TypeError(`a value of the type ${kind} cannot be sent: use numbers, booleans, strings, dates, arrays and plain objects`);
    }
  }
}

/** Reads bytes, in network order. */
export class Reader {
  #view;
  #at = 0;
  /** @type {unknown[]} */
  #known = [];
  #prototype;

  /**
   * @param {Uint8Array} bytes
   * @param {object | null} [prototype] That of decoded objects.
   */
  constructor(bytes, prototype = null) {
    this.#prototype = prototype;
    this.#view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  /** Bytes that were not read. */
  get left() {
    return this.#view.byteLength - this.#at;
  }

  /** @param {number} count */
  #take(count) {
    const at = this.#at;
    if (count > this.left) {
      throw new RangeError("a message is truncated");
    }
    this.#at += count;
    return at;
  }

  u8() {
    return this.#view.getUint8(this.#take(1));
  }

  u16() {
    return this.#view.getUint16(this.#take(2));
  }

  u24() {
    return (this.u8() << 16) | this.u16();
  }

  /** @param {boolean} [littleEndian] */
  u32(littleEndian = false) {
    return this.#view.getUint32(this.#take(4), littleEndian);
  }

  f64() {
    return this.#view.getFloat64(this.#take(8));
  }

  /** @param {number} count */
  bytes(count) {
    const at = this.#take(count);
    return new Uint8Array(this.#view.buffer, this.#view.byteOffset + at, count);
  }

  text() {
    return decoder.decode(this.bytes(this.u16()));
  }

  /** All values up to the end. */
  values() {
    const values = [];
    while (this.left > 0) {
      values.push(this.value());
    }
    return values;
  }

  /** @returns {any} */
  value(depth = 0) {
    if (depth > DEPTH_MAX) {
      throw new RangeError("a value is nested too deeply");
    }
    const marker = this.u8();
    switch (marker) {
      case MARKER.number:
        return this.f64();
      case MARKER.boolean:
        return this.u8() !== 0;
      case MARKER.string:
        return this.text();
      case MARKER.longString:
      case MARKER.xml:
        return decoder.decode(this.bytes(this.u32()));
      case MARKER.null:
        return null;
      case MARKER.undefined:
      // The server puts this in place of a value that AMF0 lacks, such as another client's ByteArray.
      case MARKER.unsupported:
        return undefined;
      case MARKER.reference:
        return this.#known[this.u16()];
      case MARKER.date: {
        const date = new Date(this.f64());
        this.u16();
        return date;
      }
      case MARKER.list: {
        const count = this.u32();
        if (count > this.left) {
          throw new RangeError("a message is truncated");
        }
        /** @type {unknown[]} */
        const list = [];
        this.#known.push(list);
        for (let index = 0; index < count; index++) {
          list.push(this.value(depth + 1));
        }
        return list;
      }
      case MARKER.typedObject:
        this.text();
        return this.#properties(depth);
      case MARKER.array:
        this.u32();
        return this.#properties(depth);
      case MARKER.object:
        return this.#properties(depth);
      default:
        throw new TypeError(`unknown marker ${marker}`);
    }
  }

  /** @param {number} depth */
  #properties(depth) {
    // Names come from others: one of them may be __proto__.
    const object = Object.create(null);
    this.#known.push(object);
    for (;;) {
      const name = this.text();
      if (name === "" && this.#view.getUint8(this.#at) === MARKER.end) {
        this.u8();
        return this.#prototype ? Object.setPrototypeOf(object, this.#prototype) : object;
      }
      object[name] = this.value(depth + 1);
    }
  }
}
