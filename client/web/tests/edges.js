// Scripted edges: they accept clients, and the test decides what else they answer.

import { EVENT, encodeValues } from "../src/events.js";
import { MultiConnection, NetConnection, SharedObject } from "../src/index.js";
import { idle, intercept } from "./sockets.js";

export { MARK } from "../src/events.js";
export { idle, watch } from "./sockets.js";

export const URLS = ["ws://first.invalid/app", "ws://second.invalid/app"];

/** Events of an edge about an object. */
export const events = {
  useSuccess: () => ({ type: EVENT.useSuccess }),
  clear: () => ({ type: EVENT.clear }),
  change: (name, value) => ({ type: EVENT.change, name, data: encodeValues(value) }),
  success: (name) => ({ type: EVENT.success, name }),
  remove: (name) => ({ type: EVENT.remove, name }),
  status: (code, level = "error") => ({ type: EVENT.status, name: `SharedObject.${code}`, level }),
  send: (...values) => ({ type: EVENT.send, data: encodeValues(...values) }),
};

class Edge {
  /** The client's messages about objects. */
  requests = [];
  /** Calls that the test answers: `{method, args, resolve, fail}`. */
  calls = [];
  /** The arguments of each `selvage.resume`. */
  resumes = [];

  constructor(peer, greet) {
    this.peer = peer;
    peer.onObject = (message) => this.requests.push(message);
    peer.onCall = (call) => {
      if (call.method === "connect") {
        greet(call, peer.url);
      } else if (call.method === "selvage.resume") {
        this.resumes.push(call.args);
        call.resolve(true);
      } else if (call.method === "selvage.attach") {
        call.resolve({ instance: 1, client: 1, missed: false });
      } else {
        this.calls.push(call);
      }
    };
  }

  /** How many events of this type the client has sent. */
  count(type) {
    return this.requests.flatMap((request) => request.events).filter((event) => event.type === EVENT[type]).length;
  }

  /** Sends one message about the object `board`. */
  update(...list) {
    return this.updateOf("board", ...list);
  }

  async updateOf(name, ...list) {
    await idle();
    this.peer.object({ name, isPersistent: false, version: 1, events: list });
    await idle();
  }

  async offer() {
    this.peer.command("selvage.offer", 0, null, false);
    await idle();
  }

  async lose() {
    await idle();
    this.peer.close();
    await idle();
  }
}

/** Accepts a client, with further properties of the status. */
export const accept = (more) => (call) => call.resolve({ code: "NetConnection.Connect.Success", level: "status", ...more });

/** `edges` gets one entry for each socket that a client opens. `greet` answers `connect`. */
export function serve(test, greet = accept()) {
  const edges = [];
  return { edges, clock: intercept(test, (peer) => edges.push(new Edge(peer, greet))) };
}

/** A connection with the object `board`. `changes` collects its changes. */
export async function connect(test, { greet, isPlain = false } = {}) {
  const { edges, clock } = serve(test, greet);
  const connection = isPlain ? new NetConnection() : new MultiConnection();
  await connection.connect(isPlain ? URLS[0] : URLS);
  const board = await open(connection, edges[0]);
  return { connection, edges, clock, board, changes: changesOf(board) };
}

export async function open(connection, edge, name = "board") {
  const object = SharedObject.getRemote(name);
  const connected = object.connect(connection);
  await edge.updateOf(name, events.useSuccess());
  await connected;
  return object;
}

export function changesOf(object) {
  const changes = [];
  object.addEventListener("sync", (sync) => {
    changes.push(...sync.changes.map(({ code, name, status }) => [code, name, status].join(" ").trim()));
  });
  return changes;
}
