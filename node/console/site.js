// Finds the URLs by which encoders, viewers and the console's own player reach the cluster.

import { get, login } from "./api.js";
import { copyable, h } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/**
 * @typedef {object} Site URLs without a final slash.
 * @property {string} web For viewers.
 * @property {string} direct The same without a placeholder, for the console's own requests.
 * @property {string} rtmp For players, like `rtmps` and `srt`.
 * @property {string | null} rtmps
 * @property {string | null} srt
 * @property {{ rtmp: string, srt: string | null, whip: string | null }} encoders `rtmp` may be a URL for RTMPS.
 * @property {boolean} isGuessed Whether `http.public_url` is missing.
 */

/** The host `HOST` stands for an address that the edges do not know. */
const PLACEHOLDER = /^\w+:\/\/HOST([:/]|$)/;
const LOOPBACK = /^(127\.[\d.]+|\[::1\]|(.+\.)?localhost)$/;
const PRIVATE = /^((10|172\.(1[6-9]|2\d|3[01])|192\.168|169\.254|100\.(6[4-9]|[7-9]\d|1[01]\d|12[0-7]))\.[\d.]+$|\[f[cde])/;
const IP_ADDRESS = /^([\d.]+|\[.+\])$/;

/** The root of the viewers' pages, if the console is at a public port. */
function beside() {
  return location.pathname.endsWith("/selvage/admin/") ? new URL("../..", location.href).href : null;
}

/**
 * The viewers' URL of an edge without `http.public_url`.
 * @param {Json} edge
 * @param {number} port
 */
function guess(edge, port) {
  const reported = edge.address?.includes(":") ? `[${edge.address}]` : edge.address;
  // Through a forwarded port, the console's own host is the operator's machine.
  const isElsewhere = LOOPBACK.test(location.hostname) || edge.name !== login.node;
  if (reported && isElsewhere && !(beside() && LOOPBACK.test(reported))) {
    return `http://${reported}:${port}`;
  }
  return beside() ?? `http://${location.hostname}:${port}`;
}

/** @returns {Promise<Site>} */
export async function site() {
  const nodes = await get("/nodes");
  /** @type {[Json[], string[]]} */
  const [edges, configured] = [nodes.edges, nodes.publish_urls ?? []];
  const candidates = [...edges.filter((it) => it.name === login.node), ...edges.filter((it) => it.up)];
  // Workers and edges for encoders may not have the viewers' URL.
  const edge = candidates.find((it) => it.public_url) ?? candidates[0] ?? {};
  const port = edge.rtmp_port ?? 1935;
  const direct = (edge.public_url ?? guess(edge, port)).replace(/\/+$/, "");
  // Edges with `publish.urls` are not reached at their own addresses, which may be those of pods.
  const web = configured.length > 0 ? (edge.public_url ?? beside() ?? `http://HOST:${port}`).replace(/\/+$/, "") : direct;
  const host = PLACEHOLDER.test(web) ? "HOST" : new URL(web).hostname;
  const find = (/** @type {string} */ start) => configured.find((it) => it.startsWith(start)) ?? null;
  // If encoders use the viewers' host, `publish.urls` has the public ports of that host.
  const at = (/** @type {string} */ scheme, /** @type {number | null} */ own) => find(`${scheme}://${host}:`) ?? (own ? `${scheme}://${host}:${own}` : null);
  const [rtmp, rtmps, srt] = [at("rtmp", port) ?? "", at("rtmps", edge.rtmps_port), at("srt", edge.srt_port)];
  const server = find("rtmp");
  // Only a name can match the certificate.
  const encoders = server ? { rtmp: server, srt: find("srt"), whip: find("http") } : { rtmp: (!IP_ADDRESS.test(host) && rtmps) || rtmp, srt, whip: web };
  return { web, direct, rtmp, rtmps, srt, encoders, isGuessed: !edge.public_url };
}

/**
 * Where this browser gets the viewers' pages: at the console's own port, except at an origin. It changes when the edge restarts.
 * @param {Site} site
 */
export function playerRoot({ direct }) {
  return (login.view ? new URL(login.view, location.href).href : (beside() ?? direct)).replace(/\/+$/, "");
}

/**
 * Says how to correct the URLs, if they do not work from the internet.
 * @param {Site} site
 */
export function addressHint({ web, encoders, isGuessed }) {
  const unknown = [
    [encoders.rtmp, "encoders", "publish.urls", "edge.encoders.host"],
    [web, "viewers", "http.public_url", "edge.config.http.public_url"],
  ].filter(([url]) => PLACEHOLDER.test(url));
  if (unknown.length > 0) {
    const advice = unknown.flatMap(([, who, key, value]) => [`The host name for ${who} (HOST) is not known. Set `, h("code", {}, key), "; in the Helm chart, ", h("code", {}, value), ". "]);
    return h("p", { class: "hint" }, ...advice);
  }
  const host = new URL(web).hostname;
  const where = LOOPBACK.test(host) ? "on the server itself" : PRIVATE.test(host) && "within the server's own network";
  const remedy = ["start the server with ", h("code", {}, "--domain NAME"), ", or set ", h("code", {}, "http.public_url"), "."];
  return isGuessed && where && h("p", { class: "hint" }, `${host} works only ${where}. For URLs that work from anywhere, `, ...remedy);
}

/**
 * HTML to copy that embeds a page, as wide as its container. Only its beginning is shown.
 * @param {string} url
 */
export function embedCode(url) {
  const style = "display:block;width:100%;aspect-ratio:16/9;border:0";
  const element = copyable(`<iframe src="${url}" title="Live video" style="${style}" allow="autoplay; fullscreen"></iframe>`, "embed code");
  element.classList.add("clipped");
  return element;
}

/**
 * The URL with which an SRT encoder publishes without sending its key in clear.
 * @param {string} server
 * @param {string} beforeKey The stream ID up to the key, such as `live/`.
 * @param {Json} [srt] From the answer that has issued the key. Without it, the URL has placeholders.
 */
export function srtUrl(server, beforeKey, srt) {
  return `${server}?streamid=publish:${beforeKey}${srt?.key ?? "SRT_KEY"}&passphrase=${srt?.passphrase ?? "PASSPHRASE"}`;
}
