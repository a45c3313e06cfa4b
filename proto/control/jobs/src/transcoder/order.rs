//! How the frames of one rendition leave a transcoder.

use std::collections::VecDeque;

use model::Frame;
use segment::aligner::Aligner;

#[derive(Debug)]
pub(super) enum Order {
    /// Among the source's other frames, within its segments.
    Aligned(Box<Aligner>),
    /// Alone, as soon as FFmpeg has written them.
    Direct(VecDeque<Frame>),
}

impl Order {
    pub(super) fn aligner(&mut self) -> Option<&mut Aligner> {
        match self {
            Self::Aligned(aligner) => Some(aligner),
            Self::Direct(_) => None,
        }
    }

    pub(super) fn push_source(&mut self, frame: &Frame) {
        if let Some(aligner) = self.aligner() {
            aligner.push_source(0, frame);
        }
    }

    pub(super) fn push_replacement(&mut self, frame: Frame) {
        match self {
            Self::Aligned(aligner) => aligner.push_replacement(frame),
            Self::Direct(frames) => frames.push_back(frame),
        }
    }

    pub(super) fn poll(&mut self) -> Option<Frame> {
        match self {
            Self::Aligned(aligner) => Some(aligner.poll()?.1),
            Self::Direct(frames) => frames.pop_front(),
        }
    }
}
