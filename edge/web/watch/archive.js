// The sessions of the stream's recording: the past broadcasts, and the one that a viewer can rewind.
//
// Rewinding is offered about 10 s into a broadcast, and reaches to 15 s before the live stream.

import { viaCache } from "./cache.js";
import { getJson, isRecordingPage, jittered, urlOf } from "./site.js";

/** @typedef {{id: number, publishes?: number[], title?: string | null, began: number, seconds: number}} Session */

/** Pauses between requests: for a while after a broadcast has begun or ended, and otherwise. */
const [SOON_MS, LATER_MS] = [3000, 30000];
/** The short pauses last long enough to see two segments of a new session. */
const SOON_TIMES = 7;
/** Seconds by which a session that grows is behind the live stream, on average: its newest segment is not listed. */
const UNLISTED = 3;

export class Archive {
  /** The oldest first. @type {Session[]} */
  sessions = [];
  /** The session that is being recorded. @type {Session | undefined} */
  current;
  /** The ID of the last session that was seen while it was being recorded. @type {number | undefined} */
  lastCurrentId;
  /** The HTTP status of the last answer, or 0. */
  status = 0;

  #mayAsk;
  #onChange;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #soon = 0;
  #asked = 0;
  /** Stands for all sessions but the last. @type {string | undefined} */
  #earlier;
  /** The time of `performance.now()`, in seconds, at which the current session would have begun without pauses. */
  #origin = 0;

  /**
   * @param {() => boolean} mayAsk
   * @param {() => void} onChange
   */
  constructor(mayAsk, onChange) {
    this.#mayAsk = mayAsk;
    this.#onChange = onChange;
  }

  /** Seconds from the beginning of the current session to the live stream. */
  get liveLength() {
    return performance.now() / 1000 - this.#origin;
  }

  /**
   * Each publish of a session names it.
   * @param {number} id
   */
  find(id) {
    return this.sessions.find((it) => (it.publishes ?? [it.id]).includes(id));
  }

  /**
   * The sessions that have ended. The edge may not know for a moment which session is being recorded, so the publish on air decides, too.
   * @param {number | null | undefined} publish
   */
  pastBeside(publish) {
    const running = typeof publish === "number" ? this.find(publish) : undefined;
    return this.sessions.filter((it) => it !== this.current && it !== running);
  }

  /** A broadcast has begun or ended, so the list is about to change. */
  expectChange() {
    this.#soon = SOON_TIMES;
    return this.refresh();
  }

  /** Asks now, and from then on regularly. */
  async refresh() {
    clearTimeout(this.#timer);
    const asked = ++this.#asked;
    const { status, body } = this.#mayAsk() ? await this.#load() : { status: 0, body: null };
    if (asked !== this.#asked) {
      return;
    }
    const before = this.current?.id;
    this.status = status;
    if (body || status === 404) {
      this.#earlier = body?.earlier;
      this.#update(body?.sessions ?? [], isRecordingPage ? null : body?.current);
    }
    // A publish that is being recorded is listed with its first segment.
    const isUnsure = body?.recording && !this.current && !isRecordingPage;
    this.#soon = before === this.current?.id ? this.#soon - 1 : 0;
    this.#timer = setTimeout(() => this.refresh(), jittered(this.#soon > 0 || isUnsure ? SOON_MS : LATER_MS));
    this.#onChange();
  }

  /** Loads the earlier sessions only if they have changed. */
  async #load() {
    const [earlier, known] = [this.#earlier, this.sessions.slice(0, -1)];
    if (earlier && known.length > 0) {
      const { status, body } = await getJson(viaCache(urlOf("recordings/", "/sessions.json", { newest: 1 })));
      if (!body || body.earlier === earlier) {
        return { status, body: body && { ...body, sessions: [...known, ...body.sessions] } };
      }
    }
    return getJson(viaCache(urlOf("recordings/", "/sessions.json")));
  }

  /**
   * @param {Session[]} sessions
   * @param {number | null | undefined} currentId
   */
  #update(sessions, currentId) {
    const wasKnown = currentId === this.current?.id;
    this.sessions = sessions;
    this.current = sessions.slice(-1).find((it) => it.id === currentId);
    this.lastCurrentId = this.current?.id ?? this.lastCurrentId;
    const length = (this.current?.seconds ?? 0) + UNLISTED;
    // Small corrections would make the timeline jump back and forth.
    if (!wasKnown || Math.abs(length - this.liveLength) > 2 * UNLISTED) {
      this.#origin = performance.now() / 1000 - length;
    }
  }
}
