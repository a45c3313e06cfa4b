//! The same world and rules with origins that have many streams: backlogs and replays keep only what edges have not confirmed.

use std::time::Duration;

use relay::Reach;

use super::origin::Origin;
use super::{Outcome, World, encoders};

/// Origins keep everything for 8 s after a fault, so faults are this many times rarer, and the run is as much longer.
const SLOWER: u32 = 5;

/// Plays one seed.
///
/// # Errors
/// The rule that was broken, and when.
pub(crate) fn run_trimmed(seed: u64, trouble: Duration, trace: bool) -> Outcome {
    let mut world = World::with(seed ^ 0x7472_696d, trace, 2, encoders::of);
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
    outcome.map_err(|error| format!("{:?}, trimmed: {error}", world.now))?;
    match world.edges.iter().any(|edge| edge.releases > 0) {
        true => Ok(()),
        false => Err("the end, trimmed: no origin has released frames".to_owned()),
    }
}
