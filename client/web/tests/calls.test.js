// Which failed calls a MultiConnection repeats.

import assert from "node:assert/strict";
import { test } from "node:test";

import { connect, idle } from "./edges.js";

const [FAILED, UNDECIDED, REPEATED] = ["NetConnection.Call.Failed", "NetConnection.Call.Undecided", "repeated"];

/** The codes, their usual descriptions, and what becomes of the call. */
const CAUSES = [
  ["unreachable", "The application cannot be reached now.", REPEATED],
  ["lost", "The server of the application was lost. The call may have been carried out.", REPEATED],
  ["unknown_client", "The application does not know this client.", REPEATED],
  ["overloaded", "The application is overloaded. Try again later.", FAILED],
  ["undecided", "It is not known whether the call has taken effect.", UNDECIDED],
];

/** Fails the first attempt of a call with this status. */
async function outcome(t, info) {
  const { connection, edges } = await connect(t);
  await edges[0].offer();
  await edges[1].offer();
  const result = connection.call("add").catch(({ code }) => code);
  await idle();
  edges[0].calls[0].fail({ code: FAILED, ...info });
  await idle();
  edges[1].calls[0]?.resolve(REPEATED);
  return result;
}

for (const [selvageCause, description, expected] of CAUSES) {
  test(`the code ${selvageCause} decides, whatever the description`, async (t) => {
    assert.equal(await outcome(t, { selvageCause, description: "Other words." }), expected);
  });

  test(`a script that fails with the sentence for ${selvageCause} is not called again`, async (t) => {
    assert.equal(await outcome(t, { selvageCause: "application", description }), FAILED);
  });
}
