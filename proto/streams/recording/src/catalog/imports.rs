//! An import stores its segments one at a time. The row names the newest import of a stream, so that an older one fails
//! instead of mixing with it.

use model::{Epoch, RecordMode};

use super::{Catalog, Rank, Recording};
use crate::segment_name::Segment;

/// The position of a segment in its import.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportStep {
    /// The client does not say. The segment continues the import that the row names, or begins one if nothing is recorded.
    Unmarked,
    /// The first segment. It replaces an unfinished import, but no other recording.
    First,
    /// The first segment of an import that replaces any recording.
    Over,
    /// A later segment.
    Next,
}

/// Why a segment of an import is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportRefusal {
    /// The stream has a recording.
    #[error("there is a recording of it. To replace it, delete it first")]
    Exists,
    /// The row names this import no longer.
    #[error("this import has failed: another import, a publish or a deletion has replaced it")]
    Ended,
}

impl Recording {
    /// Whether the recording is an import that still runs, or was interrupted.
    #[must_use]
    pub fn is_importing(&self) -> bool {
        self.is_unfinished && self.sessions.iter().all(|it| it.epoch == self.floor.keeps)
    }
}

impl Catalog {
    /// A segment of an import is about to be stored. The import replaces all publishes except the running one, `live`.
    ///
    /// # Errors
    /// The segment must not be stored. The row is unchanged.
    pub fn import(
        &mut self,
        segment: &Segment,
        step: ImportStep,
        live: Option<Epoch>,
    ) -> Result<(), ImportRefusal> {
        let recording = &self.recording;
        let is_named = recording.floor.keeps == segment.epoch;
        let is_empty = recording.sessions.iter().all(|it| Some(it.epoch) == live);
        // Two imports have the same epoch if they begin in the same millisecond.
        let mut sessions = recording.sessions.iter();
        let is_repeated = sessions.all(|it| it.epoch != segment.epoch || it.bytes == segment.bytes);
        match step {
            ImportStep::First | ImportStep::Over if is_named && !is_repeated => {
                return Err(ImportRefusal::Exists);
            }
            _ if is_named => {}
            ImportStep::Next => return Err(ImportRefusal::Ended),
            ImportStep::Unmarked if !is_empty => return Err(ImportRefusal::Exists),
            ImportStep::First if !is_empty && !recording.is_importing() => {
                return Err(ImportRefusal::Exists);
            }
            ImportStep::Unmarked | ImportStep::First | ImportStep::Over => {
                let before = live.map_or(self.bound, |live| Epoch(live.0.saturating_sub(1)));
                let rank = Rank::after(before, u64::MAX).max(self.recording.floor.rank);
                self.recording.has_garbage |= !self.recording.sessions.is_empty();
                self.raise(rank, (segment.epoch, 0), segment.wall_ms);
                self.recording.sessions.retain(|it| it.rank != rank);
                self.recording.is_unfinished = matches!(step, ImportStep::First | ImportStep::Over);
            }
        }
        self.add(segment);
        Ok(())
    }

    /// Checks a segment of a publish that a client stores, such as one of an export. `live` is the running publish.
    ///
    /// # Errors
    /// The segment would replace other publishes.
    pub fn admit(&self, segment: &Segment, live: Option<Epoch>) -> Result<(), ImportRefusal> {
        let Recording {
            floor, sessions, ..
        } = &self.recording;
        let mut publishes = sessions.iter().map(|it| it.epoch).chain(live);
        let is_harmless = segment.mode != RecordMode::Replace
            || floor.keeps == segment.epoch
            || publishes.all(|it| it == segment.epoch);
        is_harmless.ok_or(ImportRefusal::Exists)
    }

    /// The last segment of an import is stored.
    ///
    /// # Errors
    /// Something has replaced the import meanwhile.
    pub fn finish_import(&mut self, last: &Segment) -> Result<(), ImportRefusal> {
        if self.recording.floor.keeps != last.epoch {
            return Err(ImportRefusal::Ended);
        }
        self.recording.is_unfinished = false;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_of_another_publish_may_not_replace_a_recording() {
        let segment = |epoch: u64, mode: char| -> Segment {
            let name = format!("176600000000{epoch}-{epoch}-0-9-0-6000-0-900{mode}.flv");
            name.parse().unwrap()
        };
        let mut catalog = Catalog {
            since: Epoch(0),
            ..Catalog::default()
        };
        assert_eq!(catalog.admit(&segment(7, 'r'), None), Ok(()));
        assert!(catalog.admit(&segment(7, 'r'), Some(Epoch(5))).is_err());
        catalog.note_stored(&segment(5, 'r'));
        catalog.note_stored(&segment(6, 'a'));
        for (epoch, mode, is_admitted) in [
            (5, 'r', true),
            (6, 'r', false),
            (7, 'r', false),
            (7, 'a', true),
        ] {
            assert_eq!(
                catalog.admit(&segment(epoch, mode), None).is_ok(),
                is_admitted
            );
        }
    }
}
