// What the page's URL and the edge say about the stream, and what this browser can play.

import { root } from "../root.js";

/** The stream's path as the URL spells it, without the prefix of a proxy. */
const name = location.pathname.replace(/\/+$/, "").slice(root.length);

/** The stream's name, such as `live/a`. It is empty at the root. */
export const stream = decode(name);

export const isEmbedded = parent !== window;

/** A rule gives the stream renditions. */
export const isAdaptive = "adaptive" in document.body.dataset;

/** The edge serves WHEP, and the browser has WebRTC. */
export const hasWebrtc = "webrtc" in document.body.dataset && "RTCPeerConnection" in window;

/** The stream's channel has chosen WebRTC. */
export const isLowLatency = "lowLatency" in document.body.dataset;

/** A further request of this viewer reaches neither a webhook nor a script, and takes no quota slot. */
export const isUncounted = "uncounted" in document.body.dataset;

/** The global of mpegts.js, which has no type declarations here. An edge has both that library and hls.js, or neither. */
export const mpegts = Reflect.get(window, "mpegts");

/** iPhones have only the managed kind. @type {typeof MediaSource | undefined} */
export const MediaSourceClass = window.MediaSource ?? Reflect.get(window, "ManagedMediaSource");

export const hasMediaSource = Boolean(mpegts ? mpegts.isSupported() : MediaSourceClass);
export const hasHlsJs = Boolean(mpegts) && hasMediaSource;
export const hasNativeHls = Boolean(document.createElement("video").canPlayType("application/vnd.apple.mpegurl"));

/**
 * Decodes a part of a URL. Names may have any characters, also a lone %.
 * @param {string} text
 */
export function decode(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

/**
 * The URL of a route for this stream. Every request repeats the page's query, which may have a key or a token.
 * @param {string} before The path before the stream's name, such as `recordings/`.
 * @param {string} after The path after it, such as `.flv`.
 * @param {Record<string, string | number>} parameters They replace those of the page with the same names.
 */
export function urlOf(before, after, parameters = {}) {
  const kept = location.search.slice(1).split("&").filter((it) => it && !Object.hasOwn(parameters, it.split("=")[0]));
  const added = Object.entries(parameters).map(([key, value]) => `${key}=${encodeURIComponent(value)}`);
  const query = [...kept, ...added].join("&");
  return `${location.origin}${root}${before}${name}${after}${query && "?"}${query}`;
}

/** Longer than any wait of an edge. */
const TIMEOUT_MS = 15000;

/**
 * @param {string} url
 * @param {Record<string, string>} headers
 * @returns {Promise<{status: number, body?: any}>} The status is 0 if no complete answer has come.
 */
export async function getJson(url, headers = {}) {
  const request = new AbortController();
  const timer = setTimeout(() => request.abort(), TIMEOUT_MS);
  try {
    const answer = await fetch(url, { headers, signal: request.signal });
    return { status: answer.status, body: answer.ok ? await answer.json() : undefined };
  } catch {
    return { status: 0 };
  } finally {
    clearTimeout(timer);
  }
}
