//! Clients of one object at different edges see the same history, and persistent objects
//! survive.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::time::{Duration, Instant};

use model::ObjectKind;
use selvage_cluster_tests::judge;
use selvage_cluster_tests::judge::{Answer, Recorder};
use selvage_cluster_tests::lab::objects::{Member, PATIENT_EDGE, is_made, set, until_level};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::{Cluster, SOON, http, stays_async, until, until_async};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_two_concurrent_writes_to_a_slot_one_is_refused_with_the_others_value() {
    let cluster = Cluster::start(3, 2);
    let recorder = Recorder::new("race", 0);
    let [a, b] = race(&cluster, &recorder).await;
    let mut races = 0;
    for round in 0..40 {
        until_level(&[&a, &b]).await;
        let values = [format!("a{round}"), format!("b{round}")];
        let answers = tokio::join!(a.set("slot", &values[0]), b.set("slot", &values[1]));
        match (&answers.0, &answers.1) {
            (one, two) if is_made(one) && is_made(two) => {}
            (Answer::Written { refused, .. }, winner) if is_made(winner) => {
                assert_eq!(refused[&0].as_deref(), Some(&*values[1]), "{answers:?}");
                races += 1;
            }
            (winner, Answer::Written { refused, .. }) if is_made(winner) => {
                assert_eq!(refused[&0].as_deref(), Some(&*values[0]), "{answers:?}");
                races += 1;
            }
            other => panic!("round {round}: {other:?}"),
        }
    }
    println!("{races} of 40 rounds were races, and each had one winner");
    assert!(races > 0, "nobody was ever refused");
    judge::demand(&recorder.history());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_an_application_where_the_last_writer_wins_no_write_is_refused() {
    let settings = "[objects]\nlast_writer_wins = ['live']\n";
    let cluster = Cluster::with_config(3, "", 2, settings);
    let recorder = Recorder::new("last writer wins", 0);
    let [a, b] = race(&cluster, &recorder).await;
    for round in 0..40 {
        let values = [format!("a{round}"), format!("b{round}")];
        let answers = tokio::join!(a.set("slot", &values[0]), b.set("slot", &values[1]));
        assert!(is_made(&answers.0) && is_made(&answers.1), "{answers:?}");
    }
    until_level(&[&a, &b]).await;
    assert_eq!(a.slot("slot"), b.slot("slot"));
}

/// Two clients at two edges.
async fn race(cluster: &Cluster, recorder: &Recorder) -> [Member; 2] {
    let a = Member::join(cluster.edges[0].addr, "raced", 0, recorder);
    let b = Member::join(cluster.edges[1].addr, "raced", 1, recorder);
    let (a, b) = tokio::join!(a, b);
    [a.unwrap(), b.unwrap()]
}

/// Whether the first origin has an object.
fn has_object(cluster: &Cluster) -> bool {
    let (_, page) = http::get(cluster.origins[0].http, "/metrics").unwrap();
    let mut lines = page.lines();
    let count =
        lines.find_map(|line| line.strip_prefix("selvage_ledger_entries{kind=\"object\"} "));
    count.expect("the number of objects") != "0"
}

/// Waits until the only object, `room`, has ended. It then begins empty, with a higher version.
async fn begins_anew(cluster: &Cluster, edges: &[std::net::SocketAddr], version: u32) {
    let recorder = Recorder::new("anew", 0);
    until_async("the object has ended", SOON, || !has_object(cluster)).await;
    for edge in edges {
        let member = Member::join(*edge, "room", 3, &recorder).await.unwrap();
        let (now, slots) = member.look(|seen| (seen.version, seen.slots.clone()));
        assert!(slots.is_empty(), "{slots:?}");
        assert!(now > version, "version {now} came after {version}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_temporary_object_exists_as_long_as_a_client_at_any_edge_uses_it() {
    let cluster = Cluster::with_config(3, "", 2, "[objects]\nlinger = '200ms'\n");
    let recorder = Recorder::new("temporary", 0);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let a = Member::join(edges[0], "room", 0, &recorder).await.unwrap();
    let b = Member::join(edges[1], "room", 1, &recorder).await.unwrap();
    for round in 0..5 {
        assert!(is_made(&a.set("slot", &format!("{round}")).await));
    }
    let version = a.version();
    until_async("the origin has the object", SOON, || has_object(&cluster)).await;
    a.leave().await;
    // Much longer than an edge keeps an unused object.
    for _ in 0..3 {
        stays_async(
            "the object exists",
            Duration::from_millis(500),
            async || has_object(&cluster),
        )
        .await;
        let c = Member::join(edges[0], "room", 2, &recorder).await.unwrap();
        assert_eq!(
            (c.version(), c.slot("slot").as_deref()),
            (version, Some("4"))
        );
        c.leave().await;
    }
    until_async("the other client has all", SOON, || b.version() >= version).await;
    assert_eq!(b.version(), version);
    judge::demand(&recorder.history());
    b.leave().await;
    begins_anew(&cluster, &edges, version).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_edge_releases_its_temporary_objects() {
    let mut cluster = Cluster::with_config(3, "", 2, "[objects]\nlinger = '200ms'\n");
    let recorder = Recorder::new("dead edge", 0);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let a = Member::join(edges[0], "room", 0, &recorder).await.unwrap();
    assert!(is_made(&a.set("slot", "1").await));
    let version = a.version();
    until_async("the origin has the object", SOON, || has_object(&cluster)).await;
    cluster.edges[0].process.kill();
    until("the client notices", SOON, || a.over().is_some());
    begins_anew(&cluster, &edges[1..], version).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_makes_others_wait_until_it_is_released_or_expires() {
    let cluster = Cluster::with_config(3, "", 2, PATIENT_EDGE);
    let recorder = Recorder::new("lock", 0);
    let a = Member::join(cluster.edges[0].addr, "locked", 0, &recorder)
        .await
        .unwrap();
    let b = Member::join(cluster.edges[1].addr, "locked", 1, &recorder)
        .await
        .unwrap();
    assert!(is_made(&b.set("slot", "before").await));
    a.lock(60_000).await.unwrap();
    let (waiting, made) = tokio::join!(b.set("slot", "waits"), async {
        let made = a.write(vec![set("other", "1"), set("third", "1")]).await;
        let before = b.version();
        stays_async("b waits", Duration::from_millis(500), async || {
            b.slot("slot").as_deref() == Some("before")
        })
        .await;
        assert!(b.version() >= before);
        a.unlock().await.unwrap();
        made
    });
    assert!(is_made(&made), "{made:?}");
    assert!(is_made(&waiting), "{waiting:?}");

    // An expired lease unblocks waiting clients.
    let since = Instant::now();
    a.lock(1_000).await.unwrap();
    let waited = b.set("slot", "waits for the lease").await;
    assert!(
        is_made(&waited),
        "{waited:?} after {:?} for a lease of a second",
        since.elapsed()
    );
    let waited = since.elapsed();
    println!("a lease of 1 s held others up for {waited:?}");
    assert!(waited > Duration::from_millis(300), "{waited:?}");
    judge::demand(&recorder.history());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_reach_all_clients_including_the_sender_once_and_in_one_order() {
    let cluster = Cluster::start(3, 2);
    let recorder = Recorder::new("messages", 0);
    let mut senders = Vec::new();
    let quiet = Member::join(cluster.edges[1].addr, "said", 9, &recorder)
        .await
        .unwrap();
    for client in 0..4_u32 {
        let edge = cluster.edges[client as usize % 2].addr;
        let member = Member::join(edge, "said", client, &recorder).await.unwrap();
        senders.push(member);
    }
    let senders: Vec<_> = senders
        .into_iter()
        .map(|member| {
            tokio::spawn(async move {
                for round in 0..50 {
                    let id = format!("{}.{round}", member.client());
                    assert_eq!(member.send(&id).await, Answer::Done, "{id}");
                }
                member
            })
        })
        .collect();
    let mut members = Vec::new();
    for sender in senders {
        members.push(sender.await.expect("no fault"));
    }
    members.push(quiet);
    until("all messages are there", SOON, || {
        members
            .iter()
            .all(|member| member.look(|seen| seen.messages.len()) == 200)
    });
    let first = members[0].look(|seen| seen.messages.clone());
    for member in &members {
        assert_eq!(member.look(|seen| seen.messages.clone()), first);
    }
    judge::demand(&recorder.history());
}

#[test]
fn a_client_that_continues_at_another_edge_receives_all_missed_changes() {
    let cluster = Cluster::start(3, 2);
    let [one, two] = [cluster.edges[0].addr, cluster.edges[1].addr];
    let mut writer = Raw::connect(one, "live").unwrap();
    let welcome = writer
        .ask(&Batch::new("back", 0).kept().use_it())
        .expect("the object can be used");
    let mut version = welcome.version;
    for round in 0..50_u32 {
        let slot = format!("s{}", round % 5);
        let told = writer
            .ask(
                &Batch::new("back", version)
                    .kept()
                    .set(&slot, &Amf::Number(round.into())),
            )
            .unwrap();
        assert_eq!(told.slots(5), [slot], "{told:?}");
        assert_eq!(told.version, version + 1, "{told:?}");
        version = told.version;
        if round % 10 == 9 {
            // At the other edge, immediately, with a version that is three behind.
            let mut back = Raw::connect(two, "live").unwrap();
            let told = back
                .ask(&Batch::new("back", version - 3).kept().use_it())
                .unwrap();
            assert_eq!(told.version, version, "{told:?}");
            assert!(told.has(11), "{told:?}");
            assert!(!told.has(8), "only what is new was asked for: {told:?}");
            assert_eq!(told.slots(4).len(), 3, "{told:?}");
            // A client that claims a newer version gets the whole object.
            let mut ahead = Raw::connect(two, "live").unwrap();
            let told = ahead
                .ask(&Batch::new("back", version + 100).kept().use_it())
                .unwrap();
            assert!(told.has(8) && told.version >= version, "{told:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_whose_kind_differs_is_refused_wherever_it_is_asked_for() {
    let cluster = Cluster::start(3, 2);
    let recorder = Recorder::new("kinds", 0);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let _a = Member::join(edges[0], "kind", 0, &recorder).await.unwrap();
    for edge in edges {
        let refused = Member::join_kept(edge, "kind", 1, &recorder).await;
        let text = refused.err().map(|error| error.to_string());
        assert!(
            text.as_deref()
                .is_some_and(|text| text.contains("SharedObject.BadPersistence")),
            "{text:?}"
        );
    }
    let b = Member::join(edges[1], "kind", 2, &recorder).await.unwrap();
    let c = b
        .again(edges[0], ObjectKind::Temporary, &recorder)
        .await
        .unwrap();
    assert_eq!(b.version(), c.version());
    // The same for a client that sends the wrong kind later.
    let mut raw = Raw::connect(edges[0], "live").unwrap();
    let answer = raw.ask(&Batch::new("kind", 0).kept().use_it()).unwrap();
    assert_eq!(
        answer.status().as_deref(),
        Some("SharedObject.BadPersistence"),
        "{answer:?}"
    );
}
