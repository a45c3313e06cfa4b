// Values over time, as stacked areas. A pointer or the arrow keys choose a time, whose values are shown as text.

import { h, show, svg } from "./view.js";

/**
 * @typedef {object} Point The averages from `at` to `until`, in seconds since 1970.
 * @property {number} at
 * @property {number} until
 * @property {number[]} values One for each name.
 * @property {number} [peak] The highest sum.
 */

/**
 * @typedef {object} Series
 * @property {number} from
 * @property {number} to
 * @property {string[]} names Of the stacked parts; empty if each point has a single value.
 * @property {Point[]} points In the order of their times. Times without a point stay blank.
 */

const WIDTH = 1000;
const HEIGHT = 100;
/** The classes `part-0` and so on of graph.css. */
const COLORS = 10;

/** @param {number[]} values */
function sum(values) {
  return values.reduce((all, it) => all + it, 0);
}

/** @param {number} most The top of the scale is a round number whose half is whole, too. */
function ceiling(most) {
  const power = 10 ** Math.floor(Math.log10(Math.max(1, most)));
  const factors = power === 1 ? [2, 4, 6, 8, 10] : [1, 1.2, 1.6, 2, 3, 4, 5, 6, 8, 10];
  return power * (factors.find((it) => it * power >= most) ?? 10);
}

/**
 * @param {number} seconds Since 1970.
 * @param {number} span Seconds of the whole graph, which decide about the precision.
 */
function time(seconds, span) {
  /** @type {Intl.DateTimeFormatOptions} */
  const parts = {
    ...(span >= 86400 && { month: "short", day: "numeric" }),
    hour: "2-digit",
    minute: "2-digit",
    ...(span < 600 && { second: "2-digit" }),
  };
  return new Date(seconds * 1000).toLocaleString(undefined, parts);
}

/**
 * The paths of the parts, and that of the peaks.
 * @param {Series} series
 * @param {number} top
 */
function shapes({ from, to, names, points }, top) {
  const x = (/** @type {number} */ at) => ((WIDTH * (at - from)) / Math.max(1, to - from)).toFixed(1);
  const y = (/** @type {number} */ value) => (HEIGHT - (HEIGHT * value) / top).toFixed(2);
  const areas = Array.from({ length: Math.max(1, names.length) }, (_, part) => {
    const boxes = points.map(({ at, until, values }) => {
      const below = sum(values.slice(0, part));
      return values[part] > 0 ? `M${x(at)} ${y(below)}V${y(below + values[part])}H${x(until)}V${y(below)}Z` : "";
    });
    return svg("path", { class: `part-${part % COLORS}`, d: boxes.join("") });
  });
  const steps = points.map((it, index) => `${points[index - 1]?.until === it.at ? "L" : "M"}${x(it.at)} ${y(it.peak ?? sum(it.values))}H${x(it.until)}`);
  return [svg("path", { class: "grid", d: `M0 0H${WIDTH}M0 ${HEIGHT / 2}H${WIDTH}M0 ${HEIGHT}H${WIDTH}` }), ...areas, svg("path", { class: "peak", d: steps.join("") })];
}

/**
 * @param {string} title For screen readers.
 * @param {(value: number) => string | null} format
 * @returns {{element: HTMLElement, draw: (series: Series) => void}}
 */
export function graph(title, format) {
  const [scale, times, legend] = [h("div", { class: "scale", "aria-hidden": "true" }), h("div", { class: "times", "aria-hidden": "true" }), h("ul", { class: "legend" })];
  const [drawn, cursor] = [svg("g", {}), svg("path", { class: "cursor" })];
  const picture = svg("svg", { role: "img", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none" }, drawn, cursor);
  const slider = h("input", { type: "range", min: 0, "aria-label": `${title}: choose a time` });
  const [plot, reading] = [h("div", { class: "plot" }, picture, slider), h("p", { class: "reading dim" })];
  /** @type {Series} */
  let shown = { from: 0, to: 0, names: [], points: [] };
  /** @type {number | null} The chosen time. */
  let chosen = null;

  /** @param {Point} point */
  const describe = ({ at, values, peak }) => {
    const parts = shown.names.flatMap((name, part) => (values[part] > 0 ? [`${name} ${format(values[part])}`] : []));
    const most = peak !== undefined && peak !== sum(values) ? `, peak ${format(peak)}` : "";
    return `${time(at, shown.to - shown.from <= 7200 ? 0 : shown.to - shown.from)}: ${format(sum(values))}${parts.length > 0 ? ` (${parts.join(", ")})` : ""}${most}`;
  };
  const showChoice = () => {
    const { from, to, points } = shown;
    const index = Math.max(0, points.filter((it) => chosen === null || it.at <= chosen).length - 1);
    const point = points.at(index);
    [slider.max, slider.value, slider.disabled] = [String(Math.max(0, points.length - 1)), String(index), !point];
    slider.ariaValueText = reading.textContent = point ? describe(point) : "Nothing was on air or watched in this time.";
    const middle = point && chosen !== null ? (WIDTH * ((point.at + point.until) / 2 - from)) / Math.max(1, to - from) : null;
    cursor.setAttribute("d", middle === null ? "" : `M${middle.toFixed(1)} 0V${HEIGHT}`);
  };
  const choose = (/** @type {number | null} */ at) => {
    chosen = at;
    showChoice();
  };
  slider.oninput = () => choose(shown.points[slider.valueAsNumber].at);
  slider.onblur = () => choose(null);
  plot.onpointermove = plot.onpointerdown = ({ clientX }) => {
    const { left, width } = plot.getBoundingClientRect();
    choose(shown.from + ((shown.to - shown.from) * (clientX - left)) / width);
  };
  // Lifting a finger also fires this event, and the chosen time should then stay.
  plot.onpointerleave = ({ pointerType }) => pointerType === "mouse" && choose(null);

  /** @param {Series} series */
  const draw = (series) => {
    shown = series;
    const { from, to, names, points } = series;
    const most = Math.max(0, ...points.map((it) => Math.max(it.peak ?? 0, sum(it.values))));
    const top = ceiling(most);
    picture.setAttribute("aria-label", `${title} from ${time(from, to - from)} to ${time(to, to - from)}: at most ${format(most)}`);
    show(drawn, ...shapes(series, top));
    show(scale, ...[top, top / 2, 0].map((it) => h("span", {}, format(it))));
    show(times, ...[from, (from + to) / 2, to].map((it) => h("span", {}, time(it, to - from))));
    show(legend, ...names.map((name, part) => h("li", { class: `part-${part % COLORS}` }, name)));
    showChoice();
  };
  return { element: h("div", { class: "chart" }, scale, plot, times, legend, reading), draw };
}

/**
 * A labelled menu that keeps its choice when its options change.
 * @param {string} label
 * @param {() => unknown} onChange
 */
export function menu(label, onChange) {
  const select = h("select");
  select.onchange = onChange;
  /** @param {[string, string][]} options Values and texts. */
  const offer = (options) => {
    const { value } = select;
    show(select, ...options.map(([it, text]) => h("option", { value: it }, text)));
    select.value = options.some(([it]) => it === value) ? value : (options[0]?.[0] ?? "");
  };
  return { element: h("label", { class: "menu" }, label, select), select, offer };
}

/** @param {number} viewers An average. */
export function people(viewers) {
  return viewers.toLocaleString(undefined, { maximumFractionDigits: viewers < 100 ? 1 : 0 });
}
