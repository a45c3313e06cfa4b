// The cards of a channel that stand for rules of jobs: destinations, the camera, qualities and the fallback.

import { call, get, login } from "./api.js";
import { checkbox, field, foldedForm, literal, offer, select } from "./forms.js";
import { addRule } from "./jobs.js";
import { posterImage, posterInput, uploadImage } from "./poster.js";
import { action, badge, button, card, h, row, show, span } from "./view.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./channel.js").Part} Part */

/** @type {Record<string, ["good" | "warn" | "bad", string]>} */
const STATES = {
  running: ["good", "Running"],
  connecting: ["warn", "Connecting"],
  waiting: ["bad", "Failing"],
  stalled: ["bad", "Stalled"],
};

const LADDER = [
  { height: 720, bitrate: "2800k" },
  { height: 480, bitrate: "1200k" },
  { height: 360, bitrate: "700k" },
  { height: 240, bitrate: "350k" },
];

/** The heights of the server's default ladder. */
const DEFAULT_HEIGHTS = [720, 480, 240];

const FALLBACK_SECONDS = [60, 600, 1800, 3600];

/**
 * A rule with its state, its error and its buttons.
 * @param {Json} rule
 * @param {{title: string, detail?: string | false, idle?: string}} about `idle` is the state while the rule has no job.
 * @param {import("./view.js").Child[]} controls They are offered only for the channel's own rules.
 */
function item(rule, { title, detail, idle = "Standing by" }, ...controls) {
  /** @type {Json | undefined} */
  const job = rule.jobs[0];
  const state = STATES[job?.state];
  const mark = rule.paused ? badge("warn", "Paused") : state ? badge(...state) : badge("dim", rule.off ? "Off" : idle);
  const error = job?.problems?.[0]?.cause ?? (job?.state !== "running" && job?.error?.message);
  const restart = () => call("POST", `/jobs/${encodeURIComponent(rule.name)}/restart`);
  return h(
    "li",
    {},
    h(
      "div",
      {},
      h("strong", {}, h("bdi", {}, title)),
      " ",
      mark,
      detail && h("small", {}, detail),
      error && h("small", { class: "bad" }, error),
      !rule.own && h("small", {}, "The server's job rule ", h("a", { href: "#/jobs" }, rule.name), " applies."),
    ),
    row(
      rule.own && (rule.paused ? action("Start", restart) : error && action("Try again", restart)),
      ...(rule.own ? controls : []),
    ),
  );
}

/**
 * The switch of a destination.
 * @param {Json} channel
 * @param {Json} rule
 * @param {string} title
 */
function toggle(channel, rule, title) {
  const interrupts = !rule.off && rule.jobs[0]?.state === "running";
  const flip = () =>
    (!interrupts || confirm(`Stop sending this broadcast to ${title}?`)) && call("POST", `/channels/${channel.name}/destinations/${encodeURIComponent(rule.name)}`, { on: rule.off });
  return login.role === "admin" && button("", flip, { class: "switch", role: "switch", "aria-checked": String(!rule.off), "aria-label": `Send to ${title}` });
}

/**
 * @param {Json[]} presets
 * @param {Json} channel
 * @param {(rule: Json, title: string) => import("./view.js").Child} [control] A further button of each destination.
 */
function destinationItems(presets, channel, control) {
  /** @type {Json[]} */
  const rules = channel.destinations;
  return rules.map((rule) => {
    const title = presets.find((it) => it.name === rule.preset)?.title ?? rule.target;
    const idle = channel.rehearsal ? "Waits for Go live" : undefined;
    return item(rule, { title, detail: rule.own && rule.name, idle }, control?.(rule, title), toggle(channel, rule, title));
  });
}

/**
 * The destinations in the view Live.
 * @param {string} name
 * @returns {Promise<Part>}
 */
export async function destinationSwitches(name) {
  const [{ presets }, list] = [await get("/presets"), h("div")];
  const update = (/** @type {Json} */ channel) => {
    const items = destinationItems(presets, channel);
    const none = h("p", { class: "dim" }, "Add YouTube, Twitch or another server under ", h("a", { href: `#/channels/${name}/settings` }, "Settings"), ".");
    show(list, items.length > 0 ? h("ul", { class: "items" }, ...items) : none);
  };
  return { element: card("Destinations", list), update };
}

/**
 * @param {HTMLElement} parent
 * @param {HTMLElement[]} items
 */
function showItems(parent, items) {
  show(parent, items.length > 0 && h("ul", { class: "items" }, ...items));
}

/** @param {string} text */
function purpose(text) {
  return h("p", { class: "dim" }, text);
}

/**
 * @param {string} name
 * @returns {Promise<Part>}
 */
export async function destinations(name) {
  /** @type {Json[]} */
  const presets = (await get("/presets")).presets;
  const [target, list, help] = [`/channels/${name}/destinations`, h("div"), h("span")];
  const platform = select([...presets.map((it) => [it.name, it.title]), ["", "Another server"]]);
  const [url, key] = [literal({ placeholder: "rtmps://HOST/APP" }), literal({ type: "password", autocomplete: "new-password" })];
  const urlField = field("Server URL", url, "It begins with rtmp://, rtmps:// or srt://.");
  const add = () => addRule(target, { ...(platform.value ? { preset: platform.value } : { url: url.value.trim() }), key: key.value.trim() || undefined });
  const fields = h("div", { class: "fields" }, field("Platform", platform), urlField, field("Stream key of the destination", key, help));
  const adding = foldedForm("Add a destination", "Add destination", add, fields);
  const adapt = () => {
    const preset = presets.find((it) => it.name === platform.value);
    offer(urlField, !preset);
    key.required = Boolean(preset);
    help.textContent = preset?.help ?? "Leave it empty if the URL includes it.";
  };
  adding.addEventListener("change", adapt, true);
  adapt();
  const remove = (/** @type {Json} */ rule, /** @type {string} */ title) =>
    action("Remove", () => call("DELETE", `${target}/${encodeURIComponent(rule.name)}`), `Remove ${title} with its stream key?`);
  const [privacy, about] = [h("div"), purpose("Each broadcast is also sent to the platforms that are switched on. A rehearsal is never sent.")];
  const update = (/** @type {Json} */ channel) => {
    showItems(list, destinationItems(presets, channel, remove));
    show(privacy, channel.private && h("p", { class: "hint" }, "Share links do not protect a destination. Its own settings decide who can watch there."));
  };
  return { element: card("Destinations", about, list, privacy, adding), update };
}

/**
 * The card of a kind of rule of which a channel has at most one.
 * @param {{title: string, text: string, kind: string, target: string, adding: HTMLElement, question: string}} about
 * @param {(rule: Json, channel: Json) => {title: string, detail?: string | false, image?: HTMLElement | false}} describe
 * @returns {Part}
 */
function single({ title, text, kind, target, adding, question }, describe) {
  const list = h("div");
  const update = (/** @type {Json} */ channel) => {
    const rule = channel[kind];
    const about = rule && describe(rule, channel);
    showItems(list, rule ? [item(rule, about, about.image, action("Remove", () => call("DELETE", target), question))] : []);
  };
  return { element: card(title, purpose(text), list, adding), update };
}

/** @param {string} name */
export function camera(name) {
  const [target, url] = [`/channels/${name}/camera`, literal({ placeholder: "rtsp://USER:PASSWORD@HOST/PATH" })];
  const [onDemand, silent] = [checkbox("Connect only while somebody watches"), checkbox("Leave out its audio")];
  const set = () => addRule(target, { url: url.value.trim(), on_demand: onDemand.box.checked, drop_audio: silent.box.checked });
  const address = field("Camera URL", url, "The camera's manual has it. SRT, HLS and RTMP sources work, too.");
  const adding = foldedForm("Set the camera", "Use this camera", set, address, onDemand.element, silent.element);
  const text = "The server can fetch the video from a network camera, in place of OBS.";
  const about = { title: "Camera", text, kind: "camera", target, adding, question: "Stop using this camera?" };
  return single(about, (rule) => ({ title: rule.target, detail: rule.on_demand && "Only while somebody watches" }));
}

/** @param {string} name */
export function qualities(name) {
  const target = `/channels/${name}/qualities`;
  const boxes = LADDER.map(({ height }) => checkbox(`${height}p`));
  boxes.forEach(({ box }, index) => (box.defaultChecked = DEFAULT_HEIGHTS.includes(LADDER[index].height)));
  const set = async () => {
    const transcode = LADDER.filter((_, index) => boxes[index].box.checked);
    if (transcode.length === 0) {
      throw new Error("Choose at least one quality.");
    }
    return call("POST", target, { transcode });
  };
  const cost = h("small", {}, "The server needs FFmpeg for this, and much of its CPU. It leaves out qualities above that of the source.");
  const adding = foldedForm("Choose qualities", "Offer these qualities", set, row(...boxes.map((it) => it.element)), cost);
  const text = "With lower qualities, viewers on slow connections can watch without pauses.";
  const about = { title: "Qualities", text, kind: "qualities", target, adding, question: "Offer only the quality of the source?" };
  return single(about, ({ transcode }) => {
    const heights = Array.isArray(transcode) ? transcode.map((it) => it.height) : transcode ? DEFAULT_HEIGHTS : [];
    return { title: ["Source", ...heights.map((it) => `${it}p`)].join(", ") };
  });
}

/** @param {string} name */
export function fallback(name) {
  const target = `/channels/${name}/fallback`;
  const kind = select([["", "A gray image"], ["picture", "An uploaded image or the poster"], ["stream", "Another live stream"], ["file", "A recording or VOD file"], ["image", "An image file on the server"]]);
  /** @type {Record<string, string>} */
  const hints = { stream: "Such as live/studio.", file: "Such as vod/break. It plays in a loop.", image: "A file in the folder jobs.images, such as break.png." };
  const [source, hint, afterEnd] = [literal(), h("span"), checkbox("Also after Stop Streaming")];
  const sourceField = field("Its name", source, hint);
  const lasts = select([...FALLBACK_SECONDS.map((it) => [String(it), span(it)]), ["", "Until the encoder returns"]]);
  lasts.options[FALLBACK_SECONDS.indexOf(600)].defaultSelected = true;
  const file = posterInput();
  const fileField = field("Image", file, "Without a file, the fallback shows the last uploaded image, or else the poster.");
  const set = async () => {
    const [chosen] = kind.value === "picture" ? (file.files ?? []) : [];
    if (chosen) {
      await uploadImage(name, "picture", chosen);
    }
    const length = lasts.value ? { seconds: Number(lasts.value) } : { always: true };
    const content = kind.value && { [kind.value]: kind.value === "picture" || source.value.trim() };
    return call("POST", target, { ...content, ...length, after_end: afterEnd.box.checked });
  };
  const adding = foldedForm("Set the fallback", "Use this fallback", set, field("Show", kind), fileField, sourceField, field("For at most", lasts), afterEnd.element);
  const adapt = () => {
    offer(fileField, kind.value === "picture");
    offer(sourceField, kind.value in hints);
    hint.textContent = hints[kind.value] ?? "";
  };
  adding.addEventListener("change", adapt, true);
  adapt();
  const text = "If the encoder fails, a fallback keeps viewers and destinations connected.";
  const about = { title: "Fallback", text, kind: "fallback", target, adding, question: "Remove the fallback?" };
  const own = (/** @type {Json} */ rule, /** @type {Json} */ channel) => (!rule.picture ? "A gray image" : channel.picture ? "The uploaded image" : "The poster");
  const part = single(about, (rule, channel) => ({
    title: rule.file ?? rule.image ?? rule.stream ?? (rule.own ? own(rule, channel) : (rule.target ?? "Fallback")),
    image: Boolean(rule.picture) && posterImage(channel, channel.picture ? "picture" : "poster"),
    detail: rule.always ? "Until the encoder returns" : Boolean(rule.seconds) && `For at most ${span(rule.seconds)}`,
  }));
  /** A request replaces the whole fallback, so the form must begin with the present one. @param {Json | null} rule */
  const fill = (rule) => {
    const named = Object.keys(hints).find((key) => rule?.[key]);
    const seconds = rule?.always ? "" : String(rule?.seconds ?? 600);
    if (![...lasts.options].some((option) => option.value === seconds)) {
      lasts.prepend(h("option", { value: seconds }, span(Number(seconds))));
    }
    [kind.value, source.value] = named ? [named, rule?.[named]] : [rule?.picture ? "picture" : "", ""];
    [lasts.value, afterEnd.box.checked] = [seconds, Boolean(rule?.after_end)];
    adapt();
  };
  const update = (/** @type {Json} */ channel) => {
    part.update(channel);
    if (!adding.querySelector("details[open]")) {
      fill(channel.fallback?.own ? channel.fallback : null);
    }
  };
  return { ...part, update };
}
