//! Splits messages into fragments that fill packets.

use super::super::queue::{Piece, PieceState, SendState, position};
use super::Send;
use crate::chunk::{self, Fragment, UserData};
use crate::vlu;

/// Free space in bytes that a packet needs before a message is started in it, unless the
/// message fits completely. Each chunk has a header.
const CUT_MIN: usize = 160;

impl Send {
    /// Bytes of a message that fit into `room` with a chunk's header.
    pub(super) fn room_to_cut(&self, room: usize, before: Option<&UserData<'_>>) -> usize {
        let sequence = self.next_sequence();
        let forward = self.forward();
        let follows = before
            .is_some_and(|before| before.sequence + 1 == sequence && before.forward == forward);
        let mut header = chunk::HEADER_LEN + 1;
        if !follows {
            header += vlu::len(self.id) + vlu::len(sequence) + vlu::len(sequence - forward);
        }
        if before.is_none()
            && let Some(startup) = &self.startup
        {
            header += startup.len() + 1;
        }
        room.saturating_sub(header)
    }

    /// Splits a fragment of at most `room` bytes off the next message. `None` if there is too
    /// little room to start it, unless `empty`: then no packet has more.
    pub(super) fn cut_next(&mut self, room: usize, empty: bool) -> Option<usize> {
        let (number, offset) = self.cut;
        let sequence = self.next_sequence();
        let message =
            position(number, self.first_message).and_then(|at| self.messages.get_mut(at))?;
        let rest = message.len - offset;
        if rest > room && (room == 0 || (room < CUT_MIN && !empty)) {
            return None;
        }
        let taken = rest.min(room).min(usize::from(u16::MAX));
        let ends = taken == rest;
        let fragment = match (offset == 0, ends) {
            (true, true) => Fragment::Whole,
            (true, false) => Fragment::Begin,
            (false, true) => Fragment::End,
            (false, false) => Fragment::Middle,
        };
        message.first.get_or_insert(sequence);
        message.open += 1;
        message.wholly_cut = ends;
        self.pieces.push_back(Piece {
            message: number,
            offset: u32::try_from(offset).unwrap_or(u32::MAX),
            len: u16::try_from(taken).unwrap_or(u16::MAX),
            fragment,
            state: PieceState::Waiting,
            ever_sent: false,
            abandoned: false,
            sent_abandoned: false,
        });
        if ends {
            self.cut = (number + 1, 0);
            self.skip_abandoned();
            if self.state == SendState::Closing && !self.has_uncut() && self.last.is_none() {
                self.last = Some(self.next_sequence() - 1);
            }
        } else {
            self.cut.1 += taken;
        }
        usize::try_from(sequence - self.first).ok()
    }

    /// Skips messages that were abandoned before they were split completely, and leaves a
    /// number as a gap that the far end can see.
    pub(super) fn skip_abandoned(&mut self) {
        let mut any = false;
        while position(self.cut.0, self.first_message)
            .and_then(|at| self.messages.get(at))
            .is_some_and(|message| message.abandoned)
        {
            self.cut = (self.cut.0 + 1, 0);
            any = true;
        }
        if any {
            let gap_before = self
                .pieces
                .back()
                .is_some_and(|piece| piece.abandoned && !piece.ever_sent);
            if !gap_before {
                self.pieces.push_back(Piece::gap());
            }
            self.settle_last();
        }
    }

    /// Determines the last number of a closing flow, once every message was split.
    pub(super) fn settle_last(&mut self) {
        if self.state != SendState::Closing || self.has_uncut() || self.last.is_some() {
            return;
        }
        if self.pieces.back().is_none_or(|piece| piece.ever_sent) {
            self.pieces.push_back(Piece::gap());
        }
        let last = self.next_sequence() - 1;
        self.last = Some(last);
        self.resend_from = self.resend_from.min(last);
    }
}
