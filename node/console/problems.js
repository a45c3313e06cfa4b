// The problems of the cluster: the verdict in the header, their list, and their page.

import { call, find } from "./api.js";
import { action, badge, card, count, duration, h, link, paged, row, show } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/** @type {Record<string, "warn" | "bad" | "dim">} */
const COLOURS = { critical: "bad", warning: "warn", info: "dim" };

/**
 * The verdict about the cluster.
 * @param {Json | null} summary The field `problems` of an overview; `null` if the server does not answer.
 */
export function verdict(summary) {
  if (summary?.status === "ok") {
    return badge("good", "All is well");
  }
  const number = summary ? summary.critical + summary.warning : 0;
  return number > 0 ? badge(COLOURS[summary?.status], count(number, "problem")) : badge("warn", "State unknown");
}

/**
 * The badge of a live stream.
 * @param {Json} stream
 */
export function health(stream) {
  /** @type {Json[]} */
  const all = stream.problems;
  const serious = all.filter((it) => it.severity !== "info");
  if (serious.length === 0) {
    return badge("good", "Live");
  }
  const colour = serious.some((it) => it.severity === "critical") ? "bad" : "warn";
  return badge(colour, serious.every((it) => it.subject.kind === "stream") ? "Check encoder" : count(serious.length, "problem"));
}

/** @param {Json} subject */
function describe({ kind, name, stream }) {
  if (kind === "job") {
    return ["Job ", h("bdi", {}, name), " of ", link("streams", stream)];
  }
  return stream ? [kind === "recording" ? "Recording of " : "Stream ", link("streams", stream)] : ["Node ", h("bdi", {}, name)];
}

/**
 * Ends the open broadcast of a stream. A stream that is neither a channel nor recorded has none, and only loses its publisher.
 * @param {string} stream
 */
export function endBroadcast(stream) {
  const ended = call("POST", `/broadcasts/latest/end?stream=${encodeURIComponent(stream)}`, {});
  return ended.catch((error) => (error.status === 404 ? call("POST", "/kicks", { stream }) : Promise.reject(error)));
}

/**
 * The button that carries out a problem's remedy, if the server can do that.
 * @param {Json} problem
 */
function remedy({ code, subject: { name, stream } }) {
  const restart = () => call("POST", `/jobs/${encodeURIComponent(name)}/restart`);
  switch (code) {
    case "fallback_on_air":
      return action("End broadcast", () => endBroadcast(stream), `End the broadcast of ${stream}, and take its fallback off the air?`);
    case "job_failed":
    case "job_stalled":
      return action("Try again", restart);
    case "push_paused":
      return action("Start", restart, `Start ${name}? Make sure that the server that made the backup no longer sends to this destination.`);
    case "recording_off":
      return action("Record", () => call("POST", `/recordings/${encodeURIComponent(stream)}`, { record: true }));
    default:
      return false;
  }
}

/** @param {Json} answer A page of problems. */
export function problemList(answer) {
  const item = (/** @type {Json} */ it) =>
    h(
      "li",
      {},
      h(
        "div",
        { class: "row" },
        badge(COLOURS[it.severity] ?? "warn", it.severity),
        h("strong", {}, ...describe(it.subject)),
        h("span", { class: "dim" }, h("code", {}, it.code), `, for ${duration(Math.max(0, Date.now() / 1000 - it.since))}`),
      ),
      h("p", {}, it.cause),
      h("p", { class: "dim" }, it.remedy),
      remedy(it) && row(remedy(it)),
    );
  const unknown = answer.unreported.length > 0 && h("p", { class: "warn" }, `No report from ${answer.unreported.join(", ")}, whose problems are unknown.`);
  const none = !unknown && h("p", { class: "empty" }, "There are no problems.");
  return h("div", {}, answer.problems.length > 0 ? h("ul", { class: "problems" }, ...answer.problems.map(item)) : none, unknown);
}

/** The most severe problems, if there are any. A page refreshes it first, because an edge without origins answers nothing else. */
export function problemCard() {
  const element = h("div");
  const refresh = async () => {
    const answer = await find("/problems?limit=5");
    const isWell = !answer || (answer.total === 0 && answer.status === "ok");
    show(element, !isWell && card("Problems", problemList(answer), answer.next !== null && h("a", { href: "#/problems" }, `All ${answer.total} problems`)));
  };
  return { element, refresh };
}

/** @returns {import("./view.js").Page} */
export function problems() {
  const list = paged("/problems?", problemList);
  return { nodes: [h("h1", {}, "Problems"), card("", list.element)], refresh: list.refresh };
}
