//! Selects the fragments to send, and writes their chunks.

use std::time::{Duration, Instant};

use super::super::queue::{PieceState, position};
use super::super::{MessageId, Outstanding, Priority};
use super::{PROBE_EVERY, Send};
use crate::chunk::{self, Chunk, UserData};
use crate::option::OptionList;
use crate::wire::{NoRoom, Writer};

/// The result of filling a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Filled {
    /// Everything that may be sent was written.
    Done,
    /// The packet is full, and there is more.
    NoRoom,
}

enum Next {
    /// A piece that was split off earlier.
    Piece(usize),
    /// The next message, which is to be split.
    Cut,
}

impl Send {
    /// The priority of the next piece, if something may be sent.
    pub(crate) fn ready(&mut self, now: Instant, late: impl FnMut(MessageId)) -> Option<Priority> {
        self.expire(now, late);
        let message = match self.next()? {
            Next::Piece(at) => self.pieces.get(at).map(|piece| piece.message),
            Next::Cut => Some(self.cut.0),
        };
        let message = message
            .and_then(|number| position(number, self.first_message))
            .and_then(|at| self.messages.get(at));
        // A forward sequence number alone: it is small, and the far end waits for it.
        Some(message.map_or(Priority::Control, |message| message.priority))
    }

    /// Writes as much as may be sent into a packet, and records it in `outstanding`.
    ///
    /// `empty`: the packet has room for a complete fragment.
    pub(crate) fn fill(
        &mut self,
        out: &mut Writer<'_>,
        outstanding: &mut Outstanding,
        mut empty: bool,
    ) -> Filled {
        let mut before: Option<UserData<'static>> = None;
        while let Some(next) = self.next() {
            let begun = out.len();
            let at = match next {
                Next::Piece(at) => at,
                Next::Cut => {
                    let room = self.room_to_cut(out.room(), before.as_ref());
                    match self.cut_next(room, empty) {
                        Some(at) => at,
                        None => return Filled::NoRoom,
                    }
                }
            };
            match self.write_piece(at, before.as_ref(), out) {
                Ok(header) => before = Some(header),
                Err(NoRoom) => {
                    out.truncate(begun);
                    return Filled::NoRoom;
                }
            }
            let size = u16::try_from(out.len() - begun).unwrap_or(u16::MAX);
            let sequence = self.first + at as u64;
            if let Some(piece) = self.pieces.get_mut(at) {
                piece.state = PieceState::InFlight(outstanding.send(self.id, sequence, size));
                piece.ever_sent = true;
                piece.sent_abandoned = piece.abandoned;
            }
            self.outstanding += u64::from(size);
            empty = false;
        }
        Filled::Done
    }

    /// Probes a closed window (§3.6.2.9.1). A peer that does not support the chunk for it gets
    /// the forward sequence number again, which it has to acknowledge.
    pub(crate) fn write_probe(
        &mut self,
        now: Instant,
        timeout: Duration,
        out: &mut Writer<'_>,
    ) -> Result<(), NoRoom> {
        let Some(probe) = &mut self.probe else {
            return Ok(());
        };
        probe.every = (probe.every * 2).min(PROBE_EVERY.1.max(timeout));
        probe.at = now + probe.every;
        Chunk::BufferProbe { flow: self.id }.write(out)
    }

    /// Selects what to send next (§3.6.2.3).
    fn next(&mut self) -> Option<Next> {
        if self.window <= self.outstanding && !self.rejected {
            return None;
        }
        self.trim();
        let front = self.pieces.front();
        if front.is_some_and(|piece| piece.state == PieceState::Waiting && piece.abandoned) {
            return Some(Next::Piece(0));
        }
        let from = position(self.resend_from.max(self.first), self.first).unwrap_or(0);
        for at in from..self.pieces.len() {
            let piece = &self.pieces[at];
            let sequence = self.first + at as u64;
            let last = self.last == Some(sequence);
            if piece.state == PieceState::Waiting && (!piece.abandoned || last) {
                self.resend_from = sequence;
                return Some(Next::Piece(at));
            }
        }
        self.resend_from = self.next_sequence();
        self.has_uncut().then_some(Next::Cut)
    }

    /// Removes abandoned pieces at the front if a later piece will carry the forward sequence
    /// number. Otherwise the first one stays, to carry it.
    fn trim(&mut self) {
        loop {
            self.forget_pieces();
            let Some(front) = self.pieces.front() else {
                return;
            };
            if front.state != PieceState::Waiting || !front.abandoned {
                return;
            }
            let following = self
                .pieces
                .iter()
                .skip(1)
                .find(|piece| piece.state != PieceState::Done);
            match following {
                Some(piece) if piece.state == PieceState::Waiting => {}
                None if self.has_uncut() => {}
                Some(_) | None => return,
            }
            self.pieces.pop_front();
            self.first += 1;
        }
    }

    /// The number up to which nothing will be sent again (§3.6.2.3).
    pub(super) fn forward(&self) -> u64 {
        match self.pieces.front() {
            Some(front) if front.abandoned => match front.state {
                PieceState::InFlight(_) if !front.sent_abandoned => self.first - 1,
                PieceState::InFlight(_) | PieceState::Waiting | PieceState::Done => self.first,
            },
            Some(_) | None => self.first - 1,
        }
    }

    /// Writes the chunk of a piece, and returns its header for the following one.
    fn write_piece(
        &self,
        at: usize,
        before: Option<&UserData<'_>>,
        out: &mut Writer<'_>,
    ) -> Result<UserData<'static>, NoRoom> {
        let piece = self.pieces.get(at).ok_or(NoRoom)?;
        let sequence = self.first + at as u64;
        let begun = out.len();
        let header = UserData {
            flow: self.id,
            sequence,
            forward: self.forward(),
            fragment: piece.fragment,
            abandoned: piece.abandoned,
            last: self.last == Some(sequence),
            options: None,
            data: &[],
        };
        if before.is_some_and(|before| header.follows(before)) {
            Chunk::NextUserData(header).write(out)?;
        } else {
            let options = self
                .startup
                .as_ref()
                .filter(|_| before.is_none())
                .and_then(|startup| OptionList::parse_all(startup));
            Chunk::UserData(UserData { options, ..header }).write(out)?;
        }
        if !piece.abandoned {
            let message = position(piece.message, self.first_message)
                .and_then(|at| self.messages.get(at))
                .ok_or(NoRoom)?;
            let offset = usize::try_from(piece.offset).map_err(|_| NoRoom)?;
            let range = offset..offset + usize::from(piece.len);
            message.payload.write(range, out)?;
            let len = out.len() - begun - chunk::HEADER_LEN;
            out.patch_u16(begun + 1, u16::try_from(len).map_err(|_| NoRoom)?);
        }
        Ok(header)
    }
}
