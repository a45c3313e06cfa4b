//! Drops the oldest frames of a backlog.

use std::cmp::Ordering;

use model::{Class, Position};

use super::{Backlog, Entry};
use crate::limits::{OVERDRAFT_BYTES, cost};

/// Decides which frames need not be kept. A backlog drops a whole GOP at once, and computes these bounds only once for it.
struct Expiry {
    /// Frames before this sequence number are released.
    released_before: u64,
    /// Frames with an earlier [`Entry::at_ms`] are too old.
    old_before_ms: u64,
    /// Frames from this number on are held, or needed for joins.
    kept_from: u64,
}

impl Expiry {
    const fn includes(&self, seq: u64, at_ms: u64) -> bool {
        (seq < self.released_before || at_ms < self.old_before_ms) && seq < self.kept_from
    }
}

impl Backlog {
    /// Drops the frames that are too old, too many or [released](Self::release). Each push does that too.
    #[inline]
    pub fn evict(&mut self) {
        let is_expired = |(seq, at_ms)| self.expiry().includes(seq, at_ms);
        if self.ring.len() > 1 && (self.is_over() || self.oldest.is_some_and(is_expired)) {
            self.drop_old_frames();
        }
    }

    /// This function is not inlined, because the setup of its loop would slow each push that drops nothing.
    #[inline(never)]
    fn drop_old_frames(&mut self) {
        let (before, mut expiry) = (self.ring.len(), self.expiry());
        while self.ring.len() > 1
            && let Some(Entry { item, at_ms }) = self.ring.front()
            && (expiry.includes(item.at.seq, *at_ms) || self.must_drop(item.at.seq))
        {
            self.bytes -= cost(&item.frame);
            self.base.note(&item.frame, &self.limits);
            self.video.forget(item);
            if item.frame.class == Class::Key {
                // The join point may have changed.
                expiry = self.expiry();
            }
            self.ring.pop_front();
        }
        self.oldest = self.ring.front().map(|it| (it.item.at.seq, it.at_ms));
        // The capacity follows the length before the eviction, because the next GOP fills the ring again.
        if self.ring.capacity() > 2 * before + 64 {
            self.ring.shrink_to(before / 8 * 9 + 8);
        }
    }

    /// Whether the limits leave no room for the oldest frame, which has this number.
    fn must_drop(&self, seq: u64) -> bool {
        if self.pinned.is_some_and(|first| seq >= first) {
            self.bytes > self.limits.bytes.saturating_add(OVERDRAFT_BYTES)
        } else {
            self.is_over()
        }
    }

    /// Whether the backlog exceeds its limits.
    #[inline]
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.bytes > self.limits.bytes || self.ring.len() > self.limits.frames
    }

    #[inline]
    fn expiry(&self) -> Expiry {
        let number = |at: Position| match at.epoch.cmp(&self.epoch) {
            Ordering::Less => 0,
            Ordering::Equal => at.seq,
            Ordering::Greater => u64::MAX,
        };
        let now = self.clock.now();
        let join_point = match self.video.pinned {
            Some((seq, at_ms)) if now - at_ms <= self.limits.join_ms => seq,
            Some(_) | None => u64::MAX,
        };
        Expiry {
            released_before: self.released.map_or(0, number),
            old_before_ms: self
                .clock
                .without_gaps()
                .saturating_sub(self.limits.time_ms),
            kept_from: self.held.map_or(u64::MAX, number).min(join_point),
        }
    }
}
