// A model of a cluster, for the random test: one log, and edges that can be killed and frozen.

import { EVENT, MARK, PRESENCE, copyOf, encodeValues } from "../src/events.js";
import { intercept } from "./sockets.js";

const [WRITE_WAIT, PRESENCE_WAIT] = [2000, 15_000];

const status = (code, level = "error") => ({ type: EVENT.status, name: `SharedObject.${code}`, level });

export class Cluster {
  /** By name: `{version, slots, messages}`. A slot is `{data, version, session}`, and has no data after its removal. */
  objects = new Map();
  /** The state of each host that is not well: "dead" or "frozen". */
  faults = new Map();
  hasMajority = true;
  #links = new Set();
  #sessions = new Map();
  /** Proposals that wait for a majority. */
  #log = [];
  #index = 0;
  #random;

  constructor(test, random) {
    this.#random = random;
    this.clock = intercept(test, (peer) => this.#accept(peer));
  }

  /** Lets the clock run. Each connection carries some of its waiting steps every 50 ms. */
  async pass(milliseconds) {
    for (let left = milliseconds; left > 0; left -= 50) {
      for (const link of this.#links) {
        const fault = this.faults.get(link.peer.url.host);
        if (fault === "dead" && link.peer.isOpen) {
          link.steps.length = 0;
          link.peer.close();
        }
        while (fault !== "frozen" && link.steps.length > 0 && this.#random() < 0.9) {
          link.steps.shift()();
        }
        if (!link.peer.isOpen && link.steps.length === 0) {
          this.#links.delete(link);
        }
      }
      while (this.hasMajority && this.#log.length > 0) {
        this.#index++;
        this.#log.shift()();
      }
      await this.clock.pass(50);
    }
  }

  #accept(peer) {
    const link = { peer, steps: [], uses: new Set(), asked: new Set(), next: 1 };
    this.#links.add(link);
    peer.carry = (step) => link.steps.push(step);
    peer.onObject = (message) => this.#handleObject(link, message);
    peer.onCall = (call) => this.#handleCall(link, call);
    peer.onClose = () => setTimeout(() => this.objects.forEach((_, name) => this.#log.push(() => this.#leave(link, name))), PRESENCE_WAIT);
  }

  #handleCall(link, { method, args, resolve }) {
    if (method === "connect") {
      const id = args[0].selvageSession;
      link.session = this.#sessions.get(id) ?? { id, last: 0, answers: new Map(), results: new Map() };
      this.#sessions.set(id, link.session);
      resolve({ code: "NetConnection.Connect.Success", selvageCluster: "1" });
    } else if (method === "selvage.resume") {
      link.next = args[1];
      resolve(true);
    } else if (!link.asked.has(args[0])) {
      throw new Error(`${method} of an object that is not in use`);
    } else {
      const [number, first] = args.slice(-2);
      if (number - first >= 64 || first > number) {
        throw new Error(`the operation ${number} is outside its window from ${first}`);
      }
      const { results } = link.session;
      const decide = (isDropped) => {
        if (!isDropped && !results.has(number)) {
          results.set(number, this.#operate(link, method, args));
        }
        return { value: results.get(number) };
      };
      this.#propose(decide, resolve, () => resolve({ code: "SharedObject.Undecided" }));
    }
  }

  /** A proposal that is not decided in time is answered as undecided, and is then either applied or dropped. */
  #propose(decide, answer, giveUp) {
    let isLate = false;
    const timer = setTimeout(() => {
      isLate = true;
      giveUp();
    }, WRITE_WAIT);
    this.#log.push(() => {
      clearTimeout(timer);
      const result = decide(isLate && this.#random() < 0.5);
      if (!isLate) {
        answer(result);
      }
    });
  }

  #operate(link, method, [name, slot, value, max]) {
    if (method === "selvage.presence") {
      this.#store(name, PRESENCE + link.session.id, slot === null ? undefined : encodeValues({ state: slot }), { link });
      return link.session.id;
    }
    const known = this.objects.get(name).slots.get(slot)?.data;
    const before = known && copyOf(known);
    const after = method === "selvage.increment" ? (before ?? 0) + value : [...(before ?? []), value].slice(-max);
    this.#store(name, slot, encodeValues(after), {});
    return after.length ?? after;
  }

  #leave(link, name) {
    const slot = PRESENCE + link.session?.id;
    if (this.objects.get(name).slots.get(slot)?.link === link) {
      this.#store(name, slot, undefined, {});
    }
  }

  #handleObject(link, { name, version, events }) {
    const object = this.objects.get(name) ?? { version: 1, slots: new Map(), messages: [] };
    this.objects.set(name, object);
    const tell = (...list) => link.uses.has(name) && this.#tell(link, name, list);
    const [{ type, level, data }] = events;
    if (type === EVENT.status) {
      link.asked.add(name);
      this.#log.push(() => {
        link.uses.add(name);
        tell({ type: EVENT.useSuccess }, { type: EVENT.clear }, ...[...object.slots].flatMap(([slot, it]) => (it.data ? [this.#current(name, slot)] : [])));
        // Repeats a few messages that the client already has.
        const from = level ? Number(level.split(".")[1]) - 3 : Infinity;
        object.messages.filter(({ index }) => index > from).forEach((message) => tell(...message.events));
        tell(status("Passed", `1.${this.#index}.0`));
      });
    } else if (type === EVENT.release) {
      [link.uses, link.asked].forEach((names) => names.delete(name));
      this.#log.push(() => this.#leave(link, name));
    } else if (!link.uses.has(name)) {
      throw new Error("a request about an object that is not in use");
    } else {
      const [number, { session }] = [link.next++, link];
      const slots = type === EVENT.send ? [] : events.map((event) => event.name);
      const refuse = (code) => tell(status(code), ...slots.map((slot) => this.#current(name, slot)));
      const decide = (isDropped) => {
        if (number > session.last) {
          session.last = number;
          session.answers.set(number, isDropped ? null : type === EVENT.send ? this.#send(name, data) : this.#write(link, name, version, events));
        }
        return session.answers.get(number);
      };
      const answer = (accepted) => {
        if (!accepted) {
          refuse("Unavailable");
        } else if (type === EVENT.send) {
          tell(status("Position", `1.${this.#index}.0`), status("Sent", String(number)));
        } else {
          const confirmed = events.filter((event) => accepted.includes(event.name));
          const confirm = (event) => ({ type: event.type === EVENT.requestChange ? EVENT.success : EVENT.remove, name: event.name });
          tell(...confirmed.map(confirm), ...slots.filter((slot) => slot !== MARK).map((slot) => this.#current(name, slot)));
        }
      };
      this.#propose(decide, answer, () => refuse("Undecided"));
    }
  }

  #send(name, data) {
    const events = [status("Position", `1.${this.#index}.0`), { type: EVENT.send, data }];
    this.objects.get(name).messages.push({ index: this.#index, events, value: data });
    this.#broadcast(name, events);
    return [];
  }

  /** Returns the slots that were accepted. */
  #write(link, name, version, events) {
    const accepted = events.filter((event) => (this.objects.get(name).slots.get(event.name)?.version ?? 0) <= version);
    for (const event of accepted.filter((one) => !one.name.startsWith("\0"))) {
      this.#store(name, event.name, event.type === EVENT.requestChange ? event.data : undefined, {});
    }
    return accepted.map((event) => event.name);
  }

  #store(name, slot, data, more) {
    const object = this.objects.get(name);
    object.slots.set(slot, { data, version: ++object.version, ...more });
    this.#broadcast(name, [this.#current(name, slot)]);
  }

  #current(name, slot) {
    const data = this.objects.get(name).slots.get(slot)?.data;
    return { type: data ? EVENT.change : EVENT.remove, name: slot, data };
  }

  #broadcast(name, events) {
    this.#links.forEach((link) => link.uses.has(name) && this.#tell(link, name, events));
  }

  #tell(link, name, events) {
    link.peer.object({ name, isPersistent: false, version: this.objects.get(name).version, events });
  }
}
