// The calls of a MultiConnection. `proto/wire/session/src/numbered.rs` describes the protocol, and
// `proto/wire/session/src/client/calls.rs` is the same machine in Rust.

import { Writer } from "./amf.js";
import { copyOf } from "./events.js";
import { StatusError } from "./status.js";

/**
 * @typedef {import("./connection.js").NetConnection} NetConnection
 * @typedef {import("./status.js").Info} Info
 */

/**
 * @typedef {object} Call
 * @property {string} method
 * @property {unknown[]} args
 * @property {(value: any) => void} resolve
 * @property {(error: Error) => void} reject
 * @property {number | NetConnection | null} way The attempt of a numbered call, or the connection of a plain one; `null` while it waits.
 * @property {number} attempts How often it was sent.
 * @property {ReturnType<typeof setTimeout>} [timer] Ends its wait.
 */

/** Causes of failures after which a numbered call is repeated. `proto/wire/session/src/numbered/cause.rs` has all codes. */
const REPEATABLE = ["unreachable", "lost", "unknown_client"];

const FAILED = "NetConnection.Call.Failed";

/** Calls that are under way. Two attempts of all fit into the open calls of a connection. */
const WINDOW = 30;

/** Calls without a response, including those that wait. */
const CALLS_MAX = 1024;

/** How long a call waits for a connection that reaches the script, in milliseconds. */
const WAIT_MAX = 30_000;

/** The pause before a connection that did not reach the script is tried again, in milliseconds. */
const RETRY_PAUSE = 1000;

/** Incarnations of the instance whose calls are told apart. */
const INSTANCES_MAX = 4;

/** Whether a connection reaches the script, from worst to best. */
const REACH = { away: 0, doubtful: 1, offered: 2 };

const undecided = () =>
  new StatusError({ code: "NetConnection.Call.Undecided", description: "It is not known whether the call has taken effect." });

/** The code of the cause of a failed call. @param {Error & {info?: Partial<Info>}} error */
const causeOf = (error) => error.info?.selvageCause ?? "";

/** Calls in both directions, which arrive once even if a connection is lost. */
export class Calls {
  /** @type {Map<NetConnection, number>} */
  #reach = new Map();
  /** @type {NetConnection | null} */
  #primary = null;
  /** The connection that takes the calls. @type {NetConnection | null} */
  #carrier = null;
  #isAttached = false;
  #attempt = 0;
  /** @type {{instance: number, client: number} | null} */
  #identity = null;
  /** @type {Map<number, Call>} */
  #calls = new Map();
  #last = 0;
  /** The last call that each instance has delivered, the newest instance last. @type {Map<number, number>} */
  #received = new Map();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #retry;
  #isClosed = false;
  #tell;
  #invoke;

  /**
   * @param {(info: Info) => void} tell Reports a status.
   * @param {(method: string, args: unknown[]) => Promise<unknown> | null} invoke Calls a method of the program, if it has one.
   */
  constructor(tell, invoke) {
    this.#tell = tell;
    this.#invoke = invoke;
  }

  /** @param {string} method @param {unknown[]} args @returns {Promise<any>} */
  call(method, args) {
    return new Promise((resolve, reject) => {
      const copies = args.map((value) => {
        const writer = new Writer();
        writer.value(value);
        return copyOf(writer.finish());
      });
      if (this.#isClosed) {
        throw new StatusError({ code: FAILED, description: "not connected" });
      }
      if (this.#calls.size >= CALLS_MAX) {
        throw new RangeError("too many calls wait for a server");
      }
      /** @type {Call} */
      const call = { method, args: copies, resolve, reject, way: null, attempts: 0 };
      this.#calls.set(++this.#last, call);
      this.#wait(call);
      this.#flush();
    });
  }

  /** Calls prefer the edge in use, so that they keep their order with writes and streams. @param {NetConnection | null} primary */
  setPrimary(primary) {
    this.#primary = primary;
    if (primary && this.#identity && !this.#reach.has(primary)) {
      // Its offer is under way.
      this.#reach.set(primary, REACH.doubtful);
    }
    this.#choose();
  }

  /** A connection has ended. @param {NetConnection} connection */
  handleDown(connection) {
    this.#reach.delete(connection);
    this.#primary = this.#primary === connection ? null : this.#primary;
    this.#giveUp(({ way }) => way === connection);
    this.#choose();
  }

  /**
   * A server calls a method.
   * @param {NetConnection} connection
   * @param {string} method
   * @param {any[]} args
   * @returns {Promise<unknown> | null} The response for this connection; `null` if there is none.
   */
  handleCall(connection, method, args) {
    const tag = args.at(-1);
    if (typeof tag?.selvageCall === "number") {
      this.#deliver(method, args.slice(0, -1), tag);
    } else if (method === "selvage.offer") {
      if (args[0] === true) {
        this.#reach.forEach((reach, other) => this.#reach.set(other, Math.min(reach, REACH.doubtful)));
      }
      this.#reach.set(connection, REACH.offered);
      this.#choose(connection);
    } else {
      return this.#invoke(method, args);
    }
    return null;
  }

  /** Ends all calls. */
  close() {
    this.#isClosed = true;
    clearTimeout(this.#retry);
    this.#reach.clear();
    this.#giveUp(() => true);
    this.setPrimary(null);
  }

  /** @param {string} method @param {unknown[]} args @param {{selvageCall: number, instance: number, request?: number}} tag */
  #deliver(method, args, { selvageCall, instance, request }) {
    if (selvageCall <= (this.#received.get(instance) ?? 0)) {
      return;
    }
    this.#received.set(instance, selvageCall);
    if (this.#received.size > INSTANCES_MAX) {
      this.#received.delete([...this.#received.keys()][0]);
    }
    const result = this.#invoke(method, args);
    if (request) {
      /** @param {boolean} isResult @param {unknown} value */
      const answer = (isResult, value) => this.call("selvage.answer", [instance, request, isResult, value]);
      (result ?? Promise.reject(`Method not found (${method}).`))
        .then((value) => answer(true, value))
        .catch((error) => answer(false, { level: "error", code: FAILED, description: String(error) }))
        // The instance that has asked is gone.
        .catch(() => {});
    }
  }

  /** Attaches the best connection, unless it is the carrier already and was not just offered. @param {NetConnection} [offered] */
  #choose(offered) {
    const rank = (/** @type {NetConnection} */ one) =>
      4 * (this.#reach.get(one) ?? 0) + 2 * Number(one === this.#primary) + Number(one === this.#carrier);
    const usable = [...this.#reach.keys()].filter((one) => this.#reach.get(one) !== REACH.away);
    const [best = null] = usable.sort((one, other) => rank(other) - rank(one));
    if (best !== this.#carrier || best === offered) {
      const [wasAttached, attempt] = [this.#isAttached, ++this.#attempt];
      [this.#carrier, this.#isAttached] = [best, false];
      for (const call of this.#calls.values()) {
        if (typeof call.way === "number" || (wasAttached && call.way === null)) {
          this.#wait(call);
        }
      }
      const [instance, received] = [...this.#received].at(-1) ?? [0, 0];
      best?.call("selvage.attach", instance, received).then(
        (result) => {
          if (attempt === this.#attempt) {
            this.#attached(best, result);
          }
          // Also if a later attempt is under way: the origin does not report the same gap again.
          if (result?.missed === true) {
            const description = "Some calls of the application did not arrive.";
            this.#tell({ code: "NetConnection.Call.Missed", level: "warning", description });
          }
        },
        (error) => {
          if (attempt === this.#attempt && causeOf(error) === "application") {
            this.#attached(best, null);
          } else if (attempt === this.#attempt) {
            this.#setAside(best);
          }
        },
      );
    }
    this.#flush();
  }

  /** @param {NetConnection} carrier @param {{instance: number, client: number, missed: boolean} | null} result */
  #attached(carrier, result) {
    const before = this.#identity;
    const identity = typeof result?.missed === "boolean" ? { instance: result.instance, client: result.client } : null;
    const isRestarted = before && (before.instance !== identity?.instance || before.client !== identity.client);
    [this.#identity, this.#isAttached] = [identity, identity !== null];
    if (isRestarted) {
      this.#giveUp(({ attempts }) => attempts > 0);
    }
    if (!identity) {
      // The instance has moved to an origin without numbered calls.
      this.#reach.delete(carrier);
    }
    this.#choose();
    if (isRestarted) {
      const description = "The application has a new Client for this connection.";
      this.#tell({ code: "NetConnection.Connect.Restarted", level: "status", description });
    }
  }

  /** @param {NetConnection} connection */
  #setAside(connection) {
    this.#reach.set(connection, REACH.away);
    clearTimeout(this.#retry);
    this.#retry = setTimeout(() => {
      this.#reach.forEach((reach, one) => this.#reach.set(one, Math.max(reach, REACH.doubtful)));
      this.#choose();
    }, RETRY_PAUSE);
    this.#choose();
  }

  /** Sends waiting calls, if there is a way. */
  #flush() {
    const isPlain = this.#reach.size === 0 && !this.#identity;
    const connection = this.#isAttached ? this.#carrier : isPlain && this.#primary;
    if (!connection) {
      return;
    }
    const way = isPlain ? connection : this.#attempt;
    const [first] = this.#calls.keys();
    let room = isPlain ? Infinity : WINDOW;
    for (const [number, call] of this.#calls) {
      if (room-- > 0 && call.way === null) {
        clearTimeout(call.timer);
        [call.way, call.attempts] = [way, call.attempts + 1];
        const tag = isPlain ? [] : [{ selvageCall: number, ...this.#identity, first }];
        const isCurrent = () => this.#calls.has(number) && call.way === way;
        (async () => connection.call(call.method, ...call.args, ...tag))().then(
          (value) => isCurrent() && this.#settle(number, () => call.resolve(value)),
          (error) => isCurrent() && this.#failed(number, call, connection, error),
        );
      }
    }
  }

  /** @param {number} number @param {Call} call @param {NetConnection} connection @param {Error} error */
  #failed(number, call, connection, error) {
    const cause = causeOf(error);
    if (call.way !== connection && REPEATABLE.includes(cause)) {
      this.#setAside(connection);
      return;
    }
    // An overload says nothing about the earlier attempts.
    const isUnknown = cause === "lost" || cause === "undecided" || (cause === "overloaded" && call.attempts > 1);
    this.#settle(number, () => call.reject(isUnknown ? undecided() : error));
  }

  /** @param {number} number @param {() => void} end */
  #settle(number, end) {
    this.#calls.delete(number);
    end();
    this.#flush();
  }

  /** @param {Call} call */
  #wait(call) {
    clearTimeout(call.timer);
    call.way = null;
    call.timer = setTimeout(() => this.#isAttached || this.#giveUp((other) => other === call), WAIT_MAX);
  }

  /** @param {(call: Call) => boolean} isMeant */
  #giveUp(isMeant) {
    for (const [number, call] of this.#calls) {
      if (isMeant(call)) {
        this.#calls.delete(number);
        clearTimeout(call.timer);
        const description = "The call was not sent: no server has reached the application.";
        call.reject(call.attempts > 0 ? undecided() : new StatusError({ code: FAILED, description }));
      }
    }
  }
}
