//! The voters of a poll. An object has too few slots for one each, so a slot holds all voters with the same remainder.

use amf::Value;
use model::{SlotName, SlotValue};

use super::{Verdict, values};

/// A slot then has less than 2 KiB when the object is full, at about 120,000 voters. Each vote sends one slot to the edges.
const BUCKETS: u64 = 512;

/// The slot that holds this voter. `None` if the poll's name is too long.
pub(super) fn bucket(poll: &SlotName, voter: u64) -> Option<SlotName> {
    SlotName::new(&format!("{poll}/{:03x}", voter % BUCKETS)).ok()
}

/// All slots that may hold voters of the poll.
pub(super) fn buckets(poll: &SlotName) -> impl Iterator<Item = SlotName> {
    (0..BUCKETS).filter_map(|it| bucket(poll, it))
}

/// The bucket with one more voter, or `None` if the bucket has that voter already.
pub(super) fn add(bucket: Option<&SlotValue>, voter: u64) -> Result<Option<SlotValue>, Verdict> {
    let before = match bucket.map(values::decode) {
        None => bytes::Bytes::new(),
        Some(Some(Value::ByteArray(bytes))) => bytes,
        Some(_) => return Err(Verdict::WrongType),
    };
    let voter = voter.to_be_bytes();
    if before.chunks(voter.len()).any(|it| it == voter) {
        return Ok(None);
    }
    let after = Value::ByteArray([&before[..], &voter].concat().into());
    values::encode(&after).map(Some).ok_or(values::TOO_LARGE)
}
