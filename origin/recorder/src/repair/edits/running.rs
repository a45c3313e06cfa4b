//! Finds the frame of a running publish with which a deleted recording begins again.

use std::time::Duration;

use ledger::tables::Tables;
use model::{Position, StreamKey};
use recording::broadcast::Presence;
use settings::{Draft, broadcast, past};
use tonic::Status;

use crate::{ClusterReader, catalog};
use origin_raft::RaftHandle;

/// How long the publisher's edge may take to name its next frame.
const COUNT_TIMEOUT: Duration = Duration::from_secs(3);

/// How much of a running publish a deletion removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Every frame that the encoder has sent so far.
    AllFrames,
    /// As [`Self::AllFrames`], but a publish without a stored segment stays whole. A script clears a recording in `onPublish` to make
    /// room for that publish.
    SparesNewPublish,
}

/// What a deletion leaves of a running publish.
#[derive(Clone, Copy, Debug)]
pub(super) struct Kept {
    pub(super) from: Position,
    /// The earlier frames are being recorded, even if no store lists them yet.
    pub(super) is_recorded: bool,
}

/// Whether an edge may still send frames that the encoder has sent so far. A cut-off edge does so when it returns, although the Raft log
/// has given up its publish.
pub(super) fn may_send(tables: &Tables, key: &StreamKey) -> bool {
    broadcast::newest(tables, key).is_some_and(|row| row.presence != Presence::Left)
}

/// Closes the [past](settings::past) of the stream's encoder, and waits for its first open frame. `None` if no encoder is affected.
pub(super) async fn first_kept(
    raft: &RaftHandle,
    key: &StreamKey,
    reach: Reach,
) -> Result<Option<Kept>, Status> {
    let Some(row) = catalog::read(raft, key).await? else {
        return Ok(None);
    };
    let stored = row.catalog.recording.summary().map(|summary| summary.epoch);
    let is_spared = reach == Reach::SparesNewPublish && stored != row.live;
    let Some(live) = row.live.filter(|_| !is_spared) else {
        return Ok(None);
    };
    let reader = ClusterReader::new(raft.clone());
    let is_recorded = match &row.carrier {
        Some(carrier) => reader.is_recorded_by(carrier.as_str(), key).await?,
        None => false,
    };
    let newest = broadcast::newest(&raft.tables(), key);
    let is_on_air =
        newest.is_some_and(|row| row.presence == Presence::OnAir && row.has_epoch(live));
    if !is_recorded && !is_on_air {
        return Ok(None);
    }
    let close = |draft: &mut Draft<'_>| {
        past::close(draft, key);
        Ok(())
    };
    raft.transact(close).await?;
    let counted = async {
        loop {
            let mut updates = raft.updates();
            if let Some(from) = past::floor(&raft.tables(), key).first {
                return Ok(Some(Kept { from, is_recorded }));
            }
            if catalog::read(raft, key).await?.and_then(|row| row.live) != Some(live) {
                return Ok(None);
            }
            updates.next().await;
        }
    };
    let why = "the encoder's edge does not answer: try again";
    let counted = tokio::time::timeout(COUNT_TIMEOUT, counted).await;
    counted.map_err(|_| Status::unavailable(why))?
}
