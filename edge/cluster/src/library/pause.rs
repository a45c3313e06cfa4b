//! Measures for how long a recording has had no new segment.
//!
//! A segment's date says too little: after the wall clock has stepped back, or with a publisher that is faster than real time, the
//! date is in the future, and the recording would seem to grow until then.

use recording::Segment;
use tokio::time::Instant;

/// The time since this edge first saw a recording's last segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    last: Segment,
    seen: Instant,
    /// The wall time at `seen`, or the segment's end if that is later.
    seen_ms: u64,
}

impl Pause {
    /// Continues the pause `before`, unless the last segment is another one.
    pub(super) fn after(before: Option<Self>, last: Segment) -> Self {
        let end_ms = last.wall_ms.saturating_add(last.duration_ms);
        before.filter(|it| it.last == last).unwrap_or_else(|| Self {
            last,
            seen: Instant::now(),
            seen_ms: node::clock::now_ms().max(if last.has_media() {
                end_ms
            } else {
                last.wall_ms
            }),
        })
    }

    /// The present, to be compared with the segment's date.
    pub(super) fn now_ms(&self) -> u64 {
        let passed_ms = u64::try_from(self.seen.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.seen_ms.saturating_add(passed_ms)
    }
}
