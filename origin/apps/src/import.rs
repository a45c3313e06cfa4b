//! Replaces the content of persistent shared objects: with what an application had at another server, or with nothing.

use api::Import;
use ledger::limits::{BATCH_OPS_MAX, COMMAND_BYTES_MAX};
use model::{ObjectKey, ObjectKind, SlotOp};
use tonic::Status;
use tracing::info;

use super::Apps;
use super::seconds::Seconds;
use super::writer::Writer;

impl Apps {
    /// Changes a persistent object, in as many entries as that takes. An empty object ends when no edge has it open.
    pub async fn write(&self, key: &ObjectKey, ops: &[SlotOp]) -> Result<(), Status> {
        for batch in ops.chunks(BATCH_OPS_MAX) {
            Writer::new(&self.0.objects)
                .write(key, batch.to_vec())
                .await?;
        }
        Ok(())
    }

    /// Returns whether the import changed the object: false if the object already has the imported slots and no others.
    pub async fn import(&self, import: Import) -> Result<bool, Status> {
        let Import {
            mut key,
            slots,
            replace,
        } = import;
        self.0.raft.barrier().await?;
        let (state, seconds) = (self.0.raft.state().await?, Seconds::default());
        let state = state.ledger();
        seconds.restore(state, &key.at);
        let name = seconds.stored_name(key.name.as_str(), ObjectKind::Persistent);
        key.name = name.ok_or_else(|| Status::invalid_argument("object: this name is reserved"))?;
        if state
            .objects()
            .any(|it| *it.key == key && it.kind == ObjectKind::Temporary)
        {
            return Err(Status::failed_precondition(
                "a temporary object of this name is in use",
            ));
        }
        let count = state.slots(&key).count();
        if count == slots.len()
            && state
                .slots(&key)
                .all(|(name, it)| slots.get(name) == Some(it))
        {
            return Ok(false);
        }
        if count > 0 && !replace {
            return Err(Status::failed_precondition(
                "the object exists with other slots; replace overwrites it",
            ));
        }
        let (mut writer, mut ops, mut bytes) =
            (Writer::new(&self.0.objects), vec![SlotOp::Clear], 0);
        for (slot, value) in slots {
            if ops.len() == BATCH_OPS_MAX || bytes > COMMAND_BYTES_MAX / 2 {
                writer.write(&key, std::mem::take(&mut ops)).await?;
                bytes = 0;
            }
            bytes += slot.as_str().len() + value.0.len();
            ops.push(SlotOp::Set { slot, value });
        }
        writer.write(&key, ops).await?;
        info!(object = %key, "a shared object was imported");
        Ok(true)
    }
}
