//! The heartbeats of edges, and the rule that an edge's lease counts from the last one.

use std::collections::VecDeque;
use std::time::Duration;

use ledger::expiry::HEARTBEAT_EVERY;
use model::EdgeLife;

use super::{EDGE_LEASE, Event, LedgerSimulation, Outcome};
use crate::net::Host;

/// An origin passes a heartbeat on to the leader within this time on its own clock.
const PASSED_ON_WITHIN: Duration = Duration::from_millis(500);

/// The Raft log commits an entry within this time while there is no fault.
const COMMITTED_WITHIN: Duration = Duration::from_millis(100);

impl LedgerSimulation {
    /// An edge in an origin's process sends no heartbeats. The open link renews its lease.
    pub(super) const fn sends_heartbeats(&self, edge: usize) -> bool {
        self.options.seed.wrapping_add(edge as u64) % 5 != 4
    }

    pub(super) fn send_heartbeat(&mut self, conn: u64) {
        let Some(edge) = self.conns.get(&conn).map(|it| it.edge) else {
            return;
        };
        if self.edges[edge].conn == Some(conn) {
            self.send_up(conn, None);
            let clock = self.clock(Host::Edge(edge));
            let next = clock.when(clock.at(self.now) + HEARTBEAT_EVERY);
            self.at(next - self.now, Event::Heartbeat { conn });
        }
    }

    /// The first edge of a quiet cluster loses power, and its link stays open. The Raft log must count it as lost one lease after
    /// its last heartbeat, and must keep the other edges.
    pub(super) fn check_power_loss(&mut self) -> Outcome {
        let lives = self
            .edges
            .iter()
            .map(|it| it.replica.as_ref().unwrap().life().clone());
        let lives: Vec<EdgeLife> = lives.collect();
        let before = self.known(&lives);
        if !self.sends_heartbeats(0) || !before[0] {
            return Ok(());
        }
        self.trace(format_args!("e0 loses power"));
        self.edges[0].paused = Some(VecDeque::new());
        // Each clock is up to a fifth too fast or too slow.
        let earliest = EDGE_LEASE * 5 / 6 - HEARTBEAT_EVERY * 5 / 4;
        let latest = (EDGE_LEASE + PASSED_ON_WITHIN) * 5 / 4 + COMMITTED_WITHIN;
        let began = self.now;
        while self.knows(&lives[0]) {
            if self.now > began + latest {
                return Err(format!(
                    "e0 has its lease {latest:?} after it has lost power"
                ));
            }
            self.step()?;
        }
        self.report.power_losses += 1;
        if self.now < began + earliest {
            let after = self.now - began;
            return Err(format!("e0 is lost only {after:?} after it has lost power"));
        }
        match self.known(&lives)[1..] == before[1..] {
            true => Ok(()),
            false => Err("a running edge is lost together with e0".to_owned()),
        }
    }

    fn known(&self, lives: &[EdgeLife]) -> Vec<bool> {
        lives.iter().map(|it| self.knows(it)).collect()
    }

    fn knows(&self, life: &EdgeLife) -> bool {
        let present = self.origins.iter().filter(|it| !it.gone);
        let mut members = present.filter_map(|it| it.member.as_ref());
        members.any(|it| it.ledger().knows(life))
    }
}
