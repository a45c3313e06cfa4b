//! Rules about what a majority must have on disk.

use std::time::Duration;

use model::{LogIndex, NodeId};

use super::{LedgerSimulation, Outcome};

impl LedgerSimulation {
    /// An origin becomes leader. A term has one leader, and a majority has its votes for it on disk.
    pub(super) fn check_elected(&mut self, place: usize, term: u64) -> Outcome {
        let id = self.origins[place].id;
        if let Some(other) = self.leaders.insert(term, id)
            && other != id
        {
            return Err(format!("{other} and {id} are leaders of term {term}"));
        }
        let voted = |disk: &crate::disk::Disk| {
            let synced = disk.hard_state();
            synced.term > term || (synced.term == term && synced.vote == Some(id))
        };
        self.check_majority(place, |world, voter| {
            voter == id || world.has_on_disk(voter, voted)
        })
        .map_err(|error| format!("o{place} leads term {term}, and votes are not on disk: {error}"))
    }

    /// An entry is applied for the first time. A majority has it on disk.
    pub(super) fn check_decided(&self, place: usize, index: LogIndex) -> Outcome {
        if self.is_changing() || self.now < self.changed + Duration::from_secs(2) {
            // It is unknown which members were the majority.
            return Ok(());
        }
        self.check_majority(place, |world, voter| {
            world.has_on_disk(voter, |disk| disk.reaches(index))
        })
        .map_err(|error| format!("o{place} applies entry {index}, which is not on disk: {error}"))
    }

    /// An edge attached and was sent the whole state, so it misses messages. This is wrong if its
    /// origin could have sent all entries that it lacks.
    pub(super) fn check_resumed(&self, conn: u64, known: bool) -> Outcome {
        let Some(conn) = self.conns.get(&conn) else {
            return Ok(());
        };
        let (edge, origin) = (&self.edges[conn.edge], &self.origins[conn.origin]);
        let remembers =
            origin.life == conn.lives.1 && origin.remembers.is_some_and(|from| from <= edge.seen);
        if known && remembers && edge.seen > LogIndex(0) {
            return Err(format!(
                "e{} has seen entry {}, and gets the whole state from o{}, which can send all after {:?}",
                conn.edge, edge.seen, conn.origin, origin.remembers
            ));
        }
        Ok(())
    }

    /// Checks that a condition holds for a majority of the voters that an origin knows.
    fn check_majority(&self, place: usize, holds: impl Fn(&Self, NodeId) -> bool) -> Outcome {
        let Some(membership) = &self.origins[place].membership else {
            return Ok(());
        };
        for voters in [&membership.voters, &membership.outgoing] {
            let having: Vec<_> = voters.iter().filter(|voter| holds(self, **voter)).collect();
            if !voters.is_empty() && having.len() <= voters.len() / 2 {
                return Err(format!("only {having:?} of {voters:?}"));
            }
        }
        Ok(())
    }

    /// Whether a condition holds for the disk of an origin. It counts as met for a lost disk.
    fn has_on_disk(&self, id: NodeId, holds: impl Fn(&crate::disk::Disk) -> bool) -> bool {
        self.origins
            .iter()
            .find(|origin| origin.id == id)
            .is_some_and(|origin| origin.disk_lost || origin.gone || holds(&origin.disk))
    }
}
