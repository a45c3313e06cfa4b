// The pages of live streams and their clients.

import { call, find, get, pathOf } from "./api.js";
import { audience } from "./audience.js";
import { jobTable, network } from "./jobs.js";
import { map } from "./map.js";
import { preview } from "./preview.js";
import { health, problemList } from "./problems.js";
import { stopping } from "./recordings.js";
import { addressHint, embedCode, site, srtUrl } from "./site.js";
import { action, badge, card, columns, copyable, date, duration, facts, h, link, paged, row, scaled, show, table } from "./view.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./view.js").Page} Page */

const BAN_SECONDS = 3600;

/** @param {Json | null} video */
export function picture(video) {
  const parts = [video?.codec, video?.width && `${video.width}×${video.height}`, video?.frame_rate && `${Math.round(video.frame_rate)} fps`];
  return parts.filter(Boolean).join(", ") || null;
}

/**
 * Names the source of a stream, unless the main encoder is on air.
 * @param {Json} stream
 */
function standIn(stream) {
  return stream.source === "fallback" ? badge("bad", "Fallback") : stream.source === "backup" && badge("warn", "Backup");
}

/** @param {Json} answer A page of streams. */
export function streamTable(answer) {
  const cells = (/** @type {Json} */ it) => [
    link("streams", it.name),
    row(health(it), standIn(it), it.recording && badge("bad", "Recording")),
    picture(it.video),
    it.audio?.codec,
    scaled(it.bitrate, "bit/s"),
    it.viewers,
    duration(it.seconds),
  ];
  const heads = ["Stream", "", "Video", "Audio", "Bit rate", "Viewers", "Live for"];
  return table(heads, answer.streams.map(cells), "Nothing is live. ", h("a", { href: "#/channels" }, "Open a channel"), ", and start streaming in OBS.");
}

/** @param {Json} answer A page of clients. */
function clientTable(answer) {
  const cells = (/** @type {Json} */ it) => [
    it.address,
    it.plays_recording ? "viewer of the recording" : it.standby ? "backup encoder" : it.role,
    link(it.plays_recording ? "recordings" : "streams", it.stream),
    it.srt ? h("span", {}, it.protocol, h("br"), h("small", { class: "dim" }, network(it.srt))) : it.protocol,
    it.key ?? it.sub,
    it.edge,
    duration(it.seconds),
    row(
      action("Kick", () => call("POST", "/kicks", { client: it.id }), `Disconnect ${it.id} at ${it.address}? It may connect again.`),
      !["pull", "fallback"].includes(it.protocol) && action("Ban", () => call("POST", "/kicks", { client: it.id, seconds: BAN_SECONDS }), `Disconnect ${it.id}, and refuse ${it.address} for an hour?`),
    ),
  ];
  const heads = ["Address", "Role", "Stream", "Protocol", "Key or user", "Edge", "Connected for", ""];
  return table(heads, answer.clients.map(cells), "Nobody publishes or watches. Clients appear here as soon as they do.");
}

/** @returns {Page} */
export function streams() {
  const list = paged("/streams?", streamTable);
  return { nodes: [h("h1", {}, "Streams"), card("", list.element)], refresh: list.refresh };
}

/** @returns {Page} */
export function clients() {
  const [list, banned] = [paged("/clients?", clientTable), h("div")];
  const cells = (/** @type {Json} */ it) => [it.name, date(it.until), row(action("Lift", () => call("DELETE", `/bans/${encodeURIComponent(it.name)}`)))];
  const bans = async () => show(banned, table(["Who", "Until", ""], (await get("/bans")).bans.map(cells), "Nobody is banned."));
  return { nodes: [h("h1", {}, "Clients"), card("", list.element), card("Bans", banned)], refresh: () => Promise.all([list.refresh(), bans()]) };
}

/**
 * @param {string} name
 * @param {Json | null} live
 */
function encoder(name, live) {
  if (!live) {
    return [h("p", { class: "empty" }, "Nobody publishes this stream. Start the encoder with the settings below, or see ", link("recordings", name), " as recorded.")];
  }
  /** @type {Json[]} */
  const warnings = live.warnings;
  const interval = live.video?.key_frame_interval_ms;
  const protocols = Object.entries(live.viewers_by_protocol).map(([protocol, number]) => `${number} ${protocol}`);
  const from = live.publisher;
  const verdict = from ? h("p", { class: "good" }, "The encoder works well.") : h("p", { class: "dim" }, "The publisher's edge reports no statistics.");
  return [
    ...(warnings.length > 0 ? warnings.map((it) => h("p", { class: "warn" }, it.message)) : [verdict]),
    facts([
      ["Video", picture(live.video) ?? "none"],
      ["Key frames", interval ? `every ${(interval / 1000).toFixed(1)} s` : null],
      ["Audio", live.audio?.codec ?? "none"],
      ["Bit rate", scaled(live.bitrate, "bit/s")],
      ["Live for", duration(live.seconds)],
      ["Publisher", from && `${from.address}, ${from.protocol}${from.key ? `, key ${from.key}` : ""}`],
      ["On air", live.source && `${live.source}${from?.priority > 1 ? `, priority ${from.priority}` : ""}`],
      ["On standby", live.standby?.map((/** @type {Json} */ it) => (it.priority ? `${it.address}, priority ${it.priority}` : it.protocol)).join("; ") || null],
      ["Skipped", live.skipped?.join("; ") || null],
      ["SRT", from?.srt && network(from.srt)],
      ["Viewers", `${live.viewers}${protocols.length > 0 ? ` (${protocols.join(", ")})` : ""}`],
      ["Trace", live.trace_url ? h("a", { href: live.trace_url, target: "_blank" }, "Open in Jaeger") : live.trace_id],
    ]),
  ];
}

/**
 * @param {string} name
 * @returns {Promise<Page>}
 */
export async function stream(name) {
  const [urls, { keys }] = await Promise.all([site(), get("/keys")]);
  const { web, rtmp, rtmps, srt, encoders } = urls;
  const [path, target] = [pathOf(name), encodeURIComponent(name)];
  const [app, ...rest] = name.split("/");
  const own = keys.find((/** @type {Json} */ it) => it.as === name);
  const settings = facts([
    ["Service", "Custom"],
    ["Server", copyable(`${encoders.rtmp}/${encodeURIComponent(app)}`)],
    ["Stream key", own ? h("span", {}, "the secret of the ", h("a", { href: "#/keys" }, `key ${own.name}`)) : h("code", {}, `${rest.join("/")}?key=KEY`)],
    ["Keyframe interval", "2 s"],
    ["Or by SRT", encoders.srt && h("code", {}, srtUrl(encoders.srt, own ? `${app}/` : `${name}?key=`))],
  ]);
  const addresses = facts([
    ["Web page", copyable(`${web}/${path}`)],
    ["HLS", copyable(`${web}/${path}/index.m3u8`)],
    ["HTTP-FLV", copyable(`${web}/${path}.flv`)],
    ["WebSocket", copyable(`${web.replace(/^http/, "ws")}/${path}.flv`)],
    ["RTMP", copyable(`${rtmp}/${path}`)],
    ["RTMPS", rtmps && copyable(`${rtmps}/${path}`)],
    ["SRT", srt && copyable(`${srt}?streamid=read:${name}`)],
    ["WHEP", copyable(`${web}/${path}/whep`)],
    ["Embed", embedCode(`${web}/${path}`)],
  ]);
  const [player, viewers] = [preview(urls, name), audience(name)];
  const channelName = /^live\/([a-zA-Z0-9][\w-]{0,39})$/.exec(name)?.[1];
  const [head, wrong, figures, work, route] = [row(), h("div"), h("div"), h("div"), h("div")];
  const list = paged(`/clients?stream=${target}&`, clientTable);
  const refresh = async () => {
    const asked = [find(`/streams/${target}`), get("/nodes"), find(`/problems?stream=${target}`), get("/jobs"), channelName ? find(`/channels/${channelName}`) : null];
    const [[live, nodes, problems, jobs, channel]] = await Promise.all([Promise.all(asked), list.refresh()]);
    player.update(channel);
    show(wrong, problems && problems.total > 0 && card("Problems", problemList(problems)));
    show(work, jobTable(jobs?.rules ?? [], name));
    const record = (/** @type {boolean} */ isOn) => () => call("POST", `/recordings/${target}`, { record: isOn });
    show(
      head,
      h("h1", {}, h("bdi", {}, name)),
      channel && h("a", { href: `#/channels/${channel.name}` }, "Its channel"),
      live ? health(live) : badge("dim", "Off air"),
      live && standIn(live),
      live?.recording && badge("bad", "Recording"),
      live && (live.recording ? stopping(name) : action("Record", record(true))),
      live && action("Never record", record(false), `Record neither this nor any later broadcast of ${name}, until you press Record?`),
      live && action("Disconnect publisher", () => call("POST", "/kicks", { stream: name }), `Disconnect the publisher of ${name}?`),
    );
    show(figures, ...encoder(name, live));
    show(route, map(nodes ?? {}, live ?? { viewers_by_edge: {} }));
    await viewers.refresh();
  };
  return {
    nodes: [
      head,
      wrong,
      columns(player.element, card("Encoder", figures)),
      card("Jobs", work),
      card("Clients", list.element),
      viewers.element,
      columns(card("Watch", addresses), card("Settings for OBS", settings, addressHint(urls))),
      card("Path through the cluster", route),
    ],
    refresh,
  };
}
