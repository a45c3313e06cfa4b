//! The rows about missing media as the Raft log stores them, and [`Expected`] as a backup receives it: lists of numbers.

use bytes::Bytes;
use ledger::tables::Schema;
use model::Epoch;
use model::leb128::{put, take};

use super::{Expected, Expired, LOSSES_MAX, Losses, Span};
use crate::catalog::{Catalog, LogStart, Recording};
use crate::decisions::Decisions;
use crate::packed::take_bytes;

impl Schema for Losses {
    const TABLE: &'static str = "recording-losses";

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        put(&mut out, self.floor);
        put(&mut out, self.spans.len() as u64);
        for it in &self.spans {
            for number in [
                it.epoch.0,
                it.began_ms,
                it.ended_ms,
                it.duration_ms,
                it.bytes,
            ] {
                put(&mut out, number);
            }
        }
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || take(&mut bytes);
        let (floor, mut spans) = (next()?, Vec::new());
        for _ in 0..next().filter(|count| *count <= LOSSES_MAX as u64)? {
            let (epoch, began_ms) = (Epoch(next()?), next()?);
            spans.push(Span {
                epoch,
                began_ms,
                ended_ms: next().filter(|it| *it >= began_ms)?,
                duration_ms: next()?,
                bytes: next()?,
            });
        }
        Some(Self { floor, spans })
    }
}

impl Schema for Expired {
    const TABLE: &'static str = "recording-expiry";

    fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&self.0.to_be_bytes())
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        Some(Self(u64::from_be_bytes(*bytes.first_chunk()?)))
    }
}

impl Expected {
    /// Some numbers, and then each row with its length.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (it, mut out) = (&self.catalog, Vec::new());
        let log = [
            it.since.0,
            it.bound.0,
            it.last.0,
            it.start.entry,
            it.start.wall_ms,
        ];
        for number in log.into_iter().chain([self.expired_ms, self.lifecycle_ms]) {
            put(&mut out, number);
        }
        for row in [
            it.recording.encode(),
            self.losses.encode(),
            it.decisions.encode(),
        ] {
            put(&mut out, row.len() as u64);
            out.extend_from_slice(&row);
        }
        out
    }

    /// Reads [`Self::encode`].
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || take(&mut bytes);
        let [since, bound, last] = [next()?, next()?, next()?].map(Epoch);
        let (entry, wall_ms, expired_ms, lifecycle_ms) = (next()?, next()?, next()?, next()?);
        let mut row = || take_bytes(&mut bytes);
        let (recording, losses) = (Recording::decode(row()?)?, Losses::decode(row()?)?);
        Some(Self {
            catalog: Catalog {
                recording,
                since,
                bound,
                last,
                start: LogStart { entry, wall_ms },
                decisions: Decisions::decode(row()?)?.into(),
            },
            losses,
            expired_ms,
            lifecycle_ms,
        })
    }
}
