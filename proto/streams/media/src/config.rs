//! The configuration in force.

use std::sync::Arc;

use bytes::Bytes;
use model::{Class, Frame, Kind};

use crate::limits::Limits;

/// The configurations in force at one frame of a stream, as a slice that key frames and readers share.
///
/// In the order that a joining reader needs: data first (a player reads `onMetaData` before
/// it sets up its decoders), then video, then audio. Within a kind the newest comes last, so that it
/// wins if two overlap.
#[derive(Clone, Debug)]
pub struct Configs {
    frames: Arc<[Frame]>,
    /// Counts the changes, so that a reader that has got a part of them detects one.
    version: u64,
}

impl Configs {
    /// There is none.
    #[must_use]
    pub fn new() -> Self {
        Self {
            frames: Arc::from([]),
            version: 0,
        }
    }

    /// All of them.
    #[must_use]
    pub const fn frames(&self) -> &Arc<[Frame]> {
        &self.frames
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    /// Drops all configurations.
    pub(crate) fn clear(&mut self) {
        if !self.frames.is_empty() {
            self.set(Arc::from([]));
        }
    }

    /// Applies a frame: a `Config` replaces the one of its kind and slot, a `Clear` removes it,
    /// others change nothing.
    #[inline]
    pub fn note(&mut self, frame: &Frame, limits: &Limits) {
        if matches!(frame.class, Class::Config | Class::Clear) {
            self.replace(frame, limits);
        }
    }

    #[cold]
    fn replace(&mut self, frame: &Frame, limits: &Limits) {
        let keep = frame.class == Class::Config;
        let mut frames: Vec<Frame> = self
            .frames
            .iter()
            .filter(|old| (old.kind, old.slot) != (frame.kind, frame.slot))
            .cloned()
            .collect();
        let bytes: usize = frames.iter().map(|old| old.payload.len()).sum();
        if keep
            && frames.len() < limits.configs
            && bytes + frame.payload.len() <= limits.config_bytes
        {
            // It may be in force for hours, and must not keep a whole block of payloads.
            frames.push(Frame {
                payload: Bytes::copy_from_slice(&frame.payload),
                ..frame.clone()
            });
            frames.sort_by_key(|frame| rank(frame.kind));
        }
        self.set(frames.into());
    }

    fn set(&mut self, frames: Arc<[Frame]>) {
        self.frames = frames;
        self.version += 1;
    }
}

impl Default for Configs {
    fn default() -> Self {
        Self::new()
    }
}

const fn rank(kind: Kind) -> u8 {
    match kind {
        Kind::Data => 0,
        Kind::Video => 1,
        Kind::Audio => 2,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{FourCc, MediaTime, Slot};

    fn config(kind: Kind, slot: u32, len: usize) -> Frame {
        Frame {
            kind,
            class: Class::Config,
            slot: Slot(slot),
            codec: FourCc::NONE,
            time: MediaTime(0),
            payload: Bytes::from(vec![0; len]),
        }
    }

    fn slots(configs: &Configs) -> Vec<(Kind, u32)> {
        configs
            .frames()
            .iter()
            .map(|frame| (frame.kind, frame.slot.0))
            .collect()
    }

    #[test]
    fn data_comes_before_video_and_video_before_audio_and_the_latest_last() {
        let mut configs = Configs::new();
        for (kind, slot) in [
            (Kind::Audio, 0),
            (Kind::Video, 0),
            (Kind::Video, 1),
            (Kind::Data, 7),
            (Kind::Video, 0),
        ] {
            configs.note(&config(kind, slot, 1), &Limits::DEFAULT);
        }
        assert_eq!(
            slots(&configs),
            [
                (Kind::Data, 7),
                (Kind::Video, 1),
                (Kind::Video, 0),
                (Kind::Audio, 0)
            ]
        );
    }

    #[test]
    fn clear_ends_one_slot_of_one_kind() {
        let mut configs = Configs::new();
        configs.note(&config(Kind::Data, 1, 1), &Limits::DEFAULT);
        configs.note(&config(Kind::Video, 1, 1), &Limits::DEFAULT);
        let clear = Frame {
            class: Class::Clear,
            ..config(Kind::Data, 1, 0)
        };
        configs.note(&clear, &Limits::DEFAULT);
        assert_eq!(slots(&configs), [(Kind::Video, 1)]);
    }

    #[test]
    fn a_configuration_beyond_the_limits_is_not_kept_and_removes_the_one_that_it_replaces() {
        let limits = Limits {
            configs: 2,
            config_bytes: 10,
            ..Limits::DEFAULT
        };
        let mut configs = Configs::new();
        configs.note(&config(Kind::Data, 1, 4), &limits);
        configs.note(&config(Kind::Data, 2, 4), &limits);
        configs.note(&config(Kind::Data, 3, 1), &limits);
        assert_eq!(slots(&configs), [(Kind::Data, 1), (Kind::Data, 2)]);
        configs.note(&config(Kind::Data, 2, 7), &limits);
        assert_eq!(slots(&configs), [(Kind::Data, 1)]);
    }
}
