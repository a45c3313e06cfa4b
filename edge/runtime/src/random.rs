//! Randomness of the operating system.

/// The generator of the library for cryptography.
pub struct SystemRandom;

impl rtmfp::crypto::Entropy for SystemRandom {
    fn fill(&mut self, out: &mut [u8]) {
        if aws_lc_rs::rand::fill(out).is_err() {
            // Keys would be predictable.
            std::process::abort();
        }
    }
}
