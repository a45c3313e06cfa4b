// The page of pushes, pulls and transcodes.

import { ApiError, call, get, login } from "./api.js";
import { action, attempt, badge, card, h, link, row, scaled, show, table } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/** @type {Record<string, "good" | "warn" | "bad" | "dim">} */
const COLOURS = { running: "good", connecting: "warn", waiting: "bad", stalled: "bad", idle: "dim", paused: "warn", off: "dim" };

/**
 * Adds a rule. If the server wants its host confirmed, the operator is asked.
 * @param {string} target
 * @param {Json} rule
 * @returns {Promise<Json | null>} `null` if the operator declines.
 */
export async function addRule(target, rule) {
  try {
    return await call("POST", target, rule);
  } catch (error) {
    if (!(error instanceof ApiError && error.confirmHost)) {
      throw error;
    }
    const isConfirmed = confirm(`Let the server connect to ${error.confirmHost}? Agree only if you know this host.`);
    return isConfirmed ? call("POST", target, { ...rule, confirm_host: true }) : null;
  }
}

function form() {
  const kinds = [["push", "Restream to"], ["pull", "Fetch from"], ["renditions", "Make qualities"]];
  const kind = h("select", { name: "kind" }, ...kinds.map(([value, text]) => h("option", { value }, text)));
  const streams = h("input", { name: "streams", required: "", placeholder: "live/a", autocomplete: "off" });
  const url = h("input", { name: "url", type: "password", placeholder: "rtmps://HOST/APP/KEY", autocomplete: "off" });
  const labels = [h("label", {}, "Stream", streams), h("label", {}, "Job", kind), h("label", {}, "URL, with its key", url)];
  const element = h("form", { class: "row" }, ...labels, h("button", { class: "primary" }, "Add"));
  element.onsubmit = (event) => {
    event.preventDefault();
    const own = kind.value === "renditions" ? { transcode: true } : { url: url.value.trim() || undefined };
    attempt(() => addRule("/jobs", { kind: kind.value, streams: streams.value.trim(), ...own }).then((added) => added && element.reset()));
  };
  return element;
}

/** @param {Json} srt The network path of an SRT connection. */
export function network(srt) {
  const roundTrip = srt.round_trip_ms === null ? "" : `, round trip ${srt.round_trip_ms} ms`;
  return `latency ${srt.latency_ms} ms${roundTrip}; packets: ${srt.lost_packets} lost, ${srt.repaired_packets} repaired, ${srt.dropped_packets} dropped`;
}

/**
 * The cause of a job's problem, or else its last error.
 * @param {Json} job
 */
function error(job) {
  const problem = job.problems?.[0];
  const text = problem?.cause ?? job.error?.message;
  return text && h("span", { class: `wrapped ${problem || job.state !== "running" ? "bad" : "dim"}` }, text);
}

/**
 * One row for each job of a rule, or one for a rule without jobs.
 * @param {Json} rule
 */
function rows(rule) {
  const target = `/jobs/${encodeURIComponent(rule.name)}`;
  /** @type {Json[]} */
  const all = rule.jobs.length > 0 ? rule.jobs : [{ state: rule.off ? "off" : rule.paused ? "paused" : "idle", bytes: null }];
  return all.map((job) => [
    rule.name,
    rule.kind,
    job.stream ? link("streams", job.stream) : rule.streams,
    job.srt ? h("span", {}, rule.target, h("br"), h("small", { class: "dim" }, network(job.srt))) : rule.target,
    badge(COLOURS[job.state] ?? "dim", job.state),
    job.edge,
    scaled(job.bytes, "B"),
    error(job),
    row(
      rule.paused
        ? action("Start", () => call("POST", `${target}/restart`), `Start ${rule.name}, which is paused since a restore?`)
        : !rule.off && action("Restart", () => call("POST", `${target}/restart`), `Make ${rule.name} connect again?`),
      !rule.configured && action("Remove", () => call("DELETE", target), `Remove ${rule.name}, and end its jobs?`),
    ),
  ]);
}

/**
 * @param {Json[]} rules
 * @param {string} [stream] Shows only the jobs of this stream.
 */
export function jobTable(rules, stream) {
  const heads = ["Name", "Kind", "Stream", "Target", "State", "Edge", "Media", "Last error", ""];
  if (stream === undefined) {
    return table(heads, rules.flatMap(rows), "No stream has a job.");
  }
  const narrowed = rules.map((rule) => /** @type {Json} */ ({ ...rule, jobs: rule.jobs.filter((/** @type {Json} */ it) => it.stream === stream) }));
  const own = narrowed.filter((rule) => rule.jobs.length > 0 || rule.streams === stream);
  return table(heads, own.flatMap(rows), "This stream has no jobs.");
}

/** @returns {import("./view.js").Page} */
export function jobs() {
  const list = h("div");
  const refresh = async () => show(list, jobTable((await get("/jobs")).rules));
  return { nodes: [h("h1", {}, "Jobs"), login.role === "admin" && card("New job", form()), card("", list)], refresh };
}
