// The first page: the list of channels, and the form for a new one.

import { call, get, login, remembered } from "./api.js";
import { field, form, input, literal, select } from "./forms.js";
import { posterImage } from "./poster.js";
import { problemCard } from "./problems.js";
import { badge, card, count, h, link, paged, row, show } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

const NAME_MAX = 40;

/** The entry of `remembered` with the last stream key that the server has issued, and its channel. */
export const NEW_KEY = "new stream key";

/** @param {Json} channel */
export function titleOf(channel) {
  return channel.title || channel.name;
}

/** The kind and the text of the badge for each source that is on air. @type {Record<string, ["live" | "warn" | "bad", string]>} */
const ON_AIR = { main: ["live", "Live"], backup: ["warn", "Backup"], fallback: ["bad", "Fallback"] };

/** @param {Json} channel */
export function badges(channel) {
  const planned = channel.rehearsal ? "Rehearsal" : channel.starting_soon && "Starting soon";
  const onAir = planned ? badge("warn", planned) : badge(...(ON_AIR[channel.source] ?? ["warn", "Unknown"]));
  return [channel.live ? onAir : badge("dim", channel.state === "ended" ? "Ended" : "Off air"), badge("dim", channel.private ? "Private" : "Public")];
}

/**
 * Suggests a channel's name: "Fête d'été" gives `fete-d-ete`.
 * @param {string} title
 */
function nameFor(title) {
  const words = title.normalize("NFKD").replace(/\p{M}/gu, "").toLowerCase().match(/[a-z0-9]+/g) ?? [];
  return words.join("-").slice(0, NAME_MAX).replace(/-$/, "");
}

function newChannel() {
  const title = input({ maxlength: 200, placeholder: "Spring concert" });
  const rule = "Letters from A to Z, digits, - and _";
  const name = literal({ maxlength: NAME_MAX, pattern: "[a-zA-Z0-9][a-zA-Z0-9_\\-]*", title: rule, placeholder: "spring-concert" });
  const who = select([["", "Everybody (public)"], ["private", "People with a share link (private)"]]);
  let suggested = "";
  title.oninput = () => {
    if (name.value === suggested) {
      name.value = suggested = nameFor(title.value);
    }
  };
  const create = async () => {
    const made = await call("POST", "/channels", { name: name.value, title: title.value.trim(), private: who.value !== "" });
    remembered.set(NEW_KEY, { channel: made.name, key: made.key ?? undefined, srt: made.srt });
    location.hash = `#/channels/${made.name}/settings`;
  };
  const fields = [field("Title", title, "Viewers see it."), field("Short name", name, "It becomes part of the viewers' URL."), field("Who can watch", who)];
  return card("New channel", form("Create channel", create, h("div", { class: "fields" }, ...fields)));
}

/** @param {Json} channel */
function tile(channel) {
  /** @type {Json[]} */
  const serious = channel.problems.filter((/** @type {Json} */ it) => it.severity !== "info");
  const colour = serious.some((it) => it.severity === "critical") ? "bad" : "warn";
  return h(
    "li",
    { class: "card tile" },
    posterImage(channel),
    h("h2", {}, h("a", { href: `#/channels/${channel.name}` }, h("bdi", {}, titleOf(channel)))),
    h("p", { class: "dim" }, channel.stream, channel.live && ` · ${count(channel.viewers, "viewer")}`),
    row(...badges(channel), serious.length > 0 && badge(colour, count(serious.length, "problem"))),
  );
}

/** @returns {import("./view.js").Page} */
export function channels() {
  remembered.delete(NEW_KEY);
  const [wrong, others] = [problemCard(), h("div")];
  /** @type {Json[] | null} All channels, if they fit on one page. */
  let all = null;
  const list = paged("/channels?", (answer, isFirst) => {
    all = isFirst && answer.next === null ? answer.channels : null;
    const what = "A channel has a stream key for OBS, a page for viewers, and its recordings.";
    return answer.channels.length > 0
      ? h("ul", { class: "tiles" }, ...answer.channels.map(tile))
      : card("", h("p", { class: "empty" }, `There are no channels yet. ${what}`, login.role === "admin" && " Create the first one below."));
  });
  const refresh = async () => {
    await wrong.refresh();
    /** @type {[Json, void]} */
    const [{ streams, next }] = await Promise.all([get("/streams?limit=10"), list.refresh()]);
    /** @type {Json[]} */
    const loose = streams.filter((/** @type {Json} */ it) => all?.every((channel) => channel.stream !== it.name));
    const more = next !== null && h("a", { href: "#/streams" }, "All streams");
    show(others, loose.length > 0 && card("Live without a channel", row(...loose.map((it) => link("streams", it.name)), more)));
  };
  return { nodes: [h("h1", {}, "Channels"), wrong.element, list.element, others, login.role === "admin" && newChannel()], refresh };
}
