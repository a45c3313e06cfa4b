//! `record.max_size`, and publishers that are faster than the recorder.

use std::path::Path;

use selvage_cluster_tests::lab::numbered::{
    Manual, SHORT, describe, frames_below, frames_of, record,
};
use selvage_cluster_tests::lab::{Api, Cluster, SOON, Server, until};

use super::until_problem;

const SETTINGS: &str = "record.keep_free = '1MiB'\nproblems.stall = '2s'\n";

/// The key of a new channel that keeps its recordings for ever.
fn channel(api: &Api, name: &str) -> String {
    let request = format!(r#"POST /channels {{"name":"{name}","record":true,"keep_seconds":0}}"#);
    api.must(&request)["key"].as_str().unwrap().to_owned()
}

/// Waits until the recording is complete, and checks that the folder has exactly the first `count` frames of a session.
#[track_caller]
fn until_complete(api: &Api, name: &str, folder: &Path, (session, count): (u32, u32)) {
    api.until_publishes(&format!("live/{name}"), 1);
    let found = Vec::from_iter(frames_below(folder));
    assert_eq!(describe(&found), describe(&frames_of(session, count)));
}

#[test]
fn max_size_stops_the_recording_until_an_operator_deletes_one() {
    let server = Server::with_config(SETTINGS);
    let folder = server.plan.path("selvage-data/origin-0/recordings");
    let [kept, later] = ["kept", "later"].map(|name| channel(&server.api, name));
    let mut encoder = Manual::publish(server.rtmp, &kept);
    encoder.send(1, 0..600);
    encoder.finish();
    until_complete(&server.api, "kept", &folder, (1, 600));

    let limited = format!("{SETTINGS}record.max_size = 10000");
    let server = server.stop().config(&limited).start();
    until_problem(&server.api, "disk_full", "reached record.max_size");
    let mut refused = Manual::publish(server.rtmp, &later);
    refused.send(2, 0..100);
    until_problem(&server.api, "not_recorded", "record.max_size");
    assert_eq!(Vec::from_iter(frames_below(&folder)), frames_of(1, 600));

    server.api.must("DELETE /recordings/live/kept");
    server
        .api
        .until("/problems", |all| !all.to_string().contains("disk_full"));
    record(server.rtmp, &channel(&server.api, "last"), "live", 3);
    until("the next broadcast is recorded", SOON, || {
        frames_below(&folder).contains(&frames_of(3, SHORT)[0])
    });
}

#[test]
fn a_publish_at_full_speed_is_recorded_whole() {
    // One batch of frames overflows this backlog, however fast the recorder is.
    let keys = format!("{SETTINGS}limits.backlog_bytes = '64KiB'");
    let site = Cluster::plan(1, 1).origin_keys(&keys).start();
    let (api, folder) = (site.api(0), site.origins[0].data().join("recordings"));
    let mut encoder = Manual::publish(site.public(0), &channel(&api, "fast"));
    encoder.send(1, 0..FAST_FRAMES);
    encoder.finish();
    until_complete(&api, "fast", &folder, (1, FAST_FRAMES));
}

#[test]
fn a_publish_at_full_speed_waits_while_its_origin_is_down() {
    let mut site = Cluster::plan(1, 1).origin_keys(SETTINGS).start();
    let folder = site.origins[0].data().join("recordings");
    let mut encoder = Manual::publish(site.public(0), &channel(&site.api(0), "fast"));
    site.api(0)
        .until("/streams/live/fast", |stream| stream["recording"] == true);
    encoder.send(1, 0..600);
    until("the recording has begun", SOON, || {
        frames_below(&folder).len() >= 500
    });
    site.origins[0].process.kill();
    until("the edge misses its origin", SOON, || {
        site.edges[0]
            .process
            .stderr()
            .contains("no origin is reachable")
    });
    std::thread::scope(|scope| {
        scope.spawn(|| {
            encoder.send(1, 600..FAST_FRAMES);
            encoder.finish();
        });
        site.origins[0].start_again();
    });
    until_complete(&site.api(0), "fast", &folder, (1, FAST_FRAMES));
}

/// More than a backlog and a replay keep.
const FAST_FRAMES: u32 = 20_000;

mod needs_system {
    use std::net::SocketAddr;

    use selvage_cluster_tests::lab::disk::Disk;
    use selvage_cluster_tests::lab::raw::amf::Amf;
    use selvage_cluster_tests::lab::raw::{Raw, kind};

    use super::*;

    /// Publishes frames of 100 kB at full speed. In real time they would have 8 Mbit/s.
    fn publish_large(edge: SocketAddr, key: &str, count: u32) {
        let mut raw = Raw::connect(edge, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        assert_eq!(raw.publish(stream, key).unwrap(), "NetStream.Publish.Start");
        raw.set_chunk_size(60_000).unwrap();
        let configuration =
            b"\x17\0\0\0\0\x01\x42\xc0\x1f\xff\xe1\0\x04\x67\x42\xc0\x1f\x01\0\x02\x68\xce";
        raw.send(kind::VIDEO, stream, 0, configuration).unwrap();
        for number in 0..count {
            let mut body = [&b"\x17\x01\0\0\0"[..], &99_991_u32.to_be_bytes(), b"\x65"].concat();
            body.extend(format!("frame 1 {number};").bytes());
            body.resize(100_000, 7);
            raw.send(kind::VIDEO, stream, number * 100, &body).unwrap();
        }
        raw.command(stream, "closeStream", 0.0, &[Amf::Null])
            .unwrap();
        while raw.next_status().unwrap() != "NetStream.Unpublish.Success" {}
    }

    #[test]
    fn a_publish_that_is_faster_than_the_disk_is_recorded_whole() {
        let disk = Disk::image(400);
        let folder = disk.path().join("recordings");
        let keys = format!("record.folder = {folder:?}\n{SETTINGS}");
        let site = Cluster::plan(1, 1).origin_keys(&keys).start();
        disk.serve(site.origins[0].process.id());
        disk.slow_to(15 << 20);
        publish_large(site.public(0), &channel(&site.api(0), "fast"), 1_500);
        disk.slow_to(0);
        until_complete(&site.api(0), "fast", &folder, (1, 1_500));
    }
}
