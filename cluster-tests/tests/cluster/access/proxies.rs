//! Reverse proxies and caches in front of an edge.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::access::token;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::raw::{Raw, dial};
use selvage_cluster_tests::lab::{Cluster, SOON, Settings, bridge, until};

use super::media_cluster::{MediaCluster, secret};

const STARTED: &str = "NetStream.Publish.Start";
const REFUSED: &str = "NetStream.Publish.BadName";

/// The status that a publisher gets.
fn publish(addr: SocketAddr, name: &str) -> String {
    let publish = || {
        let mut raw = Raw::connect(addr, "live")?;
        let stream = raw.create_stream()?;
        raw.publish(stream, name)
    };
    publish().unwrap_or_else(|error| format!("closed: {error}"))
}

#[test]
fn a_forwarded_request_or_a_foreign_host_name_is_not_local() {
    let cluster = Cluster::start(1, 1);
    let edge = cluster.edges[0].addr;
    let cases: [(&[&str], _); 7] = [
        (&[], STARTED),
        (
            &["Host: localhost:1935", "Origin: http://localhost:8000"],
            STARTED,
        ),
        (&["X-Forwarded-For: 127.0.0.1"], REFUSED),
        (&["x-real-ip: 192.0.2.7"], REFUSED),
        (&["Forwarded: for=unknown"], REFUSED),
        (&["Host: tv.example.com"], REFUSED),
        (
            &[
                "Host: rebound.example:1935",
                "Origin: http://rebound.example:1935",
            ],
            REFUSED,
        ),
    ];
    for (number, (headers, expected)) in cases.into_iter().enumerate() {
        let headers: Vec<String> = headers.iter().map(|line| (*line).to_owned()).collect();
        for (kind, tunnel) in [
            ("rtmpt", bridge::rtmpt(edge, &headers)),
            ("ws", bridge::web_socket(edge, &headers)),
        ] {
            assert_eq!(
                publish(tunnel, &format!("{kind}-{number}")),
                expected,
                "{kind} {headers:?}"
            );
        }
    }
    let foreign = Request::new("POST", "/open/1")
        .headers(&["Origin: https://evil.example"])
        .body(&[0]);
    assert_eq!(foreign.send(edge).unwrap().status, 403);
}

#[test]
fn clients_on_this_machine_need_a_key_if_the_loopback_is_not_trusted() {
    let cluster = Cluster::with_config(1, "", 1, "access.trust_loopback = false");
    assert_eq!(publish(cluster.edges[0].addr, "a"), REFUSED);
}

#[test]
fn a_trusted_proxy_names_the_client_for_rules_and_limits() {
    let setup = MediaCluster::start("");
    let settings = "listen.trusted_proxies = ['127.0.0.0/8']\nlimits.connections_per_address = 2\n\
                    [[access.allow]]\nmay = ['play']\nfrom = ['192.0.2.0/24']";
    let edge = setup.edge(1, settings);
    let watch = |chain: &str| {
        let request =
            Request::new("GET", "/live/a.flv").headers(&[format!("X-Forwarded-For: {chain}")]);
        let (head, socket) = request.begin(dial(edge.node.addr).unwrap(), "1.1").unwrap();
        (head.status, socket)
    };
    // More connections than the proxy's own address may have.
    let viewers = [
        "192.0.2.7",
        "192.0.2.7",
        "192.0.2.8",
        "203.0.113.9, 192.0.2.9",
    ]
    .map(watch);
    assert_eq!(viewers.each_ref().map(|(status, _)| *status), [200; 4]);
    assert_eq!(watch("192.0.2.7").0, 429);
    assert_eq!(
        watch("192.0.2.8, 203.0.113.9").0,
        403,
        "the client wrote the first address itself"
    );
    until("the log has the address", SOON, || {
        edge.node.process.stderr().contains("peer=203.0.113.9")
    });
}

#[test]
fn only_open_streams_are_for_shared_caches_and_all_web_origins() {
    let setup = MediaCluster::start("");
    let rules = "http.pages = ['https://intranet.example']\n\
                 [[access.allow]]\nmay = ['play']\non = 'vod'\n\
                 [[access.allow]]\nmay = ['play']\non = 'live'\nkey = 'k'\n\
                 [access.tokens]\nabout = ['play']\nkey_file = 'FOLDER/tokens.key'\n";
    let edge = setup.edge(1, rules);
    let get = |path: &str, headers: &[&str]| {
        Request::new("GET", path)
            .headers(headers)
            .send(edge.node.addr)
            .unwrap()
    };
    let shared = |path: &str, headers: &[&str]| {
        let response = get(path, headers);
        assert_eq!(response.status, 200, "{path}: {}", response.text());
        let is_private = response
            .header("cache-control")
            .unwrap()
            .starts_with("private");
        (
            is_private,
            response
                .header("access-control-allow-origin")
                .map(str::to_owned),
        )
    };
    let all = Some("*".to_owned());
    let protected = || {
        let segments =
            ["/live/a/live.m3u8", "/recordings/live/rec/index.m3u8"].map(|list| setup.newest(list));
        let others = [
            "/live/a/index.m3u8",
            "/recordings/live/rec/index.m3u8",
            "/recordings/live/rec.mp4",
        ];
        segments.into_iter().chain(others.map(str::to_owned))
    };
    let bearer = format!("Authorization: Bearer {}", token(r#"{"on":"live"}"#));
    for path in protected() {
        assert_eq!(shared(&format!("{path}?key=k"), &[]), (true, all.clone()));
        assert_eq!(
            shared(&path, &["Authorization: bearer k"]),
            (true, all.clone())
        );
        assert_eq!(shared(&path, &[&bearer]), (true, all.clone()));
        assert_eq!(
            get(&path, &[]).status,
            403,
            "{path} after a request with Authorization"
        );
        let preflight = Request::new("OPTIONS", &path).send(edge.node.addr).unwrap();
        assert_eq!(
            preflight.header("access-control-allow-headers"),
            Some("Authorization, Range, If-Range, If-Match, If-None-Match")
        );
    }
    assert_eq!(shared("/recordings/vod/film/index.m3u8", &[]), (false, all));

    edge.replace("http.pages = ['https://intranet.example']\n[[access.allow]]\nmay = ['play']\nfrom = ['127.0.0.1']");
    for path in protected() {
        assert_eq!(shared(&path, &[]), (true, None));
        assert_eq!(
            get(&path, &["Origin: https://evil.example"]).status,
            403,
            "{path}"
        );
        let listed = shared(&path, &["Origin: https://intranet.example"]);
        assert_eq!(listed, (true, Some("https://intranet.example".to_owned())));
    }
    let foreign = ["Origin: https://evil.example".to_owned()];
    assert!(bridge::WebSocket::open(edge.node.addr, "/live/a.flv", &foreign).is_err());
}

mod needs_system {
    use selvage_cluster_tests::fixture::Fixture;
    use selvage_cluster_tests::lab::field::network;
    use selvage_cluster_tests::lab::peer::{Nginx, program};
    use selvage_cluster_tests::lab::{PLAYER, Process, ports, until_some};

    use super::*;

    fn nginx(
        folder: &std::path::Path,
        listen: SocketAddr,
        edge: SocketAddr,
        location: &str,
    ) -> Nginx {
        let folder = folder.display();
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path {folder}/{it};"));
        let http = format!(
            "user root;\nhttp {{ access_log off; {} proxy_cache_path {folder}/cache keys_zone=all:1m;
             server {{ listen {listen}; location / {{ proxy_pass http://{edge}; proxy_http_version 1.1; {location} }} }} }}",
            temporary.concat()
        );
        Nginx::start_with("", &http)
    }

    #[test]
    fn clients_behind_nginx_and_haproxy_are_known_by_their_own_address() {
        let lab = network(30);
        let (here, far) = (lab.here().unwrap(), lab.host("client").unwrap());
        let folder = tempfile::tempdir().unwrap();
        let (settings, admin) = (
            Settings::new("listen.trusted_proxies = ['127.0.0.0/8']"),
            ports::any(),
        );
        let cluster =
            Cluster::start_with(1, 1, &[&settings.args()[..], &["--admin", &admin]].concat());
        let untrusting =
            selvage_cluster_tests::lab::cluster::Node::edge(1, &[cluster.origins[0].addr], &[]);
        let (edge, admin) = (cluster.edges[0].addr, cluster.edges[0].listener("admin"));
        let operate = |path: &str, body: serde_json::Value| {
            let request = Request::new("POST", path).body(body.to_string().as_bytes());
            let response = request.authorized().send(admin);
            response.unwrap().into_success().unwrap()
        };
        operate(
            "/api/v1/keys",
            serde_json::json!({"name": "amy", "key": secret("amy")}),
        );

        let [by_nginx, by_haproxy, to_untrusting] =
            [8001, 8002, 8003].map(|port| SocketAddr::from((here.addr(), port)));
        // As in docs/https.md#reverse-proxy.
        let location =
            "proxy_set_header Host $http_host; proxy_set_header X-Forwarded-For $remote_addr;
            proxy_set_header Forwarded ''; proxy_set_header X-Real-IP ''; proxy_buffering off;
            proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection $http_connection;";
        let _nginx = nginx(folder.path(), by_nginx, edge, location);
        let config = folder.path().join("haproxy.cfg");
        let text = format!(
            "global\n maxconn 100\ndefaults\n mode http\n option forwardfor\n timeout connect 60s\n timeout client 60s\n \
             timeout server 60s\nlisten a\n bind {by_haproxy}\n server edge {edge}\n\
             listen b\n bind {to_untrusting}\n server edge {}\n",
            untrusting.addr
        );
        std::fs::write(&config, text).unwrap();
        let _haproxy = Process::spawn(
            "haproxy",
            program("haproxy", "haproxy")
                .arg("-db")
                .arg("-f")
                .arg(&config),
        );
        until_some("HAProxy listens", SOON, || dial(to_untrusting).ok());

        let encoder = |url: String| {
            let mut ffmpeg = Fixture::H264.ffmpeg().command();
            ffmpeg.args([
                "-v",
                "warning",
                "-nostdin",
                "-re",
                "-stream_loop",
                "-1",
                "-i",
            ]);
            ffmpeg.arg(Fixture::H264.repeatable());
            ffmpeg.args(["-c", "copy", "-f", "flv", &url]);
            Process::spawn("ffmpeg", &far.place(&ffmpeg))
        };
        let spoofed = [
            "X-Forwarded-For: 127.0.0.1".to_owned(),
            "Host: localhost".to_owned(),
        ];
        let mut refused = Vec::new();
        for proxy in [by_nginx, by_haproxy, to_untrusting] {
            refused.push(encoder(format!("rtmpt://{proxy}/live/a")));
            let said = far.inside(|| publish(bridge::web_socket(proxy, &spoofed), "b"));
            assert_eq!(said.unwrap(), REFUSED, "{proxy}");
        }
        for ffmpeg in refused {
            let said = ffmpeg.wait(PLAYER).stderr;
            assert!(said.contains("A key is needed to publish"), "{said}");
        }
        let log = || cluster.edges[0].process.stderr();
        until("the refusals are logged", SOON, || {
            log().matches("access refused").count() >= 4
        });
        let refusals = log()
            .lines()
            .filter(|line| line.contains("access refused"))
            .map(str::to_owned)
            .collect::<Vec<_>>();
        assert_eq!(refusals.len(), 4, "{refusals:#?}");
        assert!(
            refusals
                .iter()
                .all(|line| line.contains(&format!("peer={} ", far.addr()))),
            "{refusals:#?}"
        );

        let key = secret("amy");
        let encoders = [(by_nginx, "c"), (by_haproxy, "d")]
            .map(|(proxy, name)| encoder(format!("rtmpt://{proxy}/live/{name}?key={key}")));
        until("both publish", PLAYER, || {
            log().matches(": publish begins").count() == 2
        });
        operate(
            "/api/v1/kicks",
            serde_json::json!({"address": far.addr(), "seconds": 600}),
        );
        for ffmpeg in encoders {
            ffmpeg.wait(PLAYER);
        }
        for proxy in [by_nginx, by_haproxy] {
            let ask = || {
                Request::new("GET", "/recordings/live/none.flv")
                    .send(proxy)
                    .unwrap()
                    .status
            };
            assert_eq!(far.inside(ask).unwrap(), 403, "{proxy}");
            assert_eq!(ask(), 404, "the ban is not about {proxy} itself");
        }
    }

    #[test]
    fn the_cache_of_nginx_keeps_open_segments_and_no_protected_ones() {
        let (setup, folder) = (MediaCluster::start(""), tempfile::tempdir().unwrap());
        let edge = setup.edge(1, "[[access.allow]]\nmay = ['play']\non = 'vod'");
        setup.issue(&edge, "amy");
        let cache = ports::free(1)[0];
        let location = "proxy_cache all; add_header X-Cache $upstream_cache_status;";
        let _nginx = nginx(folder.path(), cache, edge.node.addr, location);
        let get = |path: &str| {
            let response = Request::new("GET", path).send(cache).unwrap();
            format!(
                "{} {}",
                response.status,
                response.header("x-cache").unwrap_or("-")
            )
        };
        let open = setup.newest("/recordings/vod/film/index.m3u8");
        assert_eq!([get(&open), get(&open)], ["200 MISS", "200 HIT"]);
        let protected = format!(
            "{}?key={}",
            setup.newest("/live/a/live.m3u8"),
            secret("amy")
        );
        assert_eq!([get(&protected), get(&protected)], ["200 MISS", "200 MISS"]);
        setup.tell("key revoke amy");
        until("the revoked key is refused", SOON, || {
            get(&protected) == "403 -"
        });
    }
}
