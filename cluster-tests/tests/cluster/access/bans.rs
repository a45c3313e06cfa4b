//! Kicks and bans of HLS viewers, and `access.refuse`.

use selvage_cluster_tests::lab::api::TOKEN;
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::raw::{Raw, dial_from_elsewhere, until_closed};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, until};
use serde_json::Value;

use super::media_cluster::{Edge, MediaCluster, secret};

const PLAYLIST: &str = "/live/a/live.m3u8";

fn status(edge: &Edge, query: &str) -> u16 {
    http::get(edge.node.addr, &format!("{PLAYLIST}?{query}"))
        .unwrap()
        .0
}

/// The ID of the HLS viewer with this issued key.
fn client_with(setup: &MediaCluster, key: &str) -> String {
    let all: Value = serde_json::from_str(&setup.tell("clients --json")).unwrap();
    let mut clients = all["clients"].as_array().unwrap().iter();
    let found = clients.find(|it| it["key"] == key && it["protocol"] == "hls");
    found.unwrap_or_else(|| panic!("{all}"))["id"]
        .as_str()
        .unwrap()
        .to_owned()
}

#[test]
fn a_kicked_hls_viewer_stays_out_for_a_while_and_a_ban_ends_its_neighbours() {
    let setup = MediaCluster::start("");
    let edge = setup.edge(1, "[[access.allow]]\nmay = ['play']\nkey = 'other'");
    let [amy, bob] = ["amy", "bob"].map(|name| {
        setup.issue(&edge, name);
        let query = format!("key={}", secret(name));
        until("it plays", PLAYER, || status(&edge, &query) == 200);
        query
    });
    setup.tell(&format!("kick --client {}", client_with(&setup, "amy")));
    for (path, header) in [
        (format!("{PLAYLIST}?{amy}"), "X-A: b"),
        (format!("{PLAYLIST}?{amy}&x"), "X-A: b"),
        (format!("{PLAYLIST}?{amy}&key=more"), "X-A: b"),
        (
            format!("{PLAYLIST}?{amy}"),
            "Referer: https://other.example/",
        ),
        (format!("{PLAYLIST}?{amy}"), "Authorization: Bearer more"),
        (format!("{PLAYLIST}?{amy}"), "Via: 1.1 proxy"),
        (format!("/live/mp4:a/live.m3u8?{amy}"), "X-A: b"),
        (format!("/live/a.flv?{amy}"), "X-A: b"),
    ] {
        let socket = selvage_cluster_tests::lab::raw::dial(edge.node.addr).unwrap();
        let request = Request::new("GET", &path).headers(&[header]);
        assert_eq!(
            request.begin(socket, "1.1").unwrap().0.status,
            403,
            "{path} {header}"
        );
    }
    assert_eq!(status(&edge, &bob), 200, "a neighbour goes on");
    until("the kick is over", PLAYER, || {
        assert_eq!(status(&edge, &bob), 200);
        status(&edge, &amy) == 200
    });

    let mut at_other_edge = Raw::connect(setup.cluster.edges[0].addr, "live").unwrap();
    setup.tell(&format!(
        "kick --client {} --for 1h",
        client_with(&setup, "amy")
    ));
    until("the ban ends the neighbour", SOON, || {
        status(&edge, &bob) == 403
    });
    until_closed(at_other_edge.socket(), SOON);
}

#[test]
fn a_refused_network_reaches_no_route() {
    let site = Cluster::plan(1, 1).start_with("[access]\nrefuse = ['127.0.0.1']");
    let token = [format!("Authorization: Bearer {TOKEN}")];
    for (method, path) in [
        ("GET", "/selvage/admin/"),
        ("GET", "/selvage/admin/api/v1/keys"),
        ("GET", "/selvage/player.js"),
        ("GET", "/selvage/page"),
        ("GET", "/recordings/live/a.flv?ticket=a"),
        ("GET", "/live/a/index.m3u8"),
        ("OPTIONS", "/live/a.flv"),
        ("POST", "/open/1"),
        ("POST", "/idle/a/1"),
    ] {
        let response = Request::new(method, path)
            .headers(&token)
            .send(site.public(0))
            .unwrap();
        let is_refused = response.status == 403 && response.text().contains("this address");
        assert!(is_refused, "{path}: {}", response.into_error());
    }
    let request = Request::new("GET", "/selvage/admin/api/v1/keys").headers(&token);
    let elsewhere = dial_from_elsewhere(site.public(0)).unwrap();
    assert_eq!(request.begin(elsewhere, "1.1").unwrap().0.status, 200);
}
