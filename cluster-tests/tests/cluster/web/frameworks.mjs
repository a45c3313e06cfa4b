// Shows a shared object with React and with Svelte: node --conditions=browser frameworks.mjs LIBRARY EDGE
//
// It runs in a folder whose node_modules has both, and happy-dom for the document.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { setTimeout as pause } from "node:timers/promises";

import { Window } from "happy-dom";

const [library, edge] = process.argv.slice(2);
const window = new Window();
for (const name of ["document", "navigator", "Node", "Element", "Text", "Comment", "HTMLMediaElement"]) {
  Object.defineProperty(globalThis, name, { value: window[name], configurable: true });
}
globalThis.window = window;
// React reports a snapshot that is not stable on the console.
console.error = (...words) => assert.fail(words.join(" "));

const { MultiConnection, SharedObject } = await import(library);
const { StrictMode, createElement, useEffect, useState, useSyncExternalStore } = await import("react");
const { createRoot } = await import("react-dom/client");
const { mount, unmount } = await import("svelte");
const { compile } = await import("svelte/compiler");

const [connection, other] = [new MultiConnection(), new MultiConnection()];

function Likes() {
  const [room] = useState(() => SharedObject.getRemote("room"));
  useEffect(() => {
    room.connect(connection);
    return () => room.close();
  }, [room]);
  const { likes = 0 } = useSyncExternalStore(room.subscribe, room.getSnapshot);
  const presence = useSyncExternalStore(room.subscribe, () => room.presence);
  return createElement("button", { onClick: () => room.increment("likes") }, `${likes} likes, ${presence.length} here;`);
}

const SVELTE = `<script>
  import { derived } from "svelte/store";
  let { room } = $props();
  const presence = derived(room, () => room.presence);
</script>
<button onclick={() => room.increment("likes")}>{$room.likes ?? 0} likes, {$presence.length} here;</button>`;
const compiled = new URL("likes.mjs", import.meta.url);
writeFileSync(compiled, compile(SVELTE, {}).js.code);

const [react, svelte] = [0, 1].map(() => document.body.appendChild(document.createElement("div")));
const shows = async (text) => {
  for (const began = Date.now(); document.body.textContent !== text; await pause(10)) {
    assert.ok(Date.now() - began < 60_000, `not "${text}" but "${document.body.textContent}"`);
  }
};

// The components connect their objects while the connection is still opening.
const opened = connection.connect(`ws://${edge}/chat`);
const root = createRoot(react);
root.render(createElement(StrictMode, null, createElement(Likes), createElement(Likes)));
const store = SharedObject.getRemote("room");
const component = mount((await import(compiled)).default, { target: svelte, props: { room: store } });
const theirs = SharedObject.getRemote("room");
await Promise.all([opened, store.connect(connection), other.connect(`ws://${edge}/chat`), theirs.connect(other)]);
await shows("0 likes, 0 here;".repeat(3));
document.querySelectorAll("button").forEach((button) => button.click());
await theirs.setPresence("bob");
await shows("3 likes, 1 here;".repeat(3));
root.unmount();
await theirs.increment("likes");
theirs.close();
await shows("4 likes, 0 here;");
await unmount(component);
process.exit(0);
