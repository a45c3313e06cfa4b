//! With many streams, `selvage serve` passes frames from a publisher straight to its viewers.

use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Live, Pace, Process, SOON, Server, Viewer, http, until};

#[test]
fn viewers_miss_nothing_when_local_delivery_begins_and_ends() {
    let config = "access.open = true\nrecord.streams = []";
    let mut server = Server::with_config(config);
    let probes = server.process.listening("edge-0", "http");
    let batches = || http::metric(probes, "selvage_origin_batches_sent_total").unwrap();
    let live = Live::publish(server.rtmp, "live", "a", Pace::real());
    let first = Viewer::play(server.rtmp, "live", "a");
    // These frames take about a second, in which the origin sends either a batch for each video frame, or up to four.
    let is_local = || {
        let (before, frames) = (batches(), first.count());
        until("the viewer gets frames", SOON, || {
            first.count() > frames + 60
        });
        batches() - before <= 5
    };
    until("frames pass the origin one by one", SOON, || !is_local());

    let words = format!(
        "bench publishers --streams 8 --bits 200000 --addr {}",
        server.rtmp
    );
    let _others = Process::spawn("publishers", selvage().args(words.split(' ')));
    until("frames are delivered locally", SOON, || {
        is_local() && is_local()
    });
    let second = Viewer::play(server.rtmp, "live", "a");
    until("a second viewer plays", SOON, || second.count() > 60);

    http::get(server.rtmp, "/live/a/low.m3u8").unwrap();
    until("HLS needs the origin", SOON, || !is_local());
    let sent = live.leave();
    for viewer in [first, second] {
        viewer.until_got(sent.last().unwrap());
        viewer.judge(&sent);
    }
}
