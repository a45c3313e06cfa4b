// The overview: totals, their history, and the cluster.

import { get } from "./api.js";
import { graph, menu, people } from "./graph.js";
import { map } from "./map.js";
import { problemCard } from "./problems.js";
import { streamTable } from "./streams.js";
import { attempt, card, h, row, scaled, show } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/** Five minutes of events. */
const SAMPLES_MAX = 300;

/** Edges add up their traffic in steps, so a rate is taken over this many samples. */
const RATE_SAMPLES = 5;

/** A sample stands for the time since the one before, unless the events have paused for longer than this. */
const SAMPLE_MAX_MS = 5000;

/** How long a loaded history is used. */
const HISTORY_MS = 8000;

/** @type {[string, string][]} Seconds, and their names. */
const PERIODS = [
  ["300", "Last 5 minutes"],
  ["3600", "Last hour"],
  ["86400", "Last day"],
  ["604800", "Last week"],
  ["2592000", "Last 30 days"],
];

/** @type {Json[]} */
const samples = [];

/** @param {Json} totals The data of an `overview` event. */
export function addSample(totals) {
  const before = samples.at(-RATE_SAMPLES) ?? samples[0];
  // The counters of an edge that comes or goes would look like traffic.
  const isComparable = before && before.edges - before.silent.length === totals.edges - totals.silent.length;
  /** @type {(field: string) => number} */
  const rate = (field) =>
    isComparable && totals.at_ms > before.at_ms ? (8000 * Math.max(0, totals[field] - before[field])) / (totals.at_ms - before.at_ms) : 0;
  samples.push({ ...totals, received: rate("bytes_received"), sent: rate("bytes_sent") });
  samples.splice(0, samples.length - SAMPLES_MAX);
}

/**
 * The stored history, and the samples of this page for the times that it lacks: the newest seconds, and traffic while nothing is on air.
 * @param {Json} history
 * @param {(stored: Json) => {values: number[], peak?: number}} ofStored
 * @param {string} field Of a sample.
 * @returns {import("./graph.js").Series}
 */
function series(history, ofStored, field) {
  const { from, step } = history;
  /** @type {Json[]} */
  const steps = history.samples;
  const stored = steps.map((it) => ({ at: it.at, until: Math.min(history.to, it.at + step), ...ofStored(it) }));
  const own = samples.slice(1).map((it, index) => ({ at: Math.max(samples[index].at_ms, it.at_ms - SAMPLE_MAX_MS) / 1000, until: it.at_ms / 1000, values: [it[field]] }));
  const lacking = own.filter((it) => it.at >= from && it.values[0] > 0 && !stored.some(({ at, until }) => at <= it.at && it.at < until));
  const points = [...stored, ...lacking].sort((a, b) => a.at - b.at);
  return { from, to: Math.max(history.to, own.at(-1)?.until ?? 0), names: [], points };
}

/** The graphs of viewers and traffic, with a menu for their length. */
function graphs() {
  const [viewers, traffic] = [graph("Viewers", people), graph("Outgoing traffic", (it) => scaled(it, "bit/s"))];
  const period = menu("History", () => attempt(refresh));
  period.offer(PERIODS);
  period.select.value = "3600";
  /** @type {{seconds: string, at: number, history: Json} | undefined} */
  let loaded;
  async function refresh() {
    const seconds = period.select.value;
    if (loaded?.seconds !== seconds || performance.now() - loaded.at > HISTORY_MS) {
      const history = await get(`/history?seconds=${seconds}`);
      loaded = { seconds, at: performance.now(), history };
    }
    viewers.draw(series(loaded.history, (it) => ({ values: [it.viewers], peak: it.peak }), "viewers"));
    traffic.draw(series(loaded.history, (it) => ({ values: [it.bitrate_out] }), "sent"));
  }
  const cards = h("div", { class: "columns" }, card("Viewers", viewers.element), card("Outgoing traffic", traffic.element));
  return { nodes: [row(period.element), cards], refresh };
}

/** @returns {import("./view.js").Page} */
export function overview() {
  const [wrong, figures, history] = [problemCard(), h("div", { class: "figures" }), graphs()];
  const [cluster, live] = [h("div"), h("div")];
  const refresh = async () => {
    await wrong.refresh();
    const [nodes, streams] = await Promise.all([get("/nodes"), get("/streams?limit=10"), history.refresh()]);
    /** @type {Json} */
    const now = { received: 0, sent: 0, ...(samples.at(-1) ?? (await get("/overview"))) };
    const totals = [
      ["Live streams", streams.total.toLocaleString()],
      ["Viewers", now.viewers.toLocaleString()],
      ["Incoming", scaled(now.received, "bit/s")],
      ["Outgoing", scaled(now.sent, "bit/s")],
    ];
    show(figures, ...totals.map(([name, value]) => card("", h("span", { class: "dim" }, name), h("strong", {}, value))));
    show(cluster, map(nodes));
    show(live, streamTable(streams), streams.next !== null && h("a", { href: "#/streams" }, `All ${streams.total} streams`));
  };
  return { nodes: [h("h1", {}, "Overview"), wrong.element, figures, ...history.nodes, card("Live now", live), card("Cluster", cluster)], refresh };
}
