//! What is in a segment.

use bytes::BytesMut;
use flv::file::Reader;
use media::{Configs, Limits};
use model::{Class, Frame, MediaTime, Position, Sequenced};
use segment::{Whole, timeline};

use crate::segment_name::Segment;

/// The frames of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Content {
    /// The configurations that are in force before the first frame.
    pub in_force: Vec<Frame>,
    /// The frames, with the times of the [timeline](segment::timeline).
    pub frames: Vec<Sequenced>,
    /// The length of the file.
    pub bytes: u64,
}

/// A file is not what its name says.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// It is longer or shorter.
    #[error("it has {bytes} bytes, which its name denies")]
    Length {
        /// Its length.
        bytes: u64,
    },
    /// Its bytes have changed since it was written.
    #[error("its checksum is wrong")]
    Checksum,
    /// It is no FLV file.
    #[error("{0}")]
    Format(flv::Error),
    /// It has fewer frames.
    #[error("it has {count} frames, which its name denies")]
    Frames {
        /// How many it has.
        count: usize,
    },
}

impl Content {
    /// Reads the file of a segment. The frames share its memory.
    ///
    /// # Errors
    /// The file is damaged.
    pub fn read(segment: &Segment, mut file: BytesMut) -> Result<Self, Damage> {
        let bytes = file.len() as u64;
        if bytes != segment.bytes {
            return Err(Damage::Length { bytes });
        }
        let mut reader = Reader::new();
        let mut frames = Vec::new();
        while let Some(tag) = reader.handle_bytes(&mut file).map_err(Damage::Format)? {
            let apart = tag.time.wrapping_sub(segment.time.wire()).cast_signed();
            let time = MediaTime(segment.time.0.saturating_add_signed(apart.into()));
            let frame = tag
                .kind()
                .and_then(|kind| flv::frame(kind, time, tag.payload).ok().flatten());
            // Every tag counts: frames are numbered.
            frames.push(frame.map(timeline::restore_stamp));
        }
        let numbered = usize::try_from(segment.next - segment.first).unwrap_or(usize::MAX);
        let Some(given) = frames.len().checked_sub(numbered) else {
            let count = frames.len();
            return Err(Damage::Frames { count });
        };
        let numbered = frames.split_off(given);
        let frames_at = (segment.first..).zip(numbered).filter_map(|(seq, frame)| {
            let at = Position {
                epoch: segment.epoch,
                seq,
            };
            Some(Sequenced { at, frame: frame? })
        });
        Ok(Self {
            frames: frames_at.collect(),
            in_force: frames.into_iter().flatten().collect(),
            bytes,
        })
    }

    /// What it was before the frame with this number was added.
    #[must_use]
    pub fn until(&self, next: u64) -> Self {
        let end = self.frames.partition_point(|item| item.at.seq < next);
        Self {
            frames: self.frames[..end].to_vec(),
            ..self.clone()
        }
    }

    /// The configurations that are in force before the frame with this index.
    #[must_use]
    pub fn in_force_at(&self, index: usize) -> Vec<Frame> {
        let mut configs = Configs::new();
        let before = self.frames.iter().take(index).map(|item| &item.frame);
        for frame in self.in_force.iter().chain(before) {
            configs.note(frame, &Limits::DEFAULT);
        }
        configs.frames().to_vec()
    }

    /// The same with the stamps that HLS needs to begin there.
    pub(crate) fn context_at(&self, index: usize) -> Vec<Frame> {
        let before = self.frames[..index].iter().map(|it| &it.frame);
        let mut before = self.in_force.iter().chain(before);
        let mut context = self.in_force_at(index);
        context.extend(before.rfind(|frame| frame.is_boundary()).cloned());
        let is_silence = |frame: &&Frame| segment::silence::times(frame).is_some();
        context.extend(self.in_force.iter().filter(is_silence).cloned());
        context
    }

    /// The frames from number `from` on as a segment of HLS. `None` if HLS cannot carry the codecs.
    #[must_use]
    pub fn segment(&self, segment: &Segment, from: u64) -> Option<Whole> {
        let first = self.frames.partition_point(|item| item.at.seq < from);
        let frames = self.frames[first..].iter().map(|it| &it.frame);
        let end = MediaTime(segment.time.0.saturating_add(segment.duration_ms));
        segment::mp4_file::whole(&self.context_at(first), frames, Some(end))
    }

    /// Where decoders can begin, to show what is at `time`: the index of the last key frame until then. `from` is the
    /// first frame that counts.
    #[must_use]
    pub fn start(&self, from: u64, time: MediaTime) -> usize {
        let first = self.frames.partition_point(|item| item.at.seq < from);
        let usable = || self.frames.iter().enumerate().skip(first);
        let has = |class| usable().any(|(_, item)| item.frame.class == class);
        let class = match has(Class::Key) || has(Class::Delta) {
            true => Class::Key,
            // Any sound will do.
            false => Class::Audio,
        };
        let starts = usable().filter(|(_, item)| item.frame.class == class);
        let starts = starts.take_while(|(_, item)| item.frame.time <= time);
        starts.last().map_or(first, |(index, _)| index)
    }
}
