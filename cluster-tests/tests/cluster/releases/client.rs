//! A client that was generated from the OpenAPI document of the previous release works with this one.

use std::process::Command;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{program, publish_fast};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{PLAYER, Process, SOON, Viewer, ports};
use selvage_cluster_tests::target::target_dir;

use crate::product::site::{Plan, TOKEN};

fn previous_document() -> String {
    let releases = include_str!("../../../../tools/releases.txt");
    let commit = releases.split_whitespace().last().unwrap();
    let mut git = Command::new("git");
    git.args(["show", &format!("{commit}:proto/api/openapi.json")]);
    Process::spawn("git", &git).wait(SOON).well("git").stdout
}

#[test]
fn a_client_generated_from_the_previous_document_calls_every_operation() {
    // Only this test listens at its loopback address.
    let host = ports::host();
    let plan = Plan {
        edge_keys: format!("jobs.hosts = ['{host}']\n"),
        ..Plan::of(1, 1)
    };
    let site = plan.start();
    let edge = site.public(0);
    // The long distance between its key frames is a problem.
    let _encoder = publish_fast(Fixture::LongGop, &site.cluster.url(0, "live", "rec"));
    let _viewer = Viewer::play(edge, "live", "rec");
    let _visitor = Raw::connect(edge, "chat").unwrap();
    let game = format!("rtmp://{edge}/game");
    let set = ["so", "set", "--persistent", &game, "score", "amy=1"];
    Process::selvage("so", set).wait(SOON).well("so set");

    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("previous.json"), previous_document()).unwrap();
    // Schemathesis brings the validator.
    let libraries =
        ["openapi_client", "schemathesis"].map(|it| target_dir().join("peers").join(it));
    let mut python = program("python3", "python3");
    python.env("PYTHONPATH", std::env::join_paths(libraries).unwrap());
    python.current_dir(folder.path());
    let url = format!("http://{}/api/v1", site.edges[0].addr);
    let script = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/tests/cluster/releases/client.py"
    );
    python.args([script, "previous.json", &url, TOKEN, &edge.to_string()]);
    let done = Process::spawn("client", &python).wait(PLAYER * 3);
    assert!(done.well("the client").stdout.contains(" operations"));
}
