// Scripted edges for a MultiConnection. They take the place of the sockets, and the test decides what they answer.

import { Reader, Writer } from "../src/amf.js";
import { MultiConnection, NetConnection, SharedObject } from "../src/index.js";
import { StatusError } from "../src/connection.js";

export const MARK = "\0selvage.mark";

/** Resolves when all promises that can settle have done so. */
export const idle = () => new Promise((resolve) => setImmediate(resolve));

function event(type, ...texts) {
  const writer = new Writer();
  texts.forEach((text) => writer.text(text));
  return [type, writer.finish()];
}

/** Events of an edge about an object. */
export const events = {
  useSuccess: () => event(11),
  success: (slot) => event(5, slot),
  remove: (slot) => event(9, slot),
  status: (code, level = "error") => event(7, `SharedObject.${code}`, level),
  send(method) {
    const writer = new Writer();
    writer.value(method);
    return [6, writer.finish()];
  },
};

class Edge {
  /** The types of the events in each message that the client has sent about an object. */
  requests = [];
  /** Calls of the script: `{method, resolve, fail}`. */
  calls = [];
  #receivers = new Map();

  constructor(connection) {
    this.connection = connection;
    connection.connected = true;
    connection._follow = (name, receive) => this.#receivers.set(name, receive);
    connection._send = ({ body }) => this.#read(new Reader(body));
    connection._ping = () => (connection._heard = Infinity);
    connection.call = (method) =>
      new Promise((resolve, reject) => {
        if (method === "selvage.resume") {
          resolve(true);
        } else if (method === "selvage.attach") {
          resolve({ instance: 1, client: 1, missed: false });
        } else {
          this.calls.push({ method, resolve, fail: (info) => reject(new StatusError(info)) });
        }
      });
  }

  #read(reader) {
    reader.text();
    reader.bytes(12);
    const types = [];
    while (reader.left > 0) {
      types.push(reader.u8());
      reader.bytes(reader.u32());
    }
    this.requests.push(types);
  }

  /** Sends one message about the object `board`. */
  async update(...list) {
    const writer = new Writer();
    writer.text("board");
    [1, 0, 0].forEach((number) => writer.u32(number));
    for (const [type, data] of list) {
      writer.u8(type);
      writer.u32(data.length);
      writer.bytes(data);
    }
    this.#receivers.get("board")(writer.finish());
    await idle();
  }

  async offer() {
    this.connection._called("selvage.offer", [false]);
    await idle();
  }

  async lose() {
    this.connection._emit("close", {});
    await idle();
  }
}

/** A MultiConnection with two edges, and the object `board`. `changes` collects the results of its writes. */
export async function connect(test) {
  const edges = [];
  test.mock.method(NetConnection.prototype, "_follower", async function () {
    edges.push(new Edge(this));
  });
  const multi = new MultiConnection();
  test.after(() => multi.close());
  await multi.connect(["ws://first.invalid/app", "ws://second.invalid/app"]);
  const board = SharedObject.getRemote("board");
  const connected = board.connect(multi);
  await edges[0].update(events.useSuccess());
  await connected;
  const changes = [];
  board.addEventListener("sync", (sync) => {
    changes.push(...sync.changes.map(({ code, name, status }) => [code, name, status].join(" ").trim()));
  });
  return { multi, edges, board, changes };
}
