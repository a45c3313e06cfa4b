//! The times of data messages that precede all audio and video, such as those of a whiteboard.
//!
//! Such a publish has no [`Cut`](crate::Cut)s. So the publisher's edge sends an [`Interval`] before each message, and one more
//! before the first media frame. With them every origin dates and times a recording alike, wherever it begins to read.

use model::{Class, Frame, Kind, MediaTime, Slot};

use crate::limits::{JITTER_MS, SPARSE_GAP_MS};
use crate::stamp;

/// The name of the stamp.
const NAME: &str = "selvage.data";

/// What `onMetaData` begins with. Encoders send it before their media.
const METADATA: &[u8] = b"\x02\x00\x0aonMetaData";

/// The time from the end of the previous data message to the frame after this stamp. A message lasts one millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    /// Where the previous message has ended; for the first message, `time`.
    pub since: MediaTime,
    /// The date of `since`: milliseconds since 1970.
    pub wall_ms: u64,
    /// The time of the next frame.
    pub time: MediaTime,
}

impl Interval {
    /// Reads the payload of a stamp.
    #[must_use]
    pub fn read(payload: &[u8]) -> Option<Self> {
        let mut numbers = stamp::Numbers::of(NAME, payload)?;
        Some(Self {
            since: MediaTime(numbers.unsigned()?),
            wall_ms: numbers.unsigned()?,
            time: MediaTime(numbers.unsigned()?),
        })
    }

    fn frame(self, time: MediaTime) -> Frame {
        let numbers = [self.since.0, self.wall_ms, self.time.0].map(u64::cast_signed);
        stamp::frame(NAME, numbers.into_iter(), Slot::SHIFT, time)
    }
}

/// Gives data messages times that never go back.
///
/// They are the publisher's times, with every pause. The edge's clock bridges a step back, and replaces a publisher's clock that
/// has never advanced, such as that of a script.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock(Option<Progress>);

#[derive(Clone, Copy, Debug)]
struct Progress {
    first: Message,
    last: Message,
    /// The publisher's clock has advanced.
    is_running: bool,
    /// What is added to the publisher's times.
    offset: i64,
}

#[derive(Clone, Copy, Debug)]
struct Message {
    published: MediaTime,
    time: u64,
    wall_ms: u64,
}

impl Clock {
    /// The stamp before a frame that is no media. `date` gets the milliseconds since the first message.
    pub(crate) fn note(&mut self, frame: &Frame, date: impl FnOnce(u64) -> u64) -> Option<Frame> {
        let is_metadata = self.0.is_none() && frame.payload.starts_with(METADATA);
        if frame.class == Class::Cut || is_metadata {
            return None;
        }
        let published = frame.time;
        if frame.kind != Kind::Data {
            // A codec configuration has the clock of the media. It follows the last message at once.
            let last = &mut self.0.as_mut()?.last;
            let interval = last.until(last.time + 1);
            last.time += 1;
            return Some(interval.frame(published));
        }
        let Some(progress) = &mut self.0 else {
            let (time, wall_ms) = (published.0, date(0));
            let first = Message {
                published,
                time,
                wall_ms,
            };
            self.0 = Some(Progress {
                first,
                last: first,
                is_running: false,
                offset: 0,
            });
            return Some(first.until(time).frame(published));
        };
        let Progress { first, last, .. } = *progress;
        let stamped = published.0.saturating_add_signed(progress.offset);
        let wall_ms = date(stamped.saturating_sub(first.time)).max(last.wall_ms);
        progress.is_running |= published != first.published;
        let time = if !progress.is_running && wall_ms - first.wall_ms >= JITTER_MS {
            first.time + (wall_ms - first.wall_ms)
        } else if published.0 + JITTER_MS < last.published.0 {
            let time = last.time + (wall_ms - last.wall_ms);
            progress.offset = time.cast_signed() - published.0.cast_signed();
            time
        } else {
            stamped
        };
        let time = time.max(last.time);
        progress.last = Message {
            published,
            time,
            wall_ms,
        };
        Some(last.until(time).frame(published))
    }

    /// The stamp before the first media frame, if there were messages. `now_ms` is unknown for a file.
    pub(crate) fn end(&mut self, frame: &Frame, now_ms: Option<u64>) -> Option<Frame> {
        let Progress { last, offset, .. } = self.0.take()?;
        let waited = now_ms.map_or(0, |now| now.saturating_sub(last.wall_ms));
        let stamped = frame.time.0.saturating_add_signed(offset);
        let near = last.time.saturating_sub(JITTER_MS)..=last.time + waited + SPARSE_GAP_MS;
        // Otherwise the media has a clock of its own.
        let step = near
            .contains(&stamped)
            .then(|| stamped.saturating_sub(last.time));
        Some(
            last.until(last.time + step.unwrap_or(waited))
                .frame(frame.time),
        )
    }

    /// The milliseconds from the first message to the last.
    pub(crate) fn elapsed(&self) -> Option<u64> {
        self.0.map(|it| it.last.time - it.first.time)
    }
}

impl Message {
    fn until(self, time: u64) -> Interval {
        Interval {
            since: MediaTime(time.min(self.time + 1)),
            wall_ms: self.wall_ms,
            time: MediaTime(time),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of messages, each with the publisher's time and its arrival.
    fn times<const N: usize>(messages: [(u64, u64); N]) -> [u64; N] {
        let mut clock = Clock::default();
        messages.map(|(time, arrived)| {
            let payload = bytes::Bytes::from_static(b"\x02\x00\x04draw");
            let frame = flv::frame(Kind::Data, MediaTime(time), payload);
            let stamp = clock.note(&frame.unwrap().unwrap(), |_| 5_000 + arrived);
            Interval::read(&stamp.unwrap().payload).unwrap().time.0
        })
    }

    #[test]
    fn pauses_stay_and_the_edge_replaces_a_clock_that_stands_or_goes_back() {
        let hour = 3_600_000;
        assert_eq!(
            times([(7, 0), (7, 1), (hour, 2), (hour, 900)]),
            [7, 7, hour, hour]
        );
        assert_eq!(
            times([(0, 0), (0, 100), (0, 300), (0, 9_000)]),
            [0, 0, 300, 9_000]
        );
        let restarted = [(0, 0), (9_000, 9_000), (0, 9_500), (40, 9_600)];
        assert_eq!(times(restarted), [0, 9_000, 9_500, 9_540]);
    }
}
