//! A fallback shows only what its viewers may get, and continues a broadcast after a restart.

use std::fs;
use std::path::Path;
use std::time::Duration;

use selvage_cluster_tests::lab::numbered::{self, FrameId, Manual, frames_of, watched};
use selvage_cluster_tests::lab::{PLAYER, Server, Viewer, stays, until, until_some};
use serde_json::Value;

use super::{create, frames_at, live_frames, live_segments, send, send_to, until_off_air};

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

/// The channel `shown_on` repeats the recording of `choir` as its fallback, and then the operator makes a change. The recording is
/// private if `choir` itself repeats it.
fn leaves_the_fallback(shown_on: &str, change: &str) {
    let folder = tempfile::tempdir().unwrap();
    let server = start(folder.path());
    let (api, edge) = (&server.api, server.rtmp);
    let mut link = create(api, shown_on == "choir");
    let id = record_fallback(&server, &link);
    api.must(r#"POST /channels/choir {"record":false}"#);
    if shown_on != "choir" {
        api.must(&format!(
            r#"POST /channels {{"name":"{shown_on}","private":true}}"#
        ));
        api.must(&format!(
            r#"POST /channels/{shown_on}/fallback {{"file":"live/choir"}}"#
        ));
        let issued = api.must(&format!("POST /channels/{shown_on}/links {{}}"));
        link = format!("key={}", issued["key"].as_str().unwrap());
    }
    let stream = format!("{shown_on}?{link}");
    let viewer = Viewer::play_live(edge, "live", &stream);
    let mut stalled = Manual::publish(edge, shown_on);
    send_to(&viewer, &mut stalled, 2, 0..30);
    let paths = until_some("live HLS has the repeated broadcast", PLAYER, || {
        Some(live_segments(edge, &stream, 1)).filter(|paths| !paths.is_empty())
    });

    api.must(&change.replace("ID", &id.to_string()));
    let newcomer = Viewer::play_live(edge, "live", &stream);
    assert_eq!(live_frames(edge, &paths), []);
    api.until("/streams", |list| {
        list["streams"][0]["source"] != "fallback"
    });
    let kept = frames_of_session_1(&viewer);
    stays(change, Duration::from_secs(2), || {
        frames_of_session_1(&viewer) <= kept + 10 && frames_of_session_1(&newcomer) == 0
    });
}

const HIDE: &str = r#"POST /broadcasts/ID?stream=live/choir {"visibility":"hidden"}"#;

#[test]
fn a_hidden_broadcast_leaves_the_fallback() {
    leaves_the_fallback("choir", HIDE);
}

#[test]
fn a_hidden_broadcast_leaves_the_fallback_of_another_channel() {
    leaves_the_fallback("foyer", HIDE);
}

#[test]
fn a_channel_that_becomes_private_leaves_the_fallback_of_another_channel() {
    leaves_the_fallback("foyer", r#"POST /channels/choir {"private":true}"#);
}

#[test]
fn a_deleted_broadcast_leaves_the_fallback() {
    leaves_the_fallback("choir", "DELETE /broadcasts/ID?stream=live/choir");
}

#[test]
fn a_deleted_recording_leaves_the_fallback() {
    leaves_the_fallback("choir", "DELETE /recordings/live/choir");
}

#[test]
fn a_private_broadcast_leaves_the_fallback_of_a_channel_that_becomes_public() {
    leaves_the_fallback("choir", r#"POST /channels/choir {"private":false}"#);
}

#[test]
fn a_fallback_keeps_its_live_segments_when_another_stream_hides_a_broadcast() {
    let folder = tempfile::tempdir().unwrap();
    let server = start(folder.path());
    let (api, edge) = (&server.api, server.rtmp);
    let link = create(api, false);
    record_fallback(&server, &link);
    numbered::record(edge, "other", "record", 3);
    api.until_recorded("live/other", 1);
    let mut stalled = Manual::publish(edge, "choir");
    send(&mut stalled, (edge, &link), 2, 0..30);
    let paths = until_some("live HLS has the repeated broadcast", PLAYER, || {
        Some(live_segments(edge, "choir", 1)).filter(|paths| !paths.is_empty())
    });
    let frames = live_frames(edge, &paths);
    api.must(r#"POST /broadcasts/latest?stream=live/other {"visibility":"hidden"}"#);
    assert_eq!(live_frames(edge, &paths), frames);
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
