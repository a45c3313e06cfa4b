// Whether the picture is the stream's fallback. A fallback is not live.

import { getJson, urlOf } from "./site.js";

/** Pauses between requests: for a stream that has a fallback, and for one that may get it later. */
const [SOON_MS, LATER_MS] = [3000, 30000];

export class Air {
  #isOnFallback = false;
  /** When the edge first said that an encoder is back. */
  #returnedAt = -Infinity;
  #mayAsk;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #asked = 0;

  /** @param {() => boolean} mayAsk */
  constructor(mayAsk) {
    this.#mayAsk = mayAsk;
  }

  /** @param {number} delay The player shows the fallback for so many seconds after an encoder is back. It may be NaN. */
  showsFallback(delay) {
    return this.#isOnFallback || performance.now() - this.#returnedAt < delay * 1000;
  }

  /** Asks now, and then regularly for as long as the page may ask. */
  async refresh() {
    clearTimeout(this.#timer);
    const asked = ++this.#asked;
    if (!this.#mayAsk()) {
      this.#isOnFallback = false;
      return;
    }
    const { body } = await getJson(urlOf("selvage/air/", ""));
    if (asked !== this.#asked) {
      return;
    }
    if (body) {
      this.#returnedAt = this.#isOnFallback && !body.on_fallback ? performance.now() : this.#returnedAt;
      this.#isOnFallback = body.on_fallback;
    }
    this.#timer = setTimeout(() => this.refresh(), this.#isOnFallback || body?.has_fallback ? SOON_MS : LATER_MS);
  }
}
