//! Replays the fuzzer's corpora, and tries more of the kind.

use std::fs;
use std::path::Path;
use std::time::Instant;

use proptest::prelude::*;
use selvage_group::fuzzing::{hear, overhear, read_spec};

#[expect(clippy::disallowed_methods, reason = "any instant is a start")]
fn start() -> Instant {
    Instant::now()
}

fn inputs(target: &str) -> Vec<Vec<u8>> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../fuzz/corpus")
        .join(target);
    let files = fs::read_dir(corpus).unwrap();
    let inputs: Vec<_> = files
        .map(|file| fs::read(file.unwrap().path()).unwrap())
        .collect();
    assert!(!inputs.is_empty(), "the corpus is missing");
    inputs
}

#[test]
fn the_corpora_pass() {
    inputs("groupspec")
        .iter()
        .for_each(|input| read_spec(input));
    for input in inputs("group") {
        assert!(hear(&input, start()) > 10);
    }
    for input in inputs("group_cast") {
        assert!(overhear(&input, start()) > 2);
    }
}

proptest! {
    #[test]
    fn any_messages_pass(input in prop::collection::vec(any::<u8>(), 0..2000)) {
        hear(&input, start());
    }

    #[test]
    fn any_casts_pass(input in prop::collection::vec(any::<u8>(), 0..2000)) {
        overhear(&input, start());
    }

    #[test]
    fn changed_casts_pass(which: usize, changes in prop::collection::vec((any::<usize>(), any::<u8>()), 1..8)) {
        let all = inputs("group_cast");
        let mut input = all[which % all.len()].clone();
        for (at, byte) in changes {
            let len = input.len();
            input[at % len] = byte;
        }
        overhear(&input, start());
    }

    #[test]
    fn changed_messages_pass(which: usize, changes in prop::collection::vec((any::<usize>(), any::<u8>()), 1..8)) {
        let all = inputs("group");
        let mut input = all[which % all.len()].clone();
        for (at, byte) in changes {
            let len = input.len();
            input[at % len] = byte;
        }
        hear(&input, start());
    }
}
