//! What the HTTP ports require of a request, and that their connections cannot all be taken.

use std::io::Write as _;
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::api::{READ_TOKEN, TOKEN};
use selvage_cluster_tests::lab::http::{self, Request};
use selvage_cluster_tests::lab::raw::dial;
use selvage_cluster_tests::lab::{Cluster, SOON, until};

/// The connections of the admin port, and of the port for probes.
const SLOTS: usize = 64;

#[test]
fn a_missing_or_doubled_host_is_refused_at_every_port() {
    let site = Cluster::plan(1, 1).start();
    let (origin, edge) = (&site.origins[0], &site.edges[0]);
    for (port, path, usual) in [
        (edge.addr, "/selvage/player.js", 200),
        // The direct path answers files of HLS.
        (edge.addr, "/live/a/none.m4s", 404),
        (edge.http, "/livez", 200),
        (origin.http, "/livez", 200),
        (site.api(0).addr, "/", 200),
        (site.origin_api(0).addr, "/", 200),
    ] {
        for (version, hosts, status) in [
            ("1.1", "Host: a\r\n", usual),
            ("1.1", "Host: [::1]:80\r\n", usual),
            ("1.1", "", 400),
            ("1.1", "Host: a\r\nhost: a\r\n", 400),
            ("1.1", "Host: a, b\r\n", 400),
            ("1.1", "Host: a@b\r\n", 400),
            ("1.1", "Host:\r\n", 400),
            ("1.0", "", usual),
            ("1.0", "Host: a\r\nHost: b\r\n", 400),
        ] {
            let (mut socket, sent) = (
                dial(port).unwrap(),
                format!("GET {path} HTTP/{version}\r\n{hosts}\r\n"),
            );
            socket.write_all(sent.as_bytes()).unwrap();
            let head = http::read_head(&mut socket).unwrap();
            assert!(head.contains(&format!(" {status} ")), "{sent}{head}");
        }
    }
}

#[test]
fn a_proxy_does_not_bring_the_admin_token_from_plain_http() {
    let site = Cluster::plan(1, 1)
        .with("require_tls = true")
        .edge_keys("listen.trusted_proxies = ['127.0.0.1']\n")
        .start();
    let (client, token) = (
        "X-Forwarded-For: 192.0.2.7",
        format!("Authorization: Bearer {TOKEN}"),
    );
    for (headers, status) in [
        (&[client, "X-Forwarded-Proto: https"][..], 200),
        (&[client], 403),
        (&["Forwarded: for=192.0.2.7;proto=https"], 200),
        (&[client, "X-Forwarded-Proto: http"], 403),
        (&[client, "X-Forwarded-Proto: https, HTTP"], 403),
        (&["Forwarded: for=192.0.2.7;proto=http"], 403),
        (&["X-Forwarded-Proto: https"], 403),
    ] {
        let request = Request::new("GET", "/selvage/admin/api/v1/role").headers(headers);
        let response = request.headers(&[&token]).send(site.public(0)).unwrap();
        assert_eq!(response.status, status, "{headers:?}");
    }
}

fn follow(port: SocketAddr, token: &str) -> TcpStream {
    let request = Request::new("GET", "/api/v1/events");
    let request = request.headers(&[format!("Authorization: Bearer {token}")]);
    let (head, socket) = request.begin(dial(port).unwrap(), "1.1").unwrap();
    assert_eq!(head.status, 200);
    socket
}

/// Calls `then` while all connections of a port repeat a request so often that none of them is idle for long.
fn while_busy(port: SocketAddr, request: &Request, then: impl FnOnce()) {
    let ask = |socket| {
        let (head, socket) = request.begin(socket, "1.1").ok()?;
        head.finish(socket.try_clone().ok()?).ok()?;
        Some(socket)
    };
    let open = || ask(dial(port).ok()?);
    let mut sockets: Vec<_> = (0..SLOTS).map(|_| open()).collect();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            until("the other client is done", SOON, || {
                for socket in &mut sockets {
                    *socket = socket.take().and_then(ask).or_else(open);
                }
                is_over.load(Ordering::Relaxed)
            });
        });
        then();
        is_over.store(true, Ordering::Relaxed);
    });
}

#[track_caller]
fn in_time<T>(what: &str, work: impl FnOnce() -> T) -> T {
    let began = Instant::now();
    let done = work();
    assert!(
        began.elapsed() < Duration::from_secs(2),
        "{what}: {:?}",
        began.elapsed()
    );
    done
}

mod timed {
    use super::*;

    #[test]
    fn followers_and_strangers_leave_room_for_the_administrator_and_for_probes() {
        let site = Cluster::plan(1, 1).start();
        let api = &site.origin_api(0);
        let followers: Vec<_> = (0..SLOTS).map(|_| follow(api.addr, READ_TOKEN)).collect();
        in_time("a command beside followers", || api.must("GET /keys"));
        in_time("the administrator's follower", || follow(api.addr, TOKEN));
        drop(followers);

        let guess = Request::new("GET", "/api/v1/keys").headers(&["Authorization: Bearer wrong"]);
        while_busy(api.addr, &guess, || {
            in_time("a command beside guessers", || api.must("GET /keys"));
        });
        let probes = site.edges[0].http;
        while_busy(probes, &Request::new("GET", "/livez"), || {
            assert_eq!(
                in_time("a probe", || http::get(probes, "/livez"))
                    .unwrap()
                    .0,
                200
            );
        });
    }
}
