//! A running cluster whose destinations, cameras and webhooks fail and repeat what they were sent.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::MetadataExt as _;
use std::sync::Arc;

use model::url;
use parking_lot::Mutex;
use selvage_cluster_tests::lab::http::{self, read_head};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{
    Api, Cluster, Collector, Live, PLAYER, Pace, Process, SOON, ports, until, until_ok, until_some,
};
use serde_json::{Value, json};

use super::canaries::{Canaries, canary, openapi, walk};

/// A server for all URLs.
struct Echo {
    addr: SocketAddr,
    /// The bodies of all requests. Their heads contain the server's own URL and login.
    bodies: Arc<Mutex<String>>,
}

impl Echo {
    fn start() -> Self {
        let listener = TcpListener::bind(ports::any()).unwrap();
        let (addr, bodies) = (listener.local_addr().unwrap(), Arc::default());
        let kept = Arc::clone(&bodies);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let kept = Arc::clone(&kept);
                std::thread::spawn(move || answer(socket, &kept));
            }
        });
        Self { addr, bodies }
    }

    fn bodies(&self) -> String {
        self.bodies.lock().clone()
    }
}

/// Takes events, leaves TLS unanswered, closes RTMP connections, and refuses other requests with their own target.
fn answer(mut socket: TcpStream, bodies: &Mutex<String>) -> std::io::Result<()> {
    let mut first = [0];
    socket.peek(&mut first)?;
    if first[0] == 0x16 {
        return socket.read_to_end(&mut Vec::new()).map(drop);
    }
    if !first[0].is_ascii_alphabetic() {
        return Ok(());
    }
    let head = read_head(&mut socket)?;
    let length = head
        .lines()
        .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or_default()];
    socket.read_exact(&mut body)?;
    *bodies.lock() += &format!("{}\n", String::from_utf8_lossy(&body));
    let (request, protocol) = head
        .lines()
        .next()
        .and_then(|it| it.rsplit_once(' '))
        .unwrap_or_default();
    let status = if request.contains("/events") {
        200
    } else {
        503
    };
    let echo = url::decode(request);
    // The error for a wrong number quotes the reason of an RTSP response.
    let headers = "CSeq: 9\r\nContent-Length: 0\r\nConnection: close";
    write!(
        socket,
        "{protocol} {status} {echo} {request}\r\n{headers}\r\n\r\n"
    )
}

/// The command lines of a process and its children, and the variables of the children.
fn process_list(parent: &Process) -> String {
    let read = |path: std::path::PathBuf| {
        String::from_utf8_lossy(&std::fs::read(path).unwrap_or_default()).into_owned()
    };
    let mut list = read(format!("/proc/{}/cmdline", parent.id()).into());
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let file = |name| read(entry.path().join(name));
        if file("status").contains(&format!("PPid:\t{}\n", parent.id())) {
            list += &format!("\n{} {}", file("cmdline"), file("environ"));
        }
    }
    list
}

/// Gives each of the API's secret fields a canary, in valid and in mistyped requests.
fn use_api(canaries: &Canaries, api: &Api, server: SocketAddr) {
    let (secret, key) = (canary("api"), "cnry-key!(1),*$~");
    let pull = format!("rtsps://amy:{secret}@{server}/silent?token={secret}");
    let push = format!("rtmp://{server}/live?token={secret}");
    api.must(r#"POST /channels {"name":"idle"}"#);
    for (path, body) in [
        (
            "/channels/idle/destinations",
            json!({"url": push, "key": secret}),
        ),
        (
            "/channels/idle/camera",
            json!({"url": push, "key": secret, "on_demand": true}),
        ),
        (
            "/jobs",
            json!({"kind": "pull", "streams": "live/silent", "url": pull}),
        ),
        (
            "/jobs",
            json!({"kind": "push", "streams": "live/a", "url": push, "key": secret}),
        ),
        (
            "/keys",
            json!({"name": "amy", "as": "live/a", "key": format!("{key}old")}),
        ),
        ("/keys/amy/rotate", json!({"key": key})),
        ("/revocations", json!({"secrets": [secret]})),
    ] {
        let (text, mut slips) = (body.to_string(), Vec::new());
        slips.extend([
            json!(text).to_string(),
            format!("[{text}]"),
            text.replace('}', ""),
        ]);
        for (name, value) in body.as_object().unwrap() {
            for (name, value) in [
                (name, &json!([value])),
                (name, &json!(pull)),
                (&secret, value),
            ] {
                let mut slip = body.clone();
                slip[name] = value.clone();
                // A URL is valid in these fields, and in those of a key it is a name like any other.
                let takes_url =
                    path.starts_with("/keys") || ["url", "key"].contains(&name.as_str());
                if !(takes_url && *value == pull) {
                    slips.push(slip.to_string());
                }
            }
        }
        for slip in slips {
            let (status, answer) = api.ask(&format!("POST {path} {slip}"));
            canaries.are_not_in(&slip, &answer.to_string());
            assert!((400..500).contains(&status), "{slip}: {answer}");
        }
        let mut answer = until_ok(SOON, || match api.ask(&format!("POST {path} {text}")) {
            (200, answer) => Ok(answer),
            // The origin has yet to learn the worker's hosts.
            (_, answer) => Err(answer.to_string()),
        });
        // The response that issues a key returns it.
        answer["key"] = Value::Null;
        canaries.are_not_in(path, &answer.to_string());
    }
    canaries.are_not_in("a channel", &api.must("GET /channels/idle").to_string());
}

/// Searches the response of each operation that reads and has no parameter in its path.
fn search_api(canaries: &Canaries, addr: SocketAddr) {
    for token in ["admin.token_file", "admin.read_token_file"].map(canary) {
        let api = Api { addr, token };
        api.must("GET /node");
        for (path, methods) in openapi()["paths"].as_object().unwrap() {
            // `/events` never ends, and `/event-log` has the same events.
            if methods["get"].is_object() && !path.contains('{') && path != "/events" {
                canaries.are_not_in(path, &api.ask(&format!("GET {path}")).1.to_string());
            }
        }
    }
}

#[test]
fn a_running_cluster_shows_no_secret() {
    let (echo, collector) = (Echo::start(), Collector::start());
    let canaries = Canaries::new(echo.addr);
    let trace = format!(
        "[trace]\nendpoint = {:?}\nsample = 1\n",
        collector.endpoint()
    );
    let configure = |name, text: &str| canaries.write(name, &format!("{text}{trace}"));
    let (origin, edge) = (
        configure("origin.toml", &canaries.origin()),
        configure("edge.toml", &canaries.edge(false)),
    );
    let mut cluster = Cluster::start_configured(1, &["--config", &origin], 1, &["--config", &edge]);
    let (origin, edge) = (&mut cluster.origins[0], &mut cluster.edges[0]);
    let admins = [&mut *origin, &mut *edge].map(|it| it.listener("admin"));
    let api = Api {
        addr: admins[1],
        token: canary("admin.token_file"),
    };
    use_api(&canaries, &api, echo.addr);

    let publish = |name: &str| {
        let mut raw = Raw::connect(edge.addr, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        raw.publish(stream, name).unwrap()
    };
    let mistyped = format!("b?key={}x", canary("access.allow.0.key"));
    for name in ["cnry-key!(1),*$~old", &mistyped] {
        assert_ne!(publish(name), "NetStream.Publish.Start");
    }
    let _live = Live::publish(edge.addr, "live", "cnry-key!(1),*$~", Pace::real());
    assert_ne!(http::get(edge.addr, "/live/a.flv").unwrap().0, 200);
    let fms = origin.listener("fms_admin");
    let login = format!(
        "/admin/ping?auser=ann&apswd={}",
        url::encode(&canary("login"))
    );
    canaries.are_not_in("a login", &http::get(fms, &login).unwrap().1);

    until_ok(PLAYER, || {
        let all = api.must("GET /jobs");
        let rules = all["rules"].as_array().unwrap().iter();
        let failed = rules.filter(|it| it["jobs"][0]["error"]["message"].is_string());
        let is_echoed = all.to_string().contains("DESCRIBE rtsp://***");
        // Three pushes, and the two pulls that get an answer.
        (failed.count() >= 5 && is_echoed)
            .then_some(())
            .ok_or(all.to_string())
    });
    let processes = until_some("an FFmpeg runs", PLAYER, || {
        Some(process_list(&edge.process)).filter(|it| it.contains("concat"))
    });
    canaries.are_not_in("the process list", &processes);

    let changed = canaries.edge(true);
    configure("edge.toml", &changed);
    let is_reloaded = || {
        edge.process
            .stderr()
            .contains("access rules were read again")
    };
    until("the keys for tokens come from a URL", SOON, is_reloaded);
    configure(
        "edge.toml",
        &changed.replace("key = \"cnry1-push", "key_file = \"cnry1-push"),
    );
    api.until("/problems", |it| it.to_string().contains("push.0.key_file"));
    until("the webhook hears of the refused file", PLAYER, || {
        echo.bodies().contains("push.0.key_file")
    });
    until("a span has the error of the camera", SOON, || {
        collector.text().contains("rtsp://***")
    });

    for addr in admins {
        search_api(&canaries, addr);
    }
    let (admin, token) = (
        admins[1].to_string(),
        canaries.folder.path().join("admin.token_file"),
    );
    let backup = format!(
        "backup {}/",
        canaries.folder.path().join("backups").display()
    );
    for line in ["status", "doctor", "jobs", "key list", "clients", &backup] {
        let own = ["--admin", &admin, "--token-file", token.to_str().unwrap()];
        let ended = Process::selvage(line, line.split(' ').chain(own)).wait(SOON);
        canaries.are_not_in(line, &(ended.stdout + &ended.stderr));
    }
    canaries.are_not_in("a webhook", &echo.bodies());
    canaries.are_not_in("a span", &collector.text());
    for node in [&mut *origin, &mut *edge] {
        canaries.are_not_in("a metric", &http::get(node.http, "/metrics").unwrap().1);
        node.process.kill();
        canaries.are_not_in("the log", &(node.process.stdout() + &node.process.stderr()));
    }
    let mut with_secrets = Vec::new();
    walk(canaries.folder.path(), &mut |path, found| {
        if canaries.are_in(&String::from_utf8_lossy(
            &std::fs::read(path).unwrap_or_default(),
        )) {
            assert_eq!(found.mode() & 0o077, 0, "{}", path.display());
            with_secrets.push(path.to_owned());
        }
    });
    let backups = canaries.folder.path().join("backups");
    assert!(backups.read_dir().unwrap().next().is_some());
    assert!(
        !with_secrets.is_empty() && !with_secrets.iter().any(|path| path.starts_with(&backups)),
        "{with_secrets:?}"
    );
}

#[test]
fn a_rotated_key_does_not_become_a_name_where_publishing_needs_no_key() {
    let site = Cluster::plan(1, 1).start();
    let issued = site
        .api(0)
        .must(r#"POST /keys {"name":"amy","as":"live/amy"}"#);
    let old = issued["key"].as_str().unwrap();
    site.api(0).must("POST /keys/amy/rotate");
    let mut raw = Raw::connect(site.public(0), "live").unwrap();
    let stream = raw.create_stream().unwrap();
    assert_ne!(raw.publish(stream, old).unwrap(), "NetStream.Publish.Start");
    let _other = Live::publish(site.public(0), "live", "b", Pace::real());
    let log = || site.edges[0].process.stderr();
    until("the later publish is logged", SOON, || {
        log().contains("publish begins")
    });
    assert!(!log().contains(old), "{}", log());
}
