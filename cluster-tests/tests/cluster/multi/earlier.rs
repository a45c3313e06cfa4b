//! The client of the previous release with today's servers, and today's client with that release's servers.

use client::{MultiEvent, ServerState, SoOutcome};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{Cluster, Process, SOON, ports, until, until_async};

use super::facade::{Facade, connect_plain, open_plain, so};

fn earlier_so(words: &[&str]) -> Process {
    Process::spawn("earlier", Launch::earlier().command().arg("so").args(words))
}

#[test]
fn the_earlier_client_sees_operations_as_changes_and_survives_its_edge() {
    let mut cluster = Cluster::start(1, 2);
    let (one, other) = (cluster.url(0, "app", "a"), cluster.url(1, "app", "a"));
    earlier_so(&["set", "--persistent", &one, "o", "n=1"])
        .wait(SOON)
        .well("set");
    let watcher = earlier_so(&["watch", "--all", &one, &other, "o"]);
    let sees = |text: &str| until(text, SOON, || watcher.stdout().contains(text));
    sees("change n 1");
    so(&["increment", &other, "o", "n"]).well("increment");
    sees("change n 2 (was 1)");
    cluster.edges[0].process.kill();
    so(&["append", &other, "o", "log", "7"]).well("append");
    sees("change log [7]");
    earlier_so(&["send", &other, "o", "hello", "8"])
        .wait(SOON)
        .well("send");
    sees("- message hello [8]");
    earlier_so(&["set", &other, "o", "n=10"])
        .wait(SOON)
        .well("set");
    assert_eq!(
        so(&["increment", &other, "o", "n"])
            .well("increment")
            .stdout,
        "11\n"
    );
}

#[tokio::test]
async fn the_client_uses_operations_at_an_earlier_server_and_survives_its_restart() {
    let origin = Node::founding_as(&Launch::earlier(), 0, &ports::free(1), &[]);
    let mut edge = Node::lasting_edge_as(&Launch::earlier(), 0, &[origin.addr], &[]);
    until("the edge is ready", SOON, || {
        origin.is_ready() && edge.is_ready()
    });
    let url = format!("rtmp://{}/app/a", edge.addr);
    let amy = Facade::open("amy", std::slice::from_ref(&url)).await;
    let (bob, _) = open_plain(&connect_plain(&url).await).await;
    let first = amy.multi.increment_so_value("open/a.data.n", 1.0).await;
    let second = bob.increment("n", 1.0).await;
    assert_eq!([first.unwrap(), second.unwrap()], [1.0, 2.0]);

    edge.process.kill();
    edge.start_again();
    amy.until("the loss of the edge", |it| {
        matches!(
            it,
            MultiEvent::Server {
                state: ServerState::Lost(_),
                ..
            }
        )
    })
    .await;
    amy.until_server(0, ServerState::Primary).await;
    let sent = amy
        .multi
        .so_send("open/a", "hello", [1.0.into()])
        .await
        .unwrap();
    assert!(matches!(sent, SoOutcome::Success { .. }), "{sent:?}");
    until_async("it arrives", SOON, || {
        amy.heard().last() == Some(&1.0.into())
    })
    .await;
}
