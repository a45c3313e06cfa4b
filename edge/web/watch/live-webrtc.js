// Plays the live stream by WHEP.

import { connect, untilOver } from "../webrtc.js";
import { video } from "./dom.js";
import { getJson, urlOf } from "./site.js";
import { play } from "./source.js";

const LOOK_EVERY_MS = 500;

/** After so many looks without a packet, the page shows that it waits. */
const SILENT_AFTER = 6;

/** After so many looks on a congested line, without a decoded frame or without audio, WebRTC is given up. A conversion starts sooner. */
const LACKING_AFTER = 20;

/** An edge ends a session that loses a fifth of its packets. The page's limit is lower, because it counts over other intervals. */
const CONGESTED_LOSS = 0.15;

/** The weight of the earlier packets at each look, so that the last seconds decide. */
const DECAY = 0.8;

/** The video packets of the last seconds in which packets have arrived. One look is too short: Chromium counts losses only once a second. */
class Reception {
  #received = 0;
  #lost = 0;

  /**
   * @param {number} received Since the last look.
   * @param {number} lost Since the last look. Repairs make the number negative.
   */
  add(received, lost) {
    if (received > 0) {
      [this.#received, this.#lost] = [DECAY * this.#received + received, DECAY * this.#lost + lost];
    }
  }

  get hasLosses() {
    return this.#lost >= 1;
  }

  get isCongested() {
    return this.#lost > CONGESTED_LOSS * (this.#received + this.#lost);
  }
}

/**
 * @param {import("./source.js").Attempt} attempt
 * @param {string} url
 * @param {(isCertain: boolean) => void} onUnusable Another protocol would do better, or may do so.
 * @returns {import("./source.js").Delay} The browser does not tell the delay from the publisher.
 */
export function playWhep(attempt, url, onUnusable) {
  void run(attempt, url, onUnusable);
  return () => NaN;
}

/**
 * @param {import("./source.js").Attempt} attempt
 * @param {string} url
 * @param {(isCertain: boolean) => void} onUnusable
 */
async function run({ signal, onEnded, onFailed }, url, onUnusable) {
  const connection = new RTCPeerConnection({ bundlePolicy: "max-bundle" });
  const tracks = ["video", "audio"].map((kind) => connection.addTransceiver(kind, { direction: "recvonly" }).receiver.track);
  const { status } = await connect(connection, url, signal);
  if (signal.aborted) {
    return;
  }
  if (status !== 201) {
    return [0, 401, 403, 409, 429].includes(status) ? onFailed(status) : onUnusable(status !== 503);
  }
  video.srcObject = new MediaStream(tracks);
  signal.addEventListener("abort", () => {
    video.srcObject = null;
    delete video.dataset.silent;
  });
  play();
  const reception = new Reception();
  void observe(connection, tracks, reception, signal).then(() => onUnusable(true));
  const end = await untilOver(connection);
  // The edge closes a session whose line does not carry the stream. Another one would fail in the same way.
  if (reception.isCongested) {
    return onUnusable(true);
  }
  return end === "closed" ? onEnded() : onFailed(0);
}

/**
 * Follows which tracks have packets. Resolves when the player lacks a track of the stream, when losses ruin the picture, or after `signal`.
 * @param {RTCPeerConnection} connection
 * @param {MediaStreamTrack[]} tracks Video, then audio.
 * @param {Reception} reception
 * @param {AbortSignal} signal
 */
async function observe(connection, tracks, reception, signal) {
  let [before, silent, withoutPicture, withoutAudio, isAudioOnly] = [[0, 0], 0, 0, 0, false];
  let [freezes, lost, decoded, impaired] = [0, 0, 0, 0];
  while (withoutPicture < LACKING_AFTER && impaired < LACKING_AFTER) {
    await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS));
    const stats = [...(await connection.getStats()).values()].filter((it) => it.type === "inbound-rtp");
    if (signal.aborted) {
      return;
    }
    const [ofVideo, ofAudio] = tracks.map(({ kind }) => stats.find((it) => it.kind === kind));
    const packets = [ofVideo?.packetsReceived ?? 0, ofAudio?.packetsReceived ?? 0];
    const [hasVideo, hasAudio] = packets.map((count, index) => count > before[index]);
    reception.add(packets[0] - before[0], (ofVideo?.packetsLost ?? 0) - lost);
    before = packets;
    // A congested line stays so in silence: its full queue may drop the packet with which the edge closes the session.
    const isFrozen = hasVideo && reception.hasLosses && ofVideo.framesDecoded === decoded;
    impaired = Math.max(impaired + (isFrozen || reception.isCongested ? 1 : -1), 0);
    [lost, decoded] = [ofVideo?.packetsLost ?? 0, ofVideo?.framesDecoded ?? 0];
    // A video element reports no stall of a media stream by itself.
    if (ofVideo?.freezeCount > freezes) {
      freezes = ofVideo.freezeCount;
      video.dispatchEvent(new Event("waiting"));
    }
    // A video element plays nothing until its video track has had a frame.
    if (isAudioOnly !== (packets[0] === 0 && packets[1] > 0)) {
      isAudioOnly = !isAudioOnly;
      video.srcObject = new MediaStream(tracks.slice(Number(isAudioOnly)));
      play();
    }
    silent = hasVideo || hasAudio ? 0 : silent + 1;
    video.toggleAttribute("data-silent", silent >= SILENT_AFTER);
    withoutPicture += Number(hasVideo && !ofVideo.framesDecoded);
    withoutAudio = hasAudio ? 0 : withoutAudio + Number(hasVideo);
    if (hasVideo && withoutAudio === LACKING_AFTER && (await hasStreamAudio())) {
      return;
    }
  }
}

async function hasStreamAudio() {
  const { body } = await getJson(urlOf("", "/tracks.json"));
  return Boolean(body?.tracks?.some((/** @type {{kind: string}} */ it) => it.kind === "audio"));
}
