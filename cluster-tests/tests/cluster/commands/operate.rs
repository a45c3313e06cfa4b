//! Tools for operators: metrics, probes, status, drain.

use std::io::Write as _;
use std::net::SocketAddr;
use std::process::Stdio;
use std::time::Instant;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::process::Finished;
use selvage_cluster_tests::lab::{
    Cluster, Live, Pace, Process, SOON, Viewer, http, ports, until, until_costly, until_ok,
};

#[test]
fn every_node_exports_its_metrics() {
    pages_of_a_cluster();
}

/// Checks the metrics of all nodes, and returns their pages.
fn pages_of_a_cluster() -> Vec<String> {
    let started = Instant::now();
    let cluster = Cluster::start(3, 2);
    let live = Live::publish(cluster.edges[0].addr, "live", "a", Pace::real());
    let viewers: Vec<_> = (0..3)
        .map(|_| Viewer::play(cluster.edges[1].addr, "live", "a"))
        .collect();
    live.go_on(50);
    // Viewers begin at the newest key frame, so at first the bytes played may be fewer than the bytes published.
    until("each viewer has half of the stream", SOON, || {
        viewers.iter().all(|it| 2 * it.count() > live.count())
    });
    let last = live.sent().pop().expect("something was sent");
    for viewer in &viewers {
        viewer.until_got(&last);
    }

    let ingest = scrape_with(&cluster.edges[0], "selvage_streams{role=\"published\"} 1");
    assert_eq!(sum(&ingest, "selvage_connections{protocol=\"rtmp\"}"), 1.0);
    assert!(sum(&ingest, "selvage_media_frames_published_total") >= 50.0);
    let playout = scrape_with(&cluster.edges[1], "selvage_viewers 3");
    assert_eq!(sum(&playout, "selvage_origins_reachable"), 3.0);
    let delivered = sum(&playout, "selvage_media_delivery_seconds_count");
    assert!(delivered >= 1.0, "{delivered} deliveries");
    let took = sum(&playout, "selvage_media_delivery_seconds_sum") / delivered;
    let longest = started.elapsed().as_secs_f64();
    assert!(0.0 < took && took < longest, "a delivery took {took} s");
    let bytes = |page: &str, direction| {
        let labels = format!("{{direction=\"{direction}\",protocol=\"rtmp\"}}");
        sum(page, &format!("selvage_client_bytes_total{labels}"))
    };
    assert!(bytes(&playout, "out") > bytes(&ingest, "in"), "fanned out");

    // On a busy machine, there may be an election at any time, and a follower may apply the claim late.
    let with_claim = |origin| scrape_with(origin, "selvage_ledger_entries{kind=\"stream\"} 1");
    let origins = until_costly("the origins have one leader and both edges", SOON, || {
        let pages: Vec<_> = cluster.origins.iter().map(with_claim).collect();
        let all = |name: &str| pages.iter().map(|page| sum(page, name)).sum::<f64>();
        let counts = ["selvage_raft_leader", "selvage_raft_leader_known"].map(all);
        (counts == [1.0, 3.0] && all("selvage_edges_attached") == 2.0).then_some(pages)
    });
    let all = |name: &str| origins.iter().map(|page| sum(page, name)).sum::<f64>();
    assert_eq!(all("selvage_raft_members{role=\"voter\"}"), 9.0);
    assert_eq!(all("selvage_origin_streams_published"), 1.0);
    for disk in ["append", "sync"] {
        assert!(all(&format!("selvage_raft_{disk}_seconds_count")) >= 3.0);
    }
    // The leader measures the time to commit, at least for the claim of the name.
    assert!(all("selvage_raft_commit_seconds_count") >= 1.0);
    assert!(all("selvage_origin_frames_total{what=\"taken\"}") >= 50.0);

    [ingest, playout].into_iter().chain(origins).collect()
}

#[test]
fn the_configured_number_of_streams_have_their_own_series() {
    pages_with_streams();
}

/// Checks the series of streams. Returns a page with plain names, and one with a hostile name.
fn pages_with_streams() -> [String; 2] {
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("node.toml");
    std::fs::write(&config, "[metrics]\nstreams = 2\n").unwrap();
    let config = ["--config", config.to_str().unwrap()];
    let cluster = Cluster::start_configured(1, &config, 2, &config);
    let series = |stream: &str| {
        format!(
            "{{app=\"live\",instance=\"_definst_\",stream=\"{stream}\",vhost=\"_defaultVHost_\"}}"
        )
    };
    let publish = |name| Live::publish(cluster.edges[0].addr, "live", name, Pace::real());
    let watch = |name| Viewer::play(cluster.edges[1].addr, "live", name);
    let lives = ["a", "b"].map(publish);
    let viewers = [watch("a"), watch("a"), watch("b")];
    for (live, viewer) in lives.iter().zip([&viewers[0], &viewers[2]]) {
        live.go_on(20);
        // The viewer must join first, or it may start after the message that the test waits for.
        until("the viewer has joined", SOON, || viewer.count() > 0);
        viewer.until_got(&live.sent().pop().expect("something was sent"));
    }
    let both = format!("selvage_stream_viewers{} 2", series("a"));
    let page = scrape_with(&cluster.edges[1], &both);
    let viewing = |page: &str, name| sum(page, &format!("selvage_stream_viewers{}", series(name)));
    assert_eq!((viewing(&page, "a"), viewing(&page, "b")), (2.0, 1.0));
    let page = scrape(&cluster.origins[0]);
    for name in ["a", "b"] {
        let of = |figure: &str| sum(&page, &format!("selvage_stream_{figure}{}", series(name)));
        assert_eq!((of("published"), of("edges")), (1.0, 1.0));
        assert!(of("frames_total") >= 20.0);
        assert!(of("media_bytes_total") > of("frames_total"));
    }
    let plain = page;
    // A third stream has no metrics of its own, whatever its name, until one of the others
    // ends.
    let third = publish("\"} 1 selvage_stream_viewers 7");
    third.go_on(2);
    until_costly("the origin has the third", SOON, || {
        let without = sum(
            &scrape(&cluster.origins[0]),
            "selvage_streams_without_series",
        );
        (without == 1.0).then_some(())
    });
    let [first, second] = lives;
    first.leave();
    drop(viewers);
    let hostile = until_costly("the third has taken the place of the first", SOON, || {
        let page = scrape(&cluster.origins[0]);
        let has_series = sum(&page, "selvage_streams_without_series") == 0.0
            && page.contains(r#"stream="\"} 1 selvage_stream_viewers 7","#);
        has_series.then_some(page)
    });
    second.leave();
    third.leave();
    [plain, hostile]
}

#[test]
fn an_operator_sees_the_cluster_and_drains_an_edge() {
    let operated = ["--admin", &ports::any()];
    let mut cluster = Cluster::start_configured(3, &operated, 2, &operated);
    let live = Live::publish(cluster.edges[0].addr, "live", "a", Pace::real());
    live.go_on(10);
    let admin = operators(&mut cluster.origins[1]);
    until_costly("the origin has heard of the publisher", SOON, || {
        let told = status(admin);
        let lists = |list: &str, key: &str, value: &serde_json::Value| {
            let rows = told[list].as_array().expect("a list");
            rows.iter().filter(|row| row[key] == *value).count()
        };
        let is_complete = told["role"] == "origin"
            && lists("origins", "role", &"leader".into()) == 1
            && lists("streams", "edge", &"edge-0".into()) == 1
            && lists("edges", "published", &1.into()) == 1
            && lists("edges", "published", &0.into()) == 1;
        is_complete.then_some(())
    });
    let table = selvage(&["status", "--admin", &admin.to_string()]).well("status");
    assert!(table.stdout.contains("origins (3)"), "{}", table.stdout);
    assert!(table.stdout.contains("edges (2)"), "{}", table.stdout);

    let http = cluster.edges[0].http.to_string();
    selvage(&["probe", "ready", "--http", &http]).well("probe");
    let admin = operators(&mut cluster.edges[0]);
    assert_eq!(status(admin)["published"], 1);
    // The publisher stays, and the operator learns about it.
    let at = admin.to_string();
    let drained = selvage(&["drain", "--admin", &at, "--wait", "300ms"]);
    assert_eq!(drained.status.code(), Some(4), "{}", drained.stderr);
    assert!(drained.stderr.contains("1 are left"), "{}", drained.stderr);
    let unready = selvage(&["probe", "--http", &http]);
    assert_eq!(unready.status.code(), Some(1));
    assert!(unready.stderr.contains("draining"), "{}", unready.stderr);
    selvage(&["probe", "live", "--http", &http]).well("probe");
    live.leave();
    let edge = cluster.edges.remove(0);
    let ended = edge.process.wait(SOON);
    assert!(ended.status.success(), "{}", ended.stderr);
    // Draining a node that has ended succeeds.
    let again = selvage(&["drain", "--admin", &at]);
    assert_eq!(again.status.code(), Some(3), "{}", again.stderr);
}

#[test]
fn remote_operators_need_a_token() {
    let folder = tempfile::tempdir().unwrap();
    let token = folder.path().join("token");
    std::fs::write(&token, "open s3cret\n").unwrap();
    let config = folder.path().join("edge.toml");
    let text = format!("[admin]\nlisten = \"0.0.0.0:0\"\ntoken_file = {token:?}\n");
    std::fs::write(&config, text).unwrap();
    let config = config.to_str().unwrap();
    let mut cluster = Cluster::start_with(1, 1, &["--config", config]);
    let port = operators(&mut cluster.edges[0]).port();
    let at = format!("127.0.0.1:{port}");
    let asked = selvage(&["status", "--admin", &at]);
    assert_eq!(asked.status.code(), Some(1), "{}", asked.stdout);
    assert!(asked.stderr.contains("token"), "{}", asked.stderr);
    let token = token.to_str().unwrap();
    let told = selvage(&["status", "--admin", &at, "--token-file", token]).well("status");
    assert!(told.stdout.contains("role=edge"), "{}", told.stdout);
}

/// The cluster's status at a node's admin listener.
#[track_caller]
fn status(admin: SocketAddr) -> serde_json::Value {
    let at = admin.to_string();
    let told = selvage(&["status", "--json", "--admin", &at]).well("status");
    serde_json::from_str(&told.stdout).expect("JSON")
}

#[track_caller]
fn operators(node: &mut Node) -> SocketAddr {
    let id = node.id.clone();
    node.process.listening(&id, "admin")
}

#[track_caller]
fn selvage(args: &[&str]) -> Finished {
    Process::selvage(&args.join(" "), args).wait(SOON)
}

#[track_caller]
fn scrape(node: &Node) -> String {
    let (status, page) = http::get(node.http, "/metrics").expect("a page");
    assert_eq!(status, 200);
    page
}

/// Waits until the node's metrics have this line. A scrape does not update values that take more than a second to read.
#[track_caller]
fn scrape_with(node: &Node, line: &str) -> String {
    until_ok(SOON, || match scrape(node) {
        page if page.lines().any(|it| it == line) => Ok(page),
        page => Err(format!("no {line} in {page}")),
    })
}

/// The sum of all samples that start with this text.
#[track_caller]
fn sum(page: &str, sample: &str) -> f64 {
    let mut found = page.lines().filter_map(|line| {
        let (name, value) = line.rsplit_once(' ')?;
        let same = name == sample || name.split('{').next() == Some(sample);
        same.then(|| value.parse::<f64>().expect("a number"))
    });
    let first = found
        .next()
        .unwrap_or_else(|| panic!("no {sample} in {page}"));
    first + found.sum::<f64>()
}

mod needs_system {
    use super::*;

    /// Checks a page with Prometheus's own tool.
    #[track_caller]
    fn check(page: &str) {
        let mut tool = program("promtool", "prometheus")
            .args(["check", "metrics"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("promtool starts");
        tool.stdin
            .take()
            .expect("piped")
            .write_all(page.as_bytes())
            .expect("it reads");
        let said = tool.wait_with_output().expect("it ends");
        let words = [said.stdout, said.stderr].concat();
        let words = String::from_utf8_lossy(&words);
        assert!(said.status.success(), "promtool: {words}");
    }

    #[test]
    fn promtool_accepts_the_metrics_of_every_node() {
        for page in pages_of_a_cluster() {
            check(&page);
        }
    }

    #[test]
    fn promtool_accepts_the_series_of_streams_whatever_their_names() {
        for page in pages_with_streams() {
            check(&page);
        }
    }
}
