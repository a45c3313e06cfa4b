//! One stream with a main encoder, two backups and a fallback. They also stall, besides all faults of the world.
//!
//! | rule | checked |
//! |---|---|
//! | The best source is on air, and stays there | after the faults |
//! | A stalled or lost source gives way to the next one within [`CHANGE`] | one source after the other |
//! | An encoder replaces the fallback at once, and a backup only after it has been steady | when they return |
//! | A main encoder that keeps stalling does not return | after that |
//! | A source that cannot reach the log stays on air | after that |
//! | An edge that leaves gives the stream to a backup at another edge, for good | last |

use std::time::Duration;

use bytes::Bytes;
use relay::{Parting, Priority};

use super::encoders::Encoder;
use super::log::LOG;
use super::{BroadcastSimulation, Event, Outcome, PICTURE, RECOVERY, stream_key};

/// The places of the sources in the world.
const MAIN: usize = 0;
const BACKUP: usize = 1;
const THIRD: usize = 2;
const FALLBACK: usize = 3;
const CHANGE: Duration = Duration::from_secs(2);
/// Longer than `return_after` and a group of pictures.
const STEADY: Duration = Duration::from_secs(5);
/// For a minute after a hiccup, a source may pause for longer than [`CHANGE`]. The stalls among the faults are such hiccups.
const HICCUPS_FORGOTTEN: Duration = Duration::from_mins(1);

/// Plays one seed, with faults for this time.
///
/// # Errors
/// The rule that was broken, and when.
pub(crate) fn run_turns(seed: u64, trouble: Duration, trace: bool) -> Result<(), String> {
    let mut world = BroadcastSimulation::with(seed ^ 0x7075_726e, trace, 1, |_, dice| {
        let token = Bytes::from_static(if dice.in_thousand(300) { b"token" } else { b"" });
        let main = dice.in_thousand(500).then_some(Priority::MAIN);
        let others = [Priority::of_encoder(2), Priority::of_encoder(7)].map(Some);
        let encoders = [main]
            .into_iter()
            .chain(others)
            .map(|it| Encoder::source(stream_key(0), token.clone(), it));
        let fallback = Encoder::source(stream_key(0), Bytes::new(), Some(Priority::FALLBACK));
        encoders.chain([fallback]).collect()
    });
    let outcome = world.take_turns(trouble);
    outcome.map_err(|error| format!("turns, {:?}: {error}", world.now))
}

impl BroadcastSimulation {
    pub(super) fn stall(&mut self, encoder: usize, is_stalled: bool) {
        self.note(format_args!("encoder {encoder} stalls: {is_stalled}"));
        self.encoders[encoder].is_stalled = is_stalled;
    }

    fn take_turns(&mut self, trouble: Duration) -> Outcome {
        for _ in 0..trouble.as_secs() {
            let (encoder, at) = (
                self.dice.below(FALLBACK),
                self.dice.between(Duration::ZERO, trouble),
            );
            let time = self.dice.between(PICTURE, 2 * CHANGE);
            self.at(at, Event::Stall(encoder, time));
        }
        self.until(Duration::from_secs(1) + trouble)?;
        self.heal();
        self.until(self.now + RECOVERY + STEADY)?;
        self.check_recovery()?;
        self.stays_on_air(MAIN, HICCUPS_FORGOTTEN)?;

        self.stall(MAIN, true);
        self.comes_on_air(BACKUP, CHANGE)?;
        self.encoders[BACKUP].is_over = true;
        self.disconnect(BACKUP, Parting::Lost)?;
        self.comes_on_air(THIRD, CHANGE)?;
        self.stall(THIRD, true);
        self.comes_on_air(FALLBACK, CHANGE)?;
        self.stall(THIRD, false);
        self.comes_on_air(THIRD, CHANGE)?;
        for is_stalled in [false, true, false, true] {
            self.stall(MAIN, is_stalled);
            self.stays_on_air(THIRD, CHANGE)?;
        }
        self.stall(MAIN, false);
        self.comes_on_air(MAIN, STEADY)?;

        // The edge has seen a source wait, and so releases the name. The log never gets that release.
        self.stall(MAIN, true);
        for edge in 0..self.edges.len() {
            self.cuts.insert((edge, LOG));
            if let Some(attachment) = self.log.attachment(edge) {
                self.detach(attachment)?;
            }
        }
        self.until(self.now + Duration::from_millis(1_500))?;
        self.stall(MAIN, false);
        self.comes_on_air(MAIN, 6 * PICTURE)?;

        self.heal();
        self.until(self.now + RECOVERY + STEADY)?;
        let [main, third] = [MAIN, THIRD].map(|it| self.encoders[it].at.map(|(edge, _)| edge));
        match main.filter(|_| main != third) {
            Some(edge) => {
                let now = self.instant();
                self.edges[edge].placement.leave(now);
                self.drain(edge)?;
                self.comes_on_air(THIRD, CHANGE / 2)?;
                self.stays_on_air(THIRD, STEADY)
            }
            None => Ok(()),
        }
    }

    /// Whether all viewers get fresh pictures of this source.
    fn is_on_air(&self, source: usize) -> bool {
        let publication = self.encoders[source].at.map(|(_, publication)| publication);
        self.viewers.iter().all(|viewer| {
            let holder = viewer
                .last
                .and_then(|at| self.holders.get(&(viewer.key.clone(), at.epoch)));
            self.now - viewer.last_at < 5 * PICTURE
                && holder.is_some_and(|(it, _)| Some(*it) == publication)
        })
    }

    /// The source is on air after this time, and no other one was in between.
    fn comes_on_air(&mut self, source: usize, within: Duration) -> Outcome {
        let publishes = self.holders.len();
        self.until(self.now + within)?;
        match (self.is_on_air(source), self.holders.len() - publishes) {
            (true, 0 | 1) => Ok(()),
            (true, more) => Err(format!(
                "source {source} is on air only after {more} changes"
            )),
            (false, _) => Err(format!("source {source} is not on air after {within:?}")),
        }
    }

    fn stays_on_air(&mut self, source: usize, time: Duration) -> Outcome {
        let publishes = self.holders.len();
        self.until(self.now + time)?;
        let stays = self.is_on_air(source) && self.holders.len() == publishes;
        stays
            .then_some(())
            .ok_or(format!("source {source} has not stayed on air"))
    }
}
