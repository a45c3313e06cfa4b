// Programs that use the JavaScript client with real servers: node rooms.mjs LIBRARY SCENARIO EDGE...
//
// A program prints `freeze N` or `kill N` to ask for the failure of an edge, and goes on when it has read a line.

import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { createInterface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";

const [library, scenario, ...edges] = process.argv.slice(2);
const { MultiConnection, NetConnection, SharedObject } = await import(library);
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const urlsOf = (path) => edges.map((edge) => `ws://${edge}/${path}`);
const range = (count) => Array.from({ length: count }, (_, at) => at);

async function until(holds) {
  for (const began = Date.now(); !holds(); await pause(10)) {
    assert.ok(Date.now() - began < 60_000, `waited in vain until ${holds}`);
  }
}

/** Lets the edge in use fail. */
async function fail(how, connection) {
  console.log(how, edges.indexOf(new URL(connection.uri).host));
  await lines.next();
}

/** Connects the object `room`. `heard` has its messages, and `missed` its reports of gaps. */
async function join(connection, target, ...args) {
  await connection.connect(target, ...args);
  const [room, heard, missed] = [SharedObject.getRemote("room"), [], []];
  room.client.note = (value) => heard.push(value);
  room.addEventListener("missed", ({ info }) => missed.push(info.description));
  await room.connect(connection);
  return { connection, room, heard, missed };
}

/** A MultiConnection, and a NetConnection at the edge that it does not use. */
async function joinTwo() {
  const amy = await join(new MultiConnection(), urlsOf("chat"));
  return [amy, await join(new NetConnection(), urlsOf("chat").find((url) => url !== amy.connection.uri))];
}

/** Updates, refused writes and messages, across the loss of an edge. */
async function useReleased(amy, bob) {
  await Promise.all([amy, bob].flatMap(({ room }) => range(10).map(() => room.update("clicks", (count = 0) => count + 1))));
  for (const [at, { room }] of [amy, bob].entries()) {
    const refused = new Promise((resolve) => room.addEventListener("netStatus", ({ info }) => info.level === "error" && resolve(info.code)));
    room.setProperty("large", "x".repeat(70_000));
    room.setProperty(`own${at}`, [at]);
    assert.equal(await refused, "SharedObject.NoWriteAccess");
  }
  range(10).forEach((number) => amy.room.send("note", number));
  await fail("kill", amy.connection);
  range(10).forEach((number) => amy.room.send("note", 10 + number));
  assert.equal(await amy.room.update("clicks", (count) => count + 1), 21);
  await until(() => bob.heard.length >= 20 && amy.heard.length >= 20 && bob.room.data.clicks === 21);
  for (const { room, heard } of [amy, bob]) {
    assert.deepEqual([{ ...room.data }, heard], [{ clicks: 21, own0: [0], own1: [1] }, range(20)]);
  }
}

const scenarios = {
  /** For the client or the server of the previous release. */
  async released() {
    const [amy, bob] = await joinTwo();
    if (process.env.CURRENT_LIBRARY) {
      // Slots of present clients must not confuse it.
      const current = await import(process.env.CURRENT_LIBRARY);
      const [connection, room] = [new current.NetConnection(), current.SharedObject.getRemote("room")];
      await Promise.all([connection.connect(urlsOf("chat")[0]), room.connect(connection), room.setPresence("here")]);
      await room.increment("likes", 2);
      await until(() => amy.room.data.likes === 2 && bob.room.data.likes === 2);
      await Promise.all([room.set("likes", null), room.setPresence(null)]);
      connection.close();
    }
    await useReleased(amy, bob);
  },

  async frozen() {
    const [amy, bob] = await joinTwo();
    await amy.room.setPresence("amy");
    await until(() => bob.room.presence.length === 1);
    const changes = [];
    bob.room.addEventListener("presence", (event) => changes.push(event));
    const counts = [];
    for (const number of range(100)) {
      if (number === 20) {
        await fail("freeze", amy.connection);
      }
      counts.push(amy.room.increment("likes"), bob.room.increment("likes"));
      await bob.room.emit("note", number);
    }
    assert.deepEqual((await Promise.all(counts)).sort((one, other) => one - other), range(201).slice(1));
    await until(() => amy.heard.length >= 100);
    assert.deepEqual([amy.heard, amy.missed, amy.room.data.likes, changes], [range(100), [], 200, []]);
    await Promise.all(range(5).map((number) => amy.room.append("list", number, { max: 3 })));
    assert.deepEqual([amy.room.data.list, amy.room.presence.map(({ isSelf }) => isSelf)], [[2, 3, 4], [true]]);
    await assert.rejects(amy.room.increment("list"), { code: "SharedObject.WrongType" });
    amy.connection.close();
    await until(() => bob.room.presence.length === 0);
  },

  /** The script of `single` disconnects the earlier client of a name. */
  async dismissed() {
    const [first, second] = [new MultiConnection(), new MultiConnection()];
    await first.connect(urlsOf("single"), "amy");
    const closed = new Promise((resolve) => first.addEventListener("close", resolve));
    await second.connect(urlsOf("single"), "amy");
    await closed;
    await assert.rejects(first.call("connects"));
    await assert.rejects(first.connect(urlsOf("single"), "mallory"), /not on the list/);
    assert.equal(await second.call("connects"), 2);
  },

  /** Reading needs a token that is signed with SECRET. */
  async tokens() {
    let count = 0;
    const getToken = async () => {
      // An edge ends the connection a minute after `exp`: for the first token, in six seconds.
      const exp = Math.ceil(Date.now() / 1000) + (++count === 1 ? -54 : 600);
      const parts = [{ alg: "HS256", typ: "JWT" }, { on: "chat", may: ["read", "write"], sub: "amy", exp }];
      const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
      return `${text}.${createHmac("sha256", process.env.SECRET).update(text).digest("base64url")}`;
    };
    const { room } = await join(new MultiConnection({ getToken }), urlsOf("chat")[0]);
    await room.setPresence("here");
    // A dial that times out is repeated with another token.
    await until(() => count >= 2 && room.ready);
    assert.equal(await room.increment("likes"), 1);
    assert.deepEqual(room.presence.map(({ identity, by }) => [identity, by]), [["amy", "token"]]);
  },
};

await scenarios[scenario]();
process.exit(0);
