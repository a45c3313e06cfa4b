// Edges and origins that send the description of a failure without its code.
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
