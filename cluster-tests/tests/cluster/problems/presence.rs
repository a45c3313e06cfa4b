//! What the status says while nodes stop and return.

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::{Cluster, SOON, until, until_ok, until_some};
use serde_json::json;

/// Three origins and an edge without problems, and the number of an origin that does not lead.
fn healthy() -> (Cluster, usize) {
    let site = Cluster::plan(3, 1).start_with("require_tls = true\n");
    for origin in site.origins.iter().map(Node::api) {
        origin.until("/problems", |it| it["status"] == "ok");
    }
    let follower = (site.leader() + 1) % 3;
    (site, follower)
}

fn stop(site: &mut Cluster, origin: usize) {
    let process = &mut site.origins[origin].process;
    process.terminate();
    until_some("the origin has ended", SOON, || process.ended());
}

fn verdict(site: &Cluster) -> String {
    let said = site.cli("doctor").well("doctor").stdout;
    said.lines().next().unwrap().to_owned()
}

#[test]
fn doctor_names_a_stopped_origin_from_its_end_until_its_return() {
    let (mut site, away) = healthy();
    stop(&mut site, away);
    let stopped = format!("OK: no warnings; stopped: origin-{away}");
    assert_eq!(verdict(&site), stopped);
    site.origins[away].start_again();
    until("the origin is back", SOON, || {
        verdict(&site) == "OK: all is well"
    });
}

#[test]
fn an_origin_that_returns_never_makes_the_status_unknown() {
    let (mut site, away) = healthy();
    stop(&mut site, away);
    site.origins[away].start_again();
    let own = site.origin_api(away);
    std::thread::scope(|scope| {
        let first = scope.spawn(|| own.until("/problems", |_| true));
        until("the origin answers", SOON, || {
            let seen = site.api(0).must("GET /problems");
            assert_eq!(seen["status"], "ok", "{seen}");
            first.is_finished()
        });
        let first = first.join().unwrap();
        assert_eq!(first["status"], "ok", "{first}");
    });
}

#[test]
fn the_status_of_an_edge_lists_an_origin_without_a_link() {
    let (mut site, away) = healthy();
    site.origins[away].process.kill();
    let link = |it| if it == away { "down" } else { "up" };
    let expected =
        json!([0, 1, 2].map(|it| json!({"name": format!("origin-{it}"), "link": link(it)})));
    until_ok(SOON, || {
        let status = site.api(0).must("GET /node");
        (status["origins"] == expected)
            .then_some(())
            .ok_or(status.to_string())
    });
}
