// Increments, presence and missed messages, in the cases that the random test leaves out.

import assert from "node:assert/strict";
import { test } from "node:test";

import { SharedObject } from "../src/index.js";
import { MARK, connect, events, idle, watch } from "./edges.js";

const { change, remove, send, status, success, useSuccess } = events;

test("writes and increments of one slot keep the program's order", async (t) => {
  const { board, edges } = await connect(t);
  [board.set("n", 0), board.increment("n"), board.set("n", 5), board.increment("other")].forEach(watch);
  await idle();
  assert.deepEqual([edges[0].count("requestChange"), edges[0].calls.map(({ args }) => args[1])], [1, ["other"]]);
  await edges[0].update(success("n"), remove(MARK));
  assert.deepEqual([edges[0].count("requestChange"), edges[0].calls.length], [1, 2]);
  edges[0].calls[1].resolve({ value: 1 });
  await idle();
  assert.equal(edges[0].count("requestChange"), 2);
});

test("the refusal of a repeated increment says nothing about the first attempt", async (t) => {
  const { board, edges } = await connect(t);
  const added = watch(board.increment("n"));
  await edges[0].lose();
  await edges[1].update(useSuccess());
  assert.deepEqual(edges[1].calls[0].args, edges[0].calls[0].args);
  edges[1].calls[0].resolve({ code: "SharedObject.TooFast" });
  await idle();
  assert.equal(added.outcome, "SharedObject.Undecided");
});

test("with awaitOutcomes, a repeated increment that exceeds the rate is repeated again", async (t) => {
  const { board, clock, connection, edges } = await connect(t);
  connection.awaitOutcomes = true;
  const added = board.increment("n");
  await edges[0].lose();
  await edges[1].update(useSuccess());
  edges[1].calls[0].resolve({ code: "SharedObject.TooFast" });
  await clock.pass(1500);
  edges[1].calls[1].resolve({ value: 7 });
  assert.equal(await added, 7);
});

test("a removal has its count", async (t) => {
  const { board, edges } = await connect(t);
  const removed = watch(board.removeItems("chat", { id: 7 }));
  await idle();
  const [call] = edges[0].calls;
  assert.deepEqual([call.method, call.args[1], call.args[2].id], ["selvage.remove", "chat", 7]);
  call.resolve({ value: 2 });
  await idle();
  assert.deepEqual(removed.outcome, { value: 2 });
});

test("with awaitOutcomes, an append does not overtake one that is repeated", async (t) => {
  const { board, clock, connection, edges } = await connect(t);
  connection.awaitOutcomes = true;
  watch(board.append("chat", "A"));
  await idle();
  edges[0].calls[0].resolve({ code: "SharedObject.Undecided" });
  await idle();
  watch(board.append("chat", "B"));
  await clock.pass(1500);
  edges[0].calls[1].resolve({ value: 1 });
  await idle();
  assert.deepEqual(edges[0].calls.map(({ args }) => args[2]), ["A", "A", "B"]);
});

test("with awaitOutcomes, appends keep their order if the majority returns while they are repeated", async (t) => {
  const { board, clock, connection, edges } = await connect(t);
  connection.awaitOutcomes = true;
  [1, 2, 3].forEach((item) => watch(board.append("chat", item)));
  await edges[0].lose();
  await edges[1].update(useSuccess());
  edges[1].calls.shift().resolve({ code: "SharedObject.Unavailable" });
  const list = [];
  for (let round = 0; round < 4; round++) {
    edges[1].calls.splice(0).forEach((call) => call.resolve({ value: list.push(call.args[2]) }));
    await clock.pass(1500);
  }
  assert.deepEqual(list, [1, 2, 3]);
});

test("after SessionLost, a client dials its edges again with a new session", async (t) => {
  const { clock, edges } = await connect(t);
  const [session] = edges[0].resumes[0];
  edges[0].peer.command("onStatus", 0, null, { code: "NetConnection.Connect.SessionLost", level: "warning" });
  await clock.pass(3000);
  const resumes = edges.slice(2).flatMap((edge) => edge.resumes);
  assert.equal(resumes.length, 1);
  assert.notDeepEqual(resumes[0][0], session);
});

test("an object's name that would close the connection is refused", () => {
  assert.throws(() => SharedObject.getRemote("é".repeat(128)), RangeError);
});

test("presence is apart from the data, and only the newest state is sent", async (t) => {
  const { board, edges, changes, clock } = await connect(t);
  const joined = [];
  board.addEventListener("presence", (event) => joined.push(...event.joined));
  const applied = Promise.all([1, 2, 3].map((state) => board.setPresence(state)));
  await edges[0].update(change("selvage.presence:me", { identity: "amy", by: "token", state: 1 }));
  for (const answer of [{ value: "me" }, { code: "SharedObject.TooFast" }, { value: "me" }]) {
    edges[0].calls.at(-1).resolve(answer);
    await clock.pass(2000);
  }
  await applied;
  assert.deepEqual(edges[0].calls.map(({ args }) => args[1]), [1, 3, 3]);
  assert.deepEqual([joined, changes, { ...board.data }], [[{ id: "me", identity: "amy", by: "token", state: 1, isSelf: true }], [], {}]);
  assert.throws(() => board.setProperty("selvage.presence:me", 1), /reserved/);
});

test("missed messages are reported if the cluster no longer has them", async (t) => {
  const { board, edges } = await connect(t);
  const missed = [];
  board.addEventListener("missed", ({ info }) => missed.push(info.description));
  await edges[0].update(status("Passed", "1.5.0"));
  await edges[0].lose();
  await edges[1].update(useSuccess());
  await edges[1].update(status("Missed", "warning"));
  assert.deepEqual(missed, ["Messages may be missing: the cluster no longer has them."]);
});

test("positions beyond 2^53 are compared exactly", async (t) => {
  const { board, edges } = await connect(t);
  const heard = [];
  board.on("note", (at) => heard.push(at));
  for (const [at, position] of ["1.9007199254740992.0", "1.9007199254740993.0", "1.9007199254740992.0", "1.9007199254740993.1", "2.1.0"].entries()) {
    await edges[0].update(status("Position", position), send("note", at));
  }
  assert.deepEqual(heard, [0, 1, 3, 4]);
});

test("a subscriber is called at once, and then only if something has changed", async (t) => {
  const { board, edges } = await connect(t);
  const { subscribe, getSnapshot } = board;
  const seen = [];
  const unsubscribe = subscribe((data) => seen.push([{ ...data }, board.ready]));
  board.setProperty("a", [1]);
  const snapshot = getSnapshot();
  await edges[0].update(success("a"), remove(MARK));
  await edges[0].lose();
  await edges[1].update(useSuccess(), events.clear(), change("a", [1]));
  assert.equal(getSnapshot(), snapshot);
  unsubscribe();
  await edges[1].update(change("a", 2));
  assert.deepEqual(seen, [[{}, true], [{ a: [1] }, true], [{ a: [1] }, false], [{ a: [1] }, true]]);
});

test("an object is not ready while its edge has lost the cluster, and that is no refusal", async (t) => {
  const { edges, board } = await connect(t);
  const [seen, refusals] = [[], []];
  board.subscribe(() => seen.push(board.ready));
  board.addEventListener("netStatus", ({ info }) => refusals.push(info.code));
  await edges[0].update(events.status("Passed", "1.1.0"));
  await edges[0].update(events.status("Stalled", "warning"));
  await edges[0].update(events.status("Continued", "status"));
  await edges[0].update(events.status("Stalled", "warning"));
  await edges[0].lose();
  await edges[1].update(events.useSuccess());
  assert.deepEqual([seen, refusals], [[true, false, true, false, true], []]);
});
