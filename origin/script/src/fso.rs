//! Reads the files in which Flash stores shared objects.
//!
//! ```text
//! file   00 BF | u32 length of the rest | "TCSO" | 00 04 | u32 | u16 length, name | u32 AMF version: 0 or 3 | slot…
//! slot   name, an AMF string without its marker | AMF value | 00
//! ```
//!
//! This is the published layout of Flash Player's `.sol` files. Adobe has published none for `.fso` files, so every field is
//! checked, and a file that differs is refused rather than guessed at.

use amf::{Value, amf0, amf3};

use crate::Slots;

/// The largest file. The slots of an object have a quarter of this at most.
pub const FILE_BYTES_MAX: usize = 4 << 20;

/// The most slots of an object.
const SLOTS_MAX: usize = 4096;

/// Why a file cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The header is not the known one.
    #[error("its format is unknown")]
    Unknown,
    /// The length in the header is not that of the file.
    #[error("it is incomplete, or has bytes after its end")]
    Length,
    /// It exceeds a limit.
    #[error("it has more than {SLOTS_MAX} slots or {FILE_BYTES_MAX} bytes")]
    TooLarge,
    /// A slot is malformed.
    #[error("the slot at byte {0} cannot be read")]
    Slot(usize),
}

#[derive(Clone, Copy)]
enum Format {
    Amf0,
    Amf3,
}

/// The slots in a file, in their order. Slots that are null or undefined do not exist, and are left out.
///
/// # Errors
/// See [`Error`].
pub fn read(file: &[u8]) -> Result<Slots, Error> {
    if file.len() > FILE_BYTES_MAX {
        return Err(Error::TooLarge);
    }
    let (format, body) = header(file)?;
    // With a string marker before each name and without the zero after each value, the slots are one AMF message. They must
    // be read as one, because they share its tables of references.
    let (mut message, mut rest, mut count) = (Vec::new(), body, 0);
    while !rest.is_empty() {
        if count == SLOTS_MAX {
            return Err(Error::TooLarge);
        }
        let malformed = Error::Slot(file.len() - rest.len());
        let length = append_slot(&mut message, rest, format, count).ok_or(malformed.clone())?;
        let Some([0, after @ ..]) = rest.get(length..) else {
            return Err(malformed);
        };
        (rest, count) = (after, count + 1);
    }
    let values = match format {
        Format::Amf0 => amf0::read_all(&message),
        Format::Amf3 => amf3::read_all(&message),
    };
    let values = values.map_err(|_| Error::Slot(file.len() - body.len()))?;
    let slots = values
        .as_chunks::<2>()
        .0
        .iter()
        .filter_map(|[name, value]| {
            let exists = !matches!(value, Value::Null | Value::Undefined);
            Some((name.as_str().filter(|_| exists)?.to_owned(), value.clone()))
        });
    Ok(slots.collect())
}

/// The format of the slots, and their bytes.
fn header(file: &[u8]) -> Result<(Format, &[u8]), Error> {
    let [
        0,
        0xbf,
        a,
        b,
        c,
        d,
        b'T',
        b'C',
        b'S',
        b'O',
        0,
        4,
        _,
        _,
        _,
        _,
        high,
        low,
        rest @ ..,
    ] = file
    else {
        return Err(Error::Unknown);
    };
    if usize::try_from(u32::from_be_bytes([*a, *b, *c, *d])) != Ok(file.len() - 6) {
        return Err(Error::Length);
    }
    match rest.get(usize::from(u16::from_be_bytes([*high, *low]))..) {
        Some([0, 0, 0, 0, body @ ..]) => Ok((Format::Amf0, body)),
        Some([0, 0, 0, 3, body @ ..]) => Ok((Format::Amf3, body)),
        _ => Err(Error::Unknown),
    }
}

/// Appends the slot that `rest` begins with to a message that has `count` slots. Returns the length of name and value.
fn append_slot(message: &mut Vec<u8>, rest: &[u8], format: Format, count: usize) -> Option<usize> {
    message.push(match format {
        Format::Amf0 => 0x02,
        Format::Amf3 => 0x06,
    });
    let start = message.len();
    if let (Format::Amf0, Some(length)) = (format, independent_length(rest)) {
        message.extend_from_slice(rest.get(..length)?);
        return Some(length);
    }
    // The length of a value depends on the tables, so the earlier slots are read again.
    message.extend_from_slice(rest);
    let mut values = 0..2 * (count + 1);
    let end = match format {
        Format::Amf0 => {
            let mut decoder = amf0::Decoder::new(message);
            values.try_for_each(|_| decoder.next_value().ok()?.map(drop))?;
            decoder.position()
        }
        Format::Amf3 => {
            let mut decoder = amf3::Decoder::new(message);
            values.try_for_each(|_| decoder.next_value().ok()?.map(drop))?;
            decoder.position()
        }
    };
    message.truncate(end);
    end.checked_sub(start)
}

/// The length of an AMF0 slot, if it can be read without the earlier ones.
fn independent_length(slot: &[u8]) -> Option<usize> {
    let name = 2 + usize::from(u16::from_be_bytes(*slot.first_chunk()?));
    Some(name + amf0::read_prefix(slot.get(name..)?).ok()?.1)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn file(version: u8, body: &[u8]) -> Vec<u8> {
        let rest = [b"TCSO\0\x04\0\0\0\0\0\x01a\0\0\0", &[version][..], body].concat();
        let length = u32::try_from(rest.len()).unwrap().to_be_bytes();
        [&[0, 0xbf], &length[..], &rest].concat()
    }

    /// Writes slots with one encoder, so that later ones refer to earlier ones.
    fn write(version: u8, slots: &Slots) -> Vec<u8> {
        let (mut zero, mut three, mut body) =
            (amf0::Encoder::new(), amf3::Encoder::new(), Vec::new());
        let mut encode = |value: &Value| {
            let mut out = BytesMut::new();
            match version {
                0 => zero.write(value, &mut out).unwrap(),
                _ => three.write(value, &mut out).unwrap(),
            }
            out
        };
        for (name, value) in slots {
            body.extend_from_slice(&encode(&name.as_str().into())[1..]);
            body.extend_from_slice(&encode(value));
            body.push(0);
        }
        file(version, &body)
    }

    fn value() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            any::<bool>().prop_map(Value::from),
            (0..100_i32).prop_map(|it| Value::Number(f64::from(it) + 0.5)),
            "[abé]{0,2}".prop_map(Value::from),
        ];
        leaf.prop_recursive(3, 12, 3, |inner| {
            prop_oneof![
                proptest::collection::vec(inner.clone(), 0..3).prop_map(Value::array),
                (inner.clone(), inner).prop_map(|(a, b)| Value::object([("a", a), ("b", b)])),
            ]
        })
    }

    #[test]
    fn files_of_another_writer_are_read() {
        let corpus = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../proto/fuzz/corpus/script_fso"
        );
        for name in ["amf0", "amf3"] {
            let slots = read(&std::fs::read(format!("{corpus}/{name}")).unwrap()).unwrap();
            let names: Vec<&str> = slots.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, ["topic", "count", "amy", "owner", "log"]);
            assert_eq!(slots[1].1.as_f64(), Some(3.0));
            assert_eq!(slots[3].1.get("topic"), Some(&"Weaving é".into()));
        }
    }

    #[test]
    fn a_file_that_differs_is_refused() {
        assert_eq!(read(&file(0, b"")), Ok(Vec::new()));
        assert_eq!(read(b""), Err(Error::Unknown));
        assert_eq!(read(&file(1, b"")), Err(Error::Unknown));
        assert_eq!(read(&file(0, b"\0\x01a\x05\x01")), Err(Error::Slot(23)));
        let many = b"\0\x01a\x05\0".repeat(SLOTS_MAX + 1);
        assert_eq!(read(&file(0, &many)), Err(Error::TooLarge));
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn slots_are_read_as_they_were_written_and_only_whole(
            mut slots in proptest::collection::vec(("[abé]{0,2}", value()), 1..6),
            version in prop_oneof![Just(0), Just(3)],
            cut: proptest::sample::Index,
        ) {
            slots.push(slots[0].clone());
            let file = write(version, &slots);
            prop_assert_eq!(read(&file), Ok(slots));
            prop_assert!(read(&file[..cut.index(file.len())]).is_err());
        }

        #[test]
        fn any_body_is_read_or_refused(body in proptest::collection::vec(0..18_u8, 0..40), version in 0..4_u8) {
            crate::fuzzing::fso(&file(version, &body));
        }
    }
}
