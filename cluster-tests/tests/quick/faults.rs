//! Processes that are killed: an origin under viewers, all origins at once, and a single server.

use std::net::SocketAddr;
use std::time::Instant;

use rustix::process::Signal;
use selvage_cluster_tests::judge;
use selvage_cluster_tests::judge::Recorder;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::failover::{is_in_order, missed, owner_of, small};
use selvage_cluster_tests::lab::objects::{Member, is_made, remove};
use selvage_cluster_tests::lab::{
    Api, Cluster, Live, SOON, Server, Viewer, http, numbered, until, until_some,
};

#[test]
fn fifty_viewers_play_on_when_the_owning_origin_is_killed() {
    let mut cluster = Cluster::start(2, 2);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let live = Live::publish(edges[0], "live", "a", small());
    let viewers: Vec<Viewer> = (0..50)
        .map(|number| Viewer::play(edges[number % 2], "live", "a"))
        .collect();
    until("everybody watches", SOON, || {
        viewers.iter().all(|viewer| viewer.count() > 40)
    });

    let owner = owner_of(&cluster, "a");
    cluster.origins[owner].process.kill();

    live.go_on(25);
    let after = live.newest();
    viewers.iter().for_each(|viewer| viewer.until_got(&after));
    live.go_on(100);
    let sent = live.leave();
    for viewer in &viewers {
        viewer.until_got(sent.last().unwrap());
        assert_eq!(viewer.ended(), None, "a viewer's connection was closed");
        viewer.look(|seen| is_in_order(&seen.media, &sent));
        let missed = viewer.look(|seen| missed(&seen.media, &sent));
        assert_eq!(missed, 0, "the publisher's edge repeats what was lost");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn persistent_objects_survive_the_death_of_all_origins_at_once() {
    let mut cluster = Cluster::start(3, 2);
    let recorder = Recorder::new("all origins die", 0);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let a = Member::join_kept(edges[0], "kept", 0, &recorder)
        .await
        .unwrap();
    for round in 0..20 {
        let slot = format!("s{}", round % 7);
        assert!(is_made(&a.set(&slot, &format!("{round}")).await));
    }
    assert!(is_made(&a.write(vec![remove("s3")]).await));
    let (version, slots) = a.look(|seen| (seen.version, seen.slots.clone()));

    for origin in &mut cluster.origins {
        origin.process.signal(Signal::KILL);
    }
    for origin in &mut cluster.origins {
        origin.process.kill();
    }
    for origin in &mut cluster.origins {
        origin.start_again();
    }

    let fresh = Node::edge(2, &addrs(&cluster), &[]);
    for (client, edge) in [edges[1], fresh.addr].into_iter().enumerate() {
        let client = u32::try_from(client).unwrap() + 1;
        let late = until_joined(edge, "kept", client, &recorder).await;
        assert_eq!(
            late.look(|seen| (seen.version, seen.slots.clone())),
            (version, slots.clone())
        );
    }
    assert_eq!(a.over(), None, "the client's connection was closed");
    until_made(&a, "s0", "after").await;
    judge::demand(&recorder.history());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_origin_keeps_persistent_objects_over_a_restart() {
    let mut cluster = Cluster::start(1, 1);
    let recorder = Recorder::new("one origin", 0);
    let edge = cluster.edges[0].addr;
    let a = Member::join_kept(edge, "kept", 0, &recorder).await.unwrap();
    for round in 0..10 {
        assert!(is_made(&a.set("slot", &format!("{round}")).await));
    }
    let (version, slots) = a.look(|seen| (seen.version, seen.slots.clone()));
    cluster.origins[0].restart();
    let fresh = Node::edge(1, &addrs(&cluster), &[]);
    let late = until_joined(fresh.addr, "kept", 1, &recorder).await;
    assert_eq!(
        late.look(|seen| (seen.version, seen.slots.clone())),
        (version, slots)
    );
    until_made(&a, "slot", "after").await;
    judge::demand(&recorder.history());
}

/// The addresses of a cluster's origins.
fn addrs(cluster: &Cluster) -> Vec<std::net::SocketAddr> {
    cluster.origins.iter().map(|origin| origin.addr).collect()
}

/// Uses a persistent object as soon as it is available.
async fn until_joined(
    edge: std::net::SocketAddr,
    name: &str,
    client: u32,
    recorder: &Recorder,
) -> Member {
    let mut why = String::new();
    let started = Instant::now();
    while started.elapsed() < SOON {
        match Member::join_kept(edge, name, client, recorder).await {
            Ok(member) => return member,
            Err(error) => why = error.to_string(),
        }
    }
    panic!("client {client} cannot use {name}: {why}")
}

/// Writes until it succeeds, with another value each time.
async fn until_made(member: &Member, slot: &str, value: &str) {
    let (mut answers, started) = (Vec::new(), Instant::now());
    for round in (0_u32..).take_while(|_| started.elapsed() < SOON) {
        let answer = member.set(slot, &format!("{value}.{round}")).await;
        let made = is_made(&answer);
        answers.push(answer);
        if made {
            return;
        }
    }
    panic!("no write was made: {answers:?}")
}

fn issue(api: &Api) -> String {
    until_some("the recording is listed", SOON, || {
        let (_, answer) = api.ask("POST /tickets?stream=live/rec");
        answer["ticket"].as_str().map(str::to_owned)
    })
}

fn until_status(edge: SocketAddr, ticket: &str, status: u16) {
    let target = format!("/recordings/live/rec/index.m3u8?admin_ticket={ticket}");
    until(&format!("the ticket gets {status}"), SOON, || {
        http::get(edge, &target).is_ok_and(|it| it.0 == status)
    });
}

#[test]
fn a_ticket_survives_a_restart_but_not_a_new_admin_token() {
    let mut server = Server::with_config("access.open = true");
    numbered::record(server.rtmp, "rec", "record", 1);
    let ticket = issue(&server.api);
    until_status(server.rtmp, &ticket, 200);

    server.restart();
    until_status(server.rtmp, &ticket, 200);

    std::fs::remove_file(server.plan.path("selvage-data/admin.token")).unwrap();
    server.restart();
    until_status(server.rtmp, &issue(&server.api), 200);
    until_status(server.rtmp, &ticket, 403);
}
