//! Lists the segments of a recording, one page at a time.

use std::ops::RangeInclusive;

use api::input::StoredSegmentsQuery;
use model::StreamKey;
use recording::Segment;
use recording::presence::Expected;

use super::source::{Error, Source, malformed};
use cli_exit::Failure;

/// What the stores have of a recording between two names.
pub(super) struct Page {
    /// The last name of the page before.
    after: Option<Segment>,
    /// The last name of this page, if another one follows.
    pub(super) next: Option<Segment>,
    /// In order.
    pub(super) stored: Vec<Segment>,
    /// On the last page: the segment that is being recorded, so far.
    pub(super) open: Option<Segment>,
    /// On the last page: the stream is live, and no origin that has answered carries it.
    pub(super) is_live_elsewhere: bool,
    /// On the last page.
    pub(super) is_recorded: bool,
    /// The origins that have not answered.
    pub(super) silent: Vec<String>,
    /// No store that is silent has further segments.
    pub(super) is_complete: bool,
    /// On the first page.
    pub(super) expected: Option<Expected>,
}

impl Page {
    /// The inner error says why the cluster cannot list this recording.
    pub(super) async fn list(
        source: Source<'_>,
        key: &StreamKey,
        query: StoredSegmentsQuery,
        after: Option<Segment>,
    ) -> Result<Result<Self, String>, Failure> {
        let page = match source
            .segments(key, query, after.map(|it| it.to_string()))
            .await
        {
            Ok(page) => page,
            Err(Error::Status(503, why)) => {
                // If the whole cluster is unavailable, all other recordings would fail, too.
                source.streams().await?;
                return Ok(Err(why));
            }
            Err(error) => return Err(error.into()),
        };
        let parse = |name: &String| name.parse::<Segment>().map_err(|_| malformed());
        let mut stored: Vec<_> = page.segments.iter().map(parse).collect::<Result<_, _>>()?;
        stored.sort();
        let next = page.paging.next.as_ref().map(parse).transpose()?;
        let is_last = next.is_none();
        let expected = page
            .expected
            .map(|it| Expected::decode(&it.0).ok_or_else(malformed));
        Ok(Ok(Self {
            after,
            next,
            stored,
            open: page
                .open
                .as_ref()
                .filter(|_| is_last)
                .map(parse)
                .transpose()?,
            is_live_elsewhere: is_last && page.live && !page.carried,
            is_recorded: is_last && page.recording,
            silent: page.silent,
            is_complete: page.complete,
            expected: expected.transpose()?,
        }))
    }

    /// The wall times of the segments that belong on this page. The first and the last are shared with the pages next to it.
    pub(super) fn walls(&self) -> RangeInclusive<u64> {
        self.after.map_or(0, |it| it.wall_ms)..=self.next.map_or(u64::MAX, |it| it.wall_ms)
    }

    /// Whether a segment belongs on this page, and no store has its frames.
    pub(super) fn lacks(&self, segment: &Segment) -> bool {
        let name = segment.to_string();
        // An earlier backup may have the beginning of a segment, which was open then.
        let from = self
            .stored
            .partition_point(|it| it.wall_ms < segment.wall_ms);
        let same_time = self.stored[from..]
            .iter()
            .take_while(|it| it.wall_ms == segment.wall_ms);
        let has_frames = |it: &Segment| {
            it.epoch == segment.epoch && it.first <= segment.first && it.next >= segment.next
        };
        self.after.is_none_or(|it| name > it.to_string())
            && self.next.is_none_or(|it| name <= it.to_string())
            && !same_time.chain(&self.open).any(has_frames)
    }
}
