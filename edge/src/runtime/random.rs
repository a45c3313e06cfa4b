//! Randomness of the operating system.

use rtmfp::crypto::Entropy;
use tokio_rustls::rustls::crypto::SecureRandom;

/// It is the same for all.
pub(crate) struct SystemRandom(&'static dyn SecureRandom);

impl SystemRandom {
    pub(crate) fn new() -> Self {
        Self(tokio_rustls::rustls::crypto::ring::default_provider().secure_random)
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
