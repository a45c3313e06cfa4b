// How a MultiConnection finds the answers to writes and messages.

import assert from "node:assert/strict";
import { test } from "node:test";

import { MARK, connect, events, idle } from "./edges.js";

const { remove, send, status, success, useSuccess } = events;

for (const [release, mark] of [
  ["0.2.0", []],
  ["0.3.0", [remove(MARK)]],
]) {
  test(`a value that an edge of ${release} refuses as too large does not block later writes`, async (t) => {
    const { edges, board, changes } = await connect(t);
    board.setProperty("large", "x".repeat(70_000));
    board.setProperty("small", 1);
    await idle();
    const sent = edges[0].requests.length;
    await edges[0].update(status("NoWriteAccess"), remove("large"), ...mark);
    assert.deepEqual(changes, ["reject large SharedObject.NoWriteAccess"]);
    assert.equal(edges[0].requests.length, sent + 1);
    await edges[0].update(success("small"), remove(MARK));
    assert.deepEqual({ ...board.data }, { small: 1 });
  });
}

test("the refusal of a used-up number is not taken for that of the next request", async (t) => {
  const { multi, edges, board, changes } = await connect(t);
  // An unanswered request about another object keeps the later numbers in the list.
  multi._request("other", { type: 19, stream: 0, body: new Uint8Array(14) });
  board.setProperty("a", 1);
  await idle();
  await edges[0].update(status("Undecided"), remove(MARK), remove("a"));
  board.setProperty("b", 2);
  await idle();
  await edges[0].lose();
  await edges[1].update(status("Unavailable"));
  await edges[1].update(useSuccess());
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
