// Publishes a camera or the screen.

import { NetConnection, NetStream } from "./client/index.js";
import { root } from "./root.js";
import { publishByWhip } from "./whip.js";

const RETRY_MS = 1000;

const form = document.getElementById("publish");
const stop = document.getElementById("stop");
const preview = document.getElementById("preview");
const watch = document.getElementById("watch");
const status = document.querySelector("[role=status]");

/** What is published: its tracks, and the connection. */
let live = null;

function say(text) {
  status.textContent = text;
}

function end(text) {
  const ended = live;
  live = null;
  ended?.media.getTracks().forEach((track) => track.stop());
  ended?.connection?.close();
  ended?.whip.abort();
  preview.srcObject = null;
  preview.hidden = stop.hidden = watch.hidden = true;
  form.querySelector("button").hidden = false;
  say(text);
}

/** Publishes until it is ended, also after the connection was lost. */
async function publish(current, app, name) {
  const connection = (current.connection = new NetConnection());
  connection.addEventListener("close", () => {
    if (current === live && connection === current.connection) {
      say("The connection was lost. Connecting again.");
      setTimeout(() => current === live && publish(current, app, name), RETRY_MS);
    }
  });
  try {
    await connection.connect(`${location.origin.replace(/^http/, "ws")}${root}${app}`);
    const stream = new NetStream(connection);
    stream.attach(current.media);
    await stream.publish(name);
    if (current === live) {
      say("You are live.");
      watch.hidden = false;
    }
  } catch (error) {
    // Without a connection, the event above follows.
    if (current === live && (connection.connected || error.code === "NetConnection.Connect.Rejected")) {
      end(`Refused: ${error.message}`);
    }
  }
}

form.addEventListener("submit", async (event) => {
  event.preventDefault();
  const fields = new FormData(form);
  const names = String(fields.get("stream")).trim().replace(/^\w+:\/\/[^/]*/, "").split("/").filter(Boolean);
  if (names.length < 2) {
    return say("A stream has an application and a name, such as live/a.");
  }
  const devices = navigator.mediaDevices;
  if (!devices) {
    return say("Browsers give cameras only to pages with https, or on this machine.");
  }
  form.querySelector("button").hidden = true;
  say("Your browser asks whether this page may use it.");
  let media;
  try {
    media = fields.get("source") === "screen"
      ? await devices.getDisplayMedia({ video: true, audio: true })
      : await devices.getUserMedia({ video: { width: { ideal: 1280 }, height: { ideal: 720 } }, audio: true });
  } catch (error) {
    return end(`There is nothing to publish: ${error.message}`);
  }
  const current = (live = { media, connection: null, whip: new AbortController() });
  // The browser has a button of its own that ends it.
  media.getTracks().forEach((track) => track.addEventListener("ended", () => current === live && end("It has ended.")));
  preview.srcObject = media;
  preview.hidden = stop.hidden = false;
  const link = watch.querySelector("a");
  link.textContent = names.join("/");
  link.href = `${root}${names.map(encodeURIComponent).join("/")}`;
  say("Connecting.");
  const [app, ...rest] = names;
  const key = fields.get("key") ? `?${new URLSearchParams({ key: fields.get("key") })}` : "";
  const unsure = document.getElementById("unsure");
  unsure.hidden = !key;
  const refusal = await publishByWhip(media, `${link.href}/whip${key}`, current.whip.signal, (path) => {
    say(path === null ? "The connection was lost. Connecting again." : "You are live.");
    watch.hidden &&= path === null;
    // A key may have replaced the name that was entered.
    if (path) {
      [link.textContent, link.href, unsure.hidden] = [decodeURIComponent(path), root + path, true];
    }
  });
  if (current === live && refusal !== null) {
    end(`Refused: ${refusal}`);
  } else if (current === live) {
    publish(current, encodeURIComponent(app), rest.join("/") + key);
  }
});

stop.addEventListener("click", () => end("You are not live any more."));

form.querySelector("button").disabled = false;
