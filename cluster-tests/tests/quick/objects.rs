//! Shared objects, `MultiConnection` and scripts.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::judge;
use selvage_cluster_tests::judge::{Answer, Recorder};
use selvage_cluster_tests::lab::caller::Caller;
use selvage_cluster_tests::lab::objects::{Member, remove, set, until_level};
use selvage_cluster_tests::lab::{Cluster, Process, SOON, Viewer, ports, until, until_some};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn four_concurrent_writers_at_two_edges_see_one_history() {
    let cluster = Cluster::start(3, 2);
    let recorder = Recorder::new("four clients", 0);
    let mut writers = Vec::new();
    for client in 0..4_u32 {
        let edge = cluster.edges[client as usize % 2].addr;
        let member = Member::join(edge, "board", client, &recorder)
            .await
            .unwrap();
        writers.push(tokio::spawn(async move {
            let mut refused = 0;
            for round in 0..60 {
                let value = format!("{client}.{round}");
                let own = format!("own{client}");
                let ops = match round % 4 {
                    0 => vec![set("all", &value)],
                    1 => vec![set(&own, &value), set("all", &value)],
                    2 => vec![remove("all"), set(&own, &value)],
                    _ => vec![set(&own, &value)],
                };
                let wanted = ops.len();
                let answer = member.write(ops).await;
                let Answer::Written { refused: no, .. } = answer else {
                    panic!("{value} of client {client} became {answer:?}");
                };
                refused += no.len();
                assert!(
                    no.is_empty() || round % 4 != 3,
                    "nobody else writes {own}, and {value} was refused: {no:?}"
                );
                assert!(no.len() < wanted || wanted == 1, "{own} was refused too");
            }
            (member, refused)
        }));
    }
    let mut members = Vec::new();
    let mut refused = 0;
    for writer in writers {
        let (member, count) = writer.await.expect("no fault");
        refused += count;
        members.push(member);
    }
    let all: Vec<&Member> = members.iter().collect();
    until_level(&all).await;
    let slots = members[0].look(|seen| seen.slots.clone());
    for member in &members {
        assert_eq!(member.look(|seen| seen.slots.clone()), slots);
    }
    println!("240 writes, {refused} steps of them refused");
    judge::demand(&recorder.history());
}

#[test]
fn a_publish_reaches_two_clusters_and_outlives_an_edge() {
    let (mut cluster, other) = (Cluster::start(1, 3), Cluster::start(1, 1));
    let viewers =
        [cluster.edges[2].addr, other.edges[0].addr].map(|edge| Viewer::play(edge, "live", "a"));
    let (file, closed) = (
        Fixture::H264.path().display().to_string(),
        format!("rtmp://{}/live/a", ports::free(1)[0]),
    );
    let urls = [
        cluster.url(0, "live", "a"),
        cluster.url(1, "live", "a"),
        other.url(0, "live", "a"),
    ];
    let publish =
        |words: &[&str]| Process::selvage("publish", [&["publish", &file], words].concat());
    let mut publisher = publish(&["--loop", &closed, &urls[0], &urls[1], &urls[2]]);
    let standby = until_some("an edge is on standby", SOON, || {
        let mut edges = cluster.edges.iter();
        edges.position(|edge| edge.process.stderr().contains("standing by"))
    });
    until("both clusters have the stream", SOON, || {
        viewers.iter().all(|it| it.count() > 10)
    });
    cluster.edges[1 - standby].process.kill();
    for viewer in &viewers {
        let before = viewer.count();
        until("the stream continues", SOON, || {
            viewer.count() > before + 30
        });
    }
    assert!(
        publisher.stderr().contains(&closed),
        "{}",
        publisher.stderr()
    );
    publisher.terminate();
    publisher.wait(SOON).well("publish");

    let all = publish(&["--all", &other.url(0, "live", "b"), &closed]).wait(SOON);
    assert_eq!(all.status.code(), Some(3), "{all:?}");
}

#[test]
fn a_script_answers_a_client_and_calls_the_clients_of_all_edges() {
    let cluster = Cluster::plan(1, 2)
        .origin_keys("apps.event_time = '60s'")
        .start();
    let script = "application.onConnect = function (client, name) { client.name = name; return true; };
        Client.prototype.say = function (text) { application.broadcastMsg('said', this.name, text); return text.length; };";
    std::fs::write(cluster.folder.path().join("apps/chat/main.asc"), script).unwrap();
    let [amy, bob] = [(0, "amy"), (1, "bob")].map(|(edge, name)| {
        let caller = Caller::connect(&format!("rtmp://{}/chat", cluster.public(edge)), name);
        caller.call("say", ["hi".into()]);
        until("the script answers", SOON, || caller.has("say = 2"));
        caller
    });
    bob.call("say", ["hello".into()]);
    until("the other edge's client is called", SOON, || {
        amy.has(r#"said "bob" "hello""#)
    });
}
