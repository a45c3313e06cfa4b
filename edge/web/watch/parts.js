// Divides a very long session, such as a camera's, so that the player never loads all of its playlist.

import { viaCache } from "./cache.js";
import { urlOf } from "./site.js";

/** Seconds. A shorter session is played as a whole, because the change to the next part interrupts the video for a moment. */
const LONG = 4 * 3600;

/** Seconds of a part, and those of them before the wanted position. */
const [LENGTH, BEFORE] = [1800, 120];

/**
 * @typedef {object} Part
 * @property {string} playlist
 * @property {number} offset Seconds of the session before the part.
 * @property {number} end Seconds of the session up to the end of the part, at least.
 */

/**
 * The part of a session that has a position.
 * @param {{id: number, seconds: number}} session
 * @param {number} position
 * @param {AbortSignal} signal
 * @returns {Promise<Part>} Rejects if the request fails, with its `status`.
 */
export async function findPart({ id, seconds }, position, signal) {
  const playlistOf = (/** @type {Record<string, string | number>} */ more) => urlOf("recordings/", "/index.m3u8", { publish: id, ...more });
  if (seconds < LONG) {
    return { playlist: playlistOf({}), offset: 0, end: Infinity };
  }
  const from = Math.max(0, Math.floor(position - BEFORE));
  const { ok, status, headers } = await fetch(viaCache(playlistOf({ from, to: from + 1 })), { signal, cache: "no-cache" });
  if (!ok) {
    throw Object.assign(new Error(`the edge answered with status ${status}`), { status });
  }
  const [first, offset] = [headers.get("selvage-first") ?? "", Number(headers.get("selvage-offset"))];
  return { playlist: playlistOf({ first, to: LENGTH }), offset, end: offset + LENGTH };
}
