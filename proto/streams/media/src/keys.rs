//! The key frames of a run: where readers can join.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::{Class, Frame, MediaTime, Sequenced, Slot};

use crate::limits::Limits;

/// What is known of the run's pictures. Times are the backlog's own, see
/// [`Clock`](crate::clock::Clock).
#[derive(Clone, Debug, Default)]
pub(crate) struct Video {
    /// The key frames in the ring by track, oldest first. No queue is empty. Readers join
    /// at the newest one of the least slot, which by convention is the default track.
    keys: BTreeMap<Slot, VecDeque<Key>>,
    /// The number and the time of [`Self::join_point`]. Every push asks for them, and would miss the cache twice in `keys`.
    pub(crate) pinned: Option<(u64, u64)>,
    /// The newest key frame of any track, or the first picture while there was none.
    since: Option<u64>,
    /// Milliseconds without a key frame before the run began.
    before: u64,
    /// The newest key frame of the track whose distances are measured.
    measured: Option<(Slot, u64)>,
    /// Milliseconds between its last two.
    apart: Option<u64>,
    /// From this frame on players do not wait for a key frame.
    keyless: Option<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct Key {
    pub(crate) seq: u64,
    pub(crate) time: MediaTime,
    /// When it was pushed.
    pub(crate) at_ms: u64,
    /// In force at this frame. A reader that joins here must not get a later configuration: it
    /// would decode this group of pictures with it.
    pub(crate) configs: Arc<[Frame]>,
}

impl Video {
    /// For a run that begins in mid-stream, at least `before` milliseconds after a key frame.
    pub(crate) fn without_key(before: u64) -> Self {
        Self {
            before,
            ..Self::default()
        }
    }

    pub(crate) fn note(
        &mut self,
        item: &Sequenced,
        now: u64,
        configs: &Arc<[Frame]>,
        limits: &Limits,
    ) {
        let frame = &item.frame;
        match frame.class {
            Class::Config | Class::Clear | Class::Audio | Class::Data | Class::Cut => {}
            Class::Key => {
                let key = Key {
                    seq: item.at.seq,
                    time: frame.time,
                    at_ms: now,
                    configs: Arc::clone(configs),
                };
                self.keys.entry(frame.slot).or_default().push_back(key);
                self.pin();
                self.measure(frame.slot, now);
                self.since = Some(now);
                self.before = 0;
                self.keyless = None;
            }
            Class::Delta => {
                let since = *self.since.get_or_insert(now);
                let patience = limits.keyless_ms.max(2 * self.apart.unwrap_or(0));
                if now - since + self.before > patience {
                    self.keyless.get_or_insert(item.at.seq);
                }
            }
        }
    }

    fn measure(&mut self, slot: Slot, now: u64) {
        match self.measured {
            Some((measured, _)) if measured < slot => return,
            Some((measured, before)) if measured == slot => self.apart = Some(now - before),
            Some(_) | None => {}
        }
        self.measured = Some((slot, now));
    }

    /// The oldest frame was dropped from the ring.
    pub(crate) fn forget(&mut self, item: &Sequenced) {
        if item.frame.class != Class::Key {
            return;
        }
        if let Some(keys) = self.keys.get_mut(&item.frame.slot) {
            keys.pop_front();
            if keys.is_empty() {
                self.keys.remove(&item.frame.slot);
                self.pin();
            }
        }
    }

    fn pin(&mut self) {
        self.pinned = self.join_point().map(|key| (key.seq, key.at_ms));
    }

    pub(crate) fn join_point(&self) -> Option<&Key> {
        self.keys
            .first_key_value()
            .and_then(|(_, keys)| keys.back())
    }

    pub(crate) fn key(&self, slot: Slot, seq: u64) -> Option<&Key> {
        let keys = self.keys.get(&slot)?;
        keys.get(keys.partition_point(|key| key.seq < seq))
            .filter(|key| key.seq == seq)
    }

    /// Whether a picture is given to readers that have had no key frame.
    pub(crate) fn is_keyless(&self, seq: u64) -> bool {
        self.keyless.is_some_and(|from| from <= seq)
    }

    /// Milliseconds between key frames: the last two, or the last one and now.
    pub(crate) fn apart(&self, now: u64) -> Option<u64> {
        let since = self.since.map(|since| now - since);
        self.apart.max(since)
    }
}
