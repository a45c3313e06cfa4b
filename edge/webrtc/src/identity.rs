//! The server's side of a session: everything random that its answer tells the client.

use model::Secret;
use serde::{Deserialize, Serialize};

use crate::crypto::PROVIDER;
use crate::stun;

/// See the [module](self). It has secrets, and is serialized only for another edge.
#[derive(Clone, Serialize, Deserialize)]
pub struct Identity {
    name: String,
    #[serde(serialize_with = "Secret::store")]
    pub(crate) password: Secret,
    pub(crate) certificate: Vec<u8>,
    pub(crate) private_key: Vec<u8>,
    /// The SSRCs of video and of audio, each with the one for retransmissions. The first [`Peer`](crate::Peer) fills them in.
    pub(crate) sources: [Option<(u32, Option<u32>)>; 2],
    /// Whether the bandwidth to the viewer is estimated. That costs CPU time, and is of use only if the stream has renditions.
    pub is_adaptive: bool,
}

impl Identity {
    /// Makes a certificate. Both texts consist of letters and digits, and the password has at least 22.
    /// `None` if the system gives no random numbers.
    #[must_use]
    pub fn new(name: String, password: Secret) -> Option<Self> {
        let made = PROVIDER.dtls_provider.generate_certificate()?;
        Some(Self {
            name,
            password,
            certificate: made.certificate,
            private_key: made.private_key,
            sources: [None; 2],
            is_adaptive: false,
        })
    }

    /// The ICE user name fragment. It is no secret: every check has it.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether a packet is a check that only the session's client can have made.
    #[must_use]
    pub fn has_signed(&self, packet: &[u8]) -> bool {
        stun::signed_part(packet, self.password.expose().as_bytes()).is_some()
    }
}
