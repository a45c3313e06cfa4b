// The chat and the polls of a channel. Readers poll a document that a cache can serve, and each write is one request.

import { StatusError } from "./status.js";
import { withToken } from "./token.js";

/**
 * One line of a chat. Show `name` and `text` only as text.
 * @typedef {object} ChatLine
 * @property {string} id
 * @property {string} writer Equal for all lines of one member or browser.
 * @property {string} name The name in the writer's token, or a nickname.
 * @property {string} text
 * @property {true} [is_verified] The writer has a token with `sub`, and has not chosen the name.
 * @property {true} [is_moderator]
 */

/**
 * The newest poll of a chat.
 * @typedef {object} ChatPoll
 * @property {string} id
 * @property {string} question
 * @property {string[]} options
 * @property {number[]} votes One number for each option.
 * @property {boolean} is_open
 */

/**
 * A chat as all its readers see it.
 * @typedef {object} ChatState
 * @property {boolean} is_open False while the channel has no broadcast or no chat, and after a refusal.
 * @property {true} [is_refused] The viewer may not watch the channel, for example because the token has expired.
 * @property {boolean} invited_only Writers need a link or a token.
 * @property {number} slow_seconds The pause that a writer must make between two lines.
 * @property {ChatLine[]} lines The newest 100 lines, the oldest first.
 * @property {ChatPoll | null} poll
 */

/**
 * What a chat knows about one writer.
 * @typedef {object} ChatProfile
 * @property {string} writer The value of `writer` in this writer's lines.
 * @property {string | null} name The verified name, if the writer has a token with `sub`.
 * @property {boolean} is_moderator
 * @property {string | null} refusal The code with which a line would be refused, such as `Chat.Banned`.
 * @property {{writer: string, name: string, is_banned: boolean}[]} blocked For moderators: who is muted or banned.
 */

/** @type {ChatState} */
const CLOSED = { is_open: false, invited_only: false, slow_seconds: 0, lines: [], poll: null };

/** The mean pauses between two requests. A cache keeps the document for a second, so a removed line is gone within two. */
const [OPEN_MS, CLOSED_MS, REFUSED_MS] = [700, 2000, 10_000];

/** After a write, a cache may have an older document for this long. */
const CACHED_MS = 1100;

const TIMEOUT_MS = 15_000;

/** How long a vote is repeated while the server is busy or away. */
const VOTE_MS = 60_000;

/** How often a viewer with credentials asks whether the channel allows a CDN by now. */
const NO_PASS_MS = 300_000;

const STORED = "selvage.chat.browser";

/** The secret that identifies this browser. Without storage, the secret lasts as long as the page. */
function browserSecret() {
  const fresh = Array.from(crypto.getRandomValues(new Uint32Array(4)), (it) => it.toString(16).padStart(8, "0")).join("");
  try {
    localStorage.setItem(STORED, localStorage.getItem(STORED) ?? fresh);
    return localStorage.getItem(STORED) ?? fresh;
  } catch {
    return fresh;
  }
}

/** @param {number} ms */
const jittered = (ms) => ms * (0.7 + 0.6 * Math.random());

/**
 * The chat and the polls of a channel. A refused request rejects with a `StatusError`. Its `code` is `Chat.` followed by `Invalid`,
 * `Closed`, `PollClosed`, `NotInvited`, `NotModerator`, `Muted`, `Banned`, `TooFast`, `Full`, `Refused` or `Unavailable`.
 */
export class Chat {
  #url;
  #options;
  #browser = "";
  #token = "";
  #state = CLOSED;
  #text = "";
  /** @type {Set<(state: ChatState) => void>} */
  #listeners = new Set();
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer;
  /** Numbers the reads, so that a late answer does not replace a newer one. */
  #round = 0;
  /** The URL at which a private audience reads through a CDN, and when to ask for the next one. @type {{url?: URL, renewAt: number}} */
  #pass = { renewAt: 0 };

  /**
   * @param {string | URL} page The URL of the viewers' page, such as `https://tv.example.com/live/choir`, with `?key=` or `?token=`
   *   if the viewer has one.
   * @param {object} [options]
   * @param {() => string | Promise<string>} [options.getToken] Called for the first token, and whenever the server refuses one.
   * @param {(url: string, init: RequestInit) => Promise<Response>} [options.fetch] Replaces the global `fetch`, and then also decides which
   *   requests a CDN answers.
   */
  constructor(page, options = {}) {
    this.#url = new URL(page);
    this.#url.pathname = this.#url.pathname.replace(/(\/[^/]+\/[^/]+)\/*$/, "/selvage/chat$1");
    this.#url.hash = "";
    this.#options = options;
  }

  /** The chat as it was last read. The value stays the same object until the chat changes. */
  get state() {
    return this.#state;
  }

  /**
   * Calls `listener` now and after each change. The chat is read only while it has a listener. Returns a function that unsubscribes.
   * @param {(state: ChatState) => void} listener
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    if (this.#listeners.size === 1) {
      this.#readAfter(0);
    }
    listener(this.#state);
    return () => {
      this.#listeners.delete(listener);
      this.#readAfter(OPEN_MS);
    };
  }

  /** Asks who this writer is. The chat must be open. */
  profile() {
    return this.#command({ do: "hello" });
  }

  /**
   * Adds a line of at most 300 characters. After `Chat.Unavailable`, the line may still appear.
   * @param {string} text
   * @param {string} [name] The nickname, for a writer without a token that has `sub`.
   */
  say(text, name = "") {
    return this.#command({ do: "say", text, name });
  }

  /**
   * Votes in the poll of `state`. Resolves to false if this member or browser has voted before; the first vote stays.
   * The vote is repeated for a minute while the server is busy or away, and never counts twice.
   * @param {number} option An index of the poll's `options`.
   * @returns {Promise<boolean>}
   */
  async vote(option) {
    const [poll, until] = [this.#state.poll?.id, Date.now() + VOTE_MS];
    for (let pause = 500, mayHaveCounted = false; ; pause = Math.min(2 * pause, 8000)) {
      try {
        return (await this.#post({ do: "vote", poll, option })).is_counted || mayHaveCounted;
      } catch (error) {
        const code = error instanceof StatusError ? error.code : "";
        if (!["Chat.TooFast", "Chat.Unavailable"].includes(code) || Date.now() > until) {
          throw error;
        }
        mayHaveCounted ||= code === "Chat.Unavailable";
        await new Promise((resolve) => setTimeout(resolve, jittered(pause)));
      }
    }
  }

  /** For moderators: removes a line. @param {string} line The line's `id`. */
  remove(line) {
    return this.#command({ do: "remove", line });
  }

  /** For moderators: removes a line, and mutes its writer for ten minutes. @param {string} line */
  mute(line) {
    return this.#command({ do: "mute", line });
  }

  /** For moderators: bans the writer of a line, and removes all lines of that writer. @param {string} line */
  ban(line) {
    return this.#command({ do: "ban", line });
  }

  /** For moderators: lifts a mute or a ban. @param {string} writer From `blocked` of the profile. */
  unblock(writer) {
    return this.#command({ do: "unblock", writer });
  }

  /** For moderators: sets the pause between two lines of a writer. @param {number} seconds From 0 to 600. */
  setSlowMode(seconds) {
    return this.#command({ do: "slow", seconds });
  }

  /**
   * For moderators: ends the open poll, and starts another.
   * @param {string} question
   * @param {string[]} options From two to eight texts.
   */
  startPoll(question, options) {
    return this.#command({ do: "start_poll", question, options });
  }

  /** For moderators: ends the open poll. Viewers still see the result. */
  endPoll() {
    return this.#command({ do: "end_poll" });
  }

  /** For moderators: ends the open poll, and hides the result. */
  hidePoll() {
    return this.#command({ do: "hide_poll" });
  }

  /**
   * @param {object} command
   * @returns {Promise<ChatProfile>}
   */
  async #command(command) {
    const { profile, document } = await this.#post(command);
    this.#readAfter(CACHED_MS);
    this.#show(JSON.stringify(document));
    return profile;
  }

  /** @param {object} command */
  async #post(command) {
    this.#browser ||= browserSecret();
    const { status, text } = await this.#request({ method: "POST", body: JSON.stringify({ ...command, browser: this.#browser }) });
    if (text.startsWith("{")) {
      const answer = JSON.parse(text);
      if (status === 200) {
        return answer;
      }
      throw new StatusError(answer);
    }
    const code = { 401: "Refused", 403: "Refused", 404: "Closed", 429: "TooFast" }[status] ?? "Unavailable";
    throw new StatusError({ code: `Chat.${code}`, description: text.trim().slice(0, 300) || "the server does not answer" });
  }

  /**
   * The status is 0 if no complete answer has come.
   * @param {RequestInit} init
   * @returns {Promise<{status: number, text: string}>}
   */
  async #request(init, target = this.#url, mayRenew = true) {
    const { getToken, fetch: send = fetch } = this.#options;
    const token = target === this.#pass.url ? "" : (this.#token ||= (await getToken?.()) ?? "");
    try {
      const url = token ? withToken(target, token) : target;
      const response = await send(url.href, { ...init, signal: AbortSignal.timeout(TIMEOUT_MS) });
      if (response.status !== 403 || !token || !mayRenew) {
        return { status: response.status, text: await response.text() };
      }
    } catch {
      return { status: 0, text: "" };
    }
    this.#token = "";
    return this.#request(init, target, false);
  }

  /** Reads the document, with the pass that the channel's status offers, if there is one. */
  async #fetchDocument() {
    const [, root, stream] = /^(.*)selvage\/chat\/(.*)$/.exec(this.#url.pathname) ?? [];
    const hasCredentials = this.#options.getToken || this.#url.search;
    if (hasCredentials && !this.#options.fetch && Date.now() >= this.#pass.renewAt) {
      const { status, text } = await this.#request({}, new URL(`${root}selvage/status/${stream}${this.#url.search}`, this.#url));
      const pass = status === 200 ? JSON.parse(text).pass : null;
      const pause = pass ? 1000 * pass.renew_seconds : status === 200 ? NO_PASS_MS : REFUSED_MS;
      this.#pass = { url: pass ? new URL(`${root}${pass.path}selvage/chat/${stream}`, this.#url) : undefined, renewAt: Date.now() + pause };
    }
    // A second in the browser's cache would add to the second in the CDN.
    const init = /** @type {const} */ ({ cache: "no-cache" });
    const answer = await this.#request(init, this.#pass.url);
    if (answer.status !== 403 || !this.#pass.url) {
      return answer;
    }
    this.#pass = { renewAt: Date.now() + REFUSED_MS };
    return this.#request(init);
  }

  /**
   * Replaces the planned read, and ignores the answer to a running one.
   * @param {number} ms
   */
  #readAfter(ms) {
    clearTimeout(this.#timer);
    const round = ++this.#round;
    if (this.#listeners.size > 0) {
      this.#timer = setTimeout(() => this.#read(round), ms);
    }
  }

  /** @param {number} round */
  async #read(round) {
    const isUnseen = globalThis.document?.hidden && this.#text !== "";
    const { status, text } = isUnseen ? { status: 0, text: "" } : await this.#fetchDocument().catch(() => ({ status: 0, text: "" }));
    if (round !== this.#round) {
      return;
    }
    const isRefused = [401, 403, 404].includes(status);
    this.#readAfter(jittered(isRefused ? REFUSED_MS : status === 200 && text.includes('"is_open":true') ? OPEN_MS : CLOSED_MS));
    if (isRefused || (status === 200 && text.startsWith("{"))) {
      this.#show(isRefused ? JSON.stringify(status === 404 ? CLOSED : { ...CLOSED, is_refused: true }) : text);
    }
  }

  /** @param {string} text A document. */
  #show(text) {
    if (text !== this.#text) {
      [this.#text, this.#state] = [text, JSON.parse(text)];
      [...this.#listeners].forEach((listener) => listener(this.#state));
    }
  }
}
