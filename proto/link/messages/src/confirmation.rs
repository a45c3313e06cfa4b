//! Credits, confirmations and demands in wire form.

use model::{Epoch, Position};

use crate::v1;

impl v1::Credit {
    /// Returns bytes of payload to the sender of a publication or subscription.
    #[must_use]
    pub const fn of(id: u32, bytes: u64) -> Self {
        Self {
            id,
            bytes,
            received: None,
        }
    }

    /// Confirms that the edge has received a subscription's frames up to `before`, exclusive.
    #[must_use]
    pub const fn confirming(id: u32, before: Position) -> Self {
        let (epoch, next) = (before.epoch.0, before.seq);
        Self {
            id,
            bytes: 0,
            received: Some(v1::Resume { epoch, next }),
        }
    }
}

impl From<v1::Resume> for Position {
    fn from(resume: v1::Resume) -> Self {
        Self {
            epoch: Epoch(resume.epoch),
            seq: resume.next,
        }
    }
}

impl From<v1::Demand> for media::Demand {
    fn from(wire: v1::Demand) -> Self {
        let (epoch, seq) = (Epoch(wire.epoch), wire.seq);
        Self {
            from: Position { epoch, seq },
            is_unwatched: wire.is_unwatched,
            is_only_origin: wire.is_only_origin,
        }
    }
}
