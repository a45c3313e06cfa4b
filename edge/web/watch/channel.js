// The title, texts and poster of the stream's channel. Asking again also shows whether the viewer's link still works.

import { getJson, urlOf } from "./site.js";

/** @typedef {{name: string, title: string, description: string, off_air_text: string, private: boolean, poster: {id: string} | null}} Card */

/** Pauses between requests. The short one is for a viewer who could keep playing from the buffer after the link has become invalid. */
const [SOON_MS, LATER_MS] = [3000, 30000];

export class Channel {
  /** `null` if the stream has no channel, and `undefined` before the first answer. @type {Card | null | undefined} */
  card;

  #listener;
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  #asked = 0;

  /** @param {{mayAsk: () => boolean, isBuffered: () => boolean, onChange: () => void, onRefused: () => void}} listener */
  constructor(listener) {
    this.#listener = listener;
  }

  get poster() {
    return this.card?.poster ? urlOf("selvage/poster/", "", { v: this.card.poster.id }) : "";
  }

  /** Asks now, and from then on regularly if the stream has a channel. */
  async refresh() {
    clearTimeout(this.#timer);
    if (this.card !== undefined && !this.#listener.mayAsk()) {
      return;
    }
    const asked = ++this.#asked;
    const { status, body } = await getJson(urlOf("selvage/channel/", ""));
    if (asked !== this.#asked) {
      return;
    }
    if (status === 403) {
      return this.#listener.onRefused();
    }
    if (body || status === 404) {
      this.card = body ?? null;
      this.#listener.onChange();
    }
    if (this.card !== null) {
      const isUrgent = this.card === undefined || (this.card.private && this.#listener.isBuffered());
      this.#timer = setTimeout(() => this.refresh(), isUrgent ? SOON_MS : LATER_MS);
    }
  }

  /** Forgets the card, and asks no more. */
  stop() {
    clearTimeout(this.#timer);
    this.#asked++;
    this.card = undefined;
  }
}
