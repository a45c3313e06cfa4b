//! Objects and connections that are shared, closed, refused or dismissed.

use std::time::Duration;

use client::{
    Error, MultiEvent, ObjectEvent, ObjectKind, Options, ServerState, SharedObject, SoOutcome,
    Target, Value,
};
use selvage_cluster_tests::lab::{Cluster, Process, SOON, stays_async, until_async, until_seen};

use super::ScriptedCluster;
use super::facade::{Facade, connect_plain, open_plain, so};
use super::relay::Relay;

#[tokio::test]
async fn handles_share_an_object_and_their_last_writes_outlive_them() {
    let cluster = Cluster::start(1, 1);
    let url = cluster.url(0, "app", "a");
    let (connection, other) = (connect_plain(&url).await, connect_plain(&url).await);
    let (witness, _) = open_plain(&other).await;
    let has = async |slot: &str| until_async(slot, SOON, || witness.get(slot).is_some()).await;

    // Neither a refused nor a cancelled request keeps the name.
    let refused = SharedObject::connect(&connection, "open/a", ObjectKind::Temporary).await;
    assert!(matches!(refused, Err(Error::Object(_))), "{refused:?}");
    let _ = tokio::time::timeout(Duration::ZERO, open_plain(&connection)).await;
    let (first, mut first_events) = open_plain(&connection).await;
    first.set("a", 1.0.into()).await.unwrap();
    let (second, mut second_events) = open_plain(&connection).await;
    let ObjectEvent::Sync(content) = second_events.next().await.unwrap() else {
        panic!("the first event is not the content");
    };
    assert_eq!(content.list[1].value, Some(1.0.into()));
    witness.send("hello", []).await.unwrap();
    for events in [&mut first_events, &mut second_events] {
        while !matches!(events.next().await.unwrap(), ObjectEvent::Message { .. }) {}
    }

    // The second write of each pair waits for the answer to the first.
    drop(first);
    second.set("b", 1.0.into()).await.unwrap();
    second.set("c", 1.0.into()).await.unwrap();
    drop(second);
    has("c").await;
    let (third, _) = open_plain(&connection).await;
    third.set("d", 1.0.into()).await.unwrap();
    third.set("e", 1.0.into()).await.unwrap();
    connection.close().await.unwrap();
    has("e").await;
    assert!(third.update("a", |_| Value::Null).await.is_err());
    assert!(third.increment("a", 1.0).await.is_err());
}

#[tokio::test]
async fn requests_end_if_the_edge_is_frozen_or_the_events_are_never_read() {
    let cluster = Cluster::start(1, 1);
    let relay = Relay::open(cluster.edges[0].addr);
    let frozen = async {
        let target = Target::connection(&format!("rtmp://{}/app/a", relay.addr)).unwrap();
        let options = Options::player().with_patience(Duration::from_secs(4));
        let connected = client::NetConnection::connect(&target, &options).await;
        let connection = connected.unwrap().0;
        let (object, _) = open_plain(&connection).await;
        relay.hold(true);
        let opened = SharedObject::connect(&connection, "b", ObjectKind::Temporary);
        let (opened, updated) = tokio::join!(opened, object.update("n", |_| 1.0.into()));
        assert!(matches!(opened, Err(Error::Timeout { .. })), "{opened:?}");
        assert!(matches!(updated, Err(Error::Timeout { .. })), "{updated:?}");
    };
    let unread = async {
        let connection = connect_plain(&cluster.url(0, "app", "b")).await;
        let (object, _events) = open_plain(&connection).await;
        for _ in 0..client::limits::EVENTS_MAX + 10 {
            object.send("hello", []).await.unwrap();
        }
        object.update("n", |_| 1.0.into()).await.unwrap();
    };
    tokio::time::timeout(SOON, async { tokio::join!(frozen, unread) })
        .await
        .unwrap();
}

#[tokio::test]
async fn the_request_numbers_stay_right_after_a_close_a_lock_and_a_second_connect() {
    let cluster = Cluster::start(1, 1);
    let urls = [cluster.url(0, "app", "a")];
    let amy = Facade::open("amy", &urls).await;
    let is_done = |outcome: Result<SoOutcome, Error>| {
        assert!(
            matches!(outcome, Ok(SoOutcome::Success { .. })),
            "{outcome:?}"
        );
    };
    for method in ["selvage.lock", "selvage.unlock"] {
        amy.multi.call(method, ["open/a".into()]).await.unwrap();
    }
    let (sent, closed) = tokio::join!(
        biased;
        amy.multi.so_send("open/a", "bye", []),
        amy.multi.shared_object_close("open/a")
    );
    is_done(closed.and(sent));
    let late = amy.multi.set_so_value("open/a.data.a", 1.0.into()).await;
    assert!(matches!(late, Err(Error::NoObject(_))), "{late:?}");

    amy.multi.nc_close().await.unwrap();
    amy.connect(&urls).await;
    is_done(amy.multi.set_so_value("open/a.data.a", 2.0.into()).await);
    assert_eq!(
        so(&["get", &urls[0], "open/a", "a"]).well("get").stdout,
        "2\n"
    );
}

#[tokio::test]
async fn a_dismissal_by_the_script_is_final() {
    let setup = ScriptedCluster::start(&["a"]);
    let urls = [setup.url(0, "a"), setup.url(1, "a")];
    let amy = Facade::open("amy", &urls).await;
    let watcher = Process::selvage("watch", ["so", "watch", &urls[0], &urls[1], "open/a"]);
    until_async("it watches", SOON, || watcher.stdout().contains("clear")).await;
    let bob = Facade::open("bob", &urls).await;
    bob.multi.call("evict", []).await.unwrap();
    amy.until(
        "the dismissal",
        |it| matches!(it, MultiEvent::NetStatus { status, .. } if status.is_dismissal()),
    )
    .await;
    for server in 0..2 {
        amy.until_server(server, ServerState::Closed).await;
    }
    assert!(amy.multi.so_send("open/a", "hello", []).await.is_err());
    assert_eq!(watcher.wait(SOON).status.code(), Some(3));
    let present = async || bob.multi.call("present", []).await.unwrap();
    until_seen("the others have left", SOON, async || {
        present().await == 1.0.into()
    })
    .await;
    stays_async("bob is alone", Duration::from_secs(1), async || {
        present().await == 1.0.into()
    })
    .await;

    // The program may connect again.
    amy.connect(&urls).await;
    assert_eq!(present().await, 2.0.into());

    // After a rejection nothing is dialled again, so the script decides once at most for each edge.
    let mallory = Facade::new("mallory");
    mallory.multi.connect(&urls).await.unwrap();
    mallory.until("the failure", |it| matches!(it, MultiEvent::OnStatus(status) if status.to_string().contains("not on the list"))).await;
    let is_dial = |it: &MultiEvent| {
        matches!(
            it,
            MultiEvent::Server {
                state: ServerState::Dialling,
                ..
            }
        )
    };
    assert!(!mallory.events().iter().any(is_dial));
}

#[test]
fn servers_of_different_clusters_or_applications_are_refused() {
    let (one, other) = (Cluster::start(1, 2), Cluster::start(1, 1));
    let ours = one.url(0, "app", "a");
    for foreign in [other.url(0, "app", "a"), one.url(1, "app", "b")] {
        let set = so(&["set", "--all", "--persistent", &ours, &foreign, "o", "a=1"]);
        assert_eq!(set.status.code(), Some(3), "{set:?}");
        assert!(
            set.stderr.contains("a different cluster or application"),
            "{set:?}"
        );
    }
    so(&[
        "set",
        "--all",
        "--persistent",
        &ours,
        &one.url(1, "app", "a"),
        "o",
        "b=1",
    ])
    .well("set");
    assert_eq!(so(&["get", &ours, "o"]).well("get").stdout, "b=1\n");
}
