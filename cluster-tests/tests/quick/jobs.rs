//! Pulls, pushes and transcoding.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::numbered::{Encoder, watched};
use selvage_cluster_tests::lab::peer::{Ffmpeg, publish};
use selvage_cluster_tests::lab::playback::until_on_air;
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::rtsp::{LOGIN, RtspCamera, Script};
use selvage_cluster_tests::lab::{SOON, Server, Viewer, peer, until};

#[test]
fn a_pull_publishes_an_rtsp_camera() {
    let camera = RtspCamera::start(|_, _| Script::default());
    let server = Server::with_config(&format!(
        "access.open = true\njobs.hosts = ['{}']",
        camera.addr
    ));
    server.tell(&format!("pull add live/a rtsp://{LOGIN}@{}/a", camera.addr));
    until_on_air(server.rtmp, "a");
    let played = peer::decode(Ffmpeg::Legacy, &server.url("a"), 1).but_the_last(4);
    played.shows(&peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path()));
}

#[test]
fn a_push_restreams_to_another_server() {
    let platform = Server::with_config("access.open = true");
    let server = Server::with_config(&format!(
        "access.open = true\njobs.hosts = ['{}']",
        platform.rtmp
    ));
    server.tell(&format!("push add live/a {}", platform.url("copy")));
    let viewer = Viewer::play_live(platform.rtmp, "live", "copy");
    let _encoder = Encoder::start(server.rtmp, "a", "live", 7);
    until("the platform has the encoder's frames", SOON, || {
        watched(&viewer).iter().any(|frame| frame.session == 7)
    });
}

#[test]
fn ffmpeg_transcodes_a_rendition_that_hls_lists_beside_the_source() {
    let rule = "[[renditions]]\nstreams = 'live/a'\ntranscode = [{ name = 'tiny', height = 90, bitrate = '60k' }]";
    let server = Server::with_config(&format!("access.open = true\n{}{rule}", with_ffmpeg()));
    let _encoder = publish(Fixture::H264, &server.url("a"));
    let (playlist, _) = variants(server.rtmp, "live/a", 2);
    for size in ["RESOLUTION=320x180", "RESOLUTION=160x90"] {
        assert!(playlist.contains(size), "{playlist}");
    }
}
