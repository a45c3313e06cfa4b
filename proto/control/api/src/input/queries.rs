//! The parameters of queries.

use std::ops::Not;

use audience::limits::HISTORY_SECONDS;
use recording::sessions::TicketTerms;
use serde::{Deserialize, Serialize};

use super::{Choice, Number, Text};
use crate::word::words;

/// Items in a page, unless the request names a limit.
pub const PAGE_DEFAULT: u64 = 100;

/// The most items in a page of most lists.
pub const PAGE_MAX: u64 = 1_000;

/// Each page of recordings walks the whole catalog, so one page may hold about 10 MB of them.
pub const RECORDINGS_PAGE_MAX: u64 = 100_000;

/// Each page of a backup lists all items again, so pages are long.
pub const BACKUP_PAGE_MAX: u64 = 20_000;

/// The seconds of history that are returned by default.
pub const HISTORY_DEFAULT: u64 = 3_600;

/// Selects a page of at most `MAX` items.
#[derive(Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PageQuery<const MAX: u64 = PAGE_MAX> {
    /// `next` of the page before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The most items in the page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = PAGE_DEFAULT)))]
    pub limit: Option<Number<1, MAX>>,
}

impl<const MAX: u64> PageQuery<MAX> {
    /// The longest page that the route allows.
    #[must_use]
    pub const fn longest(after: Option<String>) -> Self {
        let limit = Some(Number(MAX));
        Self { after, limit }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StreamQuery {
    #[cfg_attr(test, schemars(extend("example" = "live/a")))]
    pub stream: Text,
}

impl From<&str> for StreamQuery {
    fn from(stream: &str) -> Self {
        let stream = stream.into();
        Self { stream }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OverviewQuery {
    /// Also name the live streams.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub names: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ProblemsQuery {
    /// Only those of this stream, its recording and its jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<Text>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ClientsQuery {
    /// Only those of this stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<Text>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct BroadcastsQuery {
    /// Only the broadcasts of this stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stream: Option<Text>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FormatQuery {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = "json")))]
    pub format: Option<Choice<Format>>,
}

words! {
    pub enum Format {
        Json = "json",
        Csv = "csv",
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HistoryQuery {
    /// How far back.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = HISTORY_DEFAULT)))]
    pub seconds: Option<Number<1, HISTORY_SECONDS>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventLogQuery {
    /// `next` of the last response, or 0 for all events. Without it, the response has only the present position.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    /// The most items in the page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = PAGE_DEFAULT)))]
    pub limit: Option<Number<1, PAGE_MAX>>,
    /// Also set `missed` if the origins have restarted since the position.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub resumes: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct EventsQuery {
    /// The same as `Last-Event-ID`, or 0 for all events.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct DeleteChannelQuery {
    /// Delete its recording, too.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub delete_recording: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct RecordingsQuery {
    /// While the catalog is incomplete, ask the stores about each recording instead of answering 503.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub scan: bool,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PartQuery {
    /// Begin with the segment at this time of the recording or broadcast.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_ms: Option<Number<0, { u64::MAX }>>,
    /// Leave out the segments from this time on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to_ms: Option<Number<0, { u64::MAX }>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct TicketQuery {
    /// The ID of the only broadcast that the ticket opens. Without an ID, the ticket opens all broadcasts of the stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broadcast: Option<Number<0, { u64::MAX }>>,
    /// How long the ticket is valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("default" = TicketTerms::SECONDS_DEFAULT)))]
    pub seconds: Option<Number<1, { TicketTerms::SECONDS_MAX }>>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PathQuery {
    /// The path as the keys have named it. Leave it out for keys that cover everything.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<Text>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PositionQuery {
    /// Of the segment in its import. From the first to the last, the recording is listed as importing, and another import may replace it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<Choice<Position>>,
}

words! {
    pub enum Position {
        First = "first",
        Middle = "middle",
        Last = "last",
        Only = "only",
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LogQuery {
    /// `next` of the page before.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct OriginQuery {
    pub origin: Text,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StateQuery {
    pub origin: Text,
    pub id: Text,
    pub part: u32,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct StoredSegmentsQuery {
    #[serde(default, skip_serializing_if = "Not::not")]
    #[cfg_attr(test, schemars(extend("default" = false)))]
    pub open: bool,
    /// Has the origins compare the recording with the catalog soon, so that missing media becomes a problem.
    #[serde(default, skip_serializing_if = "Not::not")]
    #[cfg_attr(test, schemars(extend("default" = false)))]
    pub compare: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LossesQuery {
    /// Without a stream, the request is for all recordings.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("example" = "live/a")))]
    pub stream: Option<Text>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FileQuery {
    pub origin: Text,
    pub path: Text,
    pub part: u32,
}
