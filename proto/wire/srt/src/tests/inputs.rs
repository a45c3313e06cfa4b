//! Arbitrary datagrams, and the corpora of the fuzz targets.

use std::fs;
use std::path::Path;

use proptest::collection::vec;
use proptest::prelude::*;

use super::seeded;
use crate::fuzzing;
use crate::packet::{TOP, control, put};

fn corpus(target: &str) -> Vec<Vec<u8>> {
    let corpora = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    let files = fs::read_dir(corpora.join(target)).unwrap();
    let mut inputs: Vec<_> = files
        .map(|it| fs::read(it.unwrap().path()).unwrap())
        .collect();
    assert!(inputs.len() >= 5, "the corpus {target} is missing");
    inputs.sort();
    inputs
}

#[test]
fn the_corpora_pass() {
    corpus("srt").iter().for_each(|it| fuzzing::packets(it));
    (corpus("srt_stream_id").iter()).for_each(|it| fuzzing::stream_id(it));
}

/// A step of [`fuzzing::packets`] whose numbers are mostly near those of the connection.
fn step() -> impl Strategy<Value = Vec<u8>> {
    let number =
        || prop_oneof![6 => 0..40u32, 2 => TOP..TOP + 40, 1 => TOP - 3..TOP, 1 => any::<u32>()];
    let kinds = vec![
        control::ACK,
        control::NAK,
        control::ACK_ACK,
        control::DROP_REQUEST,
    ];
    let first = prop_oneof![
        0..60u32,
        prop::sample::select(kinds).prop_map(|it| it | TOP)
    ];
    (any::<[u8; 2]>(), first, 0..4u32, vec(number(), 0..8)).prop_map(|(head, first, info, body)| {
        let mut step = vec![head[0], head[1], u8::try_from(16 + 4 * body.len()).unwrap()];
        put(&mut step, &[first, info, 0, 0]);
        put(&mut step, &body);
        step
    })
}

proptest! {
    #![proptest_config(seeded(300))]

    #[test]
    fn no_packets_break_a_limit(steps in vec(step(), 0..60)) {
        fuzzing::packets(&[vec![0], steps.concat()].concat());
    }

    #[test]
    fn no_damage_to_the_corpus_breaks_a_limit(
        mut input in prop::sample::select(corpus("srt")),
        changes in vec(any::<(prop::sample::Index, u8)>(), 1..6),
    ) {
        for (at, byte) in changes {
            *at.get_mut(&mut input) = byte;
        }
        fuzzing::packets(&input);
    }
}
