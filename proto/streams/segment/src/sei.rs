//! What the supplemental information (SEI) of H.264 and HEVC says about closed captions and the orientation of pictures.

use flv::nal;
use model::{Frame, Kind};

/// The channels with closed captions (ATSC A/53) that video has had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Captions(u16);

/// The channels of CEA-608 and the standard services of CEA-708, as playlists name them, in the order of their bits.
const CHANNELS: [&str; 10] = [
    "CC1", "CC2", "CC3", "CC4", "SERVICE1", "SERVICE2", "SERVICE3", "SERVICE4", "SERVICE5",
    "SERVICE6",
];

/// The bit for any caption data. Broadcast encoders send padding while nobody speaks.
const PRESENT: u16 = 1 << 15;

const REGISTERED_DATA: usize = 4;
const DISPLAY_ORIENTATION: usize = 47;

impl Captions {
    /// Looks at the next frame.
    pub fn note(&mut self, frame: &Frame) {
        for data in messages(frame, REGISTERED_DATA) {
            let Some([count, _, entries @ ..]) = data.strip_prefix(b"\xb5\0\x31GA94\x03") else {
                continue;
            };
            self.0 |= PRESENT;
            for [head, first, second] in entries.as_chunks().0.iter().take((count & 31).into()) {
                // The lowest three bits say that the entry is valid, and what it is.
                self.0 |= match (head & 7, first & 0x7f, second >> 5) {
                    // A control code in one of the two fields names one of its two channels.
                    (field @ (4 | 5), code @ 0x10..=0x1f, _) => {
                        1 << (2 * (field - 4) + (code >> 3 & 1))
                    }
                    // The beginning of a packet of CEA-708.
                    (7, _, service @ 1..=6) => 8 << service,
                    _ => 0,
                };
            }
        }
    }

    /// The channels that either has.
    #[must_use]
    pub const fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Their values of `INSTREAM-ID`. Data that has named no channel of CEA-608 yet counts as the first one.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        let bits = self.0 | u16::from(self.0 & (PRESENT | 0xf) == PRESENT);
        let all = CHANNELS.into_iter().zip(0..);
        all.filter_map(move |(name, bit)| (bits >> bit & 1 == 1).then_some(name))
    }
}

/// If a frame says that pictures are rotated or flipped: an SEI unit of H.264 that says the same, with its length.
#[must_use]
pub fn orientation(frame: &Frame) -> Option<[u8; 11]> {
    // In both codecs, the first 19 bits cancel the message, flip, and rotate.
    let found = messages(frame, DISPLAY_ORIENTATION).pop()?;
    let &[first @ ..0x80, second, third] = found.first_chunk()? else {
        return None;
    };
    // The message lasts until the next one or the next IDR picture, and has no extension.
    let third = third & 0xe0 | 0b01001;
    Some([0, 0, 0, 7, 6, 47, 3, first, second, third, 0x80])
}

/// The payload of a frame of H.264 with its SEI before the slices, if the encoder has put some after them. OBS does that with
/// captions, and FFmpeg ignores them there.
#[must_use]
pub fn before_slices(frame: &Frame) -> Option<Vec<u8>> {
    let (head @ [0x17 | 0x27, 1, ..], data) = frame.payload.split_first_chunk::<5>()? else {
        return None;
    };
    let has_type =
        |unit: &[u8], types: &[u8]| unit.first().is_some_and(|it| types.contains(&(it & 31)));
    let units = nal::units(data);
    let leading = (units.clone()).position(|it| has_type(it, &[1, 5]))?;
    let late = units.clone().skip(leading).filter(|it| has_type(it, &[6]));
    late.clone().next().filter(|_| frame.kind == Kind::Video)?;
    let others = units.clone().skip(leading).filter(|it| !has_type(it, &[6]));
    let mut payload = head.to_vec();
    for unit in units.take(leading).chain(late).chain(others) {
        payload.extend(u32::try_from(unit.len()).ok()?.to_be_bytes());
        payload.extend_from_slice(unit);
    }
    // Units with start codes, and truncated ones, stay as they are.
    (payload.len() == frame.payload.len()).then_some(payload)
}

/// The payloads of the messages of one type in a frame.
fn messages(frame: &Frame, kind: usize) -> Vec<Vec<u8>> {
    let content =
        (frame.kind == Kind::Video).then(|| flv::first_content(frame.kind, &frame.payload));
    let Some(content) = content.flatten() else {
        return Vec::new();
    };
    let all = nal::sei(frame.codec, &content.data).flat_map(nal::messages);
    all.filter_map(|(found, payload)| (found == kind).then_some(payload))
        .collect()
}

#[cfg(test)]
mod tests {
    use model::MediaTime;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn frame(kind: u8, message: &[u8]) -> Frame {
        let len = u8::try_from(message.len()).unwrap();
        let head = [0x27, 1, 0, 0, 0, 0, 0, 0, len + 4, 6, kind, len];
        let payload = [&head, message, b"\x80\0\0\0\x02\x41\x9a"].concat();
        let frame = flv::frame(Kind::Video, MediaTime(0), payload.into());
        frame.unwrap().unwrap()
    }

    fn names(entries: &[u8]) -> Vec<&'static str> {
        let count = 0x40 | u8::try_from(entries.len() / 3).unwrap();
        let message = [b"\xb5\0\x31GA94\x03", &[count, 0xff][..], entries, b"\xff"];
        let mut captions = Captions::default();
        captions.note(&frame(4, &message.concat()));
        captions.names().collect()
    }

    #[test]
    fn captions_are_named_by_their_control_codes() {
        assert_eq!(Captions::default().names().count(), 0);
        assert_eq!(names(b"\xfc\x80\x80\xf9\x15\x20"), ["CC1"]);
        assert_eq!(names(b"\xfc\x94\x20\xfd\x15\x20"), ["CC1", "CC3"]);
        assert_eq!(names(b"\xfc\x1c\x20\xff\x02\x41"), ["CC2", "SERVICE2"]);
    }

    #[test]
    fn a_cancelled_orientation_is_none() {
        let turned = orientation(&frame(47, b"\x08\x00\x18")).unwrap();
        assert_eq!(turned[7..10], [0x08, 0x00, 0x09]);
        assert_eq!(orientation(&frame(47, b"\xc0")), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 1_000, rng_seed: RngSeed::Fixed(53), failure_persistence: None, ..ProptestConfig::default() })]

        #[test]
        fn any_caption_data_names_a_channel(entries in proptest::collection::vec(any::<u8>(), 0..90)) {
            prop_assert!(names(&entries)[0].starts_with("CC"));
        }

        #[test]
        fn only_late_sei_moves(types in proptest::collection::vec(proptest::sample::select(&[1_u8, 5, 6, 9, 12][..]), 0..8)) {
            let units: Vec<_> = (0..).zip(types).map(|(number, kind)| [0, 0, 0, 2, kind, number]).collect();
            let with = |units: &[[u8; 6]]| [&[0x27, 1, 0, 0, 0], units.as_flattened()].concat();
            let frame = Frame { payload: with(&units).into(), ..frame(4, b"") };
            let mut sorted = units.clone();
            let first_slice = units.iter().position(|it| matches!(it[4], 1 | 5));
            sorted[first_slice.unwrap_or(units.len())..].sort_by_key(|it| it[4] != 6);
            prop_assert_eq!(before_slices(&frame), (sorted != units).then(|| with(&sorted)));
        }
    }
}
