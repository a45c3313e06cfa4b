//! Appends to a list without decoding the items that stay.
//!
//! [`values::append`] defines the result. A *plain* list is in the canonical encoding and has no AMF3 containers. That
//! encoding has no references, so each item has the same bytes at any position, and an append can join bytes.

use amf::{Value, amf0};
use model::SlotValue;

use super::{Verdict, values};
use crate::limits::{LIST_VALUES_MAX, VALUE_BYTES_MAX};
use crate::work::decoding_ns;

/// The marker of a strict array and its length.
const HEAD_BYTES: usize = 5;

/// The result of an append.
#[derive(Debug)]
pub(super) struct Appended {
    pub(super) value: SlotValue,
    pub(super) length: f64,
    /// The number of AMF values in the items, if the list is known to be plain.
    pub(super) values: Option<usize>,
}

/// Like [`values::append`]. `known` is [`Appended::values`] if an append has made the slot's value.
pub(super) fn append(
    (slot, known): (Option<&SlotValue>, Option<usize>),
    item: &SlotValue,
    max: u32,
    work_ns: &mut u64,
) -> Result<Appended, Verdict> {
    if let Some(list) = slot
        && let Some(old) = known.or_else(|| plain_values(list, work_ns))
    {
        let (alone, _) = values::append(None, item, 1, work_ns)?;
        let new = plain_values(&alone, work_ns);
        if let Some(joined) = new.and_then(|new| join(list, &alone, old + new, max)) {
            return Ok(joined);
        }
    }
    let (value, length) = values::append(slot, item, max, work_ns)?;
    Ok(Appended {
        value,
        length,
        values: None,
    })
}

/// Joins a plain list and a plain list of one item, which have so many `values` together.
fn join(list: &SlotValue, alone: &SlotValue, mut values: usize, max: u32) -> Option<Appended> {
    let (&[marker, count @ ..], mut kept) = list.0.split_first_chunk::<HEAD_BYTES>()?;
    let (mut count, item) = (u32::from_be_bytes(count) + 1, alone.0.get(HEAD_BYTES..)?);
    // The list itself is a value, too.
    while count > max.max(1)
        || values >= LIST_VALUES_MAX
        || HEAD_BYTES + kept.len() + item.len() > VALUE_BYTES_MAX
    {
        let (oldest, bytes) = amf0::read_prefix(kept).ok()?;
        (count, values, kept) = (count - 1, values - count_values(&oldest)?, &kept[bytes..]);
    }
    let joined = [&[marker], &count.to_be_bytes()[..], kept, item].concat();
    Some(Appended {
        value: SlotValue(joined.into()),
        length: count.into(),
        values: Some(values),
    })
}

/// The number of AMF values in the items; `None` unless the value is a plain list.
fn plain_values(list: &SlotValue, work_ns: &mut u64) -> Option<usize> {
    *work_ns += decoding_ns(list.0.len());
    let decoded = values::decode(list).filter(|it| matches!(it, Value::StrictArray(_)))?;
    let values = count_values(&decoded)? - 1;
    (values::encode(&decoded)? == *list).then_some(values)
}

/// Counts as the decoder does for its limit; `None` unless the value is plain.
fn count_values(value: &Value) -> Option<usize> {
    let is_refused = value.is_of_amf3() && !matches!(value, Value::ByteArray(_));
    if is_refused || matches!(value, Value::Reference(_)) {
        return None;
    }
    Some(1 + value.children().map(count_values).sum::<Option<usize>>()?)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::prelude::*;

    use super::*;
    use crate::limits::LIST_DEPTH_MAX;

    fn of(value: &Value) -> SlotValue {
        let mut out = BytesMut::new();
        amf0::write(value, &mut out).unwrap();
        SlotValue(out.freeze())
    }

    /// Earlier releases have only the definition, and must reach the same state.
    fn compare(mut slot: Option<SlotValue>, appends: Vec<(SlotValue, u32)>) {
        let mut known = None;
        for (item, max) in appends {
            let defined = values::append(slot.as_ref(), &item, max, &mut 0);
            let appended = append((slot.as_ref(), known), &item, max, &mut 0).map(|it| {
                (slot, known) = (Some(it.value.clone()), it.values);
                (it.value, it.length)
            });
            assert_eq!(appended, defined);
        }
    }

    /// Values near each limit, values in other encodings, and any bytes.
    fn value() -> impl Strategy<Value = SlotValue> {
        let nested = |depth| (0..depth).fold(Value::Null, |it, _| Value::array([it]));
        let bytes = |it: &'static [u8]| Just(SlotValue(it.into()));
        prop_oneof![
            4 => ".{0,9}".prop_map(|it| of(&Value::object([("", Value::from(&*it))]))),
            2 => (0..40_000_usize).prop_map(|it| of(&Value::from(&*"x".repeat(it)))),
            1 => (0..9_000_usize).prop_map(|it| of(&Value::array(vec![Value::Null; it]))),
            1 => (LIST_DEPTH_MAX - 2..LIST_DEPTH_MAX + 2).prop_map(move |it| of(&nested(it))),
            2 => proptest::collection::vec(0_u8..18, 0..12).prop_map(|it| SlotValue(it.into())),
            // Flash's array, a repeated object, a cycle, Latin-1, and a byte array and a dense array in AMF3.
            1 => bytes(b"\x08\0\0\0\x01\0\x010\x05\0\0\x09"),
            1 => bytes(b"\x0a\0\0\0\x02\x03\0\0\x09\x07\0\x01"),
            1 => bytes(b"\x0a\0\0\0\x01\x07\0\0"),
            1 => bytes(b"\x0a\0\0\0\x01\x02\0\x01\xe4"),
            1 => bytes(b"\x11\x0c\x03x"),
            1 => bytes(b"\x11\x09\x03\x03k\x01\x01\x04\x07"),
        ]
    }

    #[test]
    fn items_are_dropped_exactly_at_the_limits() {
        let bytes = of(&Value::ByteArray(vec![7].into()));
        let nulls = Value::array(vec![Value::Null; LIST_VALUES_MAX - 5]);
        let text = Value::from(&*"x".repeat(VALUE_BYTES_MAX - 11));
        for (first, small) in [(nulls, bytes), (text, of(&Value::Null))] {
            let items = [vec![of(&first)], vec![small; 5]].concat();
            compare(None, items.into_iter().map(|it| (it, 100)).collect());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 128,
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(84),
            ..ProptestConfig::default()
        })]

        #[test]
        fn the_result_is_that_of_the_definition(
            slot in proptest::option::of(value()),
            appends in proptest::collection::vec((value(), 0_u32..12), 0..24),
        ) {
            compare(slot, appends);
        }
    }
}
