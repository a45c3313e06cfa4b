//! The entry point of the fuzz target.

use ledger::tables::Schema as _;

use crate::history::Levels;
use crate::{Broadcast, History, Published, SOURCE, Source, Viewers};

/// Reads the input as each kind of row, shows it, and continues it.
///
/// # Panics
/// A row does not survive being stored.
pub fn run(input: &[u8]) {
    if let Some(mut broadcast) = Broadcast::decode(input) {
        assert_eq!(
            Broadcast::decode(&broadcast.encode()).as_ref(),
            Some(&broadcast)
        );
        assert!(broadcast.samples().all(|it| it.viewers.is_finite()));
        let viewers = Viewers {
            protocol: "rtmp".to_owned(),
            quality: SOURCE.to_owned(),
            thousandths: 1_000,
            segment: None,
        };
        let published = Published {
            epoch: broadcast.summary.epoch,
            source: Source::Encoder,
            viewers: vec![viewers],
        };
        broadcast.count(&published, broadcast.summary.seen_ms + 30_000);
        assert!(broadcast.summary.peak >= 1 && !broadcast.encode().is_empty());
    }
    if let Some(mut history) = History::decode(input) {
        assert_eq!(History::decode(&history.encode()).as_ref(), Some(&history));
        let until_ms = history.until_ms;
        history.add(Levels::default(), until_ms, until_ms + 2_000);
        let window = history.window(3_600, until_ms + 2_000);
        assert!(window.samples.iter().all(|it| it.viewers.is_finite()));
        assert!(!history.encode().is_empty());
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use crate::codec::Writer;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4_000, rng_seed: RngSeed::Fixed(56), ..ProptestConfig::default() })]

        /// Most numbers are small, so that lengths fit and rows are read to their ends.
        #[test]
        fn any_row_is_refused_or_can_be_continued(
            numbers in vec(prop_oneof![8 => 0..3_u64, 1 => 0..1_u64 << 51, 1 => any::<u64>()], 0..60),
        ) {
            let mut out = Writer::default();
            for number in numbers {
                out.number(number);
            }
            super::run(&out.0);
        }
    }
}
