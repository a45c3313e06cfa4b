//! Numbers that are unique within an edge and tell which shard drew them, and seeds.

use std::cell::Cell;

/// Bits of a number that are counted by its shard. The bits above are the shard's index.
const COUNTED_BITS: u32 = 48;

/// Draws numbers for clients, publishes and subscriptions of one shard.
#[derive(Debug)]
pub struct Numbers {
    shard: usize,
    last: Cell<u64>,
}

impl Numbers {
    pub const fn new(shard: usize) -> Self {
        let last = Cell::new(0);
        Self { shard, last }
    }

    /// A number that was not drawn before.
    pub fn draw(&self) -> u64 {
        let last = self.last.get() + 1;
        self.last.set(last);
        (self.shard as u64) << COUNTED_BITS | last
    }
}

/// The shard that drew a number.
pub fn shard_of(number: u64) -> usize {
    usize::try_from(number >> COUNTED_BITS).unwrap_or(usize::MAX)
}

/// The first number for claims of places, which no shard draws.
pub const FIRST_PLACE: u64 = 1 << 63;

/// Whether a claim in the log is one of a place, and not of a stream's name.
pub const fn is_place(publication: u64) -> bool {
    publication >= FIRST_PLACE
}

/// The seed after this one, for the next client's handshake and session.
pub const fn next_seed(seed: u64) -> u64 {
    seed.wrapping_mul(6_364_136_223_846_793_005)
        .wrapping_add(1_442_695_040_888_963_407)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_shards_differ_and_lead_back_to_them() {
        let shards = [Numbers::new(0), Numbers::new(1), Numbers::new(200)];
        let drawn: Vec<_> = shards
            .iter()
            .flat_map(|it| [it.draw(), it.draw()])
            .collect();
        let found: Vec<_> = drawn.iter().map(|number| shard_of(*number)).collect();
        assert_eq!(found, [0, 0, 1, 1, 200, 200]);
        assert!(drawn.windows(2).all(|pair| pair[0] < pair[1]));
    }
}
