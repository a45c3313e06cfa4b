//! Decides when an origin that starts may tell edges its applications.
//!
//! Edges let clients into applications that are not on the list without asking a script. So the list must include the
//! deployed applications, which are in the Raft log.

use std::time::{Duration, Instant};

use fabric::v1::ClusterStatus;

use origin_raft::{Leadership, MemberState};

/// How long an origin waits for a leader before it relies on its local state. An election takes less.
const LEADER_TIMEOUT: Duration = Duration::from_secs(2);

/// See the [module](self).
#[derive(Default)]
pub(super) struct Startup {
    leaderless_since: Option<Instant>,
}

impl Startup {
    /// Whether the local state is as complete as it can get. There is no `status` while the origin reads its log.
    pub(super) fn is_complete(
        &mut self,
        status: Option<&ClusterStatus>,
        lead: Leadership,
        now: Instant,
    ) -> bool {
        let is_restored = status.is_some_and(|it| !it.removed && it.applied >= it.committed);
        if !is_restored || lead.leader.is_some() {
            self.leaderless_since = None;
            return lead.state == MemberState::UpToDate;
        }
        now >= *self.leaderless_since.get_or_insert(now) + LEADER_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroU64;

    use model::NodeId;

    use super::*;

    #[test]
    fn an_origin_waits_until_it_has_caught_up_unless_there_is_no_leader() {
        let status = |applied, removed| ClusterStatus {
            committed: 9,
            applied,
            removed,
            ..ClusterStatus::default()
        };
        let lead = |has_leader: bool, state| Leadership {
            leader: has_leader.then_some(NodeId(NonZeroU64::MIN)),
            here: false,
            state,
        };
        let (restored, alone) = (Some(status(9, false)), lead(false, MemberState::Behind));
        for (status, lead, expected) in [
            (None, Leadership::default(), [false, false]),
            (Some(status(5, false)), alone, [false, false]),
            (Some(status(9, true)), alone, [false, false]),
            (
                restored.clone(),
                lead(true, MemberState::Behind),
                [false, false],
            ),
            (
                restored.clone(),
                lead(true, MemberState::Learner),
                [false, false],
            ),
            (
                restored.clone(),
                lead(true, MemberState::UpToDate),
                [true, true],
            ),
            (restored, alone, [false, true]),
        ] {
            let (mut startup, began) = (Startup::default(), Instant::now());
            let times = [began, began + LEADER_TIMEOUT];
            let found = times.map(|now| startup.is_complete(status.as_ref(), lead, now));
            assert_eq!(found, expected, "{status:?} {lead:?}");
        }
    }
}
