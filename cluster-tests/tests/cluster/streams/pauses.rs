//! A node is frozen until the others give it up. Its publishes lose no frame and repeat none.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::feed::video_frames;
use selvage_cluster_tests::lab::live::is_picture;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::raw::Message;
use selvage_cluster_tests::lab::until::until_costly;
use selvage_cluster_tests::lab::{
    Cluster, Live, PLAYER, Pace, Process, SOON, Settings, Viewer, http, ports, until, until_some,
};

/// A frozen peer is noticed within two seconds.
const PINGS: &str = "[link]\nping_interval = '300ms'\nping_timeout = '1500ms'\n";

/// Messages for about a second of media.
const SECOND: usize = 75;

/// The test decides how much media passes, so that the replay reaches back far enough on a slow machine.
fn pace() -> Pace {
    Pace {
        key_bytes: 1_000,
        on_request: true,
        ..Pace::default()
    }
}

#[test]
fn a_publish_at_an_edge_that_was_counted_as_lost_continues_and_is_recorded_whole() {
    let origin = Settings::new(&format!("[cluster]\nedge_lease = '2s'\n{PINGS}"));
    let mut cluster = Cluster::start_configured(1, &origin.args(), 2, &["--admin", &ports::any()]);
    let admin = cluster.edges[1].listener("admin");
    let live = Live::record(cluster.edges[0].addr, "a", pace());
    let viewer = Viewer::play(cluster.edges[1].addr, "live", "a");
    live.go_on(3 * SECOND);
    viewer.until_got(&live.newest());

    cluster.edges[0].process.freeze();
    live.go_on(2 * SECOND);
    until("the Raft log has ended the publish", SOON, || {
        gauge(&cluster.origins[0], "selvage_ledger_entries", "stream") == Some(0)
    });
    cluster.edges[0].process.thaw();
    until("the publish has a new epoch", SOON, || {
        assert!(!live.is_over(), "the publisher was closed");
        says(&cluster.edges[0], "publish restarts under a new epoch")
    });
    viewer.until_got(&live.newest());
    until("the new epoch is recorded", SOON, || {
        live.go_on(SECOND);
        let log = cluster.origins[0].process.stderr();
        let grants = log.lines().filter(|line| line.contains("granted"));
        grants.count() >= 3
    });
    live.go_on(2 * SECOND);
    viewer.until_got(&live.newest());

    let sent = live.leave();
    until_recorded(admin, &sent);
    let seen = viewer.look(|seen| bodies(seen.media.iter().map(|(_, message)| message)));
    let sent = bodies(sent.iter());
    let first = sent.iter().position(|body| *body == seen[0]).unwrap();
    assert!(
        sent[first..].starts_with(&seen),
        "the viewer got each frame once"
    );
}

#[test]
fn an_origin_that_wakes_takes_its_stream_back_without_a_gap_in_the_recording() {
    // The origin still has the publish when it wakes, and the edge keeps its epoch.
    let origin = Settings::new("publish_grace = '1h'\n[cluster]\nedge_lease = '1h'\n");
    let (edge, admin) = (Settings::new(PINGS), ports::any());
    let edge_args = [&edge.args()[..], &["--admin", &admin]].concat();
    let mut cluster = Cluster::start_configured(2, &origin.args(), 1, &edge_args);
    let admin = cluster.edges[0].listener("admin");
    let live = Live::record(cluster.edges[0].addr, "a", pace());
    let grants = |origin: &Node| origin.process.stderr().matches("granted").count();
    let owner = until_some("an origin carries the stream", SOON, || {
        cluster.origins.iter().position(|origin| grants(origin) > 0)
    });
    live.go_on(2 * SECOND);

    cluster.origins[owner].process.freeze();
    until("the other origin carries it", SOON, || {
        grants(&cluster.origins[1 - owner]) > 0
    });
    // More than the replay holds.
    live.go_on(26 * SECOND);
    let before = grants(&cluster.origins[owner]);
    cluster.origins[owner].process.thaw();
    until("the stream is back", SOON, || {
        grants(&cluster.origins[owner]) > before
    });
    live.go_on(2 * SECOND);

    until_recorded(admin, &live.leave());
    assert!(!says(&cluster.origins[owner], "too slow"));
}

/// Waits until the recording of `live/a` has every video frame that was sent, once and in order.
#[track_caller]
fn until_recorded(admin: SocketAddr, sent: &[Message]) {
    let sent = bodies(sent.iter());
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("a.flv");
    until_costly("the recording has every frame, once", SOON, || {
        let mut export = selvage();
        export.args(["record", "export", "live/a", "--admin", &admin.to_string()]);
        // It fails until the first segment is written.
        Process::spawn("export", export.arg(&file)).wait(PLAYER);
        let exported = std::fs::read(&file).ok()?;
        std::fs::remove_file(&file).unwrap();
        let recorded = video_frames(&exported);
        let same = recorded.iter().zip(&sent).take_while(|(a, b)| a == b);
        let (same, recorded, sent) = (same.count(), recorded.len(), sent.len());
        #[expect(clippy::print_stdout, reason = "explains a timeout")]
        {
            println!("{recorded} of {sent} frames are recorded, the first {same} in place");
        }
        (same == sent && recorded == sent).then_some(())
    });
}

/// The video frames among messages.
fn bodies<'a>(messages: impl Iterator<Item = &'a Message>) -> Vec<Vec<u8>> {
    let frames = messages.filter(|message| is_picture(message));
    frames.map(|frame| frame.body.clone()).collect()
}

fn says(node: &Node, text: &str) -> bool {
    node.process.stderr().contains(text)
}

/// The value of the metric with this label value.
fn gauge(node: &Node, name: &str, label: &str) -> Option<u64> {
    let (_, text) = http::get(node.http, "/metrics").ok()?;
    let label = format!("\"{label}\"");
    let mut lines = text.lines();
    let line = lines.find(|line| line.starts_with(name) && line.contains(&label))?;
    line.rsplit(' ').next()?.parse().ok()
}
