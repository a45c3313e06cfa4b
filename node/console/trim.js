// The handles below a player that set which part of a past broadcast viewers get.

import { call, get } from "./api.js";
import { action, duration, h, notify, row, show } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/**
 * @param {string} stream
 * @param {Json} listed
 * @param {HTMLIFrameElement} frame Plays the whole recording, and follows the handle that is moved.
 */
export async function trimmer(stream, listed, frame) {
  const target = (/** @type {string} */ end) => `/broadcasts/${listed.id}${end}?stream=${encodeURIComponent(stream)}`;
  let broadcast = await get(target(""));
  const length = Math.max(1, (broadcast.recording ?? listed.recording).seconds);
  const [from, to] = ["Start", "End"].map((it) => h("input", { type: "range", min: 0, max: length, "aria-label": `${it} for viewers` }));
  const [kept, status] = [h("div", { class: "kept" }), h("div", { class: "row spread" })];
  const reset = () => {
    from.valueAsNumber = Math.round((broadcast.trim?.from_ms ?? 0) / 1000);
    to.valueAsNumber = Math.round((broadcast.trim?.to_ms ?? 1000 * length) / 1000);
    render(false);
  };
  const save = async (/** @type {Json} */ trim) => {
    broadcast = await call("POST", target("/trim"), trim);
    reset();
    notify(broadcast.trim ? "Viewers get the trimmed broadcast." : "Viewers get the whole broadcast.");
  };
  const render = (/** @type {boolean} */ isEdited) => {
    const [start, end] = [from.valueAsNumber, to.valueAsNumber];
    kept.style.setProperty("--from", String(start / length));
    kept.style.setProperty("--to", String(end / length));
    [from.ariaValueText, to.ariaValueText] = [duration(start), duration(end)];
    const part = `${duration(start)} to ${duration(end)}`;
    const meaning = isEdited ? `Keep ${part}?` : broadcast.trim ? `Viewers get ${part}. The rest is kept for you.` : "Drag the handles to trim what viewers get.";
    const trim = { from_ms: 1000 * start, to_ms: end < length ? 1000 * end : undefined };
    show(status, h("span", { class: "dim" }, meaning), row(isEdited && action("Save trim", () => save(trim)), Boolean(broadcast.trim) && action("Undo trim", () => save({}))));
  };
  const follow = (/** @type {HTMLInputElement} */ handle, /** @type {() => number} */ allowed) => {
    handle.oninput = () => {
      handle.valueAsNumber = allowed();
      frame.contentWindow?.postMessage({ selvage: "show", seconds: handle.valueAsNumber }, new URL(frame.src).origin);
      render(true);
    };
  };
  follow(from, () => Math.min(from.valueAsNumber, to.valueAsNumber - 1));
  follow(to, () => Math.max(to.valueAsNumber, from.valueAsNumber + 1));
  reset();
  return h("div", { class: "stack" }, h("div", { class: "trim" }, kept, from, to), status);
}
