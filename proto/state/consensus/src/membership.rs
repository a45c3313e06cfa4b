//! The members of the cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU64;

use bytes::{BufMut, Bytes, BytesMut};
use model::NodeId;
use prost011::Message as _;
use raft::eraftpb::ConfChangeV2;

use crate::limits::{ABOUT_BYTES_MAX, DEPARTED_MAX, MEMBERS_MAX, REMOVED_MAX};

/// The data of a node besides its number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct About {
    /// The random stamp of its data folder. A node with another stamp has lost its
    /// acknowledged entries.
    pub stamp: u64,
    /// Its name and address, in a form that its shell understands. At most [`ABOUT_BYTES_MAX`]
    /// bytes.
    pub text: Bytes,
}

/// The members of the cluster, as of one entry of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// Nodes whose majority decides.
    pub voters: BTreeSet<NodeId>,
    /// Nodes that receive the log and do not vote.
    pub learners: BTreeSet<NodeId>,
    /// During a change: the voters before it, whose majority must agree as well.
    pub outgoing: BTreeSet<NodeId>,
    /// During a change: those of `outgoing` that become learners after it.
    pub learners_next: BTreeSet<NodeId>,
    /// The pending change ends by itself.
    pub auto_leave: bool,
    /// The data of each member.
    pub about: BTreeMap<NodeId, About>,
    /// Numbers that were used and are not used again.
    pub removed: BTreeSet<NodeId>,
    /// The data of those of them with the greatest numbers, at most [`DEPARTED_MAX`]. During a
    /// change one may still be a member.
    pub departed: BTreeMap<NodeId, About>,
}

/// One step of a change of the membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Adds a node, which receives the log from now on.
    AddLearner {
        /// Its number, which was never used.
        id: NodeId,
        /// Its data.
        about: About,
    },
    /// A learner becomes a voter.
    Promote {
        /// The learner.
        id: NodeId,
    },
    /// A node leaves the cluster.
    Remove {
        /// The node.
        id: NodeId,
    },
}

/// Why a change of the membership is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// There is nothing to change, or one node is listed twice.
    #[error("the change is empty, or lists one node twice")]
    Malformed,
    /// The number belongs to a node, or did once.
    #[error("the number {0} is or was in use")]
    NumberTaken(NodeId),
    /// The node is not a learner.
    #[error("node {0} is not a learner")]
    NotLearner(NodeId),
    /// The node is not in the cluster.
    #[error("node {0} is not in the cluster")]
    NotMember(NodeId),
    /// No voter would be left.
    #[error("no voter would be left")]
    LastVoter,
    /// A limit of the cluster.
    #[error("the cluster has the greatest allowed number of nodes")]
    Full,
    /// Another change is pending.
    #[error("another change is pending")]
    Pending,
}

impl Membership {
    /// A cluster of these voters.
    #[must_use]
    pub fn of(founders: impl IntoIterator<Item = (NodeId, About)>) -> Self {
        let about: BTreeMap<_, _> = founders.into_iter().collect();
        Self {
            voters: about.keys().copied().collect(),
            about,
            ..Self::default()
        }
    }

    /// The membership with this node alone. The others count as removed.
    #[must_use]
    pub fn left_to(&self, id: NodeId, about: About) -> Self {
        let mut left = Self::of([(id, about)]);
        left.removed = &self.removed | &self.members().filter(|other| *other != id).collect();
        left.removed.remove(&id);
        left.departed = self.departed.clone();
        left.departed.extend(self.about.clone());
        left.departed.remove(&id);
        while left.departed.len() > DEPARTED_MAX {
            left.departed.pop_first();
        }
        left
    }

    /// Whether a node belongs to it in any role.
    #[must_use]
    pub fn has(&self, id: NodeId) -> bool {
        self.about.contains_key(&id)
    }

    /// Whether a node's vote counts.
    #[must_use]
    pub fn is_voter(&self, id: NodeId) -> bool {
        self.voters.contains(&id) || self.outgoing.contains(&id)
    }

    /// All members in the order of their numbers.
    pub fn members(&self) -> impl Iterator<Item = NodeId> {
        self.about.keys().copied()
    }

    /// Whether a change may be proposed.
    ///
    /// # Errors
    /// The reason for refusing it.
    pub fn check(&self, changes: &[Change]) -> Result<(), Refusal> {
        if changes.is_empty() || changes.len() > MEMBERS_MAX {
            return Err(Refusal::Malformed);
        }
        if !self.outgoing.is_empty() {
            return Err(Refusal::Pending);
        }
        let mut named = BTreeSet::new();
        let mut voters = self.voters.len();
        let mut members = self.about.len();
        let mut removed = self.removed.len();
        for change in changes {
            if !named.insert(change.id()) {
                return Err(Refusal::Malformed);
            }
            match change {
                Change::AddLearner { id, about } => {
                    if self.has(*id) || self.removed.contains(id) {
                        return Err(Refusal::NumberTaken(*id));
                    }
                    if about.text.len() > ABOUT_BYTES_MAX {
                        return Err(Refusal::Malformed);
                    }
                    members += 1;
                }
                Change::Promote { id } if self.learners.contains(id) => voters += 1,
                Change::Promote { id } => return Err(Refusal::NotLearner(*id)),
                Change::Remove { id } if self.voters.contains(id) => {
                    voters -= 1;
                    removed += 1;
                }
                Change::Remove { id } if self.learners.contains(id) => removed += 1,
                Change::Remove { id } => return Err(Refusal::NotMember(*id)),
            }
        }
        if voters == 0 {
            return Err(Refusal::LastVoter);
        }
        if members > MEMBERS_MAX || removed > REMOVED_MAX {
            return Err(Refusal::Full);
        }
        Ok(())
    }

    /// Records which nodes an entry adds and removes. Roles do not change: this is for a node that
    /// continues [alone](Self::left_to).
    pub fn note_entry(&mut self, data: &[u8]) {
        let change = ConfChangeV2::decode(data).unwrap_or_default();
        self.note(&decode_changes(&change.context).unwrap_or_default());
    }

    /// Records the data of nodes in a change; raft decides about the roles.
    pub(crate) fn note(&mut self, changes: &[Change]) {
        for change in changes {
            match change {
                Change::AddLearner { id, about } => {
                    self.about.insert(*id, about.clone());
                }
                Change::Promote { .. } => {}
                Change::Remove { id } => {
                    self.removed.insert(*id);
                    if let Some(about) = self.about.get(id) {
                        self.departed.insert(*id, about.clone());
                    }
                }
            }
        }
        while self.departed.len() > DEPARTED_MAX {
            self.departed.pop_first();
        }
    }

    /// Drops the data of nodes that have no role any more.
    pub(crate) fn settle(&mut self) {
        let roles = [&self.voters, &self.learners, &self.outgoing];
        let here: BTreeSet<_> = roles.into_iter().flatten().copied().collect();
        self.about.retain(|id, _| here.contains(id));
        for id in here {
            self.about.entry(id).or_default();
        }
    }

    /// Whether it is a possible membership.
    pub(crate) fn is_sound(&self) -> bool {
        let apart = |a: &BTreeSet<_>, b: &BTreeSet<_>| a.is_disjoint(b);
        let known = |set: &BTreeSet<NodeId>| set.iter().all(|id| self.about.contains_key(id));
        let text = |about: &About| about.text.len() <= ABOUT_BYTES_MAX;
        !self.voters.is_empty()
            && self.about.len() <= MEMBERS_MAX
            && self.removed.len() <= REMOVED_MAX
            && apart(&self.voters, &self.learners)
            && apart(&self.outgoing, &self.learners)
            && apart(&self.voters, &self.learners_next)
            && self.learners_next.is_subset(&self.outgoing)
            && (!self.auto_leave || !self.outgoing.is_empty())
            && known(&self.voters)
            && known(&self.learners)
            && known(&self.outgoing)
            && self.about.values().all(text)
            && self.departed.len() <= DEPARTED_MAX
            && self.departed.values().all(text)
            && self.departed.keys().all(|id| self.removed.contains(id))
            && self
                .about
                .keys()
                .all(|id| self.is_voter(*id) || self.learners.contains(id))
    }

    /// Its canonical form.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        for set in [
            &self.voters,
            &self.learners,
            &self.outgoing,
            &self.learners_next,
            &self.removed,
        ] {
            put_count(&mut out, set.len());
            for id in set {
                out.put_u64(id.0.get());
            }
        }
        out.put_u8(self.auto_leave.into());
        put_count(&mut out, self.about.len());
        for (id, about) in &self.about {
            put_about(&mut out, *id, about);
        }
        // An empty list is left out, as in data from before it existed.
        if !self.departed.is_empty() {
            put_count(&mut out, self.departed.len());
            for (id, about) in &self.departed {
                put_about(&mut out, *id, about);
            }
        }
        out.freeze()
    }

    /// Reads the result of [`encode`](Self::encode); `None` if it is malformed or impossible.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut input = Input(bytes);
        let mut sets: [BTreeSet<NodeId>; 5] = Default::default();
        for set in &mut sets {
            let count = input.count(REMOVED_MAX)?;
            for _ in 0..count {
                set.insert(input.id()?);
            }
        }
        let [voters, learners, outgoing, learners_next, removed] = sets;
        let auto_leave = input.u8()? == 1;
        let mut about = BTreeMap::new();
        for _ in 0..input.count(MEMBERS_MAX)? {
            let (id, one) = input.about()?;
            about.insert(id, one);
        }
        let mut departed = BTreeMap::new();
        if !input.0.is_empty() {
            for _ in 0..input.count(DEPARTED_MAX)? {
                let (id, one) = input.about()?;
                departed.insert(id, one);
            }
        }
        let membership = Self {
            voters,
            learners,
            outgoing,
            learners_next,
            auto_leave,
            about,
            removed,
            departed,
        };
        // The form is canonical: other bytes were not written by us.
        (input.0.is_empty() && membership.is_sound() && membership.encode() == bytes)
            .then_some(membership)
    }
}

impl Change {
    /// The node that it is about.
    #[must_use]
    pub fn id(&self) -> NodeId {
        match self {
            Self::AddLearner { id, .. } | Self::Promote { id } | Self::Remove { id } => *id,
        }
    }
}

const ADD_LEARNER: u8 = 1;
const PROMOTE: u8 = 2;
const REMOVE: u8 = 3;

/// Changes as an entry has them, besides raft's own form.
pub(crate) fn encode_changes(changes: &[Change]) -> Bytes {
    let mut out = BytesMut::new();
    for change in changes {
        match change {
            Change::AddLearner { id, about } => {
                out.put_u8(ADD_LEARNER);
                put_about(&mut out, *id, about);
            }
            Change::Promote { id } => {
                out.put_u8(PROMOTE);
                out.put_u64(id.0.get());
            }
            Change::Remove { id } => {
                out.put_u8(REMOVE);
                out.put_u64(id.0.get());
            }
        }
    }
    out.freeze()
}

pub(crate) fn decode_changes(bytes: &[u8]) -> Option<Vec<Change>> {
    let mut input = Input(bytes);
    let mut changes = Vec::new();
    while !input.0.is_empty() {
        if changes.len() == MEMBERS_MAX {
            return None;
        }
        changes.push(match input.u8()? {
            ADD_LEARNER => {
                let (id, about) = input.about()?;
                Change::AddLearner { id, about }
            }
            PROMOTE => Change::Promote { id: input.id()? },
            REMOVE => Change::Remove { id: input.id()? },
            _ => return None,
        });
    }
    Some(changes)
}

fn put_count(out: &mut BytesMut, count: usize) {
    // The limits keep all counts far below that.
    out.put_u32(u32::try_from(count).unwrap_or(u32::MAX));
}

fn put_about(out: &mut BytesMut, id: NodeId, about: &About) {
    out.put_u64(id.0.get());
    out.put_u64(about.stamp);
    put_count(out, about.text.len());
    out.put_slice(&about.text);
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }

    fn u8(&mut self) -> Option<u8> {
        self.take(1).map(|bytes| bytes[0])
    }

    fn u64(&mut self) -> Option<u64> {
        let bytes = self.take(8)?.try_into().ok()?;
        Some(u64::from_be_bytes(bytes))
    }

    fn id(&mut self) -> Option<NodeId> {
        NonZeroU64::new(self.u64()?).map(NodeId)
    }

    fn count(&mut self, max: usize) -> Option<usize> {
        let bytes = self.take(4)?.try_into().ok()?;
        let count = usize::try_from(u32::from_be_bytes(bytes)).ok()?;
        (count <= max).then_some(count)
    }

    fn about(&mut self) -> Option<(NodeId, About)> {
        let id = self.id()?;
        let stamp = self.u64()?;
        let len = self.count(ABOUT_BYTES_MAX)?;
        let text = Bytes::copy_from_slice(self.take(len)?);
        Some((id, About { stamp, text }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u64) -> NodeId {
        NodeId(NonZeroU64::new(number).unwrap())
    }

    fn about(stamp: u64) -> About {
        About {
            stamp,
            text: Bytes::from_static(b"origin-0 10.0.0.1:7000"),
        }
    }

    fn three() -> Membership {
        Membership::of([(id(1), about(11)), (id(2), about(22)), (id(3), about(33))])
    }

    #[test]
    fn a_membership_is_decoded_as_it_was_encoded_and_other_bytes_are_refused() {
        let mut membership = three();
        membership.learners.insert(id(4));
        membership.about.insert(id(4), about(44));
        membership.removed.insert(id(9));
        let bytes = membership.encode();
        assert_eq!(Membership::decode(&bytes), Some(membership.clone()));
        membership.departed.insert(id(9), about(99));
        let more = membership.encode();
        assert_eq!(more[..bytes.len()], bytes);
        assert_eq!(Membership::decode(&more), Some(membership.clone()));
        membership.departed.insert(id(8), about(88));
        assert_eq!(
            Membership::decode(&membership.encode()),
            None,
            "8 is not removed"
        );
        for len in (0..bytes.len()).chain(bytes.len() + 1..more.len()) {
            assert_eq!(Membership::decode(&more[..len]), None);
        }
        assert_eq!(Membership::decode(&[bytes.as_ref(), b"x"].concat()), None);
        assert_eq!(Membership::decode(&Membership::default().encode()), None);
    }

    #[test]
    fn a_number_is_used_once() {
        let mut membership = three();
        membership.removed.insert(id(9));
        for taken in [3, 9] {
            let change = Change::AddLearner {
                id: id(taken),
                about: about(0),
            };
            assert_eq!(
                membership.check(&[change]),
                Err(Refusal::NumberTaken(id(taken)))
            );
        }
    }

    #[test]
    fn recently_removed_nodes_are_remembered() {
        let mut membership = three();
        membership.note(&[Change::Remove { id: id(2) }]);
        membership.voters.remove(&id(2));
        membership.settle();
        assert_eq!(membership.departed, BTreeMap::from([(id(2), about(22))]));
        for number in 4..4 + DEPARTED_MAX as u64 {
            membership.learners.insert(id(number));
            let about = about(number);
            let add = Change::AddLearner {
                id: id(number),
                about,
            };
            membership.note(&[add]);
            membership.learners.remove(&id(number));
            membership.note(&[Change::Remove { id: id(number) }]);
            membership.settle();
        }
        assert_eq!(membership.departed.len(), DEPARTED_MAX);
        assert!(!membership.departed.contains_key(&id(2)));
        assert!(membership.removed.contains(&id(2)));
        assert!(membership.is_sound());
    }

    #[test]
    fn the_last_voter_stays() {
        let changes = [1, 2, 3].map(|number| Change::Remove { id: id(number) });
        assert_eq!(three().check(&changes), Err(Refusal::LastVoter));
        assert_eq!(three().check(&changes[..2]), Ok(()));
    }

    #[test]
    fn changes_are_decoded_as_they_were_encoded() {
        let changes = vec![
            Change::AddLearner {
                id: id(5),
                about: about(55),
            },
            Change::Promote { id: id(4) },
            Change::Remove { id: id(1) },
        ];
        assert_eq!(decode_changes(&encode_changes(&changes)), Some(changes));
        assert_eq!(decode_changes(&[7]), None);
    }
}
