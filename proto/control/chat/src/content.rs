//! What the slots of a chat hold. A record is JSON in an AMF string, so a later release can add fields.
//!
//! | object | slot | value |
//! |---|---|---|
//! | lines | `TIME-WRITER` | a [`Line`] |
//! | lines | `removed:LINE` | a moderator has removed this line, which may be saved already |
//! | lines | `removed:LINE:WRITER` | the same for all lines of a writer, up to this line |
//! | lines | `trimmed` | release 0.5.0 has dropped old lines |
//! | polls | `poll:ID` | a [`Poll`] |
//! | polls | `count:ID:OPTION` | the option's votes, as an AMF number |
//! | polls | `open:ID` | exists while the poll is open |
//! | rules | `slow` | the seconds of the slow mode |
//! | rules | `block:WRITER` | a [`Block`] |

use amf::{Value, amf0};
use ledger::room::Action;
use model::{SlotName, SlotValue};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) const TRIMMED: &str = "trimmed";
pub(crate) const REMOVED: &str = "removed";
pub(crate) const SLOW: &str = "slow";

/// One line of a chat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Line {
    /// Milliseconds since 1970, by the clock of the writer's edge.
    pub at_ms: u64,
    /// Identifies the member or the browser, in this channel only. Readers never get it, because they could test guesses of `sub`.
    pub writer: String,
    /// What readers get in place of `writer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alias: Option<String>,
    /// The name of a member, or a nickname.
    pub name: String,
    /// The line.
    pub text: String,
    /// The claim `sub` of the writer's token. Only operators get it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<String>,
    /// A moderator has written the line.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_moderator: bool,
    /// A keyed hash of the address of a writer who is no member. Only bans use the hash, so saved lines lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<String>,
}

/// The texts of a poll.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Poll {
    /// The question.
    pub question: String,
    /// The possible answers.
    pub options: Vec<String>,
    /// Viewers no longer see the poll.
    pub(crate) is_hidden: bool,
}

/// A mute or a ban.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Block {
    pub(crate) name: String,
    /// As in the writer's lines.
    pub(crate) alias: Option<String>,
    /// The end of a mute. `None` for a ban.
    pub(crate) until_ms: Option<u64>,
    /// The hash of a banned address, and until when that address is banned.
    pub(crate) address: Option<(String, u64)>,
}

impl Block {
    pub(crate) fn is_in_force(&self, now_ms: u64) -> bool {
        self.until_ms.is_none_or(|it| now_ms < it)
    }
}

/// `name` must be short. No name is made of a client's text that the room has not checked.
pub(crate) fn slot(name: &str) -> SlotName {
    SlotName::new(name).unwrap_or_else(|_| unreachable!("the names of slots are short"))
}

pub(crate) fn value(record: &impl Serialize) -> SlotValue {
    let text = serde_json::to_string(record).unwrap_or_default();
    SlotValue(amf0::write_all(&[Value::string(text)]).unwrap_or_default())
}

pub(crate) fn put(name: &str, record: &impl Serialize) -> Action {
    Action::Put {
        slot: slot(name),
        value: Some(value(record)),
    }
}

pub(crate) fn remove(name: &str) -> Action {
    Action::Put {
        slot: slot(name),
        value: None,
    }
}

pub(crate) fn read<T: DeserializeOwned>(value: &SlotValue) -> Option<T> {
    serde_json::from_str(amf0::read_prefix(&value.0).ok()?.0.as_str()?).ok()
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "a count is a small whole number"
)]
pub(crate) fn read_count(value: &SlotValue) -> Option<u64> {
    Some(amf0::read_prefix(&value.0).ok()?.0.as_f64()? as u64)
}
