//! A fallback shows only what its viewers may get, and continues a broadcast after a restart.

use std::fs;
use std::path::Path;
use std::time::Duration;

use selvage_cluster_tests::lab::numbered::{FrameId, Manual, frames_of, watched};
use selvage_cluster_tests::lab::{PLAYER, Viewer, stays, until};
use serde_json::Value;

use super::{create, frames_at, send, until_off_air};
use crate::product::serve::Server;

fn start(folder: &Path) -> Server {
    let config = "access.trust_loopback = true\njobs.ffmpeg = '/missing/ffmpeg'";
    fs::write(folder.join("selvage.toml"), config).unwrap();
    Server::start(folder)
}

/// Records the frames of session 1 as a broadcast, and makes the recording the channel's fallback. Returns the broadcast's ID.
fn record_fallback(server: &Server, link: &str) -> Value {
    let mut encoder = Manual::publish(server.rtmp, "choir");
    send(&mut encoder, (server.rtmp, link), 1, 0..100);
    encoder.finish();
    until_off_air(&server.api);
    server
        .api
        .must(r#"POST /channels/choir/fallback {"file":"live/choir"}"#);
    server
        .api
        .must("POST /broadcasts/latest/end?stream=live/choir")["id"]
        .clone()
}

fn frames_of_session_1(viewer: &Viewer) -> usize {
    watched(viewer).iter().filter(|it| it.session == 1).count()
}

fn has_problem(problems: &Value, code: &str) -> bool {
    problems["problems"]
        .as_array()
        .unwrap()
        .iter()
        .any(|it| it["code"] == code)
}

#[test]
fn a_broadcast_leaves_the_fallback_when_it_is_hidden_deleted_or_too_private() {
    for change in [
        r#"POST /broadcasts/ID?stream=live/choir {"visibility":"hidden"}"#,
        "DELETE /broadcasts/ID?stream=live/choir",
        "DELETE /recordings/live/choir",
        r#"POST /channels/choir {"private":false}"#,
    ] {
        let folder = tempfile::tempdir().unwrap();
        let server = start(folder.path());
        let (api, edge) = (&server.api, server.rtmp);
        let link = create(api, true);
        let id = record_fallback(&server, &link);
        api.must(r#"POST /channels/choir {"record":false}"#);
        let mut stalled = Manual::publish(edge, "choir");
        send(&mut stalled, (edge, &link), 2, 0..30);
        let viewer = Viewer::play(edge, "live", &format!("choir?{link}"));
        until("the fallback repeats the broadcast", PLAYER, || {
            frames_of_session_1(&viewer) > 0
        });

        api.must(&change.replace("ID", &id.to_string()));
        api.until("/streams", |it| it["streams"][0]["source"] != "fallback");
        let kept = frames_of_session_1(&viewer);
        stays(change, Duration::from_secs(2), || {
            frames_of_session_1(&viewer) <= kept + 10
        });
    }
}

#[test]
fn a_restart_in_mid_show_raises_a_problem_and_starts_the_fallback() {
    let folder = tempfile::tempdir().unwrap();
    let restart = |mut server: Server| {
        server.process.kill();
        start(folder.path())
    };
    let server = start(folder.path());
    let link = create(&server.api, false);
    record_fallback(&server, &link);
    server.api.must("DELETE /channels/choir/fallback");
    let mut encoder = Manual::publish(server.rtmp, "choir");
    send(&mut encoder, (server.rtmp, &link), 2, 0..30);
    let id = server.api.must("GET /broadcasts/latest?stream=live/choir")["id"].clone();

    let server = restart(server);
    server
        .api
        .until("/problems", |it| has_problem(it, "publisher_lost"));
    server
        .api
        .must(r#"POST /channels/choir/fallback {"file":"live/choir"}"#);

    let server = restart(server);
    let shown = server
        .api
        .until("/broadcasts/latest?stream=live/choir", |it| {
            it["state"] == "fallback"
        });
    assert_eq!(shown["id"], id);
    server.api.until("/problems", |it| {
        has_problem(it, "fallback_on_air") && !has_problem(it, "publisher_lost")
    });
}

/// The encoder stalls after 45 frames. `cover` returns when another source is on air. Then 55 frames arrive at once.
/// Returns the recorded frames of that encoder, and how many it has sent.
fn recorded_after_a_stall<T>(cover: impl FnOnce(&Server) -> T) -> (Vec<FrameId>, u32) {
    let folder = tempfile::tempdir().unwrap();
    let server = start(folder.path());
    let (api, edge) = (&server.api, server.rtmp);
    let link = create(api, false);
    record_fallback(&server, &link);
    let mut encoder = Manual::publish(edge, "choir");
    send(&mut encoder, (edge, &link), 2, 0..45);
    let other = cover(&server);
    encoder.send(2, 45..100);
    drop(other);
    let mut sent = 100;
    until("the encoder is on air again", PLAYER, || {
        let is_back = api.ask("GET /streams/live/choir").1["source"] == "main";
        encoder.send(2, sent..sent + 1);
        sent += 1;
        is_back
    });
    encoder.finish();
    until_off_air(api);
    let mut frames = Vec::new();
    until("the last frame is recorded", PLAYER, || {
        frames = frames_at(edge, ".flv");
        frames.retain(|it| it.session == 2);
        frames.last().is_some_and(|it| it.number + 1 == sent)
    });
    (frames, sent)
}

#[test]
fn frames_that_arrive_after_a_stall_are_recorded_unless_a_backup_has_covered_it() {
    let is_on_air = |server: &Server, source: &str| {
        server.api.ask("GET /streams/live/choir").1["source"] == source
    };
    let (frames, sent) = recorded_after_a_stall(|server| {
        until("the fallback is on air", PLAYER, || {
            is_on_air(server, "fallback")
        });
    });
    assert_eq!(frames, frames_of(2, sent));

    let (frames, _) = recorded_after_a_stall(|server| {
        let (mut backup, mut sent) = (Manual::publish(server.rtmp, "choir?priority=2"), 0);
        until("the backup is on air", PLAYER, || {
            backup.send(3, sent..sent + 1);
            sent += 1;
            is_on_air(server, "backup")
        });
        server.api.must("GET /broadcasts/latest?stream=live/choir");
        backup
    });
    assert!(
        frames.iter().all(|it| !(45..90).contains(&it.number)),
        "{frames:?}"
    );
}

#[test]
fn a_broadcast_on_its_fallback_is_not_deleted_and_ends_also_after_it_was_closed() {
    let folder = tempfile::tempdir().unwrap();
    let server = start(folder.path());
    let api = &server.api;
    let link = create(api, false);
    record_fallback(&server, &link);
    let mut stalled = Manual::publish(server.rtmp, "choir");
    send(&mut stalled, (server.rtmp, &link), 3, 0..30);
    api.until("/broadcasts/latest?stream=live/choir", |it| {
        it["state"] == "fallback"
    });
    drop(stalled);
    assert_eq!(
        api.ask("DELETE /broadcasts/latest?stream=live/choir").0,
        409
    );
    api.must(r#"POST /channels/choir {"private":true}"#);
    api.must("POST /broadcasts/latest/end?stream=live/choir");
    until_off_air(api);
}
