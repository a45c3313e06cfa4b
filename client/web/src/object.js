// Shared objects: named slots that all clients of an application see.

import { Reader, Writer } from "./amf.js";
import { call } from "./call.js";
import { TYPE } from "./chunks.js";
import { StatusError } from "./connection.js";
import { Emitter } from "./emitter.js";
import { NO_SLOT } from "./requests.js";

/**
 * A change of a slot.
 * @typedef {object} Change
 * @property {"clear" | "success" | "reject" | "change" | "delete"} code `reject`: another client was first, and its value
 *   applies; or the write has failed, and `netStatus` has said why.
 * @property {string} [name] The slot; all if absent.
 * @property {unknown} [oldValue]
 * @property {string} [status] Of a `reject` that is not a lost race: the server's reason, such as `SharedObject.NoWriteAccess`.
 */

/**
 * A read-modify-write.
 * @typedef {object} Update
 * @property {string} name
 * @property {(value: any) => unknown} change
 * @property {(value: any) => void} resolve
 * @property {(error: unknown) => void} reject
 */

/** Events on the wire. */
const WIRE = {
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
  requestClear: 14,
};

const PERSISTENT = 2;

/** Messages that have not come back: a server that refuses them sends none. */
const UNHEARD_MAX = 1024;

/** Edges close the connection after a message with more events, or with more than 256 KiB, or a longer name of a slot. */
const [EVENTS_MAX, REQUEST_BYTES_MAX, NAME_BYTES_MAX] = [1024, 240 << 10, 1024];

/** Edges refuse a larger message or value, and with a value the whole batch of a client that numbers its requests. */
const VALUE_BYTES_MAX = 64 << 10;

/** Tells the number of a message that was delivered, in place of a level. */
const SENT = "SharedObject.Sent";

/** The outcome of a request is unknown: it may have been applied, or be applied later. */
const UNDECIDED = "SharedObject.Undecided";

/** A request was not applied, and never will be. */
const UNAVAILABLE = "SharedObject.Unavailable";

const NO_WRITE_ACCESS = "SharedObject.NoWriteAccess";

/** The object cannot be opened, or a request exceeds a limit. */
const FAILED = "SharedObject.ObjectCreationFailed";

/** An event of a message. @typedef {{type: number, data: Uint8Array}} WireEvent */

/** @typedef {import("./connection.js").NetConnection | import("./multi.js").MultiConnection} Connection */

/**
 * A slot that programs do not use. A batch that ends with its removal is answered by the one message that has this removal, so
 * another client's change cannot be taken for the answer. An accepted write comes right before it.
 */
const MARK = "\0selvage.mark";

/** A write that removes the slot. */
const REMOVED = Symbol("removed");

/**
 * A shared object, as in ActionScript. Events: `sync` with `changes`, and `netStatus` with `info`.
 *
 * `data` has the values of the server, and on top of them what was written here and is not answered yet. If another
 * client was first, its value applies, and the change is a `reject`.
 *
 * After the status `SharedObject.Undecided` the change is a `reject`, too, but its outcome is unknown: it may still arrive as a
 * `change`. {@link import("./multi.js").MultiConnection.awaitOutcomes} waits for the outcome.
 * @extends {Emitter<{sync: {changes: Change[]}, netStatus: {info: import("./connection.js").Info}}>}
 */
export class SharedObject extends Emitter {
  /** The methods that {@link send} calls at all clients. @type {Record<string, (...args: any[]) => void>} */
  client = {};
  /** Whether the server has sent the slots. */
  ready = false;

  #name;
  #flags;
  #version = 0;
  /** @type {Connection | null} */
  #connection = null;
  /** As the server has them. @type {Map<string, unknown>} */
  #slots = new Map();
  /** Sent, and not answered. @type {Map<string, unknown>} */
  #pending = new Map();
  /** Sent, and refused as it seems. @type {Map<string, unknown>} */
  #refused = new Map();
  /** Written, and not sent. @type {Map<string, unknown>} */
  #written = new Map();
  /** Our messages to all that have not come back. @type {{message: import("./chunks.js").Message, payload: Uint8Array}[]} */
  #unheard = [];
  /** What was sent and is pending. @type {import("./chunks.js").Message | null} */
  #batch = null;
  /** Whether {@link #batch} ends with the {@link MARK}, and that has not come back. */
  #awaitsMark = false;
  /** The last batch that was sent again. @type {import("./chunks.js").Message | null} */
  #repeated = null;
  /** Updates that are not sent. @type {Update[]} */
  #updates = [];
  /** The update that {@link #batch} carries, and its new value. @type {{update: Update, value: unknown} | null} */
  #updating = null;
  /** Whether the last batch was an update. Updates and writes take turns. */
  #wasUpdate = false;
  /** No answer will come. */
  #abandon = () => {
    const sent = this.#updating;
    [this.#updating, this.ready] = [null, false];
    sent?.update.reject(new StatusError({ code: UNDECIDED }));
    this.#updates.splice(0).forEach(({ reject }) => reject(new StatusError({ code: "NetConnection.Connect.Closed" })));
  };
  /** Another edge has taken over. It gets the pending request again, and answers it. */
  #again = () => {
    [this.ready, this.#repeated] = [false, this.#batch];
    this.#emit([[WIRE.use]]);
  };

  /**
   * @param {string} name
   * @param {boolean} persistent
   */
  constructor(name, persistent) {
    super();
    this.#name = name;
    this.#flags = persistent ? PERSISTENT : 0;
  }

  /**
   * An object of an application. {@link connect} connects it.
   * @param {string} name
   * @param {string} [_uri] As in ActionScript. The connection decides.
   * @param {boolean} [persistent] Whether the server keeps it when nobody uses it.
   */
  static getRemote(name, _uri, persistent = false) {
    return new SharedObject(name, persistent);
  }

  /** The version of the object: each change at the server increases it, for all clients alike. */
  get version() {
    return this.#version;
  }

  /** The values of all slots. */
  get data() {
    /** @type {Record<string, any>} */
    const data = Object.create(null);
    for (const slots of [this.#slots, this.#pending, this.#written]) {
      for (const [name, value] of slots) {
        if (value === REMOVED) {
          delete data[name];
        } else {
          data[name] = value;
        }
      }
    }
    return data;
  }

  /**
   * Uses the object over this connection. Call it again after a connection was lost: nothing that was written is lost.
   * @param {Connection} connection
   * @returns {Promise<void>} Resolves when the slots are known.
   */
  connect(connection) {
    this.close();
    this.#connection = connection;
    // They were not answered. The server refuses them if another client was first.
    this.#written = new Map([...this.#pending, ...this.#written]);
    this.#pending.clear();
    this.#refused.clear();
    this.#batch = null;
    this.#unheard = [];
    connection._follow(this.#name, (body) => this.#handle(body));
    connection.addEventListener("switch", this.#again);
    connection.addEventListener("close", this.#abandon);
    this.#emit([[WIRE.use]]);
    return new Promise((resolve, reject) => {
      const done = () => {
        this.removeEventListener("sync", done);
        this.removeEventListener("netStatus", failed);
        resolve();
      };
      /** @param {{info: import("./connection.js").Info}} event */
      const failed = ({ info }) => {
        this.removeEventListener("sync", done);
        this.removeEventListener("netStatus", failed);
        reject(new StatusError(info));
      };
      this.addEventListener("sync", done);
      this.addEventListener("netStatus", failed);
    });
  }

  /** Does not use the object any more. */
  close() {
    if (this.#connection) {
      this.#emit([[WIRE.release]]);
      this.#connection._follow(this.#name, null);
      this.#connection.removeEventListener("switch", this.#again);
      this.#connection.removeEventListener("close", this.#abandon);
      this.#abandon();
    }
    this.#connection = null;
    this.ready = false;
  }

  /**
   * Sets a slot. `null` and `undefined` remove it. Everything that is set in one go leaves together, as far as a message has room.
   * @param {string} name
   * @param {unknown} [value]
   * @throws {RangeError} No message has room for the name or the value.
   */
  setProperty(name, value) {
    writeOf(name, value ?? REMOVED);
    this.#written.set(name, value ?? REMOVED);
    queueMicrotask(() => this.#flush());
  }

  /**
   * Sets a slot to what `change` makes of its value; `null` and `undefined` remove it. If another client was first, `change`
   * is called again with that client's value. {@link data} has the new value once the server has accepted it.
   *
   * Applications in `objects.last_writer_wins` refuse no write, so updates can be lost there.
   * @template T
   * @param {string} name
   * @param {(value: any) => T} change Gets a copy of the value, or `undefined`.
   * @returns {Promise<T>} The new value. A `StatusError` has the server's reason, such as `SharedObject.NoWriteAccess`.
   */
  update(name, change) {
    return new Promise((resolve, reject) => {
      this.#updates.push({ name, change, resolve, reject });
      queueMicrotask(() => this.#flush());
    });
  }

  /**
   * Calls a method of {@link client} at all clients that use the object, also here.
   * @param {string} method
   * @param {...unknown} args
   * @throws {RangeError} No message has room for the arguments.
   */
  send(method, ...args) {
    const writer = new Writer();
    [method, ...args].forEach((value) => writer.value(value));
    const payload = checkSize(writer.finish());
    this.#unheard.push({ message: this.#request([[WIRE.send, payload]]), payload });
    if (this.#unheard.length > UNHEARD_MAX) {
      this.#unheard.shift();
    }
  }

  /** Sends what was written, one batch at a time. */
  #flush() {
    while (this.ready && this.#pending.size === 0 && !this.#updating) {
      const [update] = this.#updates;
      if (update && (this.#written.size === 0 || !(this.#wasUpdate || this.#written.has(update.name)))) {
        this.#updates.shift();
        this.#sendUpdate(update);
      } else if (this.#written.size > 0) {
        this.#sendWrites();
      } else {
        return;
      }
    }
  }

  /** Sends as many writes as a message has room for. */
  #sendWrites() {
    [this.#awaitsMark, this.#wasUpdate] = [this.#connection?._isNumbered ?? false, false];
    const mark = this.#awaitsMark ? [writeOf(MARK, REMOVED)] : [];
    const writes = [];
    let bytes = 0;
    for (const [name, value] of this.#written) {
      const write = writeOf(name, value);
      bytes += write[1].length > VALUE_BYTES_MAX ? Infinity : write[1].length;
      if (writes.length > 0 && (bytes > REQUEST_BYTES_MAX || writes.length + mark.length === EVENTS_MAX)) {
        break;
      }
      writes.push(write);
    }
    // If this throws, the writes stay for the next attempt.
    this.#batch = this.#request([...writes, ...mark]);
    for (const [name, value] of [...this.#written].slice(0, writes.length)) {
      this.#written.delete(name);
      this.#pending.set(name, value);
    }
  }

  /** The value is read together with the version that the request names. @param {Update} update */
  #sendUpdate(update) {
    try {
      const value = update.change(structuredClone(this.#slots.get(update.name)));
      this.#batch = this.#request([writeOf(update.name, value ?? REMOVED), writeOf(MARK, REMOVED)]);
      [this.#updating, this.#wasUpdate] = [{ update, value }, true];
    } catch (error) {
      update.reject(error);
    }
  }

  /**
   * Ends the update if this message answers it, before the events are handled.
   * @param {WireEvent[]} events
   * @param {string} status
   * @param {Change[]} changes
   */
  #settleUpdate(events, status, changes) {
    const mark = events.findIndex((event) => removes(event, MARK));
    if (!this.#updating || mark < 0 || this.#connection?._isHeld(this.#batch)) {
      return;
    }
    const { update, value } = this.#updating;
    this.#updating = null;
    if (status) {
      update.reject(new StatusError({ code: status }));
      return;
    }
    const answer = events[mark - 1];
    const isRemoval = value === null || value === undefined;
    if (answer?.type !== (isRemoval ? WIRE.remove : WIRE.success) || new Reader(answer.data).text() !== update.name) {
      this.#updates.unshift(update);
      return;
    }
    if (!isRemoval) {
      this.#slots.set(update.name, value);
      changes.push({ code: "success", name: update.name });
    }
    update.resolve(value);
  }

  /** @param {(readonly [number, Uint8Array?])[]} events */
  #request(events) {
    const message = this.#message(events);
    this.#connection?._request(this.#name, message);
    return message;
  }

  /** @param {(readonly [number, Uint8Array?])[]} events */
  #emit(events) {
    this.#connection?._send(this.#message(events));
  }

  /** @param {(readonly [number, Uint8Array?])[]} events */
  #message(events) {
    const writer = new Writer();
    writer.text(this.#name);
    writer.u32(this.#version);
    writer.u32(this.#flags);
    writer.u32(0);
    for (const [type, data = new Uint8Array(0)] of events) {
      writer.u8(type);
      writer.u32(data.length);
      writer.bytes(data);
    }
    return { type: TYPE.object, stream: 0, body: writer.finish() };
  }

  /** @param {Uint8Array} body */
  #handle(body) {
    const reader = new Reader(body);
    reader.text();
    const version = reader.u32();
    reader.bytes(8);
    /** @type {WireEvent[]} */
    const events = [];
    while (reader.left > 0) {
      events.push({ type: reader.u8(), data: reader.bytes(reader.u32()) });
    }
    const statuses = events.filter(({ type }) => type === WIRE.status).map(({ data }) => new Reader(data).text());
    const status = statuses.find((code) => code !== SENT) ?? "";
    const isEarlyRefusal = !this.ready && [UNDECIDED, UNAVAILABLE, NO_WRITE_ACCESS].includes(status);
    const isOfFiller = isEarlyRefusal && this.#connection?._refusesFiller(this.#name, events.length === 1);
    if (isOfFiller || (status && events.some((event) => removes(event, NO_SLOT)))) {
      // It only refuses a request without effect.
      return;
    }
    const refused = this.#noteRefusal(status, events.length === 1);
    const isHeld = this.#connection?._isHeld(this.#batch);
    this.#repeated = isHeld ? this.#batch : this.#repeated;
    // The refusal of a repetition says nothing about the first attempt.
    const reason = (status === NO_WRITE_ACCESS || status === FAILED) && this.#repeated === this.#batch ? UNDECIDED : status;
    const wasReady = this.ready;
    const known = !wasReady && this.#version > 0 ? new Map(this.#slots) : null;
    /** @type {Change[]} */
    let changes = [];
    this.#settleUpdate(events, reason, changes);
    const hasMark = events.some((event) => removes(event, MARK));
    // An edge of release 0.2.0 refuses a value that is too large with its slot, but without the mark.
    const isAnswer = hasMark || (status === NO_WRITE_ACCESS && events.length > 1);
    this.#awaitsMark &&= isHeld || !isAnswer;
    if (!isHeld && (hasMark ? status && !wasReady : refused === this.#batch && events.length === 1)) {
      this.#refuseBatch(reason, changes);
    }
    events.forEach(({ type, data }) => this.#event(type, new Reader(data), changes, wasReady, status !== ""));
    if (status) {
      changes.filter(({ code }) => code === "reject").forEach((change) => (change.status = reason));
    }
    if (known && this.ready) {
      // For a program that knows the object, the copy of another server is no news.
      changes = differences(known, this.#slots).filter(({ name = "" }) => !this.#pending.has(name));
    }
    if (this.#batch && this.#pending.size === 0 && !this.#updating) {
      this.#connection?._answered(this.#batch);
      this.#batch = null;
    }
    if (changes.length > 0 || this.ready !== wasReady) {
      this.#version = this.ready ? version : this.#version;
      this._emit("sync", { changes });
    }
    this.#flush();
  }

  /**
   * Tells the connection of a refusal. Returns the request, if only its place in the order identifies it.
   * @param {string} status
   * @param {boolean} isAlone The refusal of a message has nothing else. That of a write has its mark, and the values of its
   *   slots once the edge has sent the object. An edge of release 0.2.0 has no mark before that.
   */
  #noteRefusal(status, isAlone) {
    if (status === UNDECIDED || status === UNAVAILABLE) {
      const message = this.#connection?._refused(this.#name, status === UNDECIDED);
      // It gets no confirmation any more. If it stayed, it would take the delivery of a later, equal message, which would then be
      // reported again with its confirmation.
      if (!this.#connection?._isHeld(message ?? null)) {
        this.#unheard = this.#unheard.filter((ours) => ours.message !== message);
      }
      return message;
    }
    // These refusals overtake the answers to earlier requests.
    const index = this.#unheard.findIndex(({ payload }) => status === NO_WRITE_ACCESS || (status === FAILED && payload.length > VALUE_BYTES_MAX));
    if (isAlone && index >= 0) {
      this.#connection?._answered(this.#unheard.splice(index, 1)[0].message);
    } else if (isAlone && status === NO_WRITE_ACCESS && !this.ready) {
      return this.#batch ?? undefined;
    }
    return undefined;
  }

  /** Ends the batch after a refusal that does not name its slots. @param {string} code @param {Change[]} changes */
  #refuseBatch(code, changes) {
    this.#updating?.update.reject(new StatusError({ code }));
    this.#updating = null;
    for (const [name, value] of this.#pending) {
      changes.push({ code: "reject", name, oldValue: value === REMOVED ? undefined : value });
    }
    this.#pending.clear();
  }

  /** Whether a slot has a write of ours whose answer is in a later message. @param {string} name */
  #awaitsOutcome(name) {
    const connection = this.#connection;
    if (!connection || !this.#pending.has(name)) {
      return false;
    }
    return connection._isHeld(this.#batch) || (this.#awaitsMark && connection._isNumbered);
  }

  /** @param {number} type @param {Reader} reader @param {Change[]} changes @param {boolean} wasReady @param {boolean} isRefusal */
  #event(type, reader, changes, wasReady, isRefusal) {
    if (type === WIRE.useSuccess) {
      this.ready = true;
    } else if (type === WIRE.clear) {
      this.#slots.clear();
      changes.push({ code: "clear" });
    } else if (type === WIRE.change) {
      const name = reader.text();
      const oldValue = this.data[name];
      if ((!wasReady && this.#pending.has(name)) || this.#awaitsOutcome(name)) {
        // Another client's change, or our own. The answer follows.
        this.#slots.set(name, reader.value());
        return;
      }
      const code = this.#refuse(name) ? "reject" : "change";
      this.#slots.set(name, reader.value());
      changes.push({ code, name, oldValue });
    } else if (type === WIRE.success) {
      const name = reader.text();
      const value = this.#pending.get(name) ?? this.#refused.get(name);
      this.#pending.delete(name);
      this.#refused.delete(name);
      if (value === undefined) {
        // The answer to a repeated request.
        return;
      }
      value === REMOVED ? this.#slots.delete(name) : this.#slots.set(name, value);
      changes.push({ code: "success", name });
    } else if (type === WIRE.remove) {
      const name = reader.text();
      if (name === NO_SLOT || name === MARK || this.#awaitsOutcome(name)) {
        this.#slots.delete(name);
        return;
      }
      const isOurs = this.#pending.get(name) === REMOVED && !isRefusal;
      const oldValue = this.data[name] ?? this.#slots.get(name);
      const code = this.#refuse(name) && !isOurs ? "reject" : "delete";
      this.#slots.delete(name);
      changes.push({ code, name, oldValue });
    } else if (type === WIRE.send) {
      const payload = reader.bytes(reader.left);
      this.#called(payload, this.#unheard.findIndex((ours) => isEqual(ours.payload, payload)));
    } else if (type === WIRE.status) {
      const info = { code: reader.text(), level: reader.text() };
      if (info.code === SENT) {
        const message = this.#connection?._delivered(Number(info.level));
        const index = this.#unheard.findIndex((ours) => ours.message === message);
        if (index >= 0) {
          // It was delivered while no edge told us.
          this.#called(this.#unheard[index].payload, index);
        }
        return;
      }
      this._emit("netStatus", { info });
    }
  }

  /** Calls a method here. @param {Uint8Array} payload @param {number} ours Its index if it is our message. */
  #called(payload, ours) {
    if (ours >= 0) {
      this.#unheard.splice(ours, 1);
    }
    const [method, ...args] = new Reader(payload).values();
    call(this.client, method, args);
  }

  /** Another client was first, or the server has last writer wins, and a success follows. @param {string} name */
  #refuse(name) {
    const write = this.#pending.get(name);
    this.#pending.delete(name);
    if (write !== undefined) {
      this.#refused.set(name, write);
    }
    return write !== undefined;
  }
}

/** @param {string} name @param {unknown} value @returns {readonly [number, Uint8Array]} */
function writeOf(name, value) {
  const writer = new Writer();
  writer.text(name);
  if (writer.finish().length - 2 > NAME_BYTES_MAX) {
    throw new RangeError(`the name of a slot has more than ${NAME_BYTES_MAX} bytes`);
  }
  if (value !== REMOVED) {
    writer.value(value);
  }
  return [value === REMOVED ? WIRE.requestRemove : WIRE.requestChange, checkSize(writer.finish())];
}

/** @param {Uint8Array} data */
function checkSize(data) {
  if (data.length > REQUEST_BYTES_MAX) {
    throw new RangeError(`a write or a message has more than ${REQUEST_BYTES_MAX} bytes`);
  }
  return data;
}

/** @param {WireEvent} event @param {string} name */
function removes({ type, data }, name) {
  return type === WIRE.remove && new Reader(data).text() === name;
}

/** @param {Map<string, unknown>} before @param {Map<string, unknown>} after @returns {Change[]} */
function differences(before, after) {
  const names = [...new Set([...before.keys(), ...after.keys()])];
  const changed = names.filter((name) => JSON.stringify(before.get(name)) !== JSON.stringify(after.get(name)));
  return changed.map((name) => ({ code: after.has(name) ? "change" : "delete", name, oldValue: before.get(name) }));
}

/** @param {Uint8Array} one @param {Uint8Array} other */
function isEqual(one, other) {
  return one.length === other.length && one.every((byte, at) => byte === other[at]);
}
