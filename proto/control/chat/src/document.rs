//! What readers and writers get, as JSON. `client/web/src/chat.js` describes the fields for users.

use serde::Serialize;

use crate::limits::LINES_SHOWN;
use crate::{Refusal, Room, Writer};

/// The chat as all its readers see it. The default is that of a closed chat.
#[derive(Debug, Default, Serialize)]
pub struct Document<'a> {
    is_open: bool,
    invited_only: bool,
    slow_seconds: u64,
    lines: Vec<ShownLine<'a>>,
    poll: Option<ShownPoll<'a>>,
}

#[derive(Debug, Serialize)]
struct ShownLine<'a> {
    id: &'a str,
    writer: &'a str,
    name: &'a str,
    text: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_verified: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_moderator: bool,
}

#[derive(Debug, Serialize)]
struct ShownPoll<'a> {
    id: &'a str,
    question: &'a str,
    is_open: bool,
    options: &'a [String],
    votes: Vec<u64>,
}

/// What the chat knows about one writer.
#[derive(Debug, Serialize)]
pub struct Profile<'a> {
    writer: String,
    name: Option<String>,
    is_moderator: bool,
    /// The code with which a line would be refused.
    refusal: Option<&'static str>,
    /// Empty unless the writer is a moderator.
    blocked: Vec<Blocked<'a>>,
}

#[derive(Debug, Serialize)]
struct Blocked<'a> {
    writer: &'a str,
    name: &'a str,
    is_banned: bool,
}

impl Room {
    /// The newest lines, and the newest poll.
    #[must_use]
    pub fn document(&self, invited_only: bool) -> Document<'_> {
        let newest = self.lines().rev().take(LINES_SHOWN);
        let mut lines = Vec::from_iter(newest.map(|(id, line)| ShownLine {
            id,
            writer: line.alias.as_deref().unwrap_or(id),
            name: &line.name,
            text: &line.text,
            is_verified: line.member.is_some(),
            is_moderator: line.is_moderator,
        }));
        lines.reverse();
        let poll = self.polls.last_key_value().filter(|(_, it)| !it.is_hidden);
        Document {
            is_open: true,
            invited_only,
            slow_seconds: self.slow_seconds,
            lines,
            poll: poll.map(|(id, poll)| ShownPoll {
                id,
                question: &poll.question,
                is_open: self.open_polls.contains(id),
                options: &poll.options,
                votes: self.votes(id, poll).collect(),
            }),
        }
    }

    /// The profile of a writer at the wall time `now_ms`.
    #[must_use]
    pub fn profile(&self, writer: &Writer, invited_only: bool, now_ms: u64) -> Profile<'_> {
        let is_moderator = writer.standing.is_moderator;
        let blocks = (self.blocks.iter()).take_while(|_| is_moderator);
        let blocked = blocks.filter(|(_, it)| it.is_in_force(now_ms));
        let refusal = self.check_may_write(writer, invited_only, now_ms).err();
        Profile {
            writer: writer.public_id(),
            name: writer.verified_name(),
            is_moderator,
            refusal: refusal.as_ref().map(Refusal::code),
            blocked: Vec::from_iter(blocked.map(|(writer, it)| Blocked {
                writer: it.alias.as_ref().unwrap_or(writer),
                name: &it.name,
                is_banned: it.until_ms.is_none(),
            })),
        }
    }
}
