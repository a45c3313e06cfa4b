//! Turns requests and timeouts into inputs of a channel's [show](crate::show), and tells others what its state means for them.
//!
//! Both ends of a rehearsal end the open broadcast, so a rehearsal is a hidden broadcast of its own.

use std::collections::{BTreeMap, BTreeSet};

use access::channel::ChannelName;
use ledger::tables::{Draft, Tables};
use model::{Epoch, StreamKey};
use recording::Started;
use recording::broadcast::{Broadcast, Ending, Presence};

use crate::channel::{Changes, Channel, Job};
use crate::show::{Input, State};
use crate::{Refusal, broadcast, closure, record, rendition};

/// The stages of all channels, by the paths of their streams.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Stages {
    /// Includes published renditions.
    pub rehearsed: BTreeSet<String>,
    /// The streams of private channels, with their published renditions.
    pub private: BTreeSet<String>,
    /// Each stream with [`starting_ms`](crate::channel::Cues::starting_ms).
    pub starting_soon: BTreeMap<String, u64>,
}

/// The stages that the scheduler of jobs must know.
#[must_use]
pub fn all(tables: &Tables) -> Stages {
    let mut stages = Stages::default();
    for (name, row) in Channel::all(tables) {
        let paths = || {
            let renditions = rendition::streams(&name, &row).map(|stream| stream.path());
            renditions.chain([name.path()])
        };
        if row.settings.rehearsal {
            stages.rehearsed.extend(paths());
        }
        if row.settings.private {
            stages.private.extend(paths());
        }
        if row.settings.starting_soon {
            stages
                .starting_soon
                .insert(name.path(), row.cues.starting_ms);
        }
    }
    stages
}

/// The state of a channel's show at a wall time.
#[must_use]
pub fn state(tables: &Tables, stream: &StreamKey, row: &Channel, now_ms: u64) -> State {
    row.state(open_broadcast(tables, stream, now_ms).as_ref())
}

/// A restore ends every broadcast. The row `Started` names the former log until just after that, while the data is closed.
fn open_broadcast(tables: &Tables, stream: &StreamKey, now_ms: u64) -> Option<Broadcast> {
    let row = broadcast::newest(tables, stream).filter(|_| !closure::is_restored(tables))?;
    let log = (tables.get::<Started>("").row).map_or(row.log, |started| started.log);
    (row.ending(log, now_ms).is_none() || row.log == log && row.awaits_successor()).then_some(row)
}

/// Carries out the part of a request that concerns the show, and takes that part out of `changes`.
///
/// # Errors
/// The show's state refuses the request.
pub(crate) fn handle_request(
    draft: &mut Draft<'_>,
    (stream, row): (&StreamKey, &mut Channel),
    changes: &mut Changes,
    now_ms: u64,
) -> Result<(), Refusal> {
    let (rehearsal, starting_soon) = (changes.rehearsal.take(), changes.starting_soon.take());
    let manual_start = changes.manual_start.take();
    if rehearsal.or(manual_start).or(starting_soon).is_none() {
        return Ok(());
    }
    let newest = broadcast::read_newest(draft, stream);
    let id = newest.as_ref().map_or(0, |newest| newest.id.0);
    let open = open_broadcast(draft.peek(), stream, now_ms);
    let open = open.as_ref();
    let before = row.state(open);
    if manual_start == Some(!row.settings.manual_start) {
        row.settings.manual_start ^= true;
        row.handle(open, Input::ChangeStart)?;
        let is_running = open.is_some_and(|open| open.presence != Presence::Left);
        row.cues.live_after = id.saturating_sub(is_running.into());
    }
    let inputs: &[Input] = match (rehearsal, starting_soon) {
        (Some(true), _) => &[Input::Rehearse],
        (_, Some(true)) => &[Input::StartSoon],
        (Some(false), Some(false)) => &[Input::TakeOffAir, Input::GoLive],
        (Some(false), None) => &[Input::GoLive],
        (None, Some(false)) => &[Input::TakeOffAir],
        (None, None) => &[],
    };
    for input in inputs {
        row.handle(open, *input)?;
    }
    if inputs == [Input::StartSoon] {
        row.cues.starting_ms = now_ms.max(row.cues.starting_ms + 1);
    }
    if before == State::Rehearsal && !row.settings.rehearsal {
        row.cues.live_after = id;
        // The broadcast would inherit the stop of the rehearsal's recording.
        if open.is_some_and(|open| open.is_stopped(record::time_of(draft.peek(), stream))) {
            changes.record.get_or_insert(true);
        }
    }
    Ok(())
}

/// An operator ends the stream's broadcast; see [`ended`](crate::channel::Cues::ended). Call this before the broadcast is closed.
pub fn note_end(
    draft: &mut Draft<'_>,
    stream: &StreamKey,
    (encoder, last): (Epoch, Epoch),
    now_ms: u64,
) {
    let open = open_broadcast(draft.peek(), stream, now_ms);
    Channel::edit(draft, stream, |row| {
        let _never_refused = row.handle(open.as_ref(), Input::End);
        row.cues.ended = Some((encoder.0, last.0));
    });
}

/// Whether a new encoder of a channel, or of one of its published renditions, must wait for the operator.
#[must_use]
pub fn holds_encoders(tables: &Tables, stream: &StreamKey) -> bool {
    let source = rendition::source(tables, stream).map(|name| name.stream());
    Channel::of(tables, source.as_ref().unwrap_or(stream))
        .is_some_and(|row| row.state(None).holds_encoders())
}

/// The channels whose state a [timeout](time_out) may change, each with whether it is [ended](State::Ended).
pub fn awaiting_timeout(tables: &Tables) -> impl Iterator<Item = (ChannelName, bool)> {
    Channel::all(tables).filter_map(|(name, row)| {
        let state = row.state(None);
        let is_ended = state == State::Ended;
        (is_ended || row.settings.manual_start && state == State::OffAir)
            .then_some((name, is_ended))
    })
}

/// What the Raft leader has seen of a channel's encoders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoders {
    /// The stream is published. The row of a running broadcast also expires while the origins lack a majority.
    pub is_published: bool,
    /// No encoder has waited for the operator for `record.session_gap`.
    pub have_given_up: bool,
}

/// Prepares a channel for its next show once no encoder is expected back. Returns whether the channel's row has changed.
pub fn time_out(
    draft: &mut Draft<'_>,
    name: &ChannelName,
    encoders: Encoders,
    (log, now_ms): (u64, u64),
) -> bool {
    let (stream, Some(mut row)) = (name.stream(), draft.get::<Channel>(name.as_str())) else {
        return false;
    };
    let has_ended = |newest: Broadcast| {
        let was_running = matches!(newest.presence, Presence::OnAir | Presence::Covered);
        newest.id.0 > row.cues.live_after
            && newest.ending(log, now_ms).is_some()
            && !(encoders.is_published && was_running)
    };
    let before = row.state(None);
    let is_due = if before == State::Ended {
        // A camera that is unreachable now sends again by itself.
        let is_camera = |job: &Job| job.definition.kind == jobs::Kind::Pull;
        encoders.have_given_up && !row.jobs.iter().any(is_camera)
    } else {
        broadcast::read_newest(draft, &stream).is_some_and(has_ended)
    };
    let has_changed =
        is_due && row.handle(None, Input::TimeOut).is_ok() && row.state(None) != before;
    if has_changed {
        draft.put(name.as_str(), Some(&row));
    }
    has_changed
}

/// Whether an operator has ended a channel's newest broadcast, and no poster has followed.
#[must_use]
pub fn is_over(tables: &Tables, stream: &StreamKey) -> bool {
    broadcast::newest(tables, stream).is_some_and(|newest| newest.ending == Some(Ending::Ended))
        && Channel::of(tables, stream).is_some_and(|row| !row.settings.starting_soon)
}

/// Whether a publisher that was on air under the epoch `earlier` has missed the end of its broadcast, and goes on under `epoch`.
/// That happens at an edge that was frozen or cut off.
#[must_use]
pub fn has_missed_end(tables: &Tables, stream: &StreamKey, earlier: Epoch, epoch: Epoch) -> bool {
    let ended = Channel::of(tables, stream).and_then(|row| row.cues.ended);
    ended.is_some_and(|(_, last)| (1..=last).contains(&earlier.0) && last < epoch.0)
}

/// Whether an operator has ended the broadcast of this publish. Such a publish is not lost, so nobody waits for its return.
#[must_use]
pub fn has_ended(tables: &Tables, stream: &StreamKey, epoch: Epoch) -> bool {
    let ended = Channel::of(tables, stream).and_then(|it| it.cues.ended);
    ended.is_some_and(|(encoder, last)| (encoder..=last).contains(&epoch.0))
}
