//! Slows a publisher down to the speed of its recording.
//!
//! Frames that the recorder has not read stay in the backlog, also above its limits. While the backlog is over its limits, the origin
//! withholds the publisher's credit. The edge then stops reading, and TCP stops the encoder.
//!
//! A live encoder cannot wait, and its viewers must not suffer from a slow disk. So only a publisher that sends faster than real time
//! waits for long. The recording of any other publisher loses frames, and the recorder reports that.

use std::time::{Duration, Instant};

use model::Position;

use super::{HolderState, OnLink, Stream};

/// How long every publisher waits for the recorder. The credit that a live encoder still has lasts longer.
const WAIT_ALWAYS: Duration = Duration::from_millis(500);

/// How long a fast publisher waits for a recorder that reads nothing. After that the disk hangs, and viewers get the stream again.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The speed of a publisher is measured over this time, while the recorder keeps up.
const MEASURED_FOR: Duration = Duration::from_secs(10);

/// A publisher is fast once it is this far ahead of real time. A relayed live stream may begin with a burst of 10 s.
const FAST_LEAD: Duration = Duration::from_secs(15);

/// Compares the media time of a publish with real time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Speed {
    /// When the measurement began, and the media time then.
    start: (Instant, Duration),
    /// When the measurement begins again, unless the recorder lags before.
    restart_at: Instant,
    lagging_since: Option<Instant>,
    is_fast: bool,
}

impl Speed {
    fn new(media: Duration, now: Instant) -> Self {
        Self {
            start: (now, media),
            restart_at: now + MEASURED_FOR,
            lagging_since: None,
            is_fast: false,
        }
    }

    /// Whether the publisher must wait. `media` is how much it has sent.
    fn must_wait(&mut self, is_lagging: bool, media: Duration, now: Instant) -> bool {
        let real = now.saturating_duration_since(self.start.0);
        // A live encoder that catches up after a stall gets no lead.
        let lead = media.saturating_sub(self.start.1 + real);
        self.is_fast |= lead >= FAST_LEAD;
        if !is_lagging {
            self.lagging_since = None;
            if now >= self.restart_at {
                // The lead is forgotten, so the drift of an encoder's clock does not add up.
                self.start.1 += lead;
                self.is_fast = lead >= (MEASURED_FOR + (now - self.restart_at)) / 2;
                self.restart_at = now + MEASURED_FOR;
            }
            return false;
        }
        self.restart_at = now + MEASURED_FOR;
        let waited = now.saturating_duration_since(*self.lagging_since.get_or_insert(now));
        waited < WAIT_ALWAYS || (waited < WAIT_MAX && (self.is_fast || !lead.is_zero()))
    }
}

impl Stream {
    /// The publication has used this much of its credit. [`Self::release_credit`] returns the credit.
    pub fn withhold_credit(&mut self, by: OnLink, bytes: u64) {
        if let Some(holder) = self.holder.as_mut().filter(|holder| holder.by == by) {
            holder.withheld += bytes;
        }
    }

    /// Whether [`Self::release_credit`] must be called again.
    #[must_use]
    pub fn withholds_credit(&self) -> bool {
        let holder = self.holder.as_ref();
        holder.is_some_and(|holder| holder.state == HolderState::Live && holder.withheld > 0)
    }

    /// Returns the publication and its withheld credit, unless it must wait for the recorder.
    pub fn release_credit(&mut self, now: Instant) -> Option<(OnLink, u64)> {
        let is_pinned = self.protect_unread();
        let (holder, last) = (self.holder.as_mut()?, self.incarnations.back_mut()?);
        let media = Duration::from_millis(last.backlog.elapsed_ms());
        if last.next() <= last.replay_end {
            // A replay is a burst, whatever the speed of its publisher.
            holder.speed = None;
        }
        let speed = holder.speed.get_or_insert_with(|| Speed::new(media, now));
        if is_pinned {
            last.backlog.evict();
        }
        let is_lagging = is_pinned && last.backlog.is_over();
        if speed.must_wait(is_lagging, media, now) {
            return None;
        }
        if is_lagging {
            last.backlog.pin(None);
            last.backlog.evict();
        }
        let bytes = std::mem::take(&mut holder.withheld);
        (bytes > 0).then_some((holder.by, bytes))
    }

    /// Keeps the frames of the newest publish that subscribers must get, and have not read. Returns whether the recorder's frames
    /// are pinned. A recorder that has lost frames has none pinned until it reads again.
    pub(super) fn protect_unread(&mut self) -> bool {
        let serial = self.serial_behind().saturating_sub(1);
        let Some(last) = self.incarnations.back_mut() else {
            return false;
        };
        let (mut held, mut pinned) = (None::<u64>, None);
        for subscriber in self.subscribers.values() {
            if let Some(seq) = subscriber.needs(serial) {
                held = Some(held.map_or(seq, |first| first.min(seq)));
                if !subscriber.output.is_link() {
                    pinned = Some(seq);
                }
            }
        }
        let (epoch, tail) = (last.epoch, last.backlog.tail());
        let pinned = pinned.filter(|seq| tail.is_none_or(|tail| tail.seq <= *seq));
        last.backlog.hold(held.map(|seq| Position { epoch, seq }));
        last.backlog.pin(pinned);
        pinned.is_some()
    }
}
