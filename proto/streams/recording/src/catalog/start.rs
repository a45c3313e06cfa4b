//! The row with the beginning of a Raft log.

use bytes::{Buf as _, Bytes};
use ledger::tables::{Schema, Tables};
use model::Epoch;

use super::{IMPORTS, LogStart, Recording};
use crate::decisions::Decisions;
use crate::witness::Witnessed;

/// The row that says when the log of this name began. A restore gives the log another name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Started {
    /// The name of the log.
    pub log: u64,
    /// When the log began.
    pub start: LogStart,
    witnessed: Witnessed,
}

impl Started {
    /// The row of a log that begins now; the stored row if that is of the same log.
    #[must_use]
    pub fn of(tables: &Tables, log: u64, start: LogStart) -> Self {
        let mut witnessed = Witnessed {
            start_ms: start.wall_ms,
            last: Epoch(0),
            until_ms: 0,
            ..Witnessed::default()
        };
        if let Some(stored) = tables.get::<Self>("").row {
            if stored.log == log {
                return stored;
            }
            for listed in tables.rows::<Recording>().filter_map(|it| it.1.summary()) {
                witnessed.until_ms = witnessed.until_ms.max(listed.ended_ms);
                if listed.epoch.0 <= start.entry {
                    witnessed.last = witnessed.last.max(listed.epoch);
                }
            }
            witnessed.last = witnessed.last.min(stored.witnessed.last);
            witnessed.until_ms = witnessed.until_ms.min(stored.witnessed.until_ms);
        }
        Self {
            log,
            start,
            witnessed,
        }
    }
}

impl Schema for Started {
    const TABLE: &'static str = "log-start";

    fn encode(&self) -> Bytes {
        let (start, Witnessed { last, until_ms, .. }) = (self.start, self.witnessed);
        let numbers = [self.log, start.entry, start.wall_ms, last.0, until_ms];
        numbers.map(u64::to_be_bytes).concat().into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let mut next = || bytes.try_get_u64().ok();
        let (log, entry, wall_ms) = (next()?, next()?, next()?);
        let witnessed = next().zip(next()).map(|(last, until_ms)| Witnessed {
            start_ms: wall_ms,
            last: Epoch(last),
            until_ms,
            ..Witnessed::default()
        });
        Some(Self {
            log,
            start: LogStart { entry, wall_ms },
            // A log of an earlier release goes on playing what it has played.
            witnessed: witnessed.unwrap_or_default(),
        })
    }
}

impl Witnessed {
    /// What the row [`Started`] says.
    #[must_use]
    pub fn of(tables: &Tables) -> Self {
        let stored = tables.get::<Started>("").row;
        stored.map(|row| row.witnessed).unwrap_or_default()
    }
}

impl Decisions {
    /// Adds the evidence of the catalog, which may open segments without a label. The catalog began at the epoch `since`.
    #[must_use]
    pub fn with_catalog(mut self, since: Epoch, row: &Recording) -> Self {
        self.witnessed.since = since;
        self.witnessed.doubts_imports = !row.is_blank() && row.floor.keeps < IMPORTS;
        self
    }
}
