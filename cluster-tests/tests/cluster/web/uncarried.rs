//! A track that HLS and MP4 cannot carry is named in the log, the status and the player page.

use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::lab::browser::{Libraries, browse};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::kind;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, Settings, http, ports, until};
use serde_json::{Value, json};

fn status(node: &mut Node, flags: &[&str]) -> String {
    let admin = node.listener("admin").to_string();
    let args = [&["status", "--admin", &admin], flags].concat();
    let said = Process::selvage("status", args).wait(SOON);
    said.well("selvage status").stdout
}

fn uncarried(node: &mut Node) -> Value {
    let status: Value = serde_json::from_str(&status(node, &["--json"])).unwrap();
    status["tracks_not_in_hls"].clone()
}

fn json_at(edge: SocketAddr, path: &str) -> Value {
    serde_json::from_str(&http::get(edge, path).unwrap().1).unwrap_or_default()
}

#[test]
fn the_log_and_the_status_name_the_track() {
    let settings =
        Settings::new("access = { open = true, allow = [{ may = ['play'], key = 'k' }] }");
    let any = ports::any();
    let admin = ["--admin", &any];
    let mut cluster = Cluster::start_configured(1, &admin, 2, &[admin, settings.args()].concat());
    let far = cluster.edges[1].addr;
    let mut publisher = NetStream::connect(cluster.edges[0].addr);
    publisher.say("publish", &[Amf::text("a"), Amf::text("live")]);
    publisher.until("Publish.Start");
    // G.711 alternates with AAC, so that the codec is new several times.
    let (alaw, aac) = (&b"\x72alaw"[..], &b"\xaf\x01aac"[..]);
    let audio = [alaw, aac, alaw].map(|body| (kind::AUDIO, body));
    let key = (kind::VIDEO, &b"\x17\x01\0\0\0key"[..]);
    for (kind, body) in audio.into_iter().chain([key, (kind::AUDIO, alaw)]) {
        publisher.raw.send(kind, publisher.stream, 0, body).unwrap();
    }

    let tracks = json!([
        {"kind": "video", "track": 0, "codec": "H.264", "in_hls": true},
        {"kind": "audio", "track": 0, "codec": "G.711 A-law", "in_hls": false},
    ]);
    until("another edge lists the tracks", PLAYER, || {
        json_at(far, "/live/a/tracks.json?key=k")["tracks"] == tracks
    });
    assert_eq!(http::get(far, "/live/a/tracks.json").unwrap().0, 403);
    for node in [&mut cluster.edges[0], &mut cluster.origins[0]] {
        let rows = uncarried(node);
        assert_eq!(rows.as_array().map(Vec::len), Some(1), "{rows}");
        assert_eq!(
            [&rows[0]["kind"], &rows[0]["codec"]],
            ["audio", "G.711 A-law"]
        );
        assert!(status(node, &[]).contains("G.711 A-law"));
    }

    publisher.say("closeStream", &[]);
    for node in [&mut cluster.edges[0], &mut cluster.origins[0]] {
        until("the track leaves the status", SOON, || {
            uncarried(node) == json!([])
        });
    }
    let log = cluster.edges[0].process.stderr();
    let lines: Vec<_> = log
        .lines()
        .filter(|it| it.contains("cannot carry"))
        .collect();
    assert_eq!(lines.len(), 1, "{log}");
    assert!(lines[0].contains("audio track 0 (G.711 A-law)"), "{log}");
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn the_pages_name_the_track_and_play_the_other_with_the_libraries() {
        pages_name_the_track(Libraries::Installed);
    }

    #[weight(graphical)]
    #[test]
    fn the_pages_name_the_track_and_play_the_other_without_the_libraries() {
        pages_name_the_track(Libraries::Absent);
    }

    fn pages_name_the_track(libraries: Libraries) {
        let config = libraries.config("");
        let cluster = Cluster::start_with(1, 1, &["--config", config.to_str().unwrap()]);
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("media/g711-audio.flv");
        let url = cluster.url(0, "live", "a");
        let _publisher = Process::selvage(
            "publish",
            ["publish", "--loop", file.to_str().unwrap(), &url],
        );
        let script = r##"
            const page = await browser.newPage();
            page.on("pageerror", (error) => { throw error; });
            for (const protocol of ["flv", "ws", "hls"]) {
                await page.goto("about:blank");
                await page.goto(`http://EDGE/live/a#${protocol}`);
                await sees(page, "The audio is missing: it is G.711 A-law");
                await page.waitForFunction(() => document.querySelector("video").getVideoPlaybackQuality().totalVideoFrames > 5, null, { polling: 100 });
                console.log(`${protocol} plays`);
            }"##;
        let script = script.replace("EDGE", &cluster.edges[0].addr.to_string());
        let said = browse(&script).wait(PLAYER * 2).well("the pages").stdout;
        assert_eq!(said, "flv plays\nws plays\nhls plays\n");
    }
}
