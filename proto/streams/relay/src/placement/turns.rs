//! The sources of a stream take turns: the best one that makes progress is on air.
//!
//! Only the claim of the name decides who publishes, so a turn passes by a release and a claim. Sources at different edges
//! learn of each other by [`Mark`]s: claims of hidden names, which the others follow. The log therefore needs no new kind of
//! entry, and the marks of a lost edge end with its other claims.
//!
//! ```text
//!               the name is free, and no better source is ready
//!   waiting ───────────────────────────────────────────────────▶ claiming ───▶ holding
//!      ▲                                                                          │ stalled, and a source waits;
//!      └─────────────── the log has the release ─────────────── yielding ◀────────┘ or a better one is steady
//! ```
//!
//! A holder publishes until the log has its release, so without a majority it stays on air. A healthy publisher without a
//! priority follows nothing and marks nothing.
//!
//! The sources of an edge that [leaves](Placement::leave) mark and claim nothing, and yield to any encoder that is ready.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use ledger::effect::StreamState;
use ledger::replica::ClaimOutcome;
use model::{Epoch, StreamKey, VhostName};

use super::{Action, Placement, ToLog};
use crate::limits::VACANCY_WAIT;
use crate::link::Reason;
use crate::publication::{Health, Priority, PublicationId};
use crate::telemetry::Traces;

/// The virtual hosts of marks begin with this. No client can name them.
const VHOST: &str = "selvage-sources-";
/// The claims of marks have numbers from here on, which the shell does not give to publishes.
const FIRST_MARK: u64 = 1 << 62;
/// With one token, the sources that set the same mark wait in line for it, and none is refused.
const TOKEN: Bytes = Bytes::from_static(b"mark");
/// The pause after a refused claim. The log also refuses a free name if it is full.
const CLAIM_AGAIN: Duration = Duration::from_millis(250);

/// What a source tells the other sources of its stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mark {
    /// A source of any priority is [`Health::Ready`].
    Waiting,
    /// An encoder of this priority is [`Health::Ready`].
    Ready(Priority),
    /// An encoder of this priority is [`Health::Steady`].
    Steady(Priority),
    /// A backup or the fallback has the name, so a publisher without a priority stands by instead of being refused.
    StandIn,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The client has no answer yet. The state of the name decides whether it claims or waits.
    Asking,
    /// The claim of a publisher without a priority was refused. [`Mark::StandIn`] decides whether it waits.
    Refused,
    /// It is on standby, and has no claim.
    Waiting,
    Claiming,
    /// It is on standby with the holder's token, and the log passes the name to it.
    Queued,
    Holding,
    /// It has released the name that it holds under this epoch.
    Yielding(Epoch),
}

/// The part of one publication in the turns of its stream.
#[derive(Debug)]
pub(super) struct Turn {
    pub(super) priority: Priority,
    pub(super) token: Bytes,
    /// Whether its stream can have other sources.
    takes_turns: bool,
    /// Whether it waits when another source has the name: it has named a priority, or has waited before.
    may_wait: bool,
    /// Its edge is about to disconnect it.
    is_leaving: bool,
    stage: Stage,
    health: Health,
    /// The marks that it has set, with the numbers of their claims.
    marks: BTreeMap<Mark, PublicationId>,
    follows: BTreeSet<StreamKey>,
    /// Marks whose sources have not taken a free name, with the epochs of those marks.
    abandoned: BTreeMap<Mark, Epoch>,
    /// Until when it leaves the free name to a better source.
    defers_until: Option<Instant>,
    claim_again_at: Option<Instant>,
}

/// What all turns of an edge share.
#[derive(Debug)]
pub(super) struct Turns {
    followed: BTreeMap<StreamKey, Followed>,
    /// The publication of each mark, by the number of the mark's claim.
    marks: BTreeMap<PublicationId, PublicationId>,
    last_mark: u64,
}

#[derive(Debug)]
struct Followed {
    by: BTreeSet<PublicationId>,
    state: Option<StreamState>,
}

impl Mark {
    fn key(self, stream: &StreamKey) -> Option<StreamKey> {
        let vhost = match self {
            Self::Waiting => format!("{VHOST}waiting"),
            Self::Ready(priority) => format!("{VHOST}ready-{}", priority.get()),
            Self::Steady(priority) => format!("{VHOST}steady-{}", priority.get()),
            Self::StandIn => format!("{VHOST}stand-in"),
        };
        let mut key = stream.clone();
        key.at.vhost = VhostName::new(&vhost).ok()?;
        Some(key)
    }
}

impl Turn {
    pub(super) fn new(priority: Option<Priority>, token: Bytes, takes_turns: bool) -> Self {
        Self {
            priority: priority.unwrap_or(Priority::MAIN),
            token,
            takes_turns,
            may_wait: priority.is_some(),
            is_leaving: false,
            stage: if priority.is_some() {
                Stage::Asking
            } else {
                Stage::Claiming
            },
            health: Health::default(),
            marks: BTreeMap::new(),
            follows: BTreeSet::new(),
            abandoned: BTreeMap::new(),
            defers_until: None,
            claim_again_at: None,
        }
    }

    /// Whether the log has a claim of the name for it. Otherwise messages about one are out of date.
    pub(super) const fn has_claim(&self) -> bool {
        matches!(self.stage, Stage::Claiming | Stage::Queued | Stage::Holding)
    }

    pub(super) const fn handle_granted(&mut self) {
        self.stage = Stage::Holding;
    }

    fn wanted_marks(&self) -> Vec<Mark> {
        let (priority, health) = (self.priority, self.health);
        let is_waiting = matches!(self.stage, Stage::Waiting | Stage::Queued);
        // Until the log has granted the claim, worse sources would take the name for free, and claim it, too.
        let is_encoder =
            (is_waiting || self.stage == Stage::Claiming) && priority != Priority::FALLBACK;
        // The mark of the priority comes first: a holder yields as soon as it sees one of the others.
        let all = [
            (Mark::Ready(priority), is_encoder && health >= Health::Ready),
            (
                Mark::Steady(priority),
                is_encoder && health == Health::Steady,
            ),
            (Mark::Waiting, is_waiting && health >= Health::Ready),
            (
                Mark::StandIn,
                !is_waiting && self.stage != Stage::Asking && priority != Priority::MAIN,
            ),
        ];
        all.into_iter()
            .filter_map(|(mark, is_set)| {
                (is_set && self.takes_turns && !self.is_leaving).then_some(mark)
            })
            .collect()
    }

    fn followed_marks(&self) -> Vec<Mark> {
        let mut all: Vec<_> = self
            .priority
            .better()
            .flat_map(|it| [Mark::Ready(it), Mark::Steady(it)])
            .collect();
        all.extend((self.stage == Stage::Refused).then_some(Mark::StandIn));
        if self.is_leaving {
            all.extend(Priority::FALLBACK.better().map(Mark::Ready));
        }
        let may_yield = self.may_wait || self.health == Health::Stalled;
        all.extend((may_yield && self.takes_turns).then_some(Mark::Waiting));
        all
    }

    fn deadline(&self) -> Option<Instant> {
        self.defers_until.max(self.claim_again_at)
    }
}

impl Turns {
    pub(super) const fn new() -> Self {
        Self {
            followed: BTreeMap::new(),
            marks: BTreeMap::new(),
            last_mark: FIRST_MARK,
        }
    }

    pub(super) fn follows(&self, key: &StreamKey) -> bool {
        self.followed.contains_key(key)
    }

    pub(super) fn state(&self, key: &StreamKey) -> Option<&StreamState> {
        self.followed.get(key)?.state.as_ref()
    }

    pub(super) fn has_mark(&self, claim: PublicationId) -> bool {
        self.marks.contains_key(&claim)
    }
}

impl<T: Traces> Placement<T> {
    /// The edge is about to disconnect its publishers. Each gives its stream to an encoder that is ready at another edge.
    pub fn leave(&mut self, now: Instant) {
        let all = self
            .publications
            .iter_mut()
            .filter(|(_, it)| it.turn.takes_turns);
        let all = Vec::from_iter(all.map(|(publication, entry)| {
            entry.turn.is_leaving = true;
            *publication
        }));
        // The marks of this edge go first, so that no holder yields to one of them.
        all.iter().for_each(|it| self.update_marks(*it));
        all.into_iter().for_each(|it| self.take_turn(it, now));
    }

    /// After [`Self::leave`]: whether a stream may still pass to another edge.
    #[must_use]
    pub fn is_handing_over(&self) -> bool {
        self.publications.iter().any(|(id, entry)| {
            let is_due = match entry.turn.stage {
                Stage::Holding | Stage::Yielding(_) => true,
                Stage::Waiting => self.is_free(*id) != Some(false),
                Stage::Asking | Stage::Refused | Stage::Claiming | Stage::Queued => false,
            };
            entry.turn.is_leaving && is_due && self.has_successor(*id) != Some(false)
        })
    }

    // ----- events

    pub(super) fn begin_turn(&mut self, publication: PublicationId) {
        if self
            .turn(publication)
            .is_some_and(|turn| turn.stage == Stage::Claiming)
        {
            return self.claim_name(publication);
        }
        self.update_follows(publication);
        self.answer(publication);
    }

    pub(super) fn handle_health(
        &mut self,
        publication: PublicationId,
        health: Health,
        now: Instant,
    ) {
        if let Some(turn) = self.turn(publication) {
            turn.health = health;
        }
        self.take_turn(publication, now);
    }

    pub(super) fn handle_turn_state(&mut self, key: &StreamKey, state: StreamState, now: Instant) {
        let Some(followed) = self.turns.followed.get_mut(key) else {
            return;
        };
        followed.state = Some(state);
        for publication in followed.by.clone() {
            self.take_turn(publication, now);
        }
    }

    /// Sets a mark again that the log has ended, if `claim` is the claim of a mark.
    pub(super) fn handle_mark(
        &mut self,
        claim: PublicationId,
        outcome: &ClaimOutcome,
        now: Instant,
    ) {
        if matches!(outcome, ClaimOutcome::Ended { .. })
            && let Some(publication) = self.turns.marks.remove(&claim)
            && let Some(turn) = self.turn(publication)
        {
            turn.marks.retain(|_, it| *it != claim);
            self.take_turn(publication, now);
        }
    }

    /// The log has put the claim in line, because the holder has the same token. That line ignores priorities, so a source that
    /// takes turns leaves it.
    pub(super) fn handle_queued(&mut self, publication: PublicationId) {
        match self.turn(publication) {
            Some(turn) if turn.may_wait => {
                self.actions
                    .push_back(Action::ToLog(ToLog::Release(publication)));
                self.wait_for_turn(publication);
            }
            Some(turn) => {
                turn.stage = Stage::Queued;
                self.stand_by(publication);
            }
            None => {}
        }
    }

    /// The log has refused or ended the claim of the name.
    pub(super) fn lose_claim(&mut self, publication: PublicationId, reason: Reason, now: Instant) {
        match self.turn(publication) {
            Some(turn) if turn.may_wait => {
                turn.claim_again_at = Some(now + CLAIM_AGAIN);
                self.wait_for_turn(publication);
            }
            Some(turn) if turn.takes_turns && reason == Reason::InUse => {
                turn.stage = Stage::Refused;
            }
            Some(_) | None => self.forget(publication, reason),
        }
    }

    /// Puts a source that has released the name on standby. Returns false for any other source.
    pub(super) fn finish_yielding(&mut self, publication: PublicationId) -> bool {
        let is_yielding = self
            .turn(publication)
            .is_some_and(|turn| matches!(turn.stage, Stage::Yielding(_)));
        if is_yielding {
            self.wait_for_turn(publication);
        }
        is_yielding
    }

    /// The publication is over.
    pub(super) fn end_turn(&mut self, publication: PublicationId, turn: Turn) {
        turn.marks
            .into_values()
            .for_each(|claim| self.clear_mark(claim));
        turn.follows
            .into_iter()
            .for_each(|key| self.unfollow(key, publication));
    }

    pub(super) fn turn_deadlines(&self) -> impl Iterator<Item = Instant> {
        self.publications
            .values()
            .filter_map(|entry| entry.turn.deadline())
    }

    pub(super) fn expire_turns(&mut self, now: Instant) {
        let is_due = |turn: &Turn| turn.deadline().is_some_and(|at| at <= now);
        let due = self
            .publications
            .iter()
            .filter(|(_, entry)| is_due(&entry.turn));
        for publication in due.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.take_turn(publication, now);
        }
    }

    // ----- decisions

    /// Does what the state of a source and the marks of the others call for.
    pub(super) fn take_turn(&mut self, publication: PublicationId, now: Instant) {
        self.update_follows(publication);
        let Some(entry) = self.publications.get(&publication) else {
            return;
        };
        match entry.turn.stage {
            Stage::Asking => self.answer(publication),
            Stage::Refused => match self.is_marked(publication, Mark::StandIn) {
                Some(true) => self.wait_for_turn(publication),
                Some(false) => self.forget(publication, Reason::InUse),
                None => {}
            },
            Stage::Holding => self.consider_yielding(publication),
            Stage::Yielding(epoch) => {
                let is_released =
                    |it: &StreamState| it.epoch > epoch || it.epoch == epoch && it.holder.is_none();
                if self.turns.state(&entry.key).is_some_and(is_released) {
                    self.wait_for_turn(publication);
                }
            }
            Stage::Waiting | Stage::Claiming | Stage::Queued => {}
        }
        self.consider_claiming(publication, now);
        self.update_marks(publication);
    }

    /// Decides how a new source with a priority begins, once the log has reported enough.
    fn answer(&mut self, publication: PublicationId) {
        match self
            .is_free(publication)
            .zip(self.has_better(publication, Mark::Ready))
        {
            Some((true, false)) => self.claim_turn(publication),
            Some(_) => self.wait_for_turn(publication),
            None => {}
        }
    }

    fn consider_claiming(&mut self, publication: PublicationId, now: Instant) {
        let is_free = self.is_free(publication) == Some(true);
        let is_best = self.has_better(publication, Mark::Ready) == Some(false);
        let Some(turn) = self.turn(publication) else {
            return;
        };
        turn.claim_again_at.take_if(|at| *at <= now);
        if turn.stage != Stage::Waiting
            || turn.is_leaving
            || turn.health < Health::Ready
            || !is_free
        {
            turn.defers_until = None;
            return;
        }
        turn.defers_until = (!is_best).then(|| turn.defers_until.unwrap_or(now + VACANCY_WAIT));
        if let Some(at) = turn.deadline().filter(|at| now < *at) {
            return self.wake_by(at);
        }
        if turn.defers_until.take().is_some() {
            self.abandon_marks(publication);
        }
        self.claim_turn(publication);
    }

    fn consider_yielding(&mut self, publication: PublicationId) {
        let is_wanted = self.is_marked(publication, Mark::Waiting) == Some(true);
        let is_outranked = self.has_better(publication, Mark::Steady) == Some(true);
        let has_successor = self.has_successor(publication) == Some(true);
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        let gives_way =
            entry.turn.health == Health::Stalled || entry.turn.priority == Priority::FALLBACK;
        if let Some(epoch) = entry
            .held()
            .filter(|_| is_outranked || has_successor || gives_way && is_wanted)
        {
            (entry.turn.stage, entry.turn.may_wait) = (Stage::Yielding(epoch), true);
            self.actions
                .push_back(Action::ToLog(ToLog::Release(publication)));
            self.update_follows(publication);
        }
    }

    /// The marks change before the claim, so that a new holder does not yield to its own [`Mark::Waiting`].
    fn claim_turn(&mut self, publication: PublicationId) {
        if let Some(turn) = self.turn(publication) {
            turn.stage = Stage::Claiming;
        }
        self.update_marks(publication);
        self.claim_name(publication);
    }

    pub(super) fn wait_for_turn(&mut self, publication: PublicationId) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        (entry.turn.stage, entry.turn.may_wait) = (Stage::Waiting, true);
        if !entry.is_standing_by() {
            self.stand_by(publication);
        }
        self.update_follows(publication);
        self.update_marks(publication);
    }

    /// Ignores the marks of other sources until they are set again. Otherwise this source would yield to a lost edge.
    fn abandon_marks(&mut self, publication: PublicationId) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        for mark in entry.turn.followed_marks() {
            if let Some(state) = mark.key(&entry.key).and_then(|key| self.turns.state(&key)) {
                entry.turn.abandoned.insert(mark, state.epoch);
            }
        }
    }

    // ----- what the log has reported; `None` until it has

    fn is_free(&self, publication: PublicationId) -> Option<bool> {
        let state = self
            .turns
            .state(&self.publications.get(&publication)?.key)?;
        Some(state.holder.is_none())
    }

    fn is_marked(&self, publication: PublicationId, mark: Mark) -> Option<bool> {
        let entry = self.publications.get(&publication)?;
        let state = self.turns.state(&mark.key(&entry.key)?)?;
        Some(state.holder.is_some() && entry.turn.abandoned.get(&mark) != Some(&state.epoch))
    }

    fn has_better(&self, publication: PublicationId, mark: fn(Priority) -> Mark) -> Option<bool> {
        let mut better = self.publications.get(&publication)?.turn.priority.better();
        better.try_fold(false, |any, it| {
            Some(any | self.is_marked(publication, mark(it))?)
        })
    }

    /// Whether an encoder is ready to replace a source that is leaving.
    fn has_successor(&self, publication: PublicationId) -> Option<bool> {
        if !self.publications.get(&publication)?.turn.is_leaving {
            return Some(false);
        }
        Priority::FALLBACK.better().try_fold(false, |any, it| {
            Some(any | self.is_marked(publication, Mark::Ready(it))?)
        })
    }

    // ----- messages to the log

    fn update_marks(&mut self, publication: PublicationId) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        let wanted = entry.turn.wanted_marks();
        let cleared: Vec<_> = entry
            .turn
            .marks
            .extract_if(.., |mark, _| !wanted.contains(mark))
            .collect();
        for mark in wanted {
            if !entry.turn.marks.contains_key(&mark)
                && let Some(key) = mark.key(&entry.key)
            {
                self.turns.last_mark += 1;
                let claim = PublicationId(self.turns.last_mark);
                entry.turn.marks.insert(mark, claim);
                self.turns.marks.insert(claim, publication);
                self.actions.push_back(Action::ToLog(ToLog::Claim {
                    publication: claim,
                    key,
                    token: TOKEN,
                    above: Epoch::default(),
                }));
            }
        }
        cleared
            .into_iter()
            .for_each(|(_, claim)| self.clear_mark(claim));
    }

    fn clear_mark(&mut self, claim: PublicationId) {
        self.turns.marks.remove(&claim);
        self.actions.push_back(Action::ToLog(ToLog::Release(claim)));
    }

    fn update_follows(&mut self, publication: PublicationId) {
        let Some(entry) = self.publications.get_mut(&publication) else {
            return;
        };
        let marks = entry.turn.followed_marks().into_iter();
        let name = entry.turn.may_wait.then(|| entry.key.clone());
        let wanted: BTreeSet<_> = marks
            .filter_map(|mark| mark.key(&entry.key))
            .chain(name)
            .collect();
        let before = std::mem::replace(&mut entry.turn.follows, wanted.clone());
        for key in wanted.difference(&before) {
            if !self.is_followed(key) {
                self.actions
                    .push_back(Action::ToLog(ToLog::Follow(key.clone())));
            }
            let (by, state) = (BTreeSet::new(), self.known_state(key).cloned());
            let followed = self.turns.followed.entry(key.clone());
            followed
                .or_insert(Followed { by, state })
                .by
                .insert(publication);
        }
        before
            .difference(&wanted)
            .for_each(|key| self.unfollow(key.clone(), publication));
    }

    fn unfollow(&mut self, key: StreamKey, publication: PublicationId) {
        if let Some(followed) = self.turns.followed.get_mut(&key) {
            followed.by.remove(&publication);
            if followed.by.is_empty() {
                self.turns.followed.remove(&key);
            }
        }
        if !self.is_followed(&key) {
            self.actions.push_back(Action::ToLog(ToLog::Unfollow(key)));
        }
    }

    fn turn(&mut self, publication: PublicationId) -> Option<&mut Turn> {
        Some(&mut self.publications.get_mut(&publication)?.turn)
    }
}
