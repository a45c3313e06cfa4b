//! Changes of files while a node runs take effect, or are problems.

use std::fs;
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::mediamtx::MediaMtx;
use selvage_cluster_tests::lab::process::PLANTED;
use selvage_cluster_tests::lab::{Cluster, SOON, Server, http, peer, ports, stays, until};

use super::scene::{Scene, Timeouts};

#[test]
fn a_changed_key_replaces_the_push_and_new_rules_and_hosts_need_no_restart() {
    let (server, folder) = (MediaMtx::start(), tempfile::tempdir().unwrap());
    let key = folder.path().join("key");
    fs::write(&key, format!("old-{PLANTED}")).unwrap();
    let push = format!(
        "[[push]]\nstreams = 'live/a'\nurl = 'rtmp://{}/live'\nkey_file = {key:?}\n",
        server.rtmp
    );
    let scene = Scene::start(Timeouts::Quick, Cluster::plan(1, 2).with(&push));
    let _encoder = peer::publish(Fixture::H264, &scene.site.url(0, "live", "a"));
    let arrives = |name: &str| {
        until("the destination has the publish", SOON, || {
            server.publishes(&format!("live/{name}-{PLANTED}")) > 0
        });
    };
    arrives("old");
    fs::write(&key, format!("new-{PLANTED}\r\n")).unwrap();
    arrives("new");
    scene.api.until("/jobs", |it| {
        len(&it["rules"]) == 1 && it["rules"][0]["jobs"][0]["state"] == "running"
    });
    until("only one push runs", SOON, || {
        let pages = scene
            .site
            .edges
            .iter()
            .map(|it| http::get(it.http, "/metrics").unwrap().1);
        let pages: String = pages.collect();
        pages
            .lines()
            .filter(|it| it.starts_with("selvage_jobs{") && !it.ends_with(" 0"))
            .count()
            == 1
    });

    fs::remove_file(&key).unwrap();
    scene.begins(
        "config_not_applied node edge-0",
        "The earlier rules for jobs stay in effect",
    );
    fs::write(&key, format!("new-{PLANTED}")).unwrap();
    scene.all_end();

    let url = |name: &str| format!("rtmp://{}/live/{name}-{PLANTED}", server.rtmp);
    let add = format!(
        r#"POST /jobs {{"kind":"push","streams":"live/a","url":"{}"}}"#,
        url("added")
    );
    assert_ne!(scene.api.ask(&add).0, 200);
    let file = scene.site.folder.path().join("edge.toml");
    let more = format!(
        "[[push]]\nstreams = 'live/a'\nurl = '{}'\n[jobs]\nhosts = ['{}']\n",
        url("second"),
        server.rtmp
    );
    fs::write(&file, fs::read_to_string(&file).unwrap() + &more).unwrap();
    arrives("second");
    until("the host is allowed", SOON, || scene.api.ask(&add).0 == 200);
    arrives("added");
    assert_eq!(server.publishes(&format!("live/old-{PLANTED}")), 1);
}

#[test]
fn a_change_that_needs_a_restart_and_a_broken_file_are_problems_until_they_are_undone() {
    let scene = Scene::start(Timeouts::Quick, Cluster::plan(1, 1));
    for (name, line, wanted, cause) in [
        (
            "edge.toml",
            "play.linger = '9s'",
            "edge-0",
            "need a restart: play.linger.",
        ),
        (
            "edge.toml",
            "[[access.allow]",
            "edge-0",
            "The changed configuration is not used",
        ),
        (
            "origin.toml",
            "record.max_age = '90d'",
            "origin-0",
            "need a restart: record.max_age.",
        ),
        ("token", "another", "edge-0", "The old token stays valid"),
    ] {
        let file = scene.site.folder.path().join(name);
        let before = fs::read_to_string(&file).unwrap();
        fs::write(&file, format!("{line}\n{before}")).unwrap();
        scene.begins(&format!("config_not_applied node {wanted}"), cause);
        fs::write(&file, before).unwrap();
        scene.all_end();
    }
}

#[test]
fn a_file_that_is_created_after_the_start_of_one_server_takes_effect() {
    let folder = tempfile::tempdir().unwrap();
    let mut server = Server::start(folder.path());
    let text = format!(
        "record.max_age = '90d'\nlisten.rtmps = '{}'\ntls.self_signed = true\n[[access.allow]]\nmay = ['play']\nkey = '{PLANTED}'\n",
        ports::any()
    );
    fs::write(folder.path().join("selvage.toml"), text).unwrap();
    let problems = server.api.until("/problems", |it| {
        it["problems"][0]["code"] == "config_not_applied"
    });
    let cause = problems["problems"][0]["cause"].as_str().unwrap();
    assert!(
        cause.ends_with("need a restart: listen.rtmps, record.max_age, tls.self_signed."),
        "{cause}"
    );
    until("the stream is private", SOON, || {
        http::get(server.rtmp, "/live/main/tracks.json").unwrap().0 == 403
    });
    // As a program does that writes the file anew.
    fs::write(folder.path().join("selvage.toml"), "").unwrap();
    stays("the stream is private", Duration::from_secs(3), || {
        http::get(server.rtmp, "/live/main/tracks.json").unwrap().0 == 403
    });
    let (_, metrics) = http::get(server.process.listening("edge-0", "http"), "/metrics").unwrap();
    assert_eq!(metrics.matches("# TYPE selvage_problems ").count(), 1);
    assert!(metrics.contains("code=\"config_not_applied\""), "{metrics}");
}
