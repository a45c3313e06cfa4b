//! Playlists are compressed for clients that accept gzip.

use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::peer::{program, publish_fast};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, Settings, until};

#[test]
fn curl_reads_compressed_playlists_of_streams_and_recordings() {
    let origin = Settings::new("record.streams = ['live/*']");
    // A response that the address of the client has opened depends on `Origin`, too.
    let edge = Settings::new(
        "access = { open = true, allow = [{ may = ['play'], from = ['127.0.0.0/8'] }] }",
    );
    let cluster = Cluster::start_configured(1, &origin.args(), 1, &edge.args());
    let edge = cluster.edges[0].addr;
    let _publisher = publish_fast(Fixture::H264, &cluster.url(0, "live", "a"));
    until("two segments are recorded", PLAYER, || {
        let (_, list) = http::get(edge, "/recordings/live/a/index.m3u8").unwrap();
        list.matches("#EXTINF").count() >= 2
    });
    let long = format!("?x={}", "0123456789".repeat(400));
    for playlist in [
        "live/a/index",
        "live/a/live",
        "live/a/low",
        "recordings/live/a/index",
    ] {
        for query in ["", &long[..8], &long[..300], &long] {
            let path = format!("/{playlist}.m3u8{query}");
            let plain = Request::new("GET", &path).send(edge).unwrap();
            assert_eq!(plain.header("content-encoding"), None, "{playlist}");
            assert_eq!(plain.header("vary"), Some("Accept-Encoding, Origin"));
            assert!(plain.text().starts_with("#EXTM3U\n"), "{playlist}");

            let mut curl = program("curl", "curl");
            curl.args(["-sS", "--fail", "--compressed", "--include"]);
            curl.arg(format!("http://{edge}{path}"));
            let said = Process::spawn("curl", &curl).wait(SOON).well("curl").stdout;
            let (head, text) = said.split_once("\r\n\r\n").unwrap();
            let head = head.to_ascii_lowercase();
            assert!(head.contains("content-encoding: gzip"), "{head}");
            assert!(head.contains("vary: accept-encoding, origin"), "{head}");
            assert!(text.starts_with("#EXTM3U\n") && text.ends_with('\n'));
            let mut urls = text
                .lines()
                .filter(|line| !line.starts_with('#'))
                .peekable();
            assert!(urls.peek().is_some() && urls.all(|url| url.ends_with(query)));
        }
    }
}
