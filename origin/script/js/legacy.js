// Members of JavaScript 1.5 to 1.8 that the engine lacks. This is evaluated before a script that names one of them.
// oxlint-disable-next-line no-unused-expressions -- the host calls it
(function (/** @type {any} */ _host, /** @type {any} */ api) {
    "use strict";

    /** Defines members, unless a script has its own. */
    function supply(/** @type {object} */ owner, /** @type {Record<string, unknown>} */ members) {
        for (const name of Object.keys(members).filter((name) => !Object.hasOwn(owner, name))) {
            api.hide(owner, { [name]: members[name] });
        }
    }

    // ----- the last match

    /** @type {RegExpExecArray | null} */
    let last = null;
    const { exec } = RegExp.prototype;
    // `test`, `match`, `replace`, `search` and `split` call it, too.
    api.hide(RegExp.prototype, {
        /** @this {RegExp} */
        exec(/** @type {string} */ text) {
            const found = exec.call(this, text);
            last = found ?? last;
            return found;
        },
    });
    // Matches of the API are not those of the script.
    for (const name of ["match", "replace", "split"]) {
        const kept = Reflect.get(String.prototype, "__" + name);
        api.keep(String.prototype, name, /** @this {string} */ function (/** @type {unknown[]} */ ...args) {
            const before = last;
            const result = kept.apply(this, args);
            last = before;
            return result;
        });
    }

    /** @type {[string[], (match: RegExpExecArray) => string | undefined][]} */
    const parts = [
        [["input", "$_"], (match) => match.input],
        [["lastMatch", "$&"], (match) => match[0]],
        [["lastParen", "$+"], (match) => (match.length > 1 ? match[match.length - 1] : "")],
        [["leftContext", "$`"], (match) => match.input.slice(0, match.index)],
        [["rightContext", "$'"], (match) => match.input.slice(match.index + match[0].length)],
    ];
    for (let group = 1; group <= 9; group++) {
        parts.push([["$" + group], (match) => match[group]]);
    }
    for (const [names, part] of parts) {
        for (const name of names) {
            Object.defineProperty(RegExp, name, { get: () => (last && part(last)) ?? "", set() {}, configurable: true });
        }
    }

    // ----- values as source text

    const { stringify } = JSON;

    /** @returns {string} An object that contains itself is empty there. */
    function source(/** @type {any} */ value, /** @type {Set<object>} */ open) {
        if (typeof value === "string") {
            return stringify(value);
        }
        if (value === undefined) {
            return "(void 0)";
        }
        if (typeof value === "function") {
            return `(${value})`;
        }
        if (value === null || typeof value !== "object" || value instanceof RegExp) {
            return String(value);
        }
        for (const wrapper of [Boolean, Date, Number, String]) {
            if (value instanceof wrapper) {
                return `(new ${wrapper.name}(${source(value.valueOf(), open)}))`;
            }
        }
        if (open.has(value)) {
            return Array.isArray(value) ? "[]" : "{}";
        }
        open.add(value);
        const key = (/** @type {string} */ name) => (/^([a-z_$][\w$]*|\d+)$/i.test(name) ? name : stringify(name));
        const members = Array.isArray(value)
            ? value.map((element) => source(element, open))
            : Object.keys(value).map((name) => `${key(name)}:${source(value[name], open)}`);
        open.delete(value);
        if (Array.isArray(value)) {
            return `[${members.join(", ")}]`;
        }
        return open.size === 0 ? `({${members.join(", ")}})` : `{${members.join(", ")}}`;
    }

    supply(globalThis, { uneval: (/** @type {unknown} */ value) => source(value, new Set()) });
    supply(String.prototype, {
        quote() {
            return stringify(String(this));
        },
    });

    supply(Object.prototype, {
        toSource() {
            return source(Object(this), new Set());
        },
        /** `handler(name, old, new)` returns the value that an assignment sets. @this {any} */
        watch(/** @type {string} */ name, /** @type {Function} */ handler) {
            let value = this[name];
            let isRunning = false;
            const set = (/** @type {unknown} */ given) => {
                // The handler may assign it.
                if (isRunning) {
                    value = given;
                    return;
                }
                isRunning = true;
                try {
                    value = handler.call(this, name, value, given);
                } finally {
                    isRunning = false;
                }
            };
            Object.defineProperty(this, name, { get: () => value, set, configurable: true, enumerable: true });
        },
        /** @this {any} */
        unwatch(/** @type {string} */ name) {
            if (Object.hasOwn(this, name)) {
                Object.defineProperty(this, name, { value: this[name], writable: true });
            }
        },
    });
})
