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
    /// Release 0.5.0 has dropped the oldest lines of this chat.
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
    /// The content of all pages of a chat.
    #[must_use]
    pub fn of(broadcast: u64, page: &chat::Page) -> Self {
        let lines = page.lines().map(|line| ChatLine {
            at_ms: line.at_ms,
            name: line.name.clone(),
            member: line.member.clone(),
            moderator: line.is_moderator,
            text: line.text.clone(),
        });
        let polls = page.polls().map(|(poll, votes)| Poll {
            question: poll.question.clone(),
            options: poll.options.clone(),
            votes: votes.clone(),
        });
        Self {
            broadcast,
            lines: lines.collect(),
            trimmed: page.is_trimmed(),
            polls: polls.collect(),
        }
    }
}
