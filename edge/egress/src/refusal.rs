//! Why a viewer who may play a stream gets no output for it.

use node::budget::Short;

use edge_observe::trace::Fault;

/// The texts are meant for clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Full {
    /// The table of watched streams is full, or the viewer's address has its share of it.
    #[error("The server holds as many streams as it may.")]
    Streams,
    #[error(transparent)]
    Memory(#[from] Short),
}

impl From<Full> for Fault {
    fn from(full: Full) -> Self {
        Self::new("limit", full.to_string())
    }
}
