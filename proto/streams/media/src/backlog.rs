//! The ring of a stream's frames.

mod eviction;
mod reading;

use std::collections::VecDeque;

use model::{Class, Epoch, Frame, Kind, Position, Sequenced, Slot, prefetch};

pub use self::reading::Read;
use crate::clock::Clock;
use crate::config::Configs;
use crate::keys::Video;
use crate::limits::{Limits, UNSEEN_MS, cost};
use crate::payloads::Payloads;

/// The recent past of one stream. See the [crate's documentation](crate).
#[derive(Debug)]
pub struct Backlog {
    limits: Limits,
    /// The greatest epoch seen.
    epoch: Epoch,
    /// Contiguous frames of `epoch`, oldest first.
    ring: VecDeque<Entry>,
    /// The number and [`Entry::at_ms`] of the oldest frame. Every push and read needs them, and would miss the cache in `ring`.
    oldest: Option<(u64, u64)>,
    /// The cost of `ring`, see [`Limits::bytes`].
    bytes: usize,
    payloads: Payloads,
    clock: Clock,
    /// In force behind the newest frame.
    configs: Configs,
    /// Supplied by `prime` since the last frame.
    primed: Vec<Frame>,
    /// The frame it was supplied for.
    primed_for: Option<Position>,
    /// In force before the oldest frame kept.
    base: Configs,
    /// Counts the runs: the contiguous sequences of frames. 0 before the first.
    run: u64,
    /// The number of the run's first frame.
    run_first: u64,
    /// The last frame of the run before.
    ended: Option<Position>,
    /// No reader joins until there is another frame.
    concluded: bool,
    video: Video,
    /// It has had a multitrack message.
    is_multitrack: bool,
    /// Frames from this one on do not grow old.
    held: Option<Position>,
    /// See [`Self::pin`].
    pinned: Option<u64>,
    /// See [`Self::release`].
    released: Option<Position>,
    /// See [`Self::boundary`].
    boundary: Option<Position>,
}

/// Whether a frame begins a segment of HLS. Every publish has such a frame every few seconds, also without key frames.
#[must_use]
pub fn is_boundary(frame: &Frame) -> bool {
    frame.class == Class::Cut && frame.slot == Slot::MAJOR_CUT
}

#[derive(Clone, Debug)]
struct Entry {
    item: Sequenced,
    /// The value of [`Clock::without_gaps`] when the frame was pushed.
    at_ms: u64,
}

/// The outcome of a push.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pushed {
    /// It follows the newest frame.
    Appended,
    /// It begins a new run: the first frame at all, a newer epoch, or a gap. All older frames are
    /// dropped.
    Restarted,
    /// The backlog has, or had, this frame; nothing changed.
    Duplicate,
}

/// Why a frame was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PushError {
    /// It belongs to an older publish: it is stale.
    #[error("the publish was superseded by epoch {by}")]
    Superseded {
        /// The epoch of the publish that took its place.
        by: Epoch,
    },
}

impl Backlog {
    /// An empty backlog.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            epoch: Epoch(0),
            ring: VecDeque::new(),
            oldest: None,
            bytes: 0,
            payloads: Payloads::own(),
            clock: Clock::default(),
            configs: Configs::new(),
            primed: Vec::new(),
            primed_for: None,
            base: Configs::new(),
            run: 0,
            run_first: 0,
            ended: None,
            concluded: false,
            video: Video::default(),
            held: None,
            pinned: None,
            released: None,
            boundary: None,
            is_multitrack: false,
        }
    }

    /// A backlog with the same frames in the same memory. It does not copy what is pushed to it:
    /// push slices of this one's memory, see [`Self::newest`].
    #[must_use]
    pub fn share(&self) -> Self {
        Self {
            limits: self.limits,
            epoch: self.epoch,
            ring: self.ring.clone(),
            oldest: self.oldest,
            bytes: self.bytes,
            payloads: Payloads::Shared,
            clock: self.clock,
            configs: self.configs.clone(),
            primed: self.primed.clone(),
            primed_for: self.primed_for,
            base: self.base.clone(),
            run: self.run,
            run_first: self.run_first,
            ended: self.ended,
            concluded: self.concluded,
            video: self.video.clone(),
            held: None,
            pinned: None,
            released: None,
            boundary: self.boundary,
            is_multitrack: self.is_multitrack,
        }
    }

    /// Sets whether the next payloads are in the memory of another backlog already, and so are not copied.
    pub fn share_payloads(&mut self, is_shared: bool) {
        self.payloads = if is_shared {
            Payloads::Shared
        } else {
            Payloads::own()
        };
    }

    /// Changes the limits. They are applied with the next frame.
    pub const fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Keeps the frames from `next` on, however old they are, for a reader that must get all of them. Media time may pass
    /// at once, if a file is sent faster than it plays. The limits of bytes and frames still apply.
    pub const fn hold(&mut self, next: Option<Position>) {
        self.held = next;
    }

    /// Keeps the [held](Self::hold) frames from this number on even above the limits, by up to [`OVERDRAFT_BYTES`](crate::limits::OVERDRAFT_BYTES).
    /// The owner must slow the sender down while the backlog [is over its limits](Self::is_over).
    pub const fn pin(&mut self, seq: Option<u64>) {
        self.pinned = seq;
    }

    /// Milliseconds of media since the run began. A gap counts as at most 2 s.
    #[must_use]
    pub const fn elapsed_ms(&self) -> u64 {
        self.clock.without_gaps()
    }

    /// Lets the next push drop the frames earlier than `before`, even if they are younger than [`Limits::time_ms`]. The join
    /// point and [held](Self::hold) frames stay.
    pub const fn release(&mut self, before: Position) {
        self.released = Some(before);
    }

    /// Supplies a configuration in force before the frame `at`. The other end of a link sends them
    /// before a join ([`Read::InForce`]).
    ///
    /// It is used only if that frame is the next one pushed and begins a run. Configurations that
    /// were supplied for another frame, before a join that was broken off, are dropped.
    pub fn prime_at(&mut self, at: Position, frame: Frame) {
        self.prime_for(Some(at), frame);
    }

    /// As [`Self::prime_at`], for whichever frame is pushed next. All that is supplied must belong to
    /// one join.
    pub fn prime(&mut self, frame: Frame) {
        self.prime_for(None, frame);
    }

    fn prime_for(&mut self, at: Option<Position>, frame: Frame) {
        if self.primed_for != at {
            self.primed.clear();
            self.primed_for = at;
        }
        if frame.class == Class::Config && self.primed.len() < self.limits.configs {
            self.primed.push(frame);
        }
    }

    /// Numbers a frame and adds it: for the publisher's edge. A newer epoch begins with number 0.
    ///
    /// `epoch` must not decrease.
    pub fn append(&mut self, epoch: Epoch, frame: Frame) -> Position {
        debug_assert!(epoch >= self.epoch, "epochs do not decrease");
        let seq = match self.head().or(self.ended) {
            Some(last) if last.epoch == epoch => last.seq + 1,
            Some(_) | None => 0,
        };
        let at = Position { epoch, seq };
        if self.is_empty() || seq == 0 {
            self.restart(at);
        }
        self.forget_primed();
        self.take(Sequenced { at, frame });
        at
    }

    /// Adds a numbered frame. The payload is copied, so that the buffer it was read into can be freed.
    ///
    /// The successor of the newest frame is appended. After a gap, or with a newer epoch, all older
    /// frames are dropped, and the configuration is what [`Self::prime`] supplied since the last
    /// frame.
    ///
    /// # Errors
    /// [`PushError::Superseded`] if the frame's epoch is older than the backlog's.
    pub fn push(&mut self, at: Position, frame: Frame) -> Result<Pushed, PushError> {
        if at.epoch < self.epoch {
            self.primed.clear();
            return Err(PushError::Superseded { by: self.epoch });
        }
        let pushed = match self.head() {
            Some(head) if head.epoch == at.epoch && at.seq <= head.seq => Pushed::Duplicate,
            Some(head) if head.epoch == at.epoch && at.seq == head.seq + 1 => Pushed::Appended,
            Some(_) | None => Pushed::Restarted,
        };
        if pushed == Pushed::Restarted {
            self.restart(at);
        }
        self.forget_primed();
        if pushed != Pushed::Duplicate {
            self.take(Sequenced { at, frame });
        }
        Ok(pushed)
    }

    /// The publish is over: drops its frames and its configuration, so that no reader joins a stream
    /// that has ended. Older epochs are still refused. If the same publish continues after all, its
    /// next frame begins a new run.
    pub fn end(&mut self) {
        if let Some(head) = self.head() {
            self.ended = Some(head);
        }
        self.forget();
    }

    /// Drops the frames to free memory. The next frame has the configuration that it would have had.
    pub fn shed(&mut self) {
        if self.is_empty() {
            return;
        }
        let primed = std::mem::take(&mut self.primed);
        let in_force = self.configs.frames().to_vec();
        self.end();
        match primed.is_empty() {
            true => in_force.into_iter().for_each(|frame| self.prime(frame)),
            false => self.primed = primed,
        }
    }

    /// The publish is over, or seems to be: readers continue to its end, and new readers wait for the
    /// next frame.
    pub const fn conclude(&mut self) {
        self.concluded = true;
    }

    /// The position of the newest frame.
    #[must_use]
    pub fn head(&self) -> Option<Position> {
        self.ring.back().map(|entry| entry.item.at)
    }

    /// The position of the oldest frame.
    #[must_use]
    pub fn tail(&self) -> Option<Position> {
        let epoch = self.epoch;
        self.oldest.map(|(seq, _)| Position { epoch, seq })
    }

    /// The newest frame, with its payload in this backlog's memory.
    #[must_use]
    pub fn newest(&self) -> Option<&Sequenced> {
        self.ring.back().map(|entry| &entry.item)
    }

    /// The newest key frame. Readers join there unless it is too old for them.
    #[must_use]
    pub fn join_point(&self) -> Option<Position> {
        self.video.join_point().map(|key| Position {
            epoch: self.epoch,
            seq: key.seq,
        })
    }

    /// The newest [segment boundary](is_boundary), even if it is no longer kept.
    #[must_use]
    pub const fn boundary(&self) -> Option<Position> {
        self.boundary
    }

    /// Milliseconds between the last two key frames, or between the last one and the head, whichever is
    /// more. `None` before the first picture.
    #[must_use]
    pub fn key_frames_apart(&self) -> Option<u64> {
        self.video.apart(self.clock.now())
    }

    /// Whether readers that have had no key frame get this picture, because no key frame is expected
    /// ([`Limits::keyless_ms`]).
    #[must_use]
    pub fn is_keyless(&self, at: Position) -> bool {
        at.epoch == self.epoch && self.video.is_keyless(at.seq)
    }

    /// The frame at a position, if it is kept.
    #[must_use]
    #[inline]
    pub fn get(&self, at: Position) -> Option<&Sequenced> {
        self.entry(at).map(|entry| &entry.item)
    }

    /// The frames after `last`, oldest first. `None` if `last` is of another epoch, or if one of them was dropped.
    #[must_use]
    pub fn after(
        &self,
        last: Position,
    ) -> Option<impl ExactSizeIterator<Item = &Sequenced> + Clone> {
        let tail = self.tail().filter(|tail| tail.epoch == last.epoch)?;
        let first = usize::try_from((last.seq + 1).checked_sub(tail.seq)?).ok()?;
        let entries = self.ring.range(first.min(self.ring.len())..);
        Some(entries.map(|entry| &entry.item))
    }

    /// The configuration in force behind the newest frame: data first, then video, then
    /// audio.
    #[must_use]
    pub fn in_force(&self) -> &[Frame] {
        self.configs.frames()
    }

    /// The configuration in force before the oldest frame. A receiver that gets all frames from
    /// [`Backlog::tail`] on must be primed with it.
    #[must_use]
    pub fn in_force_at_tail(&self) -> &[Frame] {
        self.base.frames()
    }

    /// The configurations that [`Self::prime_at`] has supplied for a frame that is still to come, and the position of that frame.
    #[must_use]
    pub fn primed(&self) -> Option<(Position, &[Frame])> {
        Some((self.primed_for?, &self.primed))
    }

    /// The greatest epoch seen; smaller ones are refused.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The number of frames.
    #[must_use]
    pub fn len(&self) -> usize {
        self.ring.len()
    }

    /// Whether there are no frames.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.ring.is_empty()
    }

    /// Whether a new reader finds frames, and need not wait for the next publish.
    #[must_use]
    pub fn is_joinable(&self) -> bool {
        !self.ring.is_empty() && !self.concluded
    }

    /// The cost of all frames, as [`Limits::bytes`] counts.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// [Prefetches](prefetch) the heap memory that the next video frame and its audio touch.
    pub fn prefetch(&self) {
        if let Some(newest) = self.ring.back() {
            prefetch::array(std::ptr::from_ref(newest), 4);
        }
        if let Payloads::Own(room, _) = &self.payloads {
            prefetch::array(room.as_ptr(), room.capacity().min(1024));
        }
    }

    #[inline]
    fn entry(&self, at: Position) -> Option<&Entry> {
        if at.epoch != self.epoch {
            return None;
        }
        let index = at.seq.checked_sub(self.oldest?.0)?;
        self.ring.get(usize::try_from(index).ok()?)
    }

    /// Begins a run with the configuration that was primed.
    #[cold]
    fn restart(&mut self, at: Position) {
        if let Some(head) = self.head() {
            self.ended = Some(head);
        }
        self.forget_frames();
        if self.primed_for.is_some_and(|primed_for| primed_for != at) {
            self.primed.clear();
        }
        for frame in std::mem::take(&mut self.primed) {
            self.is_multitrack |= flv::is_multitrack(&frame);
            self.configs.note(&frame, &self.limits);
        }
        self.base = self.configs.clone();
        if at.seq > 0 {
            self.video = Video::without_key(UNSEEN_MS);
        }
        self.epoch = at.epoch;
        self.run += 1;
        self.run_first = at.seq;
    }

    fn forget_primed(&mut self) {
        // This runs for each frame, and the check is cheaper than clearing an empty list.
        if !self.primed.is_empty() {
            self.primed.clear();
        }
    }

    fn forget(&mut self) {
        self.forget_frames();
        self.ring = VecDeque::new();
        self.payloads.rest();
        self.primed.clear();
        self.base = self.configs.clone();
    }

    fn forget_frames(&mut self) {
        self.ring.clear();
        self.oldest = None;
        self.bytes = 0;
        self.clock = Clock::default();
        self.video = Video::default();
        self.configs.clear();
    }

    pub(crate) const fn is_multitrack(&self) -> bool {
        self.is_multitrack
    }

    /// Adds the next frame.
    fn take(&mut self, mut item: Sequenced) {
        if let Payloads::Own(..) = self.payloads {
            item.frame.payload = self.payloads.keep(item.frame.payload);
        }
        self.is_multitrack |= flv::is_multitrack(&item.frame);
        self.configs.note(&item.frame, &self.limits);
        let now = self.clock.note(&item.frame);
        if item.frame.kind == Kind::Video {
            self.video
                .note(&item, now, self.configs.frames(), &self.limits);
        }
        if is_boundary(&item.frame) {
            self.boundary = Some(item.at);
        }
        self.bytes += cost(&item.frame);
        // By an eighth, not to the double: the ring is a good part of the memory of small frames.
        if self.ring.len() == self.ring.capacity() {
            self.ring.reserve_exact(self.ring.len() / 8 + 8);
        }
        let at_ms = self.clock.without_gaps();
        self.oldest.get_or_insert((item.at.seq, at_ms));
        self.ring.push_back(Entry { item, at_ms });
        self.concluded = false;
        self.evict();
    }
}

impl Default for Backlog {
    fn default() -> Self {
        Self::new(Limits::DEFAULT)
    }
}

#[cfg(test)]
mod tests {
    use model::{FourCc, MediaTime};

    use super::*;
    use crate::Cursor;

    fn audio(time: u64) -> Frame {
        Frame {
            kind: Kind::Audio,
            class: Class::Audio,
            slot: Slot(0),
            codec: FourCc::NONE,
            time: MediaTime(time),
            payload: bytes::Bytes::new(),
        }
    }

    #[test]
    fn gaps_in_the_timestamps_drop_no_unread_frames() {
        for gap in [3_000, 7_990, 9_700, 59_000, 3_600_000] {
            let (mut backlog, mut cursor) = (Backlog::default(), Cursor::join());
            assert_eq!(backlog.read(&mut cursor), Read::Pending);
            let times = [0, 20, gap, gap + 20, 2 * gap, 2 * gap + 20];
            for time in times {
                backlog.append(Epoch(1), audio(time));
            }
            let read = std::iter::from_fn(|| match backlog.read(&mut cursor) {
                Read::Frame(item) => Some(item.frame.time.0),
                Read::InForce { .. } | Read::Skipped { .. } | Read::Pending => None,
            });
            assert_eq!(read.collect::<Vec<_>>(), times);
            for second in 1..=9 {
                backlog.append(Epoch(1), audio(2 * gap + second * 1_000));
            }
            assert_eq!(backlog.len(), 9, "frames still expire after 8 s");
        }
    }

    #[test]
    fn the_frames_after_a_position_are_returned_only_without_a_gap() {
        let mut backlog = Backlog::new(Limits {
            frames: 3,
            ..Limits::DEFAULT
        });
        for time in 0..5 {
            backlog.append(Epoch(1), audio(time));
        }
        let after = |epoch, seq| {
            let frames = backlog.after(Position {
                epoch: Epoch(epoch),
                seq,
            })?;
            Some(frames.map(|it| it.at.seq).collect::<Vec<_>>())
        };
        assert_eq!(after(1, 1), Some(vec![2, 3, 4]));
        assert_eq!([after(1, 4), after(1, 9)], [Some(vec![]), Some(vec![])]);
        assert_eq!([after(1, 0), after(0, 3), after(2, 3)], [None, None, None]);
    }
}
