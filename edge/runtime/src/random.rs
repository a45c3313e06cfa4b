//! Randomness of the operating system.

use rtmfp::crypto::Entropy;
use tokio_rustls::rustls::crypto::SecureRandom;

/// The generator of the TLS library.
pub struct SystemRandom(&'static dyn SecureRandom);

impl Default for SystemRandom {
    fn default() -> Self {
        Self(tokio_rustls::rustls::crypto::aws_lc_rs::default_provider().secure_random)
    }
}

impl Entropy for SystemRandom {
    fn fill(&mut self, out: &mut [u8]) {
        if self.0.fill(out).is_err() {
            // Keys would be predictable.
            std::process::abort();
        }
    }
}
