// The page of issued keys.

import { call, get, login, pathOf } from "./api.js";
import { addressHint, site, srtUrl } from "./site.js";
import { action, attempt, card, copyable, date, facts, h, link, row, show, table } from "./view.js";

/** @typedef {import("./api.js").Json} Json */

/**
 * The secret of a key, and how it is used.
 * @param {Json} key
 * @param {Json} issued
 */
async function welcome(key, { key: secret, srt }) {
  const urls = await site();
  const stream = key.as ?? (key.on?.includes("/") && !key.on.includes("*") ? key.on : `${key.on?.split("/")[0] ?? "live"}/NAME`);
  const [app, ...rest] = stream.split("/");
  const mayPublish = key.may.includes("publish");
  const uses = facts([
    ["OBS server", mayPublish && copyable(`${urls.encoders.rtmp}/${encodeURIComponent(app)}`)],
    ["Stream key", mayPublish && copyable(key.as ? secret : `${rest.join("/")}?key=${secret}`)],
    ["Or by SRT", mayPublish && srt && urls.encoders.srt && copyable(srtUrl(urls.encoders.srt, key.as ? `${app}/` : `${stream}?key=`, srt))],
    ["Key", !mayPublish && copyable(secret)],
    ["Watch", copyable(`${urls.web}/${pathOf(stream)}${mayPublish ? "" : `?key=${secret}`}`)],
  ]);
  return h("section", { class: "card secret" }, h("h2", {}, `Key ${key.name}`), h("p", {}, "Copy it now: it is not shown again."), uses, addressHint(urls));
}

/** @param {(key: Json) => Promise<void>} issue */
function form(issue) {
  const name = h("input", { name: "name", required: "", placeholder: "amy", autocomplete: "off" });
  const stream = h("input", { name: "stream", placeholder: "live/amy", autocomplete: "off" });
  const uses = [["publish", "publish"], ["play", "watch (keeps others out)"], ["read,write", "use shared objects (keeps others out)"]];
  const may = h("select", { name: "may" }, ...uses.map(([value, text]) => h("option", { value }, text)));
  const labels = [h("label", {}, "Name", name), h("label", {}, "Allows to", may), h("label", {}, "Stream or object (empty: all)", stream)];
  const element = h("form", { class: "row" }, ...labels, h("button", { class: "primary" }, "Create key"));
  element.onsubmit = (event) => {
    event.preventDefault();
    const path = stream.value.trim();
    // A key for one stream takes the place of its name, so it is all that OBS needs.
    const field = may.value === "publish" && path.includes("/") && !path.includes("*") ? "as" : "on";
    attempt(() => issue({ name: name.value.trim(), may: may.value.split(","), [field]: path || undefined }).then(() => element.reset()));
  };
  return element;
}

/** @returns {import("./view.js").Page} */
export function keys() {
  const [secret, list] = [h("div"), h("div")];
  /** @type {(key: Json, target: string, body: Json) => Promise<void>} */
  const reveal = async (key, target, body) => {
    const answer = await call("POST", target, body);
    // The secret must appear even if the addresses cannot be found.
    secret.replaceChildren(await welcome(key, answer).catch(() => card(`Key ${key.name}`, copyable(answer.key))));
    secret.scrollIntoView({ block: "nearest" });
  };
  const cells = (/** @type {Json} */ key) => {
    const target = `/keys/${encodeURIComponent(key.name)}`;
    return [
      key.name,
      key.may.join(", "),
      key.as ? link("streams", key.as) : (key.on ?? "all"),
      key.until === null ? "never" : date(key.until),
      row(
        action("Replace", () => reveal(key, `${target}/rotate`, {}), `Replace the secret of ${key.name}? The old one stops working.`),
        action("Revoke", () => call("DELETE", target), `Revoke ${key.name}, and disconnect its users?`),
      ),
    ];
  };
  const closedCells = (/** @type {Json} */ path) => {
    const target = `/closed-paths${path.on ? `?on=${encodeURIComponent(path.on)}` : ""}`;
    const question = `Let clients without a key ${path.may.join(" and ")} at ${path.on ?? "all paths"}?`;
    return [path.on ?? "all", path.may.join(", "), action("Open", () => call("DELETE", target), question)];
  };
  const refresh = async () => {
    const { keys: all, closed = [] } = await get("/keys");
    const empty = "There are no keys. An encoder needs one to publish: create it above.";
    const paths = closed.length > 0 && table(["Closed by keys", "Needs a key to", ""], closed.map(closedCells));
    show(list, table(["Name", "Allows", "Streams", "Expires", ""], all.map(cells), empty), paths);
  };
  const creating = login.role === "admin" && card("New key", form((key) => reveal(key, "/keys", key)));
  return { nodes: [h("h1", {}, "Keys"), creating, secret, card("", list)], refresh };
}
