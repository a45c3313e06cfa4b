// Repairs the H.264 configuration that Firefox's encoder reports.

/** The bytes of an `avcC` record before its first list of parameter sets. */
const HEAD = 5;

/**
 * Firefox writes the first byte of each parameter set twice, and decoders then read a wrong profile and size. No profile has the
 * number of an SPS header, so a correct record is never changed.
 * @param {Uint8Array} record An `avcC` record (ISO/IEC 14496-15, 5.3.3).
 * @returns {Uint8Array}
 */
export function repairedAvcC(record) {
  const [first, second] = record.subarray(HEAD + 3);
  if (first !== second || (first & 0x1f) !== 7) {
    return record;
  }
  const out = [...record.subarray(0, HEAD - 1), record[HEAD - 1] | 0xfc];
  let at = HEAD;
  // The count of the SPSs has three reserved bits, and that of the PPSs has none.
  for (const reserved of [0xe0, 0]) {
    const count = record[at++] & ~reserved;
    out.push(count | reserved);
    for (let index = 0; index < count; index++) {
      const end = at + 2 + ((record[at] << 8) | record[at + 1]);
      const set = record.subarray(at + 3, end);
      out.push(set.length >> 8, set.length & 0xff, ...set);
      at = end;
    }
  }
  return Uint8Array.from([...out, ...record.subarray(at)]);
}
