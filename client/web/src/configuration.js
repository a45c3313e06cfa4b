// What decoders must know before the first frame, as messages have it.

import { Writer } from "./amf.js";
import { repairedAvcC } from "./avcc.js";
import { av1 } from "./sizes.js";

/** What Opus delays, in samples at 48 kHz: the usual of its encoder. */
const OPUS_SKIP = 312;

/**
 * The configuration of what an encoder makes.
 * @param {VideoDecoderConfig & Partial<AudioDecoderConfig>} config
 * @param {Uint8Array} first The first frame.
 * @returns {{codec: string, data: Uint8Array}}
 */
export function configuration(config, first) {
  const { codec, description } = config;
  const [name, ...numbers] = codec.split(".");
  if (name === "vp09") {
    return { codec: name, data: vp09(numbers.map(Number)) };
  }
  if (name === "av01") {
    return { codec: name, data: av01(numbers, first) };
  }
  const given = description && bytes(description);
  if (name === "avc1" && given) {
    return { codec: name, data: repairedAvcC(given) };
  }
  return name === "opus"
    ? { codec: "Opus", data: given ?? opus(config.numberOfChannels ?? 2, config.sampleRate ?? 48000) }
    : { codec: name, data: given ?? new Uint8Array(0) };
}

/** @param {AllowSharedBufferSource} source */
function bytes(source) {
  return ArrayBuffer.isView(source)
    ? new Uint8Array(source.buffer, source.byteOffset, source.byteLength)
    : new Uint8Array(source);
}

/** A `vpcC` box, without colours. @param {number[]} numbers */
function vp09([profile, level, depth]) {
  // 4:2:0, and unspecified colours.
  return Uint8Array.of(1, 0, 0, 0, profile, level, (depth << 4) | 2, 2, 2, 2, 0, 0);
}

/** An `av1C` box: 4:2:0. @param {string[]} numbers @param {Uint8Array} first */
function av01([profile, level, depth], first) {
  const tier = level.endsWith("H") ? 0x80 : 0;
  const deep = Number(depth) > 8 ? 0x40 : 0;
  const header = av1(first)?.header ?? new Uint8Array(0);
  return Uint8Array.of(0x81, (Number(profile) << 5) | parseInt(level, 10), tier | deep | 0x0c, 0, ...header);
}

/** RFC 7845, 5.1. @param {number} channels @param {number} rate */
function opus(channels, rate) {
  const writer = new Writer();
  writer.bytes(new TextEncoder().encode("OpusHead"));
  writer.bytes(Uint8Array.of(1, channels, OPUS_SKIP & 0xff, OPUS_SKIP >> 8));
  writer.u32(rate, true);
  writer.bytes(new Uint8Array(3));
  return writer.finish();
}
