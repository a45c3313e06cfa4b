//! Refuses new rows and files in time, by the cluster's [`Space`].

use ledger::Shortage;
use ledger::tables::Schema as _;
use member::space::Space;
use settings::channel::Channel;
use settings::key::Key;
use settings::link::Link;
use tokio::sync::{Mutex, MutexGuard, watch};
use tonic::Status;

use super::handle::RaftHandle;
use super::tables::Question;

/// The tables in which requests can add many rows. A transaction that only changes, replaces or removes rows is never refused, so
/// operators can always close and delete things.
const GROWING_TABLES: [&str; 4] = [
    Channel::TABLE,
    Key::TABLE,
    Link::TABLE,
    settings::rule::Row::TABLE,
];

/// What the driver has published last.
#[derive(Default)]
pub(super) struct Spaces {
    /// See [`member::Member::space_to_send`].
    pub(super) to_send: watch::Sender<Space>,
    cluster: watch::Sender<Space>,
    shortage: watch::Sender<Shortage>,
    /// Held during an upload, so that the next upload counts this upload's bytes.
    uploading: Mutex<()>,
}

fn publish<T: Copy + PartialEq>(to: &watch::Sender<T>, value: T) {
    to.send_if_modified(|known| std::mem::replace(known, value) != value);
}

impl Spaces {
    pub(super) fn publish(&self, member: &member::Member) {
        publish(&self.to_send, member.space_to_send());
        publish(&self.cluster, member.space());
        publish(&self.shortage, member.shortage());
    }
}

impl RaftHandle {
    /// What the clients of the cluster lack.
    pub fn shortage(&self) -> watch::Receiver<Shortage> {
        self.spaces().shortage.subscribe()
    }

    /// Bytes by which uploads and the state of scripts may grow.
    ///
    /// # Errors
    /// The disk takes no such entries, whatever their size.
    pub fn bulk_room(&self) -> Result<usize, &'static str> {
        let space = *self.spaces().cluster.borrow();
        if space.is_disk_short {
            return Err(Shortage::Disk.why());
        }
        Ok(space.bulk_room(&self.tables()))
    }

    /// Checks that a file fits. Other uploads wait until the result is dropped.
    pub(super) async fn admit_upload(&self, bytes: usize) -> Result<MutexGuard<'_, ()>, Status> {
        let turn = self.spaces().uploading.lock().await;
        if bytes > self.bulk_room().map_err(Status::failed_precondition)? {
            return Err(self.memory_refusal());
        }
        Ok(turn)
    }

    pub(super) fn admit_rows(&self, question: &Question) -> Result<(), Status> {
        let (space, tables) = (*self.spaces().cluster.borrow(), self.tables());
        // The migration only moves rows.
        if space.takes_rows(&tables) || !self.is_migrated() {
            return Ok(());
        }
        let adds_rows = matches!(question, Question::Write(Some(write)) if write.adds_row())
            || matches!(question, Question::Transaction(all) if all.adds_rows(&GROWING_TABLES, &tables));
        if adds_rows {
            Err(self.memory_refusal())
        } else {
            Ok(())
        }
    }

    fn memory_refusal(&self) -> Status {
        let memory = self.spaces().cluster.borrow().memory >> 20;
        Status::failed_precondition(format!(
            "an origin with {memory} MiB of memory has no room for more: delete posters, deployments, channels, keys or links, or give \
             all origins more memory"
        ))
    }
}
