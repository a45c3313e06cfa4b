//! A cluster with admin ports and tokens, and a client of the admin API.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::browser::Libraries;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::{Cluster, SOON, ports, until_ok};
use serde_json::Value;
use tempfile::TempDir;

pub(crate) const TOKEN: &str = "s3cret-of-the-operator";
pub(crate) const READ_TOKEN: &str = "s3cret-of-the-reader";

/// The admin API of one node.
#[derive(Clone, Debug)]
pub(crate) struct Api {
    pub addr: SocketAddr,
    pub token: String,
}

pub(crate) struct Site {
    pub cluster: Cluster,
    pub origins: Vec<Api>,
    pub edges: Vec<Api>,
    pub folder: TempDir,
}

/// What a [`Site`] consists of.
#[derive(Default)]
pub(crate) struct Plan {
    pub origins: usize,
    pub edges: usize,
    /// Lines with dotted keys for the configuration of the origins.
    pub origin_keys: String,
    /// The same for the edges.
    pub edge_keys: String,
    /// Appended to the configuration of the edges, whose last table is `admin`.
    pub tables: String,
}

impl Api {
    /// `request` has a method, a target and perhaps a body, separated by spaces.
    #[track_caller]
    pub(crate) fn ask(&self, request: &str) -> (u16, Value) {
        let mut words = request.splitn(3, ' ');
        let mut word = || words.next().unwrap_or_default();
        let request = Request::new(word(), &format!("/api/v1{}", word())).body(word().as_bytes());
        let request = request.headers(&[format!("Authorization: Bearer {}", self.token)]);
        let response = request.send(self.addr).unwrap();
        let value = serde_json::from_str(&response.text());
        (
            response.status,
            value.unwrap_or_else(|_| panic!("no JSON: {}", response.text())),
        )
    }

    #[track_caller]
    pub(crate) fn must(&self, request: &str) -> Value {
        let (status, value) = self.ask(request);
        assert_eq!(status, 200, "{request}: {value}");
        value
    }

    /// The first response to `GET target` that is as wanted.
    #[track_caller]
    pub(crate) fn until(&self, target: &str, is_wanted: impl Fn(&Value) -> bool) -> Value {
        until_ok(SOON, || match self.ask(&format!("GET {target}")) {
            (200, value) if is_wanted(&value) => Ok(value),
            (_, value) => Err(format!("{target} is {value}")),
        })
    }

    /// Waits until a stream has `count` broadcasts with a recording. Returns them, the oldest first.
    #[track_caller]
    pub(crate) fn until_recorded(&self, stream: &str, count: usize) -> Vec<Value> {
        let recorded = |list: &Value| {
            let all = list["broadcasts"].as_array().unwrap().iter().rev();
            Vec::from_iter(all.filter(|one| one["recording"].is_object()).cloned())
        };
        let target = format!("/broadcasts?stream={stream}");
        recorded(&self.until(&target, |list| recorded(list).len() == count))
    }

    /// Waits until the recording of a stream's latest broadcast is complete, with `count` publishes. Returns their epochs.
    #[track_caller]
    pub(crate) fn until_publishes(&self, stream: &str, count: usize) -> Vec<u64> {
        let target = format!("/broadcasts/latest/segments?stream={stream}");
        epochs(&self.until(&target, |list| {
            list["recording"] == false && epochs(list).len() == count
        }))
    }
}

/// The publishes in a list of segments.
pub(crate) fn epochs(list: &Value) -> Vec<u64> {
    let names = list["segments"].as_array().unwrap().iter();
    let fields = names.map(|name| name.as_str().unwrap().split('-').nth(1).unwrap());
    let mut epochs = Vec::from_iter(fields.map(|field| field.parse::<u64>().unwrap()));
    epochs.dedup();
    epochs
}

impl Plan {
    pub(crate) fn of(origins: usize, edges: usize) -> Self {
        Self {
            origins,
            edges,
            ..Self::default()
        }
    }

    pub(crate) fn with(mut self, tables: &str) -> Self {
        self.tables += tables;
        self
    }

    pub(crate) fn start(self) -> Site {
        Site::of(self)
    }
}

impl Site {
    /// It records `live/rec*`, and has the application `chat`.
    pub(crate) fn start(origins: usize, edges: usize) -> Self {
        Self::start_with(origins, edges, "")
    }

    /// `tables` are appended to the configuration of the edges.
    pub(crate) fn start_with(origins: usize, edges: usize, tables: &str) -> Self {
        Plan::of(origins, edges).with(tables).start()
    }

    fn of(
        Plan {
            origins,
            edges,
            origin_keys,
            edge_keys,
            tables,
        }: Plan,
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let script =
            "application.onConnect = function (client) { trace('<b>hello</b>'); return true; };";
        write("apps/chat/main.asc", script);
        let (token, read_token, any) = (
            write("token", TOKEN),
            write("read", READ_TOKEN),
            ports::any(),
        );
        let admin = format!(
            "[admin]\nlisten = '{any}'\ntoken_file = '{token}'\nread_token_file = '{read_token}'\n"
        );
        let (apps, libraries) = (folder.path().join("apps"), Libraries::Installed.setting());
        let origin =
            format!("{origin_keys}record.streams = ['live/rec*']\napps.folder = {apps:?}\n{admin}");
        let edge = format!(
            "{edge_keys}http.player_libraries = {libraries:?}\nlimits.connections_per_address = 16000\n{admin}public = true\n{tables}"
        );
        let (origin, edge) = (write("origin.toml", &origin), write("edge.toml", &edge));
        let mut cluster =
            Cluster::start_configured(origins, &["--config", &origin], edges, &["--config", &edge]);
        let api = |node: &mut Node| Api {
            addr: node.process.listening(&node.id, "admin"),
            token: TOKEN.to_owned(),
        };
        let site = Self {
            origins: cluster.origins.iter_mut().map(api).collect(),
            edges: cluster.edges.iter_mut().map(api).collect(),
            cluster,
            folder,
        };
        for origin in &site.origins {
            origin.until("/overview", |it| {
                it["edges"] == edges && len(&it["silent"]) == 0
            });
            origin.until("/recordings", |_| true);
        }
        site
    }

    /// The port of an edge for clients.
    pub(crate) fn public(&self, edge: usize) -> SocketAddr {
        self.cluster.edges[edge].addr
    }
}

pub(crate) fn len(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}
