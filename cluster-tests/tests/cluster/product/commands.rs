//! The admin commands, also while the command, the edge or the origin is of the previous release.

use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::{READ_TOKEN, TOKEN, len};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::{Request, Response};
use selvage_cluster_tests::lab::process::{Finished, Launch};
use selvage_cluster_tests::lab::release::Release;
use selvage_cluster_tests::lab::{Api, Live, PLAYER, Pace, Process, SOON, ports, until};
use serde_json::{Value, json};
use tempfile::TempDir;

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// One origin and one edge, with both tokens.
struct Pair {
    origin: Node,
    edge: Node,
    /// The admin ports.
    at_origin: SocketAddr,
    at_edge: SocketAddr,
    folder: TempDir,
}

impl Pair {
    fn start(origin: &Launch, edge: &Launch) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            std::fs::write(&path, text).unwrap();
            path.display().to_string()
        };
        let (token, read, any) = (
            write("token", TOKEN),
            write("read", READ_TOKEN),
            ports::any(),
        );
        let config = format!(
            "[admin]\nlisten = '{any}'\ntoken_file = '{token}'\nread_token_file = '{read}'\n"
        );
        let config = write("node.toml", &config);
        write("secret", "old-Key_7\n");
        std::fs::create_dir(folder.path().join("chat")).unwrap();
        // More than other requests may have.
        write(
            "chat/main.asc",
            &format!("trace('é'); // {}", "x".repeat(100_000)),
        );
        let args = ["--config", &config];
        let mut origin = Node::founding_as(origin, 0, &ports::free(1), &args);
        let mut edge = Node::lasting_edge_as(edge, 0, &[origin.addr], &args);
        let at_origin = origin.process.listening("origin-0", "admin");
        let at_edge = edge.process.listening("edge-0", "admin");
        until("the edge is ready", SOON, || edge.is_ready());
        api(at_edge).until("/recordings", |_| true);
        api(at_edge).until("/nodes", |it| it["edges"][0]["up"] == true);
        Self {
            origin,
            edge,
            at_origin,
            at_edge,
            folder,
        }
    }

    fn run(&self, program: &Launch, at: SocketAddr, words: &str) -> Finished {
        let mut command = program.command();
        command.current_dir(&self.folder).args(words.split(' '));
        command.args(["--admin", &at.to_string(), "--token-file", "token"]);
        Process::spawn(words, &command).wait(PLAYER)
    }

    #[track_caller]
    fn json(&self, at: SocketAddr, words: &str) -> Value {
        let said = self
            .run(&Launch::default(), at, &format!("{words} --json"))
            .well(words);
        serde_json::from_str(&said.stdout).unwrap_or_else(|_| panic!("{words}: {}", said.stdout))
    }

    /// Runs commands that change keys, applications and recordings. Returns their exit codes and output.
    fn transcript(&self, program: &Launch, at: SocketAddr) -> String {
        let film = self.folder.path().join("film.flv");
        std::fs::copy(Fixture::H264.path(), &film).unwrap();
        let _live = Live::publish(self.edge.addr, "live", "a", Pace::real());
        let mut text = String::new();
        for words in [
            "key new amy --may Write,append --on live --at-once 2 --key-file secret",
            "key new amy",
            "key list",
            "key revoke amy",
            "key rotate amy",
            "app deploy chat",
            "app deploy chat --reload",
            "app rollback chat",
            "app rollback none",
            "app list",
            "record import film.flv vod/кино",
            "record import film.flv vod/кино",
            "record list",
            "record export vod/кино copy.flv",
            "record delete vod/кино",
            "record delete vod/кино",
            "record export vod/кино none.flv",
            "record start live/b",
            "record stop live/b",
            "trace live/a",
            "kick live/b",
            "kick live/a",
        ] {
            let said = self.run(program, at, words);
            text += &format!(
                "$ {words}: {:?}\n{}{}",
                said.status.code(),
                said.stdout,
                said.stderr
            );
        }
        let copy = self.folder.path().join("copy.flv");
        assert!(copy.exists(), "{text}");
        text += &format!("exported {} bytes\n", copy.metadata().unwrap().len());
        let status = self.run(program, at, "status").well("status").stdout;
        assert!(status.contains("role="), "{status}");
        self.run(program, at, "drain --terminating").well("drain");
        text
    }
}

fn api(addr: SocketAddr) -> Api {
    Api::new(addr, TOKEN)
}

fn send(at: SocketAddr, token: &str, request: Request) -> Response {
    Api::new(at, token).send(request)
}

/// The program of each role is the previous release if its name is in `earlier`.
fn transcript(earlier: &str, at: fn(&Pair) -> SocketAddr) -> String {
    let launch = |role| match earlier.contains(role) {
        true => Launch::earlier(),
        false => Launch::default(),
    };
    let pair = Pair::start(&launch("origin"), &launch("edge"));
    pair.transcript(&launch("command"), at(&pair))
}

#[test]
fn commands_at_an_edge_print_the_same_in_every_mix_of_releases() {
    let released = transcript("command edge origin", |it| it.at_edge);
    for earlier in [
        "",
        "command",
        "edge",
        "origin",
        "command edge",
        "command origin",
        "edge origin",
    ] {
        assert_eq!(
            transcript(earlier, |it| it.at_edge),
            released,
            "earlier: {earlier}"
        );
    }
}

#[test]
fn commands_at_an_origin_print_the_same_in_every_mix_of_releases() {
    let released = transcript("command edge origin", |it| it.at_origin);
    for earlier in ["", "command", "origin"] {
        assert_eq!(
            transcript(earlier, |it| it.at_origin),
            released,
            "earlier: {earlier}"
        );
    }
}

#[test]
fn the_commands_that_ask_all_nodes_work_at_an_earlier_node() {
    let pair = Pair::start(&Launch::earlier(), &Launch::earlier());
    for words in [
        "nodes",
        "channel list",
        "channel audience",
        "backup all.tar",
    ] {
        pair.run(&Launch::default(), pair.at_edge, words)
            .well(words);
    }
}

#[test]
fn the_read_token_exports_nothing_and_nodes_show_their_release() {
    let (now, earlier) = (Launch::default(), Launch::earlier());
    for (origin, edge, edge_version) in [
        (&now, &now, VERSION),
        (&now, &earlier, Release::previous().version),
        (&earlier, &now, VERSION),
    ] {
        let pair = Pair::start(origin, edge);
        pair.json(
            pair.at_edge,
            &format!("record import {} vod/a", Fixture::H264.path().display()),
        );
        let name = api(pair.at_edge).must("GET /segments?stream=vod/a")["segments"][0].take();
        for path in [
            "/segments".to_owned(),
            format!("/segments/{}", name.as_str().unwrap()),
        ] {
            let request = Request::new("GET", &format!("/api/v1{path}?stream=vod/a"));
            assert_eq!(
                send(pair.at_edge, READ_TOKEN, request).status,
                403,
                "{path}"
            );
        }
        if std::ptr::eq(origin, &now) {
            let nodes = pair.run(&now, pair.at_edge, "nodes").well("nodes").stdout;
            let last: Vec<_> = nodes
                .lines()
                .filter_map(|it| it.split(' ').next_back())
                .collect();
            assert_eq!(last, ["VERSION", VERSION, edge_version], "{nodes}");
        }
    }
}

#[test]
fn commands_print_json() {
    let pair = Pair::start(&Launch::default(), &Launch::default());
    let at = pair.at_edge;
    let import = format!("record import {} vod/a", Fixture::H264.path().display());
    for (words, field, value) in [
        ("status", "/version", json!(VERSION)),
        ("key new amy --key-file secret", "/key", json!("old-Key_7")),
        ("key rotate amy", "/name", json!("amy")),
        ("key list", "/0/name", json!("amy")),
        ("kick amy", "/closed", json!(0)),
        ("key revoke amy", "", json!({})),
        ("app deploy chat --reload", "/instances", json!(0)),
        ("app rollback chat", "/origins", json!(["origin-0"])),
        ("app log none", "/lines", json!([])),
        (import.as_str(), "/stream", json!("vod/a")),
        ("record list", "/recordings/0/stream", json!("vod/a")),
        ("record export vod/a a.mp4", "/files", json!(["a.mp4"])),
        ("record start live/a", "/live", json!(false)),
        ("transcode add live/x --name x", "/name", json!("x")),
        ("transcode remove x", "", json!({})),
    ] {
        let answer = pair.json(at, words);
        assert_eq!(answer.pointer(field), Some(&value), "{words}: {answer}");
    }
    let (origin, health) = (pair.origin.addr, pair.edge.http);
    for (words, field, value) in [
        (
            format!("cluster status --origin {origin}"),
            "/members/0/role",
            json!("leader"),
        ),
        (
            format!("cluster check --origin {origin}"),
            "/voters",
            json!(1),
        ),
        (
            format!("cluster retire origin-7 --origin {origin}"),
            "/members",
            json!(1),
        ),
        (format!("probe --http {health}"), "/healthy", json!(true)),
    ] {
        let said = Process::selvage(&words, words.split(' ').chain(["--json"])).wait(SOON);
        let answer: Value = serde_json::from_str(&said.well(&words).stdout).unwrap();
        assert_eq!(answer.pointer(field), Some(&value), "{words}: {answer}");
    }
    assert_eq!(
        pair.json(at, "drain --wait 10s"),
        json!({"draining": true, "left": 0})
    );
}

#[test]
fn large_bodies_pass_an_edge_up_to_their_limits() {
    let pair = Pair::start(&Launch::default(), &Launch::default());
    let segment = "/segments/0000000000001-1-0-1-0-1-0-9r.flv?stream=vod/a";
    for (method, target, bytes, why) in [
        ("PUT", segment, 48 << 20, "not the file of the segment"),
        ("PUT", segment, (48 << 20) + 1, "a body has at most"),
        ("POST", "/apps/chat/deploy", 8 << 20, "files is missing"),
        (
            "POST",
            "/apps/chat/deploy",
            (8 << 20) + (16 << 10) + 1,
            "a body has at most",
        ),
        (
            "POST",
            "/apps/chat/rollback",
            (16 << 10) + 1,
            "a body has at most",
        ),
    ] {
        let request = Request::new(method, &format!("/api/v1{target}")).body(&vec![b' '; bytes]);
        let response = send(pair.at_edge, TOKEN, request);
        assert!(
            response.status == 400 && response.text().contains(why),
            "{target} {bytes}: {}",
            response.text()
        );
    }
}

#[test]
fn an_edge_without_an_origin_kicks_its_own_clients_and_is_drained() {
    let mut pair = Pair::start(&Launch::default(), &Launch::default());
    let _lives = ["a", "b"].map(|name| Live::publish(pair.edge.addr, "live", name, Pace::real()));
    assert_eq!(len(&api(pair.at_edge).must("GET /streams")["streams"]), 2);
    pair.origin.process.kill();
    let kick = |program: Launch, words| pair.run(&program, pair.at_edge, words);
    std::thread::scope(|scope| {
        let earlier = scope.spawn(|| kick(Launch::earlier(), "kick live/b --for 1s"));
        for said in [
            kick(Launch::default(), "kick live/a --for 1s"),
            earlier.join().unwrap(),
        ] {
            assert_eq!(said.status.code(), Some(1));
            let expected = "disconnected 1 client, but the other edges do not know";
            assert!(said.stderr.contains(expected), "{}", said.stderr);
        }
    });
    assert_eq!(api(pair.at_edge).must("GET /node")["node"], "edge-0");
    assert_eq!(api(pair.at_edge).must("POST /node/drain")["draining"], true);
    pair.edge.process.wait(PLAYER).well("the edge");
}
