//! Sequences of faults that have broken a rule. Unlike a seed, a script stays the same when the simulator changes.

use std::time::Duration;

use media::Limits;

use super::origin::Origin;
use super::{HlsSimulation, Outcome, TICK};

impl HlsSimulation {
    /// One origin with backlogs of this size, and a stream that has run for a while.
    fn running(backlog_bytes: usize) -> Result<Self, String> {
        let mut world = Self::new(0, backlog_bytes, false);
        world.origins = vec![Origin::new(world.limits)];
        world.pass(Duration::from_millis(8_700))?;
        Ok(world)
    }

    fn pass(&mut self, time: Duration) -> Outcome {
        (0..time.as_millis() / TICK.as_millis()).try_for_each(|_| self.step())
    }

    /// An edge that does not carry the publish.
    fn other_edge(&self) -> usize {
        (self.ingests.values().next().unwrap().edge + 1) % self.edges.len()
    }
}

/// The second drop found an empty backlog, and so kept no configurations. An edge that subscribed afterwards knew only the
/// track whose configuration had changed since, and packed segments without the other track under the usual names.
#[test]
fn an_edge_that_subscribes_after_two_drops_of_the_backlog_has_both_tracks() -> Outcome {
    let mut world = HlsSimulation::running(Limits::DEFAULT.bytes)?;
    world.origins[0].paused_until = world.now + Duration::from_secs(2);
    world.origins[0].stream.shed();
    world.ingests.values_mut().next().unwrap().encoder.changes += 1;
    world.pass(Duration::from_secs(1))?;
    world.kill_edge(world.other_edge());
    world.origins[0].stream.shed();
    world.recover()
}

/// The edge misses frames while the publish continues. `low.m3u8` took every time without an open segment for the end of a
/// publish, and listed its last finished segment as unfinished again.
#[test]
fn an_edge_that_misses_frames_of_a_small_backlog_withdraws_nothing() -> Outcome {
    for gives_up in [false, true] {
        let mut world = HlsSimulation::running(32 << 10)?;
        let (edge, pause) = (world.other_edge(), Duration::from_secs(20));
        world.check_listings(edge)?;
        world.edges[edge].paused_until = world.now + pause;
        world.edges[edge].gives_up_at = Some(if gives_up { world.now } else { Duration::MAX });
        world.pass(pause)?;
        world.recover()?;
    }
    Ok(())
}
