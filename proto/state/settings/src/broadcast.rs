//! The rows of [broadcasts](recording::broadcast): where they are stored, and how publishes, channels and operators change them.

mod conversion;
mod withdrawals;

use access::channel::ChannelName;
use ledger::tables::{Draft, Tables};
use model::{Epoch, LogIndex, StreamKey};
use recording::broadcast::{
    self, Broadcast, Edit, Ending, Label, Observation, Presence, Terms, Visibility,
};
use recording::sessions::{Audience, Decisions, Unlabelled};
use recording::{Marks, Recording, Segment, Started, Witnessed};

pub use self::conversion::{convert, unconverted};
pub(crate) use self::withdrawals::withdrawals;
use crate::channel::Channel;
use crate::show::Input;
use crate::{chat, erasure, events, past, rendition, rule};

/// How long the row of a broadcast stays after its end, also without a recording.
const KEPT_MS: u64 = 90 * DAY_MS;

const DAY_MS: u64 = 86_400_000;

/// Rows that one transaction removes.
const PRUNED_MAX: usize = 200;

/// What an origin knows without the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The name of the Raft log.
    pub log: u64,
    /// `record.session_gap`.
    pub gap_ms: u64,
}

/// Names of streams have no control characters, so no stream's prefix begins another's.
fn prefix(stream: &StreamKey) -> String {
    format!("{stream}\t")
}

/// The newest broadcast comes first. Rows that were made of stored segments follow the others, because their IDs may be of any log.
fn key(stream: &StreamKey, row: &Broadcast) -> String {
    let is_adopted = u8::from(row.log == 0);
    format!("{stream}\t{is_adopted}{:016x}-{}", !row.id.0, row.tag)
}

/// The name of the stream that has the row with this key.
#[must_use]
pub fn stream_of(key: &str) -> &str {
    key.split('\t').next().unwrap_or_default()
}

/// The broadcasts that publishes have opened, the newest first.
fn opened(tables: &Tables, stream: &StreamKey) -> impl Iterator<Item = Broadcast> {
    let keys = tables.keys::<Broadcast>(&format!("{stream}\t0"));
    keys.filter_map(|key| tables.get(key).row)
}

/// The stream's newest broadcast, which may be deleted.
#[must_use]
pub fn newest(tables: &Tables, stream: &StreamKey) -> Option<Broadcast> {
    opened(tables, stream).next()
}

/// The broadcast with this ID and tag that a publish has opened.
#[must_use]
pub fn find(tables: &Tables, stream: &StreamKey, (id, tag): (u64, u64)) -> Option<Broadcast> {
    tables.get(&format!("{stream}\t0{:016x}-{tag}", !id)).row
}

/// As [`newest`], on the condition that the stream's broadcasts do not change.
pub(crate) fn read_newest(draft: &mut Draft<'_>, stream: &StreamKey) -> Option<Broadcast> {
    draft.depend_on::<Broadcast>(&prefix(stream));
    newest(draft.peek(), stream)
}

/// The broadcasts that have a publish of this log, the newest first. There are several if the channel's visibility has changed.
#[must_use]
pub fn of_epoch(tables: &Tables, stream: &StreamKey, epoch: Epoch, log: u64) -> Vec<Broadcast> {
    let recent = opened(tables, stream).take_while(|it| it.last_epoch() >= epoch);
    Vec::from_iter(recent.filter(|it| it.log == log && it.has_epoch(epoch)))
}

/// The broadcast that a publish belonged to at a wall time.
#[must_use]
pub fn of_publish(
    tables: &Tables,
    stream: &StreamKey,
    epoch: Epoch,
    wall_ms: u64,
) -> Option<Broadcast> {
    let recent = opened(tables, stream).take_while(|row| row.last_epoch() >= epoch);
    let mut rows = recent.filter(|row| row.has_epoch(epoch) && row.was_on_air(wall_ms));
    // A broadcast that began within the publish has another ID than its first epoch.
    let row = rows.find(|row| row.began_ms <= wall_ms || row.id <= epoch);
    row.or_else(|| {
        let keys = tables.keys::<Broadcast>(&format!("{stream}\t1"));
        let mut adopted = keys.filter_map(|key| tables.get::<Broadcast>(key).row);
        adopted.find(|row| row.has_epoch(epoch) && row.was_on_air(wall_ms))
    })
}

/// The broadcast that was on air or paused at a wall time.
#[must_use]
pub fn open_at(tables: &Tables, stream: &StreamKey, wall_ms: u64) -> Option<Broadcast> {
    let row = opened(tables, stream).find(|row| row.began_ms <= wall_ms)?;
    (wall_ms <= row.open_until_ms().unwrap_or(row.aired_ms)).then_some(row)
}

/// What the [followed tables](crate::follow) say about who gets the stream's segments. The catalog may open more.
///
/// What release 0.4.0 has recorded of a published rendition is as closed as its channel's recording of that time.
#[must_use]
pub fn rows(tables: &Tables, stream: &StreamKey) -> Decisions {
    let (mut unlabelled, mut broadcasts) = own_rows(tables, stream);
    if tables.get::<Marks>(&stream.to_string()).version != LogIndex(0) {
        unlabelled = Unlabelled::all(Visibility::Hidden);
    }
    if let Some(channel) = rendition::source(tables, stream) {
        let (least, closing) = rows(tables, &channel.stream()).for_renditions();
        unlabelled.recorded = unlabelled.recorded.max(least);
        broadcasts.extend(closing);
    }
    let mut decisions = Decisions::new(unlabelled, broadcasts);
    decisions.witnessed = Witnessed::of(tables);
    decisions
}

fn own_rows(tables: &Tables, stream: &StreamKey) -> (Unlabelled, Vec<Broadcast>) {
    let unlabelled = tables.get::<Unlabelled>(&stream.to_string()).row;
    let keys = tables.keys::<Broadcast>(&prefix(stream));
    let broadcasts = keys.filter_map(|key| tables.get(key).row);
    (unlabelled.unwrap_or_default(), broadcasts.collect())
}

/// [`rows`], with the evidence of the catalog. Only origins have that.
#[must_use]
pub fn decisions(tables: &Tables, stream: &StreamKey) -> Decisions {
    with_catalog(rows(tables, stream), tables, stream)
}

fn with_catalog(rows: Decisions, tables: &Tables, stream: &StreamKey) -> Decisions {
    let since = Epoch(tables.enabled().unwrap_or_default().0);
    let listed = tables.get::<Recording>(&stream.to_string()).row;
    rows.with_catalog(since, &listed.unwrap_or_default())
}

/// The newest entry that has changed the [`rows`] of a stream.
#[must_use]
pub fn version(tables: &Tables, stream: &StreamKey) -> LogIndex {
    let keys = tables.keys::<Broadcast>(&prefix(stream));
    let broadcasts = keys.map(|key| tables.get::<Broadcast>(key).version);
    let source = rendition::source(tables, stream).map(|name| version(tables, &name.stream()));
    let others = [
        tables.get::<Unlabelled>(&stream.to_string()).version,
        tables.get::<Started>("").version,
    ];
    broadcasts
        .chain(source)
        .chain(others)
        .max()
        .unwrap_or_default()
}

/// Who the viewers of a stream are, at least: the gate admits only invited ones to a private channel.
#[must_use]
pub fn audience(tables: &Tables, stream: &StreamKey) -> Audience {
    match Channel::of(tables, stream).is_some_and(|it| it.settings.private) {
        true => Audience::Invited,
        false => Audience::Viewer,
    }
}

/// The channels whose broadcast has lost its encoder before `started_ms` and is still open, each with the time of that loss.
/// A server that has started then knows of these outages in no other way. A restore ends every broadcast.
pub fn interrupted(
    tables: &Tables,
    started_ms: u64,
    now_ms: u64,
) -> impl Iterator<Item = (ChannelName, u64)> {
    let channels = tables
        .keys::<Channel>("")
        .flat_map(str::parse::<ChannelName>);
    let started = tables.get::<Started>("").row;
    // Just after a restore, the row `Started` still names the former log. The data is closed during that time.
    let log = started
        .filter(|_| !crate::closure::is_restored(tables))
        .map(|row| row.log);
    channels.filter_map(move |name| {
        let row = newest(tables, &name.stream())?;
        let is_open = row.presence != Presence::Left && row.ending(log?, now_ms).is_none();
        (is_open && row.aired_ms < started_ms).then_some((name, row.aired_ms))
    })
}

/// Stores a row.
pub fn put(draft: &mut Draft<'_>, stream: &StreamKey, row: &Broadcast) {
    let key = key(stream, row);
    let before = draft.peek().get::<Broadcast>(&key).row;
    draft.put(&key, Some(row));
    events::note(draft, (&key, stream), before.as_ref(), row);
    if let Some(name) = ChannelName::of(stream)
        && newest(draft.peek(), stream).as_ref() == Some(row)
        && (draft.get::<Channel>(name.as_str())).is_some_and(|it| it.settings.chat)
    {
        chat::follow(draft, &name, row);
    }
}

/// Changes the stored row of a broadcast, or else `row` itself. Returns the result.
pub fn change(
    draft: &mut Draft<'_>,
    stream: &StreamKey,
    row: &Broadcast,
    change: impl FnOnce(&mut Broadcast),
) -> Broadcast {
    let mut row = draft.get(&key(stream, row)).unwrap_or_else(|| row.clone());
    let earlier = row.clone();
    change(&mut row);
    put(draft, stream, &row);
    let closes = |newest| withdrawals::closes_running(&earlier, &row, &newest);
    if newest(draft.peek(), stream).is_some_and(closes) {
        past::close(draft, stream);
    }
    row
}

/// Stores what an origin has seen of a publish. A repeated call changes nothing.
pub fn observe(draft: &mut Draft<'_>, stream: &StreamKey, seen: &Observation, setup: Setup) {
    // An edge outlasts a restore, and continues its publishes under new epochs.
    let (tables, is_renewal) = (draft.peek(), (Epoch(1)..seen.epoch).contains(&seen.began));
    let is_foreign = is_renewal
        && rule::follows_restore(tables)
        && Channel::of(tables, stream).is_some()
        && newest(tables, stream).is_none_or(|row| row.log != setup.log);
    observe_as(draft, stream, (seen, is_foreign), setup);
}

/// See [`Terms::is_foreign`]. While the data is closed after a restore, no other publish can begin.
fn observe_as(
    draft: &mut Draft<'_>,
    stream: &StreamKey,
    (seen, is_foreign): (&Observation, bool),
    setup: Setup,
) {
    if crate::position(draft.peek()).is_none() || setup.log == 0 {
        return;
    }
    let is_counted = past::observe(draft, stream, seen);
    let channel = ChannelName::of(stream).and_then(|it| draft.get::<Channel>(it.as_str()));
    let terms = Terms {
        log: setup.log,
        gap_ms: setup.gap_ms,
        is_foreign: is_foreign || crate::closure::is_restored(draft.peek()),
        channel: channel.map(|it| match it.settings.rehearsal {
            true => Visibility::Hidden,
            false => visibility(it.settings.private),
        }),
    };
    let before = newest(draft.peek(), stream);
    if let Some(row) = &before {
        let _ = draft.get::<Broadcast>(&key(stream, row));
        if !is_counted && row.awaits_successor() && row.last_epoch() == seen.epoch {
            return;
        }
    }
    let tables = draft.peek();
    let version = |row| tables.get::<Broadcast>(&key(stream, row)).version;
    let mut rows = broadcast::observe(before.as_ref().map(|row| (row, version(row))), seen, &terms);
    let opening = past::floor(tables, stream).opening;
    let is_new = |row: &Broadcast| {
        let is_stored = |stored: &Broadcast| stored.log == row.log && stored.has_epoch(seen.epoch);
        row.first_epoch() == seen.epoch && !before.as_ref().is_some_and(is_stored)
    };
    // An origin that hangs may report a rehearsal only after the rehearsal has ended.
    if let Some(first) = rows
        .last_mut()
        .filter(|row| seen.epoch < opening && is_new(row))
    {
        if !is_counted {
            return;
        }
        first.close_unseen_beginning();
        let rest = broadcast::observe(Some((first, LogIndex(opening.0))), seen, &terms);
        rows.extend(rest);
    }
    for row in rows.iter_mut().filter(|row| row.has_epoch(seen.epoch)) {
        let listed = tables.get::<Recording>(&stream.to_string()).row;
        row.choose_id(before.as_ref(), &listed.unwrap_or_default());
    }
    rows.iter().for_each(|it| put(draft, stream, it));
    let is_on_air =
        |row: &&Broadcast| row.presence == Presence::OnAir && row.last_epoch() == seen.epoch;
    if let Some(open) = rows.iter().rfind(is_on_air) {
        Channel::edit(draft, stream, |row| {
            let _never_refused = row.handle(Some(open), Input::EncoderSends);
        });
    }
}

/// The broadcasts of a publish as they will be once the `pending` observations are stored, the newest first.
#[must_use]
pub fn preview(
    tables: &Tables,
    (stream, epoch): (&StreamKey, Epoch),
    pending: &[Observation],
    setup: Setup,
) -> Vec<Broadcast> {
    let mut draft = Draft::new(tables);
    for seen in pending {
        observe(&mut draft, stream, seen, setup);
    }
    of_epoch(draft.peek(), stream, epoch, setup.log)
}

/// The label of a new segment. Recording never waits for the Raft log, so the `pending` observations count, too.
/// `None` before the migration.
#[must_use]
pub fn label(
    tables: &Tables,
    (stream, segment): (&StreamKey, &Segment),
    pending: &[Observation],
    setup: Setup,
    now_ms: u64,
) -> Option<Label> {
    crate::position(tables)?;
    // The segment itself is an observation, for an origin that has got only the end of a publish.
    let implied = Observation {
        epoch: segment.epoch,
        began: segment.epoch,
        is_recorded: true,
        presence: Presence::OnAir,
        next: segment.next,
        since_ms: now_ms,
        at_ms: now_ms,
        ..Observation::default()
    };
    let mut draft = Draft::new(tables);
    for seen in pending {
        observe(&mut draft, stream, seen, setup);
    }
    // Unless a row has its publish by now, the segment may be the end of a publish from before a restore.
    observe_as(
        &mut draft,
        stream,
        (&implied, rule::follows_restore(tables)),
        setup,
    );
    let rows = of_epoch(draft.peek(), stream, segment.epoch, setup.log);
    Some(broadcast::label(&rows, segment).unwrap_or(Label::UNKNOWN))
}

/// The channel's visibility changes, or a rehearsal begins or ends. That ends the open broadcast.
pub(crate) fn switch(draft: &mut Draft<'_>, stream: &StreamKey, now_ms: u64) {
    if let Some(row) = read_newest(draft, stream) {
        change(draft, stream, &row, |it| it.close(Ending::Switched, now_ms));
    }
}

/// Makes the stream's private broadcasts public. Hidden ones stay hidden.
pub(crate) fn open_private(draft: &mut Draft<'_>, stream: &StreamKey, now_ms: u64) {
    draft.depend_on::<Broadcast>(&prefix(stream));
    let edit = Edit {
        is_private: Some(false),
        ..Edit::default()
    };
    for row in rows(draft.peek(), stream).broadcasts() {
        if row.visibility() == Visibility::Private && !row.is_deleted {
            change(draft, stream, row, |it| it.edit(&edit, it.log, now_ms));
        }
    }
    change_unlabelled(draft, stream, |it| {
        for visibility in [&mut it.recorded, &mut it.imported] {
            if *visibility == Visibility::Private {
                *visibility = Visibility::Public;
            }
        }
    });
}

/// Hides the stream's broadcasts that are at least as closed as `least`. Only an operator can show them again.
pub(crate) fn hide_all(draft: &mut Draft<'_>, stream: &StreamKey, least: Visibility, now_ms: u64) {
    draft.depend_on::<Broadcast>(&prefix(stream));
    let (edit, hidden) = (Edit::to(Visibility::Hidden), least..Visibility::Hidden);
    for row in own_rows(draft.peek(), stream).1 {
        if hidden.contains(&row.visibility()) && !row.is_deleted {
            change(draft, stream, &row, |row| row.edit(&edit, row.log, now_ms));
        }
    }
    if draft
        .peek()
        .get::<Recording>(&stream.to_string())
        .row
        .is_none()
    {
        return;
    }
    change_unlabelled(draft, stream, |row| {
        for visibility in [&mut row.recorded, &mut row.imported] {
            if hidden.contains(visibility) {
                *visibility = Visibility::Hidden;
            }
        }
    });
}

/// The channel is deleted, so the recordings of its renditions cannot follow it any more.
pub(crate) fn hide_renditions(
    draft: &mut Draft<'_>,
    name: &ChannelName,
    row: &Channel,
    now_ms: u64,
) {
    for stream in rendition::streams(name, row) {
        if draft.get::<Recording>(&stream.to_string()).is_some() {
            hide_all(draft, &stream, Visibility::Public, now_ms);
        }
    }
}

/// The whole recording is deleted, so a later publish must not continue a broadcast that is off air.
pub fn note_erased(draft: &mut Draft<'_>, stream: &StreamKey, live: Option<Epoch>, now_ms: u64) {
    erasure::note(draft, stream);
    let row = newest(draft.peek(), stream);
    if let Some(row) = row.filter(|it| live.is_none() || it.presence == Presence::Left) {
        change(draft, stream, &row, |it| it.close(Ending::Edited, now_ms));
    }
    if let Some(name) = ChannelName::of(stream) {
        let open = newest(draft.peek(), stream).filter(|it| it.open_until_ms().is_some());
        chat::erase(draft, &name, open.map(|it| it.id.0));
    }
}

/// An import is as closed as the stream's channel is now. Unless `has_replaced`, an earlier import may still be played.
pub fn note_import(draft: &mut Draft<'_>, stream: &StreamKey, has_replaced: bool) {
    if has_replaced {
        erasure::note(draft, stream);
    }
    let now = visibility(audience(draft.peek(), stream) == Audience::Invited);
    change_unlabelled(draft, stream, |it| {
        it.has_import = true;
        it.imported = if has_replaced {
            now
        } else {
            it.imported.max(now)
        };
    });
}

/// The row is never removed, so that its version only grows.
pub(crate) fn change_unlabelled(
    draft: &mut Draft<'_>,
    stream: &StreamKey,
    change: impl FnOnce(&mut Unlabelled),
) {
    let name = stream.to_string();
    let before = draft.get::<Unlabelled>(&name).unwrap_or_default();
    let mut after = before;
    change(&mut after);
    if after != before {
        draft.put(&name, Some(&after));
    }
}

/// Removes some old rows whose segments are gone. Returns whether there may be more.
pub fn prune(draft: &mut Draft<'_>, now_ms: u64) -> bool {
    let tables = draft.peek();
    if crate::closure::is_restored(tables) {
        return false;
    }
    let is_obsolete = |(key, row): &(&str, Broadcast)| {
        row.aired_ms.saturating_add(KEPT_MS) < now_ms && {
            let listed = tables.get::<Recording>(stream_of(key)).row;
            // Wall times are no proof, so they never decide about a row whose loss would open a segment.
            listed.and_then(|it| it.summary()).is_none_or(|it| {
                !row.withholds_any() && row.aired_ms.saturating_add(DAY_MS) < it.began_ms
            })
        }
    };
    let obsolete = tables.rows::<Broadcast>().filter(is_obsolete);
    let keys = Vec::from_iter(obsolete.take(PRUNED_MAX).map(|(key, _)| key.to_owned()));
    for key in &keys {
        let _ = draft.get::<Recording>(stream_of(key));
        draft.remove::<Broadcast>(key);
        let (stream, prefix) = (stream_of(key), format!("{}\t", stream_of(key)));
        if draft.peek().keys::<Broadcast>(&prefix).next().is_none() {
            past::forget(draft, stream);
        }
    }
    keys.len() == PRUNED_MAX
}

const fn visibility(is_private: bool) -> Visibility {
    match is_private {
        true => Visibility::Private,
        false => Visibility::Public,
    }
}
