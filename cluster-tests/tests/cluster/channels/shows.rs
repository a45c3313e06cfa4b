//! No encoder undoes what the operator has done to a show.

use std::time::Duration;

use selvage_cluster_tests::lab::numbered::{
    self, Encoder, FrameId, Manual, RATE, SHORT, frames_of, watched,
};
use selvage_cluster_tests::lab::{
    Api, PLAYER, Process, SOON, Server, Viewer, ports, stays, until, until_costly,
};
use serde_json::json;

use super::stages::{broadcasts, serve, site, state, until_shows, upload};

const END: &str = "POST /broadcasts/latest/end?stream=live/main";

#[track_caller]
fn until_state(api: &Api, state: &str, waiting: usize) {
    api.until("/channels/main", |channel| {
        channel["state"] == state && channel["waiting_encoders"] == waiting
    });
}

/// Goes live, and checks that the viewers get the encoder, but nothing that it has sent while it waited.
#[track_caller]
fn go_live(api: &Api, encoder: &Encoder, viewers: &[&Viewer]) {
    encoder.go_on(2 * RATE + 3);
    let held = encoder.confirm().unwrap();
    api.must(r#"POST /channels/main {"rehearsal":false}"#);
    for viewer in viewers {
        let own = || {
            watched(viewer)
                .into_iter()
                .find(|frame| frame.session == encoder.session)
        };
        let first = until_costly("the encoder is on air", PLAYER, own).number;
        assert!(first >= held, "frame {first} of {held}");
    }
    until_state(api, "live", 0);
}

#[test]
fn an_encoder_that_reconnects_after_the_end_waits_for_the_operator() {
    let (mut site, key) = site(&json!({}));
    let (api, edge) = (&site.api(0), site.public(1));
    let [viewer, copy] = &["main", "copy"].map(|name| Viewer::play_live(edge, "live", name));
    let first = Encoder::start(site.public(0), &key, "live", 1);
    until("the destination is on air", SOON, || {
        watched(copy).len() > 20
    });
    api.must(END);
    until("the encoder is disconnected", SOON, || {
        first.end().is_some()
    });
    let second = Encoder::start(edge, &key, "live", 2);
    until_state(api, "ended", 1);
    until("the destination is disconnected", SOON, || {
        api.ask("GET /streams/live/copy").0 == 404
    });
    assert_eq!(api.must("GET /channels/main")["problems"], json!([]));
    site.origins[0].restart();
    until("the origin is back", PLAYER, || {
        api.ask("GET /channels/main").0 == 200
    });
    until_state(api, "ended", 1);
    assert_eq!(broadcasts(api).len(), 1);
    go_live(api, &second, &[viewer, copy]);
}

#[test]
fn an_ended_channel_is_ready_for_its_next_show_once_no_encoder_waits() {
    let server = serve("record.session_gap = '1s'");
    let (api, edge) = (&server.api, server.rtmp);
    let _first = Encoder::start(edge, "main", "live", 1);
    until_state(api, "live", 0);
    api.must(END);
    let second = Encoder::start(edge, "main", "live", 2);
    until_state(api, "ended", 1);
    stays("the encoder waits", Duration::from_secs(14), || {
        state(edge, "") == "off"
    });
    assert!(server.tell("channel show main").contains("(public, ended)"));
    second.finish();
    until("the channel is off air", 2 * SOON, || {
        api.must("GET /channels/main")["state"] == "off_air"
    });
    let _next = Encoder::start(edge, "main", "live", 3);
    until_state(api, "live", 0);
}

#[test]
fn a_camera_stays_off_air_after_the_end() {
    let server = serve(&format!("jobs.hosts = ['{}']", ports::host()));
    let (api, edge) = (&server.api, server.rtmp);
    let camera = Encoder::start(edge, "camera", "live", 1);
    let url = json!({"url": format!("rtmp://{edge}/live/camera")});
    api.must(&format!("POST /channels/main/camera {url}"));
    until_state(api, "live", 0);
    api.must(END);
    until_state(api, "ended", 1);
    assert_eq!(api.must("GET /channels/main")["problems"], json!([]));
    let viewer = Viewer::play_live(edge, "live", "main");
    go_live(api, &camera, &[&viewer]);
}

#[test]
fn the_poster_stays_on_air_until_the_operator_goes_live_by_hand() {
    let server = serve("");
    let (api, edge) = (&server.api, server.rtmp);
    upload(api, "poster", "blue", "png");
    server.tell("channel set main --manual-start");
    server.tell("channel starting-soon main");
    server.tell("channel starting-soon main --off");
    until_state(api, "rehearsal", 0);
    server.tell("channel starting-soon main");
    let (viewer, encoder) = (
        Viewer::play_live(edge, "live", "main"),
        Encoder::start(edge, "main", "live", 1),
    );
    until_state(api, "holding", 1);
    until_shows(edge, "main", 2);
    go_live(api, &encoder, &[&viewer]);
}

/// Publishes a short session to the channel, makes a request meanwhile, and stops the encoder.
fn publish(server: &Server, session: u32, request: Option<&str>) {
    let (api, latest) = (&server.api, "/broadcasts/latest?stream=live/main");
    let mut encoder = Manual::publish(server.rtmp, "main");
    api.until(latest, |broadcast| broadcast["state"] == "on_air");
    request.map(|request| api.must(request));
    encoder.send(session, 0..SHORT);
    encoder.finish();
    api.until(latest, |broadcast| broadcast["state"] != "on_air");
}

#[test]
fn a_sound_check_that_was_hidden_on_air_is_not_the_show() {
    let server = serve("");
    let hide = r#"POST /broadcasts/latest?stream=live/main {"visibility":"hidden"}"#;
    publish(&server, 1, Some(hide));
    let check = server.json("broadcast show main latest")["id"].take();
    publish(&server, 2, None);
    server.tell(&format!("broadcast delete main {check}"));
    until("viewers get the show", SOON, || {
        numbered::has_frames(server.rtmp, "main", &frames_of(2, SHORT)).is_ok()
    });
}

#[test]
fn a_stopped_recording_stays_stopped_when_the_encoder_restarts() {
    let server = serve("");
    publish(
        &server,
        1,
        Some("POST /broadcasts/latest/stop-recording?stream=live/main"),
    );
    publish(&server, 2, None);
    server.api.must(END);
    publish(&server, 3, None);
    until("only the next broadcast is recorded", SOON, || {
        numbered::has_frames(server.rtmp, "main", &frames_of(3, SHORT)).is_ok()
    });
}

#[test]
fn a_destination_gets_no_earlier_frame_however_rare_key_frames_are() {
    let (site, key) = site(&json!({"private": true}));
    let (api, edge) = (&site.api(0), site.public(1));
    let switch = |is_on: bool| {
        api.must(&format!(
            r#"POST /channels/main/destinations/copy {{"on":{is_on}}}"#
        ))
    };
    switch(false);
    assert_eq!(api.ask("POST /jobs/main.copy/restart").0, 409);
    let link = super::query_of(&api.must("POST /channels/main/links {}"));
    let [guest, copy] =
        &[&format!("main?{link}"), "copy"].map(|name| Viewer::play_live(edge, "live", name));
    let mut encoder = Manual::publish(site.public(0), &key);
    encoder.send(1, 0..5);
    until("the guest has the frames", SOON, || {
        watched(guest).len() == 5
    });
    switch(true);
    let mut cadence = selvage_cluster_tests::lab::Cadence::every(Duration::from_millis(100));
    for _ in 0..14 * RATE {
        cadence.tick();
        encoder.send(1, 5..6);
    }
    until("the destination has begun", SOON, || {
        encoder.send(2, 0..RATE);
        !watched(copy).is_empty()
    });
    assert_eq!(
        watched(copy)[0],
        FrameId {
            session: 2,
            number: 0
        }
    );
}

#[test]
fn a_lost_encoder_waits_after_the_end_and_is_no_problem() {
    let server = serve("problems.stall = '2s'");
    let (api, edge) = (&server.api, server.rtmp);
    let mut lost = Manual::publish(edge, "main");
    lost.send(1, 0..SHORT);
    until_state(api, "live", 0);
    drop(lost);
    api.until("/problems", |problems| {
        problems.to_string().contains("publisher_lost")
    });
    server.tell("broadcast end main latest");
    api.until("/channels/main", |channel| channel["problems"] == json!([]));
    let _returned = Encoder::start(edge, "main", "live", 2);
    until_state(api, "ended", 1);
}

#[test]
fn a_frozen_edge_adds_nothing_to_a_broadcast_that_has_ended() {
    for is_given_up in [false, true] {
        let (mut site, key) = site(&json!({}));
        let (api, edge) = (&site.origin_api(0), site.public(1));
        let encoder = Encoder::start(site.public(0), &key, "live", 1);
        until("the show is recorded", PLAYER, || {
            numbered::recorded(edge, "main").is_ok()
        });
        site.edges[0].process.freeze();
        if is_given_up {
            until("the edge is given up", PLAYER, || {
                api.ask("GET /streams/live/main").0 == 404
            });
        }
        let ended = encoder.count();
        assert!([200, 503].contains(&api.ask(END).0));
        encoder.go_on(2 * RATE);
        site.edges[0].process.thaw();
        until("the encoder is disconnected", PLAYER, || {
            encoder.end().is_some()
        });
        assert_eq!(broadcasts(api).len(), 1);
        stays("the recording is as it was", Duration::from_secs(4), || {
            let frames = numbered::recorded(edge, "main").unwrap_or_default();
            frames.iter().all(|frame| frame.number <= ended)
        });
    }
}

#[test]
fn what_an_edge_delivers_after_a_restore_is_hidden_and_the_old_broadcast_ends() {
    let (mut site, key) = site(&json!({}));
    let (api, edge) = (&site.api(1), site.public(1));
    let encoder = Encoder::start(site.public(0), &key, "live", 1);
    until_state(api, "live", 0);
    let show = api.must("GET /broadcasts/latest?stream=live/main")["id"].take();
    let folder = site.folder.path().display().to_string();
    site.command(&site.origin_api(0), &format!("backup {folder}/backup.tar"));
    api.must(r#"POST /channels/main {"rehearsal":true}"#);
    let rehearsed = encoder.count();
    encoder.go_on(3 * RATE);
    site.origins[0].process.kill();
    site.origins[0].lose_data();
    let data = site.origins[0].data();
    let words = format!(
        "restore {folder}/backup.tar --origin-data {} --token-file {folder}/token",
        data.display()
    );
    Process::selvage("restore", words.split(' '))
        .wait(PLAYER)
        .well("restore");
    site.origins[0].start_again();
    let api = &site.origin_api(0);
    until("the edge's frames are stored", PLAYER, || {
        let stored = numbered::frames_below(&data.join("recordings"));
        encoder.end().is_some() && stored.iter().any(|frame| frame.number > rehearsed)
    });
    site.command(api, "open --yes");
    until_state(api, "off_air", 0);
    let log = api.until("/event-log?after=0", |log| {
        log.to_string().contains("broadcast.ended")
    });
    let mut told = log["events"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|event| event["node"] == "cluster");
    assert!(told.all(|event| event["broadcast"] == show), "{log}");
    stays("the rehearsal is hidden", Duration::from_secs(3), || {
        let frames = numbered::recorded(edge, "main").unwrap_or_default();
        frames.iter().all(|frame| frame.number < rehearsed)
    });
}
