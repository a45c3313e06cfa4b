// Independent clusters. `cluster-tests/tests/cluster/multi/mirror.rs` kills a real one.

import assert from "node:assert/strict";
import { test } from "node:test";

import { MirrorConnection, NetStream } from "../src/index.js";
import { MARK, URLS, accept, events, idle, serve, watch } from "./edges.js";

const { change, remove, send, success, useSuccess } = events;

/** Each host is a cluster, unless `clusterOf` says otherwise. Without a cluster, the host refuses the client. */
async function stage(t, clusterOf = (host) => host) {
  const { edges, clock } = serve(t, (call, { host }) => {
    const selvageCluster = clusterOf(host);
    return selvageCluster ? accept({ selvageCluster })(call) : call.fail({ code: "NetConnection.Connect.Failed" });
  });
  const [connection, statuses] = [new MirrorConnection(URLS), []];
  connection.addEventListener("netStatus", ({ info }) => statuses.push(info));
  await connection.connect();
  return { connection, edges, clock, statuses };
}

const outcomes = (watched) => watched.map(({ outcome }) => outcome);

test("a call and an increment go once to each cluster, and have a result for each", async (t) => {
  const { connection, edges } = await stage(t);
  const board = connection.sharedObject("board");
  await Promise.all(edges.map((edge) => edge.update(useSuccess())));
  const results = [...connection.call("add"), ...board.increment("n")].map(watch);
  await idle();
  assert.deepEqual(edges.map(({ calls }) => calls.map(({ method }) => method).sort()), Array(2).fill(["add", "selvage.increment"]));
  edges.forEach(({ calls }, index) => calls.forEach((call) => call.resolve(call.method === "add" ? index : { value: 10 + index })));
  await idle();
  assert.deepEqual(outcomes(results), [0, 1, 10, 11].map((value) => ({ value })));
});

test("reads come from the first cluster that answers, until that is lost", async (t) => {
  const { connection, edges } = await stage(t);
  const [board, heard] = [connection.sharedObject("board"), []];
  board.on("note", (text) => heard.push(text));
  await edges[1].update(useSuccess(), change("at", "second"));
  await edges[0].update(useSuccess(), change("at", "first"));
  await Promise.all(edges.map((edge, index) => edge.update(send("note", index))));
  assert.deepEqual([board.data.at, heard], ["second", [1]]);
  await edges[1].lose();
  assert.deepEqual([board.data.at, board.ready], ["first", true]);
});

test("a cluster that was absent at the start gets the last value of each slot, and the publish", async (t) => {
  let isUp = false;
  const { connection, edges, clock } = await stage(t, (host) => (isUp || host === "first.invalid") && host);
  const board = connection.sharedObject("board");
  watch(new NetStream(connection).publish("a"));
  board.set("slide", 1);
  const [, absent] = board.set("slide", 2).map(watch);
  isUp = true;
  await clock.pass(2500);
  const late = edges.at(-1);
  await late.update(useSuccess(), change("slide", 0));
  await late.update(success("slide"), remove(MARK));
  assert.deepEqual([absent.outcome, late.count("requestChange"), board.clusters[1].data.slide], ["SharedObject.Unavailable", 1, 2]);
  assert.deepEqual(late.calls.map(({ method }) => method), ["createStream"]);
});

test("after a reconnect, a lost slot is written again, and another client's value stays", async (t) => {
  const { connection, edges, clock } = await stage(t);
  const board = connection.sharedObject("board");
  await edges[1].update(useSuccess());
  ["lost", "taken"].forEach((slot) => board.set(slot, 1));
  await edges[1].update(success("lost"), success("taken"), remove(MARK));
  await edges[1].lose();
  await clock.pass(500);
  await edges[2].update(useSuccess(), events.clear(), change("taken", 2));
  assert.deepEqual({ ...board.clusters[1].data }, { lost: 1, taken: 2 });
});

test("a cluster that is listed twice gets everything once", async (t) => {
  const { connection, edges, statuses } = await stage(t, () => "one");
  const results = connection.call("add").map(watch);
  await idle();
  assert.deepEqual([edges.map(({ calls }) => calls.length), results[1].outcome], [[1, 0], "NetConnection.Call.Failed"]);
  assert.match(statuses.at(-1).description, /lead to one cluster/);
});

test("a publish begins if one cluster accepts it, and a play moves to the other cluster", async (t) => {
  const { connection, edges } = await stage(t);
  const [stream, statuses] = [new NetStream(connection), []];
  stream.addEventListener("netStatus", ({ info }) => statuses.push(`${info.cluster} ${info.level}`));
  const published = stream.publish("a");
  await idle();
  edges.forEach(({ calls }) => calls[0].resolve(1));
  await idle();
  edges[0].peer.streamCommand(1, "onStatus", 0, null, { code: "NetStream.Publish.BadName", level: "error" });
  edges[1].peer.streamCommand(1, "onStatus", 0, null, { code: "NetStream.Publish.Start", level: "status" });
  assert.deepEqual([(await published).cluster, statuses], [1, ["0 warning", "1 status"]]);
  watch(stream.play("b"));
  await idle();
  const created = () => edges.map(({ calls }) => calls.filter(({ method }) => method === "createStream").length);
  assert.deepEqual(created(), [2, 1]);
  await edges[0].lose();
  assert.deepEqual(created(), [2, 2]);
});

test("connect fails if no cluster answers, and leaves no timer", async (t) => {
  const { clock } = serve(t, (call) => call.fail({ code: "NetConnection.Connect.Failed" }));
  const connected = watch(new MirrorConnection(URLS).connect());
  await idle();
  assert.deepEqual([connected.outcome, clock.timers], ["NetConnection.Setup.Failed", 0]);
});
