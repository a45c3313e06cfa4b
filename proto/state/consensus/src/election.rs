//! Election timeouts from a seed.

/// How many ticks a follower waits before it starts an election: from `election` to just below
/// twice that.
///
/// raft draws this from ambient randomness whenever its term or role changes. It is drawn again
/// from the node's seed after every step, as a function of its purpose, so that raft's own draws
/// make no difference.
pub(crate) fn timeout(seed: u64, id: u64, term: u64, attempt: u64, election: usize) -> usize {
    let mut state = seed;
    for word in [id, term, attempt] {
        state = mix(state ^ mix(word));
    }
    let span = election as u64;
    // The rest is below `election`, which is a usize.
    election + usize::try_from(state % span.max(1)).unwrap_or_default()
}

fn mix(value: u64) -> u64 {
    model::SplitMix(value).draw()
}

#[cfg(test)]
mod tests {
    use super::timeout;

    #[test]
    fn election_timeouts_are_spread_over_their_range_and_reproducible() {
        let drawn: std::collections::BTreeSet<_> =
            (0..200).map(|term| timeout(7, 1, term, 0, 10)).collect();
        assert_eq!(drawn, (10..20).collect());
        assert_eq!(timeout(7, 1, 3, 4, 10), timeout(7, 1, 3, 4, 10));
    }
}
