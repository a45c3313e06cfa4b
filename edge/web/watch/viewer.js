// Decides what the page plays: the live stream, an earlier moment of it, or a past broadcast.

import { Air } from "./air.js";
import { Archive } from "./archive.js";
import { Beacons } from "./beacons.js";
import { loadChannels } from "./channels.js";
import { followChat } from "./chat.js";
import { Controls } from "./controls.js";
import { video } from "./dom.js";
import { Live, PROTOCOLS } from "./live.js";
import { findPart } from "./parts.js";
import { playSession } from "./recorded.js";
import { Settings } from "./settings.js";
import { credentials, isAsked, isCdn, isEmbedded, isRecordingPage, jittered, nameOf, stream, urlOf } from "./site.js";
import { play } from "./source.js";
import { Status } from "./status.js";
import { titleOf, View } from "./view.js";
import { word } from "./words.js";

/** @typedef {import("./view.js").Phase} Phase */
/**
 * `offset` and `end` are those of the part that is played. `end` is 0 until the part is found.
 * @typedef {{id: number, position: number, stop: AbortController, offset: number, end: number}} Replay
 */

const RENDER_MS = 500;
/** A player that has no frame after this time may never get one. */
const STARTS_WITHIN_MS = 5000;

/** Without a status, an edge holds a request for 10 s before it says that nobody publishes. The page says so after this time. */
const OPENING_MS = 2000;
/** Pauses between two attempts to play the live stream, and between those of a viewer whose link is in use. */
const [RETRY_MS, BUSY_MS] = [2000, 5000];
const NOTE_MS = 8000;
/** Seconds that a rewound viewer stays behind the live stream at least: the recording lacks its newest segment. */
const REWIND_MIN = 15;
/** A seek to within so many seconds of the end returns to the live stream. */
const LIVE_WITHIN = 3;
/** The earliest position. In a playlist that grows, hls.js loads nothing after a seek to 0. */
const FIRST = 0.1;
/** A recording that has played for so many seconds is started again after a failure. */
const PROGRESS = 2;

export class Viewer {
  /** Whether the video element has media, or is about to get it. */
  #isShowing = false;
  #isRefused = false;
  /** When the running attempt to play the live stream began. @type {number | null} */
  #startedAt = null;
  /** How and when the last attempt ended, and when the next one may begin. @type {{outcome: import("./live.js").Outcome, at: number, retryAt: number} | null} */
  #stopped = null;
  /** The viewer has seen the live stream, so off air means that the broadcast has ended. */
  #hasSeenBroadcast = false;
  /** Whether the server has public channels. `undefined` before the question. @type {boolean | undefined} */
  #hasChannels;
  /** The page has looked at its URL since the first status. */
  #hasFollowed = isRecordingPage;
  /** The page looks for the past broadcast that its URL names. */
  #isFollowing = false;
  /** The last attempt began with a pass. */
  #hadPass = false;
  /** The last state that the embedding page was told. */
  #told = "";
  /** The session that is played in place of the live stream. @type {Replay | null} */
  #replay = null;
  /** The position in the current session at which the viewer has paused the live stream. @type {number | null} */
  #pausedAt = null;
  /** @type {import("./live.js").Track[]} */
  #missing = [];
  #recordingFailedAt = -Infinity;

  #view = new View(() => this.#controls.unmuteUnlessUnwanted());
  #controls = new Controls({ seek: (to) => this.#seek(to), resume: () => this.#resume(), leave: () => this.#leave() });
  #settings = new Settings((protocol) => {
    history.replaceState(null, "", `#${protocol}`);
    this.#follow();
  });
  #live = new Live({
    onStopped: (outcome) => this.#handleStop(outcome),
    onMissing: (tracks) => (this.#missing = tracks),
    offer: (kind, menu) => this.#settings.offer(kind, menu),
  });
  /** @type {Status} */
  #status = new Status({
    isBesidePlayer: () => isAsked && this.#live.protocol !== "hls",
    onChange: () => this.#handleStatus(),
  });
  #beacons = new Beacons(this.#status, () => this.#isShowing && !this.#replay);
  #air = new Air();
  /** @type {Archive} */
  #archive = new Archive(
    () => this.#mayAsk(),
    () => this.#render(),
  );

  start() {
    video.addEventListener("loadedmetadata", () => {
      if (!this.#replay && !this.#isShowing) {
        this.#archive.expectChange();
      }
      this.#hasSeenBroadcast ||= !this.#replay;
      [this.#isShowing, this.#stopped] = [true, null];
      this.#air.restart();
      if (this.#status.outcome === "withheld" && !isRecordingPage) {
        this.#status.refresh();
      }
      this.#render();
    });
    video.addEventListener("resize", () => video.played.length > 0 && this.#air.doubt());
    video.addEventListener("waiting", () => video.played.length > 0 && this.#air.doubt());
    video.addEventListener("playing", () => {
      this.#pausedAt = null;
      this.#tell("plays");
      if (!this.#replay) {
        this.#live.handlePlaying();
      }
    });
    video.addEventListener("pause", () => (this.#pausedAt = this.#replay ? null : (this.#timeline()?.position ?? null)));
    video.addEventListener("ended", () => this.#handleEnded());
    addEventListener("hashchange", () => this.#follow());
    // The console shows the frame at a trim handle.
    addEventListener("message", ({ source, data }) => {
      if (isRecordingPage && source === parent && data?.selvage === "show" && Number.isFinite(data.seconds)) {
        video.pause();
        this.#seek(data.seconds);
      }
    });
    setInterval(() => this.#render(), RENDER_MS);
    if (isCdn) {
      this.#beacons.start();
    }
    this.#follow();
    // A ticket opens only the recording, and a webhook would count the status as a viewer of the live stream.
    if (!isRecordingPage || !(isAsked || credentials.some((it) => nameOf(it) === "admin_ticket"))) {
      this.#status.refresh();
    }
    this.#render();
  }

  /**
   * Whether the page may ask for the recording without counting as a second viewer. The edge attributes such requests to an HLS player, but
   * not to an FLV player.
   * @returns {boolean}
   */
  #mayAsk() {
    const isCounted = isAsked || this.#status.answer?.has_quota;
    return !this.#isRefused && (isRecordingPage || !isCounted || this.#live.protocol === "hls");
  }

  /** Plays what the URL names: a protocol, or a past broadcast. */
  async #follow() {
    const { hash } = location;
    if (PROTOCOLS.has(hash.slice(1))) {
      this.#live.choose(hash.slice(1));
    }
    // The status says which requests a cache can answer, and which would count as a viewer.
    if (!this.#hasFollowed) {
      return;
    }
    const named = /^#broadcast=(\d+)$/.exec(hash)?.[1] ?? (isRecordingPage ? new URLSearchParams(location.search).get("publish") : null);
    const id = named === null ? NaN : Number(named);
    if (!this.#archive.find(id)) {
      const refreshed = this.#archive.refresh();
      if (named !== null || isRecordingPage) {
        this.#stop();
        this.#isFollowing = true;
        await refreshed;
        this.#isFollowing = false;
      }
    }
    if (hash !== location.hash || this.#isRefused) {
      return;
    }
    const session = (named ?? "latest") === "latest" && isRecordingPage ? this.#archive.sessions.at(-1) : this.#archive.find(id);
    if (session) {
      this.#playRecording(session.id, FIRST);
    } else if (isRecordingPage && this.#archive.status === 403) {
      this.#refuse();
    } else {
      this.#recordingFailedAt = named === null ? -Infinity : performance.now();
      this.#playLive();
    }
  }

  #handleStatus() {
    const { outcome, answer, state } = this.#status;
    followChat(this.#status);
    if (outcome === "refused") {
      return this.#refuse();
    }
    if (outcome !== "failed" && this.#live.suit(answer) && this.#startedAt !== null) {
      this.#playLive();
    }
    if (state === "off" && !isRecordingPage && !answer?.channel && this.#hasChannels === undefined) {
      this.#hasChannels = false;
      loadChannels().then((has) => (this.#hasChannels = has));
    }
    if (!this.#hasFollowed && outcome !== "failed") {
      this.#hasFollowed = true;
      this.#follow();
    }
    this.#render();
  }

  /** Leaves the recording, or another protocol. The live stream starts when the status allows it. */
  #playLive() {
    const wasShowing = this.#isShowing;
    this.#stop();
    this.#stopped = null;
    this.#startIfDue();
    this.#isShowing = wasShowing && this.#startedAt !== null && this.#status.state !== "on_demand";
    this.#render();
  }

  /** Whether the status is newer than the end of the last attempt, and so can explain it. */
  #isStatusCurrent() {
    return this.#status.askedAt > (this.#stopped?.at ?? -Infinity);
  }

  /** The page asks for media only on air. Without a status, a request for the media is the only way to know. */
  #startIfDue() {
    const { state, outcome, answer } = this.#status;
    const isIdle = !isRecordingPage && this.#hasFollowed && !this.#isFollowing && !this.#isRefused && !this.#replay && this.#startedAt === null;
    if (!isIdle || !this.#isStatusCurrent() || PROTOCOLS.size === 0) {
      return;
    }
    // A quota refuses only for a while, and a new pass replaces an expired one.
    if (this.#stopped?.outcome === "refused" && outcome !== "failed" && !answer?.has_quota && !this.#hadPass) {
      return this.#refuse();
    }
    const mayBeOnAir = outcome === "withheld" || state === "live" || state === "fallback" || state === "on_demand";
    if (mayBeOnAir && performance.now() >= (this.#stopped?.retryAt ?? 0)) {
      [this.#startedAt, this.#hadPass] = [performance.now(), this.#status.renewSeconds > 0];
      this.#beacons.handleStart();
      this.#live.start();
      this.#doubt(this.#startedAt);
    }
  }

  /**
   * With some audio, a player neither starts nor fails. The next status may say that the audio is converted by now.
   * @param {number} startedAt Identifies the attempt.
   */
  #doubt(startedAt) {
    const isStuck = () => this.#startedAt === startedAt && video.readyState < video.HAVE_CURRENT_DATA;
    setTimeout(() => isStuck() && this.#live.protocol !== "webrtc" && this.#status.outcome === "answered" && this.#status.refresh(), STARTS_WITHIN_MS);
  }

  /**
   * @param {number} id
   * @param {number} position
   */
  async #playRecording(id, position) {
    this.#stop();
    const stop = new AbortController();
    const replay = (this.#replay = { id, position, stop, offset: 0, end: 0 });
    const onFailed = (/** @type {number | undefined} */ status) => {
      if (stop.signal.aborted) {
        return;
      }
      if (status === 403 && !this.#status.answer?.has_quota && this.#status.renewSeconds === 0) {
        this.#refuse();
      } else if (status !== 404 && replay.end > 0 && replay.offset + video.currentTime > position + PROGRESS) {
        this.#playRecording(id, replay.offset + video.currentTime);
      } else {
        this.#leave();
        this.#recordingFailedAt = performance.now();
        this.#archive.refresh();
      }
    };
    this.#isShowing = true;
    this.#render();
    const seconds = this.#archive.find(id)?.seconds ?? 0;
    const part = await findPart({ id, seconds }, position, stop.signal).catch((error) => onFailed(error.status));
    if (part && !stop.signal.aborted) {
      [replay.offset, replay.end] = [part.offset, part.end];
      playSession({ id, part, position: position - part.offset, signal: stop.signal, onFailed });
    }
  }

  #handleEnded() {
    const [replay, timeline] = [this.#replay, this.#timeline()];
    if (replay && timeline && replay.end < timeline.length && timeline.position < timeline.length - 1) {
      this.#playRecording(replay.id, timeline.position);
    } else if (replay && !isRecordingPage) {
      this.#leave();
    }
  }

  #stop() {
    this.#live.stop();
    this.#replay?.stop.abort();
    this.#replay = this.#pausedAt = this.#startedAt = null;
  }

  #leave() {
    if (location.hash.startsWith("#broadcast=")) {
      history.replaceState(null, "", location.pathname + location.search);
    }
    this.#playLive();
  }

  /** @param {number} wanted Seconds from the beginning of the session. */
  #seek(wanted) {
    const timeline = this.#timeline();
    if (!timeline) {
      return;
    }
    const latest = timeline.length - (timeline.isGrowing ? REWIND_MIN : 0);
    const isForward = wanted > timeline.position;
    if (timeline.isGrowing && wanted > (isForward ? latest : timeline.length - LIVE_WITHIN)) {
      return this.#replay ? this.#leave() : undefined;
    }
    const position = Math.max(FIRST, Math.min(wanted, latest));
    const id = this.#replay?.id ?? this.#archive.current?.id;
    const { seekable } = video;
    const time = this.#replay?.end ? position - this.#replay.offset : -1;
    if (time >= 0 && seekable.length > 0 && time <= seekable.end(seekable.length - 1)) {
      video.currentTime = time;
      this.#render();
    } else if (id !== undefined) {
      this.#playRecording(id, position);
    }
  }

  /** A recorded stream goes on where the viewer has paused it. Otherwise the player catches up. */
  #resume() {
    const { current, liveLength } = this.#archive;
    if (current && this.#pausedAt !== null && liveLength - this.#pausedAt > REWIND_MIN) {
      this.#playRecording(current.id, this.#pausedAt);
    } else {
      play();
    }
  }

  /** @param {import("./live.js").Outcome} outcome */
  #handleStop(outcome) {
    if (this.#isShowing) {
      this.#archive.expectChange();
    } else {
      this.#settings.forgetQuality();
    }
    const at = performance.now();
    const isBusy = outcome === "refused" && this.#status.answer?.has_quota;
    this.#stopped = { outcome, at, retryAt: at + jittered(isBusy ? BUSY_MS : RETRY_MS) };
    [this.#isShowing, this.#startedAt, this.#pausedAt] = [false, null, null];
    // An edge ends a response in the same way when the broadcast ends, when the link is revoked, and when the edge drains.
    this.#status.refresh();
    this.#render();
  }

  #refuse() {
    if (!this.#isRefused) {
      [this.#isRefused, this.#isShowing] = [true, false];
      this.#stop();
      this.#status.stop();
      followChat(this.#status);
      this.#render();
    }
  }

  /** @returns {Phase} */
  #phase() {
    const [{ state, outcome, answer }, stopped] = [this.#status, this.#stopped?.outcome];
    if (this.#isRefused || this.#isShowing) {
      return this.#isRefused ? "refused" : "showing";
    }
    if (isRecordingPage) {
      const isMissing = this.#archive.status === 404 || (this.#archive.status === 200 && this.#archive.sessions.length === 0);
      return this.#isFollowing ? "opening" : isMissing ? "nothingRecorded" : "noRecording";
    }
    if (PROTOCOLS.size === 0 || outcome === "failed") {
      return PROTOCOLS.size === 0 ? "unplayable" : "interrupted";
    }
    const offAir = this.#hasSeenBroadcast ? "ended" : "waiting";
    switch (state) {
      case "off":
        return !answer?.channel && this.#hasChannels && offAir === "waiting" && this.#archive.sessions.length === 0 ? "nothingHere" : offAir;
      case "interrupted":
        return this.#hasSeenBroadcast ? "interrupted" : "waiting";
      case "starting":
        return "opening";
      default:
    }
    if (stopped === "refused" && answer?.has_quota) {
      return "busy";
    }
    if (stopped === "interrupted" || stopped === "unplayable") {
      return stopped;
    }
    const isSlow = this.#startedAt !== null && performance.now() - this.#startedAt > OPENING_MS;
    const isUnknown = outcome === "withheld" || state === "on_demand";
    return isUnknown && (isSlow || (stopped && stopped !== "refused")) ? offAir : "opening";
  }

  /**
   * Posts the playback state to the page that embeds this one, as `{selvage: STATE, stream}`.
   * @param {"plays" | "waits" | "refused"} state
   */
  #tell(state) {
    if (isEmbedded && state !== this.#told) {
      this.#told = state;
      parent.postMessage({ selvage: state, stream }, "*");
    }
  }

  /** @returns {import("./controls.js").Timeline | null} `null` if the viewer cannot seek. */
  #timeline() {
    const { current, liveLength } = this.#archive;
    if (!this.#replay) {
      return current ? { position: this.#pausedAt ?? liveLength, length: liveLength, isGrowing: true } : null;
    }
    const position = this.#replay.end > 0 && video.readyState > 0 ? this.#replay.offset + video.currentTime : this.#replay.position;
    const isGrowing = this.#replay.id === current?.id;
    const length = isGrowing ? liveLength : (this.#archive.find(this.#replay.id)?.seconds ?? 0);
    return { position, length: Math.max(length, position), isGrowing };
  }

  /** The publish that is on air, or may continue. A page that was cut off before a status named the publish knows it from the recording. */
  #runningPublish() {
    const { publish, state, outcome } = this.#status;
    return publish ?? (state === "interrupted" || outcome === "failed" ? this.#archive.lastCurrentId : null);
  }

  #render() {
    this.#startIfDue();
    const [phase, replay, { answer, poster }] = [this.#phase(), this.#replay, this.#status];
    const [card, { current }] = [answer?.channel, this.#archive];
    const isKnown = phase !== "refused" && phase !== "nothingHere" && (answer !== undefined || phase === "showing");
    const past = phase === "refused" ? [] : this.#archive.pastBeside(isRecordingPage ? null : this.#runningPublish());
    if (phase === "showing" && !replay) {
      this.#air.update(this.#status, this.#live.lag());
    } else if (phase !== "showing" && phase !== "opening") {
      this.#tell(phase === "refused" ? "refused" : "waits");
    }
    const played = past.find((it) => it.id === replay?.id);
    const missing = this.#missing.map(({ kind, codec }) => word(kind === "audio" ? "noAudio" : "noVideo", { codec }));
    const notes = performance.now() - this.#recordingFailedAt < NOTE_MS ? [word("noRecording")] : missing;
    this.#view.show({
      phase,
      mark: phase === "showing" && !replay ? this.#air.mark : null,
      title: isKnown ? card?.title || card?.name || stream : "",
      caption: played ? titleOf(played) : "",
      card,
      poster,
      download: isRecordingPage && replay ? urlOf("recordings/", ".mp4", { publish: replay.id, download: 1 }) : "",
      note: phase === "refused" ? "" : notes.join(" "),
    });
    this.#view.showPast(past, replay?.id);
    this.#controls.show({
      isShowing: phase === "showing",
      timeline: this.#timeline(),
      leave: isRecordingPage ? null : replay && (current ? "backToLive" : "close"),
    });
    this.#settings.showStatistics(this.#live.protocol, this.#live.delay());
  }
}
