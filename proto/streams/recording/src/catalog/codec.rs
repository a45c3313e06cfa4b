//! The row of a recording as the log stores it: a list of numbers.

use bytes::Bytes;
use ledger::tables::Schema;
use model::leb128::{put, take};
use model::{Epoch, MediaTime};

use super::{Era, Floor, Numbers, Rank, Recording, Session};
use crate::limits::{ERAS_MAX, SESSIONS_MAX};

impl Schema for Recording {
    const TABLE: &'static str = "recordings";

    fn encode(&self) -> Bytes {
        let mut out = Vec::new();
        let mut all = |numbers: &[u64]| numbers.iter().for_each(|it| put(&mut out, *it));
        let Floor {
            rank,
            wall_ms,
            keeps,
            from,
            raised,
        } = self.floor;
        all(&[self.revision, self.has_garbage.into()]);
        all(&[rank.epoch.0, rank.wall_ms, wall_ms, keeps.0, from, raised]);
        all(&[self.eras.len() as u64, self.sessions.len() as u64]);
        for era in &self.eras {
            all(&[*era.epochs.start(), *era.epochs.end()]);
            all(&[*era.walls.start(), *era.walls.end(), era.after.0]);
        }
        for it in &self.sessions {
            all(&[it.epoch.0, it.rank.epoch.0, it.rank.wall_ms]);
            all(&[it.began_ms, it.ended_ms, it.first, it.next, it.ends.0]);
            all(&[it.duration_ms, it.bytes]);
        }
        self.numbers.encode(&mut out);
        if self.is_unfinished {
            put(&mut out, 1);
        }
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || take(&mut bytes);
        let mut read = Self {
            revision: next()?,
            has_garbage: next()? != 0,
            floor: Floor {
                rank: Rank::after(Epoch(next()?), next()?),
                wall_ms: next()?,
                keeps: Epoch(next()?),
                from: next()?,
                raised: next()?,
            },
            ..Self::default()
        };
        let eras = next().filter(|count| *count <= ERAS_MAX as u64)?;
        let sessions = next().filter(|count| *count <= SESSIONS_MAX as u64)?;
        for _ in 0..eras {
            read.eras.push(Era {
                epochs: next()?..=next()?,
                walls: next()?..=next()?,
                after: Epoch(next()?),
            });
        }
        for _ in 0..sessions {
            read.sessions.push(Session {
                epoch: Epoch(next()?),
                rank: Rank::after(Epoch(next()?), next()?),
                began_ms: next()?,
                ended_ms: next()?,
                first: next()?,
                next: next()?,
                ends: MediaTime(next()?),
                duration_ms: next()?,
                bytes: next()?,
            });
        }
        read.numbers = Numbers::decode(&mut bytes)?;
        read.is_unfinished = take(&mut bytes) == Some(1);
        Some(read)
    }
}
