// Publishes a camera or the screen by WHIP.

import { connect, untilOver } from "./webrtc.js";

const RETRY_MS = 1000;

/** The edge refuses this publisher, whichever protocol it uses. */
const REFUSALS = [401, 403, 409, 429];

/**
 * Publishes until `signal` aborts, also after the connection was lost.
 * @param {MediaStream} media
 * @param {string} url
 * @param {AbortSignal} signal
 * @param {(stream: string | null) => void} onChange Gets the URL path of the stream when it is live, such as `live/a`, and `null` when it is lost.
 * @returns {Promise<string | null>} The reason of a refusal. `null` if WebRTC does not work here, or after `signal`.
 */
export async function publishByWhip(media, url, signal, onChange) {
  const query = `${url.includes("?") ? "&" : "?"}publisher=${crypto.randomUUID()}`;
  let hasWorked = false;
  while (!signal.aborted && "RTCPeerConnection" in window) {
    const [connection, attempt] = [new RTCPeerConnection({ bundlePolicy: "max-bundle" }), new AbortController()];
    signal.addEventListener("abort", () => attempt.abort(), { signal: attempt.signal });
    for (const track of media.getTracks()) {
      // Each new size would be a discontinuity in HLS. With this hint, a browser lowers the frame rate instead.
      track.contentHint = track.kind === "video" ? "detail" : "";
      connection.addTransceiver(track, { direction: "sendonly", streams: [media] });
    }
    const { status, text, headers } = await connect(connection, url + query, attempt.signal);
    if (status === 201 && !signal.aborted) {
      hasWorked = true;
      onChange(headers?.get("Selvage-Stream") ?? "");
      await Promise.race([untilOver(connection), new Promise((resolve) => attempt.signal.addEventListener("abort", resolve))]);
    }
    attempt.abort();
    // While the edge restarts, a proxy may answer with any error.
    const isUnusable = status === -1 || (!hasWorked && ![0, 503].includes(status));
    if (signal.aborted || REFUSALS.includes(status) || isUnusable) {
      return REFUSALS.includes(status) ? text : null;
    }
    onChange(null);
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
  return null;
}
