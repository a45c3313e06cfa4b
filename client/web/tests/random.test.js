// Clients open, share, close and abandon objects, with all operations, while edges and the majority fail.
// SELVAGE_SEEDS=FROM..TO runs other seeds.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Reader } from "../src/amf.js";
import { copyOf } from "../src/events.js";
import { MultiConnection, SharedObject } from "../src/index.js";
import { Cluster } from "./model.js";
import { watch } from "./sockets.js";

const HOSTS = ["a.invalid", "b.invalid", "c.invalid"];
const OBJECTS = ["one", "two"];
const STEPS = 400;

/** The generator mulberry32. */
function generator(seed) {
  return () => {
    seed = (seed + 0x6d2b79f5) | 0;
    let mixed = Math.imul(seed ^ (seed >>> 15), 1 | seed);
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed;
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 2 ** 32;
  };
}

async function run(t, seed) {
  const random = generator(seed);
  const pick = (list) => list[Math.floor(random() * list.length)];
  const cluster = new Cluster(t, random);
  const clients = [true, true, false].map((awaitOutcomes) => ({ connection: new MultiConnection({ awaitOutcomes }), handles: [], states: new Map() }));
  const [requests, everyHandle] = [[], []];
  const open = (client, name) => {
    const handle = { name, object: SharedObject.getRemote(name), heard: [], isOpen: true };
    handle.object.on("note", (value) => handle.heard.push(value));
    handle.object.addEventListener("missed", () => (handle.hasMissed = true));
    requests.push({ kind: "connect", watched: watch(handle.object.connect(client.connection)) });
    [client.handles, everyHandle].forEach((list) => list.push(handle));
  };
  for (const client of clients) {
    client.connection.connect(HOSTS.map((host) => `ws://${host}/app`));
  }
  await cluster.pass(2000);

  for (let step = 0; step < STEPS; step++) {
    const client = pick(clients);
    const handle = pick(client.handles.filter(({ isOpen }) => isOpen));
    const ask = (kind, promise) => requests.push({ kind, step, client, name: handle.name, watched: watch(promise) });
    const actions = [
      () => open(client, pick(OBJECTS)),
      () => {
        ask("emit", handle.object.emit("note", step));
        handle.object.close();
        handle.isOpen = false;
        if (!client.handles.some(({ name, isOpen }) => isOpen && name === handle.name)) {
          client.states.delete(handle.name);
        }
      },
      () => ask("set", handle.object.set(pick(["x", "y"]), pick([step, null]))),
      () => handle.object.setProperty(pick(["x", "y"]), step),
      () => ask("update", handle.object.update("update", (count = 0) => count + 1)),
      () => Array.from({ length: pick([1, 1, 80]) }, () => ask("increment", handle.object.increment("increment"))),
      () => ask("append", handle.object.append("list", step)),
      () => Array.from({ length: pick([1, 1, 1, 80]) }, (_, at) => handle.object.send("note", step + (at + 1) / 100)),
      () => ask("emit", handle.object.emit("note", step)),
      () => {
        const state = pick([step, step, null]);
        ask("presence", handle.object.setPresence(state));
        client.states.set(handle.name, state);
      },
    ];
    (handle ? pick(actions) : actions[0])();
    if (random() < 0.08) {
      cluster.faults.set(pick(HOSTS), pick(["dead", "frozen", undefined, undefined]));
    }
    cluster.hasMajority = random() < (cluster.hasMajority ? 0.98 : 0.1);
    await cluster.pass(pick([0, 0, 50, 200, 1000]));
  }
  cluster.faults.clear();
  cluster.hasMajority = true;
  await cluster.pass(60_000);

  assert.deepEqual(requests.filter(({ watched }) => watched.outcome === "pending").map(({ kind, step }) => `${kind} ${step}`), []);
  const isUnknown = ({ watched }) => watched.outcome === "SharedObject.Undecided";
  const isApplied = ({ watched }) => typeof watched.outcome === "object";
  assert.ok(!requests.some((request) => request.client?.connection.awaitOutcomes && request.kind !== "presence" && isUnknown(request)));
  for (const [name, { slots, messages }] of cluster.objects) {
    const stored = [...slots].filter(([slot, { data }]) => data && !slot.includes(":"));
    const data = Object.fromEntries(stored.map(([slot, it]) => [slot, copyOf(it.data)]));
    const of = (kind) => requests.filter((request) => request.kind === kind && request.name === name);
    for (const kind of ["update", "increment"]) {
      const [count, applied] = [data[kind] ?? 0, of(kind).filter(isApplied)];
      assert.ok(applied.length <= count && count <= applied.length + of(kind).filter(isUnknown).length, `${kind}: ${count}`);
      assert.equal(new Set(applied.map(({ watched }) => watched.outcome.value)).size, applied.length);
    }
    const notes = messages.map(({ value }) => new Reader(value).values()[1]);
    for (const [kind, list] of Object.entries({ append: data.list ?? [], emit: notes })) {
      assert.equal(new Set(list).size, list.length, `${kind} was applied twice`);
      assert.ok(of(kind).every((request) => isUnknown(request) || isApplied(request) === list.includes(request.step)), kind);
    }
    const present = clients.flatMap(({ states }) => states.get(name) ?? []).sort();
    for (const { object, heard, isOpen, hasMissed } of everyHandle.filter((handle) => handle.name === name)) {
      const from = heard.length > 0 ? notes.indexOf(heard[0]) : notes.length;
      assert.deepEqual(heard, hasMissed ? notes.filter((note) => heard.includes(note)) : notes.slice(from, isOpen ? undefined : from + heard.length));
      if (isOpen) {
        assert.deepEqual([{ ...object.data }, object.presence.map(({ state }) => state).sort()], [data, present]);
      }
    }
  }
  assert.ok(everyHandle.filter(({ hasMissed }) => hasMissed).length < everyHandle.length / 2);
  clients.forEach(({ connection }) => connection.close());
  await cluster.pass(20_000);
  assert.equal(cluster.clock.timers, 0);
}

const [from, to] = (process.env.SELVAGE_SEEDS ?? "0..3").split("..").map(Number);
for (let seed = from; seed < to; seed++) {
  test(`every promise settles, nothing is lost or doubled, and all clients converge with the seed ${seed}`, (t) => run(t, seed));
}
