// The console's player: the viewers' page in a frame.

import { issueTemporary, login, pathOf, remembered } from "./api.js";
import { playerRoot } from "./site.js";
import { h } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/** A preview key is replaced this long before it expires. */
const MARGIN_SECONDS = 600;

/**
 * The query that opens a channel whatever its privacy is; empty for readers, and if the cluster cannot issue a key now.
 * @param {Json} channel
 */
export async function previewQuery(channel) {
  const id = `preview ${channel.name} ${channel.created}`;
  if (login.role === "admin" && (remembered.get(id)?.renewal ?? 0) < Date.now()) {
    const answer = await issueTemporary(`/channels/${channel.name}/preview`);
    if (answer) {
      // At least a minute, whatever this computer's clock says.
      remembered.set(id, { key: answer.key, renewal: Math.max(1000 * (answer.until - MARGIN_SECONDS), Date.now() + 60_000) });
    }
  }
  const key = remembered.get(id)?.key;
  return key ? `?key=${encodeURIComponent(key)}` : "";
}

/**
 * @param {import("./site.js").Site} site
 * @param {string} stream
 */
export function preview(site, stream) {
  const element = h("div", { class: "preview" });
  let [shown, isBusy] = ["", false];
  /** @param {Json | null} channel */
  const update = async (channel) => {
    if (isBusy) {
      return;
    }
    isBusy = true;
    const query = channel ? await previewQuery(channel) : "";
    isBusy = false;
    const src = `${playerRoot(site)}/${pathOf(stream)}${query}`;
    const isLocked = (channel?.private || channel?.rehearsal) && !query;
    // The page is loaded again when its texts or its poster change.
    const wanted = JSON.stringify([src, isLocked, channel?.title, channel?.off_air_text, channel?.poster?.id]);
    if (wanted !== shown) {
      shown = wanted;
      const why = login.role === "admin" ? "The preview waits for the server." : "Only the admin token previews a private channel or a rehearsal.";
      element.replaceChildren(isLocked ? h("p", {}, why) : h("iframe", { src, title: "Player", allow: "autoplay; fullscreen" }));
    }
  };
  return { element, update };
}
