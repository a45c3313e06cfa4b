//! Measures how far a publisher's media has run ahead of the wall clock.
//!
//! The replay counts media time, but a failover takes wall time. So the replay of a recorded publish reaches back further by this lead.

use std::collections::VecDeque;

use model::{Frame, MediaTime};

use crate::limits::{BOUNDARY_WAIT_MS, RECORDED_TIME_MS};

/// The least wall time between two marks, which bounds their number.
const MARK_EVERY_MS: u64 = 1_000;

/// A publisher with this lead sends a file. A relayed live stream may begin with a burst of 10 s.
const FAST_MS: u64 = 15_000;

#[derive(Debug, Default)]
pub(super) struct Lead {
    /// The wall time and the media time of segment boundaries that were read within [`RECORDED_TIME_MS`].
    marks: VecDeque<(u64, MediaTime)>,
    lead_ms: u64,
    /// The wall time that the media has reached since the first boundary, and the media time of the newest boundary.
    reached: Option<(u64, MediaTime)>,
    is_fast: bool,
}

impl Lead {
    /// Whether the publisher is faster than real time, and so can wait.
    pub(super) const fn is_fast(&self) -> bool {
        self.is_fast
    }

    /// Takes a frame that was read at `now_ms`. Returns the lead in milliseconds.
    pub(super) fn note(&mut self, frame: &Frame, now_ms: u64) -> u64 {
        if media::is_boundary(frame) {
            let recent = now_ms.saturating_sub(RECORDED_TIME_MS)..=now_ms;
            self.marks.retain(|(read_ms, _)| recent.contains(read_ms));
            let leads = self.marks.iter().map(|(read_ms, time)| {
                let media_ms = frame.time.0.saturating_sub(time.0);
                media_ms.saturating_sub(now_ms - read_ms)
            });
            self.lead_ms = leads.max().unwrap_or(0);
            // An encoder that catches up after a stall is not ahead of its start, and a jump of its clock counts as one segment.
            let reached_ms = self.reached.map_or(now_ms, |(reached_ms, time)| {
                reached_ms + frame.time.0.saturating_sub(time.0).min(BOUNDARY_WAIT_MS)
            });
            self.reached = Some((reached_ms, frame.time));
            self.is_fast = self.lead_ms.min(reached_ms.saturating_sub(now_ms)) >= FAST_MS;
            let newest = self.marks.back();
            if newest.is_none_or(|(read_ms, _)| now_ms - read_ms >= MARK_EVERY_MS) {
                self.marks.push_back((now_ms, frame.time));
            }
        }
        self.lead_ms
    }
}
