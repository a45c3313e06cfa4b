//! RTMP and its variants: over TLS, over HTTP, encrypted, enhanced, and in a WebSocket.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{Ffmpeg, program, publish_fast};
use selvage_cluster_tests::lab::playback::{plays, plays_from_both_edges, until_on_air};
use selvage_cluster_tests::lab::{Cluster, Dev, PLAYER, Process, Server, http, peer, ports, until};

#[test]
fn h264_and_aac_play_from_both_edges() {
    plays_from_both_edges(Fixture::H264);
}

#[test]
fn hevc_by_enhanced_rtmp_plays_from_both_edges() {
    plays_from_both_edges(Fixture::Hevc);
}

#[test]
fn tls_carries_publisher_and_players() {
    let mut dev = Dev::start(2, 2);
    let _publisher = peer::publish_fast(Fixture::H264, &dev.tls_url(0, "live", "a"));
    until_on_air(dev.rtmp(1), "a");
    let url = dev.tls_url(1, "live", "a");
    plays(Fixture::H264, &url);
}

#[test]
fn players_and_publishers_use_rtmpt() {
    let cluster = Cluster::start_with(1, 2, &["--rtmps", &ports::any(), "--tls-self-signed"]);
    let rtmps = cluster.edges[1].listener("rtmps");
    let [near, far] = [0, 1].map(|edge: usize| cluster.edges[edge].addr);
    let _publisher = publish_fast(Fixture::H264, &format!("rtmpt://{near}/live/a"));
    until("the stream is on air", PLAYER, || {
        http::get(far, "/live/a/index.m3u8").is_ok_and(|(code, _)| code == 200)
    });
    for ffmpeg in [Ffmpeg::Legacy, Ffmpeg::Modern] {
        let packets = peer::packets(ffmpeg, &format!("rtmpt://{far}/live/a"), 3);
        assert!(
            packets.len() == 2 && packets[0] >= 70,
            "{ffmpeg:?}: {packets:?}"
        );
    }
    let packets = peer::packets(Ffmpeg::Legacy, &format!("rtmpts://{rtmps}/live/a"), 3);
    assert!(packets.len() == 2, "RTMPTS: {packets:?}");
    let metrics = http::get(cluster.edges[1].http, "/metrics").unwrap().1;
    assert!(metrics.contains("protocol=\"rtmpt\"} 3"), "{metrics}");
}

#[test]
fn old_players_and_publishers_use_rtmpe() {
    let cluster = Cluster::with_config(1, "", 2, "listen.rtmpe = true\n");
    let [near, far] = [0, 1].map(|edge: usize| cluster.edges[edge].addr);
    // This file is published by the newer FFmpeg: version 5.1 has no RTMPE.
    let _publisher = publish_fast(Fixture::Hevc, &format!("rtmpe://{near}/live/a"));
    for scheme in ["rtmpe", "rtmpte"] {
        let packets = peer::packets(Ffmpeg::Modern, &format!("{scheme}://{far}/live/a"), 3);
        assert!(packets[0] >= 60, "{scheme}: {packets:?}");
    }
    let metrics = http::get(cluster.edges[1].http, "/metrics").unwrap().1;
    assert!(metrics.contains("protocol=\"rtmpe\"} 2"), "{metrics}");
}

#[test]
fn the_javascript_client_changes_a_shared_object_over_a_web_socket() {
    let server = Server::with_config("access.open = true");
    let script = r#"const { NetConnection, SharedObject } = await import(process.argv[1]);
        const connection = new NetConnection();
        await connection.connect(process.argv[2]);
        const room = SharedObject.getRemote("room");
        await room.connect(connection);
        console.log(await room.increment("likes"), await room.increment("likes"));
        connection.close();"#;
    let mut node = program("node", "nodejs");
    node.args(["--input-type=module", "--eval", script]);
    node.arg(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../client/web/src/index.js"
    ));
    node.arg(format!("ws://{}/live", server.rtmp));
    let said = Process::spawn("node", &node).wait(PLAYER).well("node");
    assert_eq!(said.stdout, "1 2\n");
}
