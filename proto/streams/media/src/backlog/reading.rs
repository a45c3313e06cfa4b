//! Reads through cursors.

use model::{Frame, MediaTime, Position, Sequenced};

use super::Backlog;
use crate::cursor::{Cursor, JoinAt, Pinned, Seek, State};
use crate::keys::Key;

/// What a reader gets next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read<'a> {
    /// A configuration in force where the reader joins. It has no number.
    InForce {
        /// The configuration, as it was published.
        frame: &'a Frame,
        /// The first frame that the reader gets after it.
        at: Position,
        /// The time there. A player gets the configuration with this time, since the frame's own may
        /// be hours in the past.
        time: MediaTime,
    },
    /// The next frame.
    Frame(&'a Sequenced),
    /// The reader's next frame was dropped. A join follows.
    Skipped {
        /// How many frames it misses.
        frames: u64,
    },
    /// There is nothing for it yet.
    Pending,
}

/// Where a seeking reader continues.
enum Found {
    /// It waits.
    Nothing,
    /// At exactly the frame it wants.
    Exact(Position),
    /// At this frame, after a configuration.
    Join(Pinned, Position),
}

impl Backlog {
    /// The next item for a reader. Constant time, no allocation.
    pub fn read(&self, cursor: &mut Cursor) -> Read<'_> {
        let run = *cursor.run.get_or_insert(self.run);
        if let State::Following { next } = &mut cursor.state {
            if let Some(entry) = self.entry(*next) {
                next.seq += 1;
                return Read::Frame(&entry.item);
            }
            if self.will_have(*next) {
                return Read::Pending;
            }
            cursor.state = State::Seeking {
                next: Some(*next),
                how: Seek::Resume,
            };
        }
        self.read_joining(cursor, run)
    }

    /// The next item for a reader that seeks or joins. This function is not inlined, because its setup would slow all reads.
    #[inline(never)]
    fn read_joining(&self, cursor: &mut Cursor, run: u64) -> Read<'_> {
        loop {
            match cursor.state {
                State::Following { .. } => return self.read(cursor),
                State::Joining { from, at, given } => {
                    let Some((configs, time)) = self.pinned(from, at, run) else {
                        cursor.state = State::Seeking {
                            next: Some(at),
                            how: Seek::Join,
                        };
                        continue;
                    };
                    let Some(frame) = configs.get(given) else {
                        cursor.state = State::Following { next: at };
                        continue;
                    };
                    cursor.state = State::Joining {
                        from,
                        at,
                        given: given + 1,
                    };
                    return Read::InForce { frame, at, time };
                }
                State::Seeking { next, how } => {
                    let present = run < self.run;
                    match self.seek(next, how, cursor, present) {
                        Found::Nothing => return Read::Pending,
                        Found::Exact(next) => {
                            cursor.run = Some(self.run);
                            cursor.state = State::Following { next };
                        }
                        Found::Join(from, at) => {
                            cursor.run = Some(self.run);
                            cursor.state = State::Joining { from, at, given: 0 };
                            let frames = self.lost(next, at);
                            if frames > 0 && how != Seek::Live {
                                return Read::Skipped { frames };
                            }
                            return self.read(cursor);
                        }
                    }
                }
            }
        }
    }

    /// Whether a frame is still to come.
    fn will_have(&self, next: Position) -> bool {
        match self.head() {
            Some(head) => next > head,
            None => true,
        }
    }

    /// Finds a place for a reader that has none. `present` says whether the reader was waiting when the
    /// present run began.
    fn seek(&self, next: Option<Position>, how: Seek, cursor: &Cursor, present: bool) -> Found {
        let (Some(tail), Some(head)) = (self.tail(), self.head()) else {
            return Found::Nothing;
        };
        // One that waited for this run gets it, even if it reads only after its end.
        if self.concluded && next.is_none() && !present {
            return Found::Nothing;
        }
        // The least number it may get, and whether the backlog has exactly that.
        let (floor, exact) = match next {
            Some(next) if next.epoch > self.epoch => return Found::Nothing,
            Some(next) if next.epoch == self.epoch => (
                next.seq,
                (tail.seq <= next.seq && how != Seek::Join).then_some(next),
            ),
            Some(_) | None => (0, None),
        };
        if floor > head.seq + 1 {
            return Found::Nothing;
        }
        let at = |seq| Position {
            epoch: self.epoch,
            seq,
        };
        if let Some(next) = exact
            && how == Seek::Resume
        {
            // A reader of the whole epoch needs what was in force when it began.
            return if next.seq == 0 {
                Found::Join(Pinned::Start, next)
            } else {
                Found::Exact(next)
            };
        }
        if present && tail.seq == 0 && floor == 0 {
            return Found::Join(Pinned::Start, at(0));
        }
        if cursor.join_at == JoinAt::Tail && floor <= tail.seq {
            return Found::Join(Pinned::Start, tail);
        }
        let head_next = Found::Join(Pinned::Head(self.configs.version()), at(head.seq + 1));
        if cursor.join_at == JoinAt::Head {
            return head_next;
        }
        let near = |age_ms| age_ms <= u64::from(cursor.join_ms);
        let ahead = |key: &&Key| key.seq > floor || (key.seq == floor && exact.is_none());
        let key = self
            .video
            .join_point()
            .filter(|key| near(self.clock.now() - key.at_ms));
        if let Some(key) = key.filter(ahead) {
            return Found::Join(Pinned::Key, at(key.seq));
        }
        // Otherwise it stays where it is, if that is not too old.
        if let Some(next) = exact
            && self
                .entry(next)
                .is_none_or(|entry| near(self.clock.without_gaps() - entry.at_ms))
        {
            return Found::Exact(next);
        }
        if present && tail.seq == self.run_first && floor <= tail.seq {
            return Found::Join(Pinned::Start, tail);
        }
        head_next
    }

    /// The configuration for a join, and its time; `None` if the join point is gone.
    fn pinned(&self, from: Pinned, at: Position, run: u64) -> Option<(&[Frame], MediaTime)> {
        match from {
            Pinned::Start => {
                let entry = self.entry(at)?;
                (run == self.run).then_some((&**self.base.frames(), entry.item.frame.time))
            }
            Pinned::Key => {
                let key = self.video.key(self.entry(at)?.item.frame.slot, at.seq)?;
                Some((&*key.configs, key.time))
            }
            Pinned::Head(version) => {
                let head = self.ring.back()?;
                let same = run == self.run && version == self.configs.version();
                same.then(|| (&**self.configs.frames(), head.item.frame.time))
            }
        }
    }

    /// How many frames a reader loses if it wanted `next` and joins at `at`.
    fn lost(&self, next: Option<Position>, at: Position) -> u64 {
        match (next, self.ended) {
            (None, _) => 0,
            (Some(next), _) if next.epoch == at.epoch => at.seq.saturating_sub(next.seq),
            (Some(next), Some(ended)) if next.epoch == ended.epoch => {
                (ended.seq + 1).saturating_sub(next.seq) + at.seq
            }
            (Some(_), _) => at.seq,
        }
    }

    /// How many frames there are from `next` on.
    fn frames_from(&self, next: Option<Position>) -> u64 {
        let (Some(tail), Some(head)) = (self.tail(), self.head()) else {
            return 0;
        };
        let first = match next {
            Some(next) if next.epoch > self.epoch => return 0,
            Some(next) if next.epoch == self.epoch => next.seq.max(tail.seq),
            Some(_) | None => tail.seq,
        };
        (head.seq + 1).saturating_sub(first)
    }
}

impl Cursor {
    /// Whether the reader follows the stream and has read its newest frame. A read would then change nothing.
    #[must_use]
    #[inline]
    pub fn is_caught_up(&self, backlog: &Backlog) -> bool {
        matches!(self.state, State::Following { next } if backlog.will_have(next))
    }

    /// How many frames of the backlog the reader has not read. All, if it has no place yet or lost it.
    #[must_use]
    pub fn lag_frames(&self, backlog: &Backlog) -> u64 {
        backlog.frames_from(self.next())
    }
}
