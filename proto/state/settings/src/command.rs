//! A command about whether a stream is recorded. [`record`](crate::record) finds and stores such commands.

use bytes::Bytes;
use ledger::tables::Schema;
use serde::{Deserialize, Serialize};

/// A command, under the name of its stream. The greater of two commands counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Command {
    /// The wall time, or more than that of the previous command if that one came from a clock that is ahead.
    pub at_ms: u64,
    /// Whether the stream is recorded.
    pub is_on: bool,
}

impl Command {
    /// A command that replaces `previous`.
    #[must_use]
    pub fn after(previous: Option<Self>, is_on: bool, now_ms: u64) -> Self {
        let at_ms = now_ms.max(previous.map_or(0, |it| it.at_ms.saturating_add(1)));
        Self { at_ms, is_on }
    }
}

impl Schema for Command {
    const TABLE: &'static str = "recording-commands";

    fn encode(&self) -> Bytes {
        [&self.at_ms.to_be_bytes()[..], &[self.is_on.into()]]
            .concat()
            .into()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (at_ms, rest) = bytes.split_first_chunk()?;
        Some(Self {
            at_ms: u64::from_be_bytes(*at_ms),
            is_on: *rest.first()? != 0,
        })
    }
}
