//! Frames that readers find together, and what an output makes of them for its clients.

use std::sync::Arc;

use bytes::Bytes;
use model::{Frame, MediaTime};
use parking_lot::Mutex;

/// Frames that follow each other. All readers that are at the same place have the same run.
#[derive(Debug)]
pub struct Run {
    frames: Vec<Frame>,
    images: Mutex<Vec<(Shape, Image)>>,
}

/// Encoded frames, in pieces that leave one after the other.
pub type Image = Arc<[Bytes]>;

/// What the images of one run differ in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shape {
    /// The stream's time at the first frame that the client got.
    pub began: MediaTime,
    /// It is a chunk of a body of HTTP/1.1.
    pub is_chunk: bool,
}

/// Images kept of one run. Further clients encode for themselves.
const IMAGES_MAX: usize = 8;

impl Run {
    pub const fn new(frames: Vec<Frame>) -> Self {
        Self {
            frames,
            images: Mutex::new(Vec::new()),
        }
    }

    pub fn frames(&self) -> &[Frame] {
        &self.frames
    }

    /// Bytes of their payloads.
    pub fn bytes(&self) -> u64 {
        self.frames.iter().map(|it| it.payload.len() as u64).sum()
    }

    /// The frames as `encode` writes them. Clients with the same `shape` share the bytes.
    pub fn image(&self, shape: Shape, encode: impl FnOnce(&[Frame]) -> Image) -> Image {
        let mut images = self.images.lock();
        if let Some((_, image)) = images.iter().find(|(of, _)| *of == shape) {
            return image.clone();
        }
        let image = encode(&self.frames);
        if images.len() < IMAGES_MAX {
            images.push((shape, image.clone()));
        }
        image
    }
}
