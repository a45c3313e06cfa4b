//! Restored data, and data without its access rules, are for operators until `selvage open`. A backup shows no secret.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::numbered::{self, SHORT, frames_of, has_frames};
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, SOON, Server, http, ports, stays, until, until_ok,
};

use super::server::copy;

const RECORDING: &str = "/recordings/live/main.flv";

fn status(server: &Server, path: &str) -> u16 {
    let response = http::Request::new("GET", path).send(server.rtmp);
    response.unwrap().status
}

#[track_caller]
fn until_problem(server: &Server, code: &str) {
    server.api.until("/problems", |list| {
        let mut all = list["problems"].as_array().unwrap().iter();
        all.any(|one| one["code"] == code && one.to_string().contains("selvage open"))
    });
}

/// Starts a server, and records one public broadcast of the channel `main`.
fn with_broadcast(config: &str) -> Server {
    let server = Server::with_config(config);
    let key = server.printed("Stream key").unwrap();
    numbered::record(server.rtmp, &key, "live", 1);
    server.api.until_publishes("live/main", 1);
    server
}

#[test]
fn a_restored_server_admits_nobody_runs_no_job_and_deletes_nothing_until_it_is_opened() {
    let server = with_broadcast("jobs.hosts = ['*']");
    let camera = TcpListener::bind((ports::host(), 0)).unwrap();
    camera.set_nonblocking(true).unwrap();
    let url = format!("rtmp://{}/live/door", camera.local_addr().unwrap());
    server.tell(&format!("pull add cams/door {url} --name door"));
    server
        .api
        .must(r#"POST /channels/main/links {"label":"Aunt Amy"}"#);
    server.tell("backup all.tar");
    let plan = server.stop().data("restored");
    while camera.accept().is_ok() {}
    plan.run("restore all.tar --data restored").well("restore");
    let folder = plan.path("restored/origin-0/recordings");
    let trash = folder.join(".selvage/trash/1700000000");
    fs::create_dir_all(&trash).unwrap();

    let config = "jobs.hosts = ['*']\nrecord.max_age = '1s'\nrecord.keep_trash = '1s'";
    let mut server = plan.config(config).start();
    server.restart();
    assert_eq!(status(&server, RECORDING), 503);
    assert!(Raw::connect(server.rtmp, "live").is_err());
    until_problem(&server, "server_closed");
    stays("nothing happens", Duration::from_secs(4), || {
        let frames = numbered::frames_below(&folder);
        camera.accept().is_err() && trash.exists() && frames.into_iter().eq(frames_of(1, SHORT))
    });
    let review = server.cli("open");
    assert_eq!(review.status.code(), Some(4), "{review:?}");
    for wanted in [
        "public: everybody",
        "Recorded broadcasts of live/main",
        "Aunt Amy",
        "studio",
        "door",
        "Retention will delete what live/main has",
    ] {
        assert!(review.stdout.contains(wanted), "{}", review.stdout);
    }
    assert_eq!(server.api.ask(r#"POST /opening {"review":"x"}"#).0, 409);
    assert_eq!(status(&server, RECORDING), 503);

    server.tell("channel set main --keep forever");
    assert!(!server.tell("open --yes").contains("Retention"));
    until("the pull connects", SOON, || camera.accept().is_ok());
    until("the trash is emptied", SOON, || !trash.exists());
    server.restart();
    until_ok(SOON, || {
        has_frames(server.rtmp, "main", &frames_of(1, SHORT))
    });
}

#[test]
fn neither_a_copy_nor_a_new_data_folder_brings_back_a_hidden_broadcast() {
    let plan = with_broadcast("record.folder = 'recordings'").stop();
    copy(&plan.path("selvage-data"), &plan.path("copy"));
    let original = plan.start();
    until("the original is open", SOON, || {
        status(&original, RECORDING) == 200
    });
    original.tell("broadcast visibility main latest hidden");
    let plan = original.stop();
    for data in ["copy", "new"] {
        let server = plan.clone().data(data).start();
        assert_eq!(status(&server, RECORDING), 503, "{data}");
        until_problem(&server, "server_closed");
    }
}

#[test]
fn without_its_configuration_a_members_site_gives_nothing_to_strangers() {
    let server = with_broadcast("[[access.allow]]\nmay = ['play', 'read', 'write']\nkey = 'paid'");
    let object = |server: &Server, verb: &str, rest: &str| {
        let words = format!("so {verb} --persistent rtmp://{}/club{rest}", server.rtmp);
        server.plan.run(&words)
    };
    object(&server, "set", "?key=paid board slot=42").well("so set");
    until("a member gets the recording", SOON, || {
        status(&server, &format!("{RECORDING}?key=paid")) == 200
    });
    server.tell("backup all.tar");
    let plan = server.stop();
    fs::remove_file(plan.path("selvage.toml")).unwrap();
    plan.run("restore all.tar --data restored").well("restore");

    for data in ["selvage-data", "restored"] {
        let server = plan.clone().data(data).start();
        assert_eq!(status(&server, RECORDING), 503, "{data}");
        assert!(!object(&server, "get", " board slot").stdout.contains("42"));
        until_problem(&server, "rules_missing");
        server
            .api
            .until("/opening", |review| review["missing_rules"][1] == "read");
        assert!(server.tell("open --yes").contains("RULES ARE MISSING"));
        until("everybody gets the recording", SOON, || {
            status(&server, RECORDING) == 200
        });
        assert_eq!(object(&server, "get", " board slot").stdout, "42\n");
    }
}

#[test]
fn a_backup_shows_no_secret_and_the_printed_token_restores_it() {
    let server = Server::with_config("jobs.hosts = ['*']");
    let token = server.printed("Token").unwrap();
    let partner = TcpListener::bind((ports::host(), 0)).unwrap();
    let partner = partner.local_addr().unwrap();
    for request in [
        format!(r#"POST /channels/main/destinations {{"url":"rtmp://{partner}/a/s3cret-key"}}"#),
        format!(r#"POST /channels/main/camera {{"url":"rtsp://amy:s3cret-word@{partner}/a"}}"#),
        r#"POST /apps/notes/deploy {"files":{"main.asc":"var key = 's3cret-api';"}}"#.to_owned(),
    ] {
        server.api.must(&request);
    }
    let note = "selvage-data/origin-0/apps/notes/note.txt";
    server.plan.write(note, "s3cret-note");
    let said = server.tell("backup all.tar");
    let plan = server.stop();
    let archive = fs::read(plan.path("all.tar")).unwrap();
    let archive = String::from_utf8_lossy(&archive);
    assert!(!archive.contains("s3cret") && !archive.contains(&token));
    assert!(said.contains("keep: the admin token"), "{said}");

    fs::remove_dir_all(plan.path("selvage-data")).unwrap();
    plan.write("kept.token", "another-token");
    let refused = plan.run("restore all.tar --token-file kept.token");
    assert!(refused.stderr.contains("is encrypted"), "{refused:?}");
    assert!(!plan.path("selvage-data").exists());
    plan.write("kept.token", &token);
    plan.run("restore all.tar --token-file kept.token")
        .well("restore");
    assert_eq!(fs::read(plan.path(note)).unwrap(), b"s3cret-note");
    let server = plan.start();
    assert_eq!(server.api.token, token);
    assert!(server.api.must("GET /channels/main")["camera"].is_object());
}

#[test]
fn a_cluster_of_copied_folders_is_closed_but_one_moved_folder_closes_nothing() {
    let mut site = Cluster::plan(3, 1).start();
    (site.api(0)).must(r#"POST /channels {"name":"main"}"#);
    let scratch = tempfile::tempdir().unwrap();
    for (moved, is_closed) in [(0..1, false), (0..3, true)] {
        for origin in &mut site.origins[moved.clone()] {
            origin.process.kill();
        }
        for origin in &site.origins[moved.clone()] {
            let aside = scratch.path().join("folder");
            copy(&origin.data(), &aside);
            origin.lose_data();
            copy(&aside, &origin.data());
            fs::remove_dir_all(aside).unwrap();
        }
        site.origins[moved].iter_mut().for_each(Node::start_again);
        until("all origins are ready", PLAYER, || {
            site.origins.iter().all(Node::is_ready)
        });
        let review = site
            .origin_api(0)
            .until("/opening", |review| review["restored"].is_boolean());
        assert_eq!(review["restored"], is_closed);
    }
}

#[test]
fn a_new_cluster_is_closed_if_any_origin_has_the_recordings_of_a_lost_one() {
    let mut site = Cluster::plan(3, 1).start();
    let created = (site.api(0)).must(r#"POST /channels {"name":"main","record":true}"#);
    numbered::record(site.public(0), created["key"].as_str().unwrap(), "live", 1);
    site.api(0).until_publishes("live/main", 1);
    let scratch = tempfile::tempdir().unwrap();
    site.origins
        .iter_mut()
        .for_each(|origin| origin.process.kill());
    let folder = |origin: &Node| origin.data().join("recordings");
    let has_frames = |origin: &Node| !numbered::frames_below(&folder(origin)).is_empty();
    let survivor = folder(
        site.origins
            .iter()
            .rfind(|origin| has_frames(origin))
            .unwrap(),
    );
    copy(&survivor, &scratch.path().join("recordings"));
    site.origins.iter().for_each(Node::lose_data);
    fs::create_dir_all(survivor.parent().unwrap()).unwrap();
    copy(&scratch.path().join("recordings"), &survivor);
    site.origins.iter_mut().for_each(Node::start_again);
    until("all origins are ready", PLAYER, || {
        site.origins.iter().all(Node::is_ready)
    });
    (site.origin_api(0)).until("/opening", |review| review["restored"] == true);
}

#[test]
fn a_broadcast_that_was_on_air_at_the_backup_is_over_after_the_restore() {
    let server = Server::with_config("jobs.ffmpeg = '/missing/ffmpeg'");
    let key = server.printed("Stream key").unwrap();
    server.api.must("POST /channels/main/fallback {}");
    let _encoder = numbered::Encoder::start(server.rtmp, &key, "live", 1);
    let latest = "/broadcasts/latest?stream=live/main";
    server.api.until(latest, |row| row["state"] == "on_air");
    server.tell("backup all.tar");
    let plan = server.stop().data("restored");
    plan.run("restore all.tar --data restored").well("restore");
    let server = plan.start();
    server.tell("key new club --may play --on live/main");
    assert!(server.tell("open --yes").contains("viewers with a key"));
    stays(
        "nobody waits for the encoder",
        Duration::from_secs(4),
        || {
            let shown = server.api.must("GET /channels/main");
            shown["live"] == false && !shown["problems"].to_string().contains("publisher_lost")
        },
    );
}
