//! Nodes of this release and of the previous one report to each other, and answer each other's questions.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::api::{TOKEN, len};
use selvage_cluster_tests::lab::camera::{Camera, State};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::release::Release;
use selvage_cluster_tests::lab::{Api, SOON, Viewer, http, ports, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::apps::fms_admin::USERS;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// `edge-0` is of this release, and `edge-1` of the previous one. Each has a publisher, and a viewer of `live/a`.
struct Mixed {
    /// Each origin with its admin API and its port for the administration API of FMS.
    origins: Vec<(Node, Api, SocketAddr)>,
    edges: [Node; 2],
    cameras: [Camera; 2],
    _viewers: [Viewer; 2],
    _folder: TempDir,
}

impl Mixed {
    fn start(origins: &[Launch]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let (token, users, any) = (write("token", TOKEN), write("users", USERS), ports::any());
        let origin = format!(
            "admin = {{ listen = '{any}', token_file = '{token}' }}\nfms_admin = {{ listen = '{any}', users_file = '{users}' }}"
        );
        let origin = write("origin.toml", &origin);
        let edge = write("edge.toml", "problems.stall = '4s'");
        let addrs = ports::free(origins.len());
        let origins = origins.iter().enumerate().map(|(number, launch)| {
            let node = Node::founding_as(launch, number, &addrs, &["--config", &origin]);
            let [addr, fms] = ["admin", "fms_admin"].map(|it| node.listener(it));
            let token = TOKEN.to_owned();
            (node, Api { addr, token }, fms)
        });
        let origins: Vec<_> = origins.collect();
        let addrs: Vec<_> = origins.iter().map(|it| it.0.addr).collect();
        let edges = [(0, Launch::default()), (1, Launch::earlier())].map(|(number, launch)| {
            Node::lasting_edge_as(&launch, number, &addrs, &["--config", &edge])
        });
        until("all nodes are ready", SOON, || {
            origins
                .iter()
                .map(|it| &it.0)
                .chain(&edges)
                .all(Node::is_ready)
        });
        Self {
            cameras: [(0, "a"), (1, "b")].map(|(at, name)| Camera::start(edges[at].addr, name)),
            _viewers: edges
                .each_ref()
                .map(|it| Viewer::play(it.addr, "live", "a")),
            origins,
            edges,
            _folder: folder,
        }
    }

    fn apis(&self) -> impl Iterator<Item = &Api> {
        self.origins.iter().map(|it| &it.1)
    }

    fn shows_nodes_and_streams(&self, versions: &[&str]) {
        let edges = json!([VERSION, Release::previous().version]);
        for api in self.apis() {
            api.until("/nodes", |it| {
                each(&it["origins"], "version") == json!(versions)
                    && each(&it["edges"], "version") == edges
            });
            api.until("/problems", |it| len(&it["unreported"]) == 0);
            api.until("/streams/live/a", |it| {
                it["publisher"]["edge"] == "edge-0"
                    && it["viewers_by_edge"] == json!({"edge-0": 1, "edge-1": 1})
            });
            api.until("/streams/live/b", |it| it["publisher"]["edge"] == "edge-1");
            api.until("/clients", |it| len(&it["clients"]) == 4);
            api.until("/node", |it| {
                each(&it["edges"], "published") == json!([1, 1])
            });
        }
    }

    fn answers_fms_tools(&self) {
        let servers = format!("<num_cores>{}</num_cores>", self.origins.len() + 2);
        for (.., port) in &self.origins {
            let ask = |call: &str| {
                let (_, answer) =
                    http::get(*port, &format!("/admin/{call}&auser=ann&apswd=s3cret")).unwrap();
                assert!(!answer.contains("<description>"), "{answer}");
                answer
            };
            let statistics = ask("getServerStats?");
            assert!(statistics.contains(&servers), "{statistics}");
            assert!(
                statistics.contains("<connected>4</connected>"),
                "{statistics}"
            );
            let streams = ask("getLiveStreams?appInst=live");
            assert!(
                streams.contains(">a<") && streams.contains(">b<"),
                "{streams}"
            );
        }
    }

    fn passes_on_problems_and_events(&self) {
        self.cameras.iter().for_each(|it| it.set(State::Silent));
        for api in self.apis() {
            api.until("/problems", |it| {
                let nodes = each(&it["problems"], "node").to_string();
                nodes.contains("edge-0") && nodes.contains("edge-1")
            });
            api.until("/event-log?after=0", |it| {
                let kinds = each(&it["events"], "type").to_string();
                kinds.matches("stream.began").count() == 2
                    && kinds.matches("origin.started").count() == self.origins.len()
            });
        }
    }

    /// A kick and a ban succeed only if the edges confirm them.
    fn closes_clients(&self) {
        for (api, edge) in self
            .apis()
            .flat_map(|api| self.edges.iter().map(move |it| (api, it)))
        {
            let viewer = Viewer::play(edge.addr, "live", "b");
            let listed = api.until("/clients?stream=live/b", |it| len(&it["clients"]) == 2);
            let mut clients = listed["clients"].as_array().unwrap().iter();
            let id = &clients.find(|it| it["role"] == "viewer").unwrap()["id"];
            api.must(&format!("POST /kicks {}", json!({ "client": id })));
            until("the viewer is closed", SOON, || viewer.ended().is_some());
            api.must(r#"POST /kicks {"address":"192.0.2.7","seconds":60}"#);
        }
    }

    fn check(&self, versions: &[&str]) {
        self.shows_nodes_and_streams(versions);
        self.answers_fms_tools();
        self.closes_clients();
        self.passes_on_problems_and_events();
    }
}

/// One field of each item of a list.
fn each(list: &Value, field: &str) -> Value {
    let items = list.as_array().into_iter().flatten();
    items.map(|it| it[field].clone()).collect()
}

#[test]
fn origins_of_both_releases_know_what_runs_at_every_node() {
    let mixed = Mixed::start(&[Launch::default(), Launch::earlier()]);
    mixed.check(&[VERSION, Release::previous().version]);
}

#[test]
fn edges_of_both_releases_work_with_an_origin_before_and_after_its_update() {
    let mut mixed = Mixed::start(&[Launch::earlier()]);
    mixed.shows_nodes_and_streams(&[Release::previous().version]);
    let (origin, api, _) = &mut mixed.origins[0];
    origin.process.kill();
    origin.start_again_as(&Launch::default());
    api.addr = origin.listener("admin");
    mixed.shows_nodes_and_streams(&[VERSION]);
}
