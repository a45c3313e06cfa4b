//! WHIP and WHEP.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder, publish};
use selvage_cluster_tests::lab::{Server, peer};

use crate::webrtc_caller::until_answered;

#[test]
fn ffmpeg_publishes_by_whip_and_plays_by_rtmp() {
    let server = Server::with_config("access.open = true");
    let inputs = "-re -f lavfi -i testsrc=s=96x96:r=25 -re -f lavfi -i sine=r=48000";
    let codecs = "-pix_fmt yuv420p -c:v libx264 -profile:v baseline -tune zerolatency -g 25 -ac 2 -c:a libopus";
    let output = format!(
        "-f whip -handshake_timeout 60000 http://{}/live/a/whip",
        server.rtmp
    );
    let _encoder = encoder(Ffmpeg::Modern, &format!("{inputs} {codecs} {output}"));
    server.api.until("/streams/live/a", |stream| {
        stream["video"].is_object() && stream["audio"].is_object()
    });
    let packets = peer::packets(Ffmpeg::Modern, &server.url("a"), 1);
    assert!(packets.len() == 2 && !packets.contains(&0), "{packets:?}");
}

#[test]
fn a_viewer_gets_video_and_converted_audio_of_an_rtmp_stream_by_whep() {
    let server = Server::with_config(&format!("access.open = true\n{}", with_ffmpeg()));
    let _encoder = publish(Fixture::H264, &server.url("a"));
    let mut viewer = until_answered(server.rtmp, "/live/a/whep").connect();
    viewer.until_more(10, 20);
    server
        .api
        .until("/streams/live/a", |stream| stream["viewers"] == 1);
}
