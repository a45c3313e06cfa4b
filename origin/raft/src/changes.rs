//! Changes of the membership and of the leader: proposed on request, and answered when they are
//! complete.

use std::collections::BTreeSet;
use std::num::NonZeroU64;

use consensus::{Membership, Role};
use fabric::v1;
use member::{Member, about};
use model::NodeId;
use tokio::sync::oneshot;
use tonic::Status;

use super::handle::{Change, Changed, Refused};
use super::removal;
use super::report::members;

/// A proposed change of the membership.
struct Pending {
    goal: Goal,
    answer: oneshot::Sender<Result<Changed, Refused>>,
}

enum Goal {
    /// This member is added.
    In(NodeId),
    /// These members are removed; the second part is the answer.
    Out(BTreeSet<NodeId>, Vec<v1::Removed>),
}

/// The changes that this origin has proposed as the leader.
pub(super) struct Changes {
    node: NodeId,
    cluster: u64,
    pending: Vec<Pending>,
}

impl Changes {
    pub(super) fn new(node: NodeId, cluster: u64) -> Self {
        Self {
            node,
            cluster,
            pending: Vec::new(),
        }
    }

    /// Proposes a change. `answer` follows from [`complete`](Self::complete), or at once if it is
    /// refused.
    pub(super) fn request(
        &mut self,
        member: &mut Member,
        change: Change,
        answer: oneshot::Sender<Result<Changed, Refused>>,
    ) {
        let goal = match self.propose(member, change) {
            Ok(Some(goal)) => goal,
            Ok(None) => {
                let _ = answer.send(Ok(Changed::Asked));
                return;
            }
            Err(refused) => {
                let _ = answer.send(Err(refused));
                return;
            }
        };
        self.pending.push(Pending { goal, answer });
    }

    /// Answers the changes that are complete.
    pub(super) fn complete(&mut self, membership: &Membership) {
        let reached = |goal: &Goal| match goal {
            Goal::In(id) => membership.has(*id),
            Goal::Out(ids, _) => !ids.iter().any(|id| membership.has(*id)),
        };
        for Pending { goal, answer } in self.pending.extract_if(.., |one| reached(&one.goal)) {
            let changed = match goal {
                Goal::In(id) => Changed::Added(v1::AddReply {
                    members: members(membership),
                    cluster: self.cluster,
                    node: id.0.get(),
                }),
                Goal::Out(_, removed) => Changed::Removed(v1::RemoveReply { removed }),
            };
            let _ = answer.send(Ok(changed));
        }
    }

    /// Refuses all pending changes.
    pub(super) fn fail(&mut self, why: &str) {
        for pending in self.pending.drain(..) {
            let refused = Refused::Status(Status::unavailable(why));
            let _ = pending.answer.send(Err(refused));
        }
    }

    fn propose(&self, member: &mut Member, change: Change) -> Result<Option<Goal>, Refused> {
        match change {
            Change::Transfer(to) => {
                member.transfer_leadership(to)?;
                Ok(None)
            }
            Change::Remove(request) => self.remove(member, &request).map(Some),
            Change::Add(request) => self.add(member, &request).map(Some),
        }
    }

    /// Adds an origin as a learner, which replaces a member with the same name and another folder.
    fn add(&self, member: &mut Member, request: &v1::AddRequest) -> Result<Goal, Refused> {
        use consensus::Change as Step;
        let status = member.status().log;
        if status.role != Role::Leader {
            return Err(consensus::Error::NotLeader(status.leader).into());
        }
        let membership = status.membership;
        let mut steps = Vec::new();
        for (id, about) in &membership.about {
            if about::read(&about.text).0 != request.name {
                continue;
            }
            if about.stamp == request.stamp {
                return Ok(Goal::In(*id));
            }
            let mut peers = status.peers.iter();
            if *id == self.node || peers.any(|peer| peer.id == *id && peer.active) {
                let why = format!("{} is still active", request.name);
                return Err(Refused::Status(Status::unavailable(why)));
            }
            // It has lost its folder, and with it its votes.
            steps.push(Step::Remove { id: *id });
        }
        let used = membership.about.keys().chain(&membership.removed);
        let next = used.map(|id| id.0.get()).max().unwrap_or(0) + 1;
        let number = NonZeroU64::new(request.node)
            .or(NonZeroU64::new(next))
            .unwrap_or(NonZeroU64::MIN);
        let id = NodeId(number);
        let about = about::write(request.stamp, &request.name, &request.address);
        steps.push(Step::AddLearner { id, about });
        member.propose_membership(&steps)?;
        tracing::info!(%id, name = request.name, "origin is being added");
        Ok(Goal::In(id))
    }

    fn remove(&self, member: &mut Member, request: &v1::RemoveRequest) -> Result<Goal, Refused> {
        let status = member.status().log;
        if status.role != Role::Leader {
            return Err(consensus::Error::NotLeader(status.leader).into());
        }
        let active = |id: NodeId| {
            let mut peers = status.peers.iter();
            let peer = peers.find(|peer| peer.id == id && peer.active);
            peer.map(|peer| peer.matched.0)
        };
        let known = removal::Known {
            me: self.node,
            membership: &status.membership,
            active: &active,
        };
        let plan = removal::plan(&known, &request.origins, request.force);
        match plan.map_err(Refused::Status)? {
            removal::Plan::HandOver(next) => {
                member.transfer_leadership(Some(next))?;
                let why = format!("node {} hands the lead over to {next} first", self.node);
                Err(Refused::Status(Status::unavailable(why)))
            }
            removal::Plan::Remove(leaving, told) => {
                let steps: Vec<_> = leaving
                    .iter()
                    .map(|id| consensus::Change::Remove { id: *id })
                    .collect();
                if !steps.is_empty() {
                    member.propose_membership(&steps)?;
                    let leaving: Vec<_> = leaving.iter().map(ToString::to_string).collect();
                    tracing::info!(origins = leaving.join(", "), "origins are being removed");
                }
                Ok(Goal::Out(leaving, told))
            }
        }
    }
}

/// Seconds since 1970.
pub fn unix_seconds() -> u64 {
    node::clock::since_1970().as_secs()
}

impl From<consensus::Error> for Refused {
    fn from(error: consensus::Error) -> Self {
        let text = error.to_string();
        match error {
            consensus::Error::NotLeader(Some(leader)) => Self::Leads(leader),
            consensus::Error::NotLeader(None)
            | consensus::Error::NoLeader
            | consensus::Error::Busy
            | consensus::Error::Membership(consensus::Refusal::Pending) => {
                Self::Status(Status::unavailable(text))
            }
            consensus::Error::Size(_)
            | consensus::Error::Membership(_)
            | consensus::Error::Misbehaved(..) => Self::Status(Status::failed_precondition(text)),
        }
    }
}
