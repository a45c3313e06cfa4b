// Polls the stream's status, which says what the page plays and shows. An answer also shows that the viewer's link still works.

import { cache, viaCache } from "./cache.js";
import { getJson, jittered, urlOf } from "./site.js";

/** @typedef {{name: string, title: string, description: string, off_air_text: string, private: boolean, chat?: true, poster: {id: string} | null}} Card */

/**
 * @typedef {object} Answer
 * @property {"live" | "fallback" | "starting" | "interrupted" | "off" | "on_demand"} state
 * @property {number | null} publish
 * @property {boolean} has_fallback
 * @property {Card | null} channel
 * @property {boolean} low_latency
 * @property {boolean} has_quota
 * @property {true} [converted_audio]
 * @property {number} poll_seconds
 * @property {{seconds: number, chance: number, first_chance: number} | null} beacon
 * @property {{path: string, renew_seconds: number} | null} pass
 */

/** The pause after a request without a status. */
const RETRY_MS = 3000;

/** A browser or a cache may keep an answer for this long. */
const CACHED_MS = 1100;

/** After so many refused passes in a row, the page uses its link for a while. The edges' clocks may differ. */
const [REFUSED_PASSES_MAX, WITHOUT_PASS_MS] = [3, 60000];

/** After a server was unreachable during a broadcast, `off` may mean for this long that the encoder has not returned yet. */
const RETURN_MS = 120000;

/** With this header, a request counts as a viewer neither for a webhook nor for a script. */
const BESIDE_PLAYER = { "Selvage-Beside-Player": "1" };

export class Status {
  /** The last status. @type {Answer | undefined} */
  answer;
  /** The outcome of the last request. With `withheld`, only a request for the media tells whether the stream is on air. */
  outcome = /** @type {"none" | "answered" | "withheld" | "failed" | "refused"} */ ("none");
  /** When the last request with an outcome began, by `performance.now()`. */
  askedAt = -Infinity;
  /** How often the pass must be renewed, or 0 without a pass. */
  renewSeconds = 0;

  #listener;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #asked = 0;
  #refusedPasses = 0;
  #withoutPassUntil = 0;
  /** The publish that was on air when the server became unreachable. @type {{publish: number | null, until: number} | undefined} */
  #cutOff;
  /** The poster keeps its URL when the pass changes, or it would be loaded again. */
  #poster = { id: "", url: "" };

  /** @param {{isBesidePlayer: () => boolean, onChange: () => void}} listener */
  constructor(listener) {
    this.#listener = listener;
  }

  /** `undefined` if the state is not known now. */
  get state() {
    const state = this.outcome === "answered" ? this.answer?.state : undefined;
    return state === "off" && this.#mayReturn() ? "interrupted" : state;
  }

  /** The publish that is on air, or may continue. */
  get publish() {
    return this.#mayReturn() ? this.#cutOff?.publish : this.answer?.publish;
  }

  /** A server that has restarted does not know that it has lost an encoder. */
  #mayReturn() {
    return performance.now() < (this.#cutOff?.until ?? 0);
  }

  /** The headers of a request beside the player. @returns {Record<string, string>} */
  get headers() {
    return this.#listener.isBesidePlayer() ? BESIDE_PLAYER : {};
  }

  get poster() {
    const id = this.answer?.channel?.poster?.id ?? "";
    if (id !== this.#poster.id) {
      this.#poster = { id, url: id && viaCache(urlOf("selvage/poster/", "", { v: id })) };
    }
    return this.#poster.url;
  }

  /** Asks as soon as a cache can have a new answer, and from then on regularly. */
  refresh() {
    const cached = this.askedAt + CACHED_MS - performance.now();
    this.#askAfter(this.outcome === "none" ? 0 : Math.max(0, cached) + jittered(200));
  }

  /** Forgets the status, and asks no more. */
  stop() {
    clearTimeout(this.#timer);
    this.#asked++;
    [this.answer, this.outcome] = [undefined, "refused"];
    this.#setPass(null);
  }

  /**
   * Sends a beacon. The request has the viewer's own credentials, so its answer renews the pass.
   * @param {Record<string, string | number>} report
   * @returns {Promise<boolean>} Whether an edge has answered.
   */
  async report(report) {
    const { status, body } = await getJson(urlOf("selvage/status/", "", report), { method: "POST" });
    if (body && this.outcome !== "refused") {
      this.#setPass(body.pass);
    } else if (status === 403) {
      this.stop();
      this.#listener.onChange();
    }
    return Boolean(body);
  }

  /** @param {Answer["pass"]} pass */
  #setPass(pass) {
    const usable = performance.now() < this.#withoutPassUntil ? null : pass;
    [cache.pass, this.renewSeconds] = [usable?.path ?? "", usable?.renew_seconds ?? 0];
  }

  /**
   * Replaces the planned request, and ignores the answer to a running one.
   * @param {number} ms
   */
  #askAfter(ms) {
    clearTimeout(this.#timer);
    const asked = ++this.#asked;
    if (this.outcome !== "refused") {
      this.#timer = setTimeout(() => this.#ask(asked), ms);
    }
  }

  /** @param {number} asked */
  async #ask(asked) {
    const [began, hasPass, isBeside] = [performance.now(), Boolean(cache.pass), this.#listener.isBesidePlayer()];
    const { status, body } = await getJson(viaCache(urlOf("selvage/status/", "")), { headers: this.headers });
    if (asked !== this.#asked) {
      return;
    }
    if (hasPass && status === 403) {
      this.#withoutPassUntil = ++this.#refusedPasses >= REFUSED_PASSES_MAX ? began + WITHOUT_PASS_MS : 0;
      this.#setPass(null);
      return this.#askAfter(0);
    }
    if (body) {
      [this.answer, this.outcome] = [body, "answered"];
      this.#cutOff = body.state === "off" ? this.#cutOff : undefined;
      cache.hasParts ||= body.low_latency;
      if (hasPass) {
        this.#refusedPasses = 0;
      } else {
        this.#setPass(body.pass);
      }
    } else if (status === 403 && !isBeside) {
      this.stop();
    } else {
      this.outcome = [401, 403].includes(status) ? "withheld" : "failed";
      if (this.outcome === "failed" && this.answer && this.answer.state !== "off") {
        this.#cutOff = { publish: this.answer.publish, until: performance.now() + RETURN_MS };
      }
    }
    this.askedAt = began;
    // An edge knows the publish only after its first frame. Without the publish, the page could list this broadcast as a past one.
    const lacksPublish = body?.state === "live" && body.publish === null;
    this.#askAfter(lacksPublish ? CACHED_MS + jittered(200) : jittered(body ? 1000 * body.poll_seconds : RETRY_MS));
    this.#listener.onChange();
  }
}
