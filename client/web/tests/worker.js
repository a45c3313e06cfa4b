// One client of the room workload in `cluster-tests`: node worker.js NAME URL...
//
// It reads commands and writes reports, one JSON object a line. A command has `id`, `op` and `handle`, does not wait for earlier
// ones, and gets one report with `ok` or `error`. Each open handle also reports `heard` and `missed`.

import { createInterface } from "node:readline";

import { MultiConnection, SharedObject } from "../src/index.js";

const [name, ...urls] = process.argv.slice(2);
const say = (report) => console.log(JSON.stringify(report));

const connection = new MultiConnection({ awaitOutcomes: true });
const handles = new Map();

const operations = {
  open(_, { handle, object, persistent }) {
    const opened = SharedObject.getRemote(object, undefined, persistent);
    handles.set(handle, opened);
    opened.on("note", (heard) => handles.get(handle) === opened && say({ handle, heard }));
    opened.addEventListener("missed", () => handles.get(handle) === opened && say({ handle, missed: true }));
    return opened.connect(connection);
  },
  close: (object) => object.close(),
  abandon: (_, { handle }) => void handles.delete(handle),
  set: (object, { slot, value }) => object.set(slot, value),
  update: (object, { slot }) => object.update(slot, (count = 0) => count + 1),
  increment: (object, { slot, by }) => object.increment(slot, by),
  append: (object, { slot, value, max }) => object.append(slot, value, { max }),
  send: (object, { value }) => object.emit("note", value),
  presence: (object, { value }) => object.setPresence(value),
  state: ({ version, data, presence }) => ({ version, data, presence: presence.map(({ state }) => state) }),
  quit: () => connection.close(),
};

await connection.connect(urls, name);
say({ ready: true });
for await (const line of createInterface({ input: process.stdin })) {
  const command = JSON.parse(line);
  const { id, op, handle } = command;
  (async () => operations[op](handles.get(handle), command))().then(
    (ok = null) => say({ id, ok }),
    (error) => say({ id, error: error.code === "SharedObject.Conflict" ? "reject" : (error.code ?? String(error)) }),
  );
}
connection.close();
