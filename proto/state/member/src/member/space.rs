//! Joins the [`Space`] of the members.

use ledger::Shortage;
use model::NodeId;

use super::Member;
use crate::disk::can_be_replaced;
use crate::space::Space;

impl Member {
    /// Another member has sent its [`Self::space_to_send`].
    pub fn handle_space(&mut self, from: NodeId, space: Space) {
        if self.node.membership().has(from) {
            self.spaces.insert(from, space);
        }
    }

    /// What this member sends along with its messages. Followers hear only from the leader, so the leader speaks for all.
    #[must_use]
    pub fn space_to_send(&self) -> Space {
        if self.leads {
            self.space()
        } else {
            self.own_space()
        }
    }

    /// The space of the cluster, as far as this member knows.
    #[must_use]
    pub fn space(&self) -> Space {
        let own = self.own_space();
        if !self.leads {
            let leader = self.node.role().2.and_then(|id| self.spaces.get(&id));
            return leader.map_or(own, |all| Space {
                memory: Space::least_memory(own.memory, all.memory),
                ..*all
            });
        }
        let (membership, own_id) = (self.node.membership(), self.setup.consensus.id);
        let members = self.spaces.iter().filter(|(id, _)| membership.has(**id));
        let memories = members.map(|(_, space)| space.memory);
        let is_short = |id: &NodeId| {
            let space = if *id == own_id {
                Some(&own)
            } else {
                self.spaces.get(id)
            };
            space.is_some_and(|space| space.is_disk_short)
        };
        let voters = &membership.voters;
        // A minority with full disks uses up its reserves and leaves, and the clients notice nothing.
        let is_disk_short = voters.iter().any(is_short) && {
            let silent = self.node.silent();
            let healthy = voters
                .iter()
                .filter(|id| !is_short(id) && !silent.contains(id));
            !can_be_replaced(voters.len(), healthy.count())
        };
        Space {
            memory: memories.fold(own.memory, Space::least_memory),
            is_disk_short,
        }
    }

    /// What the clients of the cluster lack.
    #[must_use]
    pub fn shortage(&self) -> Shortage {
        self.space().shortage(self.ledger.counts())
    }

    pub(super) fn own_space(&self) -> Space {
        Space {
            memory: self.setup.memory,
            is_disk_short: self.is_disk_short,
        }
    }
}
