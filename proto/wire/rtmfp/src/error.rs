//! Why a packet or a handshake is refused, and which side caused it.
//!
//! Anyone can send datagrams to the port, so almost no error ends a session: an invalid packet
//! is counted and dropped.

/// Why a packet or a handshake is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A packet is truncated.
    #[error("a packet of {len} bytes ends too early")]
    PacketTooShort {
        /// Its length in bytes.
        len: usize,
    },
    /// A packet has the forbidden mode 0 (RFC 7016 §2.2.4).
    #[error("a packet of the forbidden mode 0")]
    PacketMode,
    /// The packet's length does not match the cipher's block size or the length of the
    /// authentication code.
    #[error("a sealed packet cannot have {len} bytes")]
    PacketLength {
        /// The length of the sealed packet in bytes.
        len: usize,
    },
    /// The checksum or the authentication code is wrong.
    #[error("a packet's checksum or authentication is wrong")]
    NotAuthentic,
    /// The session sequence number was received before, or is older than the replay window.
    #[error("the packet {sequence} came before or is too late to know")]
    Replayed {
        /// The number.
        sequence: u64,
    },
    /// The caller's buffer is too short for a sealed packet.
    #[error("no room for a sealed packet")]
    NoRoom,
    /// An endpoint discriminator, a certificate or a keying component is malformed.
    #[error("broken {what}")]
    Malformed {
        /// The malformed part.
        what: &'static str,
    },
    /// The two ends have no Diffie-Hellman group, or no public key in one, in common.
    #[error("no Diffie-Hellman group in common")]
    NoCommonGroup,
    /// A public key would reveal the shared secret (RFC 7425 §4.6.2).
    #[error("a public key gives the secret away")]
    WeakPublicKey,
    /// A cookie is forged or expired.
    #[error("a cookie that is not ours or too old")]
    Cookie,
    /// A certificate is not the requested one.
    #[error("a certificate that was not asked for")]
    OtherCertificate,
    /// The entropy source repeatedly gave no usable private key.
    #[error("the entropy gives no usable private key")]
    Entropy,
}

impl From<crate::wire::NoRoom> for Error {
    fn from(_: crate::wire::NoRoom) -> Self {
        Self::NoRoom
    }
}
