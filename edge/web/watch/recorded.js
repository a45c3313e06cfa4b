// Plays one session of the stream's recording, also while it grows.

import { openViaCache } from "./cache.js";
import { video } from "./dom.js";
import { playSegments } from "./segments.js";
import { hasHlsJs, hasNativeHls, urlOf } from "./site.js";
import { attach, loadHlsJs, play, segmentLoader } from "./source.js";

/**
 * @typedef {object} Replay
 * @property {number} id The session.
 * @property {import("./parts.js").Part} part
 * @property {number} position Seconds from the beginning of the part.
 * @property {AbortSignal} signal Stops the player.
 * @property {(status?: number) => void} onFailed
 */

/**
 * Afterwards, the video element's `currentTime` is the position in the part.
 * @param {Replay} replay
 */
export async function playSession(replay) {
  const { id, part, position, signal, onFailed } = replay;
  const { playlist, offset, end } = part;
  if (hasHlsJs) {
    return playHlsJs(replay, playlist).catch(() => onFailed());
  }
  if (hasNativeHls && "getStartDate" in video) {
    return playNatively(replay, playlist);
  }
  const playing = playSegments(playlist, position, signal);
  play();
  await playing.catch((error) => {
    if (signal.aborted) {
      return;
    }
    if (error.status || video.readyState > 0) {
      onFailed(error.status);
    } else {
      // Segments with MP3 are transport streams, which browsers cannot buffer.
      const clip = end === Infinity ? undefined : { from: offset.toFixed(3), to: end.toFixed(3) };
      playNatively(replay, urlOf("recordings/", ".mp4", { publish: id, ...clip }));
    }
  });
}

/**
 * @param {Replay} replay
 * @param {string} url
 */
async function playHlsJs({ position, signal, onFailed }, url) {
  const Hls = await loadHlsJs();
  if (signal.aborted) {
    return;
  }
  const hls = new Hls({
    startPosition: position,
    lowLatencyMode: false,
    backBufferLength: 60,
    enableWorker: false,
    enableCEA708Captions: false,
    xhrSetup: openViaCache,
    fLoader: segmentLoader(Hls),
  });
  hls.on(Hls.Events.ERROR, (/** @type {string} */ _, /** @type {{fatal: boolean, response?: {code: number}}} */ error) => {
    if (error.fatal) {
      onFailed(error.response?.code);
    }
  });
  signal.addEventListener("abort", () => hls.destroy());
  hls.loadSource(url);
  hls.attachMedia(video);
  play();
}

/**
 * @param {Replay} replay
 * @param {string} url
 */
function playNatively({ position, signal, onFailed }, url) {
  video.addEventListener("loadedmetadata", () => (video.currentTime = position), { signal, once: true });
  video.addEventListener("error", () => onFailed(), { signal });
  attach(url, signal);
  play();
}
