//! Where a channel's row has the state of its [show](crate::show).

use recording::broadcast::{Broadcast, Presence};

use super::Channel;
use crate::Refusal;
use crate::show::{Input, Situation, State};

impl Channel {
    /// `open` is the channel's open broadcast, which tells off air, live and paused apart.
    pub(crate) fn state(&self, open: Option<&Broadcast>) -> State {
        let (settings, holds) = (&self.settings, self.cues.holds_encoders);
        match open.map(|open| open.presence) {
            _ if settings.rehearsal => State::Rehearsal,
            _ if settings.starting_soon && holds => State::Holding,
            _ if settings.starting_soon => State::StartingSoon,
            _ if holds => State::Ended,
            Some(Presence::OnAir) => State::Live,
            Some(Presence::Covered | Presence::Lost | Presence::Left) => State::Paused,
            None => State::OffAir,
        }
    }

    /// Changes the row to the state after an input. A refused input changes nothing.
    pub(crate) fn handle(&mut self, open: Option<&Broadcast>, input: Input) -> Result<(), Refusal> {
        let situation = Situation {
            is_manual: self.settings.manual_start,
            encoder: open.map(|open| open.presence),
        };
        let next = self.state(open).after(input, situation)?;
        self.settings.rehearsal = next == State::Rehearsal;
        self.settings.starting_soon = next.shows_poster();
        self.cues.holds_encoders = next.holds_encoders();
        Ok(())
    }
}
