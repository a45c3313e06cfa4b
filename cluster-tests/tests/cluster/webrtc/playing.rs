//! WHEP viewers without a browser.

use std::net::SocketAddr;
use std::process::Command;

use model::Kind;
use rustix::process::{Pid, Signal};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, SOON, ports, until};
use selvage_cluster_tests::target::target_dir;

use super::caller::{post, until_answered};
use super::{like_obs, publish_by_rtmp, site};

/// Where an edge takes datagrams.
pub(super) fn udp_of(edge: SocketAddr) -> SocketAddr {
    let answered = post(edge, &format!("/live/probe{}/whip", edge.port()), &[]).unwrap();
    let address = answered.announced();
    drop(answered.connect());
    address
}

pub(super) fn delete(edge: SocketAddr, location: &str) -> u16 {
    Request::new("DELETE", location).send(edge).unwrap().status
}

#[test]
fn viewers_at_two_edges_share_one_conversion_of_each_track_and_count_once() {
    let site = site(1, 2, "");
    let _encoder = publish_by_rtmp(&like_obs(), site.public(0), "a");
    let mut viewers = [0, 1].map(|it| until_answered(site.public(it), "/live/a/whep").connect());
    for viewer in &mut viewers {
        viewer.until("a video frame arrives", |it| it.count(Kind::Video) > 0);
        let first = viewer.received.iter().find(|it| it.kind == Kind::Video);
        // A parameter set of the Baseline profile, which has no B-frames.
        assert!(
            first
                .unwrap()
                .data
                .windows(5)
                .any(|it| it == [0, 0, 1, 0x67, 66])
        );
        viewer.until_more(25, 50);
    }
    let kept = viewers.map(super::caller::Caller::keep);
    assert_eq!(site.children().len(), 2, "{:#?}", site.children());
    site.api(0)
        .until("/streams/live/a", |it| it["viewers"] == 2);
    site.api(0).until("/streams", |it| len(&it["streams"]) == 1);
    site.api(0).until("/clients?stream=live/a", |it| {
        let clients = it["clients"].as_array().unwrap();
        clients
            .iter()
            .filter(|it| it["protocol"] == "webrtc")
            .count()
            == 2
    });
    drop(kept);
    until("the conversions end", PLAYER, || site.children().is_empty());
}

#[test]
fn offer_packets_and_delete_may_reach_three_edges() {
    let site = site(1, 3, "");
    let _encoder = publish_by_rtmp(&like_obs(), site.public(0), "a");
    let udp = udp_of(site.public(1));
    for path in ["/live/a/whep", "/live/b/whip"] {
        let answered = until_answered(site.public(0), path);
        let location = answered.location();
        let mut client = answered.connect_to(udp);
        match path.ends_with("whep") {
            true => client.until_more(25, 50),
            false => drop(
                site.api(2)
                    .until("/streams/live/b", |it| it["edge"] == "edge-1"),
            ),
        }
        let (name, _) = location.split_at(location.len() - 10);
        assert_eq!(delete(site.public(2), &format!("{name}0123456789")), 404);
        assert_eq!(delete(site.public(2), &location), 200);
        client.until("the session ends", |it| it.is_closed);
    }
}

#[test]
fn a_viewer_stays_when_the_encoder_returns_at_another_edge() {
    let site = site(1, 2, "[play]\nrepublish_wait = '60s'\n");
    let mut first = publish_by_rtmp(&like_obs(), site.public(0), "a");
    let mut viewer = until_answered(site.public(0), "/live/a/whep").connect();
    viewer.until_more(25, 50);
    first.kill();
    let _second = publish_by_rtmp(&like_obs(), site.public(1), "a");
    // More than the sockets can hold of the first publish.
    viewer.until_more(125, 250);
}

#[test]
fn a_draining_edge_refuses_offers_and_then_closes_its_sessions() {
    let mut site = Cluster::plan(1, 2)
        .with(&selvage_cluster_tests::lab::jobs::with_ffmpeg())
        .edge_keys("drain_grace = '8s'\n")
        .start();
    let _encoder = peer::publish(Fixture::AudioOnly, &site.url(0, "live", "a"));
    let mut viewer = until_answered(site.public(1), "/live/a/whep").connect();
    viewer.until_more(0, 50);
    let viewer = viewer.keep();
    site.edges[1].process.terminate();
    until("offers are refused", SOON, || {
        post(site.public(1), "/live/a/whep", &[]).is_err()
    });
    until("the session is closed", SOON, || viewer.is_closed());
}

#[test]
fn mediamtx_pulls_by_whep() {
    let site = site(1, 2, "");
    let _encoder = publish_by_rtmp(&like_obs(), site.public(0), "a");
    // MediaMTX wants both tracks within its timeout, and waits 5 s after a failure.
    let mut first = until_answered(site.public(0), "/live/a/whep").connect();
    first.until_more(1, 1);
    let (_first, rtsp, edge) = (first.keep(), ports::free(1)[0], site.public(1));
    let config = site.folder.path().join("mediamtx.yml");
    let text = format!(
        "rtspAddress: {rtsp}\nrtspTransports: [tcp]\nrtmp: no\nhls: no\nwebrtc: no\nsrt: no\nreadTimeout: 60s\n\
         paths: {{a: {{source: 'whep://{edge}/live/a/whep', whepTrackGatherTimeout: 30s}}}}\n"
    );
    std::fs::write(&config, text).unwrap();
    let program = target_dir().join("peers/mediamtx/bin/mediamtx");
    let server = Process::spawn("mediamtx", Command::new(program).arg(config));
    until("MediaMTX has both tracks", PLAYER, || {
        server.stdout().contains("2 tracks")
    });
    let mut player = Ffmpeg::Modern.command();
    let arguments = format!("-v error -rtsp_transport tcp -i rtsp://{rtsp}/a -t 6 -f framecrc -");
    player.args(arguments.split(' '));
    let frames = Process::spawn("ffmpeg", &player)
        .wait(PLAYER)
        .well("ffmpeg");
    for track in ["0,", "1,"] {
        let lines = frames.stdout.lines();
        assert!(lines.filter(|it| it.starts_with(track)).count() >= 50);
    }
}

#[test]
fn a_webhook_is_asked_once_and_told_once_about_a_session_that_moves() {
    let (url, forms) = selvage_cluster_tests::lab::access::webhook();
    let ask = format!("url = '{url}'\ndone_url = '{url}'\nstyle = 'nginx-rtmp'\ntimeout = '60s'");
    let site = site(1, 2, &format!("[access.ask]\n{ask}\nabout = ['publish']\n"));
    let probe = post(site.public(1), "/live/probe/whip?pass=right", &[]).unwrap();
    let answered = post(site.public(0), "/live/a/whip?pass=right", &[]).unwrap();
    let publisher = answered.connect_to(probe.announced()).keep();
    let calls = || {
        let forms = forms.lock();
        let own = forms
            .iter()
            .filter(|it| it.split('&').any(|it| it == "name=a"));
        own.map(|it| it.contains("call=publish_done"))
            .collect::<Vec<_>>()
    };
    site.api(0)
        .until("/streams/live/a", |it| it["edge"] == "edge-1");
    assert_eq!(calls(), [false]);
    drop(publisher);
    until("the end is told", SOON, || calls() == [false, true]);
}

#[test]
fn opus_with_six_channels_is_converted_and_a_killed_conversion_leaves_no_problem() {
    let site = site(1, 1, "");
    let output = format!("-ac 6 -c:a libopus -f flv {}", site.url(0, "live", "a"));
    let _encoder = encoder(
        Ffmpeg::Modern,
        &format!("-re -f lavfi -i sine=r=48000 {output}"),
    );
    let mut viewer = until_answered(site.public(0), "/live/a/whep").connect();
    viewer.until_more(0, 50);
    let (pid, _) = site.children().pop_first().expect("a conversion");
    rustix::process::kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
    viewer.until_more(0, 250);
    let _viewer = viewer.keep();
    site.api(0)
        .until("/problems", |it| !it.to_string().contains("webrtc.opus"));
}

#[test]
fn conversions_are_stalled_while_their_encoder_is() {
    let (file, site) = (like_obs(), site(1, 1, ""));
    let mut encoder = publish_by_rtmp(&file, site.public(0), "a");
    let mut viewer = until_answered(site.public(0), "/live/a/whep").connect();
    viewer.until_more(25, 50);
    let _viewer = viewer.keep();
    for (signal, state) in [(Signal::STOP, "stalled"), (Signal::CONT, "running")] {
        encoder.signal(signal);
        for rule in ["webrtc.h264", "webrtc.opus"] {
            site.until_job(rule, |it| it["state"] == state);
        }
    }
}

#[test]
fn hung_conversions_are_reported_and_continue_at_the_live_point() {
    let (file, site) = (like_obs(), site(1, 1, ""));
    let _encoder = publish_by_rtmp(&file, site.public(0), "a");
    let mut viewer = until_answered(site.public(0), "/live/a/whep").connect();
    viewer.until_more(100, 200);
    for pid in site.children().into_keys() {
        rustix::process::kill_process(Pid::from_raw(pid).unwrap(), Signal::STOP).unwrap();
    }
    let edge = &site.edges[0].process;
    for rule in ["webrtc.h264", "webrtc.opus"] {
        let is_problem = |line: &str| line.contains("problem begins") && line.contains(rule);
        viewer.until("the hang is a problem", |_| {
            edge.stderr().lines().any(is_problem)
        });
    }
    viewer.until_more(25, 50);
    // A rendition that is continued instead gets all frames that the hung FFmpeg has missed.
    let log = edge.stderr();
    let is_start = |line: &&str| line.contains("publishing") && line.contains("webrtc.h264");
    assert!(log.lines().filter(is_start).count() >= 2, "{log}");
}

#[test]
fn a_viewer_is_sent_away_when_its_video_can_no_longer_be_converted() {
    // Encoding the file takes longer than a viewer may be silent.
    let with_b_frames = like_obs();
    let site = site(
        1,
        1,
        "[webrtc]\nconvert = 'none'\n[play]\nrepublish_wait = '60s'\n",
    );
    let output = format!(
        "-c:v libx264 -bf 0 -g 25 -f flv {}",
        site.url(0, "live", "a")
    );
    let mut first = encoder(
        Ffmpeg::Legacy,
        &format!("-re -f lavfi -i color=s=64x48 {output}"),
    );
    let mut viewer = until_answered(site.public(0), "/live/a/whep").connect();
    viewer.until_more(25, 0);
    first.kill();
    let _second = publish_by_rtmp(&with_b_frames, site.public(0), "a");
    viewer.until("the session ends", |it| it.is_closed);
    site.api(0).until("/problems", |it| {
        ["bframes=0", "to Opus"]
            .iter()
            .all(|cause| it.to_string().contains(cause))
    });
}
