//! Selvage's extensions of shared objects: atomic operations, presence, and messages without gaps.
//!
//! | message | from | meaning |
//! |---|---|---|
//! | `selvageRooms: 1` in `NetConnection.Connect.Success` | edge | it has everything below |
//! | `selvage.increment(object, slot, by, number, first)` | client | the result's `value` is the new number |
//! | `selvage.append(object, slot, item, max, number, first)` | client | the result's `value` is the new length |
//! | `selvage.remove(object, slot, pattern, number, first)` | client | the result's `value` is the number of removed items |
//! | `selvage.presence(object, state, number, first)` | client | `null` leaves; the result's `value` is the client's public ID |
//! | status [`FOLLOW`] before `Use` | client | it wants every message after the [position](crate::object::Position) in place of the level, or from now on |
//! | status [`PASSED`] | edge | no message up to the position in place of the level is missing |
//! | status [`MISSED`] | edge | some messages may be missing for good |
//! | statuses [`STALLED`], [`CONTINUED`] | edge | it has lost the cluster, so the follower's copy may be out of date; it has the cluster again |
//!
//! `number` counts a client's operations, and `first` is the lowest number that it may still repeat. The Raft log applies each
//! number of a `MultiConnection` once. A refused operation has a result with a [`Code`] as `code`, and a `description`.
//!
//! A present client has the slot `selvage.presence:ID` with `identity`, `by` and `state`. No other client or script can change it,
//! and `clear` keeps it. The slot goes at once when the client leaves, 5 s after a `MultiConnection` is lost, and 15 s after its edge
//! dies. The identity's token or key must be valid for the instance.
//!
//! A client has a change before it gets the operation's result. One version can include many operations. While another client has
//! locked the object, an operation waits for up to `objects.write_wait`. On a script's proxy, operations are atomic only among the
//! proxy's clients, and presence does not pass. A client that uses both the persistent and the temporary object of one name gets
//! `BadRequest`.

use amf::Value;
use amf::amf0::Decoder;
use amf::limits::Limits;
use model::{ObjectName, SlotName, SlotValue};

pub use crate::connect::ROOMS as FEATURE;
use crate::limits::{OBJECT_VALUE_BYTES_MAX, OBJECT_VALUES_MAX};
use crate::numbered::whole;
use crate::object::encode_value;
pub use crate::object::status::{CONTINUED, FOLLOW, MISSED, PASSED, STALLED};

/// The call that adds to a number.
pub const INCREMENT: &str = "selvage.increment";

/// The call that adds to a list.
pub const APPEND: &str = "selvage.append";

/// The call that removes items from a list.
pub const REMOVE: &str = "selvage.remove";

/// The call that sets the client's presence.
pub const PRESENCE: &str = "selvage.presence";

/// Begins the name of a presence slot. The client's public ID follows.
pub const PRESENCE_SLOT: &str = "selvage.presence:";

/// Operations that a client leaves unanswered at a time. The rest of its open calls is for scripts.
pub const UNANSWERED_MAX: usize = crate::limits::OPEN_CALLS_MAX / 2;

/// `number - first` is below this: the Raft log remembers as many results of a client.
pub const NUMBERS_MAX: u64 = 64;

/// The greatest maximum length of a list.
pub const LENGTH_MAX: u32 = 4096;

/// Bytes of an appended item. Each append writes the whole list, which has at most four times as many. A larger item gets
/// `SharedObject.BadRequest`.
pub const ITEM_BYTES_MAX: usize = 16 * 1024;

/// Bytes that an item may have in any list whose length a rule sets: enough for a line of a chat with its author.
const SHARE_BYTES_MIN: usize = 512;

/// Bytes of a list without its items.
const LIST_HEAD_BYTES: usize = 5;

/// Bytes of a client's presence state. Every client of the object is sent all of them. A larger state gets
/// `SharedObject.BadRequest`.
pub const STATE_BYTES_MAX: usize = 1024;

/// Why an operation has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// There is no majority, or another client has locked the object.
    Unavailable,
    /// The outcome is unknown. After every other code, the call has done nothing.
    Undecided,
    /// The access rules or the script forbid it.
    NoWriteAccess,
    /// The client exceeds the rate of its access rule.
    TooFast,
    /// The slot has no number, or no list.
    WrongType,
    /// An argument is invalid, or the client does not use the object.
    BadRequest,
    /// A limit was reached.
    Limit,
    /// The server has no such operations.
    Unsupported,
}

impl Code {
    /// The code on the wire.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unavailable => "SharedObject.Unavailable",
            Self::Undecided => "SharedObject.Undecided",
            Self::NoWriteAccess => "SharedObject.NoWriteAccess",
            Self::TooFast => "SharedObject.TooFast",
            Self::WrongType => "SharedObject.WrongType",
            Self::BadRequest => "SharedObject.BadRequest",
            Self::Limit => "SharedObject.ObjectCreationFailed",
            Self::Unsupported => "SharedObject.Unsupported",
        }
    }

    /// The result of a call that is refused with this code.
    #[must_use]
    pub fn result(self, description: &str) -> Value {
        Value::object([
            ("code", self.as_str().into()),
            ("description", description.into()),
        ])
    }
}

/// The result of a call that was applied.
#[must_use]
pub fn applied(value: Value) -> Value {
    Value::object([("value", value)])
}

/// A call of an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// The object.
    pub object: ObjectName,
    /// The operation.
    pub operation: Operation,
    /// Its number.
    pub number: u64,
    /// The lowest number that the client may still repeat.
    pub first: u64,
}

/// An operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Adds to a number.
    Increment {
        /// The slot.
        slot: SlotName,
        /// A finite amount.
        by: f64,
    },
    /// Adds to a list.
    Append {
        /// The slot.
        slot: SlotName,
        /// The item.
        item: SlotValue,
        /// The list's maximum length.
        max: u32,
    },
    /// Removes items from a list.
    Remove {
        /// The slot.
        slot: SlotName,
        /// An item, or some properties of the items.
        pattern: SlotValue,
    },
    /// Sets the client's presence state, or ends its presence.
    Presence(Option<Value>),
}

impl Call {
    /// Reads a call. `None` if the method is no operation; an error says what is wrong with the arguments.
    #[must_use]
    pub fn parse(method: &str, args: &[Value]) -> Option<Result<Self, String>> {
        let (operation, count) = match method {
            INCREMENT => (increment(args), 3),
            APPEND => (append(args), 4),
            REMOVE => (remove(args), 3),
            PRESENCE => (presence(args), 2),
            _ => return None,
        };
        Some(operation.and_then(|operation| {
            let object = args.first().and_then(Value::as_str).map(ObjectName::new);
            let (number, first) = (whole(args.get(count)), whole(args.get(count + 1)));
            if first == 0 || !(first..first + NUMBERS_MAX).contains(&number) {
                return Err("The last two arguments must be the operation's number and the lowest unsettled number.".into());
            }
            let Some(Ok(object)) = object else {
                return Err("The first argument must be the name of an object.".into());
            };
            Ok(Self {
                object,
                operation,
                number,
                first,
            })
        }))
    }
}

fn increment(args: &[Value]) -> Result<Operation, String> {
    let by = args
        .get(2)
        .and_then(Value::as_f64)
        .filter(|by| by.is_finite());
    Ok(Operation::Increment {
        slot: slot(args)?,
        by: by.ok_or("The amount must be a finite number.")?,
    })
}

fn append(args: &[Value]) -> Result<Operation, String> {
    let max = u32::try_from(whole(args.get(3))).ok();
    let max = max.filter(|max| (1..=LENGTH_MAX).contains(max));
    let item = args.get(2).unwrap_or(&Value::Undefined);
    Ok(Operation::Append {
        slot: slot(args)?,
        item: nested(item, ITEM_BYTES_MAX, "An item")?,
        max: max.ok_or(format!(
            "The maximum length must be a whole number from 1 to {LENGTH_MAX}."
        ))?,
    })
}

fn remove(args: &[Value]) -> Result<Operation, String> {
    // A pattern that was built from missing data must not empty the list.
    let pattern = args
        .get(2)
        .filter(|it| it.pairs().is_none_or(|all| !all.is_empty()));
    let pattern = pattern.ok_or("The pattern must be an item, or an object with a property.")?;
    Ok(Operation::Remove {
        slot: slot(args)?,
        pattern: nested(pattern, ITEM_BYTES_MAX, "A pattern")?,
    })
}

fn presence(args: &[Value]) -> Result<Operation, String> {
    let state = args.get(1).filter(|state| !state.is_nothing());
    let encoded = state.map(|state| nested(state, STATE_BYTES_MAX, "A presence state"));
    encoded.transpose()?;
    Ok(Operation::Presence(state.cloned()))
}

fn slot(args: &[Value]) -> Result<SlotName, String> {
    let name = args.get(1).and_then(Value::as_str);
    let name = name.filter(|name| !name.starts_with(PRESENCE_SLOT) && *name != model::object::MARK);
    let slot = name.and_then(|name| SlotName::new(name).ok());
    slot.ok_or_else(|| "The second argument must be the name of an ordinary slot.".to_owned())
}

/// Encodes a value that becomes part of a slot's value, and checks that clients can read it there.
fn nested(value: &Value, bytes_max: usize, what: &str) -> Result<SlotValue, String> {
    let encoded = encode_value(value)
        .ok()
        .filter(|it| it.0.len() <= bytes_max);
    let encoded = encoded.ok_or_else(|| format!("{what} has at most {bytes_max} bytes."))?;
    let inside = encode_value(&Value::array([value.clone()])).ok();
    let is_readable = inside.is_some_and(|it| crate::object::is_readable(&it));
    let levels = crate::limits::OBJECT_VALUE_DEPTH_MAX - 1;
    is_readable
        .then_some(encoded)
        .ok_or_else(|| format!("{what} has at most {levels} levels."))
}

/// Checks that an item takes no more than its share of a list's bytes and values, so that the item pushes out only one other.
/// `keep` and `item_bytes` are the limits of an access rule.
///
/// # Errors
/// The limit, for people.
pub fn check_share(
    item: &SlotValue,
    keep: Option<u32>,
    item_bytes: Option<u32>,
) -> Result<(), String> {
    let share = |keep: u32| (OBJECT_VALUE_BYTES_MAX - LIST_HEAD_BYTES) / keep.max(1) as usize;
    let by_length = keep.map(|keep| share(keep).max(SHARE_BYTES_MIN));
    let Some(bytes) = item_bytes.map(|it| it as usize).or(by_length) else {
        return Ok(());
    };
    let values = (bytes * OBJECT_VALUES_MAX / OBJECT_VALUE_BYTES_MAX).max(1);
    let limits = Limits {
        depth: crate::limits::OBJECT_VALUE_DEPTH_MAX,
        values,
        bytes: OBJECT_VALUE_BYTES_MAX,
    };
    let fits = item.0.len() <= bytes && Decoder::with_limits(&item.0, limits).next_value().is_ok();
    fits.ok_or_else(|| {
        format!("The access rule allows items of at most {bytes} bytes and {values} values.")
    })
}

/// The value of a presence slot. `identity` is the client's name, and the kind of credential that proves it.
#[must_use]
pub fn presence_value(identity: Option<(&str, &str)>, state: Value) -> Value {
    let text = |text: Option<&str>| text.map_or(Value::Null, Value::from);
    Value::object([
        ("identity", text(identity.map(|(name, _)| name))),
        ("by", text(identity.map(|(_, by)| by))),
        ("state", state),
    ])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(method: &str, args: &[Value]) -> Result<Call, String> {
        let all = [&["room".into()], args, &[7.0.into(), 5.0.into()]].concat();
        Call::parse(method, &all).unwrap()
    }

    #[test]
    fn a_call_has_its_operation_and_its_numbers() {
        let call = parse(INCREMENT, &["likes".into(), Value::Integer(2)]).unwrap();
        let slot = SlotName::new("likes").unwrap();
        assert_eq!(call.operation, Operation::Increment { slot, by: 2.0 });
        assert_eq!(
            (call.object.as_str(), call.number, call.first),
            ("room", 7, 5)
        );
        let leave = parse(PRESENCE, &[Value::Undefined]).unwrap();
        assert_eq!(leave.operation, Operation::Presence(None));
        assert_eq!(Call::parse("increment", &[]), None);
    }

    #[test]
    fn a_refusal_names_the_argument() {
        let text = |len| Value::from("x".repeat(len));
        let deep = (0..32).fold(Value::Null, |inner, _| Value::array([inner]));
        for (method, args, word) in [
            (INCREMENT, vec!["n".into(), f64::NAN.into()], "finite"),
            (INCREMENT, vec!["n".into(), "1".into()], "finite"),
            (
                INCREMENT,
                vec!["selvage.presence:1".into(), 1.0.into()],
                "ordinary slot",
            ),
            (
                APPEND,
                vec!["n".into(), text(1), 0.0.into()],
                "maximum length",
            ),
            (
                APPEND,
                vec!["n".into(), text(1), 4097.0.into()],
                "maximum length",
            ),
            (
                APPEND,
                vec!["n".into(), text(ITEM_BYTES_MAX), 9.0.into()],
                "16384 bytes",
            ),
            (APPEND, vec!["n".into(), deep, 9.0.into()], "31 levels"),
            (
                REMOVE,
                vec!["n".into(), Value::object::<&str>([])],
                "a property",
            ),
            (PRESENCE, vec![text(STATE_BYTES_MAX)], "1024 bytes"),
            (PRESENCE, vec![text(1), 99.0.into()], "number"),
        ] {
            let error = parse(method, &args).unwrap_err();
            assert!(error.contains(word), "{method}: {error}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            rng_seed: proptest::test_runner::RngSeed::Fixed(55),
            ..ProptestConfig::default()
        })]

        #[test]
        fn accepted_numbers_are_within_the_window(
            method in proptest::sample::select(vec![INCREMENT, APPEND, REMOVE, PRESENCE]),
            numbers in proptest::collection::vec(prop_oneof![any::<f64>(), (0..90_u8).prop_map(f64::from)], 0..6),
        ) {
            let args = ["room", "slot"].map(Value::from).into_iter();
            let args: Vec<_> = args.chain(numbers.into_iter().map(Value::from)).collect();
            if let Some(Ok(call)) = Call::parse(method, &args) {
                prop_assert!(call.first >= 1 && call.number - call.first < NUMBERS_MAX);
            }
        }
    }
}
