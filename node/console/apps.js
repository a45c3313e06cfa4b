// The pages of applications and shared objects.

import { call, get } from "./api.js";
import { action, badge, card, count, h, link, paged, row, scaled, show, silentNodes, table } from "./view.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./view.js").Page} Page */

const LINES_MAX = 500;

/** @returns {Page} */
export function apps() {
  const [list, log] = [h("div"), h("div")];
  const cells = (/** @type {Json} */ it) => {
    const clients = it.instances.reduce((/** @type {number} */ sum, /** @type {Json} */ instance) => sum + instance.clients, 0);
    const reload = () => call("POST", `/apps/${encodeURIComponent(it.name)}/reload`);
    return [
      it.name,
      it.failure ? h("span", { class: "wrapped bad" }, it.failure.error) : badge("good", "Loaded"),
      it.version,
      it.instances.length,
      clients,
      row(action("Reload", reload, `Restart ${count(it.instances.length, "instance")} of ${it.name}? Clients stay connected.`)),
    ];
  };
  const line = (/** @type {Json} */ it) =>
    h("div", { class: it.failure ? "bad" : "" }, h("span", { class: "dim" }, `${new Date(it.at_ms).toLocaleTimeString()} ${it.instance} `), it.text);
  /** @type {Json[]} The newest is first. */
  let lines = [];
  let after = "";
  const refresh = async () => {
    const [all, more] = await Promise.all([get("/apps"), get(`/apps/log?after=${encodeURIComponent(after)}`)]);
    [lines, after] = [[...more.lines.reverse(), ...lines].slice(0, LINES_MAX), more.next];
    const empty = ["There are no applications. Deploy a folder with main.asc: ", h("code", {}, "selvage app deploy FOLDER")];
    show(list, table(["Application", "State", "Version", "Instances", "Clients", ""], all.applications.map(cells), ...empty), silentNodes(all));
    show(log, silentNodes(more), lines.length > 0 ? h("pre", { tabindex: 0 }, ...lines.map(line)) : h("p", { class: "empty" }, "What scripts pass to trace() appears here, and their errors."));
  };
  return { nodes: [h("h1", {}, "Applications"), card("", list), card("Log, newest first", log)], refresh };
}

/** @returns {Page} */
export function objects() {
  const cells = (/** @type {Json} */ it) => [link("objects", it.name), it.persistent ? "persistent" : "temporary", it.slots, it.version];
  const empty = ["There are no shared objects. Clients create them, for example with ", h("code", {}, "selvage so set")];
  const list = paged("/objects?", (answer) => table(["Object", "Kind", "Slots", "Version"], answer.objects.map(cells), ...empty));
  return { nodes: [h("h1", {}, "Shared objects"), card("", list.element)], refresh: list.refresh };
}

/**
 * @param {string} name
 * @returns {Page}
 */
export function object(name) {
  const cells = (/** @type {Json} */ it) => [
    it.name,
    "value" in it ? h("code", {}, JSON.stringify(it.value)) : h("span", { class: "dim" }, "too large to show"),
    scaled(it.bytes, "B"),
  ];
  const list = paged(`/objects/${encodeURIComponent(name)}?`, (answer) => table(["Slot", "Value", "Size"], answer.slots.map(cells), "It has no slots."));
  return { nodes: [h("h1", {}, h("bdi", {}, name)), card("", list.element)], refresh: list.refresh };
}
