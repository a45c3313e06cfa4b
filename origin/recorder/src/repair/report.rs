//! Tells other origins and the operator how the recordings of this origin are.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, UNIX_EPOCH};

use fabric::v1::{Copies, StoreHealth};
use model::StreamKey;
use problems::recording::CopiesWatch;
use problems::{Code, Inspection, Subject};
use recording::Piece;
use recording::manifest::{Condition, Held};
use recording::repair::{Report, unsettled};
use tracing::warn;

use super::Repair;
use super::stream::Work;
use crate::stores::Peer;

/// How long a loss is a problem that no later look at the folder can confirm.
const REMEMBERED_FOR: Duration = Duration::from_secs(3_600);

/// Recordings that get a problem of each kind. A dying disk may concern all of them.
const SHOWN_MAX: usize = 50;

/// Time ranges that a problem names.
const RANGES_MAX: usize = 4;

/// What the repair has found and cannot mend.
#[derive(Default)]
pub(super) struct Findings {
    copies: CopiesWatch,
    /// Files in the folder without a good copy.
    damaged: BTreeMap<StreamKey, Loss>,
    damaged_objects: BTreeMap<StreamKey, (Instant, Vec<Piece>)>,
    vanished: BTreeMap<StreamKey, (Instant, Loss)>,
    left: BTreeMap<(StreamKey, Place), LeftAlone>,
    /// A part of the folder that cannot be read, and why.
    pub(super) unreadable: Option<String>,
    pub(super) shares_folder: bool,
    /// The markers of other logs in the bucket.
    pub(super) other_markers: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Folder,
    Bucket,
}

/// Files that are neither played nor removed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LeftAlone {
    pub(super) segments: usize,
    /// Of everything that the verdicts depend on; 0 if they must be made again.
    pub(super) hash: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Loss {
    segments: u64,
    /// The time ranges, and the name of the first file.
    text: String,
}

impl Loss {
    /// `pieces` are in order. `None` if there is none.
    fn of(pieces: &[Piece]) -> Option<Self> {
        // The limit is the last second of the year 9999.
        let time = |ms: u64| {
            humantime::format_rfc3339_seconds(
                UNIX_EPOCH + Duration::from_secs((ms / 1_000).min(253_402_300_799)),
            )
        };
        let runs = pieces.chunk_by(|one, next| one.epoch == next.epoch && one.next >= next.first);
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
                pieces.first()?
            ),
            segments: pieces.len() as u64,
        })
    }
}

impl Findings {
    /// `lost` is everything that is lost of this stream in the folder now.
    pub(super) fn note_lost(&mut self, key: &StreamKey, lost: &[Held]) {
        let with = |condition| {
            let lost = lost.iter().filter(|it| it.condition == condition);
            Loss::of(&lost.map(|it| it.piece).collect::<Vec<_>>())
        };
        match with(Condition::Damaged) {
            Some(loss) => self.damaged.insert(key.clone(), loss),
            None => self.damaged.remove(key),
        };
        if let Some(loss) = with(Condition::Vanished) {
            warn!(stream = %key, segments = loss.segments, when = loss.text, "recording segments have vanished");
            self.vanished.insert(key.clone(), (Instant::now(), loss));
        }
    }

    pub(super) fn note_left(&mut self, key: &StreamKey, place: Place, left: LeftAlone) {
        match left.segments {
            0 => self.left.remove(&(key.clone(), place)),
            _ => self.left.insert((key.clone(), place), left),
        };
    }

    pub(super) fn left(&self, key: &StreamKey, place: Place) -> LeftAlone {
        self.left
            .get(&(key.clone(), place))
            .copied()
            .unwrap_or_default()
    }

    /// The recordings whose findings last until they are looked at again.
    pub(super) fn streams(&self) -> impl Iterator<Item = &StreamKey> {
        self.damaged.keys().chain(self.left.keys().map(|it| &it.0))
    }

    pub(super) fn is_about(&self, key: &StreamKey) -> bool {
        self.damaged.contains_key(key) || self.left(key, Place::Folder).segments > 0
    }

    fn inspect(&mut self, folder: &str, inspection: &mut Inspection) {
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
        let files = self
            .damaged
            .iter()
            .map(|(key, loss)| (key, loss.clone(), folder));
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
        for ((key, place), left) in self.left.iter().take(SHOWN_MAX) {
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

impl Repair {
    /// A segment in the object store has failed its verification.
    pub(crate) fn note_damaged_object(&self, key: &StreamKey, piece: Piece) {
        let objects = &mut self.0.state.lock().findings.damaged_objects;
        if objects.len() < SHOWN_MAX || objects.contains_key(key) {
            let (seen, pieces) = objects
                .entry(key.clone())
                .or_insert_with(|| (Instant::now(), Vec::new()));
            *seen = Instant::now();
            if let Err(index) = pieces.binary_search(&piece) {
                pieces.insert(index, piece);
            }
        }
    }

    /// Reports copies that are missing and are not being made, and what the repair cannot mend.
    pub fn inspect(&self, inspection: &mut Inspection) {
        let has_missing = !self.0.state.lock().missing.is_empty();
        let peers = has_missing.then(|| self.0.setup.stores.peers()).flatten();
        let is_origin_away = peers.iter().flatten().any(|it| it.health.is_none());
        let state = &mut *self.0.state.lock();
        let (missing, recordings) = (state.missing.values().sum(), state.missing.len());
        state
            .findings
            .copies
            .inspect(missing, recordings, is_origin_away, inspection);
        state.findings.inspect(
            &self.0.setup.folder.path().display().to_string(),
            inspection,
        );
    }

    /// How the store of this origin is. With an `audit` other than 0, only a sweep counts that began after its first use.
    pub fn health(&self, audit: u64) -> StoreHealth {
        let is_audited = audit == 0 || self.is_audited(audit);
        let state = self.0.state.lock();
        let under_way = [&self.0.copying, &self.0.uploading].map(|it| it.load(Ordering::Relaxed));
        let is_counted = state.counting == 0 && state.queued.values().all(|it| *it == Work::Tidy);
        StoreHealth {
            node: self.node(),
            incarnation: self.0.incarnation,
            missing: state.missing.values().chain(&under_way).sum(),
            checked: if is_counted && is_audited {
                state.sweeps.view
            } else {
                0
            },
            evicted_before_ms: self.0.evicted_before_ms.load(Ordering::Relaxed),
            is_unwritable: self.0.is_unwritable.load(Ordering::Relaxed),
            is_failing: state.is_failing,
            unverified: state.unverified.values().sum(),
            lost: state.findings.damaged.values().map(|it| it.segments).sum(),
            now_ms: node::clock::now_ms(),
        }
    }

    fn node(&self) -> u64 {
        self.0.setup.raft.running().map_or(0, |it| it.0.0.get())
    }

    /// The copies in the whole cluster. With `is_fresh` the other origins are asked now. See [`Self::health`] for `audit`.
    pub async fn copies(&self, is_fresh: bool, audit: u64) -> Copies {
        let stores = &self.0.setup.stores;
        let peers = match is_fresh {
            true => stores.audit(audit).await,
            false => stores.peers(),
        };
        let (own, peers) = (self.health(audit), peers.unwrap_or_default());
        let view = self.view(&peers);
        let report = |it: StoreHealth| Report {
            is_current: it.checked == view,
            is_failing: it.is_unwritable || it.is_failing,
            missing: it.missing,
            unverified: it.unverified,
            lost: it.lost,
        };
        let all = peers
            .iter()
            .map(|peer| (peer.name.as_str(), peer.health.map(report)));
        let all: Vec<_> = all
            .chain([(self.0.setup.raft.name(), Some(report(own)))])
            .collect();
        Copies {
            missing: all.iter().filter_map(|it| Some(it.1?.missing)).sum(),
            unsettled: unsettled(&all)
                .map(|why| why.to_string())
                .unwrap_or_default(),
        }
    }

    /// A hash of the members, and of the processes that answer for them. It is the same at all origins that reach each other.
    pub(super) fn view(&self, peers: &[Peer]) -> u64 {
        let members = peers.iter().map(|peer| {
            let incarnation = peer.health.map_or(0, |health| health.incarnation);
            (peer.node.0.get(), incarnation)
        });
        let members = members.chain([(self.node(), self.0.incarnation)]);
        let hashes = members.map(|(node, incarnation)| (node ^ incarnation).wrapping_mul(node | 1));
        hashes.fold(0, u64::wrapping_add).max(1)
    }
}
