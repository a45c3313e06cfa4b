//! What a member does at every interval of contacts.

use std::time::Instant;

use consensus::{Change, Peer, Progress};
use ledger::Command;

use super::Member;
use crate::limits::PROMOTE_LAG;
use crate::output::Output;
use crate::peer::{self, Kind};

impl Member {
    pub(super) fn request_freshness(&mut self) {
        if let Some(request) = self.freshness.due(self.now)
            && self.node.handle_read(request).is_err()
        {
            self.freshness.handle_unsent();
        }
    }

    /// A state that is on its way for too long is sent again.
    pub(super) fn give_up_states(&mut self, now: Instant) {
        let stuck = self.sending.extract_if(.., |_, until| *until <= now);
        for (peer, _) in stuck {
            self.node.handle_snapshot_sent(peer, false);
        }
    }

    /// Every member keeps the names until the ledger has them, so that the next leader reports what
    /// the one before did not.
    pub(super) fn report_removed(&mut self) {
        if self.leads {
            for origin in self.removed.clone() {
                self.queue(Command::OriginRemoved(origin).encode());
            }
        }
    }

    /// The leader must know all edges that any member is in contact with.
    pub(super) fn report_contacts(&mut self) {
        let contacts = self.watchers.take_contacts();
        if self.leads {
            self.leases.handle_contact(&contacts, self.lease_time());
        } else if let (_, _, Some(leader)) = self.node.role()
            && !contacts.is_empty()
        {
            let body = peer::encode_contacts(&contacts);
            let message = self.to_peer(Kind::Contacts, leader, &body);
            self.outputs.push_back(Output::ToPeer {
                to: leader,
                message,
            });
        }
    }

    /// A learner that has caught up becomes a voter.
    pub(super) fn promote(&mut self) {
        if !self.leads || self.node.membership().learners.is_empty() {
            return;
        }
        let status = self.node.status();
        let caught_up = |peer: &Peer| match peer.progress {
            Progress::Replicating => peer.matched.0 + PROMOTE_LAG >= status.commit.0,
            // A learner that was sent the state gets nothing else while nothing is written, and
            // lacks nothing then.
            Progress::Probing => peer.matched >= status.last,
            Progress::Snapshot => false,
        };
        let ready = status.peers.iter().find(|peer| {
            status.membership.learners.contains(&peer.id) && peer.active && caught_up(peer)
        });
        if let Some(ready) = ready {
            // Another change may be pending; then this one comes later.
            let _ = self
                .node
                .propose_membership(&[Change::Promote { id: ready.id }]);
        }
    }
}
