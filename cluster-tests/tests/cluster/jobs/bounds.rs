//! What viewers and publishers can cause through jobs, and what idle rules cost.

use std::io::{self, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::feed::tags;
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::playlists::variants;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::raw::{Raw, kind};
use selvage_cluster_tests::lab::settings::Settings;
use selvage_cluster_tests::lab::valve::Valve;
use selvage_cluster_tests::lab::{Cadence, Cluster, PLAYER, SOON, http, ports, stays, until};
use serde_json::Value;

/// An HTTP server with the cameras `real*`. It answers 404 for `gone`, and never answers for other names.
struct Recorder {
    addr: SocketAddr,
    refusals: Arc<AtomicUsize>,
    /// Each open connection without an answer has a clone.
    unanswered: Arc<()>,
}

impl Recorder {
    fn start() -> Self {
        let listener = TcpListener::bind(ports::any()).unwrap();
        let (addr, refusals) = (
            listener.local_addr().unwrap(),
            Arc::new(AtomicUsize::new(0)),
        );
        let (counted, file) = (
            refusals.clone(),
            std::fs::read(Fixture::H264.path()).unwrap(),
        );
        let unanswered = Arc::new(());
        let open = Arc::downgrade(&unanswered);
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let (head, file) = (http::read_head(&mut socket), file.clone());
                let head = head.unwrap_or_default();
                if head.starts_with("GET /real") {
                    let answer = [b"HTTP/1.0 200 OK\r\n\r\n", &file[..]].concat();
                    std::thread::spawn(move || socket.write_all(&answer));
                } else if head.starts_with("GET /gone") {
                    counted.fetch_add(1, Ordering::Relaxed);
                    let _ = socket.write_all(b"HTTP/1.0 404 Not Found\r\n\r\n");
                } else {
                    let open = open.upgrade();
                    std::thread::spawn(move || {
                        let _open = open;
                        io::copy(&mut socket, &mut io::sink())
                    });
                }
            }
        });
        Self {
            addr,
            refusals,
            unanswered,
        }
    }

    /// A worker with 512 MiB, and the rule `cams` for this source.
    fn site(&self) -> Cluster {
        let rule = format!(
            "hosts = ['*']\n[[pull]]\nname = 'cams'\nstreams = 'cams/*'\nurl = 'http://{}/{{name}}'\non_demand = true\n",
            self.addr
        );
        small_site(&rule)
    }
}

fn small_site(rules: &str) -> Cluster {
    Cluster::plan(1, 1)
        .origin_keys("problems.stall = '2s'")
        .edge_keys("problems.stall = '2s'\nlimits.memory = 536870912")
        .start_with(&(with_ffmpeg() + rules))
}

/// Plays live streams on one connection, without waiting for the answers.
fn play(raw: io::Result<Raw>, names: impl IntoIterator<Item = String>) -> Raw {
    let mut raw = raw.unwrap();
    for (stream, name) in (1..).zip(names) {
        raw.command(0, "createStream", 1e6, &[Amf::Null]).unwrap();
        let arguments = [Amf::Null, Amf::text(&name), Amf::Number(-1000.0)];
        raw.command(stream, "play", 0.0, &arguments).unwrap();
    }
    raw
}

/// Asks for 4,096 invented names from one address, and waits until the scheduler holds some back.
fn flood(site: &Cluster) -> Vec<Raw> {
    let connection = |number: usize| {
        let names = (0..128).map(|it| format!("invented-{number}-{it}"));
        play(Raw::connect_from_elsewhere(site.public(0), "cams"), names)
    };
    let mut connections: Vec<_> = (0..32).map(connection).collect();
    // The response says that the edge has read all plays.
    for raw in &mut connections {
        raw.create_stream().unwrap();
    }
    assert!(site.until_error("cams", "limit").contains("address"));
    connections
}

/// The cause of the first problem with this code.
#[track_caller]
fn until_problem(site: &Cluster, code: &str, subject: &str) -> String {
    let find = |all: &Value| {
        let mut problems = all["problems"].as_array()?.iter();
        let found = problems.find(|it| it["code"] == code && it.to_string().contains(subject))?;
        Some(found["cause"].to_string())
    };
    find(&site.api(0).until("/problems", |it| find(it).is_some())).unwrap()
}

#[test]
fn a_flood_of_invented_names_opens_eight_connections_and_keeps_no_other_viewer_out() {
    let recorder = Recorder::start();
    let site = recorder.site();
    let _flood = flood(&site);
    until("the trials have begun", PLAYER, || {
        Arc::strong_count(&recorder.unanswered) == 1 + 8
    });
    until_problem(&site, "demand_limited", "cams/*");

    let mut viewer = play(Raw::connect(site.public(0), "cams"), ["real".to_owned()]);
    while viewer.read().unwrap().kind != kind::VIDEO {}
    let jobs = site.jobs("cams").unwrap();
    let offered = jobs.iter().filter(|it| it["edge"].is_string()).count();
    assert!(offered <= 9 && jobs.len() < 200, "{jobs:?}");
}

#[test]
fn a_source_that_answers_404_is_asked_with_a_back_off_that_outlasts_its_viewer() {
    let recorder = Recorder::start();
    let site = recorder.site();
    let ask = || play(Raw::connect(site.public(0), "cams"), ["gone".to_owned()]);
    let viewer = ask();
    let job = site.until_job("cams", |it| it["failures"].as_u64() >= Some(3));
    assert!(job["error"]["message"].to_string().contains("404"), "{job}");
    assert_eq!(job["failures"], recorder.refusals.load(Ordering::Relaxed));
    assert!(until_problem(&site, "demand_unmet", "cams/gone").contains("404"));
    drop(viewer);
    site.until_no_job("cams");

    // The third failure is followed by a pause of 8 s.
    let _viewer = ask();
    let job = site.until_job("cams", |_| true);
    assert!(job["failures"].as_u64() >= Some(3), "{job}");
}

#[test]
fn a_wall_of_fifty_cameras_comes_up_for_one_address() {
    let site = small_site("hosts = ['*']\n");
    publish(&site, "a", video("160x120"));
    let source = site.url(0, "live", "a?camera={name}");
    site.cli(&format!("pull add wall/* {source} --on-demand --name wall"))
        .well("pull add");
    let names = (0..50).map(|it| it.to_string());
    let mut wall = play(Raw::connect(site.public(0), "wall"), names);
    let mut shown = std::collections::BTreeSet::new();
    let began = Instant::now();
    while shown.len() < 50 {
        assert!(began.elapsed() < PLAYER, "only {shown:?} have video");
        let message = wall.read().unwrap();
        shown.extend((message.kind == kind::VIDEO).then_some(message.stream));
    }
}

/// The sequence header of H.264 video of this size, and a key frame that repeats the parameter sets.
fn video(size: &str) -> [Vec<u8>; 2] {
    let file = tempfile::NamedTempFile::with_suffix(".flv").unwrap();
    let arguments = format!(
        "-y -f lavfi -i color=s={size} -frames:v 1 -c:v libx264 -threads 1 -preset ultrafast -bsf:v dump_extra {}",
        file.path().display()
    );
    encoder(Ffmpeg::Legacy, &arguments)
        .wait(PLAYER)
        .well("ffmpeg");
    let all = tags(&std::fs::read(file.path()).unwrap());
    [0, 1].map(|packet| {
        let mut video = all.iter().filter(|it| it.kind == kind::VIDEO);
        video.find(|it| it.body[1] == packet).unwrap().body.clone()
    })
}

/// Publishes two key frames a second, until the test ends. A test can replace the sequence header and the frame.
fn publish(site: &Cluster, name: &str, video: [Vec<u8>; 2]) -> Arc<Mutex<[Vec<u8>; 2]>> {
    let mut raw = Raw::connect(site.public(0), "live").unwrap();
    let stream = raw.create_stream().unwrap();
    raw.publish(stream, name).unwrap();
    raw.set_chunk_size(60_000).unwrap();
    let video = Arc::new(Mutex::new(video));
    let shared = video.clone();
    std::thread::spawn(move || -> io::Result<()> {
        let (mut cadence, mut sent) = (Cadence::every(Duration::from_millis(500)), Vec::new());
        for time in (0..120_000).step_by(500) {
            let [header, frame] = shared.lock().clone();
            if header != sent {
                raw.send(kind::VIDEO, stream, time, &header)?;
                sent = header;
            }
            raw.send(kind::VIDEO, stream, time, &frame)?;
            cadence.tick();
        }
        Ok(())
    });
    video
}

#[test]
fn a_worker_with_512_mib_transcodes_4k_and_refuses_larger_video_however_it_arrives() {
    let [small, uhd, huge] = ["160x120", "3840x2160", "8192x8192"].map(video);
    let site = small_site(
        "transcodes = 9\n[[renditions]]\nname = 'all'\nstreams = 'live/*'\ntranscode = [{ height = 60, bitrate = '40k' }]\n\
         [[renditions]]\nname = 'costly'\nstreams = 'live/costly'\ntranscode = [{ height = 2160, bitrate = '9M' }]\n",
    );
    let until_job = |name: &str, is_wanted: &dyn Fn(&Value) -> bool| {
        site.until_job("all", |it| {
            it["stream"] == format!("live/{name}") && is_wanted(it)
        })
    };
    let until_refused = |name: &str| {
        let is_refused = |it: &Value| {
            ["too_large", "memory"].contains(&it["error"]["code"].as_str().unwrap_or_default())
        };
        until_job(name, &is_refused)["error"]["message"].to_string()
    };
    let is_running = |it: &Value| it["state"] == "running" && it["failures"] == 0;
    publish(&site, "huge", huge.clone());
    publish(&site, "costly", uhd.clone());
    publish(&site, "uhd", uhd.clone());
    // These frames are larger than their header says, but the worker can afford them.
    publish(&site, "modest", [small[0].clone(), uhd[1].clone()]);
    let [grows, lies] = ["grows", "lies"].map(|name| publish(&site, name, small.clone()));

    assert!(until_refused("huge").contains("8192x8192"));
    let why = site.until_error("costly", "memory");
    assert!(
        why.contains("3840x2160") && why.contains("512 MiB"),
        "{why}"
    );
    for name in ["uhd", "modest", "grows", "lies"] {
        until_job(name, &is_running);
    }
    until_problem(&site, "job_failed", "live/costly");
    assert_eq!(
        variants(site.public(0), "live/costly", 1).1,
        ["/live/costly/"]
    );
    for child in site.children().keys() {
        let limits = std::fs::read_to_string(format!("/proc/{child}/limits")).unwrap();
        let data = limits
            .lines()
            .find_map(|it| it.strip_prefix("Max data size"));
        let ceiling = data.unwrap().split_whitespace().next().unwrap();
        assert!(ceiling.parse::<u64>().unwrap() < 400 << 20, "{limits}");
        let score = std::fs::read_to_string(format!("/proc/{child}/oom_score_adj")).unwrap();
        assert_eq!(score.trim(), "1000");
    }

    lies.lock()[1].clone_from(&huge[1]);
    *grows.lock() = huge;
    assert!(until_refused("grows").contains("8192x8192"));
    assert!(until_refused("lies").contains("sequence header"));
    until_job("uhd", &is_running);
}

#[test]
fn five_hundred_idle_rules_cross_a_link_once_while_jobs_come_and_go() {
    let rule = |number: usize| {
        format!("[[push]]\nstreams = 'idle/{number}'\nurl = 'rtmp://127.0.0.1:1/live/key'\n")
    };
    let recorder = Recorder::start();
    let rules = Settings::new(&format!(
        "{}[[pull]]\nstreams = 'cams/*'\nurl = 'http://{}/{{name}}'\non_demand = true\n{}",
        with_ffmpeg(),
        recorder.addr,
        (0..500).map(rule).collect::<String>()
    ));
    let origin = Node::origin(0);
    let valve = Valve::before(origin.addr);
    let edge = Node::edge(0, &[valve.addr], &rules.args());
    until("the edge is ready", SOON, || edge.is_ready());
    let _viewer = play(Raw::connect(edge.addr, "cams"), ["gone".to_owned()]);
    let refusals = || recorder.refusals.load(Ordering::Relaxed);
    until("a plan has arrived", PLAYER, || refusals() >= 1);

    // The rules have about 150 kB.
    let (before, refused) = (valve.passed(), refusals());
    assert!(before > 200_000, "{before}");
    until("further plans have arrived", PLAYER, || {
        refusals() > refused
    });
    stays(
        "the rules are not sent again",
        Duration::from_secs(1),
        || valve.passed() - before < 100_000,
    );
}

mod timed {
    use super::*;

    #[test]
    fn a_new_push_starts_within_2_s_during_a_flood_of_invented_names() {
        let recorder = Recorder::start();
        let site = recorder.site();
        let _publisher = peer::publish(Fixture::H264, &site.url(0, "live", "a"));
        site.api(0).until("/streams/live/a", |_| true);
        let _flood = flood(&site);
        let (began, copy) = (Instant::now(), site.url(0, "copy", "a"));
        site.cli(&format!("push add live/a {copy} --name copy"))
            .well("push add");
        site.until_running("copy");
        assert!(
            began.elapsed() < Duration::from_secs(2),
            "{:?}",
            began.elapsed()
        );
    }
}
