//! Increment, append, presence and the sequence of messages, through the Rust client and the command line.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use client::{Presence, ServerState, Value};
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Cluster, Process, SOON, until, until_async, until_seen};
use tokio::task::JoinSet;

use super::ScriptedCluster;
use super::facade::{Facade, connect_plain, open_plain, so};
use super::relay::Relay;

fn states(presence: &Presence) -> Vec<String> {
    let members = presence.members();
    let mut states = Vec::from_iter(
        members
            .iter()
            .map(|it| it.state.as_str().unwrap().to_owned()),
    );
    states.sort();
    states
}

#[tokio::test]
async fn operations_of_both_kinds_of_connection_count_once_and_keep_their_order_with_writes() {
    let cluster = Cluster::start(1, 2);
    let amy = Facade::open("amy", &[cluster.url(0, "app", "a")]).await;
    let connection = connect_plain(&cluster.url(1, "app", "a")).await;
    let bob = Arc::new(open_plain(&connection).await.0);
    let mut likes = JoinSet::new();
    for _ in 0..100 {
        let (amy, bob) = (amy.multi.clone(), Arc::clone(&bob));
        likes.spawn(async move { amy.increment_so_value("open/a.data.n", 1.0).await });
        likes.spawn(async move { bob.increment("n", 1.0).await });
    }
    let mut counts = Vec::from_iter(likes.join_all().await.into_iter().map(Result::unwrap));
    counts.sort_by(f64::total_cmp);
    assert_eq!(counts, Vec::from_iter((1..=200).map(f64::from)));

    bob.set("other", 1.0.into()).await.unwrap();
    bob.set("m", 10.0.into()).await.unwrap();
    let (sum, reset) = tokio::join!(biased; bob.increment("m", -1.0), bob.set("m", 0.0.into()));
    assert_eq!((sum.unwrap(), reset.is_ok()), (9.0, true));
    assert_eq!(bob.increment("m", 1.0).await.unwrap(), 1.0);

    for (item, length) in [("a", 1), ("b", 2), ("c", 2)] {
        assert_eq!(bob.append("log", item.into(), 2).await.unwrap(), length);
    }
    assert_eq!(bob.get("log"), Some(Value::array(["b".into(), "c".into()])));
    let wrong = amy.multi.increment_so_value("open/a.data.log", 1.0).await;
    assert_eq!(wrong.unwrap_err().code(), Some("SharedObject.WrongType"));

    let reserved = bob.increment(model::object::MARK, 1.0).await;
    assert_eq!(
        reserved.unwrap_err().code(),
        Some("SharedObject.BadRequest")
    );

    let presence = amy.multi.so_presence("open/a").await.unwrap();
    let id = bob.set_presence("bob".into()).await.unwrap();
    until_async("bob is present", SOON, || states(&presence) == ["bob"]).await;
    assert_eq!(presence.members()[0].id, id);
    assert_eq!(bob.presence().unwrap().members(), presence.members());
    let slots = amy.multi.so_data("open/a").await.unwrap().slots;
    assert!(slots.keys().eq(["log", "m", "n", "other"]) && slots == bob.data().slots);
    drop(bob);
    until_async("bob has left", SOON, || states(&presence).is_empty()).await;
}

/// The second edge is not connected while the first falls silent, so only the cluster can have the messages.
#[tokio::test]
async fn messages_operations_and_presence_outlast_a_silent_edge_and_a_gap_is_reported() {
    let cluster = Cluster::start(1, 2);
    let (first, second) = (
        Relay::open(cluster.edges[0].addr),
        Valve::before(cluster.edges[1].addr),
    );
    second.set(Flow::Closed);
    let amy = Facade::open(
        "amy",
        &[first.addr, second.addr].map(|it| format!("rtmp://{it}/app/a")),
    )
    .await;
    let bob = Facade::open("bob", &[cluster.url(1, "app", "a")]).await;
    amy.multi
        .set_so_presence("open/a", "amy".into())
        .await
        .unwrap();
    let mut presence = bob.multi.so_presence("open/a").await.unwrap();
    while presence.changed().await.unwrap().is_empty() {}
    let say = async |number: u32, padding: usize| {
        let args = [f64::from(number).into(), "x".repeat(padding).into()];
        bob.multi.so_send("open/a", "hello", args).await.unwrap();
    };

    first.hold(true);
    let liked = amy.multi.increment_so_value("open/a.data.n", 1.0);
    let (liked, ()) = tokio::join!(liked, async {
        for number in 0..20 {
            say(number, 0).await;
        }
        second.set(Flow::Open);
    });
    assert_eq!(liked.unwrap(), 1.0);
    amy.until_server(1, ServerState::Primary).await;
    say(20, 0).await;
    until_async("amy has all", SOON, || amy.heard().len() > 20).await;
    assert_eq!(
        amy.heard(),
        Vec::from_iter((0..=20).map(|it| Value::from(f64::from(it))))
    );
    assert_eq!(
        bob.multi
            .increment_so_value("open/a.data.n", 1.0)
            .await
            .unwrap(),
        2.0
    );
    let flicker = tokio::time::timeout(std::time::Duration::ZERO, presence.changed()).await;
    assert!(flicker.is_err(), "{flicker:?}");

    // These are more than the cluster keeps of one object.
    second.set(Flow::Closed);
    let is_lost = |it: &client::MultiEvent| {
        matches!(
            it,
            client::MultiEvent::Server {
                server: 1,
                state: ServerState::Lost(_)
            }
        )
    };
    let losses = || {
        amy.events()
            .iter()
            .rev()
            .take_while(|it| !matches!(it, client::MultiEvent::Message { .. }))
            .any(is_lost)
    };
    until_async("amy has no edge", SOON, losses).await;
    for number in 21..=45 {
        say(number, 60_000).await;
    }
    second.set(Flow::Open);
    until_async("amy has the last", SOON, || {
        amy.heard().last() == Some(&45.0.into())
    })
    .await;
    assert_eq!(amy.heard()[21], "SharedObject.Missed".into());
    until_async("amy is present", SOON, || states(&presence) == ["amy"]).await;
    amy.multi.nc_close().await.unwrap();
    until_async("amy has left", SOON, || states(&presence).is_empty()).await;
}

#[tokio::test]
async fn a_client_is_told_while_its_edge_has_no_origin() {
    let mut cluster = Cluster::start(1, 1);
    let amy = Facade::open("amy", &[cluster.url(0, "app", "a")]).await;
    let is_told = |code: &'static str| move |it: &client::MultiEvent| matches!(it, client::MultiEvent::NetStatus { status, .. } if status.code == code);
    cluster.origins[0].process.kill();
    amy.until("the stall", is_told("SharedObject.Stalled"))
        .await;
    assert!(!amy.events().iter().any(is_told("SharedObject.Continued")));
    cluster.origins[0].start_again();
    amy.until("its end", is_told("SharedObject.Continued"))
        .await;
}

#[tokio::test]
async fn each_connection_presents_a_fresh_token() {
    let setup = ScriptedCluster::start(&["a"]);
    let valve = Valve::before(setup.cluster.edges[0].addr);
    let (amy, calls) = (Facade::new("amy"), Arc::new(AtomicU32::new(0)));
    let counted = Arc::clone(&calls);
    // The second call fails, and is followed by another.
    let fetch = move || {
        let call = counted.fetch_add(1, Ordering::Relaxed);
        async move {
            (call != 1)
                .then(|| format!("t{call}"))
                .ok_or("down".to_owned())
        }
    };
    amy.multi.refresh_token(fetch).await.unwrap();
    amy.connect(&[format!("rtmp://{}/app/a?token=old", valve.addr)])
        .await;
    let presents = async |token: u32| {
        let address = amy.multi.call("address", []).await.unwrap_or_default();
        address
            .as_str()
            .is_some_and(|it| it.ends_with(&format!("/a?token=t{token}")))
    };
    assert!(presents(0).await);
    valve.set(Flow::Closed);
    amy.until_server(0, ServerState::Lost("no fresh token: down".to_owned()))
        .await;
    valve.set(Flow::Open);
    until_seen("the newest token is presented", SOON, async || {
        let newest = calls.load(Ordering::Relaxed) - 1;
        newest > 1 && presents(newest).await
    })
    .await;
}

#[test]
fn the_command_line_increments_appends_and_is_present() {
    let cluster = Cluster::start(1, 2);
    let (one, other) = (cluster.url(0, "app", "a"), cluster.url(1, "app", "a"));
    let prints = |words: &[&str]| so(words).well("so").stdout;
    assert_eq!(
        prints(&["increment", "--persistent", &one, "o", "n"]),
        "1\n"
    );
    assert_eq!(
        prints(&["increment", &one, &other, "o", "n", "-3.5"]),
        "-2.5\n"
    );
    for item in ["1", "\"two\""] {
        assert_eq!(
            prints(&["append", "--max", "1", &other, "o", "log", item]),
            "1\n"
        );
    }
    let wrong = so(&["increment", &one, "o", "log"]);
    assert!(
        wrong.status.code() == Some(4) && wrong.stderr.contains("WrongType"),
        "{wrong:?}"
    );

    let watcher = Process::selvage("watch", ["so", "presence", "--watch", &other, "o"]);
    let mut amy = Process::selvage("amy", ["so", "presence", &one, "o", "\"amy\""]);
    until("amy is present", SOON, || {
        watcher.stdout().ends_with(" null \"amy\"\n")
    });
    assert_eq!(prints(&["presence", &one, "o"]), watcher.stdout());
    assert_eq!(prints(&["get", &one, "o"]), "log=[\"two\"]\nn=-2.5\n");
    for removed in ["1\n", "0\n"] {
        assert_eq!(
            prints(&["remove-items", &one, "o", "log", "\"two\""]),
            removed
        );
    }
    amy.terminate();
    amy.wait(SOON).well("amy");
    until("amy has left", SOON, || {
        watcher.stdout().contains("\nleft ")
    });
}

#[test]
fn the_benchmark_of_a_room_counts_every_delivery() {
    let words = "bench room --clients 20 --increments 50 --messages 10 --seconds 1 --closely 4";
    let report = Process::selvage("bench", words.split(' '))
        .wait(SOON * 2)
        .well("bench")
        .stdout;
    for line in [
        "messages: 200 of 200 deliveries, 0 out of order",
        "(40 measured)",
        "count: 50, exact; 20 of 20",
    ] {
        assert!(report.contains(line), "{report}");
    }
}
