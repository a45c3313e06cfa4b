//! Cuts a temporal unit of AV1 into RTP payloads (<https://aomediacodec.github.io/av1-rtp-spec/>).
//!
//! Chromium takes a packet that ends with a whole OBU for the end of a frame. If more OBUs of the same temporal unit follow, as
//! with the hidden frames of SVT-AV1, its video freezes until the next key frame. The packetizer of `str0m` makes such packets.
//! Here, each packet but the last ends within an OBU.

use model::leb128;

/// Bits of the aggregation header: the first OBU began in the previous packet, the last OBU continues in the next packet, and a
/// coded video sequence begins. The count of OBUs is always 0, so each OBU has a length.
const CONTINUED: u8 = 0x80;
const CONTINUES: u8 = 0x40;
const NEW_SEQUENCE: u8 = 0x08;

/// Bits of an OBU's header.
const HAS_EXTENSION: u8 = 0x04;
const HAS_SIZE: u8 = 0x02;

/// Types of OBUs.
const SEQUENCE_HEADER: u8 = 1;
const TEMPORAL_DELIMITER: u8 = 2;
const TILE_LIST: u8 = 8;
const PADDING: u8 = 15;

/// The bytes of a length below 16,384.
const LENGTH_BYTES_MAX: usize = 2;

/// `payload_max` must be between 8 and 16,384. A malformed unit gives no payloads.
pub(crate) fn packetize(unit: &[u8], payload_max: usize) -> Vec<Vec<u8>> {
    let obus = obus(unit).unwrap_or_default();
    let Some(first) = obus.first() else {
        return Vec::new();
    };
    let is_new = obu_type(first[0]) == SEQUENCE_HEADER;
    let (mut packets, mut packet) = (Vec::new(), vec![if is_new { NEW_SEQUENCE } else { 0 }]);
    for (index, obu) in obus.iter().enumerate() {
        // A whole OBU must leave room for one byte of the next one.
        let reserve = if index + 1 < obus.len() {
            LENGTH_BYTES_MAX + 1
        } else {
            0
        };
        let mut rest = &obu[..];
        loop {
            let room = payload_max - packet.len() - LENGTH_BYTES_MAX;
            let is_whole = rest.len() + reserve <= room;
            let length = if is_whole {
                rest.len()
            } else {
                room.min(rest.len() - 1)
            };
            leb128::put(&mut packet, length as u64);
            packet.extend_from_slice(&rest[..length]);
            if is_whole {
                break;
            }
            rest = &rest[length..];
            packet[0] |= CONTINUES;
            packets.push(std::mem::replace(&mut packet, vec![CONTINUED]));
        }
    }
    packets.push(packet);
    packets
}

const fn obu_type(header: u8) -> u8 {
    header >> 3 & 0x0f
}

/// The OBUs that RTP carries, without their size fields. Each has at least two bytes.
fn obus(mut unit: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut all = Vec::new();
    while let Some(&header) = unit.split_off_first() {
        let extension = unit.split_off(..usize::from(header & HAS_EXTENSION != 0))?;
        let size = match header & HAS_SIZE {
            0 => unit.len(),
            _ => leb128::take(&mut unit)?.try_into().ok()?,
        };
        let payload = unit.split_off(..size)?;
        if size > 0 && ![TEMPORAL_DELIMITER, TILE_LIST, PADDING].contains(&obu_type(header)) {
            all.push([&[header & !HAS_SIZE], extension, payload].concat());
        }
    }
    Some(all)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    const FRAME: u8 = 6;

    #[test]
    fn a_key_frame_loses_its_delimiter_and_its_size_fields() {
        let unit = [0x12, 0, 0x0a, 2, 7, 7, 0x36, 0x20, 6, 1, 2, 3, 4, 5, 6];
        let expected: [&[u8]; 2] = [
            &[0x48, 3, 0x08, 7, 7, 3, 0x34, 0x20, 1],
            &[0x80, 5, 2, 3, 4, 5, 6],
        ];
        assert_eq!(packetize(&unit, 10), expected);
        assert!(packetize(&unit[..14], 10).is_empty());
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(87), ..ProptestConfig::default() })]

        #[test]
        fn all_obus_arrive_and_only_the_last_packet_ends_with_a_whole_one(
            payloads in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..300), 1..8),
            payload_max in 8_usize..200,
        ) {
            let mut unit = Vec::new();
            for payload in &payloads {
                unit.push(FRAME << 3 | HAS_SIZE);
                leb128::put(&mut unit, payload.len() as u64);
                unit.extend(payload);
            }
            let (packets, mut received) = (packetize(&unit, payload_max), Vec::<Vec<u8>>::new());
            for (index, packet) in packets.iter().enumerate() {
                let (mut is_continued, mut rest) = (packet[0] & CONTINUED != 0, &packet[1..]);
                let continues = packet[0] & CONTINUES != 0;
                prop_assert_eq!((is_continued, continues), (index > 0, index + 1 < packets.len()));
                prop_assert!(packet.len() <= payload_max);
                while let Some(length) = leb128::take(&mut rest) {
                    prop_assert!(length > 0);
                    if !std::mem::take(&mut is_continued) {
                        received.push(Vec::new());
                    }
                    let fragment = rest.split_off(..usize::try_from(length).unwrap()).unwrap();
                    received.last_mut().unwrap().extend(fragment);
                }
            }
            let sent = payloads.iter().map(|it| [&[FRAME << 3], &it[..]].concat());
            prop_assert_eq!(received, Vec::from_iter(sent));
        }

        #[test]
        fn any_bytes_give_payloads_that_fit(unit in prop::collection::vec(any::<u8>(), 0..100)) {
            prop_assert!(packetize(&unit, 8).iter().all(|it| it.len() <= 8));
        }
    }
}
