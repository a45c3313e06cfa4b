//! Takes frames from a publisher at the same edge.

use std::sync::Arc;
use std::time::Instant;

use media::Backlog;
use model::Position;

use super::{Item, Reach, Source, Stream};
use crate::limits::{LOCAL_BYTES, LOCAL_EVENTS_MAX};
use crate::publisher::LocalStream;
use crate::telemetry::Traces;

impl<T: Traces> LocalStream for Stream<T> {
    fn catch_up(
        &self,
        replay: &Backlog,
        traced: Option<Position>,
        ingest_micros: u64,
        now: Instant,
    ) -> bool {
        let mut state = self.lock();
        let (Some(last), Some(newest)) = (state.backlog.head(), replay.head()) else {
            return false;
        };
        // Only the origin begins and resumes a publish. HLS must not get ahead of the origin, which tells the next
        // publisher where segment numbers continue.
        let is_live = state.reach == Reach::Live
            && state.source == Source::Live(newest.epoch)
            && last.epoch == newest.epoch;
        // Outputs that lag are slowed by the credit of their subscription.
        let has_room = Arc::strong_count(&self.local_credit) <= LOCAL_EVENTS_MAX;
        if !is_live || !has_room || traced > Some(last) {
            return false;
        }
        let Some(missing) = replay.after(last) else {
            return false;
        };
        let bytes = missing.clone().map(|it| it.frame.payload.len() as u64);
        if bytes.sum::<u64>() > LOCAL_BYTES {
            return false;
        }
        let items = missing.map(|it| Item::Frame(it.clone()));
        let taken = state.take_all(items, now);
        self.pass_on(
            &state,
            taken,
            Vec::new(),
            (ingest_micros, now),
            &self.local_credit,
        );
        true
    }
}
