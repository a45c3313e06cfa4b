//! The state of a reader.

use model::Position;

use crate::limits::JOIN_MS;

/// Where a reader begins when it joins, or has to join again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JoinAt {
    /// At the newest key frame; at the head if there is none, or only an old one.
    #[default]
    Key,
    /// At the head, whatever the stream carries: a reader that does not want video.
    Head,
    /// At the oldest frame: a reader that wants the past as well.
    Tail,
}

/// A reader's place in one [`Backlog`](crate::Backlog).
///
/// It is a value of a few words; the backlog knows nothing of its readers. A cursor belongs
/// to the backlog it was first read with: to continue in another, make a new one with
/// [`Cursor::resume_after`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub(crate) join_at: JoinAt,
    /// How far behind the head it may begin.
    pub(crate) join_ms: u32,
    /// The run of the backlog in which it was first seen, or last joined.
    pub(crate) run: Option<u64>,
    pub(crate) state: State,
}

/// Where a cursor is between two reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// It has no place yet.
    Seeking {
        /// The next frame it would have read. It never goes back behind it.
        next: Option<Position>,
        /// Which places it accepts.
        how: Seek,
    },
    /// It reads the configuration in force at its join point.
    Joining {
        /// Which configuration.
        from: Pinned,
        /// The first frame after it.
        at: Position,
        /// How many frames of the configuration it has read.
        given: usize,
    },
    /// It reads frames.
    Following {
        /// The next frame.
        next: Position,
    },
}

/// What a seeking cursor accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seek {
    /// Exactly the next frame, else a join. Lost frames are reported.
    Resume,
    /// Only a join. Lost frames are reported.
    Join,
    /// A join if that leads forward, else the next frame. Lost frames are not reported: the reader
    /// asked to skip them.
    Live,
}

/// Which set of configurations belongs to a join.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pinned {
    /// The one the run began with.
    Start,
    /// The one pinned to the key frame.
    Key,
    /// The present one, in this version.
    Head(u64),
}

impl Cursor {
    /// A reader that begins live: at the newest key frame, with the configuration that was
    /// in force there. If that lies more than [`JOIN_MS`] back, it begins at the head.
    #[must_use]
    pub const fn join() -> Self {
        Self::join_within(JOIN_MS)
    }

    /// As [`Self::join`], for a key frame that is at most `join_ms` milliseconds old. A backlog
    /// keeps key frames for [`Limits::join_ms`](crate::Limits::join_ms).
    #[must_use]
    pub const fn join_within(join_ms: u32) -> Self {
        Self {
            join_at: JoinAt::Key,
            join_ms,
            run: None,
            state: State::Seeking {
                next: None,
                how: Seek::Join,
            },
        }
    }

    /// A reader that begins with the oldest frame, also when it joins again.
    #[must_use]
    pub const fn from_tail() -> Self {
        let mut cursor = Self::join();
        cursor.join_at = JoinAt::Tail;
        cursor
    }

    /// A reader that has every frame up to and including `last`, and continues behind it.
    ///
    /// If the backlog lacks the next frame, the reader gets `Skipped` and joins as with
    /// [`Self::join`], behind `last`. While the newest frame of the backlog is before `last`, it
    /// waits.
    #[must_use]
    pub const fn resume_after(last: Position) -> Self {
        Self::resume_at(Position {
            epoch: last.epoch,
            seq: last.seq.saturating_add(1),
        })
    }

    /// A reader whose next frame is `next`; otherwise as [`Self::resume_after`]. With
    /// `seq` 0 it reads an epoch from its very beginning.
    #[must_use]
    pub const fn resume_at(next: Position) -> Self {
        Self {
            join_at: JoinAt::Key,
            join_ms: JOIN_MS,
            run: None,
            state: State::Seeking {
                next: Some(next),
                how: Seek::Resume,
            },
        }
    }

    /// Sets where to begin at the next join. A reader that has a place keeps it.
    pub const fn set_join_at(&mut self, join_at: JoinAt) {
        self.join_at = join_at;
    }

    /// Skips to the live end: to the newest key frame if that is ahead; else the reader stays where
    /// it is. If that is too old for a join, or with [`JoinAt::Head`], it goes to the head. Frames
    /// left out on the way are not reported as skipped.
    pub const fn rejoin(&mut self) {
        self.state = match self.state {
            State::Following { next } => State::Seeking {
                next: Some(next),
                how: Seek::Live,
            },
            State::Seeking {
                next,
                how: Seek::Resume,
            } => State::Seeking {
                next,
                how: Seek::Live,
            },
            State::Seeking { next, how } => State::Seeking { next, how },
            // It has only a part of the configuration, so it must join.
            State::Joining { at, .. } => State::Seeking {
                next: Some(at),
                how: Seek::Join,
            },
        };
    }

    /// The next frame of this reader, once it has a place: all frames before it were delivered or
    /// skipped.
    #[must_use]
    pub const fn next(&self) -> Option<Position> {
        match self.state {
            State::Seeking { next, .. } => next,
            State::Joining { at, .. } => Some(at),
            State::Following { next } => Some(next),
        }
    }
}

impl Default for Cursor {
    fn default() -> Self {
        Self::join()
    }
}
