//! The origin's end of the links to edges: which edges are attached here, and what each is sent, in
//! the order of the log.
//!
//! An edge is sent only the effects that concern it, all of one entry in one message. Edges that
//! are sent the same effects share the encoded bytes. Nothing is kept for edges that are not
//! attached: an edge that attaches again reports what it has and is sent the difference.

mod attaching;
mod barriers;
mod messages;
mod parts;
mod recent;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{EdgeLife, LogIndex, NodeId, StreamKey};

use self::attaching::Hello;
use self::barriers::Barriers;
use self::parts::Holds;
use crate::command::Command;
use crate::effect::{Applied, Audience};
use crate::ledger::Ledger;
use crate::wire::{EXTENSIONS_PROBE, ROOMS_PROBE, ToEdge, ToOrigin};

/// How long an edge may take for its first message.
pub const HELLO_WAIT: Duration = Duration::from_secs(5);

/// How long this origin may take to catch up with what an edge has seen elsewhere. Longer
/// than an election, shorter than what the edge itself waits.
pub const CATCH_UP_WAIT: Duration = Duration::from_secs(2);

/// After this a read index is requested again: without a leader the request is dropped.
pub const READ_AGAIN: Duration = Duration::from_millis(500);

/// Streams that one edge may follow: those of its viewers and those of its publishers.
pub const FOLLOWED_MAX: usize = 131_072;

/// Barriers that one edge may have pending: it usually has one.
pub const BARRIERS_MAX: usize = 64;

/// One attachment, numbered by the shell. A number is never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AttachId(pub u64);

/// What the shell must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this to the edge, in order: an encoded [`ToEdge`](crate::wire::ToEdge).
    ToEdge {
        /// Which attachment.
        id: AttachId,
        /// The bytes, shared by all edges that are sent the same.
        message: Bytes,
    },
    /// Propose this command: it is valid and in its canonical form.
    Propose(Bytes),
    /// Request a read index from the log, and pass it to
    /// [`handle_read_index`](Watchers::handle_read_index).
    ReadIndex {
        /// To be passed back. Unique in this process only: make it unique in the cluster.
        ctx: u64,
    },
    /// An edge waits for [operations](crate::room). Propose [`Enable`](crate::room::Entry::Enable).
    RoomsWanted,
    /// End the attachment. [`handle_detach`](Watchers::handle_detach) need not be called.
    Refuse {
        /// Which attachment.
        id: AttachId,
        /// The reason.
        why: Refusal,
    },
}

/// Why an attachment ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// This origin has been behind what the edge has seen for too long. Try another origin.
    Behind,
    /// This origin's state was replaced by a snapshot, so the entries in between are not known.
    /// Attach again.
    Restored,
    /// The edge attached a second time.
    Superseded,
    /// The edge did not identify itself, or not in time.
    NotAttached,
    /// The edge identified itself as another edge. (Another life of the same edge is fine.)
    AttachedTwice,
    /// The edge proposed bytes that are not a command, or a command of another edge.
    BadCommand,
    /// The edge exceeded a limit.
    TooMany,
}

/// The edges that are attached here, and what each is sent.
#[derive(Debug, Default)]
pub struct Watchers {
    attachments: BTreeMap<AttachId, Attachment>,
    /// What an edge reports to have, before it attaches.
    reported: BTreeMap<AttachId, Holds>,
    /// The attachments that receive effects.
    attached: BTreeMap<EdgeLife, AttachId>,
    /// The attachments that send heartbeats, and whether each has sent anything since the contacts were last taken.
    is_heard: BTreeMap<AttachId, bool>,
    followers: BTreeMap<StreamKey, BTreeSet<AttachId>>,
    barriers: Barriers,
    recent: recent::Recent,
    messages: messages::Messages,
    applied: LogIndex,
    leader: Option<NodeId>,
    leaving: bool,
    outputs: VecDeque<Output>,
}

/// An edge's link.
#[derive(Debug)]
enum Attachment {
    /// It has not identified itself.
    New { until: Instant },
    /// This origin is behind what the edge has seen.
    Waiting { until: Instant, hello: Hello },
    /// It receives effects.
    Attached {
        edge: EdgeLife,
        follows: BTreeSet<StreamKey>,
        barriers: usize,
    },
}

impl Watchers {
    /// No edge is attached.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// An edge opened a link.
    pub fn handle_attach(&mut self, id: AttachId, now: Instant) {
        let until = now + HELLO_WAIT;
        self.attachments.insert(id, Attachment::New { until });
    }

    /// The link has ended.
    pub fn handle_detach(&mut self, id: AttachId) {
        self.barriers.forget(id);
        self.reported.remove(&id);
        self.is_heard.remove(&id);
        let edge = match self.attachments.remove(&id) {
            Some(Attachment::Attached { edge, follows, .. }) => {
                for key in follows {
                    self.no_follower(&key, id);
                }
                edge
            }
            Some(Attachment::New { .. } | Attachment::Waiting { .. }) | None => return,
        };
        if self.attached.get(&edge) == Some(&id) {
            self.attached.remove(&edge);
        }
    }

    /// The edge shows that it runs. From now on, its open link alone does not count as a [contact](Self::take_contacts).
    pub fn handle_heartbeat(&mut self, id: AttachId) {
        if self.attachments.contains_key(&id) {
            self.is_heard.insert(id, true);
        }
    }

    /// A message from the edge.
    pub fn handle_message(
        &mut self,
        id: AttachId,
        message: ToOrigin,
        ledger: &Ledger,
        now: Instant,
    ) {
        self.applied = ledger.applied();
        if !self.attachments.contains_key(&id) {
            // The edge was refused while this message was on its way.
            return;
        }
        // Read first, because `Attach` resets the attachment.
        let sends_heartbeats = self.is_heard.contains_key(&id);
        let done = match message {
            ToOrigin::Attach {
                edge,
                log,
                seen,
                objects,
                streams,
            } => {
                let mut holds = self.reported.remove(&id).unwrap_or_default();
                holds.extend(objects, streams).and_then(|()| {
                    let hello = Hello {
                        edge,
                        log,
                        seen,
                        holds,
                    };
                    self.hello(id, hello, ledger, now)
                })
            }
            ToOrigin::Holds { objects, streams } => {
                let reported = self.reported.entry(id).or_default();
                reported.extend(objects, streams)
            }
            ToOrigin::Propose(command) => self.propose(id, command),
            ToOrigin::Barrier { id: ROOMS_PROBE } => {
                let is_enabled = ledger.rooms_enabled().is_some();
                let index = ledger.applied();
                self.answer(id, &ToEdge::Rooms { is_enabled, index })
            }
            ToOrigin::Barrier {
                id: EXTENSIONS_PROBE,
            } => self.answer(id, &ToEdge::Extended),
            ToOrigin::EnableRooms => {
                self.outputs.push_back(Output::RoomsWanted);
                Ok(())
            }
            ToOrigin::Recall { key, after } => {
                let (complete_after, messages) = self.messages.recall(&key, after, self.applied);
                let recalled = ToEdge::Recalled {
                    after,
                    complete_after,
                    messages,
                };
                self.answer(id, &recalled)
            }
            ToOrigin::Barrier { id: number } => self.barrier(id, number, now),
            ToOrigin::Follow(key) => self.follow(id, key, ledger),
            ToOrigin::Unfollow(key) => self.unfollow(id, &key),
        };
        if sends_heartbeats {
            self.handle_heartbeat(id);
        }
        if let Err(why) = done {
            self.refuse(id, why);
        }
    }

    /// An entry was applied. Call this right after [`Ledger::apply`].
    pub fn handle_applied(&mut self, ledger: &Ledger, applied: &Applied) {
        if !applied.effects.is_empty() {
            self.recent.push(applied);
        }
        self.messages.push(applied);
        self.send_effects(ledger, applied);
        self.handle_progress(ledger);
    }

    /// The ledger [skipped](Ledger::skip) an entry without a command. What waits for its index may
    /// go on.
    pub fn handle_progress(&mut self, ledger: &Ledger) {
        self.applied = ledger.applied();
        self.settle();
        self.attach_waiting(ledger);
    }

    /// The ledger was replaced by one from a snapshot. The entries in between are not known here,
    /// so every edge must attach again and is sent the difference.
    pub fn handle_restored(&mut self, ledger: &Ledger) {
        self.recent.restart(ledger.applied());
        self.messages.restart(ledger.applied());
        let ids: Vec<AttachId> = self.attached.values().copied().collect();
        for id in ids {
            self.refuse(id, Refusal::Restored);
        }
        self.handle_progress(ledger);
    }

    /// The log returned a read index.
    pub fn handle_read_index(&mut self, ctx: u64, index: LogIndex, now: Instant) {
        match self.barriers.reading.take() {
            Some(reading) if reading.ctx == ctx => {
                let settling = self.barriers.settling.entry(index).or_default();
                settling.extend(reading.barriers);
                self.settle();
                self.read(now);
            }
            // A late response to a request that was repeated.
            other => self.barriers.reading = other,
        }
    }

    /// The leader, as far as this origin knows.
    pub fn handle_leader(&mut self, leader: Option<NodeId>) {
        if self.leader != leader {
            self.leader = leader;
            self.send_all(&ToEdge::Leader(leader));
        }
    }

    /// This origin shuts down: every edge is asked to attach to another.
    pub fn leaving(&mut self) {
        if !self.leaving {
            self.leaving = true;
            self.send_all(&ToEdge::Leaving);
        }
    }

    /// The edges whose leases are renewed: those that were heard since the last call. The link of an edge that has lost power
    /// stays open until a ping fails. Edges in this process send no heartbeats, so their open link counts.
    pub fn take_contacts(&mut self) -> Vec<EdgeLife> {
        let attached = self.attached.iter();
        let heard = attached.filter(|(_, id)| self.is_heard.get_mut(id).is_none_or(std::mem::take));
        heard.map(|(edge, _)| edge.clone()).collect()
    }

    /// Handles what is due. Old messages have no [deadline](Self::deadline): they are dropped by the calls for other timers.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.messages.expire(now);
        let late: Vec<(AttachId, Refusal)> = self
            .attachments
            .iter()
            .filter_map(|(id, attachment)| match attachment {
                Attachment::New { until } if *until <= now => Some((*id, Refusal::NotAttached)),
                Attachment::Waiting { until, .. } if *until <= now => Some((*id, Refusal::Behind)),
                Attachment::New { .. }
                | Attachment::Waiting { .. }
                | Attachment::Attached { .. } => None,
            })
            .collect();
        for (id, why) in late {
            self.refuse(id, why);
        }
        if let Some(reading) = self
            .barriers
            .reading
            .take_if(|reading| reading.again <= now)
        {
            // Barriers that were requested since may share it: the new index is later than all of
            // them.
            self.barriers.asked.splice(..0, reading.barriers);
            self.read(now);
        }
    }

    /// When [`handle_timeout`](Self::handle_timeout) must be called.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let waiting = self.attachments.values().filter_map(|one| match one {
            Attachment::New { until } | Attachment::Waiting { until, .. } => Some(*until),
            Attachment::Attached { .. } => None,
        });
        let reading = self.barriers.reading.as_ref().map(|reading| reading.again);
        waiting.chain(reading).min()
    }

    /// What the shell must do next. Call this until there is nothing.
    pub fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }

    fn refuse(&mut self, id: AttachId, why: Refusal) {
        self.handle_detach(id);
        self.outputs.push_back(Output::Refuse { id, why });
    }

    // ----- requests

    fn answer(&mut self, id: AttachId, answer: &ToEdge) -> Result<(), Refusal> {
        match self.attachments.get(&id) {
            Some(Attachment::Attached { .. }) => {
                self.send(id, answer);
                Ok(())
            }
            Some(Attachment::New { .. } | Attachment::Waiting { .. }) | None => {
                Err(Refusal::NotAttached)
            }
        }
    }

    fn propose(&mut self, id: AttachId, command: Bytes) -> Result<(), Refusal> {
        let Some(Attachment::Attached { edge, .. }) = self.attachments.get(&id) else {
            return Err(Refusal::NotAttached);
        };
        // Only valid commands may enter the log, and an edge may propose only for itself.
        match Command::decode_shared(&command) {
            Ok(Command::Propose(proposal)) if proposal.edge == *edge => {
                self.outputs.push_back(Output::Propose(command));
                Ok(())
            }
            Ok(_) | Err(_) => Err(Refusal::BadCommand),
        }
    }

    fn follow(&mut self, id: AttachId, key: StreamKey, ledger: &Ledger) -> Result<(), Refusal> {
        match self.attachments.get_mut(&id) {
            Some(Attachment::Attached { follows, .. }) => {
                if follows.len() >= FOLLOWED_MAX {
                    return Err(Refusal::TooMany);
                }
                follows.insert(key.clone());
                self.followers.entry(key.clone()).or_default().insert(id);
                let state = ledger.stream(&key);
                self.send(id, &ToEdge::Stream { key, state });
                Ok(())
            }
            Some(Attachment::Waiting { hello, .. }) => {
                if hello.holds.streams.len() >= FOLLOWED_MAX {
                    return Err(Refusal::TooMany);
                }
                if !hello.holds.streams.contains(&key) {
                    hello.holds.streams.push(key);
                }
                Ok(())
            }
            Some(Attachment::New { .. }) | None => Err(Refusal::NotAttached),
        }
    }

    fn unfollow(&mut self, id: AttachId, key: &StreamKey) -> Result<(), Refusal> {
        match self.attachments.get_mut(&id) {
            Some(Attachment::Attached { follows, .. }) => {
                follows.remove(key);
                self.no_follower(key, id);
                Ok(())
            }
            Some(Attachment::Waiting { hello, .. }) => {
                hello.holds.streams.retain(|other| other != key);
                Ok(())
            }
            Some(Attachment::New { .. }) | None => Err(Refusal::NotAttached),
        }
    }

    fn no_follower(&mut self, key: &StreamKey, id: AttachId) {
        if let Some(followers) = self.followers.get_mut(key) {
            followers.remove(&id);
            if followers.is_empty() {
                self.followers.remove(key);
            }
        }
    }

    // ----- effects

    fn send_effects(&mut self, ledger: &Ledger, applied: &Applied) {
        if self.attached.is_empty() {
            return;
        }
        // Attachments, and the places of the effects that concern them.
        let mut concerned: Vec<(AttachId, usize)> = Vec::new();
        for (place, effect) in applied.effects.iter().enumerate() {
            let mut concern = |id: AttachId| concerned.push((id, place));
            match effect.audience() {
                Audience::Edge(to) => {
                    self.attached.get(to).copied().map(&mut concern);
                }
                Audience::Object(key) => ledger
                    .opened_by(key)
                    .filter_map(|edge| self.attached.get(edge).copied())
                    .for_each(&mut concern),
                Audience::Stream(key) => self
                    .followers
                    .get(key)
                    .into_iter()
                    .flatten()
                    .copied()
                    .for_each(&mut concern),
                Audience::Origins => {}
            }
        }
        concerned.sort_unstable();
        let mut shares: Vec<_> = concerned.chunk_by(|one, next| one.0 == next.0).collect();
        shares.sort_by(|one, other| places(one).cmp(places(other)));
        for alike in shares.chunk_by(|one, next| places(one).eq(places(next))) {
            let effects = places(alike[0]).map(|place| &applied.effects[place]);
            let messages = parts::applied(applied.index, &applied.trace, effects);
            for share in alike {
                for message in messages.iter().cloned() {
                    let id = share[0].0;
                    self.outputs.push_back(Output::ToEdge { id, message });
                }
            }
        }
    }

    fn send_all(&mut self, message: &ToEdge) {
        let message = message.encode();
        for id in self.attached.values() {
            let (id, message) = (*id, message.clone());
            self.outputs.push_back(Output::ToEdge { id, message });
        }
    }

    fn send(&mut self, id: AttachId, message: &ToEdge) {
        let message = message.encode();
        self.outputs.push_back(Output::ToEdge { id, message });
    }
}

/// The places of the effects that one attachment is sent.
fn places(share: &[(AttachId, usize)]) -> impl ExactSizeIterator<Item = usize> + Clone {
    share.iter().map(|(_, place)| *place)
}
