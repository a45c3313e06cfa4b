//! Shared objects of the JavaScript client with real servers. The programs are in `rooms.mjs` and `frameworks.mjs`.

use std::path::Path;
use std::process::Command;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::release::Release;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, ports, until};
use selvage_cluster_tests::target::target_dir;

const LIBRARY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../client/web/src/index.js");
const ROOMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cluster/web/rooms.mjs");

const SECRET: &str = "a-secret-that-signs-the-tokens-of-this-test";

/// Lets only the newest client of each name stay.
const SINGLE: &str = "
var users = {}, connects = 0;
application.onConnect = function (client, name) {
    if (name == 'mallory') return application.rejectConnection(client, 'not on the list');
    connects++;
    if (users[name]) application.disconnect(users[name]);
    users[name] = client;
    return true;
};
Client.prototype.connects = function () { return connects; };";

fn node() -> Command {
    program("node", "nodejs")
}

/// Runs a scenario of `rooms.mjs`, and lets the edge fail that it names.
#[track_caller]
fn run(library: impl AsRef<Path>, scenario: &str, edges: &mut [Node]) {
    let mut command = node();
    command.arg(ROOMS).arg(library.as_ref()).arg(scenario);
    command.args(edges.iter().map(|edge| edge.addr.to_string()));
    command.envs([("SECRET", SECRET), ("CURRENT_LIBRARY", LIBRARY)]);
    let mut program = Process::converse(scenario, &command);
    until("the program asks for a failure, or ends", PLAYER, || {
        program.stdout().ends_with('\n') || program.ended().is_some()
    });
    if let Some((how, edge)) = program.stdout().trim().split_once(' ') {
        let edge = &mut edges[edge.parse::<usize>().unwrap()].process;
        match how {
            "freeze" => edge.freeze(),
            _ => edge.kill(),
        }
        program.say("done");
    }
    program.wait(PLAYER).well(scenario);
}

#[test]
fn a_frozen_edge_costs_no_message_no_increment_and_no_presence() {
    run(LIBRARY, "frozen", &mut Cluster::start(1, 2).edges);
}

#[test]
fn a_client_that_the_script_disconnects_stays_away() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("single")).unwrap();
    std::fs::write(folder.path().join("single/main.asc"), SINGLE).unwrap();
    let apps = format!("[apps]\nevent_time = '60s'\nfolder = {:?}", folder.path());
    let mut cluster = Cluster::with_config(1, &apps, 2, "");
    run(LIBRARY, "dismissed", &mut cluster.edges);
}

#[test]
fn a_client_goes_on_with_a_fresh_token_and_has_its_subject_as_identity() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, SECRET).unwrap();
    let file = secret.path();
    let settings = format!("[access.tokens]\nabout = ['read', 'write']\nkey_file = {file:?}");
    let mut cluster = Cluster::with_config(1, "", 1, &settings);
    run(LIBRARY, "tokens", &mut cluster.edges);
}

#[test]
fn the_client_works_with_a_server_of_the_previous_release() {
    let earlier = Launch::earlier();
    let origin = Node::founding_as(&earlier, 0, &ports::free(1), &[]);
    let mut edges = [0, 1].map(|edge| Node::lasting_edge_as(&earlier, edge, &[origin.addr], &[]));
    until("the edges are ready", SOON, || {
        edges.iter().all(Node::is_ready)
    });
    run(LIBRARY, "released", &mut edges);
}

#[test]
fn react_and_svelte_show_an_object() {
    let (cluster, folder) = (Cluster::start(1, 1), tempfile::tempdir().unwrap());
    let packages = target_dir().join("peers/node/node_modules");
    std::os::unix::fs::symlink(packages, folder.path().join("node_modules")).unwrap();
    let script = folder.path().join("frameworks.mjs");
    std::fs::write(&script, include_str!("frameworks.mjs")).unwrap();
    let mut command = node();
    command.arg("--conditions=browser").arg(script);
    command.args([LIBRARY, &cluster.edges[0].addr.to_string()]);
    Process::spawn("node", &command).wait(PLAYER).well("node");
}

mod needs_system {
    use super::*;

    #[weight(graphical)]
    #[test]
    fn the_client_of_the_previous_release_works_beside_the_current_one() {
        let (release, folder) = (Release::previous(), tempfile::tempdir().unwrap());
        let served = release.file("edge/http/src/client.rs");
        let quoted = served.split('"');
        for name in quoted.filter(|text| Path::new(text).extension() == Some("js".as_ref())) {
            let text = release.file(&format!("client/web/src/{name}"));
            std::fs::write(folder.path().join(name), text).unwrap();
        }
        std::fs::write(folder.path().join("package.json"), r#"{"type":"module"}"#).unwrap();
        let library = folder.path().join("index.js");
        run(library, "released", &mut Cluster::start(1, 2).edges);
    }
}
