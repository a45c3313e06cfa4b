//! The frames of a part before they are packed.

use bytes::Bytes;

use crate::cue::Cue;
use crate::mapping::{Both, Medium};

/// The content of a part that goes on.
#[derive(Clone, Debug, Default)]
pub(crate) struct Draft {
    /// The number of its first frame in the publish.
    pub(crate) number: u64,
    pub(crate) samples: Both<Vec<Sample>>,
    pub(crate) cues: Vec<Cue>,
    /// Where its silence began, if audio that came late has displaced it.
    pub(crate) displaced: Option<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct Sample {
    pub(crate) time: u64,
    pub(crate) composition: i32,
    pub(crate) is_key: bool,
    pub(crate) data: Bytes,
}

impl Draft {
    pub(crate) fn new(number: u64) -> Self {
        Self {
            number,
            ..Self::default()
        }
    }

    /// Takes out all video and the first `ms` of audio.
    pub(crate) fn take_first(&mut self, ms: u64) -> Self {
        let audio = &mut self.samples[Medium::Audio];
        let end = audio.first().map_or(0, |first| first.time + ms);
        let count = audio.iter().take_while(|it| it.time < end).count();
        let audio = audio.drain(..count).collect();
        let video = std::mem::take(&mut self.samples[Medium::Video]);
        Self {
            number: self.number,
            samples: Both([video, audio]),
            cues: std::mem::take(&mut self.cues),
            displaced: None,
        }
    }
}
