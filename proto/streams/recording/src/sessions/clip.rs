//! The part of a recording between two times, for exports without transcoding.

use crate::content::Content;
use crate::timeline::{Entry, Timeline};

/// A range of a recording, in milliseconds since its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Clip {
    from_ms: u64,
    to_ms: u64,
}

/// Reads `90`, `1:30` or `1:01:30.5` as milliseconds.
#[must_use]
pub fn parse_time(text: &str) -> Option<u64> {
    let is_number = |it: &str| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    if !is_number(fraction) || whole.split(':').count() > 3 {
        return None;
    }
    let mut seconds = 0_u64;
    for (index, field) in whole.split(':').enumerate() {
        let number = field.parse::<u64>().ok().filter(|_| is_number(field));
        let number = number.filter(|it| index == 0 || *it < 60)?;
        seconds = seconds.checked_mul(60)?.checked_add(number)?;
    }
    let millis = format!("{fraction:0<3.3}").parse().ok()?;
    seconds.checked_mul(1_000)?.checked_add(millis)
}

impl Clip {
    /// `None` if neither time is given.
    #[must_use]
    pub fn new(from_ms: Option<u64>, to_ms: Option<u64>) -> Option<Self> {
        from_ms.or(to_ms).map(|_| Self {
            from_ms: from_ms.unwrap_or(0),
            to_ms: to_ms.unwrap_or(u64::MAX),
        })
    }

    /// The positions.
    #[must_use]
    pub const fn range(&self) -> std::ops::Range<u64> {
        self.from_ms..self.to_ms
    }

    /// The segment in which the clip begins. [`Self::cut`] needs its content.
    ///
    /// # Errors
    /// The clip is empty, or begins after the end of the recording.
    pub fn first<'a>(&self, timeline: &'a Timeline) -> Result<&'a Entry, String> {
        if self.to_ms <= self.from_ms {
            return Err("to must be later than from".to_owned());
        }
        let duration_ms = timeline.duration_ms();
        let first = timeline.entries().get(timeline.find(self.from_ms));
        first.filter(|_| self.from_ms < duration_ms).ok_or_else(|| {
            let (seconds, millis) = (duration_ms / 1_000, duration_ms % 1_000);
            format!("from must be before the end, which is at {seconds}.{millis:03} s")
        })
    }

    /// The segments that the clip needs, and at least one if the timeline has any.
    #[must_use]
    pub fn entries<'a>(&self, timeline: &'a Timeline) -> &'a [Entry] {
        let first = timeline.find(self.from_ms);
        let last = timeline.find(self.to_ms.saturating_sub(1)).max(first);
        timeline.entries().get(first..=last).unwrap_or_default()
    }

    /// Whether further segments of the recording cannot change the clip.
    #[must_use]
    pub const fn is_within(&self, timeline: &Timeline) -> bool {
        self.to_ms < timeline.duration_ms()
    }

    /// The frames from the last key frame that is not after the start, up to the end. Only files may be made of the result.
    /// `first` is the content of [`Self::first`]; without it, the clip begins with that whole segment.
    #[must_use]
    pub fn cut(&self, timeline: &Timeline, first: Option<&Content>) -> Timeline {
        let later = timeline.entries().iter().skip(timeline.find(self.from_ms));
        let within = later.take_while(|it| it.position_ms < self.to_ms);
        let mut entries: Vec<Entry> = within.copied().collect();
        if let (Some(entry), Some(content)) = (entries.first_mut(), first) {
            let wanted = entry.time_at(self.from_ms);
            let start = content.frames.get(content.start(entry.from, wanted));
            let is_inside = |time| entry.time < time && time <= wanted;
            if let Some(start) = start.filter(|it| is_inside(it.frame.time)) {
                entry.position_ms = entry.position_of(start.frame.time);
                (entry.from, entry.time) = (start.at.seq, start.frame.time);
            }
        }
        if let Some(last) = entries.last_mut().filter(|it| self.to_ms < it.end_ms()) {
            last.until = Some(last.time_at(self.to_ms));
        }
        Timeline::of_entries(entries)
    }
}
