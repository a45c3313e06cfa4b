//! The commands `selvage publish` and `selvage play`, as users run them.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg};
use selvage_cluster_tests::lab::{Cluster, Dev, Live, PLAYER, Pace, Process, SOON, ports, until};

#[test]
fn a_file_is_unchanged_after_publish_and_play() {
    let mut dev = Dev::start(2, 2);
    let urls = [0, 1].map(|edge| dev.url(edge, "live", "a"));
    is_the_same_film(urls);
}

#[test]
fn a_file_is_unchanged_after_publish_and_play_by_rtmfp() {
    let cluster = Cluster::start_lossless(2, 2);
    let urls = [0, 1].map(|edge| format!("rtmfp://{}/live/a", cluster.rtmfp(edge)));
    is_the_same_film(urls);
}

#[track_caller]
fn is_the_same_film([near, far]: [String; 2]) {
    let folder = tempfile::tempdir().unwrap();
    let copy = folder.path().join("copy.flv");
    let original = Fixture::H264.path();
    let url = far;
    let copy_to = copy.to_str().unwrap();
    let player = selvage(&["play", "-q", &url, "--linger", "1", "-o", copy_to]);
    // The player is there before the first picture.
    until("the player has opened its file", SOON, || copy.is_file());
    let url = near;
    let publisher = selvage(&["publish", "-q", original.to_str().unwrap(), &url]);
    let published = publisher.wait(PLAYER).well("selvage publish");
    let played = player.wait(PLAYER).well("selvage play");
    assert_eq!(
        published.stderr + &played.stderr,
        "",
        "quiet when asked to be"
    );
    let [original, copy] = [&original, &copy].map(|file| peer::decode_file(Ffmpeg::Legacy, file));
    assert!(original.video.len() > 200);
    assert_eq!(original, copy, "the decoded films differ");
}

#[test]
fn tls_a_duration_and_standard_output_work() {
    let mut dev = Dev::start(1, 2);
    let live = Live::publish(dev.rtmp(0), "live", "a", Pace::real());
    live.go_on(40);
    let url = dev.tls_url(1, "live", "a");
    let player = selvage(&["play", &url, "--insecure", "--duration", "1", "-o", "-"]);
    let played = player.wait(PLAYER).well("selvage play");
    assert!(
        played.stdout.starts_with("FLV"),
        "an FLV file on standard output"
    );
    assert!(played.stdout.contains("onMetaData"));
}

#[test]
fn a_self_signed_certificate_is_refused_unless_the_user_accepts_it() {
    let mut dev = Dev::start(1, 1);
    let url = dev.tls_url(0, "live", "a");
    ends_with(3, &["play", &url, "--timeout", "1"]);
}

#[test]
fn exit_codes_show_the_cause() {
    let mut dev = Dev::start(1, 2);
    let url = dev.url(0, "live", "a");
    let film = Fixture::H264.path().display().to_string();
    ends_with(1, &["publish", "/nowhere/film.flv", &url]);
    ends_with(1, &["play", &url, "-o", "/nowhere/film.flv"]);
    ends_with(2, &["play"]);
    ends_with(2, &["play", &url.replace("rtmp:", "http:")]);
    ends_with(4, &["play", &url, "--timeout", "0.5"]);
    let unreachable = format!("rtmp://{}/live/a", ports::free(1)[0]);
    ends_with(3, &["play", &unreachable]);
    // The name is taken, by a publisher that shows that it is alive.
    let _holder = Live::publish(dev.rtmp(1), "live", "a", Pace::real());
    ends_with(4, &["publish", &film, &url]);
}

#[test]
fn a_killed_server_is_reported_as_an_interruption() {
    let mut dev = Dev::start(1, 1);
    let url = dev.url(0, "live", "a");
    let live = Live::publish(dev.rtmp(0), "live", "a", Pace::real());
    live.go_on(20);
    let folder = tempfile::tempdir().unwrap();
    let copy = folder.path().join("copy.flv");
    let player = selvage(&["play", &url, "-o", copy.to_str().unwrap()]);
    // More than the player buffers.
    let size = || copy.metadata().map_or(0, |metadata| metadata.len());
    until("the player writes", SOON, || size() > 100_000);
    dev.process.kill();
    let played = player.wait(PLAYER);
    assert_eq!(played.status.code(), Some(5), "{}", played.stderr);
    assert!(!played.stderr.is_empty(), "a reason is given");
}

fn selvage(args: &[&str]) -> Process {
    Process::selvage(&format!("selvage {}", args[0]), args)
}

#[track_caller]
fn ends_with(code: i32, args: &[&str]) {
    let ended = selvage(args).wait(PLAYER);
    assert_eq!(
        ended.status.code(),
        Some(code),
        "{args:?}: {}",
        ended.stderr
    );
    assert!(
        !ended.stderr.is_empty(),
        "{args:?} ended with {code} and gave no reason"
    );
}

/// The reason and the refusal are two messages, so one run could pass by chance.
#[test]
fn a_refused_write_always_says_that_a_key_is_needed() {
    let settings = selvage_cluster_tests::lab::Settings::new("access.trust_loopback = false\n");
    let cluster = Cluster::start_with(1, 1, &settings.args());
    let url = format!("rtmp://{}/live", cluster.edges[0].addr);
    for _ in 0..12 {
        let done = Process::selvage("so set", ["so", "set", &url, "board", "a=1"]).wait(SOON);
        assert!(!done.status.success(), "{done:?}");
        assert!(done.stderr.contains("?key=KEY"), "{done:?}");
    }
}
