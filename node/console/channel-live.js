// The view Live of a channel: the control room for one broadcast.

import { call } from "./api.js";
import { destinationSwitches } from "./channel-jobs.js";
import { liveChat } from "./chat.js";
import { preview } from "./preview.js";
import { endBroadcast, problemList } from "./problems.js";
import { picture } from "./streams.js";
import { action, badge, card, count, duration, h, row, scaled, show } from "./view.js";

/** @typedef {import("./api.js").Json} Json */
/** @typedef {import("./channel.js").Part} Part */

/**
 * What the channel does now, what that means, and the buttons for the next step.
 * @param {Json} channel
 * @returns {[string, import("./view.js").Child, ...(HTMLElement | false)[]]}
 */
function describe(channel) {
  const set = (/** @type {Json} */ changes) => () => call("POST", `/channels/${channel.name}`, changes);
  const source = channel.camera ? "camera" : "encoder";
  const rehearse = action("Rehearse", set({ rehearsal: true, starting_soon: false }));
  const soon = action("Starting soon", set({ rehearsal: false, starting_soon: true }));
  const goLive = action("Go live", set({ rehearsal: false }));
  if (goLive) {
    goLive.className = "primary";
  }
  const end = (/** @type {string} */ what) => action(`End ${what}`, () => endBroadcast(channel.stream), `End the ${what}, and disconnect the ${source}?`);
  const waiting = channel.waiting_encoders > 0 ? `The ${source} is connected, and waits` : `The ${source} will wait`;
  if (channel.state === "ended") {
    return ["Ended", `${waiting} until you press Go live.`, goLive, rehearse, soon];
  }
  if (channel.rehearsal) {
    const meaning = "Only this preview gets the stream. Viewers see the channel off air, and destinations get nothing.";
    return channel.live ? ["Rehearsal", meaning, goLive, end("rehearsal")] : ["Ready to rehearse", `Start the ${source}. ${meaning}`, goLive, soon];
  }
  if (channel.starting_soon) {
    const state = channel.live ? "Viewers and destinations get the poster." : "The poster is not on air.";
    const isHolding = channel.state === "holding";
    const next = isHolding ? `${waiting} until you press Go live.` : `The broadcast begins when the ${source} sends.`;
    return ["Starting soon", `${state} ${next}`, isHolding && goLive, action("Take off air", set({ starting_soon: false })), rehearse];
  }
  if (!channel.on_air && channel.broadcast_seconds !== null) {
    const finish = action("End broadcast", () => endBroadcast(channel.stream));
    return ["Off air", `The broadcast continues if the ${source} returns soon.${channel.chat ? " Until then, the chat stays open." : ""}`, finish, rehearse, soon];
  }
  if (!channel.on_air) {
    const settings = h("a", { href: `#/channels/${channel.name}/settings` }, "settings for OBS");
    const next = channel.camera ? "The broadcast begins when the camera sends." : h("span", {}, "The broadcast begins when the encoder sends. See the ", settings, ".");
    return ["Off air", next, rehearse, soon];
  }
  const title = { fallback: "The fallback is on air", backup: "The backup encoder is on air" }[String(channel.source)];
  return [title ?? `Live for ${duration(channel.broadcast_seconds ?? channel.on_air.seconds)}`, count(channel.viewers, "viewer"), end("broadcast")];
}

/** @returns {Part} */
function stage() {
  const element = h("section", { class: "card stage", "aria-label": "Broadcast" });
  const update = (/** @type {Json} */ channel) => {
    const [title, meaning, ...buttons] = describe(channel);
    const isUnseen = channel.private && !channel.admit_tokens && channel.links.every((/** @type {Json} */ it) => it.expired);
    const share = isUnseen && h("span", { class: "warn" }, " Nobody can watch yet: create a share link under Settings.");
    // A button that takes the place of another one must not inherit its focus, or a second key press would act on the new stage.
    buttons.forEach((it) => it && it.setAttribute("name", it.textContent ?? ""));
    show(element, h("p", {}, h("strong", {}, title), h("span", { class: "dim" }, meaning), share), row(...buttons));
  };
  return { element, update };
}

/**
 * @param {string} title
 * @param {HTMLElement} state
 * @param {(string | false | null | undefined)[]} details
 */
function sourceItem(title, state, ...details) {
  return h("li", {}, h("div", {}, h("strong", {}, title), h("small", {}, details.filter(Boolean).join(" · "))), state);
}

/** @returns {Part} */
function sources() {
  const list = h("div");
  const update = (/** @type {Json} */ channel) => {
    const live = channel.on_air;
    const nameOf = (/** @type {number | null | undefined} */ priority) => ((priority ?? 1) > 1 ? "Backup encoder" : channel.camera ? "Camera or encoder" : "Encoder");
    const from = (/** @type {Json | null} */ client) => client && `${client.protocol} from ${client.address}`;
    const isCovered = channel.source === "fallback";
    /** @type {Json[]} */
    const standby = (live?.standby ?? []).filter((/** @type {Json} */ it) => it.priority);
    const hasMain = channel.source === "main" || standby.some((it) => it.priority === 1);
    const isSilent = channel.problems.some((/** @type {Json} */ it) => it.code === "no_media");
    const items = [
      !hasMain && channel.waiting_encoders > 0 && sourceItem(nameOf(1), badge("warn", "Waits for Go live")),
      !hasMain && !channel.waiting_encoders && sourceItem(nameOf(1), badge(live && !channel.starting_soon ? "bad" : "dim", "Not connected")),
      live && !isCovered && sourceItem(nameOf(live.publisher?.priority), isSilent ? badge("bad", "Sends nothing") : badge("good", "On air"), picture(live.video), scaled(live.bitrate, "bit/s"), from(live.publisher)),
      ...standby.map((it) => sourceItem(nameOf(it.priority), badge(it.priority === 1 ? "warn" : "dim", it.priority === 1 ? "Connected, not on air" : "Standing by"), from(it))),
      isCovered && sourceItem(channel.starting_soon ? "Poster" : "Fallback", badge(channel.starting_soon ? "good" : "bad", "On air")),
      !isCovered && channel.fallback && sourceItem("Fallback", badge("dim", "Standing by")),
    ];
    show(list, h("ul", { class: "items" }, ...items), live && h("a", { href: `#/streams/${encodeURIComponent(channel.stream)}` }, "Details"));
  };
  return { element: card("Inputs", list), update };
}

/** @returns {Part} */
function problems() {
  const element = h("div");
  const update = (/** @type {Json} */ channel) => show(element, channel.problems.length > 0 && card("Problems", problemList({ problems: channel.problems, unreported: [] })));
  return { element, update };
}

/** @type {import("./channel.js").View} */
export async function live({ name, stream }, urls) {
  const player = preview(urls, stream);
  // The page does not wait for a preview key, which needs a majority of the origins.
  const main = [{ element: player.element, update: (/** @type {Json} */ it) => void player.update(it) }, stage()];
  const side = [problems(), sources(), await destinationSwitches(name)];
  const stack = (/** @type {Part[]} */ parts, attributes = {}) => h("div", { class: "stack", ...attributes }, ...parts.map((it) => it.element));
  const chat = liveChat(urls, stream);
  const room = h("div", { class: "room" }, stack(main), stack(side, { class: "stack side", tabindex: 0, role: "group", "aria-label": "State of the broadcast" }), chat.element);
  return { nodes: [room], parts: [...main, ...side, chat] };
}
