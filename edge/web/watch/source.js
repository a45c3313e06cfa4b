// What all players have in common. A player feeds the page's video element until its signal aborts.

import { root } from "../root.js";
import { video } from "./dom.js";

/**
 * A choice of qualities or languages. A menu with fewer than two entries is not shown.
 * @typedef {object} Menu
 * @property {string[]} entries
 * @property {number} chosen
 * @property {(index: number) => void} choose
 */

/** @typedef {(kind: "quality" | "language", menu: Menu | null) => void} Offer */

/**
 * One attempt to play the live stream.
 * @typedef {object} Attempt
 * @property {AbortSignal} signal
 * @property {() => void} onEnded
 * @property {(status?: number) => void} onFailed With the HTTP status, or 0 if the network has failed.
 * @property {(url: string) => void} onUnexplained The browser hides why this URL has failed.
 * @property {() => void} onTrackLeftOut The player cannot decode a track, and goes on without it.
 * @property {() => void} onUnknownCodec The player cannot decode a track, and cannot go on.
 * @property {Offer} offer
 */

/** The seconds from the publisher's edge to the screen, or NaN. @typedef {() => number} Delay */

/** Starts the video. A browser may allow that only without sound, or not at all: the page then shows a button. */
export async function play() {
  try {
    await video.play();
  } catch (error) {
    if (error instanceof DOMException && error.name === "NotAllowedError" && !video.muted) {
      video.muted = true;
      await play();
    }
  }
}

/**
 * Lets the browser play a URL by itself.
 * @param {string} url
 * @param {AbortSignal} signal
 */
export function attach(url, signal) {
  video.src = url;
  signal.addEventListener("abort", () => {
    video.removeAttribute("src");
    video.load();
  });
}

/** The end of what the video element has received, or NaN. */
export function bufferedEnd() {
  const { buffered } = video;
  return buffered.length ? buffered.end(buffered.length - 1) : NaN;
}

/** @returns {Promise<any>} The class of hls.js, which has no type declarations here. */
export async function loadHlsJs() {
  if (!("Hls" in window)) {
    const script = document.createElement("script");
    await new Promise((onload, onerror) => {
      document.head.append(Object.assign(script, { src: `${root}selvage/hls.js`, onload, onerror }));
    }).finally(() => script.remove());
  }
  return Reflect.get(window, "Hls");
}

/**
 * The `fLoader` of hls.js, which does not report that the request for an init segment was aborted. After a seek, hls.js 1.7.5 replaces
 * that request, and takes the abort for a failure of the new load. It then tries again every 100 ms, and each try aborts the one before.
 * @param {any} Hls
 */
export function segmentLoader(Hls) {
  return class extends Hls.DefaultConfig.loader {
    /**
     * @param {{frag: {sn: number | "initSegment"}}} context
     * @param {object} config
     * @param {object} callbacks
     */
    load(context, config, callbacks) {
      super.load(context, config, context.frag.sn === "initSegment" ? { ...callbacks, onAbort: undefined } : callbacks);
    }
  };
}

/**
 * Names qualities by their shorter side, such as `720p`, or by their bit rate if the sides do not differ.
 * @param {{width: number, height: number, bitrate: number}[]} levels
 */
export function qualityNames(levels) {
  const sides = levels.map(({ width, height }) => Math.min(width, height));
  const isUnique = (/** @type {number} */ side) => side > 0 && sides.indexOf(side) === sides.lastIndexOf(side);
  return levels.map(({ bitrate }, index) => (isUnique(sides[index]) ? `${sides[index]}p` : `${Math.round(bitrate / 1000)} kbit/s`));
}
