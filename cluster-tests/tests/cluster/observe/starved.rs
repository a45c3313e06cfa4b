//! Viewers over UDP whose network does not carry the stream leave a span, although the edge can send all frames.

use std::time::Duration;

use netlab::Impairment;
use selvage_cluster_tests::fixture::encoded;
use selvage_cluster_tests::lab::peer::{Ffmpeg, encoder};
use selvage_cluster_tests::lab::weather::Weather;
use selvage_cluster_tests::lab::{Cluster, Collector, PLAYER, Process, until, until_some};

use crate::srt::caller::Caller;
use crate::webrtc::caller::until_answered;

/// An edge with the streams `live/cut` and `live/starved`, of 800 kbit/s each.
fn start() -> (Collector, Cluster, [Process; 2]) {
    let collector = Collector::start();
    let cluster = Cluster::start_with(1, 1, &["--config", &collector.config()]);
    let file = encoded(
        "constant-800k",
        "-f lavfi -i testsrc2=s=320x180:r=25 -t 20 -c:v libx264 -preset ultrafast -g 25 \
         -b:v 800k -minrate 800k -maxrate 800k -bufsize 200k -x264-params nal-hrd=none",
    );
    let encoders = ["starved", "cut"].map(|name| {
        let (file, url) = (file.display(), cluster.url(0, "live", name));
        encoder(
            Ffmpeg::Legacy,
            &format!("-re -stream_loop -1 -i {file} -c copy -f flv {url}"),
        )
    });
    (collector, cluster, encoders)
}

/// Narrows the first viewer's network, and cuts that of the second one.
fn both_leave_spans(collector: &Collector, protocol: &str, [starved, cut]: [&Weather; 2]) {
    starved.turns(&Impairment {
        rate: Some(400_000),
        queue: 10_000,
        ..Impairment::delay(Duration::from_millis(10))
    });
    cut.swallows_above(0);
    for path in ["live/starved", "live/cut"] {
        let span = until_some(&format!("{path} has a span"), PLAYER, || {
            let mut spans = collector.spans().into_iter();
            spans.find(|it| {
                it.says("error.type") == "slow_viewer" && it.says("selvage.stream.path") == path
            })
        });
        assert_eq!(
            (span.name.as_str(), span.says("network.protocol.name")),
            ("play.error", protocol)
        );
    }
}

#[test]
fn srt_viewers_that_are_starved_or_cut_off_leave_spans() {
    let (collector, cluster, _encoders) = start();
    let edge = cluster.srt(0);
    let [starved, cut] = ["read:live/starved", "read:live/cut"].map(|id| {
        let weather = Weather::before(edge, &Impairment::default(), 1);
        let viewer = until_some("the stream is there", PLAYER, || {
            Caller::call(weather.addr(), id, None).ok()
        });
        (weather, viewer.keep())
    });
    both_leave_spans(&collector, "srt", [&starved.0, &cut.0]);
}

#[test]
fn webrtc_viewers_that_are_starved_or_cut_off_leave_spans() {
    let (collector, cluster, _encoders) = start();
    let [starved, cut] = ["/live/starved/whep", "/live/cut/whep"].map(|path| {
        let answered = until_answered(cluster.edges[0].addr, path);
        let weather = Weather::before(answered.announced(), &Impairment::default(), 1);
        let mut viewer = answered.connect_to(weather.addr());
        viewer.until_more(1, 0);
        (weather, viewer.keep())
    });
    both_leave_spans(&collector, "webrtc", [&starved.0, &cut.0]);
    until(
        "the edge stops sending to the starved viewer",
        PLAYER,
        || (cluster.edges[0].process.stderr()).contains("line does not carry the stream"),
    );
}
