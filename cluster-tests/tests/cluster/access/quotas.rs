//! How many streams a key may have at a time, and how much a publisher may send, with FFmpeg.

use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{program, publish};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, tier, until};

/// FFmpeg plays until it is stopped, and counts pictures.
fn play(url: &str) -> Process {
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    ffmpeg.args(["-v", "warning", "-nostdin", "-i", url]);
    ffmpeg.args(["-map", "0:v", "-c", "copy", "-flush_packets", "1"]);
    ffmpeg.args(["-f", "framecrc", "-"]);
    Process::spawn(&format!("ffmpeg playing {url}"), &ffmpeg)
}

#[track_caller]
fn plays(viewer: &mut Process) {
    until("the viewer has fifty pictures", PLAYER, || {
        assert!(viewer.ended().is_none(), "{}", viewer.stderr());
        viewer.stdout().lines().count() > 50
    });
}

#[track_caller]
fn refused(mut viewer: Process) {
    until("the viewer is refused", PLAYER, || viewer.ended().is_some());
    let said = viewer.stderr();
    assert!(said.contains("has 1 streams already"), "{said}");
}

#[test]
fn a_key_has_one_place_over_all_edges_and_gives_it_to_the_next_client() {
    let rules = "[http]\nstreams = true\n[[access.allow]]\nmay = ['play']\nkey = 's3cret-club'\nat_once = 1\n";
    let cluster = Cluster::with_config(3, "", 2, rules);
    let at = |edge: usize| cluster.edges[edge].addr;
    let _publisher = publish(Fixture::H264, &format!("rtmp://{}/live/a", at(0)));
    let rtmp = |edge: usize| format!("rtmp://{}/live/a?key=s3cret-club", at(edge));
    let http = |edge: usize| format!("http://{}/live/a.flv?key=s3cret-club", at(edge));
    let mut first = play(&rtmp(0));
    plays(&mut first);
    refused(play(&rtmp(1)));
    let status = selvage_cluster_tests::lab::http::get(at(1), "/live/a.flv?key=s3cret-club");
    assert_eq!(status.unwrap().0, 403);
    first.kill();
    // Its edge notices at once that the client is gone.
    let mut second = play(&http(1));
    plays(&mut second);
    refused(play(&rtmp(0)));
    second.kill();

    // A client that does not answer loses the place.
    let mut frozen = play(&rtmp(0));
    plays(&mut frozen);
    frozen.freeze();
    let mut next = play(&rtmp(1));
    plays(&mut next);
    frozen.thaw();
    until("the frozen one is closed", PLAYER, || {
        frozen.ended().is_some()
    });
}

#[test]
fn a_publisher_that_sends_more_than_it_may_is_closed_with_the_reason() {
    let rules = "[[access.allow]]\nmay = ['publish']\nfrom = ['127.0.0.0/8']\nbitrate = '10k'\n";
    let cluster = Cluster::with_config(3, "", 1, rules);
    let url = format!("rtmp://{}/live/a", cluster.edges[0].addr);
    let mut publisher = publish(Fixture::H264, &url);
    until("the publisher is closed", PLAYER, || {
        publisher.ended().is_some()
    });
    until("the log has the reason", PLAYER, || {
        cluster.edges[0]
            .process
            .stderr()
            .contains("more than 10 kbit/s")
    });
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn a_client_that_does_not_answer_gives_up_its_place_within_seconds() {
        let rules = "[[access.allow]]\nmay = ['play']\nkey = 's3cret-club'\nat_once = 1\n";
        let cluster = Cluster::with_config(3, "", 2, rules);
        let join = |edge: usize| {
            let mut raw = Raw::connect(cluster.edges[edge].addr, "live").unwrap();
            let stream = raw.create_stream().unwrap();
            let code = raw.play(stream, "a?key=s3cret-club").unwrap();
            assert_eq!(code, "NetStream.Play.Start");
            raw
        };
        // It reads nothing any more, so it answers no ping.
        let _silent = join(0);
        let asked = Instant::now();
        let _next = join(1);
        // The manual says three seconds.
        tier::within("taking the place", Duration::from_secs(5), asked.elapsed());
    }
}
