// The codec configurations that a publisher sends.

import assert from "node:assert/strict";
import { test } from "node:test";

import { configuration } from "../src/configuration.js";

const [SPS, PPS] = ["6742c02ad9005005ba10000003001001e84800f1832480", "68cb8cb2"];
const CORRECT = `0142c02affe10017${SPS}010004${PPS}`;
const OF_FIREFOX_153 = `0142c02a0301001867${SPS}01000568${PPS}`;

const sent = (hex) => Buffer.from(configuration({ codec: "avc1.42e02a", description: Buffer.from(hex, "hex") }, new Uint8Array()).data).toString("hex");

test("the doubled headers of Firefox's parameter sets are removed, and other records stay as they are", () => {
  assert.equal(sent(OF_FIREFOX_153), CORRECT);
  for (const other of [CORRECT, "", "0142c02affe0"]) {
    assert.equal(sent(other), other);
  }
});
