//! Divides changes of one object into batches that the replica accepts.

use model::SlotOp;
use model::object::MARK;

use super::limited::BATCH_BYTES_MAX;
use super::session::op_bytes;
use crate::limits::{BATCH_OPS_MAX, VALUE_BYTES_MAX};
use crate::object::is_presence_slot;

/// A batch is refused as a whole. So an [invalid](is_invalid) change gets a batch of its own, and the changes beside it succeed.
pub fn batches(mut ops: &[SlotOp]) -> impl Iterator<Item = &[SlotOp]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fitting = ops.iter().take(BATCH_OPS_MAX).take_while(|op| {
            bytes += op_bytes(op);
            bytes <= BATCH_BYTES_MAX && !is_invalid(op)
        });
        let (batch, rest) = ops.split_at_checked(fitting.count().max(1))?;
        ops = rest;
        Some(batch)
    })
}

/// Whether the replica refuses this change at once, without asking the log.
#[must_use]
pub fn is_invalid(op: &SlotOp) -> bool {
    is_too_large(op) || sets_reserved_slot(op)
}

pub(super) fn is_too_large(op: &SlotOp) -> bool {
    matches!(op, SlotOp::Set { value, .. } if value.0.len() > VALUE_BYTES_MAX)
}

pub(super) fn sets_reserved_slot(op: &SlotOp) -> bool {
    matches!(op, SlotOp::Set { slot, .. } if is_presence_slot(slot) || slot.as_str() == MARK)
}

#[cfg(test)]
mod tests {
    use model::{SlotName, SlotValue};

    use super::*;

    fn lengths(sizes: &[usize]) -> Vec<usize> {
        let set = |size: &usize| SlotOp::Set {
            slot: SlotName::new("a").unwrap(),
            value: SlotValue(vec![0; *size].into()),
        };
        let ops: Vec<_> = sizes.iter().map(set).collect();
        batches(&ops).map(<[_]>::len).collect()
    }

    #[test]
    fn each_limit_of_the_log_ends_a_batch() {
        assert_eq!(lengths(&[]), [0; 0]);
        assert_eq!(lengths(&[1; BATCH_OPS_MAX + 1]), [BATCH_OPS_MAX, 1]);
        assert_eq!(lengths(&[VALUE_BYTES_MAX; 9]), [7, 2]);
        assert_eq!(lengths(&[1, 1, VALUE_BYTES_MAX + 1, 1]), [2, 1, 1]);
    }
}
