//! The single segments of recordings, which `selvage record export` and `import` transfer.

use std::ops::Range;
use std::time::Duration;

use api::Error;
use api::recordings::{ImportPosition, check_segment, incomplete};
use api::response;
use bytes::{Bytes, BytesMut};
use fabric::segments;
use fabric::v1::SegmentQuery;
use fabric::v1::recordings_client::RecordingsClient;
use fabric::v1::segment_query::Purpose;
use model::StreamKey;
use node::budget::{Budget, Need, Payer, Permit};
use node_recordings::Unreadable;
use recording::sessions::{Clip, Session, Which};
use recording::{Content, Segment, Timeline};
use tonic::{Code, Status};

use super::log::REPORT_TIMEOUT;
use super::recordings::Recordings;
use origin_raft::RaftHandle;
use origin_recorder::ClusterReader;
use origin_recorder::Recorder;

/// How long one origin may take to store a segment.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// The names that fit into a response, with 70 bytes each: 50 days.
const NAMES_MAX: u64 = api::MESSAGE_MAX as u64 / 70;

/// So many names cost less than one segment, and are not charged.
const NAMES_FREE: u64 = 1_000;

/// The memory for a name on its way into a response: its entry, its text, and its copies in JSON.
const NAME_PRICE_BYTES: u64 = 640;

#[derive(Clone)]
pub(super) struct Segments {
    pub(super) recordings: Recordings,
    pub(super) raft: RaftHandle,
    pub(super) recorder: Recorder,
    pub(super) reader: ClusterReader,
    /// The recordings of this origin.
    pub(super) store: origin_service::recordings::Service,
}

impl Segments {
    /// The segments of a recording or of one of its broadcasts.
    pub(super) async fn segments(
        &self,
        key: &StreamKey,
        only: Option<Which>,
        clip: Option<Clip>,
    ) -> Result<response::Segments, Error> {
        // The catalog is read first, as for a backup. Without a majority, only the losses count that are known already.
        let expected = self.recorder.repair().losses.expected(key);
        let expected = tokio::time::timeout(REPORT_TIMEOUT, expected).await;
        let expected = expected.ok().and_then(|it| it.ok().flatten());
        let listed = self.recordings.listing(key).await?;
        if listed.is_short() || listed.state.is_opening {
            return Err(incomplete());
        }
        let find = |which| {
            listed
                .grouping
                .find(&listed.timeline, which)
                .ok_or_else(|| Error::NotFound("no such broadcast is recorded".to_owned()))
        };
        let session = only.map(find).transpose()?;
        let of_session = session.as_ref().map(Session::timeline);
        let timeline = of_session.as_ref().unwrap_or(&listed.timeline);
        let part = clip.map_or(0..u64::MAX, |it| it.range());
        // An empty clip gets one segment, too.
        let part = part.start..part.end.max(part.start.saturating_add(1));
        let _permit = afford(timeline, &part)?;
        let timeline = self
            .reader
            .reader()
            .unfold(key, timeline, part)
            .await
            .ok_or_else(incomplete)?;
        let losses = |walls| {
            let Some(expected) = &expected else {
                return listed
                    .state
                    .has_losses
                    .then(|| "some of its media".to_owned());
            };
            let is_all = session.is_none() && clip.is_none();
            let walls = if is_all { 0..u64::MAX } else { walls };
            Some(
                expected
                    .missing_within(listed.timeline.entries(), &walls)?
                    .to_string(),
            )
        };
        let is_recorded = listed.state.is_recorded && session.as_ref().is_none_or(|it| it.is_last);
        api::recordings::segments(&timeline, clip, is_recorded, &losses)
    }

    /// Stores a segment at as many origins as keep copies, here first. Returns how many have it.
    pub(super) async fn store(
        &self,
        key: &StreamKey,
        segment: Segment,
        file: Bytes,
        position: ImportPosition,
    ) -> Result<usize, Error> {
        check_segment(&segment, &file)?;
        if !segment.is_imported() {
            self.recorder.repair().edits.admit(key, &segment).await?;
        }
        let others = self.raft.others().await;
        let (wanted, mut copies, mut failures) =
            (segments::copies(others.len() + 1), 0, Vec::new());
        let others = others
            .into_iter()
            .map(|origin| (origin.name().to_owned(), Some(origin)));
        for (name, origin) in std::iter::once((self.raft.name().to_owned(), None)).chain(others) {
            // After the first copy, the catalog has the segment of an import.
            let details = match copies > 0 && segment.is_imported() {
                true => Purpose::Copy.into(),
                false => SegmentQuery::from(position),
            };
            let stored = async {
                let Some(origin) = origin else {
                    return self
                        .store
                        .keep(key.clone(), segment, file.clone(), details)
                        .await;
                };
                let messages = segments::store(
                    key,
                    segment.to_string(),
                    std::slice::from_ref(&file),
                    details,
                );
                let messages = futures_util::stream::iter(messages);
                RecordingsClient::new(origin)
                    .store(messages)
                    .await
                    .map(drop)
            };
            match tokio::time::timeout(SEGMENT_TIMEOUT, stored).await {
                Ok(Ok(())) => copies += 1,
                Ok(Err(why)) if copies == 0 && is_final(&why) => return Err(why.into()),
                Ok(Err(why)) => failures.push((name, why)),
                // The other origins would wait for the same Raft log.
                Err(_) if copies == 0 => {
                    let why = "the cluster does not decide in time; an import needs a majority of the origins";
                    return Err(Error::Unavailable(why.into()));
                }
                Err(_) => {}
            }
            if copies == wanted {
                break;
            }
        }
        if copies > 0 {
            return Ok(copies);
        }
        let reasons = failures
            .iter()
            .map(|(name, why)| format!("{name}: {}", why.message()));
        let why = format!(
            "no origin stores the segment ({})",
            reasons.collect::<Vec<_>>().join("; ")
        );
        Err(Status::new(
            failures.first().map_or(Code::Unavailable, |it| it.1.code()),
            why,
        )
        .into())
    }

    /// The file of a segment, from the first origin that has it whole.
    pub(super) async fn read(&self, key: &StreamKey, segment: Segment) -> Result<Bytes, Error> {
        let whole = |file: BytesMut| {
            Content::read(&segment, file.clone())?;
            Ok(file.freeze())
        };
        match self.reader.reader().read(key, &segment, &whole).await {
            Ok(file) => Ok(file),
            Err(Unreadable::Gone) => Err(Error::NotFound("no origin has this part".into())),
            Err(Unreadable::Origin | Unreadable::Store) => Err(incomplete()),
        }
    }
}

/// Pays for the names of the segments that the folds of a long recording have in a part.
fn afford(timeline: &Timeline, part: &Range<u64>) -> Result<Permit, Error> {
    let count: u64 = timeline.folds_in(part).map(|it| it.segments_in(part)).sum();
    let refusal =
        |why: &str| format!("{why}: export a part, with --from and --to, or from_ms and to_ms");
    if count > NAMES_MAX {
        return Err(Error::Refused(refusal(
            "one response cannot name so many segments",
        )));
    }
    let account = Budget::of_process(0).account(Payer::Operator);
    if count <= NAMES_FREE {
        return Ok(account.empty());
    }
    let permit = account.take(count * NAME_PRICE_BYTES, Need::Running);
    permit.map_err(|_| {
        Error::Unavailable(refusal("the origin lacks the memory for so many segments"))
    })
}

/// Whether every origin would refuse a segment for the same reason.
fn is_final(why: &Status) -> bool {
    [Code::FailedPrecondition, Code::InvalidArgument].contains(&why.code())
}
