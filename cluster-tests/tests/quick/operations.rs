//! The admin API, commands, problems and metrics.

use std::collections::BTreeSet;

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::camera::{Camera, State};
use selvage_cluster_tests::lab::numbered::watched;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{
    Cluster, Live, Pace, SOON, Server, Viewer, http, until, until_costly, until_ok,
};

#[test]
fn one_client_is_kicked_and_banned_until_the_ban_is_lifted() {
    let site = Cluster::plan(1, 2).start();
    // The ban ends all sessions of the client's address.
    let elsewhere = selvage_cluster_tests::lab::bridge::from_elsewhere(site.public(0));
    let (api, live) = (
        &site.api(0),
        Live::publish(elsewhere, "live", "a", Pace::real()),
    );
    let [stays, goes] = [elsewhere, site.public(1)].map(|edge| Viewer::play(edge, "live", "a"));
    // A viewer is listed before its first frame, and its line in the log must count bytes.
    until("the viewer gets media", SOON, || goes.count() > 0);
    let all = api.until("/clients", |it| len(&it["clients"]) == 3);
    let (id, address) = (
        all["clients"][2]["id"].as_str().unwrap(),
        all["clients"][2]["address"].as_str().unwrap(),
    );
    site.command(api, &format!("kick --client {id} --for 1h"));
    api.until("/clients", |it| len(&it["clients"]) == 2);
    until("the viewer is told", SOON, || {
        goes.ended().is_some() || goes.was_told("NetStream.Play.Failed")
    });
    let is_refused = |edge| Raw::connect(site.public(edge), "live").is_err();
    until("all edges refuse the address", SOON, || {
        is_refused(0) && is_refused(1)
    });
    live.go_on(5);
    stays.until_got(&live.newest());
    assert_eq!(
        api.ask(&format!(r#"POST /kicks {{"client":"{id}"}}"#)).0,
        404
    );
    assert_eq!(api.must("GET /bans")["bans"][0]["name"], address);

    api.must(&format!("DELETE /bans/{address}"));
    until("all edges admit it", SOON, || {
        !is_refused(0) && !is_refused(1)
    });
    assert_eq!(len(&api.must("GET /bans")["bans"]), 0);
    until("the log has the end of the play", SOON, || {
        site.edges[1].process.stderr().contains("play ends")
    });
    let log = site.edges[1].process.stderr();
    let ended = log.lines().find(|line| line.contains("play ends")).unwrap();
    assert!(
        ended.contains(address) && ended.contains("seconds=") && !ended.contains("bytes=0"),
        "{ended}"
    );
}

#[test]
fn nodes_and_doctor_name_a_draining_edge_until_it_has_ended() {
    // Without `require_tls`, each edge gets the warning `admin_without_tls` soon after its start.
    let mut site = Cluster::plan(1, 2)
        .with("require_tls = true")
        .edge_keys("drain_grace = '1h'")
        .start();
    let camera = Camera::start(site.public(1), "a");
    site.origin_api(0)
        .until("/problems", |it| len(&it["unreported"]) == 0);
    site.edges[1].process.terminate();
    let verdict = |site: &Cluster| site.cli("doctor").stdout.lines().next().unwrap().to_owned();
    until("doctor names the edge", SOON, || {
        verdict(&site) == "OK: no warnings; draining: edge-1"
    });
    until_ok(SOON, || {
        let table = site.cli("nodes").well("nodes").stdout;
        let edges = table.lines().filter(|it| it.starts_with("edge-"));
        let states = edges.filter_map(|it| it.split_whitespace().nth(2));
        states.eq(["up", "draining"]).then_some(()).ok_or(table)
    });
    drop(camera);
    let edge = &mut site.edges[1].process;
    until("the edge has ended", SOON, || edge.ended().is_some());
    assert!(!verdict(&site).contains("draining"));
}

#[test]
fn doctor_names_a_silent_encoder_until_it_sends_again() {
    let server =
        Server::with_config("access.open = true\npublish.timeout = '1h'\nproblems.stall = '2s'");
    let camera = Camera::start(server.rtmp, "a");
    // A stream that pauses within its first ten frames looks like a slide, which may stay for longer.
    let viewer = Viewer::play(server.rtmp, "live", "a");
    until("the stream has a frame rate", SOON, || {
        watched(&viewer).len() > 12
    });
    let is_named = || server.cli("doctor --json").stdout.contains("no_media");
    camera.set(State::Silent);
    until_costly("doctor names the problem", SOON, || {
        is_named().then_some(())
    });
    camera.set(State::Healthy);
    until_costly("the problem has ended", SOON, || {
        (!is_named()).then_some(())
    });
}

/// The reference lists what nodes register at their start. This finds a metric that is registered later, or is never set.
#[test]
fn nodes_export_exactly_the_metrics_of_the_reference() {
    let cluster = Cluster::with_config(1, "metrics.streams = 1", 1, "metrics.streams = 1");
    let live = Live::publish(cluster.edges[0].addr, "live", "a", Pace::real());
    let viewer = Viewer::play(cluster.edges[0].addr, "live", "a");
    live.go_on(10);
    // The viewer must join first, or it may start after the message that the test waits for.
    until("the viewer has joined", SOON, || viewer.count() > 0);
    viewer.until_got(&live.sent().pop().unwrap());

    let mut exported = BTreeSet::new();
    for node in [&cluster.edges[0], &cluster.origins[0]] {
        let (_, page) = http::get(node.http, "/metrics").unwrap();
        let types = page.lines().filter_map(|line| line.strip_prefix("# TYPE "));
        let names = types.filter_map(|line| line.split(' ').next());
        exported.extend(names.map(str::to_owned));
    }
    let page = include_str!("../../../docs/reference/metrics.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
    let documented = rows.filter_map(|row| row.split('`').next());
    // No job has failed, so this metric has no series.
    let documented = documented.filter(|name| *name != "selvage_job_failures_total");
    assert_eq!(
        documented.map(str::to_owned).collect::<BTreeSet<_>>(),
        exported
    );
}
