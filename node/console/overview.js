// The first page: totals, graphs since the console was opened, and the cluster.

import { find, get } from "./api.js";
import { map } from "./map.js";
import { problemList } from "./problems.js";
import { streamTable } from "./streams.js";
import { card, h, scaled, show, svg } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/** Five minutes of events. */
const SAMPLES_MAX = 300;

/** Edges add up their traffic in steps, so a rate is taken over this many samples. */
const RATE_SAMPLES = 5;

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
 * @param {string} title
 * @param {string} field
 * @param {(value: number) => string | null} format
 */
function graph(title, field, format) {
  const values = samples.map((it) => it[field]);
  const most = Math.max(0, ...values);
  const width = Math.max(30, values.length - 1);
  const first = width - values.length + 1;
  const points = values.map((value, index) => `${first + index},${(98 - (90 * value) / (most || 1)).toFixed(1)}`).join(" ");
  const size = { class: "graph", role: "img", "aria-label": title, viewBox: `0 0 ${width} 100`, preserveAspectRatio: "none" };
  const drawn = svg("svg", size, svg("polygon", { points: `${first},100 ${points} ${width},100` }), svg("polyline", { points }));
  return card(title, drawn, h("p", { class: "dim" }, `Last ${values.length} s; at most ${format(most)}`));
}

/** @returns {import("./view.js").Page} */
export function overview() {
  const [wrong, figures, graphs] = [h("div"), h("div", { class: "figures" }), h("div", { class: "columns" })];
  const [cluster, live] = [h("div"), h("div")];
  const refresh = async () => {
    // First, because an edge without origins answers only this.
    const problems = await find("/problems?limit=5");
    const isWell = !problems || (problems.total === 0 && problems.status === "ok");
    show(wrong, !isWell && card("Problems", problemList(problems), problems.next !== null && h("a", { href: "#/problems" }, `All ${problems.total} problems`)));
    const [nodes, streams] = await Promise.all([get("/nodes"), get("/streams?limit=10")]);
    /** @type {Json} */
    const now = { received: 0, sent: 0, ...(samples.at(-1) ?? (await get("/overview"))) };
    const totals = [
      ["Live streams", streams.total.toLocaleString()],
      ["Viewers", now.viewers.toLocaleString()],
      ["Incoming", scaled(now.received, "bit/s")],
      ["Outgoing", scaled(now.sent, "bit/s")],
    ];
    show(figures, ...totals.map(([name, value]) => card("", h("span", { class: "dim" }, name), h("strong", {}, value))));
    show(graphs, graph("Viewers", "viewers", String), graph("Outgoing traffic", "sent", (it) => scaled(it, "bit/s")));
    show(cluster, map(nodes));
    show(live, streamTable(streams), streams.next !== null && h("a", { href: "#/streams" }, `All ${streams.total} streams`));
  };
  return { nodes: [h("h1", {}, "Overview"), wrong, figures, graphs, card("Live now", live), card("Cluster", cluster)], refresh };
}
