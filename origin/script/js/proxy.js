// `SharedObject.get(name, persistent, connection)`: an object that stands for one of another instance or server.
//
// The instance's own object of that name is a copy. What the script or a client writes to it is passed on, and what the other
// server decides is written to it. So the other server's order of writes applies.
// oxlint-disable-next-line no-unused-expressions -- the host calls it
(function (/** @type {any} */ host, /** @type {any} */ api) {
    "use strict";

    /** Values and messages are compared by their encoding. */
    const encoded = (/** @type {unknown} */ value) => host("amfWrite", value, 0);

    /** Messages whose echo is awaited. A server that refuses one sends none. */
    const ECHOES_MAX = 1024;

    /** Proxies in a row that a probe for a loop passes. */
    const HOPS_MAX = 16;

    /** Milliseconds until a server that does not answer the probe counts as no part of a loop. */
    const PROBE_TIMEOUT = 5000;

    /** Presence belongs to the clients of one object, and only they can change it. A proxy passes none in either direction. */
    const isPresence = (/** @type {string} */ slot) => slot.startsWith("selvage.presence:");

    /** Notes that a message will come back. */
    function expect(/** @type {string[]} */ echoes, /** @type {unknown[]} */ message) {
        if (echoes.push(encoded(message)) > ECHOES_MAX) {
            echoes.shift();
        }
    }

    /** Whether a message was expected. */
    function isEcho(/** @type {string[]} */ echoes, /** @type {unknown[]} */ message) {
        const place = echoes.length === 0 ? -1 : echoes.indexOf(encoded(message));
        return place >= 0 && echoes.splice(place, 1).length > 0;
    }

    /**
     * @typedef {object} Copy The instance's own object.
     * @property {any} object What the script has.
     * @property {() => Map<string, unknown>} slots
     * @property {(name: string, value: unknown) => void} write `undefined` removes the slot.
     * @property {() => void} clear
     * @property {(handler: string, args: unknown[]) => void} send
     * @property {() => void} unlink Makes it an ordinary object again.
     */

    api.Proxied = class {
        #isOpen = false;
        /** Identifies this proxy in a probe. */
        #id = host("random");
        /** Set while the probe of a new connection has no answer. @type {{timer: number} | undefined} */
        #probe = undefined;
        /** Messages that wait for that answer, and whether clients of the copy have had them. @type {[string, unknown[], boolean][]} */
        #early = [];
        /** The object was cleared before the writes that wait. */
        #isCleared = false;
        /** Writes that wait for the connection. @type {Map<string, unknown>} */
        #waiting = new Map();
        /** Messages of clients that the other server will repeat. @type {string[]} */
        #passedOn = [];
        /** Messages of the other server that the copy will repeat. @type {string[]} */
        #copied = [];

        /**
         * @param {number} number Names the other server's object in actions and events.
         * @param {any} connection
         * @param {[string, boolean]} identity Its name, and whether it is persistent.
         * @param {Copy} copy
         */
        constructor(number, connection, identity, copy) {
            this.number = number;
            this.connection = connection;
            this.identity = identity;
            this.copy = copy;
            this.handleConnection();
        }

        /** The connection was opened or lost. */
        handleConnection() {
            if (!this.connection.isConnected) {
                this.#reset();
            } else if (!this.#isOpen && this.#probe === undefined) {
                const end = (/** @type {boolean} */ isLoop) => this.#probe === probe && (isLoop ? this.#endLoop() : this.#open());
                /** @type {{timer: number}} */
                const probe = { timer: api.setTimeout(() => end(false), PROBE_TIMEOUT) };
                this.#probe = probe;
                this.#ask(this.#id, HOPS_MAX, end);
            }
        }

        #reset() {
            api.clearTimeout(this.#probe?.timer);
            this.#probe = undefined;
            this.#isOpen = false;
            return this.#early.splice(0);
        }

        /**
         * Asks whether the object at the other end is the proxy `id`, or stands for it through further proxies. In such a
         * loop every message would circle for ever. Other servers answer that they have no such method.
         */
        #ask(/** @type {unknown} */ id, /** @type {number} */ hops, /** @type {(isLoop: boolean) => void} */ answer) {
            const responder = { onResult: (/** @type {unknown} */ result) => answer(result === "loop"), onStatus: () => answer(false) };
            if (!this.connection.call("__proxyLoop", responder, ...this.identity, id, hops)) {
                answer(false);
            }
        }

        /** The probe of a proxy has reached this one. */
        handleProbe(/** @type {unknown} */ id, /** @type {number} */ hops, /** @type {(isLoop: boolean) => void} */ answer) {
            if (id !== this.#id && hops > 0) {
                this.#ask(String(id).slice(0, this.#id.length), Math.min(hops, HOPS_MAX) - 1, answer);
            } else {
                answer(id === this.#id);
            }
        }

        #endLoop() {
            const early = this.#reset();
            host("warn", "the proxied shared object " + this.identity[0] + " leads back to itself, so it is an ordinary object");
            this.copy.unlink();
            for (const [handler, args, isDelivered] of early) {
                if (!isDelivered) {
                    this.copy.send(handler, args);
                }
            }
        }

        #open() {
            const early = this.#reset();
            this.#isOpen = true;
            this.#passedOn = [];
            host("objectProxy", this.number, api.connection(this.connection), ...this.identity);
            if (this.#isCleared) {
                this.#isCleared = false;
                this.clear();
            }
            for (const [name, value] of this.#waiting) {
                this.write(name, value);
            }
            this.#waiting.clear();
            early.forEach((message) => this.#pass(...message));
        }

        clear() {
            if (this.#isOpen) {
                host("objectClear", this.number);
            } else {
                this.#waiting.clear();
                this.#isCleared = true;
            }
        }

        write(/** @type {string} */ name, /** @type {unknown} */ value) {
            if (isPresence(name)) {
                return;
            }
            if (this.#isOpen) {
                host("objectWrite", this.number, [[name, value]]);
            } else {
                this.#waiting.set(name, value);
            }
        }

        /** Passes a message to the other server. Returns whether there is a connection. */
        #pass(/** @type {string} */ handler, /** @type {unknown[]} */ args, /** @type {boolean} */ isDelivered) {
            if (!this.#isOpen) {
                return this.#probe !== undefined && this.#early.length < ECHOES_MAX && this.#early.push([handler, args, isDelivered]) > 0;
            }
            host("objectSend", this.number, handler, args);
            if (isDelivered) {
                expect(this.#passedOn, [handler, args]);
            }
            return true;
        }

        /** A message of the script. Returns whether there is a connection. */
        send(/** @type {string} */ handler, /** @type {unknown[]} */ args) {
            return this.#pass(handler, args, false);
        }

        /** A message was sent to the copy. */
        handleMessage(/** @type {string} */ handler, /** @type {unknown[]} */ args) {
            if (!isEcho(this.#copied, [handler, args])) {
                this.#pass(handler, args, true);
            }
        }

        close() {
            this.#reset();
            host("objectClose", this.number);
        }

        /** Events of the other server. A `change` follows each `written` and `rejected`, with the value that the server has. */
        handle(/** @type {[string, string, any][]} */ events) {
            const { copy } = this;
            /** @type {object[]} */
            const changes = [];
            /** The outcomes of this instance's writes. @type {Map<string, string>} */
            const outcomes = new Map();
            const set = (/** @type {string} */ name, /** @type {unknown} */ value, isAfterClear = false) => {
                if (isPresence(name)) {
                    return;
                }
                const oldValue = copy.slots().get(name);
                const isNew = encoded(oldValue) !== encoded(value);
                if (isNew) {
                    copy.write(name, value);
                }
                if (outcomes.get(name) === "written") {
                    changes.push({ code: "success", name });
                } else if (outcomes.has(name)) {
                    changes.push({ code: "reject", name, oldValue });
                } else if (isAfterClear) {
                    changes.push({ code: "change", name, oldValue: undefined });
                } else if (isNew) {
                    changes.push({ code: value === undefined ? "delete" : "change", name, oldValue });
                }
            };
            for (const [code, name, value] of events) {
                if (code === "all") {
                    const all = new Map(value);
                    changes.push({ code: "clear" });
                    if ([...copy.slots().keys()].some((slot) => !all.has(slot) && !isPresence(slot))) {
                        copy.clear();
                    }
                    all.forEach((content, slot) => set(String(slot), content, true));
                } else if (code === "written" || code === "rejected") {
                    outcomes.set(name, code);
                } else if (code === "status") {
                    api.tell(copy.object, "onStatus", api.status(name, "error"));
                } else if (code !== "send") {
                    set(name, value);
                } else if (!isEcho(this.#passedOn, [name, value])) {
                    expect(this.#copied, [name, value]);
                    copy.send(name, value);
                }
            }
            if (changes.length > 0) {
                api.tell(copy.object, "onSync", changes);
            }
        }
    };
})
