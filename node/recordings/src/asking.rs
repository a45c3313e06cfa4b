//! Sends one question to all origins, and collects their answers.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use fabric::v1::{CatalogRow, RecordingList, RecordingNamesQuery, RecordingQuery};
use futures_util::TryStreamExt as _;
use ledger::tables::Schema as _;
use model::{Epoch, StreamKey};
use node::origins::{Origin, ask_all, gather};
use node::task::{Boxed, boxed};
use recording::listing::{Answers, State};
use recording::{Catalog, LogStart, Outline, Recording, packed};
use tokio::time::Instant;
use tonic::Status;
use tracing::debug;

use super::{Reader, client};

/// How long an origin that is needed may take to list a recording. A busy disk can take several seconds.
const LIST_TIMEOUT: Duration = Duration::from_secs(6);

/// How long an origin may take to name its recordings: an object store lists a thousand segments at a time.
const NAMES_TIMEOUT: Duration = Duration::from_secs(15);

/// The pause between questions while an origin indexes a recording.
const INDEX_AGAIN: Duration = Duration::from_millis(100);

/// The part of a recording that the origins shall list.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// When the segments began.
    pub walls: Range<u64>,
    /// A long recording may be answered with [folds](Outline).
    pub may_fold: bool,
    /// Each store may leave out the later segments once it has listed so many.
    pub enough: Option<u64>,
    /// Asks for [`State::open`].
    pub with_open: bool,
}

impl Wanted {
    /// Only the [`State`], for which no store is listed.
    pub const STATE: Self = Self::segments(u64::MAX..u64::MAX);

    /// The whole recording, with folds if it is long.
    pub const OUTLINE: Self = Self {
        may_fold: true,
        ..Self::segments(0..u64::MAX)
    };

    /// Each segment that began within these wall times.
    #[must_use]
    pub const fn segments(walls: Range<u64>) -> Self {
        Self {
            walls,
            may_fold: false,
            enough: None,
            with_open: false,
        }
    }

    /// The same, and what there is of the segment that is being made.
    #[must_use]
    pub const fn with_open(mut self) -> Self {
        self.with_open = true;
        self
    }

    fn query(&self, key: &StreamKey) -> RecordingQuery {
        RecordingQuery {
            key: Some(key.into()),
            since_ms: self.walls.start,
            until_ms: self.walls.end,
            outline: self.may_fold,
            enough: self.enough.unwrap_or_default(),
            follows: self.with_open,
            packed: true,
            has_rows: true,
            ..RecordingQuery::default()
        }
    }
}

impl Reader {
    /// The answers of the origins. A slow origin is left out a moment after the first answer.
    pub async fn ask(&self, key: &StreamKey, wanted: &Wanted) -> Answers {
        self.ask_until(key, wanted, &|_| true).await
    }

    /// As [`Self::ask`], and asks again while an origin indexes the recording, for at most `timeout`.
    pub async fn ask_indexed(
        &self,
        key: &StreamKey,
        wanted: &Wanted,
        timeout: Duration,
    ) -> Answers {
        let gives_up = Instant::now() + timeout;
        loop {
            let has_enough = |answers: &Answers| answers.have_enough(&Default::default());
            let answers = self.ask_until(key, wanted, &has_enough).await;
            if !answers.state.is_indexing || Instant::now() >= gives_up {
                return answers;
            }
            tokio::time::sleep(INDEX_AGAIN).await;
        }
    }

    /// The remaining origins get only a little more time once the answers are enough.
    pub(super) fn ask_until<'a>(
        &'a self,
        key: &'a StreamKey,
        wanted: &'a Wanted,
        is_enough: &'a (dyn Fn(&Answers) -> bool + Sync),
    ) -> Boxed<'a, Answers> {
        boxed(async move {
            let query = wanted.query(key);
            let ask = |origin| boxed(list(origin, query.clone()));
            let mut asked = gather(self.origins.clone(), LIST_TIMEOUT, ask);
            let mut answers = Answers::default();
            answers.state.silent = Vec::from_iter(self.origins.iter().map(name_of));
            while let Some(answer) = asked.next().await {
                match answer {
                    Ok((origin, answer)) => {
                        answers.state.silent.retain(|name| *name != origin);
                        answers.add(answer);
                        if !answers.state.silent.is_empty() && is_enough(&answers) {
                            asked.end_within(self.others_timeout);
                        }
                    }
                    Err(status) => {
                        debug!(stream = %key, why = status.message(), "an origin does not say what it has recorded");
                    }
                }
            }
            answers
        })
    }

    /// The streams that have a recording, and the names of the origins that have not answered.
    pub async fn streams(&self) -> (BTreeSet<StreamKey>, Vec<String>) {
        let answers = ask_all(self.origins.clone(), NAMES_TIMEOUT, |origin| {
            boxed(async move {
                let messages = client(origin).names(RecordingNamesQuery {}).await?;
                messages.into_inner().try_collect::<Vec<_>>().await
            })
        });
        let (mut streams, mut silent) = (BTreeSet::new(), Vec::new());
        for (origin, answer) in answers.await {
            match answer {
                Ok(messages) => {
                    let keys = messages.into_iter().flat_map(|message| message.keys);
                    streams.extend(keys.flat_map(StreamKey::try_from));
                }
                Err(_) => silent.push(origin),
            }
        }
        (streams, silent)
    }
}

fn name_of(origin: &Origin) -> String {
    origin.name().to_owned()
}

/// The name and the answer of one origin.
async fn list(origin: Origin, query: RecordingQuery) -> Result<(String, Answers), Status> {
    let (name, mut answers) = (name_of(&origin), Answers::default());
    let mut messages = client(origin).list(query).await?.into_inner();
    while let Some(message) = messages.message().await? {
        answers.add(answer(message));
    }
    Ok((name, answers))
}

fn answer(list: RecordingList) -> Answers {
    let mut outline = Outline::default();
    let segments = packed::unpack(&list.packed).unwrap_or_default();
    outline.add_listed(&segments, &list.folds);
    Answers {
        outline,
        catalog: list.catalog.as_ref().and_then(catalog),
        state: State {
            has_answer: true,
            silent: Vec::new(),
            is_live: list.published,
            is_carried: list.carries,
            is_recorded: list.recording,
            open: list.newest.parse().ok(),
            oldest_ms: (list.oldest_ms > 0).then_some(list.oldest_ms),
            is_file: list.is_file,
            is_opening: list.preparing,
            unplayable: (!list.unplayable.is_empty()).then_some(list.unplayable),
            is_indexing: list.is_indexing,
            is_slow: list.store_is_slow,
            has_failed: !list.store_error.is_empty(),
            has_losses: list.has_losses,
            may_expire: !list.keeps_all,
            gap_ms: list.sessions.map_or(0, |sessions| sessions.gap_ms),
        },
    }
}

fn catalog(row: &CatalogRow) -> Option<(u64, Catalog)> {
    let catalog = Catalog {
        recording: Recording::decode(&row.row)?,
        since: Epoch(row.since),
        bound: Epoch(row.bound),
        last: Epoch(row.last),
        start: LogStart {
            entry: row.start_entry,
            wall_ms: row.start_ms,
        },
        ..Catalog::default()
    };
    Some((row.version, catalog))
}
