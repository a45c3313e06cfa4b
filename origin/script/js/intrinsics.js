// Keeps the engine's globals and methods for the API. Scripts of their time bring their own `Map`, `Array.prototype.find` or
// `String.prototype.replace`. `src/parts.rs` binds the other parts to what is kept here.
// oxlint-disable-next-line no-unused-expressions -- the host calls it
(function (/** @type {any} */ _host, /** @type {any} */ api, /** @type {string[]} */ globals, /** @type {string[]} */ methods) {
    "use strict";

    const { assign, create, defineProperty, hasOwn } = Object;
    const { exec } = RegExp.prototype;
    const { Proxy } = globalThis;

    /** A descriptor or a handler must not inherit what a script has added to `Object.prototype`, such as `get`. */
    const bare = (/** @type {object} */ object) => assign(create(null), object);

    /** Makes `owner.__name` what the API calls in place of `owner.name`. */
    api.keep = function (/** @type {object} */ owner, /** @type {string} */ name, /** @type {unknown} */ value) {
        defineProperty(owner, "__" + name, bare({ value, configurable: true, writable: true }));
    };

    /** @type {any[]} */
    const owners = [Object, Array, Array.prototype, String.prototype, RegExp.prototype];
    for (const name of methods) {
        // Other objects have their own methods of these names.
        api.keep(Object.prototype, name, /** @this {any} */ function (/** @type {unknown[]} */ ...args) {
            return this[name](...args);
        });
        for (const owner of owners) {
            if (hasOwn(owner, name)) {
                api.keep(owner, name, owner[name]);
            }
        }
    }
    api.keep(Object, "defineProperty", (/** @type {object} */ owner, /** @type {string} */ name, /** @type {object} */ descriptor) =>
        defineProperty(owner, name, bare(descriptor)),
    );
    api.keep(RegExp.prototype, "test", /** @this {RegExp} */ function (/** @type {string} */ text) {
        return exec.call(this, text) !== null;
    });

    api.globals = create(null);
    for (const name of globals) {
        api.globals[name] = Reflect.get(globalThis, name);
    }
    api.globals.Proxy = function (/** @type {object} */ target, /** @type {object} */ handler) {
        return new Proxy(target, bare(handler));
    };
})
