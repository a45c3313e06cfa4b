//! Exchanges with groups as jobs: where they run, what operators see, and updates from the previous release.

use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::{Launch, selvage};
use selvage_cluster_tests::lab::{
    PLAYER, Process, SOON, Settings, Viewer, http, ports, until, until_costly, until_ok,
};
use serde_json::Value;
use tempfile::TempDir;

const DIRECTIONS: [&str; 2] = ["from-group", "into-group"];

const BRIEF_DRAIN: &str = "drain_grace = '1s'\n";

/// Edges that take no other jobs publish `home` of the group `hall` as `live/home`, and feed that into the group `yard`.
struct ExchangeCluster {
    origins: Vec<Node>,
    edges: Vec<Edge>,
    /// The edge of members and viewers. It is a worker, and has no exchanges.
    gateway: Node,
    hall: String,
    yard: String,
    _settings: Settings,
}

struct Edge {
    node: Node,
    admin: SocketAddr,
    _settings: Settings,
}

/// A member that publishes in `hall`, a viewer of `live/home`, and a member that plays in `yard`.
struct Audience {
    viewer: Viewer,
    folder: TempDir,
    _members: [Process; 2],
}

impl ExchangeCluster {
    fn start(launch: &Launch, origins: usize) -> Self {
        let [hall, yard] = ["hall", "yard"].map(|name| {
            let made = Process::selvage("make", ["group", "make", name, "--unique"]);
            made.wait(SOON).well("make").stdout.trim().to_owned()
        });
        let (addrs, settings) = (ports::free(origins), Settings::new(BRIEF_DRAIN));
        let origins: Vec<_> = (0..origins)
            .map(|number| Node::founding_as(launch, number, &addrs, &settings.args()))
            .collect();
        let addrs: Vec<_> = origins.iter().map(|it| it.addr).collect();
        let gateway = Node::lasting_edge_as(launch, 9, &addrs, &[]);
        for node in origins.iter().chain([&gateway]) {
            until("every process is ready", SOON, || node.is_ready());
        }
        Self {
            origins,
            edges: Vec::new(),
            gateway,
            hall,
            yard,
            _settings: settings,
        }
    }

    /// Adds an edge with both exchanges. `port` is that of its member in `yard`.
    fn add_edge(&mut self, launch: &Launch, port: u16) {
        let (hall, yard, gateway) = (&self.hall, &self.yard, self.gateway.addr);
        // The push never has a stream. An origin lists its rule if it can read the reports of this edge.
        let settings = Settings::new(&format!(
            "{BRIEF_DRAIN}[jobs]\nworker = false\n\
             [[push]]\nname = 'listed'\nstreams = 'other/a'\nurl = 'rtmp://{gateway}/other/b'\n\
             [[groups]]\ngroupspec = '{hall}'\ndirection = 'from-group'\nstream = 'live/home'\n\
             [[groups]]\ngroupspec = '{yard}'\ndirection = 'into-group'\nstream = 'live/home'\nport = {port}\n"
        ));
        let admin = ports::free(1)[0];
        let listen = admin.to_string();
        let args = [settings.args(), ["--admin", &listen]].concat();
        let node = Node::lasting_edge_as(launch, self.edges.len(), &self.addrs(), &args);
        until("the edge is ready", SOON, || node.is_ready());
        self.edges.push(Edge {
            node,
            admin,
            _settings: settings,
        });
    }

    fn addrs(&self) -> Vec<SocketAddr> {
        self.origins.iter().map(|it| it.addr).collect()
    }

    fn audience(&mut self) -> Audience {
        let folder = tempfile::tempdir().unwrap();
        let rtmfp = self.gateway.process.listening(&self.gateway.id, "rtmfp");
        let url = format!("rtmfp://{rtmfp}/live/home");
        let (mut play, mut publish) = (selvage(), selvage());
        play.args(["play", "--group", &self.yard, &url, "-o"]);
        let player = Process::spawn("play", play.arg(folder.path().join("home.flv")));
        publish.args(["publish", "--loop", "--group", &self.hall]);
        let publisher = Process::spawn("publish", publish.arg(Fixture::H264.path()).arg(&url));
        Audience {
            viewer: Viewer::play(self.gateway.addr, "live", "home"),
            folder,
            _members: [player, publisher],
        }
    }

    /// The edge that runs an exchange, once there is exactly one.
    #[track_caller]
    fn until_active(&self, direction: &str) -> usize {
        until_costly(&format!("one edge is {direction}"), SOON, || {
            let edges = 0..self.edges.len();
            let active: Vec<_> = edges
                .filter(|it| is_active(self.edges[*it].admin, direction))
                .collect();
            (active.len() == 1).then(|| active[0])
        })
    }

    /// The first rule in the API that is as wanted.
    #[track_caller]
    fn until_rule(&self, is_wanted: impl Fn(&Value) -> bool) -> Value {
        until_ok(SOON, || {
            let all = get(self.edges[0].admin, "/api/v1/jobs");
            self.assert_no_secret(&all.to_string());
            let mut rules = all["rules"].as_array().into_iter().flatten();
            let found = rules.find(|it| is_wanted(it));
            found.cloned().ok_or(format!("the rules are {all}"))
        })
    }

    /// The rule of an exchange, once the API shows it running at the edge that is active.
    #[track_caller]
    fn until_listed(&self, direction: &str) -> Value {
        self.until_rule(|rule| {
            let job = &rule["jobs"][0];
            let mut edges = self.edges.iter();
            rule["kind"] == "exchange"
                && rule["name"].as_str().unwrap().starts_with(direction)
                && job["state"] == "running"
                && edges.any(|it| job["edge"] == it.node.id && is_active(it.admin, direction))
        })
    }

    #[track_caller]
    fn assert_no_secret(&self, text: &str) {
        for spec in [&self.hall, &self.yard] {
            assert!(!text.contains(&spec[2..]), "a groupspec is in {text}");
        }
    }
}

impl Audience {
    /// Waits until some seconds of the stream have passed both exchanges.
    #[track_caller]
    fn until_served(&self) {
        let file = self.folder.path().join("home.flv");
        let played = || std::fs::metadata(&file).map_or(0, |it| it.len());
        // The file begins with reserved space.
        until("the member of yard has begun", PLAYER, || played() > 0);
        let (messages, bytes) = (self.viewer.count(), played());
        until("the viewer receives the stream of hall", PLAYER, || {
            self.viewer.count() > messages + 100
        });
        until("the member of yard receives it", PLAYER, || {
            played() > bytes + 50_000
        });
    }
}

/// `Null` if the node does not answer.
fn get(admin: SocketAddr, path: &str) -> Value {
    let text = http::get_authorized(admin, path).map(|(_, text)| text);
    serde_json::from_str(&text.unwrap_or_default()).unwrap_or_default()
}

fn is_active(admin: SocketAddr, direction: &str) -> bool {
    let status = get(admin, "/api/v1/node");
    let mut exchanges = status["exchanges"].as_array().into_iter().flatten();
    exchanges.any(|it| it["direction"] == direction && it["active"] == true)
}

fn replace(node: &mut Node, launch: &Launch) {
    node.process.terminate();
    until("the node has ended", SOON, || {
        node.process.ended().is_some()
    });
    node.start_again_as(launch);
    until("the node is ready again", SOON, || node.is_ready());
}

#[test]
fn an_exchange_that_fails_at_one_edge_moves_to_another_and_is_listed_as_a_job() {
    let launch = Launch::default();
    let mut setup = ExchangeCluster::start(&launch, 1);
    let taken = UdpSocket::bind(ports::any()).unwrap();
    setup.add_edge(&launch, taken.local_addr().unwrap().port());
    let failing = setup.until_rule(|it| it["jobs"][0]["failures"].as_u64() > Some(1));
    let name = failing["name"].as_str().unwrap();
    assert!(name.starts_with("into-group-"), "{failing}");
    assert_eq!(failing["configured"], true);
    assert_eq!(failing["streams"], "live/home");
    let (_, metrics) = http::get(setup.edges[0].node.http, "/metrics").unwrap();
    let is_counted = |it: &str| it.starts_with("selvage_job_failures_total") && it.contains(name);
    assert!(metrics.lines().any(is_counted), "{metrics}");
    setup.assert_no_secret(&metrics);

    setup.add_edge(&launch, 0);
    let audience = setup.audience();
    audience.until_served();
    let jobs = DIRECTIONS.map(|it| setup.until_listed(it)["jobs"][0].clone());
    assert_eq!(jobs[1]["edge"], "edge-1");
    setup.until_rule(|it| it["name"] == name && it["jobs"][0]["bytes"].as_u64() > Some(0));
    let running = r#"selvage_jobs{kind="exchange",state="running"}"#;
    let count = |node: &Node| http::metric(node.http, running).unwrap();
    assert_eq!(setup.edges.iter().map(|it| count(&it.node)).sum::<u64>(), 2);
    assert_eq!(count(&setup.gateway), 0);
    for node in setup.edges.iter().map(|it| &it.node).chain(&setup.origins) {
        setup.assert_no_secret(&node.process.stderr());
    }
}

#[test]
fn an_exchange_runs_at_one_edge_during_an_update_that_begins_with_the_edges() {
    update([update_edges, update_origins]);
}

#[test]
fn an_exchange_runs_at_one_edge_during_an_update_that_begins_with_the_origins() {
    update([update_origins, update_edges]);
}

/// Updates all nodes but the gateway, and checks throughout that no exchange is active twice.
fn update(phases: [fn(&mut ExchangeCluster, &Audience); 2]) {
    let earlier = Launch::earlier();
    let mut setup = ExchangeCluster::start(&earlier, 3);
    setup.add_edge(&earlier, 0);
    setup.add_edge(&earlier, 0);
    let audience = setup.audience();
    audience.until_served();
    let admins = [0, 1].map(|it| setup.edges[it].admin);
    std::thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(Duration::from_millis(200)) == Err(RecvTimeoutError::Timeout) {
                for direction in DIRECTIONS {
                    // The first edge is asked again, since a handover may lie between two answers.
                    let is_twice = [0, 1, 0].iter().all(|it| is_active(admins[*it], direction));
                    assert!(!is_twice, "both edges are {direction}");
                }
            }
        });
        for phase in phases {
            phase(&mut setup, &audience);
        }
    });
    for direction in DIRECTIONS {
        setup.until_listed(direction);
    }

    // An edge of the previous release can read the plans of a leader that schedules exchanges.
    let source = format!("rtmp://{}/live/home", setup.gateway.addr);
    let pull = Settings::new(&format!(
        "[[pull]]\nstreams = 'live/copy'\nurl = '{source}'\n"
    ));
    let _worker = Node::lasting_edge_as(&earlier, 8, &setup.addrs(), &pull.args());
    setup.until_rule(|it| it["kind"] == "pull" && it["jobs"][0]["state"] == "running");
}

/// An edge of each release takes the exchanges over from an edge of the other release, and then waits beside one.
fn update_edges(setup: &mut ExchangeCluster, audience: &Audience) {
    let (earlier, current) = (Launch::earlier(), Launch::default());
    for (edge, launch) in [(0, &current), (1, &earlier), (0, &current), (1, &current)] {
        replace(&mut setup.edges[edge].node, launch);
        audience.until_served();
        for direction in DIRECTIONS {
            setup.until_active(direction);
        }
    }
    setup.until_rule(|it| it["name"] == "listed");
}

fn update_origins(setup: &mut ExchangeCluster, audience: &Audience) {
    for origin in 0..setup.origins.len() {
        replace(&mut setup.origins[origin], &Launch::default());
        audience.until_served();
        for direction in DIRECTIONS {
            setup.until_active(direction);
        }
    }
}
