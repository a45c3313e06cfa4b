//! The chat of a broadcast.

use serde::{Deserialize, Serialize};

/// The lines and the polls of one broadcast, the oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Chat {
    /// The broadcast's ID.
    pub broadcast: u64,
    pub lines: Vec<ChatLine>,
    /// Older lines were dropped, because a chat keeps at most 3,000.
    pub trimmed: bool,
    pub polls: Vec<Poll>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChatLine {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// The name in the writer's token, or a nickname.
    pub name: String,
    /// The claim `sub` of the writer's token. Null if the name is not verified.
    pub member: Option<String>,
    pub moderator: bool,
    pub text: String,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Poll {
    pub question: String,
    pub options: Vec<String>,
    /// One number for each option.
    pub votes: Vec<u64>,
}

impl Chat {
    /// The content of a room.
    #[must_use]
    pub fn of(broadcast: u64, room: &chat::Room) -> Self {
        let lines = room.lines().map(|(_, it)| ChatLine {
            at_ms: it.at_ms,
            name: it.name.clone(),
            member: it.member.clone(),
            moderator: it.is_moderator,
            text: it.text.clone(),
        });
        let polls = room.polls().map(|(it, votes)| Poll {
            question: it.question.clone(),
            options: it.options.clone(),
            votes,
        });
        Self {
            broadcast,
            lines: lines.collect(),
            trimmed: room.is_trimmed(),
            polls: polls.collect(),
        }
    }
}
