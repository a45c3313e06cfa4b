//! Replays the seeds and findings of the fuzz targets.

use std::path::Path;
use std::time::Instant;

use selvage_rtmfp::{fuzzing, session};

fn replay(target: &str, play: impl Fn(&[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../fuzz/corpus")
        .join(target);
    let mut played = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        play(&std::fs::read(entry.unwrap().path()).unwrap());
        played += 1;
    }
    assert!(
        played >= 20,
        "{target}: {played} inputs: the corpus is missing"
    );
}

#[allow(clippy::disallowed_methods, reason = "any instant will do")]
fn start() -> Instant {
    Instant::now()
}

#[test]
fn the_packet_corpus_passes() {
    replay("rtmfp_packet", fuzzing::packet);
}

#[test]
fn the_startup_corpus_passes() {
    replay("rtmfp_startup", fuzzing::startup);
}

#[test]
fn the_session_corpus_passes() {
    let start = start();
    replay("rtmfp_session", |bytes| {
        session::fuzzing::session(bytes, start);
    });
}

#[test]
fn the_flow_corpus_passes() {
    let start = start();
    replay("rtmfp_flow", |bytes| session::fuzzing::flow(bytes, start));
}
