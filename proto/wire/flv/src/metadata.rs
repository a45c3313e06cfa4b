//! Data messages: which of them are cached for later viewers.

use bytes::{Buf, Bytes};
use model::{Class, Slot};

use crate::error::Error;
use crate::verdict::Fnv;

mod recorded;

pub use recorded::describes_a_file;

/// A data message to relay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Data {
    pub(crate) class: Class,
    pub(crate) slot: Slot,
    /// An AMF0 body (message type 18) without `@setDataFrame`, a slice of the received one.
    pub(crate) body: Bytes,
}

/// Classifies the body of a data message, type 18 or 15. `None` if it is empty.
///
/// * `@setDataFrame, name, …` sets data for all later viewers: `Config` in the slot of `name`.
///   The command itself is removed, because players do not expect it.
/// * `@clearDataFrame, name` removes it: `Clear`.
/// * `onMetaData, …` without `@setDataFrame` is treated as if it had one, because some encoders
///   publish their metadata this way.
/// * Anything else is delivered once: `Data`.
///
/// Properties that describe a file, not a live stream, are removed from metadata.
pub(crate) fn classify(mut body: Bytes) -> Result<Option<Data>, Error> {
    // A type 15 body is an AMF0 body after a selector byte 0 (AMF3 values are marked
    // individually). A type 18 body cannot start with 0, the marker of a number, because its
    // first value is the name of a handler.
    if body.first() == Some(&0) {
        body.advance(1);
    }
    if body.is_empty() {
        return Ok(None);
    }
    let data = match string(&body) {
        Some((SET, len)) => {
            body.advance(len);
            if body.is_empty() {
                return Ok(None);
            }
            Data {
                class: Class::Config,
                slot: named(&body)?,
                body: live(body),
            }
        }
        Some((CLEAR, len)) => {
            let slot = named(body.get(len..).unwrap_or_default())?;
            Data {
                class: Class::Clear,
                slot,
                body,
            }
        }
        Some((ON_META_DATA, _)) => Data {
            class: Class::Config,
            slot: METADATA_SLOT,
            body: live(body),
        },
        Some((name, _)) => Data {
            class: Class::Data,
            slot: slot_of(name),
            body,
        },
        None => Data {
            class: Class::Data,
            slot: Slot(0),
            body,
        },
    };
    Ok(Some(data))
}

/// The slot of `onMetaData`.
pub const METADATA_SLOT: Slot = slot_of(ON_META_DATA);

/// The slot of a data frame's name: its FNV-1a hash, which is the same in all processes.
#[must_use]
pub const fn slot_of(name: &[u8]) -> Slot {
    Slot(Fnv::new().bytes(name).finish())
}

/// The content of `@setDataFrame`, as it is relayed.
fn live(body: Bytes) -> Bytes {
    match string(&body) {
        Some((ON_META_DATA, len)) => recorded::left_out(body, len),
        Some(_) | None => body,
    }
}

fn named(body: &[u8]) -> Result<Slot, Error> {
    match string(body) {
        Some((name, _)) => Ok(slot_of(name)),
        None => Err(Error::UnnamedDataFrame),
    }
}

/// Returns the AMF0 string at the start, and its encoded length (AMF 0 §2.4, §2.14).
fn string(body: &[u8]) -> Option<(&[u8], usize)> {
    let (start, len) = match *body {
        [0x02, a, b, ..] => (3, usize::from(u16::from_be_bytes([a, b]))),
        [0x0c, a, b, c, d, ..] => (5, usize::try_from(u32::from_be_bytes([a, b, c, d])).ok()?),
        _ => return None,
    };
    let end = len.checked_add(start)?;
    Some((body.get(start..end)?, end))
}

const SET: &[u8] = b"@setDataFrame";
const CLEAR: &[u8] = b"@clearDataFrame";
const ON_META_DATA: &[u8] = b"onMetaData";
