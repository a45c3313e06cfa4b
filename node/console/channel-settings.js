// The view Settings of a channel. Further cards are in channel-viewers.js and channel-jobs.js.

import { call, login, remembered } from "./api.js";
import { camera, destinations, fallback, qualities } from "./channel-jobs.js";
import { appearance, latency, sharing } from "./channel-viewers.js";
import { NEW_KEY, titleOf } from "./channels.js";
import { chatSettings } from "./chat.js";
import { field, following, form, select } from "./forms.js";
import { stopping } from "./recordings.js";
import { addressHint, srtUrl } from "./site.js";
import { action, card, columns, copyable, facts, h, notify, row, show, span } from "./view.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./site.js").Site} Site */
/** @typedef {import("./channel.js").Part} Part */

const DAY = 86400;
const KEEP_CHOICES = [DAY, 7 * DAY, 30 * DAY, 90 * DAY, 365 * DAY];

/**
 * @param {string} name
 * @param {Site} urls
 * @returns {Part}
 */
function encoder(name, urls) {
  const content = h("div", { class: "stack" });
  /** The server returns a key only once, so it is known only until the operator leaves the channel. */
  let issued = remembered.get(NEW_KEY)?.channel === name ? remembered.get(NEW_KEY) : undefined;
  const replace = async () => {
    issued = await call("POST", `/channels/${name}/key`, {});
    remembered.set(NEW_KEY, { ...issued, channel: name });
  };
  const update = (/** @type {Json} */ channel) => {
    const hasKey = channel.key_name !== null;
    const known = hasKey && issued?.key;
    const unknown = hasKey ? "It was shown once, when it was made. If you no longer have it, make a new one." : "There is none. Make a new one.";
    const srt = srtUrl(urls.encoders.srt ?? "", "live/", known ? issued?.srt : undefined);
    const question = `Make a new stream key? The old one stops working${channel.live ? ", and an encoder that uses it is disconnected" : ""}.`;
    show(
      content,
      h("p", {}, "In OBS, open ", h("b", {}, "Settings → Stream"), ", and choose the service ", h("b", {}, "Custom"), "."),
      facts([
        ["Server", copyable(`${urls.encoders.rtmp}/live`, "server")],
        ["Stream key", known ? copyable(known, "stream key") : h("span", { class: "dim" }, unknown)],
        ["Or by SRT", urls.encoders.srt && (known ? copyable(srt, "SRT URL") : h("code", {}, srt))],
        ["Or by WHIP", urls.encoders.whip && h("span", {}, h("code", {}, `${urls.encoders.whip}/live/whip`), ", with the stream key as the bearer token")],
      ]),
      known && h("p", { class: "hint good" }, "Copy the stream key now: it is not shown again. Whoever has it can broadcast on this channel."),
      h("p", { class: "dim" }, "In Settings → Output, choose the mode Advanced, and set the keyframe interval to 2 s."),
      addressHint(urls),
      row(action("New stream key", replace, hasKey ? question : undefined)),
    );
  };
  return { element: card("Settings for OBS", content), update };
}

/**
 * @param {string} name
 * @returns {Part}
 */
function start(name) {
  const status = h("div", { class: "stack" });
  const update = (/** @type {Json} */ { manual_start: isManual }) => {
    const meaning = isManual
      ? "Each broadcast begins as a rehearsal. Viewers and destinations get it when you press Go live."
      : "The channel is live as soon as the encoder sends, unless you press Rehearse first.";
    const change = () => call("POST", `/channels/${name}`, { manual_start: !isManual });
    show(status, h("p", {}, h("strong", {}, isManual ? "By hand. " : "With the encoder. "), meaning), row(action(isManual ? "Start with the encoder" : "Start by hand", change)));
  };
  return { element: card("Start of a broadcast", status), update };
}

/**
 * @param {string} name
 * @returns {Part}
 */
function recording(name) {
  const status = h("div");
  const text = (/** @type {number} */ seconds) => (seconds === 0 ? "For ever" : span(seconds));
  const choice = select([["", ""], ...[...KEEP_CHOICES, 0].map((it) => [String(it), text(it)])]);
  const keep = following(choice);
  /** @type {Json} */
  let now = {};
  const limit = (/** @type {number | null} */ seconds) => (seconds ?? now.configured_keep_seconds) || Infinity;
  const save = async () => {
    const seconds = choice.value === "" ? null : Number(choice.value);
    if (limit(seconds) >= limit(now.keep_seconds) || confirm(`Delete this channel's recordings when they are older than ${span(limit(seconds))}? That includes existing ones.`)) {
      await call("POST", `/channels/${name}`, { keep_seconds: seconds });
      keep.accept();
      notify("Saved.");
    }
  };
  const update = (/** @type {Json} */ channel) => {
    now = channel;
    const value = String(channel.keep_seconds ?? "");
    show(choice.options[0], `Server's default: ${text(channel.configured_keep_seconds).toLowerCase()}`);
    if (![...choice.options].some((it) => it.value === value)) {
      choice.append(h("option", { value }, text(channel.keep_seconds)));
    }
    keep.follow(value);
    const toggle = action(channel.record ? "Turn recording off" : "Turn recording on", () => call("POST", `/channels/${name}`, { record: !channel.record }));
    const meaning = channel.record ? "Each broadcast is recorded. Viewers can rewind, and watch it later." : "Viewers cannot rewind, or watch a broadcast later.";
    const isRecorded = channel.on_air?.recording || (channel.record && channel.source === "fallback" && !channel.starting_soon);
    show(status, h("p", {}, h("strong", {}, channel.record ? "Recording is on. " : "Recording is off. "), meaning), row(toggle, isRecorded && stopping(channel.stream, "Stop for this broadcast only")));
  };
  const keeping = form("Save", save, field("Keep recordings", choice));
  keeping.className = "inline";
  return { element: card("Recording", status, keeping), update };
}

/** @returns {Part} */
function removal() {
  const content = h("div", { class: "row spread" });
  const update = (/** @type {Json} */ channel) => {
    const fate = "Its recordings are hidden from viewers, and stay under Cluster → Recordings.";
    const remove = async () => {
      await call("DELETE", `/channels/${channel.name}`);
      location.hash = "#/channels";
    };
    const question = `Delete the channel ${titleOf(channel)}? ${fate} This cannot be undone.`;
    show(content, h("p", { class: "dim" }, `Deleting the channel ends its stream key, share links and destinations, and deletes its chats. ${fate}`), action("Delete channel", remove, question));
  };
  return { element: h("div", {}, login.role === "admin" && card("", content)), update };
}

/** @type {import("./channel.js").View} */
export async function settings({ name }, urls) {
  const rows = [
    [encoder(name, urls), sharing(name, urls)],
    [appearance(name), await destinations(name)],
    [start(name), recording(name), fallback(name)],
    [camera(name), qualities(name), latency(name)],
    [chatSettings(name, urls)],
    [removal()],
  ];
  const lines = rows.map((parts) => {
    const line = columns(...parts.map((it) => it.element));
    line.classList.toggle("thirds", parts.length === 3);
    return line;
  });
  return { nodes: lines, parts: rows.flat() };
}
