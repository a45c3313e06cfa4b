//! Places the [trim](crate::broadcast::Trim) of a broadcast on its timeline.

use model::Class;

use crate::broadcast::{Bound, Part};
use crate::content::Content;
use crate::timeline::{Entry, Timeline};

impl Bound {
    /// The first frame of a segment, from `offset_ms` on, at which decoders can begin. `None` if the segment has none.
    /// An earlier key frame would show what the operator has cut.
    #[must_use]
    pub fn start(entry: &Entry, content: &Content, offset_ms: u64) -> Option<Self> {
        let has = |class| content.frames.iter().any(|it| it.frame.class == class);
        let class = match (has(Class::Key) || has(Class::Delta), has(Class::Audio)) {
            (true, _) => Class::Key,
            (false, true) => Class::Audio,
            (false, false) => Class::Data,
        };
        let wanted = entry.time_at(offset_ms);
        let mut frames = content.frames.iter().filter(|it| it.at.seq >= entry.from);
        let first = frames.find(|it| it.frame.class == class && it.frame.time >= wanted)?;
        Some(Self {
            epoch: first.at.epoch,
            seq: first.at.seq,
            time: first.frame.time,
            offset_ms: entry.position_of(first.frame.time),
        })
    }

    /// The end at `offset_ms` of a broadcast's recording. `None` if the recording is no longer than that.
    #[must_use]
    pub fn end(timeline: &Timeline, offset_ms: u64) -> Option<Self> {
        let entry = timeline.entries().get(timeline.find(offset_ms))?;
        (offset_ms < timeline.duration_ms()).then(|| Self {
            epoch: entry.segment.epoch,
            seq: 0,
            time: entry.time_at(offset_ms),
            offset_ms,
        })
    }
}

impl Part {
    /// The entry without the other frames; `None` if no frame is left. The position is not adjusted.
    #[must_use]
    pub fn of_entry(&self, mut entry: Entry) -> Option<Entry> {
        if let Some((from, time)) = self.start.filter(|it| entry.from < it.0) {
            (entry.from, entry.time) = (from, time);
        }
        if let Some(until) = self.until {
            entry.until = Some(entry.until.map_or(until, |it| it.min(until)));
        }
        self.until.is_none_or(|it| entry.time < it).then_some(entry)
    }
}
