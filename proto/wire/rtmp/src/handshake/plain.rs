//! The specified handshake (§5.2.3, §5.2.4).

use super::{BLOCK_LEN, Block, Noise};

/// S1: time zero, a zero word, random bytes. The zero word tells a client that there is no
/// digest.
pub(super) fn greeting(noise: &mut Noise) -> Block {
    let mut block = [0; BLOCK_LEN];
    noise.fill(&mut block[8..]);
    block
}

/// C2 or S2: a copy of the peer's block. §5.2.4 requires the time of reading in bytes 4 to 7,
/// but some peers compare the whole block with the one they sent, and none uses that time.
pub(super) const fn answer(block: &Block) -> &Block {
    block
}
