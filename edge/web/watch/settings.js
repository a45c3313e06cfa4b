// The player's menu: quality, language, captions, and the switch for statistics.

import { showCaptions } from "./captions.js";
import { element, find, setText, video } from "./dom.js";
import { PROTOCOLS } from "./live.js";
import { bufferedEnd } from "./source.js";
import { languageName, word } from "./words.js";

export class Settings {
  #button = element("#open-settings");
  #panel = element("#settings");
  #statistics = element("#statistics");
  #protocol = find("#protocol", HTMLSelectElement);
  /** The viewer's choices by their text, which also apply after an interruption. @type {Map<string, string>} */
  #chosen = new Map();

  /** @param {(protocol: string) => void} onProtocol */
  constructor(onProtocol) {
    this.#button.addEventListener("click", () => this.#setOpen(this.#panel.hidden !== false));
    document.addEventListener("pointerdown", ({ target }) => {
      if (target instanceof Node && !this.#panel.contains(target) && !this.#button.contains(target)) {
        this.#setOpen(false);
      }
    });
    document.addEventListener("keydown", ({ key }) => {
      if (key === "Escape" && !this.#panel.hidden) {
        this.#setOpen(false);
        this.#button.focus();
      }
    });
    const toggle = find("#show-statistics", HTMLInputElement);
    toggle.addEventListener("change", () => {
      this.#statistics.hidden = !toggle.checked;
      // On a phone, the menu would cover the statistics.
      this.#setOpen(false);
      this.#button.focus();
    });
    this.#protocol.append(...[...PROTOCOLS].map(([value, text]) => new Option(text, value)));
    this.#protocol.addEventListener("change", () => onProtocol(this.#protocol.value));
    for (const event of ["addtrack", "removetrack"]) {
      video.textTracks.addEventListener(event, () => this.#offerCaptions());
    }
    showCaptions();
  }

  /**
   * @param {"quality" | "language" | "captions"} kind
   * @param {import("./source.js").Menu | null} menu
   */
  offer(kind, menu) {
    const select = find(`#${kind}`, HTMLSelectElement);
    const entries = menu?.entries ?? [];
    select.replaceChildren(...entries.map((text, index) => new Option(text, text, false, index === menu?.chosen)));
    /** @type {HTMLElement} */ (select.parentElement).hidden = entries.length < 2;
    select.onchange = () => {
      this.#chosen.set(kind, select.value);
      menu?.choose(select.selectedIndex);
    };
    const wanted = this.#chosen.get(kind) ?? "";
    if (entries.includes(wanted) && select.value !== wanted) {
      select.value = wanted;
      menu?.choose(select.selectedIndex);
    }
  }

  /** Keeps the player from going back to a quality that has just failed. */
  forgetQuality() {
    this.#chosen.delete("quality");
  }

  /**
   * @param {string} protocol
   * @param {number} delay
   */
  showStatistics(protocol, delay) {
    if (this.#protocol.value !== protocol) {
      this.#protocol.value = protocol;
    }
    for (const [id, seconds] of Object.entries({ delay, buffer: bufferedEnd() - video.currentTime })) {
      const isKnown = Number.isFinite(seconds) && video.readyState > 1;
      setText(element(`#${id}`), isKnown ? `${Math.max(0, seconds).toFixed(1)} s` : "–");
    }
  }

  /** @param {boolean} isOpen */
  #setOpen(isOpen) {
    this.#panel.hidden = !isOpen;
    this.#button.setAttribute("aria-expanded", String(isOpen));
  }

  #offerCaptions() {
    const tracks = Array.from(video.textTracks).filter((it) => it.kind === "captions" || it.kind === "subtitles");
    this.offer("captions", {
      entries: [word("off"), ...tracks.map((it) => languageName(it.language, it.label))],
      chosen: tracks.findIndex((it) => it.mode === "showing") + 1,
      choose: (index) => tracks.forEach((it, at) => (it.mode = at + 1 === index ? "showing" : "hidden")),
    });
  }
}
