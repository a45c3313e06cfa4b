//! A draining edge keeps its encoders and pushes until their broadcasts end.

use std::io::Read as _;
use std::time::Duration;

use rustix::process::Signal;
use selvage_cluster_tests::lab::camera::Camera;
use selvage_cluster_tests::lab::fixture::Fixture;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::jobs::worker;
use selvage_cluster_tests::lab::mediamtx::MediaMtx;
use selvage_cluster_tests::lab::numbered::Encoder;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, encoder};
use selvage_cluster_tests::lab::raw::dial;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Server, Viewer, stays, until};

use crate::webrtc::caller;

fn site(edges: usize, tables: &str) -> Cluster {
    Cluster::plan(1, edges)
        .edge_keys("drain_grace = '2s'\npublish.drain_grace = '12h'")
        .start_with(tables)
}

#[test]
fn encoders_of_every_protocol_stay_after_the_viewers_and_the_edge_ends_with_the_last_one() {
    let mut site = site(2, "");
    let (edge, srt, file) = (site.public(0), site.srt(0), Fixture::H264.path());
    let send = |output: String| {
        let input = format!("-re -stream_loop -1 -i {}", file.display());
        encoder(Ffmpeg::Modern, &format!("{input} -c copy {output}"))
    };
    let mut encoders = [
        send(format!("-f flv rtmp://{edge}/live/rtmp")),
        send(format!("-f flv rtmpt://{edge}/live/rtmpt")),
        send(format!("-f mpegts srt://{srt}?streamid=publish:live/srt")),
    ];
    let whip = caller::post(edge, "/live/whip/whip", &[] as &[String])
        .unwrap()
        .connect()
        .keep();
    let api = site.api(1);
    api.until("/overview", |it| it["streams"] == 4);
    let (near, far) = (
        Viewer::play(edge, "live", "rtmp"),
        Viewer::play(site.public(1), "live", "rtmp"),
    );
    let (_, mut flv) = Request::new("GET", "/live/rtmp.flv")
        .begin(dial(edge).unwrap(), "1.0")
        .unwrap();

    site.edges[0].process.terminate();
    until("the edge closes its viewer", PLAYER, || {
        near.ended().is_some()
    });
    flv.read_to_end(&mut Vec::new()).unwrap();
    let seen = far.count();
    until("the broadcast goes on", PLAYER, || far.count() > seen + 200);
    assert!(!whip.is_closed() && encoders.iter_mut().all(|it| it.ended().is_none()));
    api.until("/nodes", |it| {
        let waits_for = it["edges"][0]["waits_for"].as_str();
        waits_for.is_some_and(|it| it.starts_with("4 encoders, until 2"))
    });
    assert!(
        site.cli("nodes")
            .well("nodes")
            .stdout
            .contains("edge-0 waits for 4 encoders")
    );

    drop(whip);
    for encoder in &mut encoders {
        assert!(site.edges[0].process.ended().is_none());
        encoder.terminate();
    }
    site.edges.remove(0).process.wait(PLAYER).well("the edge");
}

#[test]
fn a_push_keeps_its_connection_until_the_operator_ends_the_wait() {
    let server = MediaMtx::start();
    let url = format!("rtmp://{}/live/out", server.rtmp);
    let mut site = site(
        2,
        &format!("[[push]]\nname = 'out'\nstreams = 'live/a'\nurl = '{url}'\n"),
    );
    // The edge with the fewest jobs and the first name gets the push.
    let _encoder = peer::publish(Fixture::H264, &site.url(1, "live", "a"));
    assert_eq!(
        worker(&site.until_job("out", |it| it["state"] == "running")),
        0
    );
    until("the destination has the push", PLAYER, || {
        server.publishes("live/out") == 1
    });

    site.cli("drain").well("drain");
    site.api(1).until("/problems", |it| {
        let mut all = it["problems"].as_array().into_iter().flatten();
        all.any(|it| it["code"] == "drain_waits" && it["subject"]["name"] == "out")
    });
    stays("the push stays", Duration::from_secs(4), || {
        site.edges[0].process.ended().is_none() && server.publishes("live/out") == 1
    });
    peer::decode(Ffmpeg::Legacy, &url, 1);

    site.cli("drain --now").well("drain");
    site.edges.remove(0).process.wait(PLAYER).well("the edge");
    until("another worker pushes", PLAYER, || {
        server.publishes("live/out") == 2
    });
}

#[test]
fn a_ready_backup_is_on_air_before_the_end_of_the_wait_disconnects_the_main_encoder() {
    let mut site = site(2, "");
    let main = Camera::start(site.public(0), "a?priority=1");
    site.api(1)
        .until("/streams/live/a", |it| it["edge"] == "edge-0");
    let _backup = Camera::start(site.public(1), "a?priority=2");
    site.cli("drain").well("drain");
    site.api(1).until("/streams/live/a", |it| {
        it["source"] == "main" && it["standby"][0]["seconds"].as_u64() > Some(3)
    });

    site.cli("drain --now").well("drain");
    let remaining = site.api(1);
    let log = site
        .edges
        .remove(0)
        .process
        .wait(PLAYER)
        .well("the edge")
        .stderr;
    remaining.until("/streams/live/a", |it| it["source"] == "backup");
    let place = |text: &str| log.find(text).unwrap_or_else(|| panic!("{text}: {log}"));
    assert!(place("on standby") < place("publish ends"), "{log}");
    drop(main);
}

#[test]
fn one_server_restarts_for_an_update_only_after_the_broadcast() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(
        folder.path().join("selvage.toml"),
        "access.trust_loopback = true",
    )
    .unwrap();
    let mut server = Server::start(folder.path());
    let encoder = Encoder::start(server.rtmp, "a", "live", 1);
    server.api.until("/overview", |it| it["streams"] == 1);
    server.process.signal(Signal::USR2);
    server.api.until("/problems", |it| {
        let mut all = it["problems"].as_array().into_iter().flatten();
        all.any(|it| {
            it["code"] == "update_waits" && it["cause"].as_str().unwrap().contains("live/a")
        })
    });
    encoder.go_on(30);
    assert!(encoder.is_publishing());
    encoder.finish();
    assert_eq!(server.process.wait(PLAYER).status.code(), Some(75));

    // A stop by the operator does not wait, and asks for no restart.
    let mut server = Server::start(folder.path());
    let _encoder = Encoder::start(server.rtmp, "a", "live", 2);
    server.api.until("/overview", |it| it["streams"] == 1);
    server.process.signal(Signal::USR2);
    until("the restart waits", PLAYER, || {
        server.process.stderr().contains("restarting when")
    });
    server.process.terminate();
    server.process.wait(PLAYER).well("serve");
}
