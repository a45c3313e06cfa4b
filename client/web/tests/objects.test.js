// How a connection finds the answers to writes and messages.

import assert from "node:assert/strict";
import { test } from "node:test";

import { NO_SLOT } from "../src/events.js";
import { SharedObject } from "../src/index.js";
import { MARK, changesOf, connect, events, idle, open, watch } from "./edges.js";

const { change, remove, send, status, success, useSuccess } = events;

test("a value that the edge refuses as too large does not block later writes", async (t) => {
  const { edges, board, changes } = await connect(t);
  board.setProperty("large", "x".repeat(70_000));
  board.setProperty("small", 1);
  await idle();
  const sent = edges[0].requests.length;
  await edges[0].update(status("NoWriteAccess"), remove("large"), remove(MARK));
  assert.deepEqual(changes, ["reject large SharedObject.NoWriteAccess"]);
  assert.equal(edges[0].requests.length, sent + 1);
  await edges[0].update(success("small"), remove(MARK));
  assert.deepEqual({ ...board.data }, { small: 1 });
});

test("the refusal of a used-up number is not taken for that of the next request", async (t) => {
  const { connection, edges, board, changes } = await connect(t);
  // An unanswered request about another object keeps the later numbers in the list.
  (await open(connection, edges[0], "other")).send("tick");
  board.setProperty("a", 1);
  await idle();
  await edges[0].update(status("Undecided"), remove(MARK), remove("a"));
  board.setProperty("b", 2);
  await idle();
  await edges[0].lose();
  await edges[1].updateOf("other", useSuccess());
  await edges[1].update(useSuccess());
  assert.deepEqual(edges[1].requests.slice(2).map((request) => request.events[0].name), [undefined, NO_SLOT, "b"]);
  await edges[1].update(status("Unavailable"), remove(NO_SLOT));
  await edges[1].update(success("b"), remove(MARK));
  assert.deepEqual(changes, ["reject a SharedObject.Undecided", "success b"]);
});

for (const code of ["NoWriteAccess", "ObjectCreationFailed"]) {
  test(`${code} for a repeated write says nothing about the first attempt`, async (t) => {
    const { edges, board, changes } = await connect(t);
    board.setProperty("a", 1);
    await idle();
    await edges[0].lose();
    await edges[1].update(useSuccess());
    await edges[1].update(status(code), remove(MARK), remove("a"));
    assert.deepEqual(changes, ["reject a SharedObject.Undecided"]);
  });
}

test("a message that is sent again after an undecided, equal one is reported once", async (t) => {
  const { edges, board } = await connect(t);
  let ticks = 0;
  board.client.tick = () => ticks++;
  board.send("tick");
  await edges[0].update(status("Undecided"));
  board.send("tick");
  await edges[0].update(send("tick"));
  await edges[0].update(status("Sent", "2"));
  assert.equal(ticks, 1);
});

test("an object that is closed after a message is released when the message is answered, and blocks no other", async (t) => {
  const { connection, edges, clock, board, changes } = await connect(t);
  connection.awaitOutcomes = true;
  const room = await open(connection, edges[0], "room");
  room.send("bye");
  room.close();
  await idle();
  assert.equal(edges[0].count("release"), 0);
  await edges[0].updateOf("room", send("bye"), status("Sent", "1"));
  assert.equal(edges[0].count("release"), 1);
  board.setProperty("a", 1);
  await edges[0].update(status("Undecided"), remove("a"), remove(MARK));
  await clock.pass(2000);
  assert.deepEqual(edges[0].resumes.map(([, first]) => first), [1, 2]);
  await edges[0].update(success("a"), remove(MARK));
  assert.deepEqual(changes, ["success a"]);
});

test("the message of a closed object is repeated at the next edge", async (t) => {
  const { edges, board } = await connect(t);
  const sent = watch(board.emit("bye"));
  board.close();
  await edges[0].lose();
  await edges[1].update(useSuccess());
  await edges[1].update(status("Sent", "1"));
  assert.deepEqual([sent.outcome, edges[1].count("send"), edges[1].count("release")], [{ value: undefined }, 1, 1]);
});

for (const isPlain of [true, false]) {
  const kind = isPlain ? "NetConnection" : "MultiConnection";

  test(`two handles of one object on a ${kind} both hear, and close separately`, async (t) => {
    const { connection, edges, board, changes } = await connect(t, { isPlain });
    await edges[0].update(change("a", 1));
    const other = SharedObject.getRemote("board");
    const seen = changesOf(other);
    await other.connect(connection);
    const heard = [];
    board.on("note", (text) => heard.push(`first ${text}`));
    other.on("note", (text) => heard.push(`second ${text}`));
    other.setProperty("b", 2);
    assert.equal(board.data.b, 2);
    await edges[0].update(success("b"), remove(MARK));
    await edges[0].update(send("note", "x"));
    other.close();
    await edges[0].update(send("note", "y"), change("a", 3));
    assert.deepEqual(changes, ["change a", "change b", "change a"]);
    assert.deepEqual(seen, ["clear", "change a", "success b"]);
    assert.deepEqual(heard, ["first x", "second x", "first y"]);
    assert.deepEqual([{ ...other.data }, edges[0].count("use"), edges[0].count("release")], [{ a: 1, b: 2 }, 1, 0]);
    board.close();
    await idle();
    assert.equal(edges[0].count("release"), 1);
  });

  test(`a refusal that overtakes earlier messages of a ${kind} finds its own`, async (t) => {
    const { edges, board } = await connect(t, { isPlain });
    const sent = ["a", "b", "c"].map((text) => watch(board.emit(text)));
    await edges[0].update(status("NoWriteAccess"));
    await edges[0].update(send("a"), ...(isPlain ? [] : [status("Sent", "1")]));
    await edges[0].update(send("c"), ...(isPlain ? [] : [status("Sent", "3")]));
    assert.deepEqual(sent.map(({ outcome }) => outcome), [{ value: undefined }, "SharedObject.NoWriteAccess", { value: undefined }]);
  });

  test(`another client's change is not taken for the answer to a ${kind}`, async (t) => {
    const { edges, board, changes } = await connect(t, { isPlain });
    const written = watch(board.set("a", 1));
    await edges[0].update(change("a", 2));
    assert.equal(written.outcome, "pending");
    await edges[0].update(remove(MARK), change("a", 2));
    assert.deepEqual([written.outcome, changes, board.data.a], ["SharedObject.Conflict", ["reject a"], 2]);
  });
}

test("a NetConnection gets two answers to a value that is too large, and takes neither for the next write's", async (t) => {
  const { edges, board } = await connect(t, { isPlain: true });
  const written = [watch(board.set("large", "x".repeat(70_000))), watch(board.set("small", 1))];
  await edges[0].update(status("NoWriteAccess"), remove("large"));
  await edges[0].update(remove(MARK));
  await edges[0].update(success("small"), remove(MARK));
  assert.deepEqual(written.map(({ outcome }) => outcome), ["SharedObject.NoWriteAccess", { value: undefined }]);
});

test("a lock uses up a number", async (t) => {
  const { connection, edges, board } = await connect(t);
  const locked = connection.call("selvage.lock", "board");
  const sent = watch(board.emit("tick"));
  await idle();
  edges[0].calls[0].resolve(true);
  await edges[0].update(send("tick"), status("Sent", "2"));
  assert.deepEqual([await locked, sent.outcome], [true, { value: undefined }]);
});

test("a client begins a new session when its edge confirms no more messages", async (t) => {
  const { edges, clock, board } = await connect(t);
  const sent = watch(board.emit("tick"));
  await edges[0].update(send("tick"));
  await clock.pass(11_000);
  assert.equal(sent.outcome, "SharedObject.Undecided");
  const [[session, first]] = edges[2].resumes;
  assert.ok(session !== edges[0].resumes[0][0] && first === 1);
});

test("an edge without room for one object delays no write to another", async (t) => {
  const { connection, edges, clock, board } = await connect(t);
  const other = await open(connection, edges[0], "other");
  const written = [watch(other.set("a", 1)), watch(board.set("a", 1))];
  await edges[0].lose();
  await edges[1].updateOf("other", status("ObjectCreationFailed"));
  await edges[1].update(useSuccess());
  await edges[1].update(success("a"), remove(MARK));
  assert.deepEqual(written.map(({ outcome }) => outcome), ["SharedObject.Undecided", { value: undefined }]);
  await clock.pass(2000);
  await edges[1].updateOf("other", useSuccess());
  assert.ok(other.ready);
});
