// SharedObject: an object that clients use too. Changes go through the Raft log, like theirs.
(function (host, api) {
    "use strict";

    const hidden = new WeakMap();
    /** The state of each open object, by its kind and name, and by its number. */
    const byKey = new Map();
    const byNumber = new Map();
    // Objects of other servers, by their own numbers.
    const proxies = new Map();
    let last = 0;

    /** The state of an object, unless the script has closed it. */
    function of(object) {
        const own = hidden.get(object);
        return own?.object === object ? own : undefined;
    }

    /** `/a//b` is `a/b`. */
    const normal = (name) => String(name).split("/").filter(Boolean).join("/");
    const keyOf = (name, isPersistent) => (isPersistent ? "persistent " : "temporary ") + normal(name);

    /** A value as a client would receive it. A slot shares no object with the script. */
    const copy = (value) => (value !== null && ["object", "function"].includes(typeof value) ? host("copy", value) : value);

    /** Passes a request to the host. While the script has the lock, requests wait for `unlock`. */
    function request(own, name, ...args) {
        const before = own.held[own.held.length - 1];
        if (own.locks === 0) {
            host(name, own.number, ...args);
        } else if (name === "objectWrite" && before?.[0] === name) {
            before[1].push(...args[0]);
        } else {
            own.held.push([name, ...args]);
        }
    }

    function unlock(own) {
        own.locks = 0;
        try {
            for (const [name, ...args] of own.held.splice(0)) {
                host(name, own.number, ...args);
            }
        } finally {
            host("objectUnlock", own.number);
        }
    }

    function noteChange(own) {
        own.isAhead = true;
        own.isDirty = own.isPersistent;
    }

    /** `undefined` removes the slot. */
    function set(own, name, value) {
        request(own, "objectWrite", [[name, value]]);
        own.unanswered.set(name, (own.unanswered.get(name) || 0) + 1);
        if (own.slots.get(name) !== value) {
            noteChange(own);
        }
        if (value === undefined) {
            own.slots.delete(name);
        } else {
            own.slots.set(name, value);
        }
    }

    function clear(own) {
        request(own, "objectClear");
        own.clears += 1;
        if (own.slots.size > 0) {
            noteChange(own);
        }
        own.slots.clear();
    }

    function send(own, handler, args) {
        if (own.held.length === 0) {
            host("objectSend", own.number, handler, args);
        } else {
            request(own, "objectSend", handler, args.map(copy));
        }
    }

    /** Whether the Raft log has all changes of the script. */
    const isSettled = (own) => own.unanswered.size === 0 && own.clears === 0;

    /** A closed object stays open until its changes are made, so that the next `get` sees them. */
    function releaseIfDone(own) {
        if (own.object === undefined && isSettled(own) && byNumber.delete(own.number)) {
            byKey.delete(own.key);
            host("objectClose", own.number);
        }
    }

    /** Makes an object stand for the one at the other end of a connection. */
    function link(own, connection) {
        unlink(own);
        api.part("proxy");
        last += 1;
        own.proxy = new api.Proxied(last, connection, [own.name, own.isPersistent], {
            object: own.object,
            slots: () => own.slots,
            write: (name, value) => set(own, name, value),
            clear: () => clear(own),
            send: (handler, args) => send(own, handler, args),
            unlink: () => unlink(own),
        });
        proxies.set(last, own.proxy);
    }

    function unlink(own) {
        own.proxy?.close();
        proxies.delete(own.proxy?.number);
        own.proxy = undefined;
    }

    api.handleConnection = function (connection) {
        for (const proxy of proxies.values()) {
            if (proxy.connection === connection) {
                proxy.handleConnection();
            }
        }
    };

    /** The proxy of an object, if the script has made it stand for another one. */
    api.proxyOf = (name, isPersistent) => byKey.get(keyOf(name, isPersistent))?.proxy;

    /** `application.clearSharedObjects` applies at once to the objects that the script has open. */
    api.clearObjects = function (pattern) {
        for (const own of byKey.values()) {
            if (own.proxy === undefined && host("matches", pattern, own.name)) {
                clear(own);
            }
        }
    };

    function open(name, isPersistent) {
        last += 1;
        const found = host("objectOpen", last, name, isPersistent);
        if (found === null) {
            return undefined;
        }
        const own = {
            number: last,
            name,
            isPersistent,
            key: keyOf(name, isPersistent),
            object: undefined,
            proxy: undefined,
            slots: new Map(found[1]),
            version: found[0],
            // The script has changed a slot, and `version` does not count that yet.
            isAhead: false,
            isDirty: false,
            locks: 0,
            held: [],
            // Slots that the script has changed, until the Raft log has done so. What others did before does not count.
            unanswered: new Map(),
            // The same for `clear`.
            clears: 0,
            // `slots` includes the changes up to this version, whose events may still come.
            known: 0,
        };
        byKey.set(own.key, own);
        byNumber.set(own.number, own);
        return own;
    }

    class SharedObject {
        static get(name, isPersistent, connection) {
            if (name === undefined || name === null || (connection && !api.isConnection?.(connection))) {
                return null;
            }
            const own = byKey.get(keyOf(name, isPersistent)) ?? open(normal(name), Boolean(isPersistent));
            if (own === undefined) {
                return null;
            }
            if (own.object === undefined) {
                own.object = api.hide(new SharedObject(), { autoCommit: true, resyncDepth: -1 });
                hidden.set(own.object, own);
            }
            if (connection && own.proxy?.connection !== connection) {
                link(own, connection);
            }
            return own.object;
        }
        // Every change goes to the Raft log at once, so `commit` and `flush` only reset `isDirty`.
        static commit(name) {
            const all = name === undefined || name === null ? [...byKey.values()] : [byKey.get(keyOf(name, true))];
            for (const own of all.filter(Boolean)) {
                own.isDirty = false;
            }
            return !all.includes(undefined);
        }
        get name() {
            return hidden.get(this)?.name;
        }
        get version() {
            const own = hidden.get(this);
            if (own?.isAhead && own.locks === 0) {
                // An empty write ends the batch, so that later changes have a later version.
                host("objectWrite", own.number, []);
                own.version += 1;
                own.isAhead = false;
            }
            return own?.version;
        }
        get isDirty() {
            return of(this)?.isDirty ?? false;
        }
        getProperty(name) {
            return copy(of(this)?.slots.get(String(name))) ?? null;
        }
        setProperty(name, value) {
            const own = of(this);
            if (own !== undefined) {
                const stored = copy(value) ?? undefined;
                set(own, String(name), stored);
                own.proxy?.write(String(name), stored);
            }
        }
        getPropertyNames() {
            return [...(of(this)?.slots.keys() ?? [])];
        }
        size() {
            return of(this)?.slots.size ?? 0;
        }
        lock() {
            const own = of(this);
            if (own === undefined || own.proxy !== undefined) {
                return -1;
            }
            if (own.locks === 0) {
                // Nobody else changes the object from now on, and these are its slots.
                const found = host("objectLock", own.number);
                if (found === null) {
                    host("warn", "the shared object " + own.name + " cannot be locked now: lock() returns -1");
                    return -1;
                }
                own.known = found[0];
                own.version = Math.max(own.version, own.known);
                own.slots = new Map(found[1]);
            }
            own.locks += 1;
            return own.locks;
        }
        unlock() {
            const own = of(this);
            if (own === undefined || (own.proxy !== undefined && own.locks === 0)) {
                return -1;
            }
            if (own.locks === 1) {
                unlock(own);
            } else if (own.locks > 1) {
                own.locks -= 1;
            }
            return own.locks;
        }
        send(handler, ...args) {
            const own = of(this);
            if (own === undefined || handler === undefined || handler === null) {
                return false;
            }
            if (own.proxy !== undefined) {
                return own.proxy.send(String(handler), args.map(copy));
            }
            send(own, String(handler), args);
            return true;
        }
        mark(handler, ...args) {
            return this.send(handler, ...args);
        }
        clear() {
            const own = of(this);
            if (own !== undefined) {
                clear(own);
                own.proxy?.clear();
            }
            return own !== undefined;
        }
        flush() {
            const own = of(this);
            if (own !== undefined) {
                own.isDirty = false;
            }
            return own !== undefined;
        }
        purge() {
            // Deletions are forgotten when no client needs them.
        }
        close() {
            const own = of(this);
            if (own === undefined) {
                return false;
            }
            if (own.locks > 0) {
                unlock(own);
            }
            unlink(own);
            own.object = undefined;
            own.isDirty = false;
            releaseIfDone(own);
            return true;
        }
    }
    api.define("SharedObject", SharedObject);

    /** Applies a change of somebody else, unless `slots` has a newer state. Returns the entry for `onSync`. */
    function apply(own, isOld, [code, name, value]) {
        const isCurrent = !isOld && own.clears === 0;
        own.isDirty = own.isPersistent;
        if (code === "clear") {
            if (isCurrent) {
                own.slots = new Map([...own.slots].filter(([slot]) => own.unanswered.has(slot)));
                own.proxy?.clear();
                own.slots.forEach((kept, slot) => own.proxy?.write(slot, kept));
            }
            return { code };
        }
        const oldValue = own.slots.get(name);
        if (!isCurrent || own.unanswered.has(name)) {
            return { code, name, oldValue: copy(oldValue) };
        }
        if (code === "delete") {
            own.slots.delete(name);
        } else {
            own.slots.set(name, value);
        }
        own.proxy?.write(name, value);
        return { code, name, oldValue };
    }

    api.on.object = function (number, version, events) {
        const own = byNumber.get(number);
        if (own === undefined) {
            proxies.get(number)?.handle(events);
            return;
        }
        const { object, unanswered } = own;
        const isOld = version <= own.known;
        if (events.length === 1 && events[0][0] === "all") {
            const all = new Map(events[0][2]);
            const removed = [...own.slots.keys()].filter((name) => !all.has(name)).map((name) => ["delete", name]);
            // A proxy must not pass on unchanged slots: the other server may have newer values.
            const isDue = ([name, value]) => own.proxy === undefined || host("amfWrite", own.slots.get(name), 0) !== host("amfWrite", value, 0);
            events = removed.concat([...all].filter(isDue).map(([name, value]) => ["change", name, value]));
        }
        own.version = Math.max(version, own.version);
        // The error of a handler is thrown at the end, when `slots` has all changes.
        const errors = [];
        const tell = (name, args) => {
            try {
                if (object !== undefined && own.object === object) {
                    api.tell(object, name, ...args);
                }
            } catch (error) {
                errors.push(error);
            }
        };
        const changes = [];
        const report = () => changes.length > 0 && tell("onSync", [changes.splice(0)]);
        for (const event of events) {
            const [code, name, value] = event;
            if (code === "send") {
                report();
                own.proxy?.handleMessage(name, value.map(copy));
                // Handlers belong to one object.
                if (object !== undefined && Object.hasOwn(object, name) && api.mayCall("sharedobject", name)) {
                    tell(name, value);
                }
            } else if (code === "written") {
                const left = unanswered.get(name) - 1;
                if (left > 0) {
                    unanswered.set(name, left);
                } else {
                    unanswered.delete(name);
                }
            } else if (code === "cleared" && own.clears > 0) {
                own.clears -= 1;
            } else if (code === "status") {
                report();
                unanswered.clear();
                own.clears = 0;
                tell("onStatus", [api.status(name, "error")]);
            } else {
                changes.push(apply(own, isOld, code === "cleared" ? ["clear"] : event));
            }
        }
        if (isSettled(own)) {
            own.version = Math.max(version, own.known, version === 0 ? own.version : 0);
            own.isAhead = false;
            own.isDirty &&= !object?.autoCommit;
        }
        report();
        releaseIfDone(own);
        if (errors.length > 0) {
            throw errors[0];
        }
    };
})
