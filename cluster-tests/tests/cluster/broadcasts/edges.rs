//! After status 200 for a change that closes media, no edge serves that media, whether the edge is connected or not.

use std::net::SocketAddr;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::netstream::NetStream;
use selvage_cluster_tests::lab::numbered::{FrameId, Manual, frames_in, frames_of, watched};
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::valve::{Flow, Valve};
use selvage_cluster_tests::lab::{Api, Cluster, PLAYER, SOON, Viewer, ports, until, until_some};

use super::{
    RECORDING, create, frames_at, live_frames, live_segments, segments, send, until_off_air,
};

const FRAMES: u32 = 300;

const HIDE: &str = r#"POST /broadcasts/latest?stream=live/choir {"visibility":"hidden"}"#;
const TRIM: &str = r#"POST /broadcasts/latest/trim?stream=live/choir {"from_ms":0,"to_ms":3000}"#;
const DELETE: &str = "DELETE /broadcasts/latest?stream=live/choir";
const ERASE: &str = "DELETE /recordings/live/choir";
const MAKE_PRIVATE: &str = r#"POST /channels/choir {"private":true}"#;

/// An origin, a connected edge, and an edge behind a valve. Both edges have one broadcast in their memory.
struct Cached {
    _origin: Node,
    api: Api,
    valve: Valve,
    near: Node,
    far: Node,
    /// The paths of the broadcast's segments.
    names: Vec<String>,
}

impl Cached {
    fn start() -> Self {
        let addr = ports::free(1)[0];
        let valve = Valve::before(addr);
        // An edge would go around the valve to the origin's advertised address.
        let args = [
            "--advertise".into(),
            valve.addr.to_string(),
            "--admin".into(),
            ports::any(),
        ];
        let mut origin = Node::listening(0, addr, &args);
        let api = Api {
            addr: origin.process.listening("origin-0", "admin"),
            token: selvage_cluster_tests::lab::api::TOKEN.to_owned(),
        };
        let (near, far) = (
            Node::edge(0, &[addr], &[]),
            Node::edge(1, &[valve.addr], &[]),
        );
        api.until("/overview", |overview| overview["edges"] == 2);
        record(&api, near.addr);
        let names = segments(near.addr, "");
        for edge in [near.addr, far.addr] {
            until("the edge has the broadcast", SOON, || {
                frames_at(edge, ".flv") == frames_of(1, FRAMES)
            });
            assert_eq!(served(edge, &names).len(), FRAMES as usize);
        }
        Self {
            _origin: origin,
            api,
            valve,
            near,
            far,
            names,
        }
    }

    /// A channel's change gets 503 for as long as the origin knows of an edge that does not confirm it.
    fn acknowledge(&self, change: &str) {
        let api = &self.api;
        if change == MAKE_PRIVATE {
            until("the change is acknowledged", SOON, || {
                api.ask(change).0 == 200
            });
        } else {
            api.must(change);
        }
    }
}

/// Records and ends one public broadcast.
fn record(api: &Api, edge: SocketAddr) {
    let link = create(api, false);
    let mut encoder = Manual::publish(edge, "choir");
    send(&mut encoder, (edge, &link), 1, 0..FRAMES);
    encoder.finish();
    until_off_air(api);
    api.must("POST /broadcasts/latest/end?stream=live/choir {}");
}

/// The numbers of the frames that a stranger gets as a file, or by the names of segments.
fn served(edge: SocketAddr, names: &[String]) -> Vec<u32> {
    let paths = names.iter().map(String::as_str).chain([".flv"]);
    let bodies = std::thread::scope(|scope| {
        // An edge closes the connection of a viewer whose grant ends.
        let get = move |path| {
            Request::new("GET", &format!("{RECORDING}{path}"))
                .send(edge)
                .ok()?
                .into_success()
                .ok()
        };
        let asked = Vec::from_iter(paths.map(|path| scope.spawn(move || get(path))));
        Vec::from_iter(asked.into_iter().filter_map(|body| body.join().unwrap()))
    });
    let frames = bodies.iter().flat_map(|body| frames_in(body));
    let mut numbers = Vec::from_iter(frames.map(|frame| frame.number));
    numbers.sort_unstable();
    numbers.dedup();
    numbers
}

/// The change leaves the first `kept` frames to strangers.
fn check(change: &str, flow: Flow, kept: u32) {
    let cached = Cached::start();
    let (kept, names) = (Vec::from_iter(0..kept), &cached.names);
    cached.valve.set(flow);
    cached.acknowledge(change);
    assert_eq!(served(cached.far.addr, names), [0; 0], "the cut-off edge");
    assert_eq!(served(cached.near.addr, names), kept, "the connected edge");

    cached.valve.set(Flow::Open);
    until("the edge has returned", SOON, || {
        assert!(served(cached.far.addr, names).len() <= kept.len());
        let playlist = Request::new("GET", &format!("{RECORDING}/index.m3u8"));
        playlist.send(cached.far.addr).unwrap().status != 503
    });
    assert_eq!(
        served(cached.far.addr, names),
        kept,
        "the edge that has returned"
    );
}

#[test]
fn a_hidden_broadcast_leaves_an_edge_whose_connections_hang() {
    check(HIDE, Flow::Blocked, 0);
}

#[test]
fn a_trimmed_end_leaves_an_edge_whose_connections_are_refused() {
    check(TRIM, Flow::Closed, 30);
}

#[test]
fn a_deleted_broadcast_leaves_an_edge_whose_connections_are_refused() {
    check(DELETE, Flow::Closed, 0);
}

#[test]
fn a_deleted_recording_leaves_an_edge_whose_connections_hang() {
    check(ERASE, Flow::Blocked, 0);
}

#[test]
fn an_encoders_edge_that_returns_does_not_complete_a_deleted_recording() {
    let cached = Cached::start();
    let (api, near, far) = (&cached.api, cached.near.addr, cached.far.addr);
    api.must(ERASE);
    let mut encoder = Manual::publish(far, "choir");
    // Five frames complete no segment, so the deletion finds nothing in the stores.
    send(&mut encoder, (near, ""), 2, 0..5);
    api.until("/broadcasts?stream=live/choir", |listed| {
        listed.to_string().contains("on_air")
    });
    cached.valve.set(Flow::Blocked);
    encoder.send(2, 5..40);
    until("the deletion is decided", PLAYER, || {
        [200, 404].contains(&api.ask(ERASE).0)
    });

    cached.valve.set(Flow::Open);
    let mut next = 40;
    until("the recording has new frames", PLAYER, || {
        encoder.send(2, next..next + 10);
        next += 10;
        frames_at(near, ".flv")
            .iter()
            .any(|frame| frame.number >= 40)
    });
    encoder.finish();
    until_off_air(api);
    let frames = frames_at(near, ".flv");
    assert!(frames.iter().all(|frame| frame.number >= 40), "{frames:?}");
}

#[test]
fn a_private_channel_leaves_an_edge_whose_connections_are_refused() {
    check(MAKE_PRIVATE, Flow::Closed, 0);
}

#[test]
fn live_hls_drops_the_last_segments_of_a_broadcast_that_is_closed_afterwards() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.origin_api(0), site.public(0));
    create(api, false);
    let get = |name: &str| {
        Request::new("GET", &format!("/live/choir/{name}"))
            .send(edge)
            .unwrap()
    };
    for (session, change) in (1..).zip([HIDE, TRIM, DELETE, ERASE]) {
        let mut encoder = Manual::publish(edge, "choir");
        encoder.send(session, 0..FRAMES);
        let mut next = FRAMES;
        let name = until_some("live HLS has a segment of this broadcast", SOON, || {
            encoder.send(session, next..next + 10);
            next += 10;
            let playlist = get("live.m3u8").text();
            let name = playlist.lines().rfind(|line| !line.starts_with('#'))?;
            let frames = frames_in(&get(name).body);
            (frames.last()?.session == session).then(|| name.to_owned())
        });
        encoder.finish();
        until_off_air(api);
        api.must("POST /broadcasts/latest/end?stream=live/choir {}");
        assert_eq!(get(&name).status, 200);
        api.must(change);
        assert_eq!(frames_in(&get(&name).body), [], "{change}");
    }
}

#[test]
fn live_hls_drops_a_broadcast_that_was_closed_on_air_when_its_encoder_goes() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.origins[0].api(), site.public(0));
    let link = create(api, false);
    let trim_start = r#"POST /broadcasts/latest/trim?stream=live/choir {"from_ms":3000}"#;
    let cases = [(HIDE, true), (HIDE, false), (trim_start, true)];
    for (session, (change, is_orderly)) in (1..).zip(cases) {
        let mut encoder = Manual::publish(edge, "choir");
        send(&mut encoder, (edge, &link), session, 0..FRAMES);
        api.until_recorded("live/choir", session as usize);
        api.must(change);
        let mut next = FRAMES;
        until("the broadcast stays in live HLS", SOON, || {
            encoder.send(session, next..next + 10);
            next += 10;
            !live_segments(edge, "choir", session).is_empty()
        });
        let paths = live_segments(edge, "choir", session);
        if is_orderly {
            encoder.finish();
        } else {
            drop(encoder);
        }
        // The requests keep the edge's subscription alive, as a player's do.
        until("the segments are gone", SOON, || {
            live_frames(edge, &paths).is_empty()
        });
        until_off_air(api);
        api.must("POST /broadcasts/latest/end?stream=live/choir {}");
        api.must(r#"POST /channels/choir {"rehearsal":false}"#);
    }
}

#[test]
fn an_edge_that_is_cut_off_or_frozen_serves_no_live_segment_of_a_hidden_broadcast() {
    for is_frozen in [false, true] {
        let mut cached = Cached::start();
        let (api, near, far) = (cached.api.clone(), cached.near.addr, cached.far.addr);
        let mut encoder = Manual::publish(near, "choir");
        send(&mut encoder, (far, ""), 2, 0..FRAMES);
        let paths = until_some("the far edge has live segments", SOON, || {
            Some(live_segments(far, "choir", 2)).filter(|paths| !paths.is_empty())
        });
        encoder.finish();
        until_off_air(&api);
        assert_ne!(live_frames(far, &paths), []);

        if is_frozen {
            cached.far.process.freeze();
            api.must(HIDE);
            cached.far.process.thaw();
        } else {
            cached.valve.set(Flow::Blocked);
            api.must(HIDE);
        }
        assert_eq!(live_frames(far, &paths), [], "frozen: {is_frozen}");
    }
}

#[test]
fn a_player_loses_the_segment_that_it_has_loaded() {
    for change in [HIDE, ERASE] {
        let site = Cluster::plan(1, 1).start();
        record(&site.origin_api(0), site.public(0));
        let mut player = NetStream::connect(site.public(0));
        player.say("play", &[Amf::text("choir"), Amf::Number(0.0)]);
        player.until("Play.Start");
        player.picture();
        site.origin_api(0).must(change);
        player.until("Play.Failed");
    }
}

#[test]
fn a_resumed_download_gets_no_frame_that_was_trimmed_meanwhile() {
    let site = Cluster::plan(1, 1).start();
    let (api, edge) = (&site.origin_api(0), site.public(0));
    record(api, edge);
    let file = || Request::new("GET", &format!("{RECORDING}.flv"));
    let whole = file().send(edge).unwrap();
    assert_eq!(frames_in(&whole.body), frames_of(1, FRAMES));
    api.must(TRIM);
    let condition = format!("If-Range: {}", whole.header("etag").unwrap());
    let resumed = file().headers(&[condition, "Range: bytes=100-".to_owned()]);
    let body = resumed.send(edge).map(|response| response.body);
    let late = frames_in(&body.unwrap_or_default()).into_iter();
    assert_eq!(late.filter(|frame| frame.number >= 30).count(), 0);
}

#[test]
fn a_cut_off_edge_keeps_its_live_viewers_and_admits_no_stranger_to_a_channel() {
    let cached = Cached::start();
    let mut encoder = Manual::publish(cached.near.addr, "choir");
    let viewer = Viewer::play(cached.far.addr, "live", "choir");
    let has = |number| watched(&viewer).contains(&FrameId { session: 2, number });
    encoder.send(2, 0..100);
    until("the viewer watches", SOON, || has(99));
    let live = || {
        Request::new("GET", "/live/choir/index.m3u8")
            .send(cached.far.addr)
            .unwrap()
            .status
    };

    cached.valve.set(Flow::Closed);
    cached.acknowledge(HIDE);
    assert_eq!(live(), 503);

    cached.valve.set(Flow::Open);
    let mut next = 100;
    until("the viewer goes on", SOON, || {
        encoder.send(2, next..next + 1);
        next += 1;
        (100..next).any(has)
    });
    until("strangers are admitted again", SOON, || live() == 200);
}

mod needs_system {
    use selvage_cluster_tests::lab::Process;
    use selvage_cluster_tests::lab::peer::program;

    use super::*;

    #[test]
    fn a_folder_that_is_listed_slowly_delays_viewers_and_is_a_problem() {
        let site = Cluster::plan(1, 1).start();
        let (api, edge, origin) = (&site.origin_api(0), site.public(0), &site.origins[0]);
        let link = create(api, false);
        let mut encoder = Manual::publish(edge, "choir");
        send(&mut encoder, (edge, &link), 1, 0..FRAMES);
        let id = api.until_recorded("live/choir", 1)[0]["id"].take();

        // A listing reads the folder twice.
        let mut strace = program("strace", "strace");
        strace.args([
            "-f",
            "-e",
            "trace=getdents64",
            "-e",
            "inject=getdents64:delay_enter=600ms",
            "-P",
        ]);
        strace.arg(origin.data().join("recordings/live/_definst_/choir"));
        let mut strace = Process::spawn(
            "strace",
            strace.args(["-p", &origin.process.id().to_string()]),
        );
        until("the origin is traced", SOON, || {
            strace.stderr().contains("attached")
        });
        for _ in 0..3 {
            assert_ne!(segments(edge, &format!("publish={id}")), [""; 0]);
        }
        let is_slow =
            |list: &serde_json::Value| list["problems"].to_string().contains("listing_slow");
        api.until("/problems", is_slow);

        strace.terminate();
        until("the problem has ended", SOON, || {
            !segments(edge, "").is_empty() && !is_slow(&api.must("GET /problems"))
        });
    }
}

mod timed {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::broadcasts::ids::Choir;

    #[test]
    fn naming_hiding_trimming_and_deleting_take_under_100_ms_in_one_server() {
        let folder = tempfile::tempdir().unwrap();
        let choir = Choir::start(folder.path(), "data");
        choir.show(1);
        let name = r#"POST /broadcasts/latest?stream=live/choir {"title":"Easter"}"#;
        let trim = r#"POST /broadcasts/latest/trim?stream=live/choir {"from_ms":2000}"#;
        for change in [name, HIDE, trim, DELETE] {
            let began = Instant::now();
            choir.server.api.must(change);
            let took = began.elapsed();
            println!("{took:?}: {change}");
            assert!(took < Duration::from_millis(100), "{took:?}: {change}");
        }
    }
}
