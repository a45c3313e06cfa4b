// The use of one object over one connection. All handles of the object on that connection share it. It stays after the last
// handle has closed until every request is answered, because an edge does not answer a client that has released the object.

import { EVENT, MARK, NO_SLOT, encodeMessage, isEqual } from "./events.js";
import { Messages } from "./messages.js";
import { Outcome, REPEAT_MAX, REPEAT_PAUSE, WAIT } from "./outcome.js";
import { Presence } from "./presence.js";
import { Slots } from "./slots.js";
import { BAD_PERSISTENCE, CALL_FAILED, CLOSED, FAILED, MISSED, NO_READ_ACCESS, StatusError, UNAVAILABLE, UNDECIDED, errorOf } from "./status.js";

/**
 * @typedef {import("./events.js").WireEvent} WireEvent
 * @typedef {import("./object.js").Change} Change
 * @typedef {import("./requests.js").Request} Request
 * @typedef {import("./status.js").Info} Info
 */

/**
 * A handle, as its subscription sees it.
 * @typedef {object} Member
 * @property {Map<string, import("./slots.js").Slot> | null} known The slots that the handle had when it was last synchronized.
 * @property {boolean} isSynced
 * @property {Outcome[]} connects Promises of `connect`.
 * @property {(changes: Change[]) => void} sync
 * @property {(info: Info) => void} status
 * @property {(payload: Uint8Array) => void} message
 * @property {() => void} refresh The data, the presence or the readiness may have changed.
 */

/** How often a refused subscription is tried with fresh tokens. The pauses between dials double, so that takes 15 s or more. */
const REFRESHES_MAX = 6;

/** Statuses with which an edge says that it has lost the cluster, and that it has the cluster again. */
const [STALLED, CONTINUED] = ["SharedObject.Stalled", "SharedObject.Continued"];

/** Statuses with a position or a number in place of the level. */
const [FOLLOW, PASSED, POSITION, SENT] = ["Follow", "Passed", "Position", "Sent"].map((name) => `SharedObject.${name}`);

export class Subscription {
  /** Why the subscription has ended; empty while it is wanted. */
  failure = CLOSED;
  /** The edge in use was asked for the object, and has not answered. */
  isOpening = false;
  /** The edge in use has sent the slots. */
  isReady = false;
  /** The edge in use gets no changes from the cluster. */
  isStalled = false;
  /** Any edge has sent the slots. */
  hasSlots = false;
  version = 0;
  slots = new Slots(this);
  messages = new Messages(this);
  presence = new Presence(this);

  /** @type {Set<Member>} */
  #members = new Set();
  /** An earlier edge of this connection has sent the slots. */
  #isContinued = false;
  /** How often fresh tokens were fetched since an edge last accepted the subscription. */
  #refreshes = 0;
  /** Locks and unlocks without an answer. */
  #locks = 0;
  /** When a request last got its outcome. */
  #progress = 0;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #retry;
  /** Calls of the program's listeners, which wait until this client's state is consistent. @type {(() => void)[]} */
  #notices = [];

  /** @param {import("./objects.js").Objects} link @param {string} name @param {boolean} isPersistent */
  constructor(link, name, isPersistent) {
    this.link = link;
    this.name = name;
    this.isPersistent = isPersistent;
  }

  get isActive() {
    return this.failure === "";
  }

  get isUnused() {
    if (this.#members.size > 0) {
      return false;
    }
    return !this.isActive || !(this.isOpening || this.#locks > 0 || this.slots.isBusy || this.messages.isBusy || this.presence.isBusy);
  }

  activate() {
    this.failure = "";
  }

  /** Resolves when the handle has the slots. @param {Member} member @returns {Promise<void>} */
  join(member) {
    const outcome = new Outcome(
      (began) => this.link.deadline(began, WAIT),
      () => {
        const late = { code: UNAVAILABLE, description: `no server has sent the object ${this.name} in time` };
        return new StatusError(this.link.isOpen ? late : { code: CLOSED, description: "the connection is not open" });
      },
    );
    member.connects.push(outcome);
    this.#members.add(member);
    this.activate();
    this.link.advance();
    // The program may add its listeners after `connect`.
    queueMicrotask(() => {
      if (this.isReady && member.connects.includes(outcome)) {
        this.#greet(member);
        this.publish();
      }
    });
    return outcome.promise;
  }

  /** @param {Member} member */
  leave(member) {
    this.#unsync([member]);
    this.#members.delete(member);
    for (const { promise, reject } of member.connects.splice(0)) {
      // The program has ended the attempt itself, so it need not handle the rejection.
      promise.catch(() => {});
      reject(errorOf(CLOSED));
    }
    if (this.#members.size === 0 && this.presence.isWanted) {
      this.presence.want(undefined);
    }
    this.slots.endCollecting();
    this.link.advance();
  }

  /** The edge in use was lost or has changed. */
  interrupt() {
    clearTimeout(this.#retry);
    [this.isOpening, this.isReady, this.#retry] = [false, false, undefined];
    this.#unsync(this.#members);
    this.messages.interrupt();
    this.presence.interrupt();
  }

  /** Ends the subscription, and settles every promise. The handles stay, and may connect again. @param {string} code */
  suspend(code) {
    const isOwn = (/** @type {{owner: Subscription}} */ { owner }) => owner === this;
    this.interrupt();
    [this.failure, this.#isContinued, this.messages.position.text] = [code, false, ""];
    this.link.requests.abandon(isOwn, code);
    this.link.operations.abandon(isOwn, code);
    this.slots.suspend(code);
    this.presence.suspend(code);
    this.#members.forEach(({ connects }) => connects.splice(0).forEach(({ reject }) => reject(errorOf(code))));
  }

  release() {
    if (this.isReady || this.isOpening) {
      this.link.edge?._send(this.encode([{ type: EVENT.release }]));
    }
  }

  /** Hands the connection what can be sent. @param {boolean} mayOpen An edge opens one object of a name at a time. */
  prepare(mayOpen) {
    const { edge, isNumbered } = this.link;
    if (this.isReady) {
      this.slots.prepare();
    }
    if (this.isReady) {
      this.presence.prepare();
    } else if (edge && mayOpen && this.isActive && !this.isOpening && !this.isUnused && this.#retry === undefined) {
      this.isOpening = true;
      const follow = isNumbered ? [{ type: EVENT.status, name: FOLLOW, level: this.messages.position.text }] : [];
      edge._send(this.encode([...follow, { type: EVENT.use }], this.#isContinued ? this.version : 0));
    }
  }

  /** Calls the program's listeners. */
  publish() {
    for (let notice; (notice = this.#notices.shift()); ) {
      notice();
    }
    this.refresh();
  }

  refresh() {
    this.#members.forEach((member) => member.refresh());
  }

  /** @param {WireEvent[]} events @param {number} [version] */
  encode(events, version = this.version) {
    return encodeMessage({ name: this.name, isPersistent: this.isPersistent, version, events });
  }

  /**
   * A promise for a request. Its time runs only while no request about this object gets its outcome, so a long queue is no failure.
   * @param {() => string} expire Withdraws the request if that is possible, and returns the code of the rejection.
   */
  outcome(expire) {
    return new Outcome(
      (began) => this.link.deadline(Math.max(began, this.#progress), this.link.awaitsOutcomes ? REPEAT_MAX : WAIT),
      () => {
        queueMicrotask(() => this.link.advance());
        return errorOf(expire());
      },
    );
  }

  noteProgress() {
    this.#progress = Date.now();
  }

  /** Makes a call that uses up a request number. It is never repeated. @param {string} method @param {unknown[]} args */
  lock(method, args) {
    const { requests } = this.link;
    const outcome = this.outcome(() => {
      requests.abandon((other) => other === request && other.attempts === 0, UNAVAILABLE);
      return "NetConnection.Call.Undecided";
    });
    /** @param {() => void} settle */
    const end = (settle) => {
      if (request.state !== "done") {
        requests.end(request);
        this.#locks--;
        settle();
        this.link.advance();
      }
    };
    const request = requests.add({
      owner: this,
      transmit: (edge) => {
        edge.call(method, ...args).then(
          (result) => end(() => outcome.resolve(result)),
          (error) => end(() => outcome.reject(error)),
        );
      },
      fail: () => {
        this.#locks--;
        outcome.reject(new StatusError({ code: CALL_FAILED, description: "no edge can be reached" }));
      },
    });
    this.#locks++;
    this.link.advance();
    return outcome.promise;
  }

  /** The edge has refused a request. @param {Request} request @param {string} code */
  refuse(request, code) {
    const { requests, awaitsOutcomes, isNumbered } = this.link;
    if (code === UNDECIDED && awaitsOutcomes && isNumbered) {
      requests.hold(request);
      return;
    }
    requests.end(request);
    // The refusal of a repetition says nothing about the first attempt. Only `Unavailable` is the Raft log's answer for the number.
    request.fail(request.attempts > 1 && code !== UNAVAILABLE ? UNDECIDED : code);
  }

  /** @param {Info} info */
  tell(info) {
    this.#members.forEach((member) => this.#notify(member, () => member.status(info)));
  }

  /** @param {Uint8Array} payload */
  deliver(payload) {
    this.#members.forEach((member) => member.isSynced && this.#notify(member, () => member.message(payload)));
  }

  /** @param {import("./slots.js").Report[]} reports */
  report(reports) {
    for (const member of reports.length > 0 ? this.#members : []) {
      // A handle that waits for the slots still gets the outcomes of its own writes.
      const seen = reports.filter(({ writers }) => member.isSynced || writers?.has(member));
      const changes = seen.map(({ change, own = change, writers }) => ({ ...(writers?.has(member) ? own : change) }));
      if (changes.length > 0) {
        this.#notify(member, () => member.sync(changes));
      }
    }
  }

  /** @param {import("./events.js").ObjectMessage} message */
  handle({ version, events }) {
    const removes = (/** @type {string} */ slot) => events.some(({ type, name }) => type === EVENT.remove && name === slot);
    // Before the edge has accepted the subscription, changes and messages are left over from an earlier one.
    if (!(this.isReady || this.isOpening) || removes(NO_SLOT)) {
      return;
    }
    const code = events.find(({ type, level }) => type === EVENT.status && level === "error")?.name;
    const changes = events.filter(({ type }) => type !== EVENT.status && type !== EVENT.send);
    const isAccepted = !this.isReady && changes.some(({ type }) => type === EVENT.useSuccess);
    if (isAccepted) {
      this.#accept(version, changes);
    }
    if (this.isReady) {
      this.#handleMessages(events);
    }
    // The token of a standby edge may have expired.
    if (code === NO_READ_ACCESS && this.#isContinued && this.#refreshes < REFRESHES_MAX) {
      this.#refreshes++;
      if (this.link.refreshTokens()) {
        return;
      }
    }
    if (code) {
      this.tell({ code, level: "error" });
    }
    if (code && changes.length === 0) {
      this.#handleRefusal(code);
    } else if (this.isReady && !isAccepted && changes.length > 0) {
      this.version = version;
      this.#handleChanges(changes, code, removes(MARK));
    }
  }

  /** @param {number} version @param {WireEvent[]} events */
  #accept(version, events) {
    const { position } = this.messages;
    const before = new Map(this.slots.values);
    const hasGap = this.#isContinued && !(this.link.isNumbered && position.text);
    [this.isOpening, this.isReady, this.#isContinued, this.version] = [false, true, true, version];
    [this.hasSlots, this.isStalled, this.#refreshes] = [true, false, 0];
    position.text = this.link.isNumbered ? position.text : "";
    this.slots.apply(events, false);
    this.slots.keepEqual(before);
    this.presence.touch();
    this.#members.forEach((member) => this.#greet(member));
    if (hasGap) {
      this.tell({ code: MISSED, level: "warning", description: "Messages may be missing: the previous edge told no position." });
    }
  }

  /** @param {WireEvent[]} events */
  #handleMessages(events) {
    let position = "";
    for (const { type, name = "", level = "", data = new Uint8Array() } of events) {
      if (type === EVENT.send) {
        this.messages.receive(data, position);
      } else if (type !== EVENT.status) {
        continue;
      } else if (name === SENT) {
        this.messages.confirm(Number(level));
      } else if (name === PASSED) {
        this.messages.position.advance(level);
      } else if (name === STALLED || name === CONTINUED) {
        this.isStalled = name === STALLED;
      } else if (name === MISSED) {
        this.tell({ code: MISSED, level, description: "Messages may be missing: the cluster no longer has them." });
      } else if (name !== POSITION && level !== "error") {
        this.tell({ code: name, level });
      }
      position = name === POSITION ? level : "";
    }
  }

  /** @param {WireEvent[]} events @param {string | undefined} code @param {boolean} hasMark */
  #handleChanges(events, code, hasMark) {
    const request = this.slots.request?.state === "sent" ? this.slots.request : undefined;
    if (request && hasMark && !code) {
      this.link.requests.end(request);
      this.noteProgress();
      this.report(this.slots.answer(events));
      return;
    }
    this.report(this.slots.apply(events, hasMark || code !== undefined));
    if (request && code && hasMark) {
      this.refuse(request, code);
    } else if (code) {
      this.slots.noteRefusal(events, code);
    }
  }

  /** Handles a status that names no slot: it is for the subscription, or for a message. @param {string} code */
  #handleRefusal(code) {
    if (this.isReady && code !== BAD_PERSISTENCE && (this.messages.refuse(code) || code !== FAILED)) {
      return;
    }
    if (code !== FAILED || !this.#isContinued) {
      this.suspend(code);
      return;
    }
    // The edge has no room for the object now. Numbered requests about other objects must not wait for it.
    this.interrupt();
    this.link.requests.abandon(({ owner, state }) => owner === this && state !== "queued", UNAVAILABLE);
    this.link.operations.abandon(({ owner, state }) => owner === this && state !== "queued", UNAVAILABLE);
    this.#retry = setTimeout(() => {
      this.#retry = undefined;
      this.link.advance();
    }, REPEAT_PAUSE);
  }

  /** Gives a handle the slots: all of them, or how they differ from those that it knows. @param {Member} member */
  #greet(member) {
    const { values } = this.slots;
    const known = member.isSynced ? values : member.known;
    const names = [...new Set([...(known?.keys() ?? []), ...values.keys()])];
    const changed = names.filter((name) => !known || (!isEqual(known.get(name)?.data, values.get(name)?.data) && !this.slots.isWriting(name)));
    /** @type {Change[]} */
    const changes = changed.map((name) => ({ code: values.has(name) ? "change" : "delete", name, oldValue: known?.get(name)?.value }));
    [member.isSynced, member.known] = [true, null];
    this.#notify(member, () => member.sync(known ? changes : [{ code: "clear" }, ...changes]));
    member.connects.splice(0).forEach(({ resolve }) => resolve());
  }

  /** @param {Iterable<Member>} members */
  #unsync(members) {
    for (const member of members) {
      if (member.isSynced) {
        [member.isSynced, member.known] = [false, new Map(this.slots.values)];
      }
    }
  }

  /** @param {Member} member @param {() => void} notice */
  #notify(member, notice) {
    this.#notices.push(() => this.#members.has(member) && notice());
  }
}
