//! How an origin notices that it was removed from its cluster, and what it does then.
//!
//! A removed member receives no messages, so it has to ask: while it is not up to date it
//! repeatedly asks the other origins whether they know of its removal. They name the stamp of its
//! data folder, and removals are committed entries of the log, so the answer is reliable.
//!
//! A removed origin takes no further part and is not ready. If `cluster.join` is set, an origin
//! that *starts* and finds that it was removed rejoins as a new member after
//! `cluster.rejoin_after`; its old files are set aside in the folder, not deleted. An origin that
//! is removed while it runs stays out until it is restarted: it is usually stopped next, and a new
//! voter that stops costs a majority.

use std::time::Duration;

use fabric::v1::ClusterStatus;
use model::NodeId;
use tokio::sync::watch;

use super::founding::{self, Discovery};
use super::handle::{RaftHandle, Stage};
use super::leadership::{Leadership, MemberState};

/// How long an origin may be behind its cluster before it asks whether it was removed, and the
/// pause before it asks again. Longer than an election and a usual start.
const ASK_EVERY: Duration = Duration::from_secs(2);

/// Resolves when another origin reports that the member with this folder was removed.
pub(super) async fn until_removed(
    discovery: &Discovery,
    raft: &RaftHandle,
    (me, stamp): (NodeId, u64),
    mut lead: watch::Receiver<Leadership>,
) {
    loop {
        let away = |lead: &Leadership| lead.state != MemberState::UpToDate;
        if lead.wait_for(away).await.is_err() {
            // The member has ended.
            return std::future::pending().await;
        }
        let back = tokio::time::timeout(ASK_EVERY, lead.wait_for(|lead| !away(lead)));
        if back.await.is_ok() {
            continue;
        }
        let heard = founding::ask_all_known(discovery, me, raft).await;
        let own = raft.status(false).await.map_or(0, |status| status.log);
        for (address, said) in &heard {
            if said.log != 0 && said.log != own {
                raft.rivals().suspect(address.clone());
            }
        }
        if let Some((address, _)) = heard.iter().find(|(_, said)| has_removed(said, me, stamp)) {
            tracing::debug!(%address, "reports that this origin was removed");
            return;
        }
    }
}

/// Whether the cluster with this status has removed the member with this folder.
fn has_removed(said: &ClusterStatus, me: NodeId, stamp: u64) -> bool {
    let mut departed = said.departed.iter();
    departed.any(|one| one.node == me.0.get() && one.stamp == stamp)
}

/// The usual reason why an origin no longer takes part.
pub(super) const REMOVED: &str = "it was removed from the cluster";

/// Reports, in the log and in the status, why this origin no longer takes part and what it does
/// next.
pub(super) fn report(
    raft: &RaftHandle,
    lead: &watch::Sender<Leadership>,
    (me, stamp): (NodeId, u64),
    (why, then): (&str, String),
) {
    tracing::warn!(node = %me, why, then, "this origin does not take part in the cluster");
    lead.send_replace(Leadership {
        state: MemberState::Removed,
        ..Leadership::default()
    });
    raft.enter(Stage::Removed {
        node: me,
        stamp,
        why: why.to_owned(),
        then,
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_folder_that_was_removed_is_meant() {
        let me = NodeId(std::num::NonZeroU64::new(3).unwrap());
        let member = |node, stamp| fabric::v1::Member {
            node,
            stamp,
            ..fabric::v1::Member::default()
        };
        let said = |departed: Vec<_>| ClusterStatus {
            departed,
            members: vec![member(3, 33)],
            ..ClusterStatus::default()
        };
        assert!(has_removed(
            &said(vec![member(2, 22), member(3, 33)]),
            me,
            33
        ));
        assert!(!has_removed(&said(vec![member(3, 34)]), me, 33));
        assert!(!has_removed(&said(vec![member(4, 33)]), me, 33));
        assert!(!has_removed(&said(Vec::new()), me, 33));
    }
}
