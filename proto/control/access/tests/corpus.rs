//! Replays the fuzzer's corpus, and tries more of the kind.
#![allow(clippy::unwrap_used, reason = "a test may fail loudly")]

use std::fs;
use std::path::Path;

use proptest::prelude::*;

#[test]
fn the_corpus_passes() {
    let targets = [
        ("access", selvage_access::fuzzing::run as fn(&[u8])),
        ("gate", selvage_access::fuzzing::gate),
    ];
    for (target, run) in targets {
        let corpus = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("../../fuzz/corpus")
            .join(target);
        let mut inputs = 0;
        for entry in fs::read_dir(corpus).unwrap() {
            let input = fs::read(entry.unwrap().path()).unwrap();
            // Truncated inputs are checked, too.
            for len in 0..=input.len() {
                run(&input[..len]);
            }
            inputs += 1;
        }
        assert!(inputs > 0, "the corpus of {target} is missing");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300,
        rng_seed: proptest::test_runner::RngSeed::Fixed(30),
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_gate_decides_as_its_model_does(operations in prop::collection::vec(any::<u8>(), 0..600)) {
        selvage_access::fuzzing::gate(&operations);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn no_text_breaks_a_rule(text in "([*/a.:@?&=0-9\\[\\]{}\"f]{0,24}|https://|authmod=adobe&user=|::ffff:|name=|\n){0,12}") {
        selvage_access::fuzzing::run(text.as_bytes());
    }

    #[test]
    fn no_answer_of_a_back_end_breaks_us(
        yes in "allow|allowed|code",
        is in "true|false|0|1|null|\"\"",
        more in "(,\"(as|new_url|for|lifetime|why|reason)\":(null|-?[0-9]{1,20}|\"[0-9a-z:/?.é]{0,12}\")){0,3}",
    ) {
        let text = format!("live\nlive/a\ntoken=t\n{{\"{yes}\":{is}{more}}}");
        selvage_access::fuzzing::run(text.as_bytes());
    }
}
