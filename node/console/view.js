// Builds the elements of pages. Names from users only ever become text nodes and attribute values.

import { get, login } from "./api.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {{nodes: Child[], refresh: () => Promise<unknown>}} Page What is shown, and how it is brought up to date. */

/**
 * @template {Element} T
 * @param {T} element
 * @param {Record<string, string | number>} attributes
 * @param {Child[]} children
 */
function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    element.setAttribute(name, String(value));
  }
  element.append(...nodes(children));
  return element;
}

/** @param {Child[]} children */
export function nodes(children) {
  return children.filter((it) => it !== false && it != null).map((it) => (it instanceof Node ? it : new Text(String(it))));
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number>} [attributes]
 * @param {Child[]} children
 */
export function h(tag, attributes = {}, ...children) {
  return fill(document.createElement(tag), attributes, children);
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {Child[]} children
 */
export function svg(tag, attributes, ...children) {
  return fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);
}

/**
 * Makes `parent` show these children. Elements that stay are kept, and with them the focus and a click in progress.
 * @param {Element} parent
 * @param {Child[]} children
 */
export function show(parent, ...children) {
  const wanted = nodes(children);
  wanted.forEach((next, index) => {
    const old = parent.childNodes[index];
    if (!old) {
      parent.append(next);
    } else if (old instanceof Element && next instanceof Element && old.cloneNode().isEqualNode(next.cloneNode())) {
      if (old instanceof HTMLElement && next instanceof HTMLElement) {
        old.onclick = next.onclick;
      }
      show(old, ...next.childNodes);
    } else if (!old.isEqualNode(next)) {
      old.replaceWith(next);
    }
  });
  while (parent.childNodes.length > wanted.length) {
    parent.lastChild?.remove();
  }
}

/** @param {string} text A message of the API, which begins in lower case. */
export function sentence(text) {
  // A name such as `live/a` or `jobs.hosts` keeps its spelling.
  return text.replace(/^[a-z](?=[a-z]*[ ,])/, (it) => it.toUpperCase());
}

/** @param {string} [text] Shown at the top of the page. */
export function complain(text = "") {
  const problem = /** @type {HTMLElement} */ (document.getElementById("problem"));
  problem.textContent = sentence(text);
}

const NOTICE_MS = 3000;

/** @type {ReturnType<typeof setTimeout> | undefined} */
let noticeEnd;

/** @param {string} text Confirms an action whose effect is not visible, for a moment. */
export function notify(text) {
  const notice = /** @type {HTMLElement} */ (document.getElementById("notice"));
  notice.textContent = text;
  clearTimeout(noticeEnd);
  noticeEnd = setTimeout(() => (notice.textContent = ""), NOTICE_MS);
}

/** Counts the calls of `announceChange`, so that a refresh can tell that its answers are outdated. */
export const changes = { count: 0 };

/** Requests a refresh of the page. */
export function announceChange() {
  changes.count++;
  dispatchEvent(new Event("selvage:changed"));
}

/**
 * Runs an action, shows its failure, and has the page refreshed.
 * @param {() => unknown} act
 */
export async function attempt(act) {
  complain();
  try {
    await act();
  } catch (error) {
    complain(error instanceof Error ? error.message : String(error));
  }
  announceChange();
}

/**
 * @param {string} label
 * @param {() => unknown} act
 * @param {Record<string, string>} [attributes]
 */
export function button(label, act, attributes = {}) {
  const element = h("button", { type: "button", ...attributes }, label);
  element.onclick = () => attempt(act);
  return element;
}

/**
 * A button that changes something. Readers do not get it.
 * @param {string} label
 * @param {() => unknown} act
 * @param {string} [question] Asked first.
 */
export function action(label, act, question) {
  // The title differs for each row, so a row that moves up gets another button.
  /** @type {Record<string, string>} */
  const attributes = question ? { class: "danger", title: question } : {};
  return login.role === "admin" && button(label, () => (!question || confirm(question)) && act(), attributes);
}

/**
 * @param {string} title
 * @param {Child[]} children
 */
export function card(title, ...children) {
  return h("section", { class: "card" }, title !== "" && h("h2", {}, title), ...children);
}

/** @param {Child[]} children */
export function row(...children) {
  return h("div", { class: "row" }, ...children);
}

/** @param {Child[]} children Side by side, where the window is wide enough. */
export function columns(...children) {
  return h("div", { class: "columns" }, ...children);
}

/**
 * @param {"good" | "warn" | "bad" | "dim" | "live"} state
 * @param {string} text
 */
export function badge(state, text) {
  return h("span", { class: `badge ${state}` }, text);
}

/**
 * A link to a page of the console.
 * @param {string} page
 * @param {string} name
 */
export function link(page, name) {
  return h("a", { href: `#/${page}/${encodeURIComponent(name)}` }, h("bdi", {}, name));
}

/**
 * @param {string} text
 * @param {string} [what] Tells several Copy buttons apart for screen readers.
 */
export function copyable(text, what) {
  const copy = h("button", { type: "button", ...(what && { "aria-label": `Copy ${what}` }) }, "Copy");
  copy.onclick = async ({ currentTarget }) => {
    // `show` may have moved this handler to an older button.
    getSelection()?.selectAllChildren(/** @type {Element} */ (/** @type {Element} */ (currentTarget).previousElementSibling));
    // Browsers have `navigator.clipboard` only on HTTPS and on localhost.
    const isCopied = (await navigator.clipboard?.writeText(text).then(() => true, () => false)) || document.execCommand("copy");
    notify(isCopied ? "Copied." : "Press Ctrl+C to copy.");
  };
  return h("div", { class: "row copyable" }, h("code", {}, text), copy);
}

/** @param {[string, Child][]} pairs Those without a value are left out. */
export function facts(pairs) {
  const known = pairs.filter(([, value]) => value !== false && value != null);
  return h("dl", {}, ...known.flatMap(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}

/** Characters of a table's cell that stays on one line. */
const UNBROKEN_MAX = 12;

/**
 * @param {string[]} heads
 * @param {Child[][]} rows
 * @param {Child[]} empty What to do next, shown if there are no rows.
 */
export function table(heads, rows, ...empty) {
  if (rows.length === 0) {
    return h("p", { class: "empty" }, ...empty);
  }
  const head = h("tr", {}, ...heads.map((text) => h(text ? "th" : "td", {}, text)));
  // A narrow window shows each row as a block, with the heads beside the values.
  const td = (/** @type {Child} */ cell, /** @type {number} */ index) => {
    const isShort = !(cell instanceof Node) && String(cell).length <= UNBROKEN_MAX;
    return h("td", { "data-head": heads[index], class: cell == null || cell === false ? "none" : isShort ? "short" : "" }, cell ?? "–");
  };
  return h("table", {}, h("thead", {}, head), h("tbody", {}, ...rows.map((cells) => h("tr", {}, ...cells.map(td)))));
}

/**
 * A list of the API, one page at a time.
 * @param {string} target It ends with `?` or `&`.
 * @param {(answer: Json, isFirst: boolean) => Child} render
 */
export function paged(target, render) {
  const element = h("div");
  /** @type {string[]} The beginnings of the pages up to this one. */
  const starts = [""];
  const refresh = async () => {
    const answer = await get(`${target}after=${encodeURIComponent(starts.at(-1) ?? "")}`);
    const back = starts.length > 1 && button("Previous", () => starts.pop());
    const next = answer.next !== null && button("Next", () => starts.push(answer.next));
    show(element, render(answer, starts.length === 1), silentNodes(answer), (back || next) && row(back, next));
  };
  return { element, refresh };
}

/** @param {number | null} seconds */
export function duration(seconds) {
  if (seconds === null) {
    return null;
  }
  const two = (/** @type {number} */ number) => String(Math.floor(number)).padStart(2, "0");
  return `${Math.floor(seconds / 3600)}:${two((seconds / 60) % 60)}:${two(seconds % 60)}`;
}

/** @param {number} seconds In the largest unit that divides them: "7 days". */
export function span(seconds) {
  const units = Object.entries({ year: 365 * 86400, month: 2630016, day: 86400, hour: 3600, minute: 60 });
  const [unit, size] = units.find(([, size]) => seconds % size === 0) ?? ["second", 1];
  return count(seconds / size, unit);
}

/** @param {number} seconds Since 1970. */
export function date(seconds) {
  const parts = /** @type {const} */ ({ weekday: "short", year: "numeric", month: "short", day: "numeric", hour: "2-digit", minute: "2-digit" });
  return new Date(seconds * 1000).toLocaleString(undefined, parts);
}

/**
 * @param {number | null} number
 * @param {string} unit
 */
export function scaled(number, unit) {
  if (number === null) {
    return null;
  }
  const power = Math.min(4, Math.max(0, Math.floor(Math.log10(number) / 3)));
  const value = number / 1000 ** power;
  return `${value.toFixed(power > 0 && value < 100 ? 1 : 0)} ${["", "k", "M", "G", "T"][power]}${unit}`;
}

/**
 * @param {number} number
 * @param {string} noun
 */
export function count(number, noun) {
  return `${number.toLocaleString()} ${noun}${number === 1 ? "" : "s"}`;
}

/**
 * A warning that names the nodes whose part of an answer is missing, if there are any.
 * @param {import("./api.js").Json} answer
 */
export function silentNodes(answer) {
  return answer.silent?.length > 0 && h("p", { class: "warn" }, `No answer from ${answer.silent.join(", ")}.`);
}
