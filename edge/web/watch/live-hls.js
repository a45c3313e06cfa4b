// Plays the live stream as HLS: with hls.js, or else with the browser's own player.

import { cache, openViaCache } from "./cache.js";
import { video } from "./dom.js";
import { Margin } from "./margin.js";
import { attach, bufferedEnd, loadHlsJs, play, qualityNames, segmentLoader } from "./source.js";
import { languageName, word } from "./words.js";

/** @typedef {import("./source.js").Attempt} Attempt */
/** @typedef {import("./source.js").Delay} Delay */

/** The player skips when it is this many seconds behind its target. From much further behind, hls.js does not catch up. */
const SKIP = 2.5;
/** Without parts, the player stays so many segments behind the live edge (RFC 8216, 6.3.3), and skips at as many more. */
const SEGMENTS_BEHIND = 3;
/** A playlist that has ended counts as played when the position has not advanced for this long. */
const END_MS = 2000;
/** Seconds behind the live edge at which a ladder is played at least: a slower link must be detected before the buffer is empty. */
const LADDER_DELAY = 4;
/** The shortest download, in seconds, that may lower the estimate of the bandwidth. */
const SLOW_LOAD = 0.3;
/** A player is started again if it has not advanced for this long. */
const STALL_MS = 15000;
/** Seconds for which one update of a playlist counts at most. After an outage, a playlist grows by much at once. */
const GROWTH_MAX = 4;

/**
 * Notices that hls.js stands still while the playlist grows, which hls.js does not always report.
 * @returns {(edge: number) => boolean} Takes the live edge of each playlist, and says whether the player must start again.
 */
function watchForStandstill() {
  let [position, lastEdge, grown] = [NaN, Infinity, 0];
  return (edge) => {
    const stands = !video.paused && video.currentTime === position;
    grown = stands ? grown + Math.min(Math.max(edge - lastEdge, 0), GROWTH_MAX) : 0;
    [position, lastEdge] = [video.currentTime, edge];
    return 1000 * grown > STALL_MS;
  };
}

/**
 * Seeks past segments that add nothing to the buffer. Where one encoder follows another, a segment may lack a track, or have only
 * a few milliseconds. hls.js considers only the segment at the end of the buffer and the next one, and loads nothing if it has both.
 * @param {any} hls
 * @param {(event: string, handle: (data: any) => void) => void} on Its handlers run after hls.js has chosen what to load next.
 * @param {AbortSignal} signal
 */
function skipEmptySegments(hls, on, signal) {
  /** The number of the segment that was loaded last. */
  let loaded = NaN;
  const look = () => {
    const { fragments = [], startSN = 0 } = hls.latestLevelDetails ?? {};
    const [last, next] = [fragments[loaded - startSN], fragments[loaded - startSN + 1]];
    const waits = !video.paused && video.readyState < video.HAVE_FUTURE_DATA;
    const isIdle = hls.inFlightFragments.main.state === "IDLE";
    if (waits && isIdle && last && next && Math.max(bufferedEnd(), video.currentTime) < last.start) {
      video.currentTime = next.start;
    }
  };
  on("FRAG_BUFFERED", ({ frag }) => {
    if (frag.type === "main") {
      loaded = frag.sn;
      look();
    }
  });
  on("LEVEL_LOADED", look);
  video.addEventListener("waiting", look, { signal });
}

/**
 * @param {Attempt} attempt
 * @param {string} url
 * @returns {Delay}
 */
export function playHlsJs(attempt, url) {
  /** @type {any} */
  let hls = null;
  loadHlsJs().then(
    (Hls) => attempt.signal.aborted || (hls = start(Hls, attempt, url)),
    () => attempt.onFailed(0),
  );
  return () => {
    // The time since the frame was published, if the clocks agree. Otherwise, how far it is behind the playlist.
    const published = hls?.playingDate;
    const passed = published ? (Date.now() - published) / 1000 : NaN;
    const behind = hls?.latency ?? NaN;
    return Math.abs(passed - behind) < 3 ? passed : behind;
  };
}

/**
 * @param {any} Hls
 * @param {Attempt} attempt
 * @param {string} url
 */
function start(Hls, { signal, onEnded, onFailed, offer }, url) {
  const hls = new Hls({
    lowLatencyMode: true,
    // While the player is further behind than the playlist asks for, it runs faster.
    maxLiveSyncPlaybackRate: 1.25,
    // The margin replaces this increase, which lasts until the page is loaded again.
    liveSyncOnStallIncrease: 0,
    // A worker would need a script that is not a file of this server.
    enableWorker: false,
    // captions.js shows them.
    enableCEA708Captions: false,
    xhrSetup: openViaCache,
    fLoader: segmentLoader(Hls),
  });
  /** The seconds behind the live edge that the playlist asks for. */
  let holdBack = 0;
  const usual = () => Math.max(holdBack, hls.levels.length > 1 ? LADDER_DELAY : 0);
  const aim = () => (hls.targetLatency = usual() + margin.seconds);
  // hls.js does not update its `latency` during a stall.
  const behind = () => hls.latestLevelDetails?.edge + hls.latestLevelDetails?.age - video.currentTime;
  /** @type {Margin} */
  const margin = new Margin(signal, { usual, behind, onChange: aim });
  /** @type {(event: string, handle: (data: any) => void) => void} */
  const on = (event, handle) => hls.on(Hls.Events[event], (/** @type {string} */ _, /** @type {any} */ data) => handle(data));
  /** @type {ReturnType<typeof setInterval> | undefined} */
  let ending;
  let isFirst = true;
  on("MANIFEST_PARSED", () => {
    const count = hls.levels.length;
    if (count > 1) {
      const entries = [word("automatic"), ...qualityNames(hls.levels).reverse()];
      offer("quality", { entries, chosen: 0, choose: (index) => (hls.nextLevel = index ? count - index : -1) });
    }
  });
  // hls.js averages its measurements. After a fast link, that would take longer than the buffer lasts.
  on("FRAG_LOADED", ({ frag, part }) => {
    const { stats, duration } = part ?? frag;
    const seconds = (stats.loading.end - stats.loading.first) / 1000;
    if (hls.levels.length > 1 && seconds > Math.max(duration, SLOW_LOAD)) {
      hls.bandwidthEstimate = Math.min(hls.bandwidthEstimate, (8 * stats.loaded) / seconds);
    }
  });
  on("AUDIO_TRACK_SWITCHED", () => {
    const entries = hls.audioTracks.map((/** @type {{lang?: string, name: string}} */ it) => languageName(it.lang, it.name));
    offer("language", { entries, chosen: hls.audioTrack, choose: (index) => (hls.audioTrack = index) });
  });
  skipEmptySegments(hls, on, signal);
  const standsStill = watchForStandstill();
  on("LEVEL_UPDATED", ({ details }) => {
    if (standsStill(details.edge)) {
      // hls.js must not be destroyed within one of its events.
      setTimeout(() => onFailed(0));
    }
    const ofSegments = SEGMENTS_BEHIND * details.targetduration;
    holdBack = details.partHoldBack || ofSegments;
    aim();
    if (!details.live) {
      // hls.js does not always report the end: it can stall just before it, with nothing left to load.
      let position = NaN;
      ending ??= setInterval(() => {
        if (video.currentTime === position && (video.ended || !video.paused)) {
          onEnded();
        }
        position = video.currentTime;
      }, END_MS);
    }
    const live = hls.liveSyncPosition;
    if (!video.paused && video.readyState > 1 && live - video.currentTime > (cache.hasParts ? SKIP : ofSegments)) {
      video.currentTime = live;
    }
  });
  // hls.js does not reload a playlist that has ended. One that has ended before the first request is not played again.
  on("MEDIA_ENDED", onEnded);
  on("LEVEL_LOADED", ({ details }) => {
    if (isFirst && !details.live) {
      setTimeout(onEnded);
    }
    isFirst = false;
  });
  on("ERROR", ({ fatal, response }) => fatal && onFailed(response?.code));
  signal.addEventListener("abort", () => {
    clearInterval(ending);
    hls.destroy();
  });
  hls.loadSource(url);
  hls.attachMedia(video);
  play();
  return hls;
}

/**
 * @param {Attempt} attempt
 * @param {string} url
 * @returns {Delay}
 */
export function playNativeHls({ signal, onEnded, onUnexplained, offer }, url) {
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let stall;
  const onProgress = () => {
    clearTimeout(stall);
    stall = setTimeout(() => video.paused || onUnexplained(url), STALL_MS);
  };
  video.addEventListener("error", () => onUnexplained(url), { signal });
  video.addEventListener("ended", onEnded, { signal });
  // A playlist that has ended before the first request has a duration, and is not played again.
  video.addEventListener("durationchange", () => video.played.length === 0 && Number.isFinite(video.duration) && onEnded(), { signal });
  video.addEventListener("timeupdate", onProgress, { signal });
  video.addEventListener("loadeddata", () => offer("language", nativeLanguages()), { signal });
  attach(url, signal);
  play();
  // Only Safari reports the stream's start date.
  return () => (Date.now() - Reflect.get(video, "getStartDate")?.call(video)) / 1000 - video.currentTime;
}

/** @returns {import("./source.js").Menu} Empty in browsers without `audioTracks`. */
function nativeLanguages() {
  /** @type {{language: string, label: string, enabled: boolean}[]} */
  const tracks = Array.from(Reflect.get(video, "audioTracks") ?? []);
  return {
    entries: tracks.map((it) => languageName(it.language, it.label)),
    chosen: tracks.findIndex((it) => it.enabled),
    choose: (index) => tracks.forEach((it, at) => (it.enabled = at === index)),
  };
}
