//! The settings of a server session.

use std::sync::Arc;
use std::time::Duration;

use super::SampleAccess;

/// Settings of a server session.
#[derive(Clone, Debug)]
pub struct ServerSetup {
    /// Seed of the `clientid` in status messages. It is no secret.
    pub seed: u64,
    /// The server's version for clients, comma-separated; `fmsVer` is `FMS/` and this. Some
    /// clients compare the first number.
    pub version: String,
    /// How long a client may take to send `connect`.
    pub connect_timeout: Duration,
    /// How long a client may be silent before it gets a ping.
    pub ping_interval: Duration,
    /// How long a client may take to respond to a ping. Messages that are queued before the
    /// ping count, too.
    pub ping_timeout: Duration,
    /// Whether players may read the samples of what they play.
    pub sample_access: SampleAccess,
    /// Whether the shell gets calls of methods that Flash Media Server reserves for NetConnection, such as `ping`. They fail
    /// otherwise.
    pub takes_reserved: bool,
    /// Whether to announce that requests may carry a trace context.
    pub traceparent: bool,
}

impl ServerSetup {
    /// The default settings.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            version: "5,0,17,0".into(),
            connect_timeout: Duration::from_secs(10),
            ping_interval: Duration::from_secs(30),
            ping_timeout: Duration::from_secs(30),
            sample_access: SampleAccess::default(),
            takes_reserved: false,
            traceparent: false,
        }
    }

    /// Eight characters, in the style of Flash Media Server: `oAAGAAAA`.
    pub(super) fn client_id(&self) -> Arc<str> {
        const ALPHABET: &[u8; 64] =
            b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
        let z = model::SplitMix(self.seed).draw();
        let text: String = (0..8)
            .map(|i| {
                let digit = z >> (6 * i) & 63;
                ALPHABET
                    .get(usize::try_from(digit).unwrap_or(0))
                    .map_or('A', |c| char::from(*c))
            })
            .collect();
        text.into()
    }
}

impl Default for ServerSetup {
    fn default() -> Self {
        Self::new(0)
    }
}
