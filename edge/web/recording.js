// Plays the recording that the page's address names: the session in its query, or else the newest one.

import { root } from "./root.js";

/** @typedef {{id: number, publishes?: number[], title?: string | null, hidden?: boolean, began: number, seconds: number}} Session */

const video = /** @type {HTMLVideoElement} */ (document.querySelector("video"));
const choice = /** @type {HTMLSelectElement} */ (document.querySelector("select"));
const download = /** @type {HTMLAnchorElement} */ (document.getElementById("download"));
const [header, title, status, poster] = ["header", "h1", "[role=status]", "#poster"].map(
  (it) => /** @type {HTMLElement} */ (document.querySelector(it)),
);

const path = location.pathname.replace(/\/+$/, "");
/** Keys and tokens, as they were written. */
const access = location.search.slice(1).split("&").filter((it) => it && !it.startsWith("publish="));

/** @type {{destroy: () => void} | null} */
let hls = null;

/** @param {string} text Shown instead of the video. */
function say(text) {
  status.textContent = text;
  poster.hidden = text === "";
}

/** @param {string[]} more */
function query(...more) {
  return `?${[...access, `publish=${choice.value}`, ...more].join("&")}`;
}

function play() {
  hls?.destroy();
  hls = null;
  history.replaceState(null, "", query());
  download.href = `${path}.mp4${query("download")}`;
  video.onerror = playHls;
  video.src = `${path}.mp4${query()}`;
  begin();
}

/** A browser may refuse to start with sound. Its controls are there then. */
function begin() {
  video.play().catch(() => {});
}

/** A publish whose picture size or codec changes is not one MP4 file, but it is one playlist. */
async function playHls() {
  const url = `${path}/index.m3u8${query()}`;
  const fail = () => say("This browser cannot play the recording. Download it instead.");
  video.onerror = fail;
  if (video.canPlayType("application/vnd.apple.mpegurl")) {
    video.src = url;
    return begin();
  }
  await new Promise((resolve) => {
    document.head.append(Object.assign(document.createElement("script"), { src: `${root}selvage/hls.js`, onload: resolve, onerror: resolve }));
  });
  const Hls = Reflect.get(window, "Hls");
  if (!Hls) {
    return fail();
  }
  const player = (hls = new Hls({ enableWorker: false }));
  player.on(Hls.Events.ERROR, (/** @type {string} */ _, /** @type {{fatal: boolean}} */ { fatal }) => fatal && fail());
  player.loadSource(url);
  player.attachMedia(video);
  begin();
}

/** @param {Session} session */
function option({ id, title: name, hidden, began, seconds }) {
  const day = new Date(began * 1000).toLocaleString(undefined, { dateStyle: "full", timeStyle: "short" });
  const length = seconds < 120 ? `${seconds} s` : `${Math.round(seconds / 60)} min`;
  // The isolates keep a title in another writing direction from reordering the date.
  return new Option(`${name ? `\u2068${name}\u2069, ` : ""}${day} (${length}${hidden ? ", hidden" : ""})`, String(id));
}

async function load() {
  const answer = await fetch(`${path}/sessions.json?${access.join("&")}`).catch(() => null);
  if (!answer?.ok) {
    const reasons = new Map([
      [403, "You may not watch this recording. A link with a valid key or token is needed."],
      [404, "Nothing is recorded here."],
    ]);
    return say(reasons.get(answer?.status ?? 0) ?? "The recording is not available now. Try again later.");
  }
  /** @type {{stream: string, sessions: Session[]}} */
  const { stream, sessions } = await answer.json();
  document.title = title.textContent = stream;
  header.hidden = parent !== window;
  choice.append(...sessions.reverse().map(option));
  const wanted = new URLSearchParams(location.search).get("publish");
  if (wanted !== null) {
    // Each publish of a session names it.
    choice.value = String(sessions.find((it) => (it.publishes ?? [it.id]).map(String).includes(wanted))?.id ?? "");
  }
  choice.onchange = play;
  video.onloadedmetadata = () => say("");
  if (choice.value === "") {
    return say("This session is no longer there.");
  }
  play();
}

load();
