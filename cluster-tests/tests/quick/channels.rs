//! Channels: the fallback, a backup encoder, share links, rehearsals and the chat.

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::jobs::with_ffmpeg;
use selvage_cluster_tests::lab::numbered::{Encoder, watched};
use selvage_cluster_tests::lab::peer::publish;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::server::labelled;
use selvage_cluster_tests::lab::{PLAYER, SOON, Server, Viewer, http, until, until_ok};
use serde_json::Value;

/// A server with the channel `choir`, and an encoder that publishes to it. `flags` are for `selvage channel set`.
fn on_air(flags: &str) -> (Server, Encoder) {
    let server = Server::plan().start();
    let created = server.json("channel new choir");
    server.tell(&format!("channel set choir {flags}"));
    let encoder = Encoder::start(server.rtmp, created["key"].as_str().unwrap(), "live", 1);
    server
        .api
        .until("/channels/choir", |channel| channel["live"] == true);
    (server, encoder)
}

/// Whether a viewer with this query may play the channel.
fn may_play(server: &Server, query: &str) -> bool {
    let mut viewer = Raw::connect(server.rtmp, "live").unwrap();
    let stream = viewer.create_stream().unwrap();
    viewer.play(stream, &format!("choir?{query}")).unwrap() == "NetStream.Play.Start"
}

/// The state that the viewers' page shows to everybody.
fn state(server: &Server) -> Value {
    let (_, status) = http::get(server.rtmp, "/selvage/status/live/choir").unwrap();
    serde_json::from_str::<Value>(&status).unwrap()["state"].take()
}

#[test]
fn a_channel_that_plays_its_fallback_is_not_shown_as_live() {
    let server = Server::with_config(&with_ffmpeg());
    let tell = |words: &str| server.tell(&format!("channel {words}"));
    let created = tell("new choir --no-record");
    let url = server.url(labelled(&created, "Stream key"));
    let refused = server.cli("channel set choir --keep 0s");
    assert!(refused.stderr.contains("--no-record"), "{}", refused.stderr);
    let refused = server.cli("channel set choir --keep 6m").stderr;
    assert!(refused.contains("6min or 6months"), "{refused}");
    tell("fallback set choir --duration 1h");
    let until_state = |source: &str, state: &str| {
        let is_meant = |it: &Value| it["channels"][0]["source"] == source;
        server.api.until("/channels", is_meant);
        // A pause of the encoder can put the fallback on air between two commands.
        until_ok(SOON, || {
            let (listed, shown) = (tell("list"), tell("show choir"));
            let has_state = labelled(&listed, "choir").starts_with(state)
                && labelled(&shown, "Channel") == format!("choir (public, {state})");
            has_state.then_some(()).ok_or(format!("{listed}{shown}"))
        });
    };
    let mut encoder = publish(Fixture::H264, &url);
    until_state("main", "live");
    let is_ready = |it: &Value| it["fallback"]["jobs"][0]["state"] == "idle";
    server.api.until("/channels/choir", is_ready);
    encoder.kill();
    until_state("fallback", "fallback");
    until("doctor names the channel's problem", PLAYER, || {
        server.cli("doctor choir").stdout.contains("live/choir")
    });
    let _encoder = publish(Fixture::H264, &url);
    until_state("main", "live");
}

#[test]
fn a_backup_encoder_takes_over_for_the_same_viewer() {
    let server = Server::with_config("access.open = true");
    let viewer = Viewer::play_live(server.rtmp, "live", "a");
    let until_watching = |session: u32| {
        until("the viewer gets the encoder's frames", SOON, || {
            watched(&viewer)
                .last()
                .is_some_and(|frame| frame.session == session)
        });
    };
    let main = Encoder::start(server.rtmp, "a", "live", 1);
    until_watching(1);
    let _backup = Encoder::start(server.rtmp, "a?priority=2", "live", 2);
    server
        .api
        .until("/streams/live/a", |stream| len(&stream["standby"]) == 1);
    drop(main);
    until_watching(2);
    server
        .api
        .until("/streams/live/a", |stream| stream["source"] == "backup");
    assert_eq!(viewer.ended(), None);
}

#[test]
fn a_private_channel_plays_only_with_a_share_link() {
    let (server, _encoder) = on_air("--private");
    let link = server.json("channel link new choir");
    let query = format!("key={}", link["key"].as_str().unwrap());
    until("the link opens the channel", SOON, || {
        may_play(&server, &query)
    });
    assert!(!may_play(&server, "") && !may_play(&server, "key=guessed"));
}

#[test]
fn viewers_get_no_frame_of_a_rehearsal_before_the_channel_goes_live() {
    let (server, encoder) = on_air("--manual-start");
    let early = Viewer::play(server.rtmp, "live", "choir");
    let rehearsed = encoder.count();
    // The channel goes live well after the frames that were counted.
    encoder.go_on(12);
    assert_eq!(state(&server), "off");
    server.tell("channel go-live choir");
    until("the channel is live", SOON, || state(&server) == "live");
    let late = Viewer::play(server.rtmp, "live", "choir");
    until("the viewer watches", SOON, || !watched(&late).is_empty());
    assert!(watched(&late)[0].number >= rehearsed);
    assert_eq!(watched(&early), []);
}

#[test]
fn a_line_of_the_chat_reaches_viewers_and_stays_with_the_broadcast() {
    const CHAT: &str = "/selvage/chat/live/choir";
    let (server, _encoder) = on_air("--chat");
    let read = || {
        serde_json::from_str::<Value>(&http::get(server.rtmp, CHAT).unwrap().1).unwrap_or_default()
    };
    until("the chat is open", SOON, || read()["is_open"] == true);
    let line = r#"{"do":"say","name":"Amy","text":"Bravo","browser":"the-browser-of-amy"}"#;
    let said = Request::new("POST", CHAT)
        .body(line.as_bytes())
        .send(server.rtmp)
        .unwrap();
    assert_eq!(said.status, 200, "{}", said.text());
    until("viewers have the line", SOON, || {
        read()["lines"][0]["text"] == "Bravo"
    });
    let exported = server.tell("broadcast chat choir latest");
    assert!(exported.contains("Bravo"), "{exported}");
}
