// When a MultiConnection dials again, with which token, and which edges it refuses.

import assert from "node:assert/strict";
import { test } from "node:test";

import { MultiConnection } from "../src/index.js";
import { URLS, accept, connect, events, open, serve, watch } from "./edges.js";

const [CLOSED, REJECTED] = ["NetConnection.Connect.Closed", "NetConnection.Connect.Rejected"];

for (const [name, info, isFinal] of [
  ["a dismissal by the script", { code: CLOSED, selvageCause: "dismissed" }, true],
  ["an expired token", { code: CLOSED, description: "the token has expired" }, false],
]) {
  test(`${name} is ${isFinal ? "" : "not "}final`, async (t) => {
    const { connection, edges, clock, board } = await connect(t);
    const told = [];
    connection.addEventListener("netStatus", (event) => told.push(event.info.code));
    connection.addEventListener("close", () => told.push("close"));
    const written = watch(board.set("a", 1));
    edges[1].peer.status({ level: "error", ...info });
    await edges[1].lose();
    await clock.pass(20_000);
    assert.deepEqual([connection.connected, edges.length, written.outcome === "pending"], isFinal ? [false, 2, false] : [true, 3, true]);
    assert.deepEqual(told, [CLOSED, isFinal ? "close" : "NetConnection.Connect.Success"]);
  });
}

test("a rejection by the script fails the setup without waiting for other edges", async (t) => {
  const rejection = { code: REJECTED, description: "banned", application: { until: 5 }, selvageCause: "dismissed" };
  const { edges, clock } = serve(t, (call, url) => url.href === URLS[0] && call.fail(rejection));
  const error = await new MultiConnection().connect(URLS).catch((reason) => reason);
  await clock.pass(20_000);
  assert.deepEqual([error.code, error.message, error.info.application.until, edges.length], ["NetConnection.Setup.Failed", "banned", 5, 2]);
});

for (const need of ["one", "all"]) {
  test(`edges of different clusters fail a setup that needs ${need}`, async (t) => {
    const { edges } = serve(t, (call, url) => accept({ selvageCluster: url.host })(call));
    await assert.rejects(new MultiConnection({ need }).connect(URLS), /first.invalid and second.invalid are different clusters/);
    assert.deepEqual(edges.flatMap(({ resumes }) => resumes), []);
  });
}

test("an edge of another cluster that answers late is never used", async (t) => {
  const greet = (call, url) => setTimeout(() => accept({ selvageCluster: url.host })(call), url.href === URLS[0] ? 0 : 2000);
  const { edges, clock } = serve(t, greet);
  const connection = new MultiConnection();
  const errors = [];
  connection.addEventListener("edge", ({ error }) => error && errors.push(error.message));
  const connected = watch(connection.connect(URLS));
  await clock.pass(3000);
  await edges[0].lose();
  assert.deepEqual([connected.outcome, connection.connected, edges[1].resumes], [{ value: undefined }, false, []]);
  assert.match(errors[0], /different clusters/);
});

test("a cluster that was founded anew gets a new session", async (t) => {
  let selvageCluster = "old";
  const { connection, edges, clock } = await connect(t, { greet: (call) => accept({ selvageCluster })(call) });
  selvageCluster = "new";
  edges.forEach(({ peer }) => peer.close());
  await clock.pass(5000);
  const sessions = new Set(edges.flatMap(({ resumes }) => resumes).map(([session]) => session));
  assert.deepEqual([connection.connected, sessions.size], [true, 2]);
});

test("each dial gets a fresh token, which replaces the URL's and stays out of uri", async (t) => {
  const { edges, clock } = serve(t);
  let count = 0;
  const connection = new MultiConnection({ getToken: async () => `t${++count}` });
  await connection.connect("ws://first.invalid/app?token=old&key=a%20b");
  await edges[0].lose();
  await clock.pass(1000);
  assert.deepEqual(edges.map(({ peer }) => peer.url.search), ["?key=a%20b&token=t1", "?key=a%20b&token=t2"]);
  assert.equal(connection.uri, "ws://first.invalid/app?token=old&key=a%20b");
});

test("a connection is replaced when its token expires, and stays while no token can be had", async (t) => {
  const { edges, clock } = serve(t);
  let isDown = false;
  const getToken = () => (isDown ? Promise.reject(new Error("down")) : `a.${btoa(JSON.stringify({ exp: Date.now() / 1000 + 600 }))}.c`);
  const connection = new MultiConnection({ getToken });
  await connection.connect(URLS[0]);
  isDown = true;
  await clock.pass(610_000);
  assert.deepEqual([edges.map(({ peer }) => peer.isOpen), connection.connected], [[true], true]);
  isDown = false;
  await clock.pass(10_000);
  assert.deepEqual([edges.map(({ peer }) => peer.isOpen), edges[1].resumes.length], [[false, true], 1]);
  connection.close();
  assert.equal(clock.timers, 0);
});

test("an edge that refuses an object after a switch is dialled with fresh tokens, for a limited time", async (t) => {
  const { edges, clock } = serve(t);
  const connection = new MultiConnection({ getToken: () => "opaque" });
  await connection.connect(URLS);
  const sent = watch((await open(connection, edges[0])).emit("a"));
  await edges[0].lose();
  await edges[1].update(events.status("NoReadAccess"));
  const pauses = [500, 1000, 2000, 4000, 8000, 8000];
  for (const pause of pauses) {
    await clock.pass(pause);
    await edges.findLast(({ resumes }) => resumes.length > 0).update(events.status("NoReadAccess"));
  }
  await clock.pass(20_000);
  assert.deepEqual([sent.outcome, edges.length], ["SharedObject.Undecided", 2 + 2 * pauses.length]);
});

test("an object continues after its edge has refused several tokens", async (t) => {
  const { edges, clock } = serve(t);
  const connection = new MultiConnection({ getToken: () => "opaque" });
  await connection.connect(URLS[0]);
  const room = await open(connection, edges[0]);
  await edges[0].lose();
  for (const pause of [250, 500, 1000, 2000]) {
    await clock.pass(pause);
    await edges.at(-1).update(events.status("NoReadAccess"));
  }
  await clock.pass(4000);
  await edges.at(-1).update(events.useSuccess());
  assert.equal(room.ready, true);
  connection.close();
});
