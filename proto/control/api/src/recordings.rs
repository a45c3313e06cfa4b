//! Recordings and their segments.

use std::ops::Range;

use messages::v1::segment_query::Step;
use messages::v1::{RecordingSummary, SegmentQuery};
use model::StreamKey;
use recording::limits::FILE_BYTES_MAX;
use recording::sessions::{Clip, Tickets};
use recording::{Content, Entry, Segment, Timeline, seal};

use crate::input::Position;
use crate::response::{self, Recordings, Segments, Ticket};
use crate::{Error, Page};

/// The position of a segment in its import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ImportPosition {
    step: Step,
    is_last: bool,
}

impl ImportPosition {
    pub(crate) const fn of(position: Option<Position>) -> Self {
        let (step, is_last) = match position {
            None => (Step::Unmarked, false),
            Some(Position::First) => (Step::First, false),
            Some(Position::Middle) => (Step::Next, false),
            Some(Position::Last) => (Step::Next, true),
            Some(Position::Only) => (Step::First, true),
        };
        Self { step, is_last }
    }
}

impl From<ImportPosition> for SegmentQuery {
    fn from(ImportPosition { step, is_last }: ImportPosition) -> Self {
        Self {
            step: step.into(),
            is_last,
            ..Self::default()
        }
    }
}

/// The figures of a recording in a response.
#[must_use]
pub fn summary(it: &RecordingSummary) -> response::RecordingSummary {
    response::RecordingSummary {
        stream: it.stream.clone(),
        began: it.began_ms / 1_000,
        seconds: it.duration_ms / 1_000,
        bytes: it.bytes,
        recording: it.recording,
        importing: it.importing,
    }
}

/// A page of recordings, in the order of their names.
#[must_use]
pub fn list(all: &[RecordingSummary], page: &Page) -> Recordings {
    let named = all.iter().map(|it| (it.stream.clone(), it));
    let (recordings, paging) = page.of(named, |_, it| summary(it));
    Recordings { recordings, paging }
}

/// The figures of a recording, from its segments. `None` if nothing is recorded.
#[must_use]
pub fn summarize(
    stream: String,
    timeline: &Timeline,
    is_recorded: bool,
) -> Option<RecordingSummary> {
    Some(RecordingSummary {
        stream,
        began_ms: timeline.entries().first()?.segment.wall_ms,
        duration_ms: timeline.duration_ms(),
        bytes: timeline.bytes(),
        recording: is_recorded,
        importing: false,
    })
}

/// The names of a recording's segments, in order, or of those that a clip needs. `losses` says what the stores lack within some
/// wall times.
///
/// # Errors
/// Nothing is recorded.
pub fn segments(
    timeline: &Timeline,
    clip: Option<Clip>,
    is_recorded: bool,
    losses: &dyn Fn(Range<u64>) -> Option<String>,
) -> Result<Segments, Error> {
    let all = timeline.entries();
    let entries = clip.map_or(all, |it| it.entries(timeline));
    let (first, last) = entries.first().zip(entries.last()).ok_or_else(nothing)?;
    // A loss is known only by its publish, which may last for months.
    let follows = |it: &[Entry]| {
        it[0].segment.epoch == it[1].segment.epoch && it[0].segment.next == it[1].from
    };
    let is_inside = clip.is_some_and(|it| it.range().start > 0 && it.is_within(timeline));
    let is_whole = is_inside && entries.windows(2).all(follows);
    let walls = first.segment.wall_ms
        ..last
            .segment
            .wall_ms
            .saturating_add(last.segment.duration_ms);
    let covered_ms = first.time.0.saturating_sub(first.segment.time.0);
    Ok(Segments {
        segments: entries.iter().map(|it| it.segment.to_string()).collect(),
        recording: is_recorded && !clip.is_some_and(|it| it.is_within(timeline)),
        offset_ms: first.position_ms.saturating_sub(covered_ms),
        missing: losses(walls).filter(|_| !is_whole),
    })
}

/// Checks that a file is the whole segment with this name.
///
/// # Errors
/// The file is damaged, or belongs to another name.
pub fn check_segment(segment: &Segment, file: &[u8]) -> Result<(), Error> {
    let is_whole = segment.bytes <= FILE_BYTES_MAX
        && seal::verify(segment, file, || None).is_ok()
        && Content::read(segment, file.into()).is_ok();
    match is_whole {
        true => Ok(()),
        false => Err(Error::Invalid(
            "the body is not the file of the segment with this name".into(),
        )),
    }
}

/// The error for a stream without a recording.
#[must_use]
pub fn nothing() -> Error {
    Error::NotFound("nothing is recorded of it".into())
}

/// The error for segments that may exist, but cannot be found now.
#[must_use]
pub fn incomplete() -> Error {
    Error::Unavailable(
        "an origin or the object store does not answer, and may have a segment: try again".into(),
    )
}

/// A ticket that ends at `until_ms`.
#[must_use]
pub fn show_ticket(key: &StreamKey, ticket: &str, until_ms: u64) -> Ticket {
    let path = key.path();
    let path = model::url::encode_path(&path);
    let only = Tickets::broadcast_of(ticket).map(|id| format!("publish={}&", id.0));
    let (only, parameter) = (only.unwrap_or_default(), Tickets::PARAMETER);
    Ticket {
        ticket: ticket.to_owned(),
        until: until_ms / 1_000,
        page: format!("/recordings/{path}?{only}{parameter}={ticket}"),
    }
}
