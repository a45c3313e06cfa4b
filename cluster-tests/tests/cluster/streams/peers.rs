//! Foreign programs publish at one edge and play from another, and video and audio are
//! unchanged.

use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::live::is_key;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, Nginx};
use selvage_cluster_tests::lab::playback::{
    plays, plays_from_both_edges, until_on_air, until_sent,
};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{Cluster, Dev, PLAYER, Process, until};

#[test]
fn five_seconds_between_key_frames_play_from_both_edges() {
    plays_from_both_edges(Fixture::LongGop);
}

#[test]
fn video_without_audio_plays_from_both_edges() {
    plays_from_both_edges(Fixture::VideoOnly);
}

#[test]
fn audio_without_video_plays_from_both_edges() {
    plays_from_both_edges(Fixture::AudioOnly);
}

#[test]
fn av1_and_opus_by_enhanced_rtmp_play_from_both_edges() {
    plays_from_both_edges(Fixture::Av1);
}

#[test]
fn vp9_and_flac_by_enhanced_rtmp_play_from_both_edges() {
    plays_from_both_edges(Fixture::Vp9);
}

#[test]
fn a_second_audio_track_passes_through() {
    let mut dev = Dev::start(2, 2);
    let _publisher = peer::publish_fast(Fixture::Multitrack, &dev.url(0, "live", "a"));
    until_on_air(dev.rtmp(1), "a");
    let tracks = peer::packets(Ffmpeg::Modern, &dev.url(1, "live", "a?multitrack=1"), 3);
    assert_eq!(
        tracks.len(),
        3,
        "a picture and two tracks of sound: {tracks:?}"
    );
    assert!(tracks.iter().all(|packets| *packets >= 70), "{tracks:?}");
}

#[test]
fn ffprobe_names_the_codecs() {
    let mut dev = Dev::start(2, 2);
    let _publisher = peer::publish_fast(Fixture::H264, &dev.url(0, "live", "a"));
    until_on_air(dev.rtmp(1), "a");
    assert_eq!(peer::probe(&dev.url(1, "live", "a")), ["aac", "h264"]);
}

#[test]
fn a_player_that_comes_first_waits_for_the_publisher() {
    let mut dev = Dev::start(2, 2);
    let addr = dev.rtmp(1);
    let mut early = Raw::connect(addr, "live").unwrap();
    let stream = early.create_stream().unwrap();
    assert_eq!(early.play(stream, "a").unwrap(), "NetStream.Play.Start");
    let _publisher = peer::publish_fast(Fixture::H264, &dev.url(0, "live", "a"));
    early.read_media().unwrap();
}

/// Publishes a file in real time with this element of GStreamer.
fn publish_with_gstreamer(sink: &str, url: &str) -> Process {
    let source = format!("location={}", Fixture::H264.lasting(120).display());
    let pipeline = "! flvdemux name=d  flvmux name=m streamable=true !";
    let picture = "d.video ! queue ! h264parse ! identity sync=true ! m.video";
    let sound = "d.audio ! queue ! aacparse ! m.audio";
    let mut command = peer::program("gst-launch-1.0", "gstreamer1.0-tools");
    command.args(["--quiet", "filesrc", &source]);
    command.args(pipeline.split_whitespace());
    command.arg(sink).arg(format!("location={url}"));
    command
        .args(picture.split_whitespace())
        .args(sound.split_whitespace());
    Process::spawn("gst-launch-1.0 publishing", &command)
}

/// Decodes two seconds of video and audio with a GStreamer source element and its properties.
#[track_caller]
fn plays_in_gstreamer(source: &[&str]) {
    let picture = "d.video ! queue ! h264parse ! avdec_h264 ! fakesink sync=false num-buffers=50";
    let sound = "d.audio ! queue ! aacparse ! avdec_aac ! fakesink sync=false num-buffers=90";
    let demux = "! flvdemux name=d";
    let rest = [demux, picture, sound]
        .into_iter()
        .flat_map(str::split_whitespace);
    peer::gstreamer(source.iter().copied().chain(rest));
}

/// Waits until a stream of the application `live` sends a key frame of H.264.
#[track_caller]
fn until_key_frame(edge: SocketAddr, name: &str) {
    until_sent(edge, name, is_key);
}

fn size_of(file: &Path) -> u64 {
    file.metadata().map_or(0, |metadata| metadata.len())
}

mod needs_system {
    use super::*;

    #[test]
    fn rtmpdump_records_until_the_publisher_leaves() {
        let cluster = Cluster::with_config(2, "", 2, "play.interrupted = '1s'");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("dump.flv");
        let publisher = peer::publish_fast(Fixture::H264, &cluster.url(0, "live", "a"));
        until_on_air(cluster.edges[1].addr, "a");
        let recorder = peer::rtmpdump(&cluster.url(1, "live", "a"), &file);
        until("rtmpdump has recorded some seconds", PLAYER, || {
            size_of(&file) > 150_000
        });
        drop(publisher);
        recorder.wait(PLAYER).well("rtmpdump");
        let recorded = peer::decode_file(Ffmpeg::Legacy, &file).but_the_last(4);
        assert!(
            recorded.video.len() >= 50 && recorded.audio.len() >= 90,
            "{recorded:?}"
        );
        recorded.shows(&peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path()));
    }

    #[test]
    fn gstreamer_rtmp2src_plays() {
        let mut dev = Dev::start(2, 2);
        let _publisher = peer::publish_fast(Fixture::H264, &dev.url(0, "live", "a"));
        until_on_air(dev.rtmp(1), "a");
        plays_in_gstreamer(&["rtmp2src", &format!("location={}", dev.url(1, "live", "a"))]);
    }

    #[test]
    fn gstreamer_rtmpsrc_plays() {
        let mut dev = Dev::start(2, 2);
        let _publisher = peer::publish_fast(Fixture::H264, &dev.url(0, "live", "a"));
        until_on_air(dev.rtmp(1), "a");
        plays_in_gstreamer(&[
            "rtmpsrc",
            &format!("location={} live=1", dev.url(1, "live", "a")),
        ]);
    }

    #[test]
    fn gstreamer_rtmp2sink_publishes() {
        let mut dev = Dev::start(2, 2);
        let _publisher = publish_with_gstreamer("rtmp2sink", &dev.url(0, "live", "a"));
        until_on_air(dev.rtmp(1), "a");
        let decoded = peer::decode(Ffmpeg::Legacy, &dev.url(1, "live", "a"), 2);
        assert!(
            decoded.video.len() >= 40 && decoded.audio.len() >= 70,
            "{decoded:?}"
        );
    }

    #[test]
    fn gstreamer_publishes_and_plays_through_tls_and_http() {
        let mut dev = Dev::start(1, 2);
        for tunnel in ["rtmps", "rtmpt", "rtmpts"] {
            let url = |dev: &mut Dev, edge| match tunnel {
                "rtmpt" => dev.url(edge, "live", tunnel).replace("rtmp:", "rtmpt:"),
                "rtmpts" => dev
                    .tls_url(edge, "live", tunnel)
                    .replace("rtmps:", "rtmpts:"),
                _ => dev.tls_url(edge, "live", tunnel),
            };
            let _publisher = publish_with_gstreamer("rtmpsink", &url(&mut dev, 0));
            until_on_air(dev.rtmp(1), tunnel);
            let location = format!("location={} live=1", url(&mut dev, 1));
            plays_in_gstreamer(&["rtmpsrc", &location]);
        }
    }

    #[test]
    fn nginx_pulls_a_stream_from_an_edge() {
        let mut dev = Dev::start(2, 2);
        let _publisher = peer::publish_fast(Fixture::H264, &dev.url(0, "live", "a"));
        until_on_air(dev.rtmp(1), "a");
        let nginx = Nginx::start(&format!(
            "application mirror {{ live on; wait_key on; wait_video on; pull rtmp://{}/live; }}",
            dev.rtmp(1)
        ));
        let mut viewer = Raw::connect(nginx.addr, "mirror").unwrap();
        let stream = viewer.create_stream().unwrap();
        viewer.play(stream, "a").unwrap();
        viewer.read_media().unwrap();
        let decoded = peer::decode(
            Ffmpeg::Legacy,
            &format!("rtmp://{}/mirror/a", nginx.addr),
            2,
        );
        assert!(decoded.video.len() >= 45, "{decoded:?}\n{}", nginx.log());
    }

    #[test]
    fn nginx_pushes_a_stream_to_an_edge() {
        let mut dev = Dev::start(2, 2);
        let nginx = Nginx::start(&format!(
            "application ingest {{ live on; push rtmp://{}/live; }}",
            dev.rtmp(0)
        ));
        let _publisher =
            peer::publish_fast(Fixture::H264, &format!("rtmp://{}/ingest/a", nginx.addr));
        // nginx starts anywhere in a group of pictures.
        until_key_frame(dev.rtmp(1), "a");
        plays(Fixture::H264, &dev.url(1, "live", "a"));
    }

    #[test]
    fn gstreamer_rtmp2src_plays_through_tls() {
        let mut dev = Dev::start(2, 2);
        let _publisher = peer::publish_fast(Fixture::H264, &dev.tls_url(0, "live", "a"));
        until_on_air(dev.rtmp(1), "a");
        let url = dev.tls_url(1, "live", "a");
        plays_in_gstreamer(&[
            "rtmp2src",
            "tls-validation-flags=0",
            &format!("location={url}"),
        ]);
    }
}
