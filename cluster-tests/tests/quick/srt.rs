//! SRT in both directions, with libsrt in FFmpeg.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder, publish};
use selvage_cluster_tests::lab::playback::until_on_air;
use selvage_cluster_tests::lab::{Server, peer};

/// The URL of a stream ID. A late packet is delivered late, so that a busy machine loses none.
fn url(server: &Server, id: &str) -> String {
    format!(
        "srt://{}?tlpktdrop=0&connect_timeout=30000&streamid={id}",
        server.listener("srt")
    )
}

#[test]
fn ffmpeg_publishes_by_srt_and_plays_by_rtmp() {
    let server = Server::with_config("access.open = true");
    let (file, url) = (Fixture::H264.lasting(300), url(&server, "live/a"));
    let arguments = format!("-re -i {} -c copy -f mpegts {url}", file.display());
    let _encoder = encoder(Ffmpeg::Modern, &arguments);
    until_on_air(server.rtmp, "a");
    let packets = peer::packets(Ffmpeg::Legacy, &server.url("a"), 1);
    assert!(packets.len() == 2 && !packets.contains(&0), "{packets:?}");
}

#[test]
fn ffmpeg_publishes_by_rtmp_and_plays_by_srt() {
    let server = Server::with_config("access.open = true");
    let _encoder = publish(Fixture::H264, &server.url("a"));
    until_on_air(server.rtmp, "a");
    let packets = peer::packets(Ffmpeg::Modern, &url(&server, "read:live/a"), 1);
    assert!(packets.len() == 2 && !packets.contains(&0), "{packets:?}");
}
