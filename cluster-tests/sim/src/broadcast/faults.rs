//! Faults, drawn one after another.

use std::time::Duration;

use relay::Parting;

use super::log::LOG;
use super::{BroadcastSimulation, Event, Outcome};
use crate::net::Host;

impl BroadcastSimulation {
    pub(super) fn fault(&mut self) -> Outcome {
        if self.is_healed {
            return Ok(());
        }
        let pause = self.dice.between(Duration::from_millis(50), self.pause_max);
        self.at(pause, Event::Fault);
        let edge = self.dice.below(self.edges.len());
        let origin = self.dice.below(self.origins.len());
        let encoder = self.dice.below(self.encoders.len());
        let (least, most) = (Duration::from_millis(50), Duration::from_secs(4));
        let repair = self.dice.between(least, most);
        match self.dice.below(12) {
            0 | 1 => self.kill_for(origin, repair),
            // The next time it ends.
            2 if self.origins[origin].is_draining() => self.kill_for(origin, repair),
            2 if self.origins[origin].is_up => {
                self.note(format_args!("o{origin} drains"));
                self.origins[origin].drain();
                self.drain_origin(origin);
            }
            2 => {}
            3 => self.break_links(|link| link.edge == edge && link.origin == origin),
            4 | 5 => {
                self.note(format_args!("e{edge} cannot reach o{origin}"));
                let host = Host::Origin(origin);
                self.cuts.insert((edge, host));
                self.at(repair, Event::Repair(edge, host));
                self.break_links(|link| link.edge == edge && link.origin == origin);
            }
            6 => {
                self.note(format_args!("e{edge} cannot reach the log"));
                self.cuts.insert((edge, LOG));
                self.at(repair * 2, Event::Repair(edge, LOG));
                if let Some(attachment) = self.log.attachment(edge) {
                    self.at(Duration::from_millis(1), Event::Detach(attachment));
                }
            }
            7 => self.disconnect(encoder, Parting::Ended)?,
            8 => self.disconnect(encoder, Parting::Lost)?,
            9 => {
                self.change_disk(origin, encoder.is_multiple_of(2));
                let viewer = self.dice.below(self.viewers.len());
                self.unsubscribe(viewer)?;
                self.at(repair, Event::Join(viewer));
            }
            _ => self.fall_silent(encoder),
        }
        Ok(())
    }

    /// The folder for recordings of an origin fails or recovers. It may stay failed: live streams must not depend on it.
    pub(super) fn change_disk(&mut self, origin: usize, is_writable: bool) {
        if self.origins[origin].is_up {
            self.note(format_args!("o{origin} can record: {is_writable}"));
            self.origins[origin].set_writable(is_writable);
            self.drain_origin(origin);
        }
    }

    /// Kills an origin, and starts it again after this time.
    fn kill_for(&mut self, origin: usize, repair: Duration) {
        if self.origins[origin].is_up {
            self.kill(origin);
            self.at(repair, Event::Restart(origin));
        }
    }
}
