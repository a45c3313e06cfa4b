//! Why a link ends.

use crate::convert::Invalid;

/// Why one side ends a link.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LinkError {
    /// The peer sent an invalid message.
    #[error("{0}")]
    Invalid(#[from] Invalid),
    /// The peer sent a message out of order; the text says which.
    #[error("{0}")]
    OutOfOrder(String),
    /// The peer exceeded a limit, which the text names.
    #[error("limit exceeded: {0}")]
    LimitExceeded(String),
    /// This side shuts down.
    #[error("this origin is leaving")]
    Leaving,
}
