//! The images of a channel: its poster, and the picture for its fallback.

use serde::{Deserialize, Serialize};

use crate::upload::Upload;

/// What an image of a channel is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slot {
    /// Viewers see the image while the channel is off air.
    Poster,
    /// A fallback shows the image.
    Picture,
}

impl Slot {
    /// All slots.
    pub const ALL: [Self; 2] = [Self::Poster, Self::Picture];

    /// The word for messages.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Poster => "poster",
            Self::Picture => "picture",
        }
    }
}

/// An image without its file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poster {
    /// See [`Upload::id`].
    pub id: String,
    /// The `Content-Type`, which the API has read from the file.
    #[serde(rename = "type")]
    pub media_type: String,
    /// The length of the file.
    pub bytes: usize,
    /// In pixels.
    pub width: u32,
    /// In pixels.
    pub height: u32,
}

impl Poster {
    /// Bytes of all posters and pictures: a quarter of what the tables hold, which the catalog of recordings needs, too.
    pub const TOTAL_BYTES_MAX: usize = 64 << 20;

    /// The file.
    #[must_use]
    pub fn upload(&self) -> Upload {
        Upload {
            id: self.id.clone(),
            bytes: self.bytes,
        }
    }
}
