//! The stages of a channel before its broadcast: the rehearsal, and "starting soon".
//!
//! | stage | begins | ends |
//! |---|---|---|
//! | rehearsal | by a request; with `manual_start` also when a broadcast has ended | by a request |
//! | starting soon | by a request, unless an encoder is on air | by a request, or when an encoder is on air |
//!
//! Both ends of a rehearsal end the open broadcast, so a rehearsal is a hidden broadcast of its own.

use std::collections::{BTreeMap, BTreeSet};

use access::channel::ChannelName;
use ledger::tables::{Draft, Tables};
use model::{Epoch, StreamKey};
use recording::broadcast::{Broadcast, Presence};

use crate::channel::{Changes, Channel};
use crate::{Refusal, broadcast, record, rendition};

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

/// Completes a request with what follows from its stages, and notes its cues.
///
/// # Errors
/// The request would put the poster on air beside an encoder.
pub(crate) fn complete(
    draft: &mut Draft<'_>,
    (stream, row): (&StreamKey, &mut Channel),
    changes: &mut Changes,
    now_ms: u64,
) -> Result<(), Refusal> {
    if changes
        .rehearsal
        .or(changes.manual_start)
        .or(changes.starting_soon)
        .is_none()
    {
        return Ok(());
    }
    let newest = broadcast::read_newest(draft, stream);
    let id = newest.as_ref().map_or(0, |it| it.id.0);
    let open = newest.filter(|it| it.ending(it.log, now_ms).is_none() || it.awaits_successor());
    let presence = open.as_ref().map_or(Presence::Left, |it| it.presence);
    if changes.starting_soon == Some(true) {
        if presence == Presence::OnAir {
            let why =
                "an encoder is on air, and the poster would not replace it: stop the encoder first";
            return Err(Refusal::Refused(why.to_owned()));
        }
        row.cues.starting_ms = now_ms.max(row.cues.starting_ms + 1);
    }
    if changes.manual_start == Some(!row.settings.manual_start) {
        match presence {
            Presence::Left => changes.rehearsal = changes.rehearsal.or(changes.manual_start),
            Presence::OnAir | Presence::Covered | Presence::Lost => {}
        }
        row.cues.live_after = id.saturating_sub((presence != Presence::Left).into());
    }
    if row.settings.rehearsal && changes.rehearsal == Some(false) {
        row.cues.live_after = id;
        // The broadcast would inherit the stop of the rehearsal's recording.
        if open.is_some_and(|it| it.is_stopped(record::time_of(draft.peek(), stream))) {
            changes.record.get_or_insert(true);
        }
    }
    Ok(())
}

/// The channels that return to their rehearsal when their broadcast ends.
pub fn awaiting_end(tables: &Tables) -> impl Iterator<Item = ChannelName> {
    let rows = Channel::all(tables);
    rows.filter(|(_, it)| it.settings.manual_start && !it.settings.rehearsal)
        .map(|(name, _)| name)
}

/// Returns a channel with a manual start to its rehearsal if its broadcast has ended. Returns whether that has happened.
///
/// The row of a running broadcast also expires while the origins lack a majority, so `is_published` must be known, too.
pub fn rehearse_if_ended(
    draft: &mut Draft<'_>,
    name: &ChannelName,
    is_published: bool,
    (log, now_ms): (u64, u64),
) -> bool {
    let Some(row) = draft.get::<Channel>(name.as_str()) else {
        return false;
    };
    let has_ended = |it: Broadcast| {
        let may_run = is_published && matches!(it.presence, Presence::OnAir | Presence::Covered);
        it.id.0 > row.cues.live_after && it.ending(log, now_ms).is_some() && !may_run
    };
    let is_due = row.settings.manual_start
        && !row.settings.rehearsal
        && !row.settings.starting_soon
        && broadcast::read_newest(draft, &name.stream()).is_some_and(has_ended);
    if is_due {
        Channel::edit(draft, &name.stream(), |it| it.settings.rehearsal = true);
    }
    is_due
}

/// Whether an operator has ended the broadcast of this publish. Such a publish is not lost, so nobody waits for its return.
#[must_use]
pub fn has_ended(tables: &Tables, stream: &StreamKey, epoch: Epoch) -> bool {
    let ended = Channel::of(tables, stream).and_then(|it| it.cues.ended);
    ended.is_some_and(|(encoder, last)| (encoder..=last).contains(&epoch.0))
}

/// An operator ends the stream's broadcast; see [`ended`](crate::channel::Cues::ended). An encoder that reconnects at once must find the rehearsal.
pub fn note_end(draft: &mut Draft<'_>, stream: &StreamKey, (encoder, last): (Epoch, Epoch)) {
    Channel::edit(draft, stream, |it| {
        it.cues.ended = Some((encoder.0, last.0));
        it.settings.rehearsal |= it.settings.manual_start;
        it.settings.starting_soon = false;
    });
}
