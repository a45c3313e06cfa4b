// Every promise of the client settles, in every state of its connection, and leaves no timer behind.

import assert from "node:assert/strict";
import { test } from "node:test";

import { MultiConnection, NetConnection, NetStream, SharedObject } from "../src/index.js";
import { MARK, URLS, accept, connect, events, idle, serve, watch } from "./edges.js";

/** Everything that returns a promise. */
const REQUESTS = {
  connect: ({ connection }) => SharedObject.getRemote("other").connect(connection),
  set: ({ board }) => board.set("a", 1),
  update: ({ board }) => board.update("a", () => 1),
  increment: ({ board }) => board.increment("a"),
  append: ({ board }) => board.append("a", 1),
  emit: ({ board }) => board.emit("a"),
  setPresence: ({ board }) => board.setPresence(1),
  call: ({ connection }) => connection.call("a"),
  lock: ({ connection }) => connection.call("selvage.lock", "board"),
  play: ({ connection }) => new NetStream(connection).play("a"),
  publish: ({ connection }) => new NetStream(connection).publish("a"),
};

const freeze = (scene) => {
  scene.isFrozen = true;
  scene.edges.forEach(({ peer }) => (peer.carry = () => {}));
};

/** What happens to a connection, and within how many seconds the promises must then settle. */
const FATES = {
  "is closed": [({ connection }) => connection.close(), 1],
  "is closed with its object": [({ connection, board }) => [board, connection].forEach((one) => one.close()), 1],
  "falls silent": [freeze, 40],
  "loses all edges": [
    (scene) => {
      scene.isFrozen = true;
      scene.edges.forEach(({ peer }) => peer.close());
    },
    40,
  ],
};

/** How far the connection and the object have come. */
const STAGES = ["never opened", "opening", "waiting for the object", "ready"];

for (const Connection of [NetConnection, MultiConnection]) {
  for (const [fate, [strike, seconds]] of Object.entries(FATES)) {
    test(`every promise settles when a ${Connection.name} ${fate}`, async (t) => {
      let scene;
      const { edges, clock } = serve(t, (call) => scene.isFrozen || accept()(call));
      for (const stage of STAGES) {
        for (const isEarly of [true, false]) {
          edges.length = 0;
          scene = { connection: new Connection(), board: SharedObject.getRemote("board"), edges, isFrozen: stage === "opening" };
          const { connection, board } = scene;
          const watched = { object: watch(board.connect(connection)) };
          if (stage !== "never opened") {
            watched.connection = watch(connection.connect(Connection === NetConnection ? URLS[0] : URLS));
          }
          await (stage === "ready" ? idle().then(() => edges[0].update(events.useSuccess())) : idle());
          const ask = () => Object.entries(REQUESTS).forEach(([name, request]) => (watched[name] = watch(request(scene))));
          for (const step of isEarly ? [ask, () => strike(scene)] : [() => strike(scene), ask]) {
            step();
            await idle();
          }
          // A script may take two minutes to accept a NetConnection.
          await clock.pass(1000 * (stage === "opening" && seconds > 1 ? 120 : seconds));
          const pending = Object.keys(watched).filter((name) => watched[name].outcome === "pending");
          assert.deepEqual(pending, [], `${stage}, asked ${isEarly ? "before" : "after"}`);
          connection.close();
          await idle();
          assert.equal(clock.timers, 0, `timers: ${stage}`);
        }
      }
    });
  }

  test(`an object connects while its ${Connection.name} is opening, and carries out earlier requests`, async (t) => {
    const { edges } = serve(t);
    const [connection, board] = [new Connection(), SharedObject.getRemote("board")];
    const updated = board.update("a", () => 1);
    const connected = board.connect(connection);
    await connection.connect(URLS[0]);
    await edges[0].update(events.useSuccess());
    await edges[0].update(events.success("a"), events.remove(MARK));
    assert.deepEqual([await connected, await updated], [undefined, 1]);
  });

  test(`a second connect of a ${Connection.name} settles the first, also if a listener of close connects`, async (t) => {
    serve(t);
    const connection = new Connection();
    const attempts = [watch(connection.connect(URLS[0]))];
    connection.addEventListener("close", () => attempts.push(watch(connection.connect(URLS[0]))));
    await connection.connect(URLS[0]);
    assert.deepEqual(attempts.map(({ outcome }) => typeof outcome === "string" && outcome !== "pending"), [true, true]);
  });

  test(`a ${Connection.name} fails if getToken fails or never returns`, async (t) => {
    const { clock } = serve(t);
    const tokens = [() => Promise.reject(new Error("not logged in")), () => new Promise(() => {})];
    const [failed, late] = tokens.map((getToken) => watch(new Connection({ getToken }).connect(URLS[0])));
    await clock.pass(20_000);
    assert.match(failed.message, /not logged in/);
    assert.match(late.outcome, /Failed/);
    assert.match(late.message, /getToken/);
  });
}

test("requests of an object that is closed or was never connected are rejected", async (t) => {
  const { board, clock } = await connect(t);
  board.close();
  for (const object of [board, SharedObject.getRemote("never")]) {
    const watched = ["set", "update", "increment", "append", "emit", "setPresence"].map((name) => watch(REQUESTS[name]({ board: object })));
    await clock.pass(object === board ? 0 : 1000);
    assert.deepEqual(new Set(watched.map(({ outcome }) => outcome)), new Set(["NetConnection.Connect.Closed"]));
  }
});

test("connect, close and connect again, as React's strict mode does, need one subscription", async (t) => {
  const { connection, edges } = await connect(t);
  const room = SharedObject.getRemote("room");
  room.connect(connection);
  room.close();
  const connected = room.connect(connection);
  await edges[0].updateOf("room", events.useSuccess());
  await connected;
  assert.deepEqual([edges[0].count("use"), edges[0].count("release")], [2, 0]);
});

test("a refused object rejects its requests with the reason", async (t) => {
  const { connection, edges } = await connect(t);
  const room = SharedObject.getRemote("room", "", true);
  const watched = [room.connect(connection), room.set("a", 1), room.emit("a")].map(watch);
  await edges[0].updateOf("room", events.status("BadPersistence"));
  assert.deepEqual(new Set(watched.map(({ outcome }) => outcome)), new Set(["SharedObject.BadPersistence"]));
});

test("setProperty outlasts a lost NetConnection, and set does not", async (t) => {
  const { edges, board } = await connect(t, { isPlain: true });
  board.setProperty("kept", 1);
  const written = watch(board.set("awaited", 2));
  await edges[0].lose();
  board.setProperty("later", 3);
  const next = new NetConnection();
  next.connect(URLS[1]);
  board.connect(next);
  assert.deepEqual([written.outcome, { ...board.data }], ["SharedObject.Undecided", { kept: 1, later: 3 }]);
  await idle();
  await edges[1].update(events.useSuccess());
  assert.deepEqual(edges[1].requests[1].events.map(({ name }) => name), ["kept", "later", MARK]);
});

test("a long queue does not expire while the server answers", async (t) => {
  const { edges, clock, board } = await connect(t);
  const updates = Array.from({ length: 5 }, () => board.update("n", (n = 0) => n + 1));
  for (let left = updates.length; left > 0; left--) {
    await clock.pass(20_000);
    await edges[0].update(events.success("n"), events.remove(MARK));
  }
  assert.deepEqual(await Promise.all(updates), [1, 2, 3, 4, 5]);
});

test("a stream that is closed while it is being created does not play", async (t) => {
  const { connection, edges } = await connect(t);
  const stream = new NetStream(connection);
  const played = watch(stream.play("a"));
  await idle();
  stream.close();
  edges[0].calls[0].resolve(1);
  await idle();
  assert.deepEqual([played.outcome, edges[0].calls.map(({ method }) => method)], ["NetStream.Play.Stop", ["createStream", "deleteStream"]]);
});

test("play goes on at the next edge if the first is lost before it answers", async (t) => {
  const { connection, edges } = await connect(t);
  const played = new NetStream(connection).play("a");
  await edges[0].lose();
  edges[1].calls.forEach((call, at) => call.resolve(at + 1));
  await idle();
  const plays = edges[1].calls.filter(({ method }) => method === "play");
  assert.equal(plays.length, 1);
  edges[1].peer.streamCommand(plays[0].stream, "onStatus", 0, null, { code: "NetStream.Play.Start", level: "status" });
  assert.equal((await played).code, "NetStream.Play.Start");
});
