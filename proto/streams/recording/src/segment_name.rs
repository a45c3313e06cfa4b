//! The name of a segment.

use std::fmt;
use std::str::FromStr;

use model::{Epoch, MediaTime, RecordMode};

/// An import has its wall time as its epoch. No log grants such an epoch.
pub(crate) const IMPORTS: Epoch = Epoch(1_000_000_000_000);

/// What the name of a segment says. Names sort by time.
///
/// ```
/// # use selvage_recording::Segment;
/// let name = "1766538000123-57-0-412-0-6006-2-1873421r.flv";
/// let segment: Segment = name.parse()?;
/// assert_eq!((segment.next - segment.first, segment.duration_ms), (412, 6006));
/// assert_eq!(segment.to_string(), name);
/// # Ok::<(), selvage_recording::NotASegment>(())
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Segment {
    /// When its first frame was published: milliseconds since 1970.
    pub wall_ms: u64,
    /// The publish.
    pub epoch: Epoch,
    /// The number of its first frame.
    pub first: u64,
    /// The number behind its last frame.
    pub next: u64,
    /// The publisher's time at the first frame.
    pub time: MediaTime,
    /// Milliseconds of media, to the beginning of the next segment.
    pub duration_ms: u64,
    /// Counts publishes and changed configurations: segments with another number need new decoders. The upper digits
    /// are the [label](Self::label).
    pub discontinuity: u64,
    /// The length of the file.
    pub bytes: u64,
    /// How the publish continues the recording.
    pub mode: RecordMode,
}

/// A name is not that of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this is not the name of a segment of a recording")]
pub struct NotASegment;

impl fmt::Display for Segment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mode = match self.mode {
            RecordMode::Replace => 'r',
            RecordMode::Append => 'a',
            RecordMode::AppendWithGap => 'g',
        };
        write!(
            f,
            "{:013}-{}-{}-{}-{}-{}-{}-{}{mode}.flv",
            self.wall_ms,
            self.epoch.0,
            self.first,
            self.next,
            self.time.0,
            self.duration_ms,
            self.discontinuity,
            self.bytes
        )
    }
}

impl FromStr for Segment {
    type Err = NotASegment;

    fn from_str(name: &str) -> Result<Self, NotASegment> {
        let parse = || {
            let fields = name.strip_suffix(".flv")?;
            let (fields, mode) = fields.split_at_checked(fields.len().checked_sub(1)?)?;
            let mode = match mode {
                "r" => RecordMode::Replace,
                "a" => RecordMode::Append,
                "g" => RecordMode::AppendWithGap,
                _ => return None,
            };
            let mut numbers = fields.as_bytes().split(|byte| *byte == b'-');
            let wall_ms = padded_number(numbers.next()?, 13)?;
            let mut number = || padded_number(numbers.next()?, 1);
            let segment = Self {
                wall_ms,
                epoch: Epoch(number()?),
                first: number()?,
                next: number()?,
                time: MediaTime(number()?),
                duration_ms: number()?,
                discontinuity: number()?,
                bytes: number()?,
                mode,
            };
            (numbers.next().is_none() && segment.first < segment.next).then_some(segment)
        };
        parse().ok_or(NotASegment)
    }
}

/// A decimal number with exactly as many leading zeros as fill `width`, so that a segment has only one name.
fn padded_number(digits: &[u8], width: usize) -> Option<u64> {
    if digits.len() < width || digits.len() > width && digits.starts_with(b"0") {
        return None;
    }
    digits.iter().try_fold(0_u64, |number, digit| {
        let digit = char::from(*digit).to_digit(10)?;
        number.checked_mul(10)?.checked_add(digit.into())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_names_are_no_segments() {
        let name = "1766538000123-57-0-412-0-6006-0-1873421a.flv";
        assert!(name.parse::<Segment>().is_ok());
        for other in [
            "",
            ".flv",
            "a.flv",
            "vod.mp4",
            "1766538000123-57-0-412-0-6006-0-1873421.flv",
            "1766538000123-57-0-412-0-6006-0-1873421x.flv",
            "1766538000123-57-0-0-0-6006-0-1873421a.flv",
            "1766538000123-57-00-412-0-6006-0-1873421a.flv",
            "1766538000123-57-0-412-0-6006-0-+873421a.flv",
            "1766538000123-57-0-412-0-6006-0-1873421-7a.flv",
            "01766538000123-57-0-412-0-6006-0-1873421a.flv",
            "1766538000123--0-412-0-6006-0-1873421a.flv",
            "66538000123-57-0-412-0-6006-0-1873421a.flv",
            "1766538000123-57-0-412-0-6006-0-99999999999999999999a.flv",
            "1766538000123-57-0-412-0-6006-0-1873421é.flv",
        ] {
            assert_eq!(other.parse::<Segment>(), Err(NotASegment), "{other}");
        }
    }

    #[test]
    fn names_sort_by_time() {
        let segment = |wall_ms| Segment {
            wall_ms,
            epoch: Epoch(1),
            first: 0,
            next: 1,
            time: MediaTime(0),
            duration_ms: 1,
            discontinuity: 0,
            bytes: 1,
            mode: RecordMode::Replace,
        };
        assert!(segment(999_999_999_999).to_string() < segment(1_766_538_000_123).to_string());
    }
}
