// Methods that others call.

/** Prototypes of this library's classes. Others may not call their methods. @type {WeakSet<object>} */
export const UNCALLABLE = new WeakSet();

/**
 * Calls a method of a program, if it has one of this name. What it throws is reported as any mistake of the program, and
 * does not end the connection.
 * @param {any} client
 * @param {string} method
 * @param {unknown[]} args
 * @returns {Promise<any> | null} `null` if there is no such method.
 */
export function call(client, method, args) {
  return hasMethod(client, method) ? (async () => client[method](...args))() : null;
}

/**
 * Names come from other clients. So only the program's own methods count: not `constructor`, no getter of a class, and nothing
 * that is inherited from `Object`, `HTMLElement` or another class of the platform.
 * @param {any} client
 * @param {string} method
 */
function hasMethod(client, method) {
  if (Object.hasOwn(client ?? {}, method)) {
    return typeof client[method] === "function";
  }
  for (let level = client; level && method !== "constructor" && !isBuiltIn(level); level = Object.getPrototypeOf(level)) {
    if (Object.hasOwn(level, method)) {
      return typeof Object.getOwnPropertyDescriptor(level, method)?.value === "function";
    }
  }
  return false;
}

/** @param {object} prototype */
function isBuiltIn(prototype) {
  const type = Object.getOwnPropertyDescriptor(prototype, "constructor")?.value;
  if (typeof type !== "function") {
    return false;
  }
  // Node writes classes such as EventTarget in JavaScript. Unlike the functions of a page, they are not enumerable.
  const isGlobal = Reflect.get(globalThis, type.name) === type && !Object.keys(globalThis).includes(type.name);
  return UNCALLABLE.has(prototype) || isGlobal || /\{\s*\[native code\]\s*\}$/.test(Function.prototype.toString.call(type));
}

/** Calls a listener of the program. An exception is reported, and does not propagate. @param {() => void} listener */
export function notify(listener) {
  try {
    listener();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
