//! Kills origins, replaces their disks, and deletes the recording.

use super::RecordingSimulation;
use super::publish::Publish;
use crate::durable::log::{Fault, ORIGINS};
use crate::durable::origins::{self, Cluster as _, Disk, Driver};

impl RecordingSimulation<'_> {
    pub(super) fn kill(&mut self, origin: usize) {
        self.note(format_args!("origin-{origin} is killed and starts again"));
        self.origins.restart(origin);
        self.log.faults[origin] = Fault::None;
        if self.publish.as_ref().is_some_and(|it| it.carrier == origin) {
            self.move_to(origin);
        }
    }

    /// An operator replaces a disk when `selvage cluster wait` says that the cluster is ready.
    pub(super) fn replace_disk(&mut self, origin: usize) -> Result<(), String> {
        if (0..ORIGINS).all(|it| self.log.barrier(it)) && origins::wait(self)? {
            self.note(format_args!("origin-{origin} gets an empty disk"));
            self.origins.disks[origin] = Disk::default();
            self.kill(origin);
        }
        Ok(())
    }

    pub(super) fn delete(&mut self, origin: usize) -> Result<(), String> {
        let carrier = self
            .publish
            .as_ref()
            .map_or(origin, |publish| publish.carrier);
        if !self.reaches(origin, carrier) || !self.log.barrier(origin) {
            return Ok(());
        }
        self.note(format_args!("origin-{origin} deletes the recording"));
        let listing = Driver::new(self, origin).list_for_deletion()?;
        let live = self.publish.as_ref().map(|publish| publish.epoch);
        let kept = self.publish.as_mut().map_or(0, Publish::mark_border);
        // The clock of this origin is behind all others.
        let now_ms = 1_765_000_000_000;
        assert!(self.update(origin, &|catalog| {
            catalog.adopt(listing.segments(), false);
            catalog.delete(live, kept, now_ms);
        }));
        self.counts.deletions += 1;
        self.deleted.extend(self.expected.drain(..));
        self.deleted.extend(std::mem::take(&mut self.optional));
        Ok(())
    }
}
