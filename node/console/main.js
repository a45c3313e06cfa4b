// Logs in, shows the page that the address names, and keeps it up to date.

import { ApiError, follow, get, hasToken, login, revokeTemporary, setToken } from "./api.js";
import { apps, object, objects } from "./apps.js";
import { channel } from "./channel.js";
import { channels } from "./channels.js";
import { showHelpFor } from "./help.js";
import { jobs } from "./jobs.js";
import { keys } from "./keys.js";
import { addSample, overview } from "./overview.js";
import { problems, verdict } from "./problems.js";
import { recording, recordings } from "./recordings.js";
import { clients, stream, streams } from "./streams.js";
import { changes, complain, h, nodes, show } from "./view.js";

/** @typedef {import("./view.js").Page} Page */
/** @typedef {(name: string) => Page | Promise<Page>} Make */

const REFRESH_MS = 2000;
const STALE_MS = 10000;

/** @type {Map<string, Make[]>} The list of each section, and the page of one item. */
const SECTIONS = new Map(
  Object.entries({
    channels: [channels, channel],
    overview: [overview],
    problems: [problems],
    streams: [streams, stream],
    clients: [clients],
    jobs: [jobs],
    keys: [keys],
    recordings: [recordings, recording],
    apps: [apps],
    objects: [objects, object],
  }),
);

const [main, nav, tabs, leave, state] = ["main", "#parts", "#cluster", "#leave", "#verdict"].map((it) => /** @type {HTMLElement} */ (document.querySelector(it)));

/** Ends the page that is shown. */
let shown = new AbortController();
/** Ends the login. */
let entered = new AbortController();

/**
 * Resolves after a while, or when an action has changed something. A hidden tab waits until it is shown.
 * @returns {Promise<void>}
 */
function pause() {
  return new Promise((resolve) => {
    const waiting = new AbortController();
    const end = () => {
      if (!document.hidden) {
        waiting.abort();
        resolve();
      }
    };
    setTimeout(end, REFRESH_MS);
    addEventListener("selvage:changed", end, { signal: waiting.signal });
    document.addEventListener("visibilitychange", end, { signal: waiting.signal });
  });
}

async function navigate() {
  shown.abort();
  const { signal } = (shown = new AbortController());
  const [, named = "", ...rest] = location.hash.split("/");
  const [section, name] = SECTIONS.has(named) ? [named, rest.join("/")] : ["channels", ""];
  const [list, item = list] = SECTIONS.get(section) ?? [];
  showHelpFor(section, name);
  tabs.hidden = section === "channels";
  nav.querySelectorAll("a").forEach((link, index) => (link.ariaCurrent = index === (tabs.hidden ? 0 : 1) ? "true" : null));
  for (const link of tabs.querySelectorAll("a")) {
    link.ariaCurrent = link.hash === `#/${section}` ? "page" : null;
  }
  complain();
  /** @type {Page | null} */
  let page = null;
  let [isShown, hasFailed] = [false, false];
  while (!signal.aborted) {
    const before = changes.count;
    let problem = null;
    try {
      page ??= await (name ? item : list)(decodeURIComponent(name));
      await page.refresh();
    } catch (error) {
      problem = error;
    }
    if (signal.aborted) {
      return;
    }
    if (problem instanceof ApiError && problem.status === 401) {
      return askForToken("The admin token is no longer valid.");
    }
    if (!isShown) {
      main.replaceChildren(...nodes(page?.nodes ?? []));
      scrollTo(0, 0);
      isShown = page !== null;
    }
    document.title = `${main.querySelector("h1")?.textContent ?? ""} · Selvage`;
    // The failure of an action stays until the next one.
    if (problem || hasFailed) {
      complain(problem instanceof Error ? problem.message : "");
    }
    hasFailed = problem !== null;
    if (before === changes.count) {
      await pause();
    }
  }
}

/** @type {ReturnType<typeof setTimeout> | undefined} Replaces the verdict if the server stops sending, so that an old one is never shown. */
let stale;

/**
 * @param {string} kind
 * @param {import("./api.js").Json} data
 */
function handleEvent(kind, data) {
  if (kind === "overview") {
    addSample(data);
    show(state, verdict(data.problems ?? null));
    clearTimeout(stale);
    stale = setTimeout(() => show(state, verdict(null)), STALE_MS);
  } else if (kind === "unavailable") {
    // An edge without origins still knows its own problems.
    get("/problems?limit=1").catch(() => null).then((summary) => show(state, verdict(summary)));
  }
}

/** @param {AbortSignal} signal */
async function collectSamples(signal) {
  while (!signal.aborted) {
    // A browser opens six connections to a port for all its tabs, so a hidden tab gives this one up.
    const following = new AbortController();
    const end = () => following.abort();
    document.addEventListener("visibilitychange", () => document.hidden && end(), { signal: following.signal });
    signal.addEventListener("abort", end, { signal: following.signal });
    // The page reports failures.
    await follow(following.signal, handleEvent).catch(() => {});
    end();
    show(state, verdict(null));
    await pause();
    // An edge that has restarted has another path for the player.
    login.view = await get("/role").then((it) => it.view, () => login.view);
  }
}

/** @param {string} [why] */
function askForToken(why) {
  shown.abort();
  entered.abort();
  setToken(null);
  login.role = "";
  nav.hidden = tabs.hidden = leave.hidden = state.hidden = true;
  showHelpFor("login");
  complain(why);
  const token = h("input", { type: "password", name: "token", required: "", autocomplete: "current-password" });
  const help = h("p", { class: "dim" }, "The server printed it at its first start. It is also in the file admin.token in the server's data folder, or in that of admin.token_file.");
  const form = h("form", { class: "card login" }, h("h1", {}, "Log in"), h("label", {}, "Admin token", token), help, h("button", { class: "primary" }, "Log in"));
  form.onsubmit = (event) => {
    event.preventDefault();
    setToken(token.value.trim());
    enter();
  };
  main.replaceChildren(form);
  document.title = "Log in · Selvage";
  token.focus();
}

async function enter() {
  try {
    Object.assign(login, await get("/role"));
  } catch (error) {
    const isRefused = error instanceof ApiError && error.status === 401;
    const why = error instanceof Error ? error.message : "";
    return askForToken(isRefused ? (hasToken() ? "This admin token is not valid." : "") : why);
  }
  [nav.hidden, state.hidden, leave.hidden] = [false, false, !hasToken()];
  entered.abort();
  entered = new AbortController();
  collectSamples(entered.signal);
  navigate();
}

leave.onclick = () => {
  // The revocation reads the admin token before the form removes it.
  const revoked = revokeTemporary();
  askForToken();
  revoked.catch(() => complain("The server has not confirmed the end of this login's previews and players. Log in and out again."));
};
// A page that is closed or reloaded forgets its secrets, and could not revoke them later.
addEventListener("pagehide", () => revokeTemporary().catch(() => {}));
addEventListener("hashchange", () => login.role && navigate());
enter();
