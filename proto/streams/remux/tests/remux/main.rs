//! Tests of the readers and the writer. The corpora of the fuzz targets were written by FFmpeg.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::cast_possible_truncation,
    reason = "tests fail by panicking, in their helpers too"
)]

mod audio;
mod browsers;
mod corpus;
mod muxer;
mod rtp;
mod tables;
mod times;
mod video;
mod webrtc;

use std::path::Path;

use model::{Class, Frame, Kind};
use proptest::test_runner::{Config, RngSeed};
use selvage_remux::ts;

fn seeded(cases: u32) -> Config {
    Config {
        cases,
        rng_seed: RngSeed::Fixed(1),
        ..Config::default()
    }
}

fn input(name: &str) -> Vec<u8> {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/corpus");
    std::fs::read(corpus.join(name)).unwrap()
}

fn polled(reader: &mut ts::Reader) -> Vec<Frame> {
    std::iter::from_fn(|| reader.poll_frame()).collect()
}

fn read(stream: &[u8]) -> Vec<Frame> {
    let mut reader = ts::Reader::default();
    reader.push(stream);
    reader.finish();
    assert_eq!(reader.damaged(), 0);
    polled(&mut reader)
}

fn written(frames: &[Frame]) -> Vec<u8> {
    let (mut writer, mut stream) = (ts::Writer::default(), Vec::new());
    for frame in frames {
        writer.write(frame, frame.time, &mut stream);
    }
    assert_eq!(writer.poll_notice(), None);
    stream
}

/// The frames of a kind, without configurations.
fn media(frames: &[Frame], kind: Kind) -> Vec<Frame> {
    let is_media = |it: &&Frame| it.kind == kind && it.class != Class::Config;
    frames.iter().filter(is_media).cloned().collect()
}

fn times(frames: &[Frame]) -> Vec<u64> {
    frames.iter().map(|it| it.time.0).collect()
}

fn content(frame: &Frame) -> Vec<u8> {
    let content = flv::content(frame.kind, &frame.payload).unwrap();
    content.data.to_vec()
}

fn contents(frames: &[Frame]) -> Vec<Vec<u8>> {
    frames.iter().map(content).collect()
}

/// A letter for each video frame: `C` for a configuration, `K` for a key frame, and `d` for the others.
fn pattern(frames: &[Frame]) -> String {
    let video = frames.iter().filter(|it| it.kind == Kind::Video);
    let letter = |it: &Frame| match (it.class == Class::Config, it.class == Class::Key) {
        (true, _) => 'C',
        (_, true) => 'K',
        _ => 'd',
    };
    video.map(letter).collect()
}
