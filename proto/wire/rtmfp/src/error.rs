//! Why a packet or a handshake is refused, and which side caused it.
//!
//! Anyone can send datagrams to the port, so almost no error ends a session: an invalid packet
//! is counted and dropped.

use std::fmt;

/// Who can fix the cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blame {
    /// Nobody in particular: the network changed the bytes, or an attacker forged them.
    Nobody,
    /// The peer violated the protocol or a limit.
    PeerMisbehaved,
    /// The peer supports nothing that this end supports, too.
    PeerIncompatible,
}

/// Why a packet or a handshake is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Error {
    /// A packet is truncated.
    PacketTooShort {
        /// Its length in bytes.
        len: usize,
    },
    /// A packet has the forbidden mode 0 (RFC 7016 §2.2.4).
    PacketMode,
    /// The packet's length does not match the cipher's block size or the length of the
    /// authentication code.
    PacketLength {
        /// The length of the sealed packet in bytes.
        len: usize,
    },
    /// The checksum or the authentication code is wrong.
    NotAuthentic,
    /// The session sequence number was received before, or is older than the replay window.
    Replayed {
        /// The number.
        sequence: u64,
    },
    /// The caller's buffer is too short for a sealed packet.
    NoRoom,
    /// An endpoint discriminator, a certificate or a keying component is malformed.
    Malformed {
        /// The malformed part.
        what: &'static str,
    },
    /// The two ends have no Diffie-Hellman group, or no public key in one, in common.
    NoCommonGroup,
    /// A public key would reveal the shared secret (RFC 7425 §4.6.2).
    WeakPublicKey,
    /// The peer does not send something that this end requires.
    Required {
        /// The missing part.
        what: &'static str,
    },
    /// A cookie is forged or expired.
    Cookie,
    /// A certificate is not the requested one.
    OtherCertificate,
    /// The entropy source repeatedly gave no usable private key.
    Entropy,
}

impl Error {
    /// Who is to blame.
    #[must_use]
    pub const fn blame(&self) -> Blame {
        match self {
            Self::PacketTooShort { .. }
            | Self::PacketLength { .. }
            | Self::NotAuthentic
            | Self::Replayed { .. }
            | Self::Cookie
            | Self::NoRoom
            | Self::Entropy => Blame::Nobody,
            Self::PacketMode
            | Self::Malformed { .. }
            | Self::WeakPublicKey
            | Self::OtherCertificate => Blame::PeerMisbehaved,
            Self::NoCommonGroup | Self::Required { .. } => Blame::PeerIncompatible,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::PacketTooShort { len } => write!(f, "a packet of {len} bytes ends too early"),
            Self::PacketMode => f.write_str("a packet of the forbidden mode 0"),
            Self::PacketLength { len } => {
                write!(f, "a sealed packet cannot have {len} bytes")
            }
            Self::NotAuthentic => f.write_str("a packet's checksum or authentication is wrong"),
            Self::Replayed { sequence } => {
                write!(
                    f,
                    "the packet {sequence} came before or is too late to know"
                )
            }
            Self::NoRoom => f.write_str("no room for a sealed packet"),
            Self::Malformed { what } => write!(f, "broken {what}"),
            Self::NoCommonGroup => f.write_str("no Diffie-Hellman group in common"),
            Self::WeakPublicKey => f.write_str("a public key gives the secret away"),
            Self::Required { what } => {
                write!(f, "the peer does not send {what}, which is required")
            }
            Self::Cookie => f.write_str("a cookie that is not ours or too old"),
            Self::OtherCertificate => f.write_str("a certificate that was not asked for"),
            Self::Entropy => f.write_str("the entropy gives no usable private key"),
        }
    }
}

impl std::error::Error for Error {}

impl From<crate::wire::NoRoom> for Error {
    fn from(_: crate::wire::NoRoom) -> Self {
        Self::NoRoom
    }
}
