//! `selvage call`, and `selvage publish` to several servers.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::{
    Cluster, Finished, Process, SOON, Viewer, ports, until, until_some,
};

use super::Stage;

fn closed(path: &str) -> String {
    format!("rtmp://{}/{path}", ports::free(1)[0])
}

#[test]
fn a_call_is_carried_out_once_or_at_each_server() {
    let stage = Stage::start(&["a", "b"]);
    let call = |words: &[&str]| -> Finished {
        Process::selvage("call", [&["call"], words].concat()).wait(SOON)
    };
    let (one, other, closed) = (stage.url(0, "a"), stage.url(1, "a"), closed("app/a"));
    assert_eq!(
        call(&[&closed, &one, &other, "add", "-5"])
            .well("call")
            .stdout,
        "-5\n"
    );
    let who = call(&["--connect-arg", "\"amy\"", &one, "who", "1", "{}"]);
    assert_eq!(who.well("call").stdout, "\"amy/2\"\n");

    let elsewhere = stage.url(1, "b");
    let each = call(&["--each", &one, &elsewhere, "add", "2"])
        .well("call")
        .stdout;
    let lines: Vec<serde_json::Value> = each.lines().map(|it| it.parse().unwrap()).collect();
    let line = |url, result| serde_json::json!({ "url": url, "result": result });
    assert_eq!(lines, [line(&one, -3), line(&elsewhere, 2)]);

    let failures: [(&[&str], _, _); 4] = [
        (&[&one, "lacking"], 4, "lacking"),
        (
            &["--connect-arg", "\"mallory\"", &one, "who"],
            3,
            "not on the list",
        ),
        (
            &["--all", &one, &closed, "add"],
            3,
            closed.split('/').nth(2).unwrap(),
        ),
        (&[&one, "add", "five"], 2, "not JSON"),
    ];
    std::thread::scope(|scope| {
        for (words, code, why) in failures {
            scope.spawn(move || {
                let done = call(words);
                assert!(
                    done.status.code() == Some(code) && done.stderr.contains(why),
                    "{done:?}"
                );
            });
        }
    });
}

#[test]
fn a_publish_reaches_two_clusters_and_outlives_an_edge() {
    let (mut cluster, other) = (Cluster::start(1, 3), Cluster::start(1, 1));
    let viewers =
        [cluster.edges[2].addr, other.edges[0].addr].map(|edge| Viewer::play(edge, "live", "a"));
    let (file, closed) = (Fixture::H264.path().display().to_string(), closed("live/a"));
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
