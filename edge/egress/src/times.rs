//! The times that readers [on the timeline](super::Reader::on_timeline) get.

use std::collections::VecDeque;

use media::Backlog;
use model::{Epoch, Frame, Kind, MediaTime, Position, Sequenced};
use segment::timeline::{self, Continuous};
use tokio::time::Instant;

/// The times of the frames in a backlog. They are found once for all readers, from all frames: a reader gets no stamps, and may
/// skip frames.
pub(super) struct Times {
    timeline: Timeline,
    began: Instant,
    /// The position after the last entry.
    next: Option<Position>,
    /// Only video and audio frames have a time.
    entries: VecDeque<Option<MediaTime>>,
}

enum Timeline {
    Continuous(Box<Continuous>),
    /// The reader gets the times of each publish's own timeline. The epoch names the current publish.
    OfPublish(Option<Epoch>, timeline::Reader),
}

impl Timeline {
    fn place(&mut self, item: &Sequenced, now_ms: u64) -> Option<MediaTime> {
        match self {
            Self::Continuous(timeline) => timeline.place(item, now_ms),
            Self::OfPublish(epoch, stamps) => {
                if epoch.replace(item.at.epoch) != Some(item.at.epoch) {
                    *stamps = timeline::Reader::default();
                }
                let time = stamps.place(&item.frame);
                timeline::is_media(&item.frame).then_some(time)
            }
        }
    }
}

impl Times {
    /// For frames that no subscription has shifted.
    pub(super) fn of_publishes() -> Self {
        Self {
            timeline: Timeline::OfPublish(None, timeline::Reader::default()),
            ..Self::new()
        }
    }

    pub(super) fn new() -> Self {
        Self {
            timeline: Timeline::Continuous(Box::default()),
            began: Instant::now(),
            next: None,
            entries: VecDeque::new(),
        }
    }

    /// Takes the new frames of the backlog. Call it after each one, before it can be dropped there.
    pub(super) fn follow(&mut self, backlog: &Backlog) {
        let Some(mut next) = self.next.max(backlog.tail()) else {
            return;
        };
        let now_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        while let Some(item) = backlog.get(next) {
            self.entries.push_back(self.timeline.place(item, now_ms));
            next.seq += 1;
        }
        self.next = Some(next);
        let dropped = self.entries.len().saturating_sub(backlog.len());
        self.entries.drain(..dropped);
    }

    /// The entries from a frame of the backlog on.
    fn since(&self, at: Position) -> impl Iterator<Item = Option<MediaTime>> {
        let count = self.next.map_or(0, |next| next.seq.saturating_sub(at.seq));
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let first = self.entries.len().saturating_sub(count);
        self.entries.range(first..).copied()
    }
}

/// What one reader has got: its times begin at 0, and never go back within a track.
#[derive(Default)]
pub(super) struct Given {
    is_unchanged: bool,
    zero: Option<MediaTime>,
    video: MediaTime,
    audio: MediaTime,
}

impl Given {
    /// The reader gets the times as they are.
    pub(super) fn unchanged() -> Self {
        Self {
            is_unchanged: true,
            ..Self::default()
        }
    }

    /// The time of the frame at a position.
    pub(super) fn place(&mut self, times: &Times, at: Position, frame: &Frame) -> MediaTime {
        if let Some(time) = times.since(at).next().flatten() {
            if self.is_unchanged {
                return time;
            }
            // Audio that follows the first key frame may be older.
            let earliest = || times.since(at).flatten().min().unwrap_or(time);
            let zero = *self.zero.get_or_insert_with(earliest);
            let last = match frame.kind {
                Kind::Audio => &mut self.audio,
                Kind::Video | Kind::Data => &mut self.video,
            };
            last.0 = last.0.max(time.0.saturating_sub(zero.0));
        }
        self.beside(frame)
    }

    /// The time of a configuration is that of its track. Data has the time of the newest frame.
    pub(super) fn beside(&self, frame: &Frame) -> MediaTime {
        match frame.kind {
            Kind::Video => self.video,
            Kind::Audio => self.audio,
            Kind::Data => self.video.max(self.audio),
        }
    }
}
