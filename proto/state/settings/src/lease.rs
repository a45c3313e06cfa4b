//! The lease under which an edge serves recordings from its copy of the [followed tables](crate::follow).
//!
//! 1. The edge notes the time, and asks its origin for a renewal.
//! 2. Behind a read barrier, the origin [lists](list) the edge as a holder, and answers with the [position](crate::position).
//! 3. Once its copy has that position, the edge may serve until [`TERM`] after the noted time.
//!
//! So after a change is committed, each of the [`holders`] either confirms the change, or stops serving within [`LAPSED_AFTER`].
//! The leader [retires](retire) the row of an edge that has left, and removes the row when that edge's lease has lapsed.

use std::time::Duration;

use access::closure::{Actions, Stance};
use bytes::Bytes;
use ledger::tables::{Draft, Schema, Tables, Write};

/// How long a renewal lasts. An election, or an edge's change to another origin, takes less.
pub const TERM: Duration = Duration::from_secs(6);

/// The pause between two renewals.
pub const RENEW_EVERY: Duration = Duration::from_secs(1);

/// How long an origin waits for a majority before it refuses a renewal.
pub const GRANT_TIMEOUT: Duration = Duration::from_millis(1_500);

/// How long an edge waits for a renewal before it tries another origin.
pub const RENEW_TIMEOUT: Duration = Duration::from_millis(2_500);

/// [`TERM`] as an origin measures it, with a margin for the speed of clocks and for a response that is being sent.
pub const LAPSED_AFTER: Duration = TERM.saturating_add(Duration::from_millis(250));

/// The row of an edge that may hold a lease, under the edge's name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Holder {
    /// No renewal is granted without a further write to this row.
    is_retiring: bool,
    /// What the edge's configuration guards. Empty while the row is retiring.
    stance: Stance,
}

impl Schema for Holder {
    const TABLE: &'static str = "settings-leases";

    fn encode(&self) -> Bytes {
        let Stance { guarded, unruled } = self.stance;
        Bytes::copy_from_slice(&[self.is_retiring.into(), guarded.bits(), unruled.bits()])
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let is_retiring = *bytes.first()? != 0;
        let [guarded, unruled] =
            [1, 2].map(|at| Actions::from_bits(bytes.get(at).copied().unwrap_or_default()));
        let stance = Stance { guarded, unruled };
        Some(Self {
            is_retiring,
            stance,
        })
    }
}

/// The edges that may hold a lease.
pub fn holders(tables: &Tables) -> impl Iterator<Item = &str> {
    tables.keys::<Holder>("")
}

/// What the configuration of each holder guards.
pub(crate) fn stances(tables: &Tables) -> impl Iterator<Item = (&str, Stance)> {
    let rows = tables.rows::<Holder>();
    rows.map(|(edge, row)| (edge, row.stance))
}

/// Lists an edge as a holder. The draft stays empty if the edge is listed so.
pub(crate) fn list(draft: &mut Draft<'_>, edge: &str, stance: Stance) {
    let active = Holder {
        is_retiring: false,
        stance,
    };
    if draft.get(edge) != Some(active) {
        draft.put(edge, Some(&active));
    }
}

/// The writes that retire the holders which have left.
pub fn retire(tables: &Tables, has_left: impl Fn(&str) -> bool) -> Vec<Write> {
    let rows = tables.rows::<Holder>();
    let left = rows.filter(|(edge, row)| !row.is_retiring && has_left(edge));
    let retiring = Holder {
        is_retiring: true,
        ..Holder::default()
    };
    let write = |(edge, _)| Write::new(edge, tables.get::<Holder>(edge).version, Some(&retiring));
    left.map(write).collect()
}

/// The writes that remove the retiring holders. The caller must wait for [`LAPSED_AFTER`] before it proposes them. A write has a
/// conflict if its edge has renewed the lease meanwhile.
#[must_use]
pub fn remove_retired(tables: &Tables) -> Vec<Write> {
    let retiring = tables.rows::<Holder>().filter(|(_, row)| row.is_retiring);
    let write = |(edge, _)| Write::new::<Holder>(edge, tables.get::<Holder>(edge).version, None);
    retiring.map(write).collect()
}
