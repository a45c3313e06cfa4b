// Calls the admin API. The token travels in a header and never in a cookie, so other sites cannot make calls.

/** @typedef {Record<string, any>} Json An object of `api/v1/openapi.json`. */

const STORED = "selvage.token";

/** Who is logged in, and at which node. `view` is the path of the viewers' pages at this port, if it has them. */
export const login = { role: "", node: "", view: /** @type {string | null} */ (null) };

/** @type {Map<string, Json>} Answers that pages keep until the login ends. Some are secret. */
export const remembered = new Map();

/** @type {Set<string>} The tickets and previews that this page has obtained. */
const temporary = new Set();

/** The secrets in one revocation, whose body has at most 16 KiB. */
const REVOKED_AT_ONCE = 200;

export class ApiError extends Error {
  /**
   * @param {number} status 0 if the server does not answer.
   * @param {string} message
   * @param {string} [confirmHost] A host that the request may name if the operator confirms it.
   */
  constructor(status, message, confirmHost) {
    super(message);
    this.status = status;
    this.confirmHost = confirmHost;
  }
}

/** @param {string | null} token It is forgotten when the tab is closed. */
export function setToken(token) {
  remembered.clear();
  if (token) {
    sessionStorage.setItem(STORED, token);
  } else {
    sessionStorage.removeItem(STORED);
  }
}

export function hasToken() {
  return sessionStorage.getItem(STORED) !== null;
}

/**
 * @param {string} target
 * @param {RequestInit} options
 */
async function request(target, options) {
  const token = sessionStorage.getItem(STORED);
  /** @type {Record<string, string>} */
  const headers = token ? { authorization: `Bearer ${token}` } : {};
  const response = await fetch(`api/v1${target}`, { ...options, headers }).catch(() => {
    throw new ApiError(0, "The server does not answer.");
  });
  if (!response.ok) {
    const answer = await response.json().catch(() => null);
    throw new ApiError(response.status, answer?.error?.message ?? `The server answers with status ${response.status}.`, answer?.error?.confirm_host);
  }
  return response;
}

/**
 * @param {string} method
 * @param {string} target
 * @param {Json | Blob} [body]
 * @returns {Promise<Json>}
 */
export async function call(method, target, body) {
  return (await request(target, { method, body: body instanceof Blob ? body : body && JSON.stringify(body) })).json();
}

/**
 * Obtains a ticket or a preview that ends with the login.
 * @param {string} target
 * @returns {Promise<Json | null>} `null` for readers, and while the cluster has no majority.
 */
export async function issueTemporary(target) {
  const token = sessionStorage.getItem(STORED);
  const answer = login.role === "admin" ? await call("POST", target, {}).catch(() => null) : null;
  // After a logout, the secret is dropped unused.
  if (!answer || token !== sessionStorage.getItem(STORED)) {
    return null;
  }
  temporary.add(answer.ticket ?? answer.key);
  return answer;
}

/** Revokes all tickets and previews of this page. The requests outlive the page. A failed revocation is repeated by the next call. */
export async function revokeTemporary() {
  remembered.clear();
  const all = [...temporary];
  const batches = Array.from({ length: Math.ceil(all.length / REVOKED_AT_ONCE) }, () => all.splice(0, REVOKED_AT_ONCE));
  const revoke = async (/** @type {string[]} */ secrets) => {
    await request("/revocations", { method: "POST", body: JSON.stringify({ secrets }), keepalive: true });
    secrets.forEach((secret) => temporary.delete(secret));
  };
  await Promise.all(batches.map(revoke));
}

/** @param {string} target */
export function get(target) {
  return call("GET", target);
}

/**
 * @param {string} target
 * @returns {Promise<Json | null>} `null` if there is no such thing.
 */
export function find(target) {
  return get(target).catch((error) => (error.status === 404 ? null : Promise.reject(error)));
}

/**
 * Saves a response as a file. A link cannot send the token.
 * @param {string} target
 * @param {string} name
 */
export async function download(target, name) {
  const href = URL.createObjectURL(await (await request(target, {})).blob());
  Object.assign(document.createElement("a"), { href, download: name }).click();
  // Browsers read the file after the click has returned.
  setTimeout(() => URL.revokeObjectURL(href), 60000);
}

/**
 * Reads the server-sent events until the connection ends. `EventSource` cannot send the token.
 * @param {AbortSignal} signal
 * @param {(kind: string, data: Json) => void} handle
 */
export async function follow(signal, handle) {
  const { body } = await request("/events", { signal });
  const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
  let text = "";
  for (let read = await reader?.read(); read && !read.done; read = await reader?.read()) {
    const events = (text + read.value).split("\n\n");
    text = events.pop() ?? "";
    for (const event of events) {
      const [kind, data] = event.split("\n").map((line) => line.slice(line.indexOf(" ") + 1));
      handle(kind, JSON.parse(data));
    }
  }
}

/** @param {string} name A stream, as part of a path. */
export function pathOf(name) {
  return name.split("/").map(encodeURIComponent).join("/");
}
