// Whether the picture is an encoder's or the stream's fallback. The edge knows what is on air now, and the player is some seconds behind.

import { video } from "./dom.js";
import { getJson, urlOf } from "./site.js";

/** Pauses between requests: for a stream that has a fallback, and for one that may get it later. */
const [SOON_MS, LATER_MS] = [3000, 30000];

export class Air {
  /** The edge's last answer for the present video; `undefined` before the first. @type {boolean | undefined} */
  #isOnFallback;
  /** The `currentTime` at which the player reaches the last change of source. If no encoder follows a fallback, the video ends earlier. */
  #trueFrom = 0;
  #listener;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #asked = 0;

  /** @param {{mayAsk: () => boolean, lag: () => number}} listener `lag` is how many seconds the picture is behind the edge, at most. */
  constructor(listener) {
    this.#listener = listener;
  }

  /** @returns {"live" | "notLive" | null} `null` while the picture may be of either. */
  get mark() {
    if (this.#isOnFallback === undefined || video.currentTime < this.#trueFrom) {
      return null;
    }
    return this.#isOnFallback ? "notLive" : "live";
  }

  /** The video element has got other media. Asks now, and then regularly for as long as the page may ask. */
  restart() {
    [this.#isOnFallback, this.#trueFrom] = [undefined, 0];
    this.#ask();
  }

  async #ask() {
    clearTimeout(this.#timer);
    const asked = ++this.#asked;
    if (!this.#listener.mayAsk()) {
      this.#isOnFallback ??= false;
      return;
    }
    const { body } = await getJson(urlOf("selvage/air/", ""));
    if (asked !== this.#asked) {
      return;
    }
    const before = this.#isOnFallback;
    this.#isOnFallback = body?.on_fallback ?? before ?? false;
    if (before !== undefined && before !== this.#isOnFallback) {
      this.#trueFrom = video.currentTime + this.#listener.lag();
    }
    this.#timer = setTimeout(() => this.#ask(), this.#isOnFallback || body?.has_fallback ? SOON_MS : LATER_MS);
  }
}
