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
async fn the_client_says_what_an_earlier_server_lacks() {
    let origin = Node::founding_as(&Launch::earlier(), 0, &ports::free(1), &[]);
    let mut edge = Node::lasting_edge_as(&Launch::earlier(), 0, &[origin.addr], &[]);
    until("the edge is ready", SOON, || {
        origin.is_ready() && edge.is_ready()
    });
    let url = format!("rtmp://{}/app/a", edge.addr);
    let amy = Facade::open("amy", std::slice::from_ref(&url)).await;
    let (bob, _) = open_plain(&connect_plain(&url).await).await;
    let errors = [
        amy.multi
            .increment_so_value("open/a.data.n", 1.0)
            .await
            .err(),
        amy.multi
            .append_so_value("open/a.data.l", true.into(), 1)
            .await
            .err(),
        amy.multi.set_so_presence("open/a", true.into()).await.err(),
        amy.multi.so_presence("open/a").await.err(),
        bob.increment("n", 1.0).await.err(),
        bob.presence().err(),
    ];
    for error in errors.map(Option::unwrap) {
        assert_eq!(error.code(), Some("SharedObject.Unsupported"));
        assert!(error.to_string().contains("Selvage 0.4.0"), "{error}");
    }
    let refused = so(&["increment", &url, "open/a", "n"]);
    assert!(
        refused.status.code() == Some(4) && refused.stderr.contains("0.4.0"),
        "{refused:?}"
    );
    let both = so(&["set", "--all", &url, &url, "open/a", "a=1"]).well("set");
    assert!(
        both.stderr.contains("does not name its cluster"),
        "{both:?}"
    );

    // The rest works, but nobody keeps messages for a client without an edge.
    edge.process.kill();
    edge.start_again();
    amy.until(
        "the notice",
        |it| matches!(it, MultiEvent::SoStatus { code, .. } if code == "SharedObject.Missed"),
    )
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
