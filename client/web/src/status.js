// Statuses of the server, and the errors that promises are rejected with.

/**
 * What a server says about a connection, a call or an object.
 * @typedef {object} Info
 * @property {string} code Such as `NetConnection.Connect.Success`.
 * @property {string} level
 * @property {string} [description]
 * @property {any} [application] The value with which a script has rejected the client.
 * @property {number} [cluster] With a `MirrorConnection`: the index of the cluster that the status comes from.
 * @property {string} [selvageCause] Why a call or a connection has failed, such as `overloaded`. A call is repeated after
 *   `unreachable`, `lost` and `unknown_client`, and never after `overloaded`, `undecided` or `application`.
 * @property {string} [selvageCluster] Equal at all edges that serve the same instance of an application.
 * @property {number | null} [seconds] With `Chat.TooFast` and `Chat.Muted`: how long the writer must wait.
 * @property {number} [selvageRooms] Present if the edge has increments, appends and presence, and keeps messages.
 */

/** The object or its connection is closed, or `connect` was not called within a second. */
export const CLOSED = "NetConnection.Connect.Closed";

/** The method is missing or has failed, or no edge has reached the script for 30 s. */
export const CALL_FAILED = "NetConnection.Call.Failed";

/** The outcome of a request is unknown: it may have been applied, or be applied later. */
export const UNDECIDED = "SharedObject.Undecided";

/** A request was not applied, and never will be. */
export const UNAVAILABLE = "SharedObject.Unavailable";

/** The object cannot be opened, or a request exceeds a limit. */
export const FAILED = "SharedObject.ObjectCreationFailed";

/** The object exists with the other value of `persistent`. */
export const BAD_PERSISTENCE = "SharedObject.BadPersistence";

/** Another client has changed the slot before this `set`. */
export const CONFLICT = "SharedObject.Conflict";

/** Messages of the object may be missing. Its slots are complete. */
export const MISSED = "SharedObject.Missed";

/** The access rules or the script forbid reading the object. */
export const NO_READ_ACCESS = "SharedObject.NoReadAccess";

/** The access rules or the script forbid the request, or a value is too large. */
export const NO_WRITE_ACCESS = "SharedObject.NoWriteAccess";

/** The client exceeds the rate limit of its access rule. */
export const TOO_FAST = "SharedObject.TooFast";

/** Statuses of objects have no description on the wire. */
const DESCRIPTIONS = new Map([
  [BAD_PERSISTENCE, "the object exists with the other persistence"],
  [CLOSED, "the connection or the object is closed"],
  [CONFLICT, "another client has changed the slot first"],
  [FAILED, "a limit of the server was reached, or the cluster does not answer"],
  [NO_READ_ACCESS, "this client may not read the object"],
  [NO_WRITE_ACCESS, "this client may not write to the object, or the value is too large"],
  [UNAVAILABLE, "the cluster did not answer in time, and nothing was changed"],
  [UNDECIDED, "it is not known whether the request has taken effect"],
]);

/** A refusal by the server. `code` is that of its status, and `info` is the whole status. */
export class StatusError extends Error {
  /** The error for a status. @param {Partial<Info> | null | undefined} info */
  constructor(info) {
    super(info?.description || info?.code || "the server gave no reason");
    this.name = "StatusError";
    this.code = info?.code ?? "";
    /** The whole status. */
    this.info = info ?? {};
  }
}

/** The error for a status without a description. @param {string} code */
export function errorOf(code) {
  const text = DESCRIPTIONS.get(code);
  return new StatusError({ code, level: "error", description: text && `${code}: ${text}` });
}
