// Whether the picture is an encoder's or the stream's fallback. The edge knows what is on air now, and the player is some seconds behind.

import { video } from "./dom.js";
import { getJson, urlOf } from "./site.js";

/** Pauses between requests: for a stream that has a fallback or an edge that has not answered, and for a stream that may get one later. */
const [SOON_MS, LATER_MS] = [3000, 30000];

/** An edge learns of a change of source within this time. */
const LEARNT_MS = 1500;

/** An answer counts until the next one is overdue for this long. */
const OVERDUE_MS = 7000;

/** With this header, a request counts as a viewer neither for a webhook nor for a script. */
const BESIDE_PLAYER = { "Selvage-Beside-Player": "1" };

export class Air {
  /** The edge's last answer for the present video. @type {{isOnFallback: boolean, hasFallback: boolean, until: number} | undefined} */
  #answer;
  /** The `currentTime` at which the player reaches the last change of source. If no encoder follows a fallback, the video ends earlier. */
  #trueFrom = 0;
  #listener;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #asked = 0;

  /** @param {{playsLive: () => boolean, lag: () => number}} listener `lag` is how many seconds the picture is behind the edge, at most. */
  constructor(listener) {
    this.#listener = listener;
  }

  /** @returns {"live" | "notLive" | null} `null` while the picture may be of either. */
  get mark() {
    if (!this.#answer || performance.now() > this.#answer.until || video.currentTime < this.#trueFrom) {
      return null;
    }
    return this.#answer.isOnFallback ? "notLive" : "live";
  }

  /** The video element has got other media. Asks now, and then regularly for as long as the page plays the live stream. */
  restart() {
    [this.#answer, this.#trueFrom] = [undefined, 0];
    this.#askAfter(0);
  }

  /** The video has stalled or changed its size, as it does when its source changes. */
  doubt() {
    if (!this.#answer) {
      return;
    }
    if (this.#answer.hasFallback && !this.#answer.isOnFallback) {
      this.#answer.until = 0;
    }
    this.#askAfter(LEARNT_MS);
  }

  /**
   * Replaces the planned request, and ignores the answer to a running one.
   * @param {number} ms
   */
  #askAfter(ms) {
    clearTimeout(this.#timer);
    const asked = ++this.#asked;
    this.#timer = setTimeout(() => this.#listener.playsLive() && this.#ask(asked), ms);
  }

  /** @param {number} asked */
  async #ask(asked) {
    const { body } = await getJson(urlOf("selvage/air/", ""), BESIDE_PLAYER);
    if (asked !== this.#asked) {
      return;
    }
    const pause = !body || body.on_fallback || body.has_fallback ? SOON_MS : LATER_MS;
    if (body) {
      if (this.#answer && this.#answer.isOnFallback !== body.on_fallback) {
        this.#trueFrom = video.currentTime + this.#listener.lag();
      }
      this.#answer = { isOnFallback: body.on_fallback, hasFallback: body.has_fallback, until: performance.now() + pause + OVERDUE_MS };
    }
    this.#askAfter(pause);
  }
}
