//! Tells an output where the open frames of its stream begin. See [`settings::past`].

use edge_cluster::settings::Settings;
use model::{Floor, StreamKey};

/// The closed frames of one live stream. Holding this does not keep a grant.
#[derive(Clone, Debug)]
pub struct Past(Option<(Settings, StreamKey)>);

impl Past {
    pub(super) fn new(settings: Option<Settings>, stream: &StreamKey) -> Self {
        Self(settings.map(|settings| (settings, stream.clone())))
    }

    /// The floor by the edge's present settings. Those settings are at least as new as the settings behind any grant.
    pub fn floor(&self) -> Floor {
        match &self.0 {
            Some((copy, stream)) => settings::past::floor(&copy.tables(), stream),
            None => Floor::default(),
        }
    }
}
