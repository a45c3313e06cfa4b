// The list of a chat's lines. Lines that stay are not built again, so a screen reader announces only the new ones.

import { make } from "./chat-dom.js";
import { word } from "./words.js";

/** @typedef {import("../../../client/web/src/chat.js").ChatLine} ChatLine */

/** The list follows new lines while it is scrolled to within so many pixels of its end. */
const NEAR_END = 40;

export class Lines {
  element = make("div", { class: "lines", role: "log", tabindex: "0", "aria-label": word("chat") });
  /** @type {Map<string, HTMLElement>} */
  #shown = new Map();
  /** @type {((line: ChatLine) => void) | null} */
  #onChoice = null;
  #isFollowing = true;

  constructor() {
    const list = this.element;
    list.addEventListener("scroll", () => (this.#isFollowing = list.scrollHeight - list.scrollTop - list.clientHeight < NEAR_END));
    new ResizeObserver(() => this.#follow()).observe(list);
    // A hundred tab stops would hide the form from a moderator's keyboard, so arrow keys choose a line.
    list.addEventListener("keydown", (event) => {
      const [step, buttons] = [{ ArrowUp: -1, ArrowDown: 1 }[event.key], [...list.querySelectorAll("button")]];
      if (step && buttons.length > 0) {
        event.preventDefault();
        const at = buttons.findIndex((it) => it === document.activeElement);
        buttons[at < 0 ? buttons.length - 1 : at + step]?.focus();
      }
    });
  }

  /**
   * Gives each line a button from now on.
   * @param {(line: ChatLine) => void} onChoice
   */
  offerChoice(onChoice) {
    this.#onChoice = onChoice;
    this.show([]);
  }

  /** @param {ChatLine[]} lines */
  show(lines) {
    const ids = new Set(lines.map((it) => it.id));
    for (const [id, element] of this.#shown) {
      if (!ids.has(id)) {
        if (element.contains(document.activeElement)) {
          this.element.focus();
        }
        element.remove();
        this.#shown.delete(id);
      }
    }
    let next = this.element.firstElementChild;
    for (const line of lines) {
      const known = this.#shown.get(line.id);
      if (known) {
        next = known.nextElementSibling;
      } else {
        this.#shown.set(line.id, this.element.insertBefore(this.#build(line), next));
      }
    }
    this.#follow();
  }

  #follow() {
    if (this.#isFollowing) {
      this.element.scrollTop = this.element.scrollHeight;
    }
  }

  /** @param {ChatLine} line */
  #build(line) {
    const role = line.is_moderator ? word("moderator") : line.is_verified && word("verified");
    // The badge has a shape that no nickname can have.
    const badge = role ? [make("span", { class: "badge" }, role), " "] : [];
    const element = make("p", {}, ...badge, make("bdi", { class: "name" }, line.name), " ", make("bdi", {}, line.text));
    const onChoice = this.#onChoice;
    if (onChoice) {
      const button = make("button", { type: "button", tabindex: "-1", "aria-label": `${word("moderate")}: ${line.name}, ${line.text}` }, "⋯");
      button.addEventListener("click", () => onChoice(line));
      element.prepend(button);
    }
    return element;
  }
}
