//! The same world and rules with origins that have many streams: backlogs and replays keep only what edges have not confirmed.

use std::time::Duration;

use relay::Reach;

use super::origin::Origin;
use super::{BroadcastSimulation, Outcome, encoders};

/// Origins keep everything for 8 s after a fault, so faults are this many times rarer, and the run is as much longer.
const SLOWER: u32 = 5;

/// Plays one seed. A world with one edge is played again with local delivery.
///
/// # Errors
/// The rule that was broken, and when.
pub(crate) fn run_trimmed(seed: u64, trouble: Duration, trace: bool) -> Outcome {
    let world = || BroadcastSimulation::with(seed ^ 0x7472_696d, trace, 2, encoders::of);
    play(world(), trouble, "trimmed")?;
    let mut local = world();
    let [edge] = &mut local.edges[..] else {
        return Ok(());
    };
    edge.delivers_locally = true;
    play(local, trouble, "with local delivery")
}

fn play(mut world: BroadcastSimulation, trouble: Duration, name: &str) -> Outcome {
    world.pause_max *= SLOWER;
    world
        .origins
        .iter_mut()
        .for_each(Origin::assume_many_streams);
    // An origin releases nothing of a stream with `Reach::Past` viewers, so the first stream gets none.
    for viewer in &mut world.viewers {
        if viewer.key == super::stream_key(0) {
            viewer.reach = Reach::Live;
        }
    }
    let outcome = world.run(trouble * SLOWER);
    outcome.map_err(|error| format!("{:?}, {name}: {error}", world.now))?;
    match world.edges.iter().any(|edge| edge.releases > 0) {
        true => Ok(()),
        false => Err(format!("the end, {name}: no origin has released frames")),
    }
}
