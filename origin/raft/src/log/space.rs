//! Keeps space for the next entries, whatever else fills the disk.
//!
//! The reserve is allocated to the last segment itself, after its end. A separate file would have to be removed before the
//! log could use its space, and the program that has filled the disk would take that first. The length of the segment does not
//! include the reserve, so the format is that of every release.
//!
//! On a full disk the last segment grows into its reserve, also beyond its usual size.

use super::frame::SegmentId;
use super::{Error, Log, NEXT_SEGMENT, Segment, create_segment, segment_name};

impl Log {
    /// The size of a complete reserve: 16 MiB.
    const fn reserve_bytes(&self) -> u64 {
        self.segment_bytes / 4
    }

    /// The reserve is filled again when this much of it is used. A postponed segment is tried again after as many bytes.
    pub(super) const fn step_bytes(&self) -> u64 {
        self.reserve_bytes() / 16
    }

    const fn reserved(&self) -> u64 {
        self.reserved_to.saturating_sub(self.len)
    }

    /// Whether the reserve should be filled.
    pub(super) const fn lacks_reserve(&self) -> bool {
        self.reserved() + self.step_bytes() < self.reserve_bytes()
    }

    /// Whether an eighth of the reserve is used. The rest must also take the entries that are under way by then.
    pub(super) const fn is_reserve_low(&self) -> bool {
        self.reserved() < self.reserve_bytes() / 8 * 7
    }

    /// Fills the reserve, as far as the disk has room.
    pub(super) fn fill_reserve(&mut self) {
        if self.lacks_reserve() {
            let bytes = self.reserve_bytes();
            self.reserved_to = self.len + self.file.reserve(self.len, bytes);
        }
    }

    /// Ends a segment that has entries, so that they can be removed soon. The next one needs a complete reserve first.
    pub(super) fn end_segment(&mut self) -> Result<(), Error> {
        let is_empty = self.segments.last().map(|it| it.begin) == Some(self.last());
        if !is_empty {
            self.rotate(self.reserve_bytes())?;
            self.fill_reserve();
        }
        Ok(())
    }

    /// Begins the next segment, or postpones that if the disk cannot reserve `needed` bytes for it.
    pub(super) fn rotate(&mut self, needed: u64) -> Result<(), Error> {
        let id = SegmentId {
            number: self.segment_id().number + 1,
            instance: self.instance,
        };
        let (begin, step) = (self.terms.last_entry(), self.step_bytes());
        let hard_state = self.hard_state.clone();
        let created = create_segment(self.disk.as_mut(), NEXT_SEGMENT, id, begin, hard_state);
        let created =
            created.and_then(|(mut file, len)| match file.reserve(len, needed) < needed {
                true => Err(Error::Full {
                    what: "reserve space for",
                    file: NEXT_SEGMENT.into(),
                }),
                false => Ok((file, len)),
            });
        let (file, len) = match created {
            Ok(created) => created,
            Err(error) => {
                tracing::warn!(%error, "the Raft log continues in its last segment");
                // Otherwise the next start removes it.
                let _ = self.disk.remove(NEXT_SEGMENT);
                self.rotate_at = self.rotate_at.max(self.len + step);
                return Ok(());
            }
        };
        // Once the new segment may have its name, the old one must not grow any more.
        let (name, mut is_named) = (segment_name(id.number), false);
        self.insist(|log| {
            let failed = |source| Error::io("create", &name, source);
            if is_named {
                // Only a new change makes the next sync write the folder again.
                log.disk.rename(&name, NEXT_SEGMENT).map_err(failed)?;
                is_named = false;
            }
            log.disk.rename(NEXT_SEGMENT, &name).map_err(failed)?;
            is_named = true;
            log.disk.sync_dir().map_err(failed)
        })?;
        // Frees the reserve of the old segment. A failure only costs space.
        let _ = std::mem::replace(&mut self.file, file).truncate(self.len);
        (self.len, self.sequence) = (len, 1);
        (self.rotate_at, self.reserved_to) = (self.segment_bytes, 0);
        self.segments.push(Segment {
            number: id.number,
            begin: begin.0,
        });
        Ok(())
    }
}
