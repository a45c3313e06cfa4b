//! The ways in which an edge saves CPU with many viewers do not change what they receive.

use std::fs;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, prlimit};
use selvage_cluster_tests::lab::peer::rtmpdump;
use selvage_cluster_tests::lab::{Cluster, Live, Pace, SOON, Viewer, until};

/// The messages of two groups of pictures.
const A_WHILE: usize = 150;

/// Bytes that a process has read from files. `sendfile` counts, `recv` does not.
fn read_from_files(pid: u32) -> u64 {
    let io = fs::read_to_string(format!("/proc/{pid}/io")).unwrap();
    let line = io.lines().find_map(|line| line.strip_prefix("rchar: "));
    line.unwrap().parse().unwrap()
}

#[test]
fn frames_that_wait_at_the_edge_of_the_publisher_all_arrive() {
    let cluster = Cluster::with_config(1, "", 2, "publish.coalesce = \"400ms\"");
    let viewer = Viewer::play(cluster.edges[1].addr, "live", "a");
    let live = Live::publish(cluster.edges[0].addr, "live", "a", Pace::real());
    live.go_on(A_WHILE);
    let times = live.sent_when();
    // The last frames are still waiting then.
    let sent = live.leave();
    viewer.until_got(sent.last().unwrap());
    viewer.judge(&sent);
    let late = viewer.look(|seen| {
        let delays = seen.media.iter().filter_map(|(arrived, got)| {
            let (left, _) = times.iter().find(|(_, sent)| sent.body == got.body)?;
            Some(*arrived - *left)
        });
        delays
            .filter(|delay| *delay >= Duration::from_millis(100))
            .count()
    });
    assert!(late > A_WHILE / 3, "only {late} messages have waited");
}

mod needs_system {
    use super::*;

    #[test]
    fn a_large_audience_is_served_from_a_file_unless_the_size_of_files_is_limited() {
        let cluster = Cluster::with_config(1, "", 2, "shards = 1");
        let (edge, pid) = (cluster.edges[1].addr, cluster.edges[1].process.id());
        let pace = Pace {
            key_bytes: 150_000,
            ..Pace::real()
        };
        let live = Live::publish(cluster.edges[0].addr, "live", "a", pace);
        // The edge visits its oldest viewer last, so that one gets what others have put into the file.
        let dumped = cluster.folder.path().join("a.flv");
        let _rtmpdump = rtmpdump(&cluster.url(1, "live", "a"), &dumped);
        until("rtmpdump plays", SOON, || {
            fs::metadata(&dumped).is_ok_and(|file| file.len() > 0)
        });
        let viewers: Vec<_> = (0..20).map(|_| Viewer::play(edge, "live", "a")).collect();
        let (before, from) = (read_from_files(pid), live.count());
        live.go_on(A_WHILE);
        let shared = live.sent().split_off(from);
        until("the edge has sent a key frame from a file", SOON, || {
            read_from_files(pid) - before > 2_000_000
        });

        let sent = live.leave();
        for viewer in &viewers {
            viewer.until_got(sent.last().unwrap());
            viewer.judge(&sent);
        }

        let nothing = Rlimit {
            current: Some(0),
            maximum: Some(0),
        };
        let process = Pid::from_raw(pid.try_into().unwrap());
        prlimit(process, Resource::Fsize, nothing).unwrap();
        let live = Live::publish(cluster.edges[0].addr, "live", "a", pace);
        live.go_on(A_WHILE);
        let sent = live.leave();
        for viewer in &viewers {
            viewer.until_got(sent.last().unwrap());
        }

        let dumped = fs::read(dumped).unwrap();
        let key = shared.iter().max_by_key(|message| message.body.len());
        let key = &key.unwrap().body[..];
        assert!(
            dumped.windows(key.len()).any(|bytes| bytes == key),
            "rtmpdump lacks a key frame"
        );
    }
}
