//! The events about broadcasts. The entry that changes a broadcast also has its event, so no crash loses one.
//!
//! An event first waits in the [`Course`] of its broadcast. The Raft leader then [numbers](number) it. With one counter in every such
//! entry, the broadcasts of different streams would conflict with each other.

use access::channel::ChannelName;
use ledger::tables::{Draft, Tables};
use model::{StreamKey, VhostName};
use recording::broadcast::{Broadcast, Ending, Presence, TAKEOVER_MS, Visibility};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::channel::Channel;
use crate::row::json_table;

/// Numbered events that the Raft log keeps.
pub const KEPT: u64 = 2_000;

/// Events that wait in one row. Beyond that, a further pause takes the place of the last one.
const WAITING_MAX: usize = 32;

/// A transaction ends with the row that crosses this size.
const STEP_BYTES: usize = 128 << 10;

/// An event, under the name of the Raft log and its number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// The type and the fields, as `docs/shows.md#events` describes them.
    pub what: Value,
}

json_table!(Event, "events");

/// The number of the newest event, or of the newest one that the webhook has. The key begins with the name of the Raft log.
#[derive(Serialize, Deserialize)]
struct Count(u64);

json_table!(Count, "event-counts");

/// A broadcast whose last event is not numbered yet, under the key of the broadcast's row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Course {
    /// The path of the broadcast's stream.
    stream: String,
    phase: Phase,
    waiting: Vec<Event>,
}

json_table!(Course, "broadcast-courses");

/// What the events so far say about a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Phase {
    OnAir,
    Paused,
    /// The recording may not be complete yet.
    Ended,
    Done,
}

impl Course {
    fn add(&mut self, phase: Phase, at_ms: u64, what: Value) {
        if phase == Phase::Paused && self.waiting.len() >= WAITING_MAX {
            self.waiting.truncate(self.waiting.len() - 2);
        }
        self.phase = phase;
        self.waiting.push(Event { at_ms, what });
    }
}

fn describe(
    tables: &Tables,
    (stream, row): (&StreamKey, &Broadcast),
    kind: &str,
    reason: &str,
) -> Value {
    let channel = Channel::of(tables, stream).and(ChannelName::of(stream));
    json!({
        "type": kind,
        "channel": channel.as_ref().map(ChannelName::as_str),
        "stream": stream.path(),
        "broadcast": row.public_id().0,
        "title": row.title,
        "visibility": match row.visibility() {
            Visibility::Public => "public",
            Visibility::Private => "private",
            Visibility::Hidden => "hidden",
        },
        "rehearsal": row.is_rehearsal,
        "reason": reason,
    })
}

const fn reason_for(ending: Ending) -> &'static str {
    match ending {
        Ending::OffAir => "off_air",
        Ending::Ended => "ended",
        Ending::Switched => "switched",
        Ending::Edited => "edited",
    }
}

/// Adds the events for a change of the broadcast with this key.
pub(crate) fn note(
    draft: &mut Draft<'_>,
    (key, stream): (&str, &StreamKey),
    before: Option<&Broadcast>,
    row: &Broadcast,
) {
    let is_foreign = before.is_none() && row.ending == Some(Ending::Ended);
    if row.log == 0 || is_foreign || before == Some(row) {
        return;
    }
    let known = draft.get::<Course>(key);
    let event = |kind, reason| describe(draft.peek(), (stream, row), kind, reason);
    let progress = |row: &Broadcast| (row.presence, row.last_epoch(), row.aired_ms);
    let sends = row.presence == Presence::OnAir
        && row.ending.is_none()
        && before.is_none_or(|before| progress(before) != progress(row));
    let mut course = known.clone().unwrap_or_else(|| Course {
        stream: stream.path(),
        phase: Phase::Done,
        waiting: Vec::new(),
    });
    if before.is_none() {
        let is_within_publish = row.id != row.first_epoch();
        let reason = if is_within_publish {
            "switched"
        } else {
            "encoder"
        };
        course.add(Phase::OnAir, row.began_ms, event("broadcast.began", reason));
    }
    let at_ms = row.aired_ms;
    match (course.phase, row.ending) {
        (Phase::OnAir | Phase::Paused, Some(ending)) => {
            course.add(
                Phase::Ended,
                at_ms,
                event("broadcast.ended", reason_for(ending)),
            );
        }
        (Phase::OnAir, None) if row.presence != Presence::OnAir => {
            let has_stopped = row.presence == Presence::Left;
            let reason = if has_stopped { "unpublished" } else { "lost" };
            course.add(Phase::Paused, at_ms, event("broadcast.paused", reason));
        }
        // An encoder whose edge was cut off for long continues a broadcast whose time was over.
        (Phase::Paused | Phase::Ended | Phase::Done, None) if sends => {
            course.add(Phase::OnAir, at_ms, event("broadcast.resumed", "encoder"));
        }
        (Phase::OnAir | Phase::Paused | Phase::Ended | Phase::Done, _) => {}
    }
    store(draft, key, known, course);
}

fn store(draft: &mut Draft<'_>, key: &str, known: Option<Course>, course: Course) {
    let is_needed = course.phase != Phase::Done || !course.waiting.is_empty();
    let course = is_needed.then_some(course);
    if course != known {
        draft.put(key, course.as_ref());
    }
}

/// A broadcast whose last event is still to come.
#[derive(Clone, Debug)]
pub struct Unfinished {
    /// The key of the broadcast's row.
    pub key: String,
    /// The broadcast's stream.
    pub stream: StreamKey,
    /// The broadcast's row.
    pub row: Broadcast,
    /// The broadcast has ended, so only its recording is awaited.
    pub has_ended: bool,
}

/// The broadcasts whose last event is still to come, also those that a restore has ended.
#[must_use]
pub fn unfinished(tables: &Tables) -> Vec<Unfinished> {
    let courses = tables.rows::<Course>();
    let courses = courses.filter(|(_, course)| course.phase != Phase::Done);
    let found = courses.filter_map(|(key, course)| {
        Some(Unfinished {
            stream: StreamKey::at_path(VhostName::default_vhost(), &course.stream).ok()?,
            row: tables.get::<Broadcast>(key).row?,
            has_ended: course.phase == Phase::Ended,
            key: key.to_owned(),
        })
    });
    found.collect()
}

impl Unfinished {
    /// Adds the events that no entry has caused: the pause after a crash, and the end when no encoder returns. Call this only while the
    /// stream has had no publisher for a few seconds, or while the broadcast is not on air.
    pub fn review(&self, draft: &mut Draft<'_>, log: u64, now_ms: u64) {
        let known = draft.get::<Course>(&self.key);
        let (Some(mut course), Some(row)) = (known.clone(), draft.get::<Broadcast>(&self.key))
        else {
            return;
        };
        let event = |kind, reason| describe(draft.peek(), (&self.stream, &row), kind, reason);
        if row != self.row || draft.bytes() >= STEP_BYTES {
            return;
        }
        if course.phase == Phase::OnAir {
            course.add(Phase::Paused, now_ms, event("broadcast.paused", "lost"));
        }
        let ending = row.ending(log, now_ms.saturating_sub(TAKEOVER_MS));
        if let Some(ending) = ending.filter(|_| course.phase == Phase::Paused) {
            course.add(
                Phase::Ended,
                now_ms,
                event("broadcast.ended", reason_for(ending)),
            );
        }
        store(draft, &self.key, known, course);
    }

    /// Adds the last event of a broadcast that has ended. `recording` has the seconds and the bytes of its complete recording, if any.
    pub fn finish(&self, draft: &mut Draft<'_>, recording: Option<(u64, u64)>, now_ms: u64) {
        let known = draft.get::<Course>(&self.key);
        let ended = known.clone().filter(|course| course.phase == Phase::Ended);
        let (Some(mut course), Some(row)) = (ended, draft.get::<Broadcast>(&self.key)) else {
            return;
        };
        course.phase = Phase::Done;
        if let Some((seconds, bytes)) = recording.filter(|_| !row.is_deleted) {
            let reason = reason_for(row.ending.unwrap_or(Ending::OffAir));
            let mut what = describe(
                draft.peek(),
                (&self.stream, &row),
                "recording.ready",
                reason,
            );
            (what["seconds"], what["bytes"]) = (seconds.into(), bytes.into());
            course.add(Phase::Done, now_ms, what);
        }
        store(draft, &self.key, known, course);
    }
}

fn event_key(log: u64, number: u64) -> String {
    format!("{log:016x}/{number:016x}")
}

fn last_key(log: u64) -> String {
    format!("{log:016x}/last")
}

fn delivered_key(log: u64) -> String {
    format!("{log:016x}/delivered")
}

/// Numbers some of the waiting events, and removes the numbered ones that a backup has brought. With `has_webhook`, events go
/// on waiting rather than displace one that the webhook lacks.
pub fn number(draft: &mut Draft<'_>, log: u64, has_webhook: bool) {
    let tables = draft.peek().clone();
    let mut last = tables
        .get::<Count>(&last_key(log))
        .row
        .map_or(0, |count| count.0);
    if last == 0 {
        for key in tables.keys::<Event>("") {
            if draft.bytes() >= STEP_BYTES {
                return;
            }
            draft.remove::<Event>(key);
        }
    }
    let delivered = delivered(&tables, log).filter(|_| has_webhook);
    let courses = tables.rows::<Course>();
    let mut courses = Vec::from_iter(courses.filter(|(_, course)| !course.waiting.is_empty()));
    // The keys put a stream's newest broadcast first.
    courses.reverse();
    for (key, course) in courses {
        let count = course.waiting.len() as u64;
        if draft.bytes() >= STEP_BYTES || delivered.is_some_and(|until| last + count > until + KEPT)
        {
            break;
        }
        for event in &course.waiting {
            last += 1;
            draft.put(&event_key(log, last), Some(event));
            if let Some(oldest) = last.checked_sub(KEPT) {
                draft.remove::<Event>(&event_key(log, oldest));
            }
            draft.put(&last_key(log), Some(&Count(last)));
        }
        let numbered = Course {
            waiting: Vec::new(),
            ..course.clone()
        };
        store(draft, key, Some(course), numbered);
    }
}

/// The numbered events after the one with this number.
pub fn after(tables: &Tables, log: u64, number: u64) -> impl Iterator<Item = (u64, Event)> {
    let last = tables
        .get::<Count>(&last_key(log))
        .row
        .map_or(0, |count| count.0);
    let numbers = number.max(last.saturating_sub(KEPT)) + 1..=last;
    numbers.filter_map(move |number| Some((number, tables.get(&event_key(log, number)).row?)))
}

/// The number of the newest event that the webhook has. `None` if no origin of this Raft log has had a webhook.
#[must_use]
pub fn delivered(tables: &Tables, log: u64) -> Option<u64> {
    let count = tables.get::<Count>(&delivered_key(log)).row;
    count.map(|count| count.0)
}

/// The webhook has all events up to this number.
pub fn note_delivered(draft: &mut Draft<'_>, log: u64, number: u64) {
    let key = delivered_key(log);
    let known = draft.get::<Count>(&key).map_or(0, |count| count.0);
    draft.put(&key, Some(&Count(known.max(number))));
}
