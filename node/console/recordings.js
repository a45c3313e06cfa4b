// The pages of recordings.

import { call, find, get, issueTemporary, login, pathOf } from "./api.js";
import { playerRoot, site } from "./site.js";
import { trimmer } from "./trim.js";
import { action, badge, button, card, date, duration, h, link, paged, row, scaled, show, table } from "./view.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./view.js").Page} Page */

/** Broadcasts that are shown at first, and added by each press of "Show older". */
const SESSIONS_SHOWN = 100;

/** The time in which a download may begin. Its URL stays in the browser's list of downloads. */
const DOWNLOAD_SECONDS = 60;

/** A player requests segments for as long as it plays. */
const PLAYER_SECONDS = 6 * 3600;

/**
 * The query parameter with which an edge serves one broadcast, even a protected or hidden one. Public broadcasts also play without it.
 * @param {string} name
 * @param {Json} broadcast
 * @param {number} seconds
 */
async function ticketFor(name, broadcast, seconds) {
  const answer = await issueTemporary(`/tickets?stream=${encodeURIComponent(name)}&broadcast=${broadcast.id}&seconds=${seconds}`);
  return answer ? `&admin_ticket=${answer.ticket}` : "";
}

/**
 * Begins a download. The ticket is issued only now, so that no link on the page contains one.
 * @param {string} name
 * @param {Json} broadcast
 * @param {string} url
 */
async function save(name, broadcast, url) {
  h("a", { href: url + (await ticketFor(name, broadcast, DOWNLOAD_SECONDS)), target: "_blank" }).click();
}

/**
 * A button that stops recording the broadcast which is on air.
 * @param {string} name
 */
export function stopping(name, label = "Stop recording") {
  return action(label, () => call("POST", `/broadcasts/latest/stop-recording?stream=${encodeURIComponent(name)}`));
}

/**
 * The buttons that change a broadcast.
 * @param {string} name
 * @param {Json} broadcast
 */
function changing(name, broadcast) {
  const target = `/broadcasts/${broadcast.id}?stream=${encodeURIComponent(name)}`;
  const rename = () => {
    const title = prompt("Title of the broadcast", broadcast.title ?? "");
    return title !== null && call("POST", target, { title });
  };
  const set = (/** @type {string} */ visibility) => () => call("POST", target, { visibility });
  const named = `${broadcast.title ?? broadcast.id} of ${date(broadcast.began)}`;
  return [
    action("Name", rename),
    broadcast.visibility === "private" && action("Open to all", set("public"), `Let viewers without a share link play ${named} whenever the channel is public?`),
    broadcast.visibility === "hidden" ? action("Unhide", set(broadcast.unhidden_visibility ?? "private")) : action("Hide", set("hidden")),
    action("Delete", () => call("DELETE", target), `Delete the broadcast ${named}? This cannot be undone.`),
  ];
}

/**
 * The broadcasts that have a recording, the newest first: more than `count` of them, or all.
 * @param {string} name
 * @param {number} count
 */
async function recorded(name, count) {
  /** @type {Json[]} */
  const all = [];
  for (let after = ""; after !== null && all.length <= count; ) {
    const page = await get(`/broadcasts?stream=${encodeURIComponent(name)}&limit=${2 * SESSIONS_SHOWN}&after=${encodeURIComponent(after)}`);
    all.push(...page.broadcasts.filter((/** @type {Json} */ broadcast) => broadcast.recording));
    after = page.next;
  }
  return all;
}

/**
 * A form that downloads a broadcast from one time to another.
 * @param {string} name
 * @param {Json} broadcast
 * @param {(format: string) => string} url The URL of the whole broadcast's file.
 */
function partForm(name, broadcast, url) {
  const time = (/** @type {string} */ value) =>
    h("input", { value, required: "", pattern: "\\d+(:[0-5]?\\d){0,2}(\\.\\d+)?", title: "A time such as 90, 1:30 or 1:01:30.5" });
  const [from, to] = [time("0:00:00"), time(duration(broadcast.recording.seconds + 1) ?? "")];
  const format = h("select", {}, h("option", {}, "MP4"), h("option", {}, "FLV"));
  const form = h("form", { class: "row" }, h("label", {}, "From", from), h("label", {}, "To", to), h("label", {}, "Format", format), h("button", {}, "Download part"));
  form.onsubmit = (event) => {
    event.preventDefault();
    save(name, broadcast, `${url(format.value)}&from=${from.value}&to=${to.value}`);
  };
  return form;
}

/** @param {string} name */
function deleting(name) {
  return action("Delete all", () => call("DELETE", `/recordings/${encodeURIComponent(name)}`), `Delete all that is recorded of ${name}? This cannot be undone.`);
}

/** @returns {Page} */
export function recordings() {
  const cells = (/** @type {Json} */ it) => [
    link("recordings", it.stream),
    date(it.began),
    duration(it.seconds),
    scaled(it.bytes, "B"),
    row(it.recording && badge("bad", "Recording"), deleting(it.stream)),
  ];
  const heads = ["Stream", "Since", "Length", "Size", ""];
  const empty = ["Nothing is recorded. Open a ", h("a", { href: "#/streams" }, "live stream"), ", and press Record."];
  const list = paged("/recordings?", (answer) => table(heads, answer.recordings.map(cells), ...empty));
  return { nodes: [h("h1", {}, "Recordings"), card("", list.element)], refresh: list.refresh };
}

/**
 * The recorded broadcasts of a stream, with a player.
 * @param {string} name
 * @param {import("./site.js").Site} urls
 * @param {import("./view.js").Child[]} empty Shown if there are none.
 */
export function sessions(name, urls, ...empty) {
  const path = `/recordings/${pathOf(name)}`;
  const [player, list] = [h("div", { class: "stack player" }), h("div")];
  let most = SESSIONS_SHOWN;
  /** @type {number | null} */
  let playing = null;
  const file = (/** @type {Json} */ it, /** @type {string} */ format) => `${playerRoot(urls)}${path}.${format.toLowerCase()}?publish=${it.id}&download`;
  const play = async (/** @type {Json} */ it) => {
    const ticket = await ticketFor(name, it, PLAYER_SECONDS);
    const frame = h("iframe", { src: `${playerRoot(urls)}${path}?publish=${it.id}${ticket}`, title: "Player", allow: "autoplay; fullscreen" });
    player.replaceChildren(frame, partForm(name, it, (format) => file(it, format)));
    frame.scrollIntoView({ block: "nearest" });
    playing = it.id;
    if (login.role === "admin") {
      frame.after(await trimmer(name, it, frame));
    }
  };
  const cells = (/** @type {Json} */ it, /** @type {boolean} */ isPrivate) => {
    const download = (/** @type {string} */ format) => {
      const element = h("a", { href: file(it, format), target: "_blank" }, format);
      element.onclick = (event) => {
        event.preventDefault();
        save(name, it, file(it, format));
      };
      return element;
    };
    const closed = it.visibility === "hidden" ? "Hidden" : it.visibility === "private" && "Private";
    const page = !closed && !isPrivate && h("a", { href: `${urls.web}/${pathOf(name)}#broadcast=${it.id}`, target: "_blank" }, "Page");
    return [
      h("span", {}, date(it.began), closed && " ", closed && badge("warn", closed), it.title && h("bdi", { class: "wrapped" }, it.title)),
      duration(it.recording.seconds),
      scaled(it.recording.bytes, "B"),
      row(button("Play", () => play(it)), page, download("MP4"), download("FLV")),
      row(...changing(name, it)),
    ];
  };
  /** Returns the recording, if there is one. */
  const refresh = async (isPrivate = false) => {
    const found = await find(`/recordings/${encodeURIComponent(name)}`);
    const all = found ? await recorded(name, most) : [];
    const rows = all.slice(0, most).map((it) => cells(it, isPrivate));
    const older = all.length > most && row(button("Show older", () => (most += SESSIONS_SHOWN)));
    show(list, table(["Broadcast", "Length", "Size", "", ""], rows, ...empty), older);
    if (!all.some((it) => it.id === playing)) {
      player.replaceChildren();
    }
    return found;
  };
  return { element: h("div", { class: "stack sessions" }, player, list), refresh };
}

/**
 * @param {string} name
 * @returns {Promise<Page>}
 */
export async function recording(name) {
  const [head, list] = [row(), sessions(name, await site(), "Nothing is recorded of this stream. Open ", link("streams", name), ", and press Record.")];
  const refresh = async () => {
    const found = await list.refresh();
    show(head, h("h1", {}, h("bdi", {}, name)), found?.recording && badge("bad", "Recording"), found?.recording && stopping(name), found && deleting(name));
  };
  return { nodes: [head, card("Broadcasts", list.element)], refresh };
}
