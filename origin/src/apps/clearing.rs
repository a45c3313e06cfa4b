//! Removes shared objects of an instance, as a script wants it.

use model::{AppInstance, ObjectKey, ObjectKind, SlotOp};
use tonic::Status;
use tracing::warn;

use super::objects::{Objects, SCRIPTS};
use super::recordings::matches;
use super::writer::Writer;
use crate::raft::RaftHandle;

/// Knows the objects of one instance.
#[derive(Clone)]
pub(super) struct Clearing {
    pub(super) raft: RaftHandle,
    pub(super) objects: Objects,
    pub(super) at: AppInstance,
}

impl Clearing {
    /// Removes what an earlier life of the instance has put into temporary objects. It belongs to variables that are lost.
    pub(super) async fn clear_leftovers(&self, is_takeover: bool) -> Result<(), Status> {
        if is_takeover {
            self.raft.barrier().await?;
        }
        let state = self.raft.state().await?;
        let here = state.ledger().objects();
        let here = here.filter(|it| it.kind == ObjectKind::Temporary && it.key.at == self.at);
        for key in here.map(|object| object.key) {
            let slots = state.ledger().written_by(key, SCRIPTS).cloned();
            let ops: Vec<SlotOp> = slots.map(|slot| SlotOp::Remove { slot }).collect();
            for ops in ops.chunks(ledger::limits::BATCH_OPS_MAX) {
                let mut writer = Writer::new(&self.objects);
                writer
                    .write_as(key, ObjectKind::Temporary, ops.to_vec())
                    .await?;
            }
        }
        Ok(())
    }

    /// Removes the persistent objects that a pattern stands for: `/` for all, `/rooms/*`, `/room?`. Clients that use them see
    /// them empty. Returns whether there were any.
    pub(super) async fn clear(&self, pattern: &str) -> bool {
        let pattern = pattern.trim_start_matches('/');
        let is_meant =
            |name: &str| pattern.is_empty() || matches(pattern.as_bytes(), name.as_bytes());
        let Ok(state) = self.raft.state().await else {
            return false;
        };
        let here = state.ledger().objects().filter(|object| {
            object.key.at == self.at
                && object.kind == ObjectKind::Persistent
                && is_meant(object.key.name.as_str().trim_start_matches('/'))
        });
        let meant: Vec<ObjectKey> = here.map(|object| object.key.clone()).collect();
        let mut writer = Writer::new(&self.objects);
        for key in &meant {
            if let Err(status) = writer.write(key, vec![SlotOp::Clear]).await {
                warn!(object = %key, why = status.message(), "cannot remove a shared object");
                return false;
            }
        }
        !meant.is_empty()
    }
}
