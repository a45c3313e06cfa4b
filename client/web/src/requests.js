// Batches of writes, messages and locks of one connection. A MultiConnection numbers them, so that another edge can get them again
// and the Raft log still applies each once. The numbers are not on the wire: the edge counts from the last `selvage.resume`.

import { EVENT, NO_SLOT } from "./events.js";
import { REPEAT_MAX, REPEAT_PAUSE } from "./outcome.js";
import { UNDECIDED } from "./status.js";

/**
 * @typedef {import("./connection.js").NetConnection} NetConnection
 * @typedef {import("./subscription.js").Subscription} Subscription
 */

/**
 * @typedef {object} Job What the owner of a request says about it.
 * @property {Subscription} owner
 * @property {(edge: NetConnection) => void} transmit
 * @property {(code: string) => void} fail The request ends without an answer.
 */

/**
 * `due`: it has a number, and the edge in use has not got it. `held`: it is undecided, and waits for its repetition.
 * @typedef {Job & {state: "queued" | "due" | "sent" | "held" | "done", number: number, attempts: number, since: number}} Request
 */

/** The Raft log keeps the answers to this many requests of a session. */
const WINDOW = 64;

export class Requests {
  /** Requests without a number, in order. @type {Set<Request>} */
  #queue = new Set();
  /** Numbered requests from the oldest unanswered one on, without gaps. @type {Request[]} */
  #list = [];
  /** Requests that the edge has not answered, in order. @type {Set<Request>} */
  #sent = new Set();
  /** The number of the first request in the list. */
  #first = 1;
  /** The number that the edge gives to the next request. */
  #next = 1;
  /** @type {NetConnection | null} */
  #edge = null;
  /** A `selvage.resume` call is pending. No requests are sent meanwhile. */
  #isResuming = false;
  /** The edge has got no request of this session. The Raft log forgets a session ten minutes after its last edge has lost it. */
  #isUnknown = false;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #repetition;
  #link;

  /** @param {import("./objects.js").Objects} link */
  constructor(link) {
    this.#link = link;
  }

  /** Queues a request. {@link pump} sends it. @param {Job} job @returns {Request} */
  add(job) {
    /** @type {Request} */
    const request = { ...job, state: "queued", number: 0, attempts: 0, since: 0 };
    this.#queue.add(request);
    return request;
  }

  /** A request was answered, or is withdrawn. @param {Request} request */
  end(request) {
    request.state = "done";
    this.#queue.delete(request);
    this.#sent.delete(request);
  }

  /** Keeps an undecided request for a repetition, whose answer is its outcome. @param {Request} request */
  hold(request) {
    request.state = "held";
    this.#sent.delete(request);
    this.#repeatLater();
  }

  /**
   * Ends requests without their answers.
   * @param {(request: Request) => boolean} isMeant
   * @param {string} code For those that no edge has got.
   */
  abandon(isMeant, code) {
    for (const request of new Set([...this.#list, ...this.#sent, ...this.#queue])) {
      if (request.state !== "done" && isMeant(request)) {
        this.end(request);
        request.fail(request.attempts > 0 ? UNDECIDED : code);
      }
    }
  }

  /** Begins a session. No request may have a number. */
  reset() {
    [this.#list, this.#first, this.#next] = [[], 1, 1];
  }

  /** Sends an edge the number to count from. Every unanswered request is sent again afterwards. @param {NetConnection} edge */
  resume(edge) {
    this.abandon(({ attempts, since }) => attempts > 0 && Date.now() - since > REPEAT_MAX, UNDECIDED);
    this.#trim(Infinity);
    this.#next = this.#first;
    for (const request of this.#list) {
      request.state = request.state === "done" ? "done" : "due";
    }
    return edge.call("selvage.resume", this.#link.session, this.#first);
  }

  /** @param {NetConnection | null} edge The edge in use. It has been resumed. */
  attach(edge) {
    clearTimeout(this.#repetition);
    [this.#edge, this.#isResuming, this.#repetition] = [edge, false, undefined];
    this.#isUnknown = this.#first > 1;
    this.#sent.forEach((request) => (request.state = "due"));
    this.#sent.clear();
  }

  /** Sends what may be sent. */
  pump() {
    const edge = this.#edge;
    this.#trim(this.#next);
    if (!edge || this.#isResuming || this.#isHolding() || !this.#sendDue(edge)) {
      return;
    }
    for (const request of this.#queue) {
      if (this.#list.length >= WINDOW) {
        return;
      }
      if (request.owner.isReady) {
        this.#queue.delete(request);
        if (this.#link.isNumbered) {
          request.number = this.#next++;
          this.#list.push(request);
        }
        request.since = Date.now();
        this.#send(request, edge);
      }
    }
    if (this.#isUnknown && this.#list.length === 0 && this.#sendFiller(edge)) {
      this.#first = ++this.#next;
    }
  }

  /** Repeats numbered requests in order. Returns whether the edge has got all of them. @param {NetConnection} edge */
  #sendDue(edge) {
    for (const request of this.#list.slice(this.#next - this.#first)) {
      if (request.state !== "done" && request.owner.isReady) {
        this.#send(request, edge);
      } else if (request.state !== "done" || !this.#sendFiller(edge)) {
        return false;
      }
      this.#next++;
    }
    this.#trim(this.#next);
    return true;
  }

  /** @param {Request} request @param {NetConnection} edge */
  #send(request, edge) {
    [request.state, this.#isUnknown] = ["sent", false];
    request.attempts++;
    this.#sent.add(request);
    request.transmit(edge);
  }

  /** Uses up a number, if any object is ready. The answer has {@link NO_SLOT}, and is ignored. @param {NetConnection} edge */
  #sendFiller(edge) {
    const host = this.#link.findReady();
    if (host) {
      this.#isUnknown = false;
      edge._send(host.encode([{ type: EVENT.requestRemove, name: NO_SLOT }]));
    }
    return host !== undefined;
  }

  /** Forgets the oldest requests if they are done. @param {number} end The first number that must stay. */
  #trim(end) {
    while (this.#first < end && this.#list[0]?.state === "done") {
      this.#list.shift();
      this.#first++;
    }
  }

  #isHolding() {
    return this.#list.some(({ state }) => state === "held");
  }

  #repeatLater() {
    this.#repetition ??= setTimeout(() => this.#repeat(), REPEAT_PAUSE);
  }

  /** Repeats the undecided requests. The Raft log decides each number once, so the answers are their outcomes. */
  async #repeat() {
    const [edge, repetition] = [this.#edge, this.#repetition];
    // The edge would answer a pending request because of the resumption, and again when it is repeated.
    if (edge && this.#sent.size === 0 && (this.#isResuming || this.#isHolding())) {
      this.#isResuming = true;
      const isRefused = await this.resume(edge).then(
        () => false,
        () => true,
      );
      if (this.#repetition !== repetition) {
        return;
      }
      this.#isResuming = isRefused;
    }
    this.#repetition = undefined;
    if (this.#isResuming || this.#isHolding()) {
      this.#repeatLater();
    }
    this.#link.advance();
  }
}
