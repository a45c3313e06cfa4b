//! Greetings that carry a key, for RTMPE.

use super::digest::{self, DIGEST_LEN, Scheme};
use super::{BLOCK_LEN, Block, Noise};

/// Bytes of a public key.
pub const KEY_LEN: usize = 128;

/// The version in S0.
const VERSION: u8 = 6;

/// The public key in a C1; `None` if its digest is missing.
#[must_use]
pub fn client_key(c1: &Block) -> Option<[u8; KEY_LEN]> {
    let (scheme, _) = digest::find_in_client(c1)?;
    let at = key_at(c1, scheme);
    c1[at..at + KEY_LEN].try_into().ok()
}

/// S0, S1 with a public key, and S2; `None` if C1 has no digest, or the key's length is wrong.
#[must_use]
pub fn respond_with_key(c1: &Block, key: &[u8], seed: u64) -> Option<Vec<u8>> {
    let (_, client_digest) = digest::find_in_client(c1)?;
    if key.len() != KEY_LEN {
        return None;
    }
    let mut noise = Noise(model::SplitMix(seed));
    let s1 = loop {
        if let Some(s1) = greeting(key, &mut noise) {
            break s1;
        }
    };
    let s2 = digest::server_answer(&client_digest, &mut noise);
    Some([&[VERSION][..], &s1, &s2].concat())
}

/// S1. FFmpeg looks for the key in the second half if it publishes, and in the first if it plays, so both have it.
/// `None` if the digest has no place beside them.
fn greeting(key: &[u8], noise: &mut Noise) -> Option<Block> {
    let mut block = digest::unsigned_greeting(noise);
    for scheme in [Scheme::KeyFirst, Scheme::DigestFirst] {
        let at = key_at(&block, scheme);
        block[at..at + KEY_LEN].copy_from_slice(key);
    }
    let second = key_at(&block, Scheme::DigestFirst);
    let at = Scheme::KeyFirst.digest_at(&block);
    let is_free =
        (at + DIGEST_LEN <= second || second + KEY_LEN <= at) && at + DIGEST_LEN <= BLOCK_LEN - 4;
    is_free.then(|| digest::sign_greeting(block, Scheme::KeyFirst))
}

/// The offset of the key: the four bytes behind its half of the greeting give it.
fn key_at(block: &Block, scheme: Scheme) -> usize {
    let (half, offset) = match scheme {
        Scheme::KeyFirst => (8, 768),
        Scheme::DigestFirst => (772, 1532),
    };
    let sum: usize = block[offset..offset + 4]
        .iter()
        .copied()
        .map(usize::from)
        .sum();
    half + sum % 632
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_where_clients_look_for_it_and_the_digest_is_valid() {
        let key: Vec<u8> = (0..KEY_LEN).map(|at| at.to_le_bytes()[0]).collect();
        for seed in 0..200 {
            let c1 = digest::client_greeting(Scheme::KeyFirst, &mut Noise(model::SplitMix(seed)));
            let answer = respond_with_key(&c1, &key, seed).unwrap();
            assert_eq!((answer[0], answer.len()), (6, 1 + 2 * BLOCK_LEN));
            let s1: Block = answer[1..=BLOCK_LEN].try_into().unwrap();
            let (scheme, _) = digest::find_in_server(&s1).unwrap();
            assert_eq!(scheme, Scheme::KeyFirst);
            for scheme in [Scheme::KeyFirst, Scheme::DigestFirst] {
                let at = key_at(&s1, scheme);
                assert_eq!(s1[at..at + KEY_LEN], key);
            }
        }
    }
}
