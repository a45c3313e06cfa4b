//! Copies the segments of recordings, one page of their listing at a time.
//!
//! A segment of the base that the stores have lost stays in the backup, unless it was deleted or has expired.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use api::input::StoredSegmentsQuery;
use archive::{Extent, Item, Name};
use model::{StreamKey, VhostName};
use recording::Segment;
use recording::presence::{Expected, Tally};

use super::Run;
use super::extents::Extents;
use super::page::Page;
use super::source::{Error, malformed};
use super::stored::describe;
use cli_exit::Failure;

/// How often a page is listed while the recording changes or a store is slow, and the pause between two rounds.
const ROUNDS: usize = 12;
const PAUSE: Duration = Duration::from_millis(500);

/// How often a segment is requested before it counts as missing, and a live stream is listed while an origin is silent.
const ATTEMPTS: usize = 3;

/// After this many requests in a row for which a store does not answer, the backup fails. Each may take seconds.
const UNAVAILABLE_MAX: usize = 50;

/// An origin adds frames to the open segment twice a second. After this time, it has those from before the backup began.
const OPEN_LAG: Duration = Duration::from_secs(1);

const SILENT_STORE: &str =
    "an origin or the object store does not answer, and has further segments";

/// Copies the media of all recordings.
pub(super) struct Media {
    began: Instant,
    pub(super) extents: Extents,
    unavailable: usize,
}

/// A recording whose index is being written.
struct Progress {
    key: StreamKey,
    /// The last name of the pages that are in the index.
    after: Option<Segment>,
    /// How often the next page was listed.
    rounds: usize,
    /// How often each segment of that page could not be read, and the last reason.
    failures: HashMap<Segment, (usize, String)>,
    /// What the catalog had before the first page was listed.
    expected: Option<Expected>,
    /// The segments that the stores have, and the same with those that only the base has.
    stored: Tally,
    found: Tally,
    has_segments: bool,
    has_silent_store: bool,
}

impl Media {
    pub(super) fn new(extents: Extents) -> Self {
        Self {
            began: Instant::now(),
            extents,
            unavailable: 0,
        }
    }

    /// Copies what is stored now. [`Self::complete`] deals with what fails.
    pub(super) async fn copy_stored(&mut self, run: &mut Run<'_>) -> Result<(), Failure> {
        for key in streams(run).await?.0 {
            let mut after = None;
            while let Ok(page) = Page::list(run.source, &key, query(false, false), after).await? {
                self.copy(run, &key, &page.stored, &mut HashMap::new())
                    .await?;
                after = page.next;
                if after.is_none() {
                    break;
                }
            }
        }
        Ok(())
    }

    /// Copies what is new, and writes the index of all recordings as they are now.
    pub(super) async fn complete(&mut self, run: &mut Run<'_>) -> Result<(), Failure> {
        let (keys, silent) = streams(run).await?;
        run.note_silent(&silent);
        let mut pending = Vec::new();
        for key in keys {
            pending.extend(self.go_on(run, Progress::new(key)).await?);
        }
        while !pending.is_empty() {
            tokio::time::sleep(PAUSE).await;
            for progress in std::mem::take(&mut pending) {
                pending.extend(self.go_on(run, progress).await?);
            }
        }
        Ok(())
    }

    /// Returns the recording if its next page must be listed again.
    async fn go_on(
        &mut self,
        run: &mut Run<'_>,
        mut progress: Progress,
    ) -> Result<Option<Progress>, Failure> {
        loop {
            let (key, is_early) = (&progress.key, self.began.elapsed() < OPEN_LAG);
            let mut page =
                match Page::list(run.source, key, query(true, false), progress.after).await? {
                    Ok(page) => page,
                    Err(why) => {
                        run.report.missing.push(format!("{}: {why}", key.path()));
                        return Ok(None);
                    }
                };
            if let Some(expected) = page.expected.take() {
                (progress.stored, progress.found) = (expected.tally(), expected.tally());
                progress.expected = Some(expected);
            }
            if !self.settle(run, &mut progress, &page, is_early).await? {
                return Ok(Some(progress));
            }
            self.index(run, &mut progress, &page).await?;
            (progress.after, progress.rounds) = (page.next, 0);
            if page.next.is_none() {
                return progress.judge(run).await.map(|()| None);
            }
        }
    }

    /// Copies the segments of a page. Returns false if the page must be listed again: a segment that fails may have been deleted
    /// or, if it was open, replaced by a longer one.
    async fn settle(
        &mut self,
        run: &mut Run<'_>,
        progress: &mut Progress,
        page: &Page,
        is_early: bool,
    ) -> Result<bool, Failure> {
        progress.rounds += 1;
        let (key, round) = (&progress.key, progress.rounds);
        let lacks_open = page.is_recorded && (is_early || page.open.is_none());
        let may_be_recorded =
            page.is_live_elsewhere && !page.is_recorded && !page.silent.is_empty();
        // With a silent origin, no page of a long recording is known to be complete. The tally tells at the end.
        let is_long = progress.after.or(page.next).is_some();
        let is_tallied = is_long && !page.silent.is_empty() && progress.expected.is_some();
        let is_last = round >= ROUNDS;
        if (lacks_open || !page.is_complete && !is_tallied) && !is_last
            || may_be_recorded && round < ATTEMPTS
        {
            return Ok(false);
        }
        // The open segment can be read only for a moment.
        let mut is_settled = true;
        for segments in [page.open.as_slice(), &page.stored] {
            is_settled &= self
                .copy(run, key, segments, &mut progress.failures)
                .await?;
        }
        if !is_settled && !is_last {
            return Ok(false);
        }
        run.note_silent(&page.silent);
        progress.has_silent_store |= !page.is_complete;
        if lacks_open {
            let what = "its origin shows no open segment, so the last seconds may be missing";
            run.report.warn(format!("{}: {what}", key.path()));
        }
        Ok(true)
    }

    /// Lists the copied segments of a page in the index, and the others as missing.
    async fn index(
        &mut self,
        run: &mut Run<'_>,
        progress: &mut Progress,
        page: &Page,
    ) -> Result<(), Failure> {
        let (key, mut rest) = (progress.key.clone(), Some(page.walls()));
        while let Some(window) = self.extents.next_window(&key, &mut rest).await? {
            let stored = window.cut(&page.stored);
            let is_stored = |segment: &Segment| stored.binary_search(segment).is_ok();
            let lost = window
                .extents
                .keys()
                .filter(|it| !is_stored(it) && page.lacks(it));
            let mut segments: Vec<Segment> = lost.chain(stored).copied().collect();
            segments.sort();
            for segment in segments {
                let is_expected = |it: &Expected| it.has(&segment, progress.stored.is_empty());
                if is_stored(&segment) {
                    progress.stored.add(&segment);
                } else if !progress.expected.as_ref().is_some_and(is_expected) {
                    continue;
                }
                progress.found.add(&segment);
                progress
                    .list(run, segment, window.extents.get(&segment).copied())
                    .await?;
            }
        }
        if let Some(segment) = page.open.filter(|it| !page.stored.contains(it)) {
            let mut walls = Some(segment.wall_ms..=segment.wall_ms);
            let window = self.extents.next_window(&key, &mut walls).await?;
            let extent = window.and_then(|it| it.extents.get(&segment).copied());
            progress.list(run, segment, extent).await?;
        }
        progress.failures.clear();
        Ok(())
    }

    /// Copies segments, which are in order, unless an archive has them or they have failed too often. Returns false if an attempt
    /// has failed.
    async fn copy(
        &mut self,
        run: &mut Run<'_>,
        key: &StreamKey,
        segments: &[Segment],
        failures: &mut HashMap<Segment, (usize, String)>,
    ) -> Result<bool, Failure> {
        let ends = segments.first().zip(segments.last());
        let (mut rest, mut is_settled) =
            (ends.map(|(first, last)| first.wall_ms..=last.wall_ms), true);
        while let Some(window) = self.extents.next_window(key, &mut rest).await? {
            let mut copied = BTreeMap::new();
            for segment in window.cut(segments) {
                let attempts = failures.get(segment).map_or(0, |(attempts, _)| *attempts);
                if attempts == ATTEMPTS || window.extents.contains_key(segment) {
                    continue;
                }
                match self.copy_one(run, key, *segment).await? {
                    Ok(extent) => copied.extend([(*segment, extent)]),
                    Err(why) => {
                        failures.insert(*segment, (attempts + 1, why));
                        is_settled = false;
                    }
                }
            }
            self.extents.add(key, &copied);
        }
        Ok(is_settled)
    }

    /// The inner error says why the segment cannot be read.
    async fn copy_one(
        &mut self,
        run: &mut Run<'_>,
        key: &StreamKey,
        segment: Segment,
    ) -> Result<Result<Extent, String>, Failure> {
        match run.source.segment(key, &segment).await {
            Ok(file) => {
                self.unavailable = 0;
                let name = Name::Segment(key.clone(), segment);
                run.output.append(&name, &file).await.map(Ok)
            }
            Err(Error::Fatal(failure)) => Err(failure),
            Err(Error::Status(404, _)) => Ok(Err("no origin has an undamaged copy".to_owned())),
            Err(Error::Status(status, why)) => {
                self.unavailable += usize::from(status == 503);
                match self.unavailable == UNAVAILABLE_MAX || [401, 403].contains(&status) {
                    true => Err(Failure::Unhealthy(format!(
                        "segments cannot be read: {why}"
                    ))),
                    false => Ok(Err(why)),
                }
            }
        }
    }
}

impl Progress {
    fn new(key: StreamKey) -> Self {
        Self {
            key,
            after: None,
            rounds: 0,
            failures: HashMap::new(),
            expected: None,
            stored: Tally::default(),
            found: Tally::default(),
            has_segments: false,
            has_silent_store: false,
        }
    }

    /// Lists a segment in the index, or as missing if no archive has it.
    async fn list(
        &mut self,
        run: &mut Run<'_>,
        segment: Segment,
        extent: Option<Extent>,
    ) -> Result<(), Failure> {
        let Some(extent) = extent else {
            let (_, why) = self.failures.remove(&segment).unwrap_or_default();
            run.report
                .missing
                .push(format!("{}: {why}", describe(&self.key, &segment)));
            return Ok(());
        };
        run.report.recordings += u64::from(!std::mem::replace(&mut self.has_segments, true));
        run.report.segments += 1;
        run.report.reused += u64::from(extent.archive != run.output.id());
        let name = Name::Segment(self.key.clone(), segment);
        run.output.list(&Item { name, extent }).await
    }

    /// Reports what the catalog knows and the listing lacks.
    async fn judge(self, run: &mut Run<'_>) -> Result<(), Failure> {
        let path = self.key.path();
        let Some(mut expected) = self.expected else {
            if self.has_silent_store {
                run.report.missing.push(format!("{path}: {SILENT_STORE}"));
            }
            return Ok(());
        };
        // Segments may have been deleted or have expired during the listing.
        if expected.missing_in(&self.stored).is_some()
            && let Ok(Ok(page)) = Page::list(run.source, &self.key, query(true, true), None).await
            && let Some(later) = page.expected
        {
            expected.catch_up(later);
        }
        let why = match self.has_silent_store {
            true => SILENT_STORE,
            false => "the catalog knows this media, but no store has it",
        };
        if let Some(missing) = expected.missing_in(&self.found) {
            run.report.missing.push(format!("{path}: {missing}: {why}"));
        } else if let Some(missing) = expected.missing_in(&self.stored) {
            run.report
                .only_in_base
                .push(format!("{path}: {missing}: {why}"));
        }
        Ok(())
    }
}

const fn query(open: bool, compare: bool) -> StoredSegmentsQuery {
    StoredSegmentsQuery { open, compare }
}

/// The streams that may have a recording, and the origins that have not named theirs.
async fn streams(run: &Run<'_>) -> Result<(Vec<StreamKey>, Vec<String>), Failure> {
    let all = run.source.streams().await?;
    let key = |path: &String| StreamKey::at_path(VhostName::default_vhost(), path);
    let keys: Result<_, _> = all.items.iter().map(key).collect();
    Ok((keys.map_err(|_| malformed())?, all.silent))
}
