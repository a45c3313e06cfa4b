//! What the repair has found and cannot mend, as problems for the operator.

use std::collections::BTreeMap;
use std::time::{Duration, Instant, UNIX_EPOCH};

use model::StreamKey;
use problems::recording::CopiesWatch;
use problems::{Code, Inspection, Subject};
use recording::Segment;
use recording::manifest::{Condition, Held};
use recording::presence::{Expired, Missing};
use recording::repair::Schedule;
use recording::repair::pass::Place;
use tracing::warn;

/// How long a loss is a problem that no later look at the folder can confirm.
const REMEMBERED_FOR: Duration = Duration::from_secs(3_600);

/// Recordings that get a problem of each kind. A dying disk may concern all of them.
pub(super) const SHOWN_MAX: usize = 50;

/// Time ranges that a problem names.
const RANGES_MAX: usize = 4;

/// What the repair has found and cannot mend, apart from what the [`Schedule`] keeps.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) copies: CopiesWatch,
    pub(super) damaged_objects: BTreeMap<StreamKey, (Instant, Vec<Segment>)>,
    vanished: BTreeMap<StreamKey, (Instant, Loss)>,
    /// The media that is in no store, while this origin leads.
    pub(super) missing: Vec<(StreamKey, Missing)>,
    /// What retention has removed here, and the Raft log does not know yet.
    pub(super) unwritten_expiries: BTreeMap<StreamKey, Expired>,
    /// A part of the folder that cannot be read, and why.
    pub(super) unreadable: Option<String>,
    pub(super) shares_folder: bool,
    /// The markers of other logs in the bucket.
    pub(super) other_markers: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Loss {
    segments: u64,
    /// The time ranges, and the name of the first file.
    text: String,
}

impl Loss {
    /// `segments` are in order. `None` if there is none.
    fn of(segments: &[Segment]) -> Option<Self> {
        // The limit is the last second of the year 9999.
        let time = |ms: u64| {
            humantime::format_rfc3339_seconds(
                UNIX_EPOCH + Duration::from_secs((ms / 1_000).min(253_402_300_799)),
            )
        };
        let runs = segments.chunk_by(|one, next| one.epoch == next.epoch && one.next >= next.first);
        let mut ranges: Vec<String> = runs
            .take(RANGES_MAX + 1)
            .map(|run| {
                let (first, last) = (run[0], run[run.len() - 1]);
                let ended_ms = last
                    .wall_ms
                    .saturating_add(last.duration_ms)
                    .saturating_add(999);
                format!(
                    "{} to {} in session {}",
                    time(first.wall_ms),
                    time(ended_ms),
                    first.epoch.0
                )
            })
            .collect();
        if let Some(last) = ranges.get_mut(RANGES_MAX) {
            "and more".clone_into(last);
        }
        Some(Self {
            text: format!(
                "{}. The first file is {}",
                ranges.join(", "),
                segments.first()?
            ),
            segments: segments.len() as u64,
        })
    }
}

impl Findings {
    /// The repair forgets a lost segment that has vanished, so only this remembers it.
    pub(super) fn note_vanished(&mut self, key: &StreamKey, lost: &[Held]) {
        let vanished = lost.iter().filter(|it| it.condition == Condition::Vanished);
        if let Some(loss) = Loss::of(&vanished.map(|it| it.segment).collect::<Vec<_>>()) {
            warn!(stream = %key, segments = loss.segments, when = loss.text, "recording segments have vanished");
            self.vanished.insert(key.clone(), (Instant::now(), loss));
        }
    }

    pub(super) fn inspect(
        &mut self,
        schedule: &Schedule,
        folder: &str,
        inspection: &mut Inspection,
    ) {
        self.vanished
            .retain(|_, it| it.0.elapsed() < REMEMBERED_FOR);
        self.damaged_objects
            .retain(|_, it| it.0.elapsed() < REMEMBERED_FOR);
        let mut find = |code, key: &StreamKey, cause: String| {
            inspection.find(code, Subject::recording(&key.path()), &cause);
        };
        let objects = self.damaged_objects.iter();
        let objects =
            objects.filter_map(|(key, it)| Some((key, Loss::of(&it.1)?, "the object store")));
        let files = schedule.damaged().iter();
        let files = files.filter_map(|(key, segments)| Some((key, Loss::of(segments)?, folder)));
        for (key, Loss { segments, text }, place) in files.chain(objects).take(SHOWN_MAX) {
            let cause = format!(
                "{segments} of its segments in {place} are damaged, and there is no good copy: {text}."
            );
            find(Code::RecordingDamaged, key, cause);
        }
        for (key, (_, Loss { segments, text })) in self.vanished.iter().take(SHOWN_MAX) {
            let cause = format!(
                "{segments} of its segments have vanished from {folder}, and there is no copy: {text}."
            );
            find(Code::SegmentsVanished, key, cause);
        }
        for ((key, place), left) in schedule.left_alone().iter().take(SHOWN_MAX) {
            let place = if *place == Place::Folder {
                folder
            } else {
                "the object store"
            };
            let cause = format!(
                "{} segments in {place} are not played, because a deletion, a publish or an import has taken their place. They are not \
                 removed, because they may belong to another server.",
                left.segments
            );
            find(Code::SegmentsLeftAlone, key, cause);
        }
        for (key, missing) in &self.missing {
            let cause = format!("The catalog knows {missing} that no store has.");
            let subject = Subject::recording(&key.path());
            inspection
                .find(Code::RecordingMissing, subject, &cause)
                .is_cluster_wide = true;
        }
        if let Some(why) = &self.unreadable {
            let cause = format!("A part of {folder} cannot be read, and is left out: {why}.");
            inspection.find_here(Code::RepairFailed, "record.folder", &cause);
        }
        if self.shares_folder {
            let cause = format!("An origin of another cluster uses {folder}, too.");
            inspection.find_here(Code::StoreShared, "record.folder", &cause);
        }
        if !self.other_markers.is_empty() {
            let cause = format!(
                "Another cluster has used the object store, so its segments are never removed. Its marker is the object {}.",
                self.other_markers.join(", ")
            );
            inspection.find_here(Code::StoreShared, "record.store", &cause);
        }
    }
}
