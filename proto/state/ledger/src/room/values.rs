//! The new value of a slot after an increment, an append or a removal. These functions define what entries of the Raft log do.

use std::collections::BTreeMap;

use amf::limits::Limits;
use amf::{Value, amf0};
use bytes::BytesMut;
use model::SlotValue;

use super::Verdict;
use crate::limits::{LIST_DEPTH_MAX, LIST_VALUES_MAX, VALUE_BYTES_MAX};
use crate::work::decoding_ns;

const LIMITS: Limits = Limits {
    depth: LIST_DEPTH_MAX,
    values: LIST_VALUES_MAX,
    bytes: VALUE_BYTES_MAX,
};

pub(super) const TOO_LARGE: Verdict = Verdict::Full {
    limit: "bytes of the value",
};

/// The slot's new value, and the number in it.
pub(super) fn increment(slot: Option<&SlotValue>, by: f64) -> Result<(SlotValue, f64), Verdict> {
    let before = match slot {
        // A number has at most ten bytes. The check avoids decoding a large value of another type.
        Some(value) if value.0.len() > 10 => None,
        Some(value) => decode(value).and_then(|value| value.as_f64()),
        None => Some(0.0),
    };
    let sum = before.map(|before| before + by);
    // The bits of a NaN differ between processors.
    let sum = sum.filter(|it| it.is_finite()).ok_or(Verdict::WrongType)?;
    Ok((encode(&Value::Number(sum)).ok_or(TOO_LARGE)?, sum))
}

/// The slot's new value, and the length of the list in it.
pub(super) fn append(
    slot: Option<&SlotValue>,
    item: &SlotValue,
    max: u32,
    work_ns: &mut u64,
) -> Result<(SlotValue, f64), Verdict> {
    let pass_ns = decoding_ns(slot.map_or(0, |it| it.0.len()) + item.0.len());
    *work_ns += pass_ns;
    let mut items = match slot {
        Some(value) => decode(value).and_then(|list| items_of(&list)),
        None => Some(Vec::new()),
    }
    .ok_or(Verdict::WrongType)?;
    items.push(decode(item).ok_or(TOO_LARGE)?);
    // A cycle is encoded by the indices of containers, which change when items are added or dropped.
    if items.iter().any(has_cycle) {
        return Err(Verdict::WrongType);
    }
    let mut newest = |count: usize| {
        *work_ns += pass_ns;
        let kept = items[items.len() - count..].iter().cloned();
        encode(&Value::array(kept)).map(|list| (list, count))
    };
    let most = items.len().min(max.max(1) as usize);
    let (list, count) = newest(most)
        .or_else(|| {
            let counts: Vec<usize> = (1..most).collect();
            let fitting = counts.partition_point(|count| newest(*count).is_some());
            (fitting > 0).then(|| newest(fitting))?
        })
        .ok_or(TOO_LARGE)?;
    Ok((list, u32::try_from(count).map_or(f64::MAX, f64::from)))
}

/// The list without the items that match the pattern, and the number of those items.
pub(super) fn remove(
    list: &SlotValue,
    pattern: &SlotValue,
    work_ns: &mut u64,
) -> Result<(SlotValue, u32), Verdict> {
    *work_ns += 2 * decoding_ns(list.0.len() + pattern.0.len());
    let items = decode(list).and_then(|list| items_of(&list));
    let mut items = items.ok_or(Verdict::WrongType)?;
    let pattern = decode(pattern).ok_or(TOO_LARGE)?;
    if items.iter().chain([&pattern]).any(has_cycle) {
        return Err(Verdict::WrongType);
    }
    let before = items.len();
    items.retain(|item| !matches(item, &pattern));
    let removed = u32::try_from(before - items.len()).unwrap_or(u32::MAX);
    Ok((encode(&Value::array(items)).ok_or(TOO_LARGE)?, removed))
}

/// Compares values as clients see them: neither the encoding of a number nor the order of properties counts. An object of the
/// pattern may leave out properties, at any depth.
fn matches(value: &Value, pattern: &Value) -> bool {
    if let (Some(one), Some(other)) = (value.as_f64(), pattern.as_f64()) {
        return one.partial_cmp(&other) == Some(std::cmp::Ordering::Equal);
    }
    if let Value::StrictArray(wanted) = pattern {
        return items_of(value).is_some_and(|items| {
            items.len() == wanted.len()
                && items.iter().zip(wanted.iter()).all(|(a, b)| matches(a, b))
        });
    }
    let (Some(pairs), Some(wanted)) = (value.pairs(), pattern.pairs()) else {
        return value == pattern;
    };
    // The length and the maps keep the work in proportion to the list, also if a pattern repeats a key.
    if wanted.len() > pairs.len() {
        return false;
    }
    let [pairs, wanted] = [pairs, wanted].map(|all| {
        let all = all.iter().map(|(key, value)| (key, value));
        all.collect::<BTreeMap<_, _>>()
    });
    let mut wanted = wanted.into_iter();
    wanted.all(|(key, pattern)| pairs.get(key).is_some_and(|it| matches(it, pattern)))
}

/// Flash writes an `Array` as an ECMA array whose keys are its indices.
fn items_of(list: &Value) -> Option<Vec<Value>> {
    if let Value::StrictArray(items) = list {
        return Some(items.to_vec());
    }
    let Value::EcmaArray(array) = list else {
        return None;
    };
    let mut items = array.dense.clone();
    for (key, value) in array.pairs.iter().filter(|(key, _)| &**key != "length") {
        (**key == *items.len().to_string()).then(|| items.push(value.clone()))?;
    }
    Some(items)
}

fn has_cycle(value: &Value) -> bool {
    matches!(value, Value::Reference(_)) || value.children().any(has_cycle)
}

pub(super) fn decode(value: &SlotValue) -> Option<Value> {
    let mut decoder = amf0::Decoder::with_limits(&value.0, LIMITS);
    decoder.next_value().ok()?
}

/// `None` if clients would refuse the value for its size.
pub(super) fn encode(value: &Value) -> Option<SlotValue> {
    let mut out = BytesMut::new();
    amf0::write(value, &mut out).ok()?;
    let encoded = SlotValue(bytes::Bytes::copy_from_slice(&out));
    (out.len() <= VALUE_BYTES_MAX && decode(&encoded).is_some()).then_some(encoded)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of(value: impl Into<Value>) -> SlotValue {
        encode(&value.into()).unwrap()
    }

    fn append(
        slot: Option<&SlotValue>,
        item: &SlotValue,
        max: u32,
    ) -> Result<(SlotValue, f64), Verdict> {
        super::append(slot, item, max, &mut 0)
    }

    fn list(items: &[&str]) -> SlotValue {
        of(Value::array(items.iter().map(|it| Value::from(*it))))
    }

    #[test]
    fn only_finite_numbers_are_incremented() {
        assert_eq!(increment(None, 2.0), Ok((of(2.0), 2.0)));
        assert_eq!(increment(Some(&of(2.0)), -0.5), Ok((of(1.5), 1.5)));
        let amf3_integer = SlotValue(vec![0x11, 4, 7].into());
        assert_eq!(increment(Some(&amf3_integer), 1.0), Ok((of(8.0), 8.0)));
        for other in [of("7"), of(true), list(&[]), of(f64::NAN), of(f64::MAX)] {
            assert_eq!(increment(Some(&other), f64::MAX), Err(Verdict::WrongType));
        }
    }

    #[test]
    fn an_append_drops_the_oldest_items() {
        assert_eq!(append(None, &of("a"), 2), Ok((list(&["a"]), 1.0)));
        let full = list(&["a", "b", "c"]);
        assert_eq!(
            append(Some(&full), &of("d"), 2),
            Ok((list(&["c", "d"]), 2.0))
        );
        let of_flash = of(Value::ecma_array([
            ("0", "a".into()),
            ("length", 1.0.into()),
        ]));
        assert_eq!(
            append(Some(&of_flash), &of("b"), 9),
            Ok((list(&["a", "b"]), 2.0))
        );
        let named = of(Value::ecma_array([("x", "a".into())]));
        let contains_itself = SlotValue(vec![10, 0, 0, 0, 1, 7, 0, 0].into());
        for other in [named, of(1.0), contains_itself] {
            assert_eq!(append(Some(&other), &of("b"), 9), Err(Verdict::WrongType));
        }
    }

    #[test]
    fn a_removal_takes_out_all_items_that_match() {
        let line = |id: f64, from: &str| Value::object([("id", id.into()), ("from", from.into())]);
        let items = [
            line(1.0, "amy"),
            line(2.0, "eve"),
            "eve".into(),
            line(3.0, "eve"),
        ];
        let all = of(Value::array(items.clone()));
        for (pattern, kept) in [
            (Value::object([("from", "eve".into())]), &[0, 2][..]),
            (
                Value::object([("from", "eve".into()), ("id", Value::Integer(3))]),
                &[0, 1, 2],
            ),
            (Value::object([("id", "1".into())]), &[0, 1, 2, 3]),
            ("eve".into(), &[0, 1, 3]),
        ] {
            let left = of(Value::array(kept.iter().map(|it| items[*it].clone())));
            let removed = u32::try_from(items.len() - kept.len()).unwrap();
            assert_eq!(remove(&all, &of(pattern), &mut 0), Ok((left, removed)));
        }
        let contains_itself = SlotValue(vec![10, 0, 0, 0, 1, 7, 0, 0].into());
        for other in [of(1.0), contains_itself] {
            assert_eq!(remove(&other, &of(1.0), &mut 0), Err(Verdict::WrongType));
        }
    }

    #[test]
    fn a_list_stays_within_the_limits_of_a_slot() {
        let long = "x".repeat(15_000);
        let many = Value::array(vec![Value::Null; 5_000]);
        for (item, fitting) in [(of(&*long), 4.0), (of(many), 3.0)] {
            let mut slot = None;
            for count in 1..9 {
                let (value, length) = append(slot.as_ref(), &item, 100).unwrap();
                assert_eq!(length.to_bits(), f64::from(count).min(fitting).to_bits());
                slot = Some(value);
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(55),
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_bytes_give_a_verdict_or_a_value_that_can_be_read(
            slot in proptest::collection::vec(0_u8..18, 0..24),
            item in proptest::collection::vec(0_u8..18, 0..12),
        ) {
            let (slot, item) = (SlotValue(slot.into()), SlotValue(item.into()));
            let results = [increment(Some(&slot), 1.0), append(Some(&slot), &item, 3), append(None, &item, 3)];
            for (value, _) in results.into_iter().flatten() {
                prop_assert!(decode(&value).is_some());
            }
        }
    }
}
