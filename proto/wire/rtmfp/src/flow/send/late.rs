//! Abandons messages: by their deadline, by a call, or because a frame that they depend on is
//! missing.

use std::time::Instant;

use super::super::MessageId;
use super::super::queue::{FrameRole, position};
use super::{Payload, Send};

impl Send {
    /// Declares that messages depend on each other.
    pub(crate) const fn carry_pictures(&mut self) {
        self.pictures = true;
    }

    /// Whether only the next key frame can be decoded.
    pub(crate) const fn awaits_key(&self) -> bool {
        self.broken
    }

    /// Abandons a message. One that is finished remains as it is.
    pub(crate) fn abandon(&mut self, message: MessageId) -> bool {
        let Some(found) = position(message.0, self.first_message)
            .and_then(|at| self.messages.get_mut(at))
            .filter(|found| !found.is_over())
        else {
            return false;
        };
        found.abandoned = true;
        found.payload = Payload::EMPTY;
        self.stats.queued_bytes -= found.len;
        let cut_to_the_end = found.wholly_cut;
        if let Some(at) = found.first.map(|first| first.max(self.first)) {
            let from = position(at, self.first).unwrap_or(0);
            for piece in self.pieces.range_mut(from.min(self.pieces.len())..) {
                if piece.message != message.0 {
                    break;
                }
                piece.abandoned = true;
            }
        }
        if !cut_to_the_end && message.0 == self.cut.0 {
            self.skip_abandoned();
        }
        self.forget_messages();
        true
    }

    /// Abandons all messages that are late at `now`, and passes each to `late`.
    pub(crate) fn expire(&mut self, now: Instant, mut late: impl FnMut(MessageId)) {
        if self.expires.is_none_or(|expires| expires > now) {
            return;
        }
        let mut number = self.first_message;
        let mut gap = false;
        while let Some(message) =
            position(number, self.first_message).and_then(|at| self.messages.get(at))
        {
            let role = message.role();
            gap &= role != FrameRole::Key;
            let pointless = gap && role == FrameRole::Dependent && !message.is_over();
            if pointless || message.is_late(now, self.pictures) {
                self.abandon(MessageId(number));
                late(MessageId(number));
                gap |= self.pictures && role != FrameRole::Independent;
            }
            number = (number + 1).max(self.first_message);
        }
        self.broken |= gap;
        self.expires = self
            .messages
            .iter()
            .filter(|message| !message.is_over())
            .filter_map(|message| message.due(self.pictures))
            .min();
    }
}
