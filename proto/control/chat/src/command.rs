//! What writers and moderators send, and why it may be refused.

use serde::Deserialize;

/// The body of a request: one JSON object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The secret of the browser; see [`Writer::new`](crate::Writer::new).
    pub browser: String,
    /// The request.
    pub command: Command,
}

/// The field `do` names the variant. All variants after [`Self::Vote`] are for moderators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Changes nothing, and asks for the writer's [profile](crate::Profile).
    Hello,
    /// Adds a line.
    Say {
        /// The nickname. A member's name is that of the token.
        name: String,
        /// The line.
        text: String,
    },
    /// Votes in the open poll.
    Vote {
        /// The poll's ID.
        poll: String,
        /// The index of the chosen option.
        option: usize,
    },
    /// Removes the line with this ID.
    Remove(String),
    /// Removes the line with this ID, and silences its writer for a while.
    Mute(String),
    /// Removes all lines of the writer of this line, and bans that writer.
    Ban(String),
    /// Lifts the mute or the ban of the writer with this ID.
    Unblock(String),
    /// Sets the seconds between two lines of a writer.
    Slow(u64),
    /// Ends the open poll, and opens another.
    StartPoll {
        /// The question.
        question: String,
        /// The possible answers.
        options: Vec<String>,
    },
    /// Ends the open poll. Viewers still see the result.
    EndPoll,
    /// Ends the open poll, and hides the result.
    HidePoll,
}

/// Why a command is not carried out.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Refusal {
    /// The request is malformed, or a text is empty or too long.
    #[display("{_0}")]
    Invalid(String),
    /// The channel has no open chat.
    #[display("the chat is open only during a broadcast")]
    Closed,
    /// The poll has ended.
    #[display("this poll has ended")]
    PollClosed,
    /// Only viewers with a link or a token may write.
    #[display("only viewers with a link or a token may write and vote")]
    NotInvited,
    /// Only moderators may do this.
    #[display("only moderators may do this")]
    NotModerator,
    /// The writer is muted for so many more seconds.
    #[display("a moderator has muted you for {_0} more seconds")]
    Muted(u64),
    /// The writer is banned.
    #[display("a moderator has banned you from this chat")]
    Banned,
    /// A rate or the slow mode demands a pause of so many seconds.
    #[display("wait {_0} s, and try again")]
    TooFast(u64),
    /// A limit is reached. The text names the limit.
    #[display("{_0}")]
    Full(String),
    /// The cluster has not decided in time. The command may still be applied.
    #[display("the server has not confirmed this in time")]
    Unavailable,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Fields {
    #[serde(rename = "do")]
    verb: String,
    browser: String,
    name: String,
    text: String,
    poll: String,
    option: Option<usize>,
    line: String,
    writer: String,
    seconds: u64,
    question: String,
    options: Vec<String>,
}

impl Message {
    /// Reads a request's body.
    ///
    /// # Errors
    /// The body is no JSON object with a known command.
    pub fn parse(body: &[u8]) -> Result<Self, Refusal> {
        let invalid = |why: &str| Refusal::Invalid(why.to_owned());
        let it: Fields = serde_json::from_slice(body)
            .map_err(|why| invalid(&format!("expected a JSON object with a command: {why}")))?;
        let command = match it.verb.as_str() {
            "hello" => Command::Hello,
            "say" => Command::Say {
                name: it.name,
                text: it.text,
            },
            "vote" => Command::Vote {
                poll: it.poll,
                option: (it.option).ok_or_else(|| invalid("option: expected a number from 0"))?,
            },
            "remove" => Command::Remove(it.line),
            "mute" => Command::Mute(it.line),
            "ban" => Command::Ban(it.line),
            "unblock" => Command::Unblock(it.writer),
            "slow" => Command::Slow(it.seconds),
            "start_poll" => Command::StartPoll {
                question: it.question,
                options: it.options,
            },
            "end_poll" => Command::EndPoll,
            "hide_poll" => Command::HidePoll,
            _ => return Err(invalid("do: expected a command such as say or vote")),
        };
        let browser = it.browser;
        Ok(Self { browser, command })
    }
}

/// A text as one line. Returns a refusal that names the `field` if the text is blank, or has more than `max` characters.
pub(crate) fn one_line(field: &str, text: &str, max: usize) -> Result<String, Refusal> {
    let words = text.split(|it: char| it.is_whitespace() || it.is_control());
    let line = Vec::from_iter(words.filter(|it| !it.is_empty())).join(" ");
    let is_invisible = |it| matches!(it, ' ' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}');
    match !line.chars().all(is_invisible) && line.chars().count() <= max {
        true => Ok(line),
        false => Err(Refusal::Invalid(format!(
            "{field}: expected 1 to {max} characters"
        ))),
    }
}

impl Refusal {
    /// The code for programs.
    #[must_use]
    pub const fn code(&self) -> &'static str {
        match self {
            Self::Invalid(_) => "Chat.Invalid",
            Self::Closed => "Chat.Closed",
            Self::PollClosed => "Chat.PollClosed",
            Self::NotInvited => "Chat.NotInvited",
            Self::NotModerator => "Chat.NotModerator",
            Self::Muted(_) => "Chat.Muted",
            Self::Banned => "Chat.Banned",
            Self::TooFast(_) => "Chat.TooFast",
            Self::Full(_) => "Chat.Full",
            Self::Unavailable => "Chat.Unavailable",
        }
    }

    /// The HTTP status.
    #[must_use]
    pub const fn status(&self) -> u16 {
        match self {
            Self::Invalid(_) => 400,
            Self::NotInvited | Self::NotModerator | Self::Muted(_) | Self::Banned => 403,
            Self::Closed | Self::PollClosed | Self::Full(_) => 409,
            Self::TooFast(_) => 429,
            Self::Unavailable => 503,
        }
    }

    /// The seconds after which the command may succeed, if they are known.
    #[must_use]
    pub const fn seconds(&self) -> Option<u64> {
        if let Self::Muted(seconds) | Self::TooFast(seconds) = self {
            return Some(*seconds);
        }
        None
    }
}
