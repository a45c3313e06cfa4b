//! Replays the fuzzer's corpus, and tries damaged copies of it.
#![allow(
    clippy::disallowed_methods,
    reason = "a test may fail loudly, and begins now"
)]

use std::fs;
use std::path::Path;
use std::time::Instant;

use proptest::prelude::*;
use selvage_recording::fuzzing;

fn corpus() -> Vec<Vec<u8>> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus/recording");
    let paths = fs::read_dir(corpus).unwrap();
    paths
        .map(|entry| fs::read(entry.unwrap().path()).unwrap())
        .collect()
}

#[test]
fn every_input_of_the_corpus_has_segments() {
    let inputs = corpus();
    let segments: Vec<usize> = inputs
        .iter()
        .map(|input| fuzzing::run(input, Instant::now()))
        .collect();
    assert!(
        segments.len() >= 6 && segments.iter().all(|segments| *segments > 0),
        "{segments:?}"
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn damaged_streams_do_no_harm(
        input in proptest::sample::select(corpus()),
        damages in proptest::collection::vec((any::<proptest::sample::Index>(), any::<u8>()), 1..12),
        end in any::<proptest::sample::Index>(),
    ) {
        let mut input = input;
        for (at, byte) in damages {
            let at = at.index(input.len());
            input[at] = byte;
        }
        input.truncate(end.index(input.len() + 1));
        fuzzing::run(&input, Instant::now());
    }
}
