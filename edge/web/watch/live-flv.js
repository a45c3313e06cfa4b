// Plays the live stream as FLV, over HTTP or a WebSocket: with mpegts.js, or else with the JavaScript client.

import { root } from "../root.js";
import { video } from "./dom.js";
import { mpegts } from "./site.js";
import { bufferedEnd, play } from "./source.js";

/** @typedef {import("./source.js").Attempt} Attempt */

/** How many measurements of the newest frame's lead over the clock are kept. They cover a few seconds. */
const LEADS = 20;

/**
 * @param {Attempt} attempt
 * @param {string} url
 * @param {string | undefined} leftOut The kind of track that mpegts.js must ignore.
 * @returns {import("./source.js").Delay}
 */
export function playFlv(attempt, url, leftOut) {
  const onError = (/** @type {number} */ status) => (url.startsWith("ws") ? attempt.onUnexplained(url) : attempt.onFailed(status));
  if (mpegts) {
    startMpegts({ ...attempt, onFailed: (status) => (status === undefined ? attempt.onFailed() : onError(status)) }, url, leftOut);
  } else {
    startClient(attempt, url).then(attempt.onEnded, (error) => onError(error.status ?? 0));
  }
  // An edge sends each frame at once. So the newest frame is as far ahead of the clock as it has been lately.
  /** @type {number[]} */
  const leads = [];
  return () => {
    const now = performance.now() / 1000;
    if (video.buffered.length) {
      leads.push(bufferedEnd() - now);
      leads.splice(0, leads.length - LEADS);
    }
    return Math.max(...leads) + now - video.currentTime;
  };
}

/**
 * @param {Attempt} attempt
 * @param {string} url
 */
async function startClient({ signal, onTrackLeftOut }, url) {
  const client = await import(`${root}selvage/client/flv.js`);
  await client.playFlv(video, url, signal, (/** @type {{code: string}} */ { code }) => {
    if (code === "NetStream.Play.NoSupportedTrackFound") {
      onTrackLeftOut();
    }
  });
}

/**
 * @param {Attempt} attempt
 * @param {string} url
 * @param {string | undefined} leftOut
 */
function startMpegts({ signal, onEnded, onFailed, onUnknownCodec }, url, leftOut) {
  const tracks = leftOut ? { [leftOut === "audio" ? "hasAudio" : "hasVideo"]: false } : {};
  const flv = mpegts.createPlayer(
    { type: "flv", isLive: true, url, ...tracks },
    {
      lazyLoad: false,
      // Otherwise frames of a few bytes wait for others.
      enableStashBuffer: false,
      // The player runs a little faster while it is behind, and skips what it has missed in the background.
      liveSync: true,
      liveSyncMaxLatency: 0.8,
      liveSyncTargetLatency: 0.5,
      liveBufferLatencyChasing: true,
      liveBufferLatencyMaxLatency: 4,
      liveBufferLatencyMinRemain: 1,
    },
  );
  flv.on(mpegts.Events.ERROR, (/** @type {string} */ kind, /** @type {string} */ detail, /** @type {{code?: number}} */ info) => {
    if (detail === mpegts.ErrorDetails.MEDIA_CODEC_UNSUPPORTED) {
      // Each frame of that codec has queued an error, and mpegts.js throws if it is destroyed before it has reported them all.
      setTimeout(onUnknownCodec);
    } else {
      onFailed(kind === mpegts.ErrorTypes.NETWORK_ERROR ? Math.max(0, info?.code ?? 0) : undefined);
    }
  });
  flv.on(mpegts.Events.LOADING_COMPLETE, onEnded);
  signal.addEventListener("abort", () => flv.destroy());
  flv.attachMediaElement(video);
  flv.load();
  play();
}
