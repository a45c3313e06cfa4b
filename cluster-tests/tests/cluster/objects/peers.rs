//! A foreign client shares an object with this project's client.
//!
//! The rtmp-client package of npm uses shared objects like one media server with another: it
//! changes one slot at a time, and may request a clear.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::path::Path;

use selvage_cluster_tests::judge::{Event, Recorder};
use selvage_cluster_tests::lab::objects::{Member, is_made};
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::{Cluster, Process, SOON, until};
use selvage_cluster_tests::target::target_dir;

/// Starts the foreign client.
#[track_caller]
fn client(url: &str, name: &str, steps: &[&str]) -> Process {
    let modules = target_dir().join("peers/node/node_modules");
    assert!(
        modules.join("rtmp-client").is_dir(),
        "{} is missing: run cluster-tests/peers/install",
        modules.display()
    );
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("peers/node/object.js");
    let mut command = program("node", "nodejs");
    command.env("NODE_PATH", modules);
    command.arg(script).args([url, name]).args(steps);
    Process::spawn("rtmp-client", &command)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rtmp_client_of_npm_shares_an_object_with_ours() {
    let cluster = Cluster::start(3, 2);
    let recorder = Recorder::new("npm", 0);
    let ours = Member::join(cluster.edges[1].addr, "both", 0, &recorder)
        .await
        .unwrap();
    assert!(is_made(&ours.set("first", "ours").await));
    let url = format!("rtmp://{}/live", cluster.edges[0].addr);
    let theirs = client(&url, "both", &["second=\"theirs\"", "second=null", "clear"]);
    tokio::task::block_in_place(|| {
        let says = |what: &str, text: &str| {
            until(what, SOON, || theirs.stdout().contains(text));
        };
        says(
            "they can use it",
            "\"version\":2,\"list\":[{\"code\":\"clear\"},{\"code\":\"change\",\"name\":\"first\",\"newValue\":\"ours\"}]",
        );
        // They may have removed it again by now.
        until("their value has come", SOON, || {
            ours.look(|seen| {
 let mut events = seen.events.iter().flat_map(|(_, _, events)| events);
 events.any(|event| matches!(event, Event::Set { slot, value, .. } if slot == "second" && value == "theirs"))
})
        });
    });
    // Its next steps depend on what it receives.
    assert!(is_made(&ours.set("third", "ours").await));
    tokio::task::block_in_place(|| {
        until("they have taken theirs away", SOON, || {
            ours.slot("second").is_none() && ours.version() > 4
        });
        until("they have cleared it", SOON, || {
            ours.look(|seen| seen.slots.is_empty())
        });
        until("they were told so", SOON, || {
            theirs.stdout().matches("\"code\":\"clear\"").count() == 2
        });
    });
    println!("{}", theirs.stdout());
    assert_eq!(ours.over(), None);
}
