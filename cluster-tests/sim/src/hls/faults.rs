//! Faults, drawn one after another.

use std::time::Duration;

use relay::Parting;

use super::HlsSimulation;
use super::edge::{Edge, skew_ms};
use super::link::{TO_EDGE, TO_ORIGIN};
use super::origin::Origin;

impl HlsSimulation {
    pub(super) fn fault(&mut self) {
        let edge = self.dice.below(self.edges.len());
        let origin = self.dice.below(self.origins.len());
        // Some last longer than the replay of a publisher reaches back.
        let longest = Duration::from_secs([1, 4, 14][self.dice.below(3)]);
        let until = self.now + self.dice.between(Duration::ZERO, longest);
        match self.dice.below(16) {
            0..=2 => {
                let all: [&[usize]; 3] = [&[TO_ORIGIN], &[TO_EDGE], &[TO_ORIGIN, TO_EDGE]];
                let directions = all[self.dice.below(3)];
                self.note(format_args!(
                    "e{edge} and o{origin} are cut in {directions:?} until {until:?}"
                ));
                for direction in directions {
                    self.cuts.entry((edge, origin)).or_default()[*direction] = until;
                }
            }
            3 => {
                self.note(format_args!("e{edge} is paused until {until:?}"));
                self.edges[edge].paused_until = until;
            }
            4 => {
                self.note(format_args!("o{origin} is paused until {until:?}"));
                self.origins[origin].paused_until = until;
            }
            5 => self.kill_origin(origin, until),
            6 => self.kill_edge(edge),
            7 => {
                self.note(format_args!("o{origin} drops its backlogs"));
                self.origins[origin].stream.shed();
            }
            8 => {
                let skew_ms = skew_ms(&mut self.dice);
                self.note(format_args!("the clock of e{edge} is set to {skew_ms} ms"));
                self.edges[edge].skew_ms = skew_ms;
            }
            9 => {
                self.note(format_args!("e{edge} reads its backlog again"));
                match self.dice.in_thousand(500) {
                    true => self.edges[edge].replace_packager(),
                    false => self.edges[edge].attach(),
                }
            }
            _ => self.disturb_publish(origin, until),
        }
    }

    fn disturb_publish(&mut self, origin: usize, until: Duration) {
        let mut ingests = self.ingests.iter_mut();
        let Some((&number, ingest)) = ingests.find(|(_, ingest)| ingest.ends_at.is_none()) else {
            return;
        };
        let what = match self.dice.below(9) {
            0 => return self.restart(number),
            1 => {
                (ingest.preferred, ingest.link) = (origin, None);
                "moves"
            }
            2 | 3 => {
                ingest.encoder.changes += 1;
                "changes its configuration"
            }
            4 => {
                ingest.encoder.time.0 = [0, 50_000, 1 << 33][self.dice.below(3)];
                "sets its timestamps"
            }
            6 => {
                ingest.encoder.paused_until[0] = until;
                "pauses its video"
            }
            7 => {
                ingest.encoder.paused_until[1] = until;
                "pauses its audio"
            }
            5 => {
                ingest.ends_at = Some(until);
                self.reconnect_at = Some(self.now);
                "loses the name, and its edge learns it later"
            }
            _ => {
                self.ingests.remove(&number).unwrap().end(Parting::Ended);
                self.reconnect_at = Some(until);
                "ends"
            }
        };
        self.note(format_args!("the publish {what}"));
    }

    fn kill_origin(&mut self, origin: usize, until: Duration) {
        self.note(format_args!("o{origin} is down until {until:?}"));
        for edge in 0..self.edges.len() {
            self.close((edge, origin));
        }
        self.origins[origin] = Origin::new(self.limits);
        self.origins[origin].paused_until = until;
    }

    pub(super) fn kill_edge(&mut self, edge: usize) {
        self.note(format_args!("e{edge} restarts"));
        for origin in 0..self.origins.len() {
            self.close((edge, origin));
        }
        self.edges[edge] = Edge::new(&mut self.dice);
        self.ingests.retain(|_, ingest| ingest.edge != edge);
        if self.ingests.values().all(|it| it.ends_at.is_some()) {
            self.reconnect_at.get_or_insert(self.now);
        }
    }

    /// Ends all faults. Wall clocks stay wrong.
    pub(super) fn heal(&mut self) {
        self.note(format_args!("all faults are repaired"));
        self.cuts.clear();
        for ingest in self.ingests.values_mut() {
            ingest.encoder.paused_until = [Duration::ZERO; 2];
        }
        let edges = self.edges.iter_mut().map(|edge| &mut edge.paused_until);
        let origins = self.origins.iter_mut().map(|it| &mut it.paused_until);
        let ends = self
            .ingests
            .values_mut()
            .filter_map(|it| it.ends_at.as_mut());
        for until in edges
            .chain(origins)
            .chain(ends)
            .chain(&mut self.reconnect_at)
        {
            *until = self.now;
        }
    }
}
