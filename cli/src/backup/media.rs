//! Copies the segments of recordings.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use archive::{Extent, Item, Name};
use model::{StreamKey, VhostName};
use recording::Piece;

use super::Run;
use super::source::{Error, malformed};
use super::stored::describe;
use cli_exit::Failure;

/// How often a recording is listed while it changes or a store is slow, and the pause between two rounds.
const ROUNDS: usize = 12;
const PAUSE: Duration = Duration::from_millis(500);

/// How often a segment is requested before it counts as missing, and a live stream is listed while an origin is silent.
const ATTEMPTS: usize = 3;

/// After this many requests in a row for which a store does not answer, the backup fails. Each may take seconds.
const UNAVAILABLE_MAX: usize = 50;

/// An origin adds frames to the open segment twice a second. After this time, it has those from before the backup began.
const OPEN_LAG: Duration = Duration::from_secs(1);

/// The segments that this archive or an earlier one has.
pub(super) struct Media {
    began: Instant,
    extents: HashMap<StreamKey, BTreeMap<Piece, Extent>>,
    /// How often each segment could not be read, and the last reason.
    failures: HashMap<(StreamKey, Piece), (usize, String)>,
    unavailable: usize,
}

/// What the stores have of a recording.
struct Listing {
    stored: Vec<Piece>,
    /// The segment that is being recorded, so far.
    open: Option<Piece>,
    /// The stream is live, and no origin that has answered carries it.
    is_live_elsewhere: bool,
    is_recorded: bool,
    /// The origins that have not answered.
    silent: Vec<String>,
    /// No store that is silent has further segments.
    is_complete: bool,
}

impl Media {
    pub(super) fn new() -> Self {
        Self {
            began: Instant::now(),
            extents: HashMap::new(),
            failures: HashMap::new(),
            unavailable: 0,
        }
    }

    /// An earlier archive has this item.
    pub(super) fn reuse(&mut self, item: Item) {
        if let Name::Segment(key, piece) = item.name {
            self.extents
                .entry(key)
                .or_default()
                .insert(piece, item.extent);
        }
    }

    /// Copies what is stored now. [`Self::complete`] deals with what fails.
    pub(super) async fn copy_stored(&mut self, run: &mut Run<'_>) -> Result<(), Failure> {
        for key in streams(run).await?.0 {
            if let Ok(listing) = list(run, &key, false).await? {
                for piece in listing.stored {
                    self.copy(run, &key, piece).await?;
                }
            }
        }
        Ok(())
    }

    /// Copies what is new, and writes the index of all recordings as they are now.
    pub(super) async fn complete(&mut self, run: &mut Run<'_>) -> Result<(), Failure> {
        let (mut pending, silent) = streams(run).await?;
        run.note_silent(&silent);
        for round in 1..=ROUNDS {
            for key in std::mem::take(&mut pending) {
                if !self.complete_one(run, &key, round).await? {
                    pending.push(key);
                }
            }
            if pending.is_empty() {
                break;
            }
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Returns false if the recording must be listed again. A segment that fails may have been deleted or, if it was open,
    /// replaced by a longer one.
    async fn complete_one(
        &mut self,
        run: &mut Run<'_>,
        key: &StreamKey,
        round: usize,
    ) -> Result<bool, Failure> {
        let (path, is_early) = (key.path(), self.began.elapsed() < OPEN_LAG);
        let listing = match list(run, key, true).await? {
            Ok(listing) => listing,
            Err(why) => {
                run.report.missing.push(format!("{path}: {why}"));
                return Ok(true);
            }
        };
        let lacks_open = listing.is_recorded && (is_early || listing.open.is_none());
        let may_be_recorded =
            listing.is_live_elsewhere && !listing.is_recorded && !listing.silent.is_empty();
        let is_last = round == ROUNDS;
        if (lacks_open || !listing.is_complete) && !is_last || may_be_recorded && round < ATTEMPTS {
            return Ok(false);
        }
        // The open segment can be read only for a moment.
        let mut is_settled = true;
        for piece in listing.open.iter().chain(&listing.stored) {
            is_settled &= self.copy(run, key, *piece).await?;
        }
        if !is_settled && !is_last {
            return Ok(false);
        }
        run.note_silent(&listing.silent);
        if !listing.is_complete {
            let why = "an origin or the object store does not answer, and has further segments";
            run.report.missing.push(format!("{path}: {why}"));
        }
        if lacks_open {
            let what = "its origin shows no open segment, so the last seconds may be missing";
            run.report.warn(format!("{path}: {what}"));
        }
        let mut pieces = listing.stored;
        pieces.extend(listing.open.filter(|open| !pieces.contains(open)));
        self.index(run, key, pieces).await?;
        Ok(true)
    }

    /// Lists the copied segments in the index, and the others as missing.
    async fn index(
        &mut self,
        run: &mut Run<'_>,
        key: &StreamKey,
        pieces: Vec<Piece>,
    ) -> Result<(), Failure> {
        let extents = self.extents.remove(key).unwrap_or_default();
        run.report.recordings += u64::from(pieces.iter().any(|it| extents.contains_key(it)));
        for piece in pieces {
            let Some(extent) = extents.get(&piece).copied() else {
                let failure = self.failures.remove(&(key.clone(), piece));
                let (_, why) = failure.unwrap_or_default();
                run.report
                    .missing
                    .push(format!("{}: {why}", describe(key, &piece)));
                continue;
            };
            run.report.segments += 1;
            run.report.reused += u64::from(extent.archive != run.output.id());
            let name = Name::Segment(key.clone(), piece);
            run.output.list(&Item { name, extent }).await?;
        }
        Ok(())
    }

    /// Copies a segment unless an archive has it, or it has failed too often. Returns false if this attempt has failed.
    async fn copy(
        &mut self,
        run: &mut Run<'_>,
        key: &StreamKey,
        piece: Piece,
    ) -> Result<bool, Failure> {
        let failed = self.failures.get(&(key.clone(), piece));
        let attempts = failed.map_or(0, |(attempts, _)| *attempts);
        if attempts == ATTEMPTS
            || self
                .extents
                .get(key)
                .is_some_and(|it| it.contains_key(&piece))
        {
            return Ok(true);
        }
        match run.source.segment(key, &piece).await {
            Ok(file) => {
                let extent = run
                    .output
                    .append(&Name::Segment(key.clone(), piece), &file)
                    .await?;
                self.extents
                    .entry(key.clone())
                    .or_default()
                    .insert(piece, extent);
                self.unavailable = 0;
                Ok(true)
            }
            Err(Error::Fatal(failure)) => Err(failure),
            Err(Error::Status(status, why)) => {
                self.unavailable += usize::from(status == 503);
                if self.unavailable == UNAVAILABLE_MAX || [401, 403].contains(&status) {
                    return Err(Failure::Unhealthy(format!(
                        "segments cannot be read: {why}"
                    )));
                }
                let why = match status {
                    404 => "no origin has an undamaged copy".to_owned(),
                    _ => why,
                };
                self.failures
                    .insert((key.clone(), piece), (attempts + 1, why));
                Ok(false)
            }
        }
    }
}

/// The streams that may have a recording, and the origins that have not named theirs.
async fn streams(run: &Run<'_>) -> Result<(Vec<StreamKey>, Vec<String>), Failure> {
    let all = run.source.streams().await?;
    let key = |path: &String| StreamKey::at_path(VhostName::default_vhost(), path);
    let keys: Result<_, _> = all.items.iter().map(key).collect();
    Ok((keys.map_err(|_| malformed())?, all.silent))
}

/// The inner error says why the cluster cannot list this recording.
async fn list(
    run: &Run<'_>,
    key: &StreamKey,
    open: bool,
) -> Result<Result<Listing, String>, Failure> {
    let all = match run.source.segments(key, open).await {
        Ok(all) => all,
        // If the whole cluster is unavailable, all other recordings would fail, too.
        Err(Error::Status(503, why)) => return streams(run).await.map(|_| Err(why)),
        Err(error) => return Err(error.into()),
    };
    let stored: Result<_, _> = all.segments.iter().map(|it| it.parse()).collect();
    let open = all.open.as_deref().map(str::parse).transpose();
    Ok(Ok(Listing {
        stored: stored.map_err(|_| malformed())?,
        open: open.map_err(|_| malformed())?,
        is_live_elsewhere: all.live && !all.carried,
        silent: all.silent,
        is_recorded: all.recording,
        is_complete: all.complete,
    }))
}
