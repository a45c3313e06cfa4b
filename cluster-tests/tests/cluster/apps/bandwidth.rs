//! How fast clients of an application get data: scripts limit that, and clients have it measured.

use std::time::Instant;

use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::live::{Live, Pace, Viewer};
use selvage_cluster_tests::lab::{Cluster, SOON, until};

use super::APPS;

/// Bytes a second.
const LIMIT: f64 = 100_000.0;

/// Bytes that may be sent in one go, whatever the limit: a key frame and some others.
const PIECE: f64 = 150_000.0;

const SLOW: &str = "application.onConnect = function(client) { client.setBandwidthLimit(100000, 0); return true; }";

/// Measures in its own way, as scripts for old servers do.
const OWN: &str =
    "Client.prototype.checkBandwidth = function() { this.call('onBWDone', null, 'mine'); }";

#[test]
fn clients_are_sent_what_their_application_allows_and_learn_how_fast_that_is() {
    let folder = tempfile::tempdir().unwrap();
    for (name, script) in [("slow", SLOW), ("own", OWN)] {
        let app = folder.path().join("apps").join(name);
        std::fs::create_dir_all(&app).unwrap();
        std::fs::write(app.join("main.asc"), script).unwrap();
    }
    let apps = folder.path().join("apps");
    let config = format!("{APPS}folder = {apps:?}\n");
    let cluster = Cluster::with_config(1, &config, 1, "");
    let edge = cluster.edges[0].addr;

    let _live = Live::publish(edge, "slow", "cam", Pace::default());
    let began = Instant::now();
    let viewer = Viewer::play(edge, "slow", "cam");
    let got = || {
        viewer.look(|seen| {
            assert_eq!(seen.ended, None, "the viewer's connection ended");
            let sizes = seen.media.iter().map(|(_, message)| message.body.len());
            sizes.sum::<usize>() as f64
        })
    };
    // Meanwhile, others have their own connection measured.
    for (app, figures) in [("plain", 4), ("slow", 4), ("own", 1)] {
        let client = Caller::connect(&format!("rtmp://{edge}/{app}"), "amy");
        until("the client is connected", SOON, || client.has("connected"));
        client.call("checkBandwidth", []);
        until(
            &format!("figures of {app}: {:?}", client.heard()),
            SOON,
            || {
                let heard = client.heard();
                heard.iter().any(|line| {
                    line.starts_with("onBWDone ") && line.split(' ').count() == 1 + figures
                })
            },
        );
    }
    until("the viewer gets more than what comes at once", SOON, || {
        got() > 5.0 * LIMIT
    });
    let (bytes, seconds) = (got(), began.elapsed().as_secs_f64());
    let allowed = LIMIT * (seconds + 1.0) + PIECE;
    assert!(bytes <= allowed, "{bytes} bytes in {seconds} s");
}
