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
     * @property {(handler: string, args: unknown[]) => void} send
     */

    api.Proxied = class {
        #isOpen = false;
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
            const wasOpen = this.#isOpen;
            this.#isOpen = this.connection.isConnected;
            if (this.#isOpen && !wasOpen) {
                this.#passedOn = [];
                host("objectProxy", this.number, api.connection(this.connection), ...this.identity);
                for (const [name, value] of this.#waiting) {
                    this.write(name, value);
                }
                this.#waiting.clear();
            }
        }

        write(/** @type {string} */ name, /** @type {unknown} */ value) {
            if (this.#isOpen) {
                host("objectWrite", this.number, [[name, value]]);
            } else {
                this.#waiting.set(name, value);
            }
        }

        /** Returns whether there is a connection. */
        send(/** @type {string} */ handler, /** @type {unknown[]} */ args) {
            if (this.#isOpen) {
                host("objectSend", this.number, handler, args);
            }
            return this.#isOpen;
        }

        /** A message was sent to the copy. */
        handleMessage(/** @type {string} */ handler, /** @type {unknown[]} */ args) {
            if (!isEcho(this.#copied, [handler, args]) && this.send(handler, args)) {
                expect(this.#passedOn, [handler, args]);
            }
        }

        close() {
            host("objectClose", this.number);
        }

        /** Events of the other server. A `change` follows each `written`, with the value that the server has. */
        handle(/** @type {[string, string, any][]} */ events) {
            const { copy } = this;
            /** @type {object[]} */
            const changes = [];
            const written = new Set();
            const set = (/** @type {string} */ name, /** @type {unknown} */ value) => {
                const oldValue = copy.slots().get(name);
                const isNew = encoded(oldValue) !== encoded(value);
                if (isNew) {
                    copy.write(name, value);
                }
                if (written.has(name)) {
                    changes.push({ code: "success", name });
                } else if (isNew) {
                    changes.push({ code: value === undefined ? "delete" : "change", name, oldValue });
                }
            };
            for (const [code, name, value] of events) {
                if (code === "all") {
                    const all = new Map(value);
                    changes.push({ code: "clear" });
                    for (const slot of new Set([...copy.slots().keys(), ...all.keys()])) {
                        set(String(slot), all.get(slot));
                    }
                } else if (code === "written") {
                    written.add(name);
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
