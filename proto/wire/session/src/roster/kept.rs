//! The latest calls and responses for clients with numbered calls, which are repeated after the loss of a connection.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;

/// Bytes that an instance keeps for all its clients.
pub(super) const BYTES_MAX: usize = 2 << 20;

/// How long a message is kept: a client notices a silent edge after 5 s, and then has [`GRACE`](super::GRACE).
const AGE_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Debug)]
pub(super) enum Message {
    /// `to` is `None` for all clients. The arguments end with the tag.
    Call {
        to: Option<u64>,
        method: String,
        args: Bytes,
    },
    Response {
        is_result: bool,
        value: Bytes,
    },
}

impl Message {
    fn size(&self) -> usize {
        let content = match self {
            Self::Call { method, args, .. } => method.len() + args.len(),
            Self::Response { value, .. } => value.len(),
        };
        size_of::<(Instant, Self)>() + content
    }
}

/// Messages with consecutive numbers, from 1.
#[derive(Debug, Default)]
pub(super) struct Kept {
    messages: VecDeque<(Instant, Message)>,
    /// The number of the last message that is not kept any more.
    dropped: u64,
    /// The same, of calls to all clients.
    pub(super) dropped_broadcast: u64,
    bytes: usize,
}

impl Kept {
    /// The number of the newest message.
    pub(super) fn last(&self) -> u64 {
        self.dropped + self.messages.len() as u64
    }

    /// Adds a message. `dropped` is called with the client and number of each call to one client that makes room.
    pub(super) fn push(
        &mut self,
        message: Message,
        now: Instant,
        mut dropped: impl FnMut(u64, u64),
    ) {
        self.bytes += message.size();
        self.messages.push_back((now, message));
        while let Some((_, oldest)) = self
            .messages
            .pop_front_if(|(at, _)| self.bytes > BYTES_MAX || *at + AGE_MAX < now)
        {
            self.bytes -= oldest.size();
            self.dropped += 1;
            match oldest {
                Message::Call { to: Some(to), .. } => dropped(to, self.dropped),
                Message::Call { to: None, .. } => self.dropped_broadcast = self.dropped,
                Message::Response { .. } => {}
            }
        }
    }

    /// Forgets all messages, when no client is left.
    pub(super) fn clear(&mut self) {
        *self = Self {
            dropped: self.last(),
            ..Self::default()
        };
    }

    pub(super) fn get(&self, number: u64) -> Option<&Message> {
        let index = usize::try_from(number.checked_sub(self.dropped + 1)?).ok()?;
        self.messages.get(index).map(|(_, message)| message)
    }

    pub(super) fn after(&self, number: u64) -> impl Iterator<Item = &Message> {
        let before = usize::try_from(number.saturating_sub(self.dropped)).unwrap_or(usize::MAX);
        self.messages.iter().skip(before).map(|(_, it)| it)
    }
}
