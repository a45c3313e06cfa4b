//! Tells an output where the open frames of its stream begin. See [`settings::past`].

use edge_cluster::settings::Settings;
use model::{Floor, StreamKey};
use settings::past;

/// The closed frames of one live stream. Holding this does not keep a grant.
#[derive(Clone, Debug)]
pub struct Past {
    source: Option<(Settings, StreamKey)>,
    is_for_destination: bool,
}

impl Past {
    pub(super) fn new(
        settings: Option<Settings>,
        stream: &StreamKey,
        is_for_destination: bool,
    ) -> Self {
        Self {
            source: settings.map(|settings| (settings, stream.clone())),
            is_for_destination,
        }
    }

    /// The floor by the edge's present settings. Those settings are at least as new as the settings behind any grant.
    pub fn floor(&self) -> Floor {
        let Some((copy, stream)) = &self.source else {
            return Floor::default();
        };
        // A rendition has positions of its own, so its destination waits for the time of the source's first open frame.
        if self.is_for_destination && !stream.is_rendition() {
            past::destinations_floor(&copy.tables(), stream)
        } else {
            past::floor(&copy.tables(), stream)
        }
    }
}
