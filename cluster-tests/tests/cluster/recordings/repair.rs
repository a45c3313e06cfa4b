//! The stores of the origins follow the catalog in the Raft log: missing copies are restored, and deleted or replaced
//! sessions are removed.

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::numbered::{
    Encoder, End, FrameId, RATE, SHORT, frames_below, frames_in, frames_of, has_frames,
    has_no_copy, has_two_copies, record, recorded, watched,
};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{SOON, Viewer, http, origins, until, until_costly, until_ok};

use super::operated::Operated;

const MISSING: &str = "selvage_recording_copies_missing";

impl Operated {
    /// The number of missing copies in the status of an origin.
    #[track_caller]
    fn missing(&self, origin: usize) -> u64 {
        let status = origins::command(self.cluster.origins[origin].addr, &["status"]);
        let status = status.well("cluster status").stdout;
        let line = status.lines().find(|line| line.starts_with("origin="));
        let mut fields = line.unwrap().split_whitespace();
        let count = fields.find_map(|field| field.strip_prefix("missing_copies="));
        count.expect(&status).parse().unwrap()
    }
}

#[test]
fn all_three_disks_are_replaced_under_a_running_recording_and_no_frame_is_lost() {
    let mut operated = Operated::start();
    let edge = operated.edge;
    let viewer = Viewer::play(edge, "live", "running");
    let encoder = Encoder::start(edge, "running", "record", 1);
    operated.record("complete", 2);
    let mut stored = [frames_of(1, RATE), frames_of(2, SHORT)].concat();
    until_ok(SOON, || has_two_copies(&operated.folders, &stored));

    for origin in 0..3 {
        let node = &mut operated.cluster.origins[origin];
        node.process.kill();
        node.lose_data();
        node.start_again();
        // The origin that is asked is once the replaced one, and twice one that has yet to notice the loss.
        operated.wait(1, "35s").well("cluster wait");
        has_two_copies(&operated.folders, &stored).unwrap();
        encoder.go_on(RATE);
    }
    // An edge drops what it has buffered when its client leaves, and the stream may be between two origins.
    let last = encoder.stop_sending();
    until("an origin has the last frame", SOON, || {
        watched(&viewer).pop() == last
    });
    assert_eq!(encoder.finish(), End::Finished);
    until_ok(SOON, || has_frames(edge, "running", &encoder.frames()));
    has_frames(edge, "complete", &frames_of(2, SHORT)).unwrap();
    stored.extend(encoder.frames());
    until_ok(SOON, || has_two_copies(&operated.folders, &stored));
}

#[test]
fn an_operator_sees_missing_copies_and_can_wait_for_their_repair() {
    let mut operated = Operated::start();
    let holder = operated.record("a", 1);
    let others = [(holder + 1) % 3, (holder + 2) % 3];
    // With a single origin left, no copy can be restored.
    let is_holder = |origin: &usize| !frames_below(&operated.folders[*origin]).is_empty();
    let (lost, spare) = match others.iter().position(is_holder) {
        Some(0) => (others[0], others[1]),
        _ => (others[1], others[0]),
    };
    operated.wait(holder, "35s").well("cluster wait");
    assert_eq!(operated.missing(holder), 0);

    operated.cluster.origins[spare].process.kill();
    operated.cluster.origins[lost].process.kill();
    operated.cluster.origins[lost].lose_data();
    let metrics = operated.cluster.origins[holder].http;
    until_costly("status and metric show missing copies", SOON, || {
        (operated.missing(holder) > 0 && http::metric(metrics, MISSING) > Some(0)).then_some(())
    });
    let waited = operated.wait(holder, "1s");
    assert!(!waited.status.success(), "{waited:?}");

    for origin in [spare, lost] {
        operated.cluster.origins[origin].start_again();
    }
    operated.wait(holder, "35s").well("cluster wait");
    has_two_copies(&operated.folders, &frames_of(1, SHORT)).unwrap();
    until_costly("status and metric show no missing copy", SOON, || {
        (operated.missing(holder) == 0 && http::metric(metrics, MISSING) == Some(0)).then_some(())
    });
}

#[test]
fn recordings_are_listed_exported_and_deleted_for_good_while_an_origin_is_down() {
    let mut operated = Operated::start();
    let down = operated.record("deleted", 1);
    operated.record("kept", 2);
    operated.cluster.origins[down].process.kill();

    // The origin may have been the leader.
    let succeeds = |words: &[&str]| {
        until_ok(SOON, || match operated.command(words) {
            said if said.status.success() => Ok(said.stdout),
            said => Err(format!("record {words:?}: {}", said.stderr)),
        })
    };
    let listed = succeeds(&["list"]);
    assert!(
        listed.contains("live/deleted") && listed.contains("live/kept"),
        "{listed}"
    );
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("export.flv");
    succeeds(&["export", "live/deleted", file.to_str().unwrap()]);
    assert_eq!(
        frames_in(&std::fs::read(file).unwrap()),
        frames_of(1, SHORT)
    );
    succeeds(&["delete", "live/deleted"]);

    assert!(has_no_copy(&operated.folders[down..=down], 1).is_err());
    operated.cluster.origins[down].start_again();
    until_ok(SOON, || {
        assert!(recorded(operated.edge, "deleted").is_err(), "it is back");
        operated.cluster.origins[down].readiness()?;
        has_no_copy(&operated.folders, 1)
    });
    let listed = operated.command(&["list"]).well("record list").stdout;
    assert!(
        !listed.contains("live/deleted") && listed.contains("live/kept"),
        "{listed}"
    );
    has_frames(operated.edge, "kept", &frames_of(2, SHORT)).unwrap();
}

#[test]
fn an_edge_whose_clock_is_behind_replaces_and_appends_and_replaced_files_are_removed() {
    let operated = Operated::start();
    let origins: Vec<_> = operated.cluster.origins.iter().map(|it| it.addr).collect();
    let behind = Launch {
        clock_offset: -120,
        ..Launch::default()
    };
    let slow = Node::lasting_edge_as(&behind, 1, &origins, &[]);
    until("the second edge is ready", SOON, || slow.is_ready());

    operated.record("replaced", 1);
    record(slow.addr, "replaced", "record", 2);
    operated.record("continued", 3);
    record(slow.addr, "continued", "append", 4);
    let continued: Vec<FrameId> = [frames_of(3, SHORT), frames_of(4, SHORT)].concat();
    for edge in [operated.edge, slow.addr] {
        until_ok(SOON, || has_frames(edge, "replaced", &frames_of(2, SHORT)));
        until_ok(SOON, || has_frames(edge, "continued", &continued));
    }
    until_ok(SOON, || has_no_copy(&operated.folders, 1));
    let kept = [continued, frames_of(2, SHORT)].concat();
    until_ok(SOON, || has_two_copies(&operated.folders, &kept));
}
