//! Where broadcasts begin and end. A wrong split is harmless and a wrong join leaks or deletes, so in doubt a publish opens another
//! broadcast.

use std::cmp::Ordering;

use model::{Epoch, LogIndex, Position};

use super::{Broadcast, Ending, Label, Presence, Visibility};
use crate::segment_name::Segment;

/// A backup encoder takes over within this time after the publisher before it has left.
pub const TAKEOVER_MS: u64 = 10_000;

/// A fallback keeps a broadcast open for this long, so that it does not join two days' shows.
const COVERED_MS_MAX: u64 = 12 * 3_600_000;

/// The title of a rehearsal, until an operator names it.
const REHEARSAL: &str = "Rehearsal";

/// What the origin that carries a publish knows of it. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Observation {
    /// The publish.
    pub epoch: Epoch,
    /// The first epoch of the same publisher; 0 if the publisher has taken over from another one.
    pub began: Epoch,
    /// The publish is a fallback.
    pub is_fallback: bool,
    /// The publisher has asked to replace the recording.
    pub replaces: bool,
    /// The publish is recorded.
    pub is_recorded: bool,
    /// The frame at which an operator has started the recording.
    pub recorded_from: Option<u64>,
    /// [`Presence::OnAir`] while the publish runs, and then how it has ended.
    pub presence: Presence,
    /// The number of the next frame.
    pub next: u64,
    /// The stream's newest [opening](model::Floor::opening) when `next` was read.
    pub opening: Epoch,
    /// When the publish arrived.
    pub since_ms: u64,
    /// When the publish was last seen.
    pub at_ms: u64,
    /// The clock that has given these times.
    pub clock: Clock,
}

/// One setting of the wall clock of a process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// Identifies the process that has this clock; 0 if that process is unknown.
    pub id: u64,
    /// The date that this setting gives to a fixed instant.
    pub zero_ms: u64,
}

impl Clock {
    /// By how much the clock was set forward until `later`; 0 for the clock of another process.
    const fn step_ms(self, later: Self) -> i64 {
        match self.id == later.id {
            true => later.zero_ms.wrapping_sub(self.zero_ms).cast_signed(),
            false => 0,
        }
    }
}

impl Observation {
    /// Dates the observation by the present setting of its clock.
    pub const fn redate(&mut self, clock: Clock) {
        let step_ms = self.clock.step_ms(clock);
        self.since_ms = self.since_ms.saturating_add_signed(step_ms);
        self.at_ms = self.at_ms.saturating_add_signed(step_ms);
        self.clock = clock;
    }
}

/// The settings that decide about a stream's broadcasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Terms {
    /// The name of the Raft log.
    pub log: u64,
    /// `record.session_gap`.
    pub gap_ms: u64,
    /// The visibility of the stream's channel, if there is a channel. A channel in rehearsal is [`Visibility::Hidden`].
    pub channel: Option<Visibility>,
    /// The publish may have begun under the Raft log that a restore has replaced. This log does not know who could watch it.
    pub is_foreign: bool,
}

/// How often a running publish is observed again. After a crash, the pause counts from the last observation.
#[must_use]
pub fn heartbeat_ms(gap_ms: u64) -> u64 {
    (gap_ms / 4).clamp(10_000, 60_000)
}

/// The rows that an observation changes. `newest` is the stream's newest broadcast, with the entry that wrote its row.
///
/// Only channels and recorded streams get rows, so a chat with thousands of short publishes adds nothing to the Raft log.
#[must_use]
pub fn observe(
    newest: Option<(&Broadcast, LogIndex)>,
    seen: &Observation,
    terms: &Terms,
) -> Vec<Broadcast> {
    let is_wanted = !seen.is_fallback && (seen.is_recorded || terms.channel.is_some());
    let mut opened = is_wanted.then(|| open(seen.epoch, seen, terms));
    if let Some(row) = opened.as_mut().filter(|_| terms.is_foreign) {
        (row.is_hidden, row.is_private, row.ending) = (true, true, Some(Ending::Ended));
        row.stop = newest.and_then(|(before, _)| before.stop);
    }
    let Some((before, version)) = newest.filter(|(it, _)| it.log == terms.log) else {
        return Vec::from_iter(opened);
    };
    let mut row = before.clone();
    row.follow_step(seen);
    match seen.epoch.cmp(&row.last_epoch()) {
        Ordering::Less => {}
        Ordering::Greater if seen.is_fallback => row.note_fallback(seen, terms),
        Ordering::Equal if row.awaits_successor() => {
            let id = Epoch(version.0.max(row.id.max(seen.epoch).0.saturating_add(1)));
            return vec![Broadcast {
                first_frame: seen.next,
                began_ms: seen.at_ms,
                recorded_from: row.recorded_from,
                stop: row.stop,
                ..open(id, seen, terms)
            }];
        }
        Ordering::Equal if row.presence == Presence::Left => {}
        Ordering::Equal => row.note_encoder(seen, terms),
        Ordering::Greater => match (row.is_continued_by(seen, terms), row.ending, opened) {
            (true, None, Some(opened)) if row.is_hidden_check(seen, terms) => {
                let (ending, stop) = (Some(Ending::Edited), row.stop);
                let ended = Broadcast {
                    ending,
                    ..before.clone()
                };
                return vec![ended, Broadcast { stop, ..opened }];
            }
            (true, None, _) => {
                row.add_epoch(seen.epoch);
                row.presence = Presence::Left;
                row.open_until_ms = 0;
                row.note_encoder(seen, terms);
            }
            (true, Some(Ending::Switched | Ending::Edited), Some(opened)) => {
                let stop = row.stop;
                return vec![Broadcast { stop, ..opened }];
            }
            (_, _, Some(opened)) => {
                row.close(Ending::OffAir, seen.since_ms);
                let ending = row.ending;
                return vec![
                    Broadcast {
                        ending,
                        ..before.clone()
                    },
                    opened,
                ];
            }
            (_, _, None) => return Vec::new(),
        },
    }
    Vec::from_iter((row != *before).then_some(row))
}

/// The label of a segment. `rows` are the broadcasts with its epoch, the newest first. A segment with frames of two broadcasts
/// belongs to the private one.
#[must_use]
pub fn label(rows: &[Broadcast], segment: &Segment) -> Option<Label> {
    let (mut overlapped, mut until) = (Vec::new(), u64::MAX);
    for row in rows {
        let from = row.first_frame_in(segment.epoch);
        if from <= segment.next && segment.first < until {
            overlapped.push(row);
        }
        until = from;
    }
    let strictest = overlapped
        .into_iter()
        .max_by_key(|it| (it.is_private, !it.is_deleted, it.is_hidden));
    strictest.map(Broadcast::label)
}

fn open(id: Epoch, seen: &Observation, terms: &Terms) -> Broadcast {
    let is_rehearsal = terms.channel == Some(Visibility::Hidden);
    let mut row = Broadcast {
        id,
        is_hidden: is_rehearsal,
        is_rehearsal,
        title: if is_rehearsal { REHEARSAL } else { "" }.to_owned(),
        log: terms.log,
        tag: Label::tag_of([terms.log, id.0, seen.epoch.0]),
        epochs: vec![seen.epoch],
        began_ms: seen.since_ms,
        is_private: terms.channel > Some(Visibility::Public),
        ..Broadcast::default()
    };
    row.note_encoder(seen, terms);
    row
}

impl Broadcast {
    /// Whether the rest of a running publish is another broadcast: the channel's visibility has changed, or this one was deleted.
    #[must_use]
    pub fn awaits_successor(&self) -> bool {
        (self.ending == Some(Ending::Switched) || self.is_deleted)
            && self.presence == Presence::OnAir
    }

    /// Whether no encoder is on air, and the next one would continue the broadcast or take over its stop.
    #[must_use]
    pub fn is_interrupted(&self, log: u64, now_ms: u64) -> bool {
        let is_over = matches!(self.ending, Some(Ending::OffAir | Ending::Ended));
        self.presence != Presence::OnAir
            && self.log == log
            && now_ms <= self.open_until_ms
            && !is_over
    }

    /// Dates the row by the clock of an observation, so that a step of that clock is neither time on air nor a part of a pause.
    ///
    /// A step forward in a pause stays: the machine may have slept, and its next publish may be another day's.
    fn follow_step(&mut self, seen: &Observation) {
        let step_ms = self.clock.step_ms(seen.clock);
        let is_followed = match seen.epoch.cmp(&self.last_epoch()) {
            Ordering::Less => false,
            Ordering::Equal => self.presence != Presence::Left,
            Ordering::Greater if seen.is_fallback => self.presence == Presence::Covered,
            Ordering::Greater => step_ms < 0,
        };
        if step_ms == 0 || !is_followed {
            return;
        }
        let (from, until) = (self.began_ms, self.aired_ms);
        self.earlier_dates = Some(match &self.earlier_dates {
            Some(known) => from.min(*known.start())..=until.max(*known.end()),
            None => from..=until,
        });
        for date in [
            &mut self.began_ms,
            &mut self.aired_ms,
            &mut self.open_until_ms,
        ] {
            *date = date.saturating_add_signed(step_ms);
        }
        self.clock = seen.clock;
    }

    fn is_continued_by(&self, seen: &Observation, terms: &Terms) -> bool {
        let has_left = self.presence == Presence::Left;
        let is_renewal = seen.began != Epoch(0) && seen.began <= self.last_epoch();
        let taken_until = if has_left {
            self.aired_ms
        } else {
            self.open_until_ms
        };
        let is_takeover =
            seen.began == Epoch(0) && seen.since_ms <= taken_until.saturating_add(TAKEOVER_MS);
        let is_reconnect = terms.gap_ms > 0 && seen.since_ms <= self.open_until_ms;
        is_renewal || is_takeover || is_reconnect && !seen.replaces
    }

    /// Whether an operator has hidden the broadcast on air and has then stopped its encoder, as after a sound check. A backup encoder
    /// that takes over at once stays hidden.
    fn is_hidden_check(&self, seen: &Observation, terms: &Terms) -> bool {
        let is_late = seen.since_ms > self.aired_ms.saturating_add(TAKEOVER_MS);
        self.is_hidden
            && self.presence == Presence::Left
            && (seen.began > self.last_epoch() || seen.began == Epoch(0) && is_late)
            && terms.channel != Some(Visibility::Hidden)
    }

    fn note_encoder(&mut self, seen: &Observation, terms: &Terms) {
        let epoch = seen.epoch;
        let from = seen.recorded_from.map(|seq| Position { epoch, seq });
        self.recorded_from = self.recorded_from.max(from);
        // The fallback's origin may have been faster.
        if self.presence == Presence::Covered && seen.presence != Presence::Left {
            return;
        }
        let at_ms = seen.at_ms.max(self.aired_ms);
        if self.set_presence(seen.presence, at_ms, terms) {
            (self.aired_ms, self.clock) = (at_ms, seen.clock);
        }
    }

    /// A fallback after an orderly end is no part of the broadcast.
    fn note_fallback(&mut self, seen: &Observation, terms: &Terms) {
        let is_in_time = seen.since_ms <= self.open_until_ms.saturating_add(TAKEOVER_MS);
        if self.ending.is_some() || self.presence == Presence::Left || !is_in_time {
            return;
        }
        if self.presence == Presence::OnAir {
            self.aired_ms = self.aired_ms.max(seen.since_ms);
        }
        let limit_ms = self.aired_ms.saturating_add(COVERED_MS_MAX);
        let presence = match seen.presence == Presence::OnAir && seen.at_ms < limit_ms {
            true => Presence::Covered,
            false => Presence::Lost,
        };
        if self.set_presence(presence, seen.at_ms.min(limit_ms), terms) {
            self.clock = seen.clock;
        }
    }

    /// Returns false if the row knows that already. So a repeated observation causes no entry.
    fn set_presence(&mut self, presence: Presence, at_ms: u64, terms: &Terms) -> bool {
        let heartbeat_ms = heartbeat_ms(terms.gap_ms);
        let unnoticed_ms = match presence {
            Presence::OnAir | Presence::Covered => 2 * heartbeat_ms,
            Presence::Lost | Presence::Left => 0,
        };
        let until_ms = at_ms.saturating_add(terms.gap_ms.saturating_add(unnoticed_ms));
        let is_due = until_ms >= self.open_until_ms.saturating_add(heartbeat_ms / 2);
        let is_news = is_due || presence != self.presence;
        if is_news {
            (self.presence, self.open_until_ms) = (presence, until_ms);
        }
        is_news
    }
}
