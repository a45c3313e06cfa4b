//! Finds the changes that close frames which live outputs may still have, such as the last segments of live HLS.

use std::collections::BTreeSet;

use access::gate::Withdrawal;
use ledger::tables::{Schema as _, Stored, Tables};
use model::{Epoch, StreamKey, VhostName};
use recording::broadcast::{Broadcast, Presence, Trim};

use super::{newest, stream_of};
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
        found.push((locate(name, &now, successor.as_ref(), present), until_ms));
    }
    for difference in after.since(before, Erasure::TABLE) {
        let Some(Erasure(name)) = difference.after.and_then(Stored::row) else {
            continue;
        };
        if let Some(newest) = newest_of(&name) {
            found.push((locate(&name, &newest, None, present), u64::MAX));
        }
        replayed.insert(name);
    }
    let replays = replayed
        .into_iter()
        .map(|name| Withdrawal::Replays(name, present));
    found.extend(replays.map(|withdrawal| (withdrawal, u64::MAX)));
    found
}

/// The publishes that have the frames of a broadcast. `successor` is the stream's newest broadcast, if that is another one.
fn locate(
    name: &str,
    row: &Broadcast,
    successor: Option<&Broadcast>,
    present: Epoch,
) -> Withdrawal {
    let name = name.to_owned();
    match successor.map(Broadcast::first_epoch) {
        // The publishes of renditions begin after that of their source.
        Some(next) if next > row.last_epoch() => Withdrawal::Publishes(name, Epoch(next.0 - 1)),
        None if row.presence != Presence::OnAir => Withdrawal::Publishes(name, present),
        Some(_) | None => Withdrawal::Running(name),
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
