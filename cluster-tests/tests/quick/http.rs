//! HLS, low-latency HLS and HTTP-FLV.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::numbered::{Encoder, frames_in};
use selvage_cluster_tests::lab::peer::{Ffmpeg, program, publish, publish_fast};
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, Server, Settings, http, ports};

#[test]
fn ffmpeg_plays_hls_at_another_edge() {
    let cluster = Cluster::start(1, 2);
    let _encoder = publish(Fixture::H264, &cluster.url(0, "live", "a"));
    variants(cluster.public(1), "live/a", 1);
    let mut player = Ffmpeg::Legacy.command();
    player.args(["-v", "error", "-nostdin", "-i"]);
    player.arg(format!("http://{}/live/a/index.m3u8", cluster.public(1)));
    player.args(["-map", "0:v", "-frames:v", "25", "-f", "framecrc", "-"]);
    let said = Process::spawn("ffmpeg", &player)
        .wait(PLAYER)
        .well("ffmpeg");
    let frames = said.stdout.lines().filter(|line| line.starts_with("0,"));
    assert_eq!((frames.count(), &*said.stderr), (25, ""));
}

#[test]
fn a_low_latency_player_waits_for_the_hinted_part_and_gets_its_frames() {
    let server = Server::with_config("access.open = true");
    let _encoder = Encoder::start(server.rtmp, "a", "live", 1);
    let edge = server.rtmp;
    let (_, folders) = variants(edge, "live/a", 1);
    let get = |file: &str| http::get_bytes(edge, &format!("{}{file}", folders[0])).unwrap();
    let list = String::from_utf8(get("low.m3u8")).unwrap();
    let (_, hint) = list.split_once("#EXT-X-PRELOAD-HINT:").expect("a hint");
    let part = hint.split('"').nth(1).unwrap();
    let [_, segment, number, ..] = part.split(['-', '.']).collect::<Vec<_>>()[..] else {
        panic!("{part}")
    };
    let next = get(&format!("low.m3u8?_HLS_msn={segment}&_HLS_part={number}"));
    let next = String::from_utf8(next).unwrap();
    let mut parts = next.lines().filter(|line| line.starts_with("#EXT-X-PART:"));
    let listed = parts
        .next_back()
        .expect("a part")
        .split('"')
        .nth(1)
        .unwrap();
    assert_ne!(next, list);
    assert_ne!(frames_in(&get(listed)), []);
}

/// FFmpeg decodes a hundred pictures.
fn play(url: &str) {
    let mut player = program("ffmpeg", "ffmpeg");
    player.args(["-v", "warning", "-nostdin", "-i", url]);
    player.args(["-map", "0:v", "-map", "0:a", "-frames:v", "100"]);
    player.args(["-f", "framecrc", "-"]);
    let said = Process::spawn(&format!("ffmpeg playing {url}"), &player).wait(PLAYER);
    let lines = || said.stdout.lines();
    let pictures = lines().filter(|line| line.starts_with("0,")).count();
    assert_eq!(pictures, 100, "{}", said.stderr);
    assert!(lines().any(|line| line.starts_with("1,")));
    assert_eq!(said.stderr, "", "nothing to complain about");
}

#[test]
fn ffmpeg_plays_over_http_at_every_port_what_another_edge_receives() {
    let settings = Settings::new("http.streams = true");
    let rtmps = ["--rtmps", &ports::any(), "--tls-self-signed"];
    let cluster = Cluster::start_with(1, 2, &[&settings.args()[..], &rtmps].concat());
    let edge = &cluster.edges[1];
    let _publisher = publish_fast(
        Fixture::H264,
        &format!("rtmp://{}/live/a", cluster.edges[0].addr),
    );
    let rtmps = edge.listener("rtmps");
    play(&format!("http://{}/live/a.flv", edge.http));
    play(&format!("http://{}/live/a.flv", edge.addr));
    play(&format!("https://{rtmps}/live/a.flv"));
    // The port still is for RTMP, and for more viewers than the port of probes has room for.
    play(&format!("rtmp://{}/live/a", edge.addr));
    let viewers: Vec<_> = (0..60)
        .map(|_| {
            let mut socket = TcpStream::connect(edge.addr).unwrap();
            write!(socket, "GET /live/a.flv HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
            socket
        })
        .collect();
    for mut viewer in viewers {
        let mut line = [0; 12];
        viewer.read_exact(&mut line).unwrap();
        assert_eq!(&line, b"HTTP/1.1 200");
    }
    let metrics = http::get(edge.http, "/metrics").unwrap().1;
    assert!(
        metrics.contains("selvage_connections_total{protocol=\"https\"} 1"),
        "{metrics}"
    );
}
