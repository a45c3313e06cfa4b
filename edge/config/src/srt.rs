//! The settings of SRT at the edge's own port.

use std::path::PathBuf;
use std::time::Duration;

use node::config::{Invalid, Secret, format_duration};
use serde::{Deserialize, Serialize};
use srt::Passphrase;

use super::access::{KeyFileError, read_file};

/// The longest latency, also if a caller asks for more. A player's connection keeps the packets of this time.
pub const LATENCY_MAX: Duration = Duration::from_secs(20);

/// SRT clients.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Srt {
    /// Whether SRT callers may publish and play.
    pub enabled: bool,
    /// The minimum [latency](docs/encoders.md#latency), which is the time in which a lost packet can be sent again. Unless you set a
    /// time, the minimum is 1.5 s for encoders and 120 ms for players. A time applies to both, and delays every player by that much.
    /// Callers may ask for more, up to 20 s. If the edge warns about its receive buffer, run `sysctl -w net.core.rmem_max=4194304`.
    #[serde(with = "node::config::duration_option")]
    pub latency: Option<Duration>,
    /// A file with the [passphrase](docs/encoders.md#encryption) that every caller must use. Without a passphrase, calls are not
    /// encrypted. The passphrase has 10 to 80 bytes, and is read at the start. Wrong passphrases count against
    /// `limits.guesses_per_second`.
    #[serde(deserialize_with = "node::config::secret_file")]
    pub passphrase_file: Option<PathBuf>,
}

/// Why `srt.passphrase_file` is unusable.
#[derive(Debug, thiserror::Error)]
pub enum PassphraseError {
    /// The file cannot be read.
    #[error("srt.passphrase_file")]
    File(#[source] KeyFileError),
    /// No caller could use its content.
    #[error("srt.passphrase_file: expected one line with a passphrase of 10 to 80 bytes")]
    Content,
}

impl Default for Srt {
    fn default() -> Self {
        Self {
            enabled: true,
            latency: None,
            passphrase_file: None,
        }
    }
}

impl Srt {
    pub(super) fn validate(&self) -> Result<(), Invalid> {
        let allowed = Duration::from_millis(20)..=LATENCY_MAX;
        let Some(wrong) = self.latency.filter(|it| !allowed.contains(it)) else {
            return Ok(());
        };
        let expected = format!("from 20ms to {}", format_duration(LATENCY_MAX));
        Err(Invalid::new(
            "srt.latency",
            format_duration(wrong),
            expected,
        ))
    }

    /// Reads the passphrase, if SRT is served with one.
    pub fn passphrase(&self) -> Result<Option<Passphrase>, PassphraseError> {
        let Some(file) = self.passphrase_file.as_ref().filter(|_| self.enabled) else {
            return Ok(None);
        };
        let text = read_file(file).map_err(PassphraseError::File)?;
        let text = text.trim();
        let passphrase = Passphrase::new(Secret::new(text)).ok();
        let passphrase = passphrase.filter(|_| !text.contains(char::is_control));
        passphrase.map(Some).ok_or(PassphraseError::Content)
    }
}
