//! What an operator finds in Jaeger, from the name of a stream or the address of a client.

use std::collections::BTreeSet;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::feed::Feed;
use selvage_cluster_tests::lab::jaeger::Jaeger;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Raw, dial_from_elsewhere};
use selvage_cluster_tests::lab::{
    Cluster, Live, PLAYER, Pace, Process, SOON, Settings, Span, Viewer, http, peer, ports, until,
    until_ok,
};

/// All secrets contain `hidden`.
const KEYS: &str = r#"
limits.guesses_per_second = 0
[[access.allow]]
may = ["publish", "play"]
on = "club"
key = "hidden-right"
[[access.allow]]
may = ["publish"]
key = "hidden-amy"
as = "live/amy"
from = ["192.0.2.0/24"]
[[access.allow]]
may = ["play"]
on = "tv"
"#;

const SCRIPT: &str = r#"
application.onConnect = function (client) {
    application.rejectConnection(client, "No subscription for " + client.uri);
};
"#;

/// A cluster that sends its spans to Jaeger.
struct Traced {
    jaeger: Jaeger,
    cluster: Cluster,
    _settings: Vec<Settings>,
}

impl Traced {
    /// Starts origins with these settings, and an edge for each of the others.
    fn start(origins: usize, origin: &str, edges: &[&str]) -> Self {
        let jaeger = Jaeger::start();
        let traced = |more: &str| Settings::new(&(jaeger.setting() + more));
        let mut settings = vec![traced(origin)];
        let mut cluster = Cluster::start_configured(origins, &settings[0].args(), 0, &[]);
        let addrs: Vec<_> = cluster.origins.iter().map(|origin| origin.addr).collect();
        for (number, edge) in edges.iter().enumerate() {
            let (edge, rtmfp) = (traced(&format!("shards = 1\n{edge}")), ports::any());
            let args = [&edge.args()[..], &["--rtmfp", &rtmfp]].concat();
            cluster.edges.push(Node::edge(number, &addrs, &args));
            settings.push(edge);
        }
        for edge in &cluster.edges {
            until("the edge is ready", SOON, || {
                edge.links() >= origins && edge.is_ready()
            });
        }
        Self {
            jaeger,
            cluster,
            _settings: settings,
        }
    }

    fn edge(&self, number: usize) -> SocketAddr {
        self.cluster.edges[number].addr
    }

    /// The error that both searches of the manual find, for a client at the test's own address.
    #[track_caller]
    fn error(&self, stream: &str, kind: &str, cause: &str) -> Span {
        let by_name = format!("selvage.stream.path={stream} error=true error.type={kind}");
        let span = self.jaeger.find(&by_name);
        assert!(
            span.says("otel.status_description").contains(cause),
            "{span:?}"
        );
        let by_address = format!("client.address={} error=true", ports::host());
        let found = self.jaeger.search("selvage-edge", &by_address);
        assert!(found.contains(&span), "{span:?}");
        span
    }

    /// Waits for the publish in the trace of a span. Jaeger stores the spans of a batch in any order.
    #[track_caller]
    fn publish_of(&self, span: &Span) -> Span {
        until_ok(SOON, || {
            let trace = self.jaeger.trace(span);
            let publish = trace.iter().find(|it| it.name == "publish").cloned();
            publish.ok_or_else(|| format!("no publish in {trace:#?}"))
        })
    }

    /// The spans of a service so far.
    fn all(&self, service: &str) -> Vec<Span> {
        let mut spans = self.jaeger.search(service, "");
        spans.retain(|span| span.service == service);
        spans
    }
}

/// Requests a page from the test's own address.
fn get(edge: SocketAddr, path: &str) -> http::Response {
    let request = http::Request::new("GET", path);
    let (head, socket) = request
        .begin(dial_from_elsewhere(edge).unwrap(), "1.0")
        .unwrap();
    head.finish(socket).unwrap()
}

/// Asks to publish or play from the test's own address. Returns the connection and the status.
fn ask(edge: SocketAddr, verb: &str, path: &str) -> (Raw, String) {
    let (app, name) = path.split_once('/').unwrap();
    let mut raw = Raw::connect_from_elsewhere(edge, app).unwrap();
    let stream = raw.create_stream().unwrap();
    let status = match verb {
        "publish" => raw.publish(stream, name),
        _ => raw.play(stream, name),
    };
    (raw, status.unwrap())
}

fn small() -> Pace {
    Pace {
        key_bytes: 2_000,
        ..Pace::default()
    }
}

#[test]
fn refusals_are_found_with_their_cause_and_without_secrets() {
    let apps = tempfile::tempdir().unwrap();
    std::fs::create_dir(apps.path().join("tv")).unwrap();
    std::fs::write(apps.path().join("tv/main.asc"), SCRIPT).unwrap();
    // It takes connections, and never answers.
    let webhook = TcpListener::bind(ports::any()).unwrap();
    let asking = format!(
        "[access.ask]\nurl = 'http://{}/?hidden'\nabout = ['publish', 'play']\ntimeout = '300ms'",
        webhook.local_addr().unwrap()
    );
    let origin = format!(
        "apps.event_time = '60s'\napps.folder = '{}'",
        apps.path().display()
    );
    let traced = Traced::start(1, &origin, &[KEYS, &asking]);
    let (ruled, asking) = (traced.edge(0), traced.edge(1));

    for (verb, name) in [("publish", "club/a"), ("play", "club/b")] {
        ask(ruled, verb, &format!("{name}?key=hidden-wrong"));
    }
    for path in ["club/c/index.m3u8", "club/d.flv", "recordings/club/e.mp4"] {
        assert_eq!(get(ruled, &format!("/{path}?key=hidden-wrong")).status, 403);
    }
    assert_eq!(get(ruled, "/tv/a/index.m3u8?key=hidden-tv").status, 403);
    assert!(Raw::connect_from_elsewhere(ruled, "tv?pass=hidden").is_err());
    ask(asking, "publish", "live/f?token=hidden-token");
    ask(asking, "play", "live/g");
    assert_eq!(get(asking, "/live/h/index.m3u8").status, 503);
    // Keys in place of names: from a wrong network, mistyped, known only to the webhook, and played.
    ask(ruled, "publish", "live/hidden-amy");
    ask(ruled, "publish", "typo/hidden-any");
    ask(asking, "publish", "hook/hidden-hook");
    let (_, status) = ask(ruled, "play", "club/hidden-right?key=hidden-right");
    assert_eq!(status, "NetStream.Play.Start");
    let url = format!(
        "rtmfp://{}/club/i?key=hidden-wrong",
        traced.cluster.rtmfp(0)
    );
    Process::selvage("player", ["play", &url]).wait(SOON);

    for (stream, operation, protocol, format) in [
        ("club/a", "publish", "rtmp", ""),
        ("club/b", "play", "rtmp", ""),
        ("club/c", "play", "http", "hls"),
        ("club/d", "play", "http", "flv"),
        ("club/e", "play", "http", "file"),
    ] {
        let span = traced.error(stream, "wrong_key", "The key is not valid");
        let how = ["network.protocol.name", "selvage.format"].map(|key| span.says(key));
        assert_eq!((&span.name[..], how), (operation, [protocol, format]));
    }
    let jaeger = &traced.jaeger;
    jaeger.find(
        "selvage.stream.key=club/_definst_/i error.type=wrong_key network.protocol.name=rtmfp",
    );

    let rejected = traced.error("tv/a", "script_rejected", "No subscription for");
    assert_eq!(jaeger.child(&rejected, "gate.script").status, "ERROR");
    // An RTMP client is rejected before it names a stream.
    let connect =
        jaeger.find("selvage.app=tv error.type=script_rejected network.protocol.name=rtmp");
    assert_eq!(connect.name, "connect");
    assert_eq!(connect.says("client.address"), ports::host().to_string());

    for stream in ["live/f", "live/g", "live/h"] {
        let span = traced.error(stream, "webhook_timeout", "does not answer");
        assert_eq!(jaeger.child(&span, "gate.webhook").status, "ERROR");
    }

    traced.error("live/amy", "not_allowed", "Clients at this address");
    traced.error("typo/***", "not_allowed", "Clients at this address");
    traced.error("hook/***", "webhook_timeout", "does not answer");
    jaeger.find("selvage.stream.path=club/*** selvage.play.media=false");
    let all = format!(
        "{:#?}",
        [traced.all("selvage-edge"), traced.all("selvage-origin")]
    );
    assert!(!all.contains("hidden"), "{all}");
}

#[test]
fn a_flood_of_refusals_has_few_spans_and_addresses_can_be_left_out() {
    const FLOOD: usize = 500;
    let private = format!("trace.client_address = false\n{KEYS}");
    let traced = Traced::start(1, "", &[&private]);
    let mut flooder = Raw::connect_from_elsewhere(traced.edge(0), "club").unwrap();
    let (stream, began) = (flooder.create_stream().unwrap(), std::time::Instant::now());
    for _ in 0..FLOOD {
        assert_eq!(
            flooder.play(stream, "flood").unwrap(),
            "NetStream.Play.Failed"
        );
    }
    // The budget of an address grows with the time.
    let most = 100 + 10 * (1 + usize::try_from(began.elapsed().as_secs()).unwrap());
    // Another address is still traced.
    assert_eq!(http::get(traced.edge(0), "/club/other.flv").unwrap().0, 403);
    traced
        .jaeger
        .find("selvage.stream.path=club/other error.type=no_key");

    let spans = until_ok(SOON, || {
        let spans = traced.all("selvage-edge");
        let refused = spans
            .iter()
            .filter(|it| it.says("selvage.stream.path") == "club/flood");
        let refused = refused.count();
        assert!(refused <= most, "{refused} spans");
        let omitted = spans
            .iter()
            .map(|it| it.says("selvage.spans.omitted").parse().unwrap_or(0));
        let counted = refused + omitted.sum::<usize>();
        (counted == FLOOD)
            .then_some(spans)
            .ok_or(format!("{counted} are counted"))
    });
    let keys: BTreeSet<_> = spans
        .iter()
        .flat_map(|span| span.attributes.keys())
        .collect();
    assert!(
        !keys.iter().any(|key| key.starts_with("client.")),
        "{keys:?}"
    );
}

#[test]
fn viewers_without_a_publisher_or_an_origin_are_found() {
    // Both wait for the same ten seconds.
    std::thread::scope(|scope| {
        scope.spawn(without_a_publisher);
        without_an_origin();
    });
}

/// Waits in vain for `live/rtmp`, `live/hls` and `live/flv`. Returns the viewer that stays.
fn wait_in_vain(edge: SocketAddr, status: u16) -> Raw {
    let (viewer, _) = ask(edge, "play", "live/rtmp");
    std::thread::scope(|scope| {
        for path in ["/live/hls/index.m3u8", "/live/flv.flv"] {
            scope.spawn(move || assert_eq!(get(edge, path).status, status));
        }
    });
    viewer
}

fn without_a_publisher() {
    let traced = Traced::start(1, "", &["access.open = true"]);
    let _viewer = wait_in_vain(traced.edge(0), 404);
    let [rtmp, hls, _] = ["live/rtmp", "live/hls", "live/flv"]
        .map(|stream| traced.error(stream, "not_published", "no publisher"));
    assert_eq!(hls.says("http.response.status_code"), "404");
    // The trace shows the origin's answer, and that the viewer gets video in the end.
    traced.jaeger.child(&hls, "fabric.subscribe");
    let _live = Live::publish(traced.edge(0), "live", "rtmp", small());
    let started = traced.jaeger.child(&rtmp, "play.start");
    assert_eq!(started.says("selvage.play.media"), "true");

    assert_eq!(
        get(traced.edge(0), "/recordings/live/old/index.m3u8").status,
        404
    );
    let mut raw = Raw::connect_from_elsewhere(traced.edge(0), "vod").unwrap();
    let stream = raw.create_stream().unwrap();
    let args = [Amf::Null, Amf::text("film"), Amf::Number(5_000.0)];
    raw.command(stream, "play", 0.0, &args).unwrap();
    traced.error("live/old", "not_recorded", "Nothing is recorded");
    traced.error("vod/film", "not_recorded", "Nothing is recorded");
}

fn without_an_origin() {
    let mut traced = Traced::start(1, "", &["access.open = true"]);
    let edge = traced.edge(0);
    // The gate knows all that it needs when it has granted a publish.
    assert_eq!(
        ask(edge, "publish", "live/before").1,
        "NetStream.Publish.Start"
    );
    traced.cluster.origins[0].process.kill();
    until("the edge notices", SOON, || {
        !traced.cluster.edges[0].is_ready()
    });
    std::thread::scope(|scope| {
        scope.spawn(|| ask(edge, "publish", "live/encoder"));
        let _viewer = wait_in_vain(edge, 503);
        for stream in ["live/rtmp", "live/hls", "live/flv"] {
            traced.error(stream, "origin_unreachable", "cannot reach an origin");
        }
    });
    traced.error("live/encoder", "timeout", "cannot reach an origin");
}

#[test]
fn an_hls_viewer_has_one_span_and_one_for_each_error() {
    let traced = Traced::start(1, "", &[""]);
    let (edge, jaeger) = (traced.edge(0), &traced.jaeger);
    let mut feed = Feed::publish(edge, "a", &Fixture::H264.lasting(12));
    feed.send(160);
    let playlist = get(edge, "/live/a/live.m3u8").text();
    let segment = playlist.lines().rfind(|line| line.ends_with(".m4s"));
    let segment = segment.expect(&playlist);
    for _ in 0..20 {
        assert_eq!(get(edge, &format!("/live/a/{segment}")).status, 200);
    }
    let missing = ["init-0.mp4", "nothing.m4s"];
    for file in missing {
        assert_eq!(get(edge, &format!("/live/a/{file}")).status, 404);
    }

    let play = jaeger.find("selvage.stream.path=live/a selvage.format=hls selvage.play.media=true");
    for file in missing {
        let error = jaeger.find(&format!(
            "selvage.file={file} http.response.status_code=404"
        ));
        assert!(error.is_part_of(&play), "{error:?}");
    }
    traced.error("live/a", "not_found", "");
    let mut names: Vec<_> = traced
        .all("selvage-edge")
        .into_iter()
        .map(|it| it.name)
        .collect();
    names.retain(|name| name.starts_with("play"));
    names.sort();
    assert_eq!(names, ["play", "play.error", "play.error"]);
    let publish = jaeger.find("selvage.stream.path=live/a network.protocol.name=rtmp");
    assert!(
        play.links.iter().any(|(trace, _)| *trace == publish.trace),
        "{play:?}"
    );

    // An encoder that disappears is an error of the stream.
    drop(feed);
    let lost = jaeger.find("selvage.stream.path=live/a error.type=publisher_lost");
    assert_eq!(lost.name, "unpublish");
}

#[test]
fn slow_viewers_are_found() {
    let traced = Traced::start(1, "", &[""]);
    let edge = traced.edge(0);
    let heavy = Pace {
        every: Duration::from_millis(1),
        key_bytes: 300_000,
        on_request: true,
        ..Pace::default()
    };
    let live = Live::publish(edge, "live", "a", heavy);
    live.go_on(20);
    let (mut rtmp, _) = ask(edge, "play", "live/a");
    rtmp.read_media().unwrap();
    let request = http::Request::new("GET", "/live/a.flv");
    let (_, flv) = request
        .begin(dial_from_elsewhere(edge).unwrap(), "1.1")
        .unwrap();
    // Twice what sockets and backlogs hold. More could take so long that the edge closes both viewers.
    live.go_on(2_000);
    while rtmp.next_status().unwrap() != "NetStream.Play.InsufficientBW" {}
    // The viewer over HTTP has lost frames only once the edge has received all of that.
    let newest = live.newest();
    while rtmp.read_media().unwrap().body != newest.body {}
    drop(flv);

    traced.error("live/a", "slow_viewer", "The viewer");
    for protocol in ["rtmp", "http"] {
        let tags = format!("error.type=slow_viewer network.protocol.name={protocol}");
        assert_eq!(traced.jaeger.find(&tags).name, "play.error");
    }
}

#[test]
fn a_frame_has_one_named_branch_for_each_edge_that_waited_for_it() {
    let traced = Traced::start(1, "", &["trace.frames = 1", "", ""]);
    let jaeger = &traced.jaeger;
    let pace = Pace {
        on_request: true,
        ..small()
    };
    let live = Live::publish(traced.edge(0), "live", "a", pace);
    let _early = [0, 1].map(|edge| Viewer::play(traced.edge(edge), "live", "a"));
    for edge in ["edge-0", "edge-1"] {
        until_ok(SOON, || {
            let spans = jaeger.search("selvage-edge", "selvage.stream.key=live/_definst_/a");
            let is_it = |it: &Span| it.name == "stream.notify" && it.node == edge;
            spans
                .iter()
                .any(is_it)
                .then_some(())
                .ok_or(format!("{edge} has not subscribed"))
        });
    }
    // One key frame, and a few others.
    live.go_on(20);
    let frame = jaeger.find("selvage.edge=edge-0 selvage.stream.path=live/a");
    let down = |from: &Span, names: &[&str]| {
        names
            .iter()
            .fold(from.clone(), |span, name| jaeger.child(&span, name))
    };
    let at_origin = down(
        &frame,
        &["frame.read", "frame.edge.queue", "frame.hop.origin"],
    );
    for edge in ["edge-0", "edge-1"] {
        let branch = format!("frame.to {edge}");
        let at_edge = down(
            &at_origin,
            &[&branch, "frame.origin.backlog", "frame.hop.edge"],
        );
        assert_eq!(jaeger.child(&at_edge, "frame.edge.backlog").node, edge);
    }

    // This viewer begins with the same frame.
    let late = Viewer::play(traced.edge(2), "live", "a");
    late.until_got(&live.sent().pop().unwrap());
    // Spans of an origin arrive in order, and this one is later than any of the frame.
    let _other = Live::publish(traced.edge(0), "live", "b", pace);
    let other = jaeger.find("selvage.stream.path=live/b");
    down(&other, &["fabric.publish", "origin.publish"]);
    let mut branches: Vec<_> = jaeger.trace(&frame).into_iter().map(|it| it.name).collect();
    branches.retain(|name| name.starts_with("frame.to"));
    branches.sort();
    assert_eq!(branches, ["frame.to edge-0", "frame.to edge-1"]);
}

#[test]
fn a_frame_is_followed_through_hls_ffmpeg_and_a_push() {
    let destination = Cluster::start(1, 1);
    let settings = format!(
        "trace.frames = 1\n{}[[push]]\nname = 'copy'\nstreams = 'live/a'\nurl = '{}'\n\
         [[renditions]]\nstreams = 'live/a'\ntranscode = [{{ height = 36, bitrate = '30k' }}]\n",
        selvage_cluster_tests::lab::jobs::with_ffmpeg(),
        destination.url(0, "live", "b")
    );
    let traced = Traced::start(1, "", &[&settings]);
    let _encoder = peer::publish(Fixture::H264, &traced.cluster.url(0, "live", "a"));
    let spans = until_ok(PLAYER, || {
        let _viewer = http::get(traced.edge(0), "/live/a/live.m3u8");
        let spans = traced
            .jaeger
            .search("selvage-edge", "selvage.stream.path=live/a");
        let mut wanted = ["frame.hls.segment", "frame.ffmpeg", "frame.push.write"].into_iter();
        match wanted.find(|name| spans.iter().all(|it| it.name != *name)) {
            Some(name) => Err(format!("there is no span {name}")),
            None => Ok(spans),
        }
    });
    for (name, parent) in [
        ("frame.hls.part", "frame.hop.edge"),
        ("frame.hls.segment", "frame.hls.part"),
        ("frame.ffmpeg", "frame.hop.edge"),
        ("frame.push.write", "frame.hop.edge"),
    ] {
        let span = spans.iter().find(|it| it.name == name).unwrap();
        let parent = spans
            .iter()
            .find(|it| it.name == parent && span.is_part_of(it));
        assert_eq!(parent.map(|it| it.times.1), Some(span.times.0), "{span:?}");
    }
    let segment = spans
        .iter()
        .find(|it| it.name == "frame.hls.segment")
        .unwrap();
    let delay: u64 = segment.says("selvage.frame.delay_us").parse().unwrap();
    assert!(
        delay >= (segment.times.1 - segment.times.0) / 1_000,
        "{segment:?}"
    );
}

#[test]
fn failed_viewers_publishes_and_a_drain_are_exported_whatever_the_sampling() {
    let mut traced = Traced::start(1, "", &["trace.sample = 0\ndrain_grace = '1s'"]);
    let edge = traced.edge(0);
    let _live = Live::publish(edge, "live", "a", small());
    let viewer = Viewer::play(edge, "live", "a");
    until("the viewer has media", SOON, || {
        viewer.look(|it| !it.media.is_empty())
    });
    for number in 0..20 {
        assert_eq!(
            get(edge, &format!("/recordings/live/none-{number}.flv")).status,
            404
        );
    }
    traced.cluster.edges[0].process.terminate();
    for number in 0..20 {
        traced.jaeger.find(&format!(
            "selvage.stream.path=live/none-{number} error=true"
        ));
    }
    let end = traced
        .jaeger
        .find("selvage.stream.path=live/a error.type=drained");
    traced.publish_of(&end);
    let spans = traced
        .jaeger
        .search("selvage-edge", "selvage.stream.path=live/a");
    assert!(spans.iter().all(|it| it.name != "play"), "{spans:#?}");
}

#[test]
fn a_recording_is_a_part_of_its_publish() {
    let traced = Traced::start(2, "record.copies = 2", &[""]);
    let (edge, jaeger) = (traced.edge(0), &traced.jaeger);
    let pace = Pace {
        every: Duration::from_millis(1),
        ..small()
    };
    let live = Live::record(edge, "a", pace);
    until("more segments are copied than traced", SOON, || {
        let mut origins = traced.cluster.origins.iter();
        origins.all(|origin| origin.recorded().len() > 4)
    });
    live.leave();
    let publish = jaeger.find("selvage.stream.path=live/a client.address=127.0.0.1");
    let publish = traced.publish_of(&publish);
    let record = ["fabric.publish", "origin.publish", "record"]
        .iter()
        .fold(publish, |span, name| jaeger.child(&span, name));
    let trace = jaeger.trace(&record);
    let carried = trace.iter().find(|it| it.name == "origin.publish").unwrap();
    let by_broadcast = format!("selvage.broadcast={}", carried.says("selvage.epoch"));
    assert!(
        jaeger
            .search("selvage-origin", &by_broadcast)
            .contains(carried),
        "{carried:?}"
    );
    let copy = jaeger.child(&jaeger.child(&record, "record.segment"), "record.copy");
    assert_ne!(copy.says("selvage.origin"), record.node);
    let end = jaeger.child(&record, "record.end");
    assert!(
        end.says("selvage.segments").parse::<u32>().unwrap() > 4,
        "{end:?}"
    );

    assert_eq!(get(edge, "/recordings/live/a.flv").status, 200);
    jaeger.find("selvage.recorded=true selvage.format=file selvage.play.media=true");
    let spans = traced.all("selvage-origin");
    assert!(
        spans
            .iter()
            .filter(|it| it.name == "record.segment")
            .count()
            <= 3
    );
    let orphans: Vec<_> = spans.iter().filter(|it| it.parent.is_empty()).collect();
    assert!(orphans.is_empty(), "{orphans:#?}");
}
