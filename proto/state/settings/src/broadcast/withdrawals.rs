//! Finds the changes that close frames which live outputs may still have, such as the last segments of live HLS. Whole publishes are
//! withdrawn, and the beginning of a publish that goes on is closed by [`past`](crate::past).

use std::collections::BTreeSet;

use access::gate::Withdrawal;
use ledger::tables::{Schema as _, Stored, Tables};
use model::{Epoch, StreamKey, VhostName};
use recording::broadcast::{Broadcast, Presence, Trim};

use super::{newest, stream_of};
use crate::channel::{Channel, ChannelName};
use crate::erasure::Erasure;

/// How long live outputs keep the frames of a broadcast once the next one has begun, and how long origins keep them for new outputs.
const KEPT_MS: u64 = 60_000;

/// The withdrawals between two copies of the tables. Each has the wall time until which it matters.
///
/// A broadcast that is hidden or trimmed on air stays live, and is withdrawn from its own stream when it leaves the air.
pub(crate) fn withdrawals(before: &Tables, after: &Tables) -> Vec<(Withdrawal, u64)> {
    // Every publish that has begun before these changes has a smaller epoch.
    let present = Epoch(crate::position(after).unwrap_or_default().0);
    let newest_of = |name: &str| {
        let stream = StreamKey::at_path(VhostName::default_vhost(), name).ok()?;
        newest(after, &stream)
    };
    let (mut found, mut replayed) = (Vec::new(), BTreeSet::new());
    for difference in after.since(before, Broadcast::TABLE) {
        let name = difference.path.key::<Broadcast>().map(stream_of);
        let now = difference.after.and_then(Stored::row::<Broadcast>);
        let Some((name, now)) = name.zip(now) else {
            continue;
        };
        let earlier = difference.before.and_then(Stored::row::<Broadcast>);
        let (closes, leaves_air) = match &earlier {
            Some(earlier) => (closes_more(earlier, &now), leaves_air(earlier, &now)),
            None => (now.withholds_any(), false),
        };
        if !(closes || leaves_air && now.withholds_any()) {
            continue;
        }
        replayed.insert(name.to_owned());
        if is_on_air(&now) {
            continue;
        }
        let successor = newest_of(name).filter(|newest| newest.began_ms > now.began_ms);
        let until_ms = match (earlier, &successor) {
            (None, _) => now.aired_ms.saturating_add(KEPT_MS),
            (Some(_), Some(successor)) => successor.began_ms.saturating_add(KEPT_MS),
            (Some(_), None) => u64::MAX,
        };
        let last = last_publish(&now, successor.as_ref(), present);
        found.extend(last.map(|last| (Withdrawal::Publishes(name.to_owned(), last), until_ms)));
    }
    for difference in after.since(before, Erasure::TABLE) {
        let Some(Erasure(name)) = difference.after.and_then(Stored::row) else {
            continue;
        };
        if let Some(last) = newest_of(&name).and_then(|row| last_publish(&row, None, present)) {
            found.push((Withdrawal::Publishes(name.clone(), last), u64::MAX));
        }
        replayed.insert(name);
    }
    for difference in after.since(before, Channel::TABLE) {
        let is_private = |row: Option<Stored<'_>>| Some(row?.row::<Channel>()?.settings.private);
        if [difference.before, difference.after].map(is_private) == [Some(false), Some(true)] {
            let name = difference.path.key::<Channel>();
            let name = name.and_then(|name| name.parse::<ChannelName>().ok());
            replayed.extend(name.map(|name| name.stream().to_string()));
        }
    }
    let replays = replayed
        .into_iter()
        .map(|name| Withdrawal::Replays(name, present));
    found.extend(replays.map(|withdrawal| (withdrawal, u64::MAX)));
    found
}

/// Whether the change of a row closes recent frames of a publish that goes on. `newest` is the stream's newest broadcast.
pub(super) fn closes_running(earlier: &Broadcast, now: &Broadcast, newest: &Broadcast) -> bool {
    let successor = Some(newest).filter(|newest| newest.began_ms > now.began_ms);
    let is_recent = |next: &Broadcast| next.aired_ms < next.began_ms.saturating_add(KEPT_MS);
    (closes_more(earlier, now) || leaves_air(earlier, now) && now.withholds_any())
        && !is_on_air(now)
        && successor.is_none_or(is_recent)
        && last_publish(now, successor, Epoch(0)).is_none()
}

/// An epoch that no publish with frames of a broadcast exceeds; `None` if the last of those publishes goes on. `successor` is the
/// stream's newest broadcast, if that is another one.
fn last_publish(row: &Broadcast, successor: Option<&Broadcast>, present: Epoch) -> Option<Epoch> {
    match successor.map(Broadcast::first_epoch) {
        // The publishes of renditions begin after that of their source.
        Some(next) => (next > row.last_epoch()).then(|| Epoch(next.0 - 1)),
        None => (row.presence != Presence::OnAir).then_some(present),
    }
}

/// The broadcast has ended, or its encoder has left or was lost.
fn leaves_air(earlier: &Broadcast, now: &Broadcast) -> bool {
    is_on_air(earlier) && !is_on_air(now)
        || earlier.presence == Presence::OnAir && now.presence != Presence::OnAir
}

fn is_on_air(row: &Broadcast) -> bool {
    row.presence == Presence::OnAir && row.ending(row.log, row.aired_ms).is_none()
}

fn closes_more(earlier: &Broadcast, now: &Broadcast) -> bool {
    now.visibility() > earlier.visibility()
        || now.is_deleted && !earlier.is_deleted
        || now.trim != earlier.trim && now.trim != Trim::default()
}
