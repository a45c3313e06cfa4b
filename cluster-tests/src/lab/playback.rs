//! Checks of what FFmpeg plays from an edge.

use std::net::SocketAddr;
use std::time::Duration;

use super::fixture::Fixture;
use super::peer::program;
use super::raw::{Message, Raw};
use super::{Dev, PLAYER, Process, peer, until};

/// FFmpeg publishes at edge 0, and plays from edges 1 and 0.
#[track_caller]
pub fn plays_from_both_edges(fixture: Fixture) {
    let mut dev = Dev::start(2, 2);
    let _publisher = peer::publish_fast(fixture, &dev.url(0, "live", "a"));
    until_on_air(dev.rtmp(1), "a");
    plays(fixture, &dev.url(1, "live", "a"));
    plays(fixture, &dev.url(0, "live", "a"));
}

/// Checks that FFmpeg decodes three seconds of the fixture from this URL.
#[track_caller]
pub fn plays(fixture: Fixture, url: &str) {
    let decoded = peer::decode(fixture.ffmpeg(), url, 3);
    if fixture.has_video() {
        assert!(
            decoded.video.len() >= 70,
            "{} pictures in 3 s",
            decoded.video.len()
        );
        decoded.shows(&peer::decode_file(fixture.ffmpeg(), &fixture.path()));
    }
    if fixture.has_audio() {
        // FLAC has the longest blocks: 4608 samples.
        assert!(
            decoded.audio.len() >= 28,
            "{} blocks of sound in 3 s",
            decoded.audio.len()
        );
    }
}

/// Waits until a stream of the application `live` sends media.
#[track_caller]
pub fn until_on_air(edge: SocketAddr, name: &str) {
    until_sent(edge, name, |_| true);
}

/// Waits until a stream of the application `live` sends a wanted message.
#[track_caller]
pub fn until_sent(edge: SocketAddr, name: &str, wanted: impl Fn(&Message) -> bool) {
    let mut viewer = Raw::connect(edge, "live").expect("the edge takes players");
    let stream = viewer.create_stream().expect("the edge gives streams");
    viewer.play(stream, name).expect("the edge lets play");
    while !wanted(&viewer.read_media().expect("the stream is on air")) {}
}

/// The duration that players show; 0 if they show none.
pub fn duration(url: &str) -> Duration {
    let mut probe = program("ffprobe", "ffmpeg");
    probe.args(["-v", "error", "-show_entries", "format=duration"]);
    probe.args(["-of", "csv=p=0", url]);
    let said = Process::spawn("ffprobe", &probe)
        .wait(PLAYER)
        .well("ffprobe");
    Duration::from_secs_f64(said.stdout.trim().parse().unwrap_or_default())
}

/// Waits until a recording has its ten seconds.
pub fn until_complete(url: &str) {
    until("the recording is complete", PLAYER, || {
        duration(url) > Duration::from_millis(9_900)
    });
}
