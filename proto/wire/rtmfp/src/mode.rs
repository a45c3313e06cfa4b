//! The mode of a packet (RFC 7016 §2.2.4), which decides what chunks it may have.

/// The role of a packet's sender in its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The end that opened the session.
    Initiator = 1,
    /// The end that accepted the session.
    Responder = 2,
    /// There is no session yet.
    Startup = 3,
}

impl Mode {
    /// The mode that the other end of the session uses. Startup remains startup.
    #[must_use]
    pub const fn other(self) -> Self {
        match self {
            Self::Initiator => Self::Responder,
            Self::Responder => Self::Initiator,
            Self::Startup => Self::Startup,
        }
    }
}
