//! Undoes an interruption that was already outdated when the placement applied it.

use model::Epoch;

use super::{Event, Source, Stream};
use crate::telemetry::Traces;

impl<T: Traces> Stream<T> {
    /// Makes the publish of `epoch` live again, unless it is stale or a later one has begun. See
    /// [`Placement::handle_published`](crate::placement::Placement::handle_published).
    pub(crate) fn revive(&self, epoch: Epoch) {
        let mut state = self.lock();
        if let Some(follower) = &state.follower {
            follower.revive(epoch);
        }
        if state.is_stale(epoch) || state.backlog.epoch() > epoch {
            return;
        }
        match state.source {
            Source::Interrupted(known) if known == epoch => {}
            Source::Absent => self.tell(&state, || Event::Published),
            Source::Live(_) | Source::Interrupted(_) => return,
        }
        state.source = Source::Live(epoch);
    }
}
