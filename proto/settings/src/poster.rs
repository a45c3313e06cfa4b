//! The poster of a channel.

use serde::{Deserialize, Serialize};

use crate::upload::Upload;

/// A poster without its file.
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
    /// Bytes of all posters: a quarter of what the tables hold, which the catalog of recordings needs, too.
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
