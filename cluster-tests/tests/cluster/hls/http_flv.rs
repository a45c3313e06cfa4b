//! HTTP-FLV: the streams of an edge at its HTTP port, for players that speak no RTMP.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::browser::Browser;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, publish};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, http, ports, until};

/// An edge that serves streams over HTTP, beside those of the cluster.
fn edge(cluster: &Cluster) -> Node {
    let origins: Vec<_> = cluster.origins.iter().map(|origin| origin.addr).collect();
    let file = tempfile::Builder::new().suffix(".toml").tempfile().unwrap();
    std::fs::write(&file, "[http]\nstreams = true\n").unwrap();
    let config = file.path().to_str().unwrap();
    let rtmps = ["--rtmps", &ports::any(), "--tls-self-signed"];
    Node::edge(9, &origins, &[&["--config", config][..], &rtmps].concat())
}

/// The first line of the answer; a stream that plays has no end to wait for.
fn status(addr: SocketAddr, path: &str) -> String {
    let mut socket = TcpStream::connect(addr).unwrap();
    write!(socket, "GET {path} HTTP/1.1\r\nHost: {addr}\r\n\r\n").unwrap();
    let mut line = [0; 12];
    socket.read_exact(&mut line).unwrap();
    String::from_utf8_lossy(&line).into_owned()
}

#[test]
fn a_stream_that_nobody_publishes_is_not_found_and_health_ports_have_no_streams_by_default() {
    let cluster = Cluster::start(1, 1);
    let edge = edge(&cluster);
    let (code, text) = http::get(edge.http, "/live/nobody.flv").unwrap();
    assert_eq!(code, 404, "{text}");
    assert!(text.contains("not published"), "{text}");
    let (code, text) = http::get(edge.addr, "/live/a").unwrap();
    assert!(code == 404 && text.contains("/index.m3u8"), "{text}");
    let _publisher = publish(
        Fixture::H264,
        &format!("rtmp://{}/live/a", cluster.edges[0].addr),
    );
    until("the stream is published", SOON, || {
        status(edge.http, "/live/a.flv") == "HTTP/1.1 200"
    });
    let (code, _) = http::get(cluster.edges[0].http, "/live/a.flv").unwrap();
    assert_eq!(code, 404);
    assert_eq!(status(cluster.edges[0].addr, "/live/a.flv"), "HTTP/1.1 200");
}

#[test]
fn a_viewer_who_waits_gets_all_of_a_publish_that_is_sent_at_once() {
    let cluster = Cluster::start(3, 2);
    let folder = tempfile::tempdir().unwrap();
    let copy = |from: &str, options: &[&str], to: &str| {
        let mut command = Ffmpeg::Legacy.command();
        command.args(["-v", "error", "-nostdin", "-i", from]);
        command.args(options).args(["-c", "copy", "-f", "flv", to]);
        Process::spawn("ffmpeg", &command).wait(PLAYER).well(to);
    };
    let clip = folder.path().join("clip.flv");
    let (whole, file) = (Fixture::H264.path(), clip.to_str().unwrap());
    copy(whole.to_str().unwrap(), &["-frames:v", "5"], file);
    let published = peer::decode_file(Ffmpeg::Legacy, &clip);
    let edge = &cluster.edges[1];
    // The frames and the end arrive together only in some rounds.
    std::thread::scope(|scope| {
        for round in 0..10 {
            let (url, published) = (format!("http://{}/live/{round}.flv", edge.addr), &published);
            scope.spawn(move || assert_eq!(&peer::decode(Ffmpeg::Legacy, &url, 60), published));
            until("the viewer waits", SOON, || {
                let log = edge.process.stderr();
                log.matches("stream is not published").count() > round
            });
            copy(file, &[], &cluster.url(0, "live", &round.to_string()));
        }
    });
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn a_browser_plays_a_stream_with_mpegts_js_over_http_and_a_web_socket() {
        let cluster = Cluster::start(1, 1);
        let edge = edge(&cluster);
        let _publisher = publish(
            Fixture::H264,
            &format!("rtmp://{}/live/a", cluster.edges[0].addr),
        );
        let page = r#"<!doctype html><video id="v" muted autoplay></video>
        <script src="/modules/mpegts.js/dist/mpegts.js"></script>
        <script>
            const video = document.getElementById("v");
            const report = (text) => fetch("/report?" + encodeURIComponent(text));
            const player = mpegts.createPlayer({ type: "flv", isLive: true, url: "URL" });
            player.on(mpegts.Events.ERROR, (kind, detail) => report(`error ${kind} ${detail}`));
            player.attachMediaElement(video);
            player.load();
            player.play();
            setInterval(() => {
                const shown = video.getVideoPlaybackQuality().totalVideoFrames;
                report(`${video.videoWidth}x${video.videoHeight}:${shown > 50 ? "plays" : "waits"}`);
            }, 200);
        </script>"#;
        for url in [
            format!("http://{}/live/a.flv", edge.http),
            format!("ws://{}/live/a.flv", edge.addr),
        ] {
            let browser = Browser::open(&page.replace("URL", &url));
            until("the browser shows fifty pictures", PLAYER, || {
                let reports = browser.reports();
                let errors = reports.iter().filter(|report| report.starts_with("error"));
                assert_eq!(errors.count(), 0, "{url}: {reports:?}");
                reports.iter().any(|report| report == "320x180%3Aplays")
            });
        }
    }

    #[weight(graphical)]
    #[test]
    fn the_page_of_an_edge_plays_the_stream_in_its_address() {
        let cluster = Cluster::start(1, 1);
        let edge = edge(&cluster);
        let _publisher = publish(
            Fixture::H264,
            &format!("rtmp://{}/live/café", cluster.edges[0].addr),
        );
        // The page tells its parent how it fares.
        let page = r#"<!doctype html><meta charset="utf-8"><script>
            onmessage = ({ data }) => fetch("/report?" + encodeURIComponent(`${data.stream} ${data.selvage}`));
        </script>
        <iframe src="URL" allow="autoplay"></iframe>"#;
        let browser =
            Browser::open(&page.replace("URL", &format!("http://{}/live/café", edge.addr)));
        until("the page plays", PLAYER, || {
            let reports = browser.reports();
            reports.iter().any(|it| it == "live%2Fcaf%C3%A9%20plays")
        });
    }
}
