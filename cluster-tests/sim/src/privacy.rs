//! Who may get which frames of a channel's recording, and which frames must still exist, after any sequence of [`Act`]s.
//!
//! [`judge`] plays a random sequence on a [`Subject`], and compares the subject with the `model` after every act. The simulator's
//! subject has the machines of `settings` and `recording`. The cluster tests have a subject with real processes.

mod machines;
mod model;

use std::collections::BTreeSet;

pub use recording::broadcast::Visibility;
pub use recording::sessions::Audience;

use self::model::Model;
use crate::Dice;

/// Milliseconds of a frame.
pub const FRAME_MS: u64 = 100;

/// Frames from one key frame to the next.
pub const KEY_EVERY: u32 = 10;

/// Frames that an encoder on air sends after every act: more than a recording segment has.
pub const BATCH: u32 = 80;

/// A frame: the number of its publish, and its number in that publish.
pub type Frame = (u32, u32);

/// The number of the publishes of the rendition.
pub const RENDITION: u32 = 998;

/// How a subject names a broadcast: its ID, and a number that tells it from others with that ID.
pub type Name = (u64, u64);

/// Something that an encoder, an operator or a server does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Act {
    /// An encoder begins the publish with this number.
    Publish(u32),
    /// The encoder ends its publish, and a backup encoder takes over with this number.
    TakeOver(u32),
    /// The encoder ends its publish.
    Leave,
    /// The encoder's connection breaks.
    Lose,
    /// An hour passes without an encoder.
    Outage {
        /// A fallback is on air meanwhile.
        has_fallback: bool,
    },
    /// An encoder publishes the rendition with the suffix `_360p`, and ends that publish.
    Rendition,
    /// The channel gets qualities, which the server transcodes.
    Transcode,
    /// The rule with the suffix is gone, at the latest from the next start on, until the log is lost.
    RemoveRule,
    /// Recordings are kept for half an hour, until a round of retention is over.
    Expire,
    /// The channel's visibility changes.
    Switch {
        /// The channel is private from now on.
        is_private: bool,
        /// The channel's private broadcasts become public.
        opens_past: bool,
    },
    /// Sets the visibility of a broadcast.
    Set(Name, Visibility),
    /// Trims a broadcast to this range of milliseconds.
    Trim(Name, u64, u64),
    /// Ends the newest broadcast.
    End(Name),
    /// Deletes a broadcast.
    Delete(Name),
    /// Stops the recording of the broadcast that is on air.
    StopRecording,
    /// Starts the recording again.
    StartRecording,
    /// Takes a backup of the Raft log.
    BackUp,
    /// The server is killed, and starts again.
    Restart,
    /// The server is killed, and starts with the Raft log of the last backup and with all recordings.
    Restore,
    /// The server is killed, and starts with an empty Raft log and with all recordings. The channel is created again, as a public one.
    LoseLog,
}

/// A server with one recorded channel, which is public at first and has a link.
pub trait Subject {
    /// Whether the subject can let hours pass.
    const HAS_OUTAGES: bool;

    /// Returns when the act has taken effect.
    fn act(&mut self, act: Act);

    /// The encoder sends these frames. Returns when the origin has them.
    fn send(&mut self, frames: &[Frame]);

    /// The broadcast that is on air.
    fn on_air(&mut self) -> Name;

    /// A way in which a stranger can play the live stream or one of its renditions, if there is any.
    fn way_in(&mut self) -> Option<String>;

    /// The frames that operators get of one broadcast, in order.
    fn recording_of(&mut self, broadcast: Name) -> Vec<Frame>;

    /// The frames that an audience is offered, and all frames that it can get in any way. A subject whose reads may lag waits
    /// for a while until it has those that are `expected`.
    fn frames(
        &mut self,
        audience: Audience,
        expected: &BTreeSet<Frame>,
    ) -> (BTreeSet<Frame>, BTreeSet<Frame>);
}

/// What the sequences have covered.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Publishes that continued a broadcast.
    pub joins: u64,
    /// Publishes that opened another broadcast.
    pub splits: u64,
    /// Restored and lost logs.
    pub recoveries: u64,
    /// Frames that a stranger had to get, summed over all checks.
    pub shown: u64,
    /// Recorded frames that a stranger was not to get, summed over all checks.
    pub withheld: u64,
}

/// Plays the sequence of a seed on the simulator's subject.
///
/// # Errors
/// As [`judge`].
pub fn run(seed: u64, counts: &mut Counts) -> Result<(), String> {
    judge(&mut machines::Machines::new(seed), seed, 24, counts)
}

/// Plays `acts` random acts.
///
/// # Errors
/// The rule that was broken, with the acts until then.
pub fn judge<S: Subject>(
    subject: &mut S,
    seed: u64,
    acts: usize,
    counts: &mut Counts,
) -> Result<(), String> {
    let (mut dice, mut model) = (Dice::new(seed ^ 0x0b0a_dca5), Model::default());
    let mut done = Vec::new();
    while done.len() < acts {
        let Some(act) = model.choose(&mut dice, S::HAS_OUTAGES) else {
            continue;
        };
        let recording = match act {
            Act::Trim(name, ..) | Act::Delete(name) => subject.recording_of(name),
            _ => Vec::new(),
        };
        if matches!(act, Act::Trim(_, from_ms, _) if from_ms + 2_000 > recording.len() as u64 * FRAME_MS)
        {
            continue;
        }
        done.push(act);
        subject.act(act);
        model.apply(act, &recording, counts);
        let checked = check(subject, &mut model, counts);
        checked.map_err(|why| format!("act {}: {why}; the acts were {done:?}", done.len()))?;
    }
    Ok(())
}

fn check(subject: &mut impl Subject, model: &mut Model, counts: &mut Counts) -> Result<(), String> {
    if let Some(frames) = model.send() {
        subject.send(&frames);
        model.name_on_air(subject.on_air())?;
    }
    match (subject.way_in(), model.is_private()) {
        (Some(way), true) => return Err(format!("a stranger plays {way}")),
        (None, false) => return Err("a stranger cannot play the public channel".to_owned()),
        (Some(_), false) | (None, true) => {}
    }
    let recorded = model.frames(Audience::Operator).1.len();
    for audience in [Audience::Operator, Audience::Invited, Audience::Viewer] {
        let (must, may) = model.frames(audience);
        let (offered, reachable) = subject.frames(audience, &must);
        if let Some(frame) = reachable.union(&offered).find(|it| !may.contains(it)) {
            return Err(format!("{audience:?} gets the frame {frame:?}"));
        }
        if let Some(frame) = must.difference(&offered).next() {
            return Err(format!("{audience:?} lacks the frame {frame:?}"));
        }
        if audience == Audience::Viewer {
            counts.shown += must.len() as u64;
            counts.withheld += (recorded - may.len()) as u64;
        }
    }
    Ok(())
}
