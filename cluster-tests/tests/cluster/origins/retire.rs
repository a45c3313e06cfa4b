//! `selvage cluster retire` and `check`, which the chart runs in rollbacks and in `helm test`.

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::numbered::{
    SHORT, frames_below, frames_of, has_two_copies, record,
};
use selvage_cluster_tests::lab::origins::command;
use selvage_cluster_tests::lab::{Cluster, Finished, SOON, http, ports, until, until_ok};

#[track_caller]
fn check(origins: &[Node], timeout: &str) -> Finished {
    let others: Vec<_> = origins[1..].iter().map(|it| it.addr.to_string()).collect();
    let mut words = vec!["check", "--timeout", timeout];
    words.extend(others.iter().map(String::as_str));
    command(origins[0].addr, &words)
}

#[test]
fn retired_origins_leave_their_recordings_to_the_others() {
    let cluster = Cluster::start(5, 1);
    let folders: Vec<_> = cluster.origins.iter().map(Node::data).collect();
    record(cluster.edges[0].addr, "a", "record", 1);
    let frames = frames_of(1, SHORT);
    until_ok(SOON, || has_two_copies(&folders, &frames));
    let holds = |origin: &Node| frames_below(&origin.data()).contains(&frames[0]);
    let (leaving, staying): (Vec<_>, Vec<_>) = cluster.origins.into_iter().partition(holds);

    // The first address does not answer, and the first name was never a member.
    let fallback = staying[0].addr.to_string();
    let mut words = vec!["retire", "--fallback", &fallback, "origin-6"];
    words.extend(leaving.iter().map(|origin| origin.id.as_str()));
    let retired = command(ports::free(1)[0], &words).well("retire");
    assert!(retired.stdout.ends_with("members=3\n"), "{retired:?}");
    drop(leaving);
    check(&staying, "30s").well("check");
    let folders: Vec<_> = staying.iter().map(Node::data).collect();
    until_ok(SOON, || has_two_copies(&folders, &frames));
}

#[test]
fn voters_without_a_process_are_reported_and_retired() {
    let mut cluster = Cluster::start(5, 1);
    check(&cluster.origins, "30s").well("check");
    cluster.origins.truncate(3);
    let origins = &cluster.origins;
    until("the leader counts two silent voters", SOON, || {
        let silent = |it: &Node| http::metric(it.http, "selvage_raft_voters_silent");
        origins.iter().any(|origin| silent(origin) == Some(2))
    });
    let checked = check(origins, "3s");
    assert!(!checked.status.success(), "{checked:?}");

    command(origins[0].addr, &["retire", "origin-3", "origin-4"]).well("retire");
    check(origins, "30s").well("check");
}

#[test]
fn without_an_answer_only_origins_that_do_not_exist_can_be_retired() {
    let retire = |more: &[&str]| {
        command(
            ports::free(1)[0],
            &[&["retire", "--timeout", "1s"], more].concat(),
        )
    };
    assert_eq!(retire(&["origin-3"]).status.code(), Some(3));
    // Together these are an address, which needs no DNS.
    assert_eq!(retire(&["--domain", "0.0.1", "127"]).status.code(), Some(3));
}
