//! Sources in order of priority, the fallback, and what the outputs of a stream make of a change of source.

mod fallbacks;
mod players;
mod priorities;

use std::path::PathBuf;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::encoded;
use selvage_cluster_tests::lab::live::is_picture;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::raw::kind;
use selvage_cluster_tests::lab::{Api, PLAYER, Process, Viewer, until, until_ok};
use serde_json::Value;

/// Ten seconds with 160 × 96 pixels, 25 frames per second and stereo at 44.1 kHz.
fn show() -> PathBuf {
    encoded(
        "on-air-show",
        "-f lavfi -i testsrc2=size=160x96:rate=25 -f lavfi -i sine=sample_rate=44100 -t 10 \
         -c:v libx264 -preset veryfast -g 25 -sc_threshold 0 -pix_fmt yuv420p -c:a aac -ac 2",
    )
}

/// Publishes [`show`] in a loop.
fn publish(url: &str) -> Process {
    let file = show();
    encoder(
        Ffmpeg::Legacy,
        &format!(
            "-re -stream_loop -1 -i {} -c copy -f flv {url}",
            file.display()
        ),
    )
}

/// The stream, once its state is as wanted.
#[track_caller]
fn until_stream(api: &Api, stream: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
    until_ok(PLAYER, || {
        let (_, state) = api.ask(&format!("GET /streams/{stream}"));
        if is_wanted(&state) {
            Ok(state)
        } else {
            Err(state.to_string())
        }
    })
}

/// The stream, once this kind of source has been on air for long enough to be measured.
#[track_caller]
fn until_on_air(api: &Api, stream: &str, source: &str) -> Value {
    until_stream(api, stream, |it| {
        it["source"] == source
            && it["video"]["frame_rate"].is_number()
            && it["seconds"].as_u64() >= Some(3)
    })
}

/// Waits for another second of video.
#[track_caller]
fn until_more(viewer: &Viewer) {
    let pictures =
        || viewer.look(|seen| seen.media.iter().filter(|(_, it)| is_picture(it)).count());
    let before = pictures();
    until("the viewer gets more video", PLAYER, || {
        pictures() >= before + 25
    });
}

/// Checks that a viewer has had one stream whose times never go back. Returns its longest wait for video since `from`.
#[track_caller]
fn longest_pause(viewer: &Viewer, from: Instant) -> Duration {
    assert_eq!(viewer.ended(), None);
    assert!(!viewer.was_told("NetStream.Play.UnpublishNotify"));
    viewer.look(|seen| {
        let of_kind = |kind| {
            seen.media
                .iter()
                .filter(move |(_, it)| it.kind == kind && it.body.get(1) == Some(&1))
        };
        for kind in [kind::VIDEO, kind::AUDIO] {
            let times: Vec<_> = of_kind(kind).map(|(_, it)| it.time).collect();
            assert_eq!(
                times.windows(2).find(|it| it[1] < it[0]),
                None,
                "the times of messages of type {kind}"
            );
        }
        let arrivals: Vec<_> = of_kind(kind::VIDEO).map(|(at, _)| *at).collect();
        let pauses = arrivals.windows(2).filter(|it| it[1] >= from);
        pauses.map(|it| it[1] - it[0]).max().unwrap()
    })
}
