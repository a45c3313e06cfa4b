// The cards of a channel that concern its viewers: who can watch, and what they see.

import { call, login } from "./api.js";
import { field, following, form, input, select } from "./forms.js";
import { posterImage, posterInput, uploadImage } from "./poster.js";
import { embedCode } from "./site.js";
import { action, attempt, badge, card, copyable, date, facts, h, notify, row, show, span } from "./view.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./channel.js").Part} Part */

const DAY = 86400;
const LINK_SECONDS = [3600, DAY, 7 * DAY, 30 * DAY, 365 * DAY];

/** @param {string} url */
function addresses(url) {
  return facts([
    ["Link", copyable(url, "link")],
    ["For your site", embedCode(url)],
  ]);
}

/**
 * @param {string} name
 * @param {import("./site.js").Site} urls
 * @returns {Part}
 */
export function sharing(name, urls) {
  const [status, fresh, list] = [h("div", { class: "stack" }), h("div"), h("div")];
  const label = input({ maxlength: 100, placeholder: "Parents of class 4b" });
  const lasts = select([...LINK_SECONDS.map((it) => [String(it), span(it)]), ["", "Until it is revoked"]]);
  lasts.value = String(7 * DAY);
  /** @type {Json | null} The newest link, whose secret the server returns only once. */
  let made = null;
  const create = async () => {
    made = await call("POST", `/channels/${name}/links`, { label: label.value.trim() || undefined, seconds: Number(lasts.value) || undefined });
    label.value = "";
  };
  const creating = h("div", {}, login.role === "admin" && form("Create share link", create, h("div", { class: "fields" }, field("Who is it for?", label), field("Valid for", lasts))));
  const item = (/** @type {Json} */ it) => {
    const [title, revoke] = [it.label || `Link ${it.id}`, () => call("DELETE", `/channels/${name}/links/${it.id}`)];
    const until = it.until === null ? "Valid until it is revoked" : `${it.expired ? "Ended" : "Valid until"} ${date(it.until)}`;
    return h(
      "li",
      {},
      h("div", {}, h("strong", {}, h("bdi", {}, title)), " ", it.moderator && badge("good", "Moderator"), it.expired && badge("dim", "Expired"), h("small", {}, until)),
      it.expired ? action("Remove", revoke) : action("Revoke", revoke, `Revoke the share link for ${title}? Whoever needs it to watch is disconnected.`),
    );
  };
  const update = (/** @type {Json} */ channel) => {
    const change = () => call("POST", `/channels/${name}`, { private: !channel.private });
    const toggle = channel.private
      ? action("Make public", change, "Let everybody watch this channel without a share link? A running broadcast ends, and a new one begins. Past broadcasts stay private until you open them under Past broadcasts.")
      : action("Make private", () => (!channel.live || confirm("Make the channel private? Viewers without a share link are disconnected, destinations are turned off, and a new broadcast begins.")) && change());
    const allowCdn = () => call("POST", `/channels/${name}`, { allow_cdn: !channel.allow_cdn });
    const credential = channel.admit_tokens ? "a share link or a token of your site" : "a share link";
    const meaning = channel.private ? `Only people with ${credential} see this channel and its recordings.` : "Viewers need no share link for this channel and its recordings. The server's access rules still apply.";
    const url = `${urls.web}${channel.page}`;
    show(
      status,
      h("p", {}, h("strong", {}, channel.private ? "Private. " : "Public. "), meaning),
      !channel.private && channel.needs_key && h("p", {}, "A key has closed this channel to viewers without a key. The command selvage key open admits them again."),
      !channel.private && addresses(url),
      channel.private && channel.allow_cdn && h("p", {}, "A CDN may serve its viewers, so a revoked share link works for up to two more minutes."),
      row(toggle, channel.private && action(channel.allow_cdn ? "Do not use a CDN" : "Allow a CDN", allowCdn), !channel.private && h("a", { href: url, target: "_blank" }, "Open the viewers' page")),
    );
    /** @type {Json[]} */
    const links = channel.links;
    const shown = links.some((it) => it.id === made?.id && !it.expired) && made;
    const advice = h("p", {}, h("strong", {}, "Copy this share link now, and send it to your viewers."), " It is not shown again.");
    show(fresh, shown && h("div", { class: "hint good secret" }, advice, addresses(`${urls.web}${shown.page}`)));
    show(list, links.length > 0 && h("h3", {}, "Share links"), links.length > 0 && h("ul", { class: "items" }, ...links.map(item)));
    creating.hidden = !channel.private && !(channel.chat && channel.chat_invited_only);
  };
  return { element: card("Who can watch", status, creating, fresh, list), update };
}

/**
 * @param {string} name
 * @returns {Part}
 */
export function appearance(name) {
  const texts = {
    title: following(input({ maxlength: 200, dir: "auto" })),
    description: following(h("textarea", { maxlength: 2000, rows: 3, dir: "auto" })),
    off_air_text: following(h("textarea", { maxlength: 500, rows: 2, dir: "auto", placeholder: "We begin on Friday at 7 pm." })),
  };
  const save = async () => {
    // The other texts may have been changed by another operator.
    const edited = Object.entries(texts).filter(([, it]) => it.isEdited());
    await call("POST", `/channels/${name}`, Object.fromEntries(edited.map(([key, it]) => [key, it.control.value.trim()])));
    edited.forEach(([, it]) => it.accept());
    notify("Saved.");
  };
  const [image, removing, file] = [h("div"), row(), posterInput()];
  file.onchange = () =>
    attempt(async () => {
      const [chosen] = file.files ?? [];
      if (chosen) {
        await uploadImage(name, "poster", chosen).finally(() => (file.value = ""));
        notify("The poster is saved.");
      }
    });
  const update = (/** @type {Json} */ channel) => {
    Object.entries(texts).forEach(([key, it]) => it.follow(channel[key]));
    show(image, posterImage(channel));
    show(removing, channel.poster && action("Remove poster", () => call("DELETE", `/channels/${name}/poster`)));
  };
  const fields = [field("Title", texts.title.control), field("Description", texts.description.control), field("Text while off air", texts.off_air_text.control)];
  const choosing = login.role === "admin" && field("Poster", file, "Viewers see it while the channel is off air, and Starting soon puts it on air.");
  const poster = h("div", { class: "poster-field" }, image, h("div", { class: "stack" }, choosing, removing));
  return { element: card("Title and poster", form("Save texts", save, ...fields), poster), update };
}

/**
 * @param {string} name
 * @returns {Part}
 */
export function latency(name) {
  const status = h("div", { class: "stack" });
  const update = (/** @type {Json} */ { low_latency: isLow }) => {
    const meaning = isLow
      ? "The page plays by WebRTC, less than a second behind. Where that fails, it plays as usual."
      : "The page is one to three seconds behind. Low latency suits auctions and questions, but each viewer costs the server more.";
    const change = () => call("POST", `/channels/${name}`, { low_latency: !isLow });
    show(status, h("p", {}, h("strong", {}, isLow ? "Low. " : "Normal. "), meaning), row(action(isLow ? "Use normal latency" : "Use low latency", change)));
  };
  return { element: card("Latency", status), update };
}
