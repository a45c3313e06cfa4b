//! The sweep compares all recordings of an origin with the catalog and with the other origins. Then it makes the missing copies.
//!
//! A sweep is due when an origin starts, leaves or returns, for an audit, and from time to time. It only counts copies at first,
//! so that operators learn early how many are missing.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use model::StreamKey;

use super::{Due, Offers, REST_FACTOR, RETRY_AFTER, Schedule, Timer, stream_hash};
use crate::repair::pass::Work;
use crate::repair::{Fault, Members};

/// The shortest pause between two regular reads of the whole folder. People may add or remove files.
const RESCAN_EVERY: Duration = Duration::from_secs(60);

/// Audits that are remembered. Each running `selvage cluster wait` has one.
const AUDITS_MAX: usize = 16;

/// How closely a sweep looks at the folder of this origin. Each includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Depth {
    /// At the streams that this origin has changed.
    Changed,
    /// At all files.
    Rescan,
    /// At the content of some files.
    Audit,
}

/// The steps of a sweep, in their order. The answer is [`Answer::Done`] unless the variant names another one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Learn the name of the Raft log, note its start, and ask the members how they are: [`Answer::Members`].
    Prepare,
    /// Bring the digests of the folder up to date.
    ReadFolder(Depth),
    /// Verify files of any recordings with [`Scope::Sample`](crate::repair::pass::Scope::Sample).
    VerifySample,
    /// Ask the members that answer for their digests: [`Answer::Offers`].
    AskDigests,
    /// Call [`Schedule::select`].
    Select,
    /// Do this work on each recording. Fails if [`Schedule::end`] returns true for one.
    Repair(Vec<StreamKey>, Work),
    /// Note in the folder that all its played segments are claimed.
    MarkClaimed,
    /// Note in the Raft log that the catalog has all recordings of the folder.
    MarkScanned,
    /// Say who the members are, without asking them: [`Answer::Members`].
    ReadMembers,
}

/// The result of a [`Step`].
#[derive(Clone, Debug)]
pub enum Answer {
    /// The step has no other result.
    Done,
    /// The members.
    Members(Members),
    /// The digests of those members.
    Offers(Offers),
}

/// What the operator is told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A sweep has compared the folder. The text is the last error of the folder since the sweep before.
    Compared(Option<String>),
    /// So many copies are missing, and none was missing before.
    CopiesMissing(u64),
    /// No copy is missing any more.
    CopiesRestored,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Idle,
    Prepare,
    ReadFolder,
    VerifySample,
    AskDigests,
    Select,
    Count,
    MarkClaimed,
    MarkScanned,
    ReadMembers,
    Copy,
}

#[derive(Debug)]
pub(super) struct Sweeps {
    pub(super) timer: Timer,
    wanted: Option<Depth>,
    rescan_at: Instant,
    /// The last view of the members that the driver has reported.
    polled_view: u64,
    /// The token of each audit, and the first sweep that counts for it.
    audits: VecDeque<(u64, u64)>,

    /// The number of the present sweep, and its state.
    number: u64,
    phase: Phase,
    depth: Depth,
    /// When the sweep began; later, when the copying began.
    began: Instant,
    pub(super) members: Members,
    /// `None` if digests cannot be used.
    pub(super) offers: Option<Offers>,
    /// The recordings that need a pass, each with the hash to remember if the pass finds nothing to do.
    pub(super) selected: BTreeMap<StreamKey, Option<u64>>,
    missing_before_copying: u64,

    /// The number and the view of the last complete sweep.
    complete: u64,
    pub(super) view: u64,
    /// By the hash of the stream: a hash of the digests and the row with which a pass has found nothing to do.
    pub(super) settled: BTreeMap<u64, u64>,
    folder_error: Option<String>,
    pub(super) is_failing: bool,
    was_missing: bool,
    notices: VecDeque<Notice>,
}

impl Sweeps {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            timer: Timer::at(now),
            wanted: None,
            rescan_at: now,
            polled_view: 0,
            audits: VecDeque::new(),
            number: 0,
            phase: Phase::Idle,
            depth: Depth::Changed,
            began: now,
            members: Members::default(),
            offers: None,
            selected: BTreeMap::new(),
            missing_before_copying: 0,
            complete: 0,
            view: 0,
            settled: BTreeMap::new(),
            folder_error: None,
            is_failing: false,
            was_missing: false,
            notices: VecDeque::new(),
        }
    }

    pub(super) fn want(&mut self, depth: Depth) {
        self.wanted = self.wanted.max(Some(depth));
        self.timer.is_woken = true;
    }

    /// Whether a whole sweep has run since this token was first seen. A new token starts one.
    pub(super) fn is_audited(&mut self, token: u64) -> bool {
        if let Some((_, needed)) = self.audits.iter().find(|it| it.0 == token) {
            return self.complete >= *needed;
        }
        self.audits.truncate(AUDITS_MAX);
        self.audits.push_front((token, self.number + 1));
        self.want(Depth::Audit);
        false
    }

    /// Without a reason to compare the recordings, only the missing copies are tried again.
    fn begin(&mut self, now: Instant) {
        let regular = (self.rescan_at <= now).then_some(Depth::Rescan);
        (self.number, self.began, self.timer.at) = (self.number + 1, now, self.rescan_at);
        (self.phase, self.depth) = match self.wanted.take().max(regular) {
            Some(depth) => (Phase::Prepare, depth),
            None => (Phase::ReadMembers, Depth::Changed),
        };
    }

    /// A faulty folder does not keep the sweep from being complete: the other origins must go on without it.
    fn end_comparison(&mut self, fault: Option<Fault>, now: Instant) -> Phase {
        let error = self.folder_error.take();
        self.is_failing = error.is_some();
        self.notices.push_back(Notice::Compared(error));
        match fault {
            None | Some(Fault::Folder) => Phase::MarkScanned,
            Some(Fault::Cluster) => self.postpone(now),
        }
    }

    fn postpone(&mut self, now: Instant) -> Phase {
        self.wanted = self.wanted.max(Some(self.depth));
        self.timer.at = now + RETRY_AFTER.max(now - self.began);
        Phase::ReadMembers
    }
}

impl Schedule {
    /// Any recording may need work.
    pub fn sweep_soon(&mut self) {
        self.sweeps.want(Depth::Changed);
    }

    /// The members were polled. `view` is [`Members::view`], or 0 while this origin is no member.
    pub fn handle_view(&mut self, view: u64) {
        if std::mem::replace(&mut self.sweeps.polled_view, view) != view {
            self.sweep_soon();
        }
    }

    /// A step of any lane has failed with [`Fault::Folder`] for this origin's folder.
    pub fn handle_folder_error(&mut self, error: String) {
        self.sweeps.folder_error = Some(error);
    }

    /// The next notice. Drain this after [`Self::handle_swept`].
    pub fn poll_notice(&mut self) -> Option<Notice> {
        self.sweeps.notices.pop_front()
    }

    /// The next step of the sweep.
    pub fn poll_sweep(&mut self, now: Instant) -> Due<Step> {
        let sweeps = &mut self.sweeps;
        Due::Now(match sweeps.phase {
            Phase::Idle => {
                if let Due::At(at) = sweeps.timer.poll(now, || ()) {
                    return Due::At(at);
                }
                sweeps.begin(now);
                return self.poll_sweep(now);
            }
            Phase::Prepare => Step::Prepare,
            Phase::ReadFolder => Step::ReadFolder(sweeps.depth),
            Phase::VerifySample => Step::VerifySample,
            Phase::AskDigests => Step::AskDigests,
            Phase::Select => Step::Select,
            Phase::Count => Step::Repair(sweeps.selected.keys().cloned().collect(), Work::Count),
            Phase::MarkClaimed => Step::MarkClaimed,
            Phase::MarkScanned => Step::MarkScanned,
            Phase::ReadMembers => Step::ReadMembers,
            Phase::Copy => Step::Repair(self.missing.keys().cloned().collect(), Work::Copy),
        })
    }

    /// That step has ended.
    pub fn handle_swept(&mut self, result: Result<Answer, Fault>, now: Instant) {
        let (sweeps, fault) = (&mut self.sweeps, result.as_ref().err().copied());
        match result {
            Ok(Answer::Members(members)) => (sweeps.members, sweeps.offers) = (members, None),
            Ok(Answer::Offers(offers)) => sweeps.offers = Some(offers),
            Ok(Answer::Done) | Err(_) => {}
        }
        self.sweeps.phase = match (sweeps.phase, fault) {
            (Phase::Idle, _) => Phase::Idle,
            (Phase::Prepare, None) => Phase::ReadFolder,
            (Phase::ReadFolder, None) if sweeps.depth == Depth::Audit => Phase::VerifySample,
            // Digests of folders say nothing about an object store.
            (Phase::ReadFolder | Phase::VerifySample, None) if self.settings.has_bucket => {
                Phase::Select
            }
            (Phase::ReadFolder | Phase::VerifySample, None) => Phase::AskDigests,
            // If another origin cannot read its folder, each recording gets a pass.
            (Phase::AskDigests, None | Some(Fault::Folder)) => Phase::Select,
            (Phase::Select, None) => Phase::Count,
            (Phase::Count, None) => self.remember_settled(),
            (Phase::MarkScanned, None) => self.complete_sweep(now),
            (Phase::Prepare | Phase::MarkScanned, Some(_)) => sweeps.postpone(now),
            (
                Phase::ReadFolder
                | Phase::VerifySample
                | Phase::AskDigests
                | Phase::Select
                | Phase::Count
                | Phase::MarkClaimed,
                _,
            ) => sweeps.end_comparison(fault, now),
            (Phase::ReadMembers, _) => self.begin_copying(fault.is_none(), now),
            (Phase::Copy, _) => self.end_copying(now),
        };
    }

    fn remember_settled(&mut self) -> Phase {
        for (key, hash) in std::mem::take(&mut self.sweeps.selected) {
            if let Some(hash) = hash.filter(|_| !self.missing.contains_key(&key)) {
                self.sweeps.settled.insert(stream_hash(&key), hash);
            }
        }
        Phase::MarkClaimed
    }

    fn complete_sweep(&mut self, now: Instant) -> Phase {
        let sweeps = &mut self.sweeps;
        // Retention removes only claimed files, so it has waited for the first sweep.
        self.retention.is_woken |= sweeps.view == 0;
        (sweeps.complete, sweeps.view) = (sweeps.number, sweeps.members.view());
        if sweeps.depth > Depth::Changed {
            sweeps.rescan_at = now + RESCAN_EVERY.max(REST_FACTOR * (now - sweeps.began));
            sweeps.timer.at = sweeps.rescan_at;
        }
        Phase::ReadMembers
    }

    /// After a change of the members, the counts are out of date until the next sweep.
    fn begin_copying(&mut self, is_member: bool, now: Instant) -> Phase {
        let sweeps = &mut self.sweeps;
        (sweeps.began, sweeps.missing_before_copying) = (now, self.missing.values().sum());
        let is_current = is_member && sweeps.view == sweeps.members.view();
        match is_current && !self.missing.is_empty() && !sweeps.members.awaits_return() {
            true => Phase::Copy,
            false => self.end_copying(now),
        }
    }

    /// Copying that makes no progress rests like regular work.
    fn end_copying(&mut self, now: Instant) -> Phase {
        let (sweeps, missing) = (&mut self.sweeps, self.missing.values().sum());
        match (
            std::mem::replace(&mut sweeps.was_missing, missing > 0),
            missing,
        ) {
            (false, 1..) => sweeps.notices.push_back(Notice::CopiesMissing(missing)),
            (true, 0) => sweeps.notices.push_back(Notice::CopiesRestored),
            (true, 1..) | (false, 0) => {}
        }
        if missing > 0 {
            let factor = if missing < sweeps.missing_before_copying {
                0
            } else {
                REST_FACTOR
            };
            let again = now + RETRY_AFTER.max(factor * (now - sweeps.began));
            sweeps.timer.at = sweeps.timer.at.min(again);
        }
        Phase::Idle
    }
}
