//! Finds the changes that close frames which live outputs may still have, such as the last segments of live HLS.

use ledger::tables::{Difference, Schema as _, Stored, Tables};
use model::{StreamKey, VhostName};
use recording::broadcast::{Broadcast, Presence, Trim};

use super::{newest, stream_of};
use crate::erasure::Erasure;

/// How long live outputs keep the frames of a broadcast once the next one has begun, and how long origins keep them for new outputs.
const KEPT_MS: u64 = 60_000;

/// The streams with a broadcast that was closed further while it was off air. Each has the wall time until which that matters.
/// A change during a broadcast concerns only its recording.
pub(crate) fn withdrawals(before: &Tables, after: &Tables) -> Vec<(String, u64)> {
    let newest_of = |name: &str| {
        newest(
            after,
            &StreamKey::at_path(VhostName::default_vhost(), name).ok()?,
        )
    };
    let changed = |row: Difference<'_>| {
        let (name, now) = (
            stream_of(row.path.key::<Broadcast>()?),
            row.after?.row::<Broadcast>()?,
        );
        let earlier = row.before.and_then(Stored::row::<Broadcast>);
        let closes = earlier
            .as_ref()
            .map_or_else(|| now.withholds_any(), |earlier| closes_more(earlier, &now));
        if !closes || is_on_air(&now) {
            return None;
        }
        let successor = newest_of(name).filter(|newest| newest.began_ms > now.began_ms);
        let until_ms = match (earlier, successor) {
            (None, _) => now.aired_ms.saturating_add(KEPT_MS),
            (Some(_), Some(successor)) => successor.began_ms.saturating_add(KEPT_MS),
            (Some(_), None) => u64::MAX,
        };
        Some((name.to_owned(), until_ms))
    };
    let erased = |row: Difference<'_>| {
        let Erasure(name) = row.after?.row()?;
        let is_off_air = newest_of(&name).is_some_and(|newest| !is_on_air(&newest));
        is_off_air.then_some((name, u64::MAX))
    };
    let changed = after.since(before, Broadcast::TABLE).filter_map(changed);
    changed
        .chain(after.since(before, Erasure::TABLE).filter_map(erased))
        .collect()
}

fn is_on_air(row: &Broadcast) -> bool {
    row.presence == Presence::OnAir && row.ending(row.log, row.aired_ms).is_none()
}

fn closes_more(earlier: &Broadcast, now: &Broadcast) -> bool {
    now.visibility() > earlier.visibility()
        || now.is_deleted && !earlier.is_deleted
        || now.trim != earlier.trim && now.trim != Trim::default()
}
