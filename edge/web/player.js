"use strict";
// Plays the stream that the page's address names, with the query of that address: a key or a token.

const video = document.querySelector("video");
const status = document.querySelector("[role=status]");
const note = document.querySelector("[role=note]");
const form = document.querySelector("form");
const choice = document.querySelector("select");

const path = location.pathname.replace(/\/+$/, "");
/** The path below which this edge's pages and streams are, with a final slash. A proxy may put them anywhere. */
const root = new URL("..", document.currentScript.src).pathname;
const stream = readable(path.slice(root.length));
const poster = document.getElementById("poster");
const RETRY_MS = 2000;
/** An edge has both mpegts.js and hls.js, or neither. Without them, our own client or the browser plays. */
const hasLibraries = "mpegts" in window;
const hasNativeHls = Boolean(video.canPlayType("application/vnd.apple.mpegurl"));
/** A way to play the stream: `stop`, and `delay` in seconds if it can tell. */
let player = null;
let retry = 0;
/** The kinds of media, "audio" and "video", that the stream has in a codec that no browser gets. */
let missing = [];
/** The edge has been asked for the tracks since the player started. */
let hasAsked = false;

/** Names may have any characters, also a lone %. */
function readable(text) {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function say(text) {
  status.textContent = text;
}

/** A page that embeds this one learns whether the stream plays. */
function tell(state) {
  poster.hidden = state === "plays";
  if (parent !== window) {
    parent.postMessage({ selvage: state, stream }, "*");
  }
}

function stop() {
  clearTimeout(retry);
  player?.stop();
  player = null;
}

function again(text) {
  stop();
  say(text);
  tell("waits");
  retry = setTimeout(start, RETRY_MS);
}

function refused() {
  stop();
  say(`You may not watch ${stream}. A link with a valid key or token is needed.`);
  tell("refused");
}

/** @param {{kind: string, codec: string}[]} tracks */
function showMissing(tracks) {
  missing = tracks.map(({ kind }) => kind);
  const why = ({ kind, codec }) => `The ${kind} is missing: it is ${codec}, which HLS and browsers cannot play.`;
  note.textContent = tracks.length ? `${tracks.map(why).join(" ")} RTMP players such as ffplay can.` : "";
}

/**
 * Says which tracks are missing, and why. Beside an FLV player, the request counts as a second viewer. So those players ask only
 * when they meet a codec that they do not know.
 */
async function explain() {
  hasAsked = true;
  const answer = await fetch(`${path}/tracks.json${location.search}`).catch(() => null);
  const found = answer?.ok ? await answer.json().catch(() => null) : null;
  showMissing(found?.tracks.filter((it) => it.track === 0 && !it.in_hls) ?? []);
}

function isAbsent() {
  if (choice.value === "hls") {
    // A stream has no playlist either if HLS can carry none of its tracks.
    explain();
  } else {
    showMissing([]);
  }
  again(missing.length ? `Waiting for ${stream}.` : `Waiting for ${stream}: nobody publishes it now.`);
}

function hasEnded() {
  showMissing([]);
  again(`${stream} has ended. Waiting for the next one.`);
}

/** mpegts.js stops at a codec that it does not know. It plays the other track if it is told to ignore that one. */
async function skipUnknownCodec() {
  stop();
  const [before, way] = [missing.length, choice.value];
  await explain();
  if (player || choice.value !== way) {
    return;
  }
  if (missing.length === 1 && before === 0) {
    start();
  } else {
    again(missing.length ? "" : `This player does not know a codec of ${stream}. Try another protocol.`);
  }
}

/**
 * Browsers hide the status of a failed WebSocket or video source, so another request asks for it.
 * @param {string} url
 */
async function failed(url) {
  isAbsent();
  const attempt = retry;
  const request = new AbortController();
  setTimeout(() => request.abort(), RETRY_MS);
  const answer = await fetch(url.replace(/^ws/, "http"), { signal: request.signal }).catch(() => null);
  request.abort();
  if (answer?.status === 403 && retry === attempt && !player) {
    refused();
  }
}

/** Browsers start only muted videos by themselves; the controls start the others. */
function play() {
  Promise.resolve(video.play()).catch(() => {});
}

/** HTTP-FLV, also over a WebSocket. */
function playFlv(scheme) {
  const url = `${scheme}//${location.host}${path}.flv${location.search}`;
  const onError = (code) => (code === 403 ? refused() : scheme.startsWith("ws") ? failed(url) : isAbsent());
  const stop = (hasLibraries ? startMpegts : startOwnFlv)(url, onError);
  // An edge sends each picture at once. So the newest one is as far ahead as it has been lately.
  const leads = [];
  return {
    stop,
    delay() {
      const now = performance.now() / 1000;
      if (video.buffered.length) {
        leads.push(end() - now);
        leads.splice(0, leads.length - LEADS);
      }
      return Math.max(...leads) + now - video.currentTime;
    },
  };
}

/**
 * @param {string} url
 * @param {(code?: number) => void} onError
 * @returns {() => void} Stops the player.
 */
function startOwnFlv(url, onError) {
  const playing = new AbortController();
  const { signal } = playing;
  const onStatus = ({ code, level, description }) => {
    if (level === "error") {
      say(`${stream}: ${description}.`);
    }
    if (code === "NetStream.Play.NoSupportedTrackFound" && !hasAsked) {
      explain();
    }
  };
  import(`${root}selvage/client/flv.js`)
    .then((client) => client.playFlv(video, url, signal, onStatus))
    .then(() => signal.aborted || hasEnded(), (error) => signal.aborted || onError(error.status));
  return () => playing.abort();
}

/**
 * @param {string} url
 * @param {(code?: number) => void} onError
 * @returns {() => void} Stops the player.
 */
function startMpegts(url, onError) {
  const source = { type: "flv", isLive: true, url };
  if (missing.length === 1) {
    source[missing[0] === "audio" ? "hasAudio" : "hasVideo"] = false;
  }
  const flv = mpegts.createPlayer(source, {
    lazyLoad: false,
    // Otherwise pictures of a few bytes wait for others.
    enableStashBuffer: false,
    // Plays a little faster while it is behind, and skips what it missed in the background.
    liveSync: true,
    liveSyncMaxLatency: 0.8,
    liveSyncTargetLatency: 0.5,
    liveBufferLatencyChasing: true,
    liveBufferLatencyMaxLatency: 4,
    liveBufferLatencyMinRemain: 1,
  });
  let skip = 0;
  flv.on(mpegts.Events.ERROR, (_kind, detail, info) => {
    if (detail === mpegts.ErrorDetails.MEDIA_CODEC_UNSUPPORTED) {
      // Each frame of that codec has queued an error, and mpegts.js throws if it is destroyed before it has reported them all.
      skip ||= setTimeout(skipUnknownCodec);
    } else {
      onError(info?.code);
    }
  });
  flv.on(mpegts.Events.LOADING_COMPLETE, hasEnded);
  flv.attachMediaElement(video);
  flv.load();
  play();
  return () => {
    clearTimeout(skip);
    flv.destroy();
  };
}

/** Measurements of how far the newest picture is ahead: those of some seconds. */
const LEADS = 20;

function load(address) {
  return new Promise((resolve, reject) => {
    const script = document.createElement("script");
    Object.assign(script, { src: address, onload: resolve, onerror: reject });
    document.head.append(script);
  });
}

/** Seconds behind its aim from which HLS skips. If hls.js is much further behind, it does not catch up. */
const HLS_SKIP = 2.5;
/** A playlist that has ended counts as played when the position has not advanced for this long. */
const HLS_END_MS = 2000;
/** Seconds behind the live edge at which a ladder is played: a slower link must be noticed before the buffer is empty. */
const LADDER_DELAY = 4;
/** Seconds of a download from which it says something about the link. */
const SLOW_LOAD = 0.3;

/**
 * Shows a menu if there is a choice.
 * @param {string} id
 * @param {[number, string][]} entries
 * @param {(value: number) => void} [choose]
 */
function offer(id, entries, choose) {
  const menu = document.getElementById(id);
  menu.replaceChildren(...entries.map(([value, text]) => new Option(text, value)));
  menu.parentElement.hidden = entries.length < 2;
  menu.onchange = () => choose(Number(menu.value));
}

/** The entries of the quality menu, the best one first. */
function qualities(levels) {
  const side = ({ width, height }) => Math.min(width, height);
  const name = (level) => {
    const isUnique = side(level) && levels.filter((it) => side(it) === side(level)).length === 1;
    return isUnique ? `${side(level)}p` : `${Math.round(level.bitrate / 1000)} kbit/s`;
  };
  return levels.length < 2 ? [] : [[-1, "Auto"], ...levels.map((level, index) => [index, name(level)]).reverse()];
}

function playHls() {
  const url = `${location.origin}${path}/index.m3u8${location.search}`;
  let hls = null;
  let isStopped = false;
  let ending = 0;
  // hls.js does not always report the end: it can stall just before it, with nothing left to load.
  const watchEnd = () => {
    let position = NaN;
    ending ||= setInterval(() => {
      if (video.currentTime === position && (video.ended || !video.paused)) {
        hasEnded();
      }
      position = video.currentTime;
    }, HLS_END_MS);
  };
  const begin = () => {
    if (isStopped) {
      return;
    }
    hls = new Hls({
      lowLatencyMode: true,
      // While it is further behind than the playlist asks for, it plays faster.
      maxLiveSyncPlaybackRate: 1.25,
      // Otherwise a stall adds a second to the delay, until the page is loaded again.
      liveSyncOnStallIncrease: 0,
      // A worker would need a script that is not a file of this server.
      enableWorker: false,
    });
    hls.on(Hls.Events.MANIFEST_PARSED, () => {
      offer("quality", qualities(hls.levels), (level) => (hls.nextLevel = level));
      if (hls.levels.length > 1) {
        hls.targetLatency = LADDER_DELAY;
      }
    });
    // hls.js averages its measurements. After a fast link, that would take longer than the buffer lasts.
    hls.on(Hls.Events.FRAG_LOADED, (_event, { frag, part }) => {
      const { stats, duration } = part ?? frag;
      const seconds = (stats.loading.end - stats.loading.first) / 1000;
      if (hls.levels.length > 1 && seconds > Math.max(duration, SLOW_LOAD)) {
        hls.bandwidthEstimate = Math.min(hls.bandwidthEstimate, (8 * stats.loaded) / seconds);
      }
    });
    hls.on(Hls.Events.AUDIO_TRACKS_UPDATED, (_event, { audioTracks }) => {
      offer("language", audioTracks.map(({ name }, index) => [index, name]), (track) => (hls.audioTrack = track));
    });
    hls.on(Hls.Events.LEVEL_UPDATED, (_event, { details }) => {
      if (!details.live) {
        watchEnd();
      }
      const live = hls.liveSyncPosition;
      if (!video.paused && video.readyState > 1 && live - video.currentTime > HLS_SKIP) {
        video.currentTime = live;
      }
    });
    // hls.js does not reload a playlist that has ended. One that has ended before the first request is not played again.
    hls.on(Hls.Events.MEDIA_ENDED, hasEnded);
    hls.once(Hls.Events.LEVEL_LOADED, (_event, { details }) => {
      if (!details.live) {
        setTimeout(() => isStopped || hasEnded());
      }
    });
    hls.on(Hls.Events.ERROR, (_event, { fatal, response }) => {
      if (fatal) {
        response?.code === 403 ? refused() : isAbsent();
      }
    });
    hls.loadSource(url);
    hls.attachMedia(video);
    play();
  };
  const loaded = window.Hls ? Promise.resolve() : load(`${root}selvage/hls.js`);
  loaded.then(begin, () => !isStopped && again("This edge does not answer. Trying again."));
  return {
    stop() {
      isStopped = true;
      clearInterval(ending);
      hls?.destroy();
      offer("quality", []);
      offer("language", []);
    },
    delay() {
      // When the picture was published, if the clocks agree. Otherwise, how far it is behind the playlist.
      const published = hls?.playingDate;
      const passed = published ? (Date.now() - published) / 1000 : NaN;
      const behind = hls?.latency ?? NaN;
      return Math.abs(passed - behind) < 3 ? passed : behind;
    },
  };
}

/** The browser's own HLS player is started again if it has not advanced for this long. */
const STALL_MS = 15000;

/** HLS without hls.js. */
function playNativeHls() {
  const url = `${location.origin}${path}/index.m3u8${location.search}`;
  const playing = new AbortController();
  const { signal } = playing;
  let stall = 0;
  const watch = () => {
    clearTimeout(stall);
    stall = setTimeout(() => video.paused || failed(url), STALL_MS);
  };
  video.addEventListener("error", () => failed(url), { signal });
  video.addEventListener("ended", hasEnded, { signal });
  video.addEventListener("timeupdate", watch, { signal });
  video.src = url;
  play();
  return {
    stop() {
      playing.abort();
      clearTimeout(stall);
      video.removeAttribute("src");
      video.load();
    },
    // Only Safari tells when the stream began.
    delay: () => (Date.now() - video.getStartDate?.()) / 1000 - video.currentTime,
  };
}

const WAYS = {
  flv: () => playFlv(location.protocol),
  ws: () => playFlv(location.protocol.replace("http", "ws")),
  hls: hasLibraries ? playHls : playNativeHls,
};
if (!hasLibraries && !hasNativeHls) {
  // Links with #hls then play HTTP-FLV.
  delete WAYS.hls;
  choice.querySelector("[value=hls]").remove();
} else if (!hasLibraries) {
  choice.querySelector("[value=hls]").textContent = "HLS";
}

function start() {
  hasAsked = false;
  player = WAYS[choice.value]();
}

/** The end of what was received. */
function end() {
  const { buffered } = video;
  return buffered.length ? buffered.end(buffered.length - 1) : NaN;
}

function showFigures() {
  const figures = { delay: player?.delay(), buffer: end() - video.currentTime };
  for (const [id, seconds] of Object.entries(figures)) {
    const isKnown = Number.isFinite(seconds) && video.readyState > 1;
    document.getElementById(id).textContent = isKnown ? `${Math.max(0, seconds).toFixed(1)} s` : "–";
  }
}

/** Shows what is played, and how. Pages that embed this one have their own heading. */
function describe() {
  document.title = stream;
  document.querySelector("h1").textContent = stream;
  document.querySelector("header").hidden = parent !== window;
  document.querySelector("header a").href = `${root}${location.search}`;
  poster.hidden = false;
}

// A browser that does not start by itself needs its controls.
video.addEventListener("loadedmetadata", () => (poster.hidden = true));

video.addEventListener("playing", () => {
  say("");
  tell("plays");
  if (choice.value === "hls" && !hasAsked) {
    explain();
  }
});

if (!stream) {
  video.hidden = true;
  form.hidden = false;
  form.addEventListener("submit", (event) => {
    event.preventDefault();
    // People paste what publishers use: a name, a whole address, or both with a key.
    const given = new FormData(form).get("stream").trim().replace(/^\w+:\/\/[^/]*/, "");
    const [name, ...query] = given.split("?");
    const names = name.split("/").filter(Boolean).map((part) => encodeURIComponent(readable(part)));
    location.assign(`${root}${names.join("/")}${query.length ? `?${query.join("?")}` : ""}`);
  });
} else if (hasLibraries ? mpegts.isSupported() : window.MediaSource ?? window.ManagedMediaSource) {
  describe();
  // A link keeps the choice.
  // FLV has less delay, but one quality. The edge marks the page of a stream that a rule gives renditions.
  const usual = "adaptive" in document.body.dataset && "hls" in WAYS ? "hls" : "flv";
  choice.value = location.hash.slice(1) in WAYS ? location.hash.slice(1) : usual;
  choice.addEventListener("change", () => {
    history.replaceState(null, "", `#${choice.value}`);
    stop();
    say(`Waiting for ${stream}.`);
    start();
  });
  say(`Waiting for ${stream}.`);
  start();
  setInterval(showFigures, 500);
} else if (hasNativeHls) {
  // Safari on phones plays only HLS, by itself.
  describe();
  document.querySelector("header label").hidden = true;
  document.querySelector("dl").hidden = true;
  choice.value = "hls";
  const begin = () => {
    hasAsked = false;
    video.src = `${path}/index.m3u8${location.search}`;
    play();
  };
  video.addEventListener("error", () => {
    say(`Waiting for ${stream}: it is not published, or you may not watch it.`);
    tell("waits");
    explain();
    setTimeout(begin, RETRY_MS);
  });
  begin();
} else {
  say("This browser cannot play live streams from this server. Try another browser, or ffplay.");
}
