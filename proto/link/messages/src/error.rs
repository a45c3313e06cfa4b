//! Why a link ends.

use std::fmt;

use crate::convert::Invalid;

/// Why one side ends a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkError {
    /// The peer sent an invalid message.
    Invalid(Invalid),
    /// The peer sent a message out of order; the text says which.
    OutOfOrder(String),
    /// The peer exceeded a limit, which the text names.
    LimitExceeded(String),
    /// This side shuts down.
    Leaving,
}

impl fmt::Display for LinkError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Invalid(invalid) => invalid.fmt(f),
            Self::OutOfOrder(what) => f.write_str(what),
            Self::LimitExceeded(limit) => write!(f, "limit exceeded: {limit}"),
            Self::Leaving => f.write_str("this origin is leaving"),
        }
    }
}

impl std::error::Error for LinkError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Invalid(invalid) => Some(invalid),
            Self::OutOfOrder(_) | Self::LimitExceeded(_) | Self::Leaving => None,
        }
    }
}

impl From<Invalid> for LinkError {
    fn from(invalid: Invalid) -> Self {
        Self::Invalid(invalid)
    }
}
