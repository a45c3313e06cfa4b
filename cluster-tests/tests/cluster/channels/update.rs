//! Channels while a cluster is updated from the previous release.

use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use selvage_cluster_tests::lab::api::TOKEN;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::instances::{self, APP};
use selvage_cluster_tests::lab::origins::command;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::repeating::Repeating;
use selvage_cluster_tests::lab::{
    Api, Live, Pace, Process, SOON, Settings, Viewer, numbered, ports, until, until_ok,
};
use serde_json::{Value, json};

use super::{png_of, query_of, upload, view};

const PROTECTED: [&str; 5] = [
    "/live/main.flv",
    "/live/main/index.m3u8",
    "/recordings/live/main.flv",
    "/selvage/channel/live/main",
    "/selvage/poster/live/main",
];

struct Update {
    origins: [Node; 3],
    edges: [Node; 2],
    apis: [Api; 2],
    /// The query of a valid link.
    link: String,
    /// How many changes [`Self::change`] has made.
    changes: usize,
}

/// Asks for one protected path again and again. Each result is the status of a response.
fn stranger(edge: SocketAddr, path: &'static str) -> Repeating<u16> {
    Repeating::every(Duration::from_millis(40), move || {
        // Only the head is read, because a live stream would not end.
        let head = Request::new("GET", path).begin(TcpStream::connect(edge).ok()?, "1.0");
        head.ok().map(|(response, _)| response.status)
    })
}

impl Update {
    fn replace(node: &mut Node) {
        node.process.kill();
        node.start_again_as(&Launch::default());
        until_ok(SOON, || node.readiness());
    }

    /// A request that the cluster may refuse while its nodes find each other again.
    #[track_caller]
    fn when_ready(&self, edge: usize, request: &str) -> Value {
        until_ok(SOON, || match self.apis[edge].ask(request) {
            (200, value) => Ok(value),
            (503, value) => Err(format!("{request}: {value}")),
            other => panic!("{request}: {other:?}"),
        })
    }

    /// Changes every kind of setting through each edge, and checks the result at both.
    #[track_caller]
    fn change(&mut self) {
        for edge in 0..2 {
            self.changes += 1;
            let (number, title) = (self.changes, format!("Act {}", self.changes));
            let old_links = self.when_ready(edge, "GET /channels/main")["links"].take();
            self.when_ready(
                edge,
                &format!("POST /channels/main {}", json!({"title": title})),
            );
            let link = query_of(&self.when_ready(edge, "POST /channels/main/links {}"));
            for old in old_links.as_array().unwrap() {
                let revoke = format!(
                    "DELETE /channels/main/links/{}",
                    old["id"].as_str().unwrap()
                );
                self.apis[edge].must(&revoke);
            }
            let revoked = std::mem::replace(&mut self.link, link);
            self.apis[edge].must(&format!(r#"POST /keys {{"name":"key-{number}"}}"#));
            self.apis[edge].must(&format!(
                r#"POST /kicks {{"address":"192.0.2.{number}","seconds":600}}"#
            ));
            let rule = json!({"kind": "fallback", "name": format!("rule-{number}"), "streams": format!("live/other-{number}"), "stream": "live/none"});
            self.apis[edge].must(&format!("POST /jobs {rule}"));
            for node in &self.edges {
                let card = |query| view(node.addr, &format!("/selvage/channel/live/main?{query}"));
                assert_eq!(card(&revoked).status, 403, "{}", node.id);
                until("the edge shows the new title", SOON, || {
                    card(&self.link).text().contains(&title)
                });
                let guest = Viewer::play(node.addr, "live", &format!("main?{}", self.link));
                until("the link opens the stream", SOON, || guest.count() > 0);
            }
        }
    }
}

#[test]
fn a_private_channel_stays_closed_and_can_be_changed_at_each_step_of_an_update() {
    let (earlier, addrs, folder) = (
        Launch::earlier(),
        ports::free(3),
        tempfile::tempdir().unwrap(),
    );
    let token = folder.path().join("token");
    std::fs::write(&token, TOKEN).unwrap();
    let apis = [0, 1].map(|_| Api::new(ports::free(1)[0], TOKEN));
    let configs = apis.each_ref().map(|api| {
        Settings::new(&format!(
            "[admin]\nlisten = '{}'\ntoken_file = {token:?}\n",
            api.addr
        ))
    });
    let mut update = Update {
        origins: [0, 1, 2].map(|it| Node::founding_as(&earlier, it, &addrs, &[])),
        edges: [0, 1].map(|it| Node::lasting_edge_as(&earlier, it, &addrs, &configs[it].args())),
        apis,
        link: String::new(),
        changes: 0,
    };
    for node in update.origins.iter().chain(&update.edges) {
        until_ok(SOON, || node.readiness());
    }
    let api = update.apis[1].clone();
    let created = api.must(r#"POST /channels {"name":"main","private":true,"record":true}"#);
    let (key, poster) = (created["key"].as_str().unwrap(), png_of(100_000));
    upload(&api, &poster).into_success().unwrap();
    api.must(r#"POST /channels/main/fallback {"stream":"live/none"}"#);
    let deploy = |version: usize| {
        let app = instances::write_app(folder.path());
        let mut deploy = Launch::default().command();
        deploy.args(["app", "deploy", "--admin", &api.addr.to_string()]);
        deploy.arg(app).env("SELVAGE_ADMIN__TOKEN_FILE", &token);
        Process::spawn("deploy", &deploy).wait(SOON).well("deploy");
        api.until("/apps", |it| {
            it["applications"][0]["name"] == APP
                && it["applications"][0]["version"].as_str() == Some(&version.to_string())
        });
    };
    deploy(1);
    let edges = update.edges.each_ref().map(|it| it.addr);
    numbered::record(edges[1], key, "append", 1);
    let live = Live::publish(edges[1], "live", key, Pace::real());
    let strangers = edges.map(|edge| PROTECTED.map(|path| stranger(edge, path)));

    Update::replace(&mut update.edges[0]);
    update.change();
    update.origins[..2].iter_mut().for_each(Update::replace);
    // A leader of each release commits changes.
    for leader in ["origin-2", "origin-0"] {
        until_ok(SOON, || {
            let said = command(addrs[0], &["transfer", leader]);
            said.status.success().then_some(()).ok_or(said.stderr)
        });
        update.change();
    }
    deploy(2);
    Update::replace(&mut update.origins[2]);
    update.change();
    drop(live);
    Update::replace(&mut update.edges[1]);
    let _live = Live::publish(edges[0], "live", key, Pace::real());
    update.change();

    for (edge, strangers) in edges.iter().zip(&strangers) {
        for (path, stranger) in PROTECTED.iter().zip(strangers) {
            let mut statuses = stranger.look(<[_]>::to_vec);
            statuses.sort();
            statuses.dedup();
            statuses.retain(|it| *it != 503);
            assert_eq!(statuses, [403], "{edge}{path}");
        }
        let served = view(*edge, &format!("/selvage/poster/live/main?{}", update.link));
        assert!(served.body == poster, "{}", served.status);
    }
    let channel = api.must("GET /channels/main");
    let kept = [
        &channel["key_name"],
        &channel["record"],
        &channel["fallback"]["name"],
    ];
    assert_eq!(json!(kept), json!(["channel-main", true, "main.fallback"]));
    for (list, field, others) in [
        ("keys", "keys", 1),
        ("bans", "bans", 0),
        ("jobs", "rules", 1),
    ] {
        let listed = api.must(&format!("GET /{list}"));
        assert_eq!(
            listed[field].as_array().unwrap().len(),
            update.changes + others,
            "{listed}"
        );
    }
    api.must(&format!("POST /apps/{APP}/rollback"));
    api.until("/apps", |it| it["applications"][0]["version"] == "1");
    deploy(3);
}
