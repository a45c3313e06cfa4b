// Finds the URLs by which encoders, viewers and the console's own player reach the cluster.

import { get, login } from "./api.js";
import { copyable, h } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/**
 * @typedef {object} Site URLs without a final slash.
 * @property {string} web For viewers.
 * @property {string} rtmp
 * @property {string | null} rtmps
 * @property {string} encoder The best of `rtmp` and `rtmps`.
 * @property {string | null} srt
 * @property {boolean} isGuessed Whether `http.public_url` is missing.
 */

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
  /** @type {Json[]} */
  const edges = (await get("/nodes")).edges;
  const edge = edges.find((it) => it.name === login.node) ?? edges.find((it) => it.up) ?? {};
  const port = edge.rtmp_port ?? 1935;
  const web = (edge.public_url ?? guess(edge, port)).replace(/\/+$/, "");
  const host = new URL(web).hostname;
  const [rtmp, rtmps] = [`rtmp://${host}:${port}`, edge.rtmps_port ? `rtmps://${host}:${edge.rtmps_port}` : null];
  // Only a name can match the certificate.
  const encoder = (!IP_ADDRESS.test(host) && rtmps) || rtmp;
  return { web, rtmp, rtmps, encoder, srt: edge.srt_port ? `srt://${host}:${edge.srt_port}` : null, isGuessed: !edge.public_url };
}

/**
 * Where this browser gets the viewers' pages: at the console's own port, except at an origin. It changes when the edge restarts.
 * @param {Site} site
 */
export function playerRoot({ web }) {
  return (login.view ? new URL(login.view, location.href).href : (beside() ?? web)).replace(/\/+$/, "");
}

/**
 * Says how to correct the URLs, if they do not work from the internet.
 * @param {Site} site
 */
export function addressHint({ web, isGuessed }) {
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
