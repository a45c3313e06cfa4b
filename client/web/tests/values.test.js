// Which values are carried, and which methods others can call.

import assert from "node:assert/strict";
import { test } from "node:test";

import { call } from "../src/call.js";
import { EVENT, copyOf } from "../src/events.js";
import { SharedObject } from "../src/index.js";
import { connect, events, idle } from "./edges.js";

test("values that AMF0 lacks are refused on every way, also inside others", async (t) => {
  const { connection, board, edges } = await connect(t);
  const values = [new Uint8Array(1), new ArrayBuffer(1), new Map(), new Set(), /a/, new Error(), new URL("a:b"), Promise.resolve(), 1n, Symbol(), { "": 1 }];
  for (const value of values.flatMap((one) => [one, { nested: [one] }])) {
    assert.throws(() => board.setProperty("a", value), TypeError);
    assert.throws(() => board.send("a", value), TypeError);
    const update = board.update("a", () => value);
    const others = [board.set("a", value), board.emit("a", value), board.append("a", value), board.setPresence(value), connection.call("a", value)];
    await Promise.all([update, ...others].map((promise) => assert.rejects(promise, TypeError)));
  }
  assert.deepEqual([edges[0].requests.length, edges[0].calls], [1, []]);
});

test("a write stores a copy", async (t) => {
  const { board, edges } = await connect(t);
  const value = { text: "\ufeffa", at: new Date(7), list: [null, true] };
  const expected = [1, 2].map((n) => ({ ...value, n }));
  for (const n of [1, 2]) {
    board.setProperty(n, Object.assign(value, { n }));
  }
  await idle();
  assert.deepEqual(Object.values(board.data), expected);
  assert.deepEqual(edges[0].requests[1].events.slice(0, 2).map(({ data }) => copyOf(data)), expected);
});

test("another client's ByteArray does not end the connection", async (t) => {
  const { connection, board, edges } = await connect(t, { isPlain: true });
  await edges[0].update({ type: EVENT.change, name: "bytes", data: Uint8Array.of(13) }, events.change("a", 1));
  assert.deepEqual([connection.connected, board.data.a], [true, 1]);
});

test("others call the methods of a class and its base class, and nothing else", async () => {
  class Base extends EventTarget {
    inherited() {
      return this.own;
    }
  }
  class Chat extends Base {
    own = 7;
    get getter() {
      throw new Error("a getter was called");
    }
    say = (text) => text;
  }
  assert.deepEqual([await call(new Chat(), "inherited", []), await call(new Chat(), "say", ["a"])], [7, "a"]);
  for (const method of ["constructor", "toString", "__proto__", "__defineGetter__", "getter", "own", "dispatchEvent", "lacking"]) {
    assert.equal(call(new Chat(), method, []), null, method);
  }
  assert.equal(call(new (class extends SharedObject {})("a", false), "close", []), null);
});

test("a result that cannot be sent fails the server's call", async (t) => {
  const { connection, edges } = await connect(t, { isPlain: true });
  connection.client = new (class {
    ask() {
      return new Map();
    }
  })();
  edges[0].peer.command("ask", 5, null);
  await idle();
  assert.deepEqual([edges[0].calls[0].method, /Map/.test(edges[0].calls[0].args[0].description)], ["_error", true]);
});
