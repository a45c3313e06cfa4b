//! Writes a snapshot while the log continues.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::{Disk, Error, Snapshot, snapshot};

/// The log has priority for disk and processor: the writer of a snapshot pauses after each part for
/// half of the time that the part took, and at most this long, so that it also completes on a busy
/// disk.
const REST_MAX: Duration = Duration::from_millis(50);

/// Writes a snapshot while the log continues.
pub(super) struct Draft {
    pub(super) disk: Box<dyn Disk>,
    pub(super) instance: u64,
    /// The last entry of the newest snapshot from another origin, as in [`Log`](super::Log).
    pub(super) installed: Arc<AtomicU64>,
}

impl Draft {
    /// Whether a snapshot from another origin has replaced the one of this entry.
    pub(super) fn is_outdated(&self, index: u64) -> bool {
        index < self.installed.load(Ordering::Relaxed)
    }

    /// Returns whether the snapshot is complete: writing ends early if it is `stopped` or outdated.
    pub(super) fn write(
        &mut self,
        snapshot: &Snapshot,
        stopped: &dyn Fn() -> bool,
    ) -> Result<bool, Error> {
        let failed = |source| Error::io("write the snapshot", snapshot::OWN, source);
        let mut file = self.disk.create(snapshot::OWN).map_err(failed)?;
        let stopped = || stopped() || self.is_outdated(snapshot.index);
        let mut began = Instant::now();
        let mut step = || {
            if stopped() {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            std::thread::sleep((began.elapsed() / 2).min(REST_MAX));
            began = Instant::now();
            Ok(())
        };
        match snapshot::write(file.as_mut(), self.instance, snapshot, &mut step) {
            Ok(()) => Ok(true),
            Err(_) if stopped() => Ok(false),
            Err(source) => {
                // The part takes space that may be missing. Otherwise the next start removes it.
                let _ = self.disk.remove(snapshot::OWN);
                Err(failed(source))
            }
        }
    }
}
