//! The entry point of the fuzz target.

use std::time::Duration;

use ledger::tables::Schema as _;

use crate::history::Levels;
use crate::{Beacon, Broadcast, Crowd, History, Published, SOURCE, Source, Viewers};

/// Reads the input as each kind of row, shows it, and continues it. Also counts it as a beacon.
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
            playback: broadcast.playback,
        };
        broadcast.count(&published, broadcast.summary.seen_ms + 30_000);
        assert!(broadcast.summary.peak >= 1 && !broadcast.encode().is_empty());
    }
    if let Some(beacon) = Beacon::parse(&String::from_utf8_lossy(input)) {
        let (mut crowd, now) = (Crowd::default(), Duration::ZERO);
        crowd.handle(&beacon, 1, now);
        let count = crowd.count(now);
        assert!(
            count.viewers.values().sum::<f64>() < 3.0,
            "one beacon is no crowd"
        );
        assert!(count.playback.stalled_share().is_none_or(|it| it <= 1.0));
        assert!(crowd.chance(1, now) > 0.99);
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

        #[test]
        fn any_beacon_is_refused_or_counts_as_a_few_viewers(
            query in "chance=(1|0|NaN|-1|1e-[0-9]|0\\.[0-9]{1,7})(&(watching|period|quality|watched_ms|stalls|stalled_ms|startup_ms)=[0-9]{0,21}){0,9}",
        ) {
            super::run(query.as_bytes());
        }
    }
}
