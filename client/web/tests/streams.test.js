// What a stream sends to the next edge. `cluster-tests/tests/cluster/multi/streams.rs` has the results with real edges.

import assert from "node:assert/strict";
import { test } from "node:test";

import { Reader } from "../src/amf.js";
import { TYPE } from "../src/chunks.js";
import { encodeValues } from "../src/events.js";
import { MultiConnection, NetStream } from "../src/index.js";
import { camera } from "./camera.js";
import { URLS, idle, serve, watch } from "./edges.js";

/** Two edges. Each logs the commands and the media of its streams. */
async function stage(t) {
  const { edges, clock } = serve(t);
  const connection = new MultiConnection();
  await connection.connect(URLS);
  await idle();
  for (const edge of edges) {
    const { peer } = edge;
    const { onCall } = peer;
    let last = 0;
    edge.log = [];
    edge.status = (code, level = "status") => {
      peer.streamCommand(last, "onStatus", 0, null, { code: `NetStream.${code}`, level });
      return idle();
    };
    edge.send = (...times) => {
      times.forEach((time) => peer.message({ type: TYPE.data, stream: last, time, body: encodeValues("onText", time) }));
      return idle();
    };
    edge.announceRecording = () => peer.message({ type: TYPE.control, stream: 0, body: Uint8Array.of(0, 4, 0, 0, 0, last) });
    edge.drain = () => {
      peer.status({ code: "NetConnection.Connect.ReconnectRequest", level: "status" });
      return idle();
    };
    peer.onMedia = ({ type, body }) => {
      edge.log.push(type === TYPE.data ? new Reader(body).values().join(" ") : body[1] === 0 ? "config" : body[0] === 0x17 ? "key" : "delta");
    };
    peer.onCall = (call) => {
      if (call.method === "createStream") {
        call.resolve(++last);
      } else if (call.method.startsWith("selvage.")) {
        onCall(call);
      } else {
        edge.log.push([call.method, ...call.args.slice(0, 2)].join(" "));
      }
    };
  }
  return { connection, edges, clock };
}

/** Begins a play or a publish, which the edge confirms. `stream.heard` has the arguments of `onText`. */
async function begin(connection, edge, method, ...args) {
  const stream = Object.assign(new NetStream(connection), { heard: [] });
  stream.client.onText = (time) => stream.heard.push(time);
  const begun = stream[method](...args);
  await idle();
  await edge.status(method === "play" ? "Play.Start" : "Publish.Start");
  await begun;
  return stream;
}

for (const change of ["lose", "drain"]) {
  test(`${change}: a publish replaces its recording once, and no data message is lost`, async (t) => {
    const { connection, edges } = await stage(t);
    const stream = await begin(connection, edges[0], "publish", "a", "record");
    stream.send("@setDataFrame", "title");
    await edges[0][change]();
    stream.send("between");
    await edges[1].status("Publish.Start");
    stream.send("after");
    await idle();
    assert.deepEqual(edges[1].log.slice(0, 2), ["publish a append", "@setDataFrame title"]);
    assert.deepEqual([...edges[0].log, ...edges[1].log].filter((line) => /^(between|after)/.test(line)), ["between", "after"]);
    assert.equal(edges[0].peer.isOpen, false);
  });

  test(`${change}: a publish that has sent nothing still replaces the recording`, async (t) => {
    const { connection, edges } = await stage(t);
    const stream = await begin(connection, edges[0], "publish", "a", "record");
    await edges[0][change]();
    stream.send("first");
    await edges[1].status("Publish.Start");
    assert.deepEqual([edges[0].log.includes("first"), edges[1].log], [false, ["publish a record", "first"]]);
  });

  test(`${change}: a recording continues where it was`, async (t) => {
    const { connection, edges } = await stage(t);
    const stream = await begin(connection, edges[0], "play", "a", 600);
    edges[0].announceRecording();
    await edges[0].send(0, 40, 8000, 9000);
    await edges[0][change]();
    await edges[1].send(0, 40, 8000, 9000, 9040);
    assert.deepEqual(edges[1].log, ["play a 600000", "pause true 9000", "pause false 9000"]);
    assert.deepEqual(stream.heard, [0, 40, 8000, 9000, 9040]);
  });

  test(`${change}: a paused recording waits for resume, and a complete one is not played again`, async (t) => {
    const { connection, edges } = await stage(t);
    const paused = await begin(connection, edges[0], "play", "paused");
    edges[0].announceRecording();
    paused.pause();
    await begin(connection, edges[0], "play", "complete");
    edges[0].announceRecording();
    await edges[0].status("Play.Stop");
    await edges[0][change]();
    assert.deepEqual([edges[0].peer.isOpen, edges[1].log], [false, []]);
    paused.resume();
    await idle();
    assert.deepEqual(edges[1].log, ["play paused 0"]);
  });

  test(`${change}: two streams send one command each, and a live stream stays live`, async (t) => {
    const { connection, edges } = await stage(t);
    for (const name of ["a", "b"]) {
      await begin(connection, edges[0], "play", name);
      await edges[0].send(40);
    }
    await edges[0][change]();
    assert.deepEqual(edges[1].log, ["play a -1000", "play b -1000"]);
  });
}

test("a live play keeps a draining edge until that has caught up with the next", async (t) => {
  const { connection, edges } = await stage(t);
  const stream = await begin(connection, edges[0], "play", "a");
  await edges[0].send(1);
  await edges[0].drain();
  await edges[1].send(3, 4);
  await edges[0].send(2, 3);
  await edges[1].send(5);
  assert.deepEqual([stream.heard, edges[0].peer.isOpen], [[1, 2, 3, 4, 5], false]);
});

test("a quiet play leaves a draining edge, too", async (t) => {
  const { connection, edges, clock } = await stage(t);
  await begin(connection, edges[0], "play", "a");
  await edges[0].drain();
  await edges[1].status("Play.Start");
  await clock.pass(5000);
  assert.equal(edges[0].peer.isOpen, false);
});

test("video moves to the next edge at a key frame, after its configuration", async (t) => {
  const { connection, edges } = await stage(t);
  const [stream, media] = [new NetStream(connection), camera()];
  const shoot = () => idle(media.shoot());
  stream.attach(media);
  stream.publish("a");
  await idle();
  await edges[0].status("Publish.Start");
  await shoot().then(shoot).then(edges[0].drain).then(shoot);
  await edges[1].status("Publish.Start");
  await shoot().then(shoot);
  assert.deepEqual(edges[0].log.slice(-4), ["config", "key", "delta", "deleteStream 1"]);
  assert.deepEqual(edges[1].log, ["publish a live", "config", "key", "delta"]);
});

test("a publish that was refused is not sent to the next edge", async (t) => {
  const { connection, edges } = await stage(t);
  const published = watch(new NetStream(connection).publish("a", "record"));
  await idle();
  await edges[0].status("Publish.BadName", "error");
  await edges[0].lose();
  assert.deepEqual([published.outcome, edges[1].log], ["NetStream.Publish.BadName", []]);
});

test("a server without standby gets the publish after the previous one has ended", async (t) => {
  const { connection, edges } = await stage(t);
  (await begin(connection, edges[0], "publish", "a")).send("first");
  await edges[0].drain();
  await edges[1].status("Publish.BadName", "error");
  assert.deepEqual([edges[0].peer.isOpen, edges[1].log], [false, ["publish a live", "deleteStream 1", "publish a live"]]);
});

test("close ends a connection that a stream still uses", async (t) => {
  const { connection, edges, clock } = await stage(t);
  await begin(connection, edges[0], "play", "a");
  await edges[0].drain();
  await edges[1].status("Play.Start");
  connection.close();
  await idle();
  assert.deepEqual([edges.map(({ peer }) => peer.isOpen), clock.timers], [[false, false], 0]);
});
