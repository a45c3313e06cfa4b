// Edges and origins that send the description of a failure or a dismissal without its code.
// Last needed for release 0.3.0.

const CAUSES = new Map([
  ["The application cannot be reached now.", "unreachable"],
  ["The server of the application was lost. The call may have been carried out.", "lost"],
  ["The application does not know this client.", "unknown_client"],
  ["The application is overloaded. Try again later.", "overloaded"],
  ["It is not known whether the call has taken effect.", "undecided"],
]);

/**
 * The code of the cause that a node without codes means by this description; empty if there is none.
 * @param {string} description
 * @returns {string}
 */
export function causeOfDescription(description) {
  return CAUSES.get(description) ?? (description.startsWith("Method not found") ? "application" : "");
}

/**
 * Whether a status without a code of its cause says that the script has rejected, redirected or disconnected the client.
 * @param {Partial<import("./status.js").Info> & {ex?: {redirect?: string}}} info
 */
export function looksDismissed(info) {
  if (info.code === "NetConnection.Connect.Rejected") {
    return info.application !== undefined || info.ex?.redirect !== undefined;
  }
  return info.code === "NetConnection.Connect.Closed" && info.description === "The application has closed the connection.";
}
