//! What comes before a broadcast: rehearsals, "starting soon", pictures, and the switches of destinations.

use std::net::SocketAddr;
use std::time::Duration;

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{Encoder, FrameId, Manual, RATE, frames_in, watched};
use selvage_cluster_tests::lab::peer::Ffmpeg;
use selvage_cluster_tests::lab::{
    Api, Cluster, PLAYER, SOON, Server, Viewer, ports, stays, until, until_costly,
};
use serde_json::{Value, json};

use super::{query_of, view};

/// Two edges, and the channel `main`, whose destination is the stream `live/copy` of the same cluster.
pub(super) fn site(settings: &Value) -> (Cluster, String) {
    let host = ports::free(1)[0].ip();
    let site = Cluster::plan(1, 2)
        .edge_keys(&format!("jobs.hosts = ['{host}']"))
        .start();
    let api = &site.api(0);
    let created = api.must(r#"POST /channels {"name":"main","record":true}"#);
    api.must(&format!("POST /channels/main {settings}"));
    let destination = json!({"name": "copy", "url": site.url(1, "live", "copy")});
    api.must(&format!("POST /channels/main/destinations {destination}"));
    (site, created["key"].as_str().unwrap().to_owned())
}

pub(super) fn state(edge: SocketAddr, query: &str) -> Value {
    let body = view(edge, &format!("/selvage/status/live/main?{query}")).into_success();
    serde_json::from_slice::<Value>(&body.unwrap()).unwrap()["state"].clone()
}

/// The frames in the segments that a playlist lists.
pub(super) fn listed_frames(edge: SocketAddr, folder: &str, playlist: &str) -> Vec<FrameId> {
    let playlist = view(edge, &format!("{folder}/{playlist}")).into_success();
    let playlist = String::from_utf8(playlist.unwrap_or_default()).unwrap();
    let names = playlist.lines().filter(|it| !it.starts_with('#'));
    let files = names.filter_map(|it| view(edge, &format!("{folder}/{it}")).into_success().ok());
    files.flat_map(|it| frames_in(&it)).collect()
}

pub(super) fn broadcasts(api: &Api) -> Vec<Value> {
    let all = api.must("GET /broadcasts?stream=live/main")["broadcasts"].clone();
    let all = all.as_array().unwrap().iter();
    all.map(|it| json!([it["visibility"], it["state"], it["title"]]))
        .collect()
}

fn rehearse_and_go_live(visibility: &str) {
    let (site, key) = site(&json!({"private": visibility == "private", "rehearsal": true}));
    let (api, edge) = (&site.api(1), site.public(1));
    let link = query_of(&api.must("POST /channels/main/links {}"));
    let guest = if visibility == "private" {
        link.as_str()
    } else {
        ""
    };
    let preview = query_of(&api.must("POST /channels/main/preview"));
    let play = |query: &str| Viewer::play(edge, "live", &format!("main?{query}"));
    let hls = |query: &str| listed_frames(edge, "/live/main", &format!("live.m3u8?{query}"));
    let recorded = |query: &str| {
        listed_frames(
            edge,
            "/recordings/live/main",
            &format!("index.m3u8?{query}"),
        )
    };
    let copy = Viewer::play(edge, "live", "copy");
    let encoder = Encoder::start(site.public(0), &key, "live", 1);
    let (operator, early) = (play(&preview), [play(guest), play(&link)]);
    until("the preview plays", PLAYER, || {
        !watched(&operator).is_empty() && !hls(&preview).is_empty()
    });
    assert_eq!(
        [
            state(edge, &preview),
            state(edge, guest),
            state(edge, &link)
        ],
        ["live", "off", "off"]
    );
    std::thread::scope(|scope| {
        for file in [".flv", "/live.m3u8", "/index.m3u8", "/tracks.json"] {
            scope.spawn(move || {
                assert_eq!(
                    view(edge, &format!("/live/main{file}?{guest}")).status,
                    404,
                    "{file}"
                );
            });
        }
    });
    api.until("/channels/main", |it| it["on_air"]["recording"] == true);
    assert_eq!((recorded(guest), recorded(&link)), (vec![], vec![]));
    assert_eq!(
        api.ask("DELETE /channels/main?delete_recording=true").0,
        409
    );
    api.must("POST /broadcasts/latest/stop-recording?stream=live/main");

    let rehearsed = encoder.count();
    api.must(r#"POST /channels/main {"rehearsal":false}"#);
    let late = [play(guest), play(&link)];
    let expected = [
        json!([visibility, "on_air", null]),
        json!(["hidden", "ended", "Rehearsal"]),
    ];
    assert_eq!(broadcasts(api), expected);
    let outputs: [(&str, &dyn Fn() -> Vec<FrameId>); 5] = [
        ("RTMP", &|| watched(&late[0])),
        ("RTMP with a link", &|| watched(&late[1])),
        ("HLS", &|| hls(guest)),
        ("the destination", &|| watched(&copy)),
        ("the recording", &|| recorded(&link)),
    ];
    for (output, frames) in outputs {
        let first = until_costly(output, PLAYER, || frames().into_iter().min());
        assert!(
            first.number >= rehearsed,
            "{output} has frame {} of {rehearsed} rehearsed ones",
            first.number
        );
    }
    for viewer in &early {
        assert_eq!(watched(viewer), []);
    }
    assert!(encoder.is_publishing());

    api.must(r#"POST /channels/main {"rehearsal":true}"#);
    let shown = encoder.count();
    encoder.go_on(50);
    for viewer in late.iter().chain([&copy]) {
        assert!(watched(viewer).iter().all(|it| it.number <= shown));
    }
}

#[test]
fn only_previews_get_the_rehearsal_of_a_public_channel() {
    rehearse_and_go_live("public");
}

#[test]
fn only_previews_get_the_rehearsal_of_a_private_channel() {
    rehearse_and_go_live("private");
}

#[test]
fn a_destination_that_is_off_gets_nothing_and_keeps_its_key() {
    let (site, key) = site(&json!({}));
    let api = &site.api(0);
    let switch = |is_on: bool| {
        api.must(&format!(
            r#"POST /channels/main/destinations/copy {{"on":{is_on}}}"#
        ))
    };
    switch(false);
    let copy = Viewer::play(site.public(1), "live", "copy");
    let encoder = Encoder::start(site.public(0), &key, "live", 1);
    let shown = api.until("/channels/main", |it| it["live"] == true);
    assert_eq!(shown["destinations"][0]["off"], true);
    stays("the destination is off", Duration::from_secs(2), || {
        watched(&copy).is_empty()
    });
    assert_eq!(api.must("GET /channels/main")["problems"], json!([]));
    switch(true);
    until("the destination gets the stream", SOON, || {
        !watched(&copy).is_empty()
    });
    switch(false);
    let sent = encoder.count();
    encoder.go_on(50);
    assert!(watched(&copy).iter().all(|it| it.number <= sent));
    assert_eq!(
        api.ask(r#"POST /channels/main/destinations/other {"on":true}"#)
            .0,
        404
    );
}

pub(super) fn serve(config: &str) -> Server {
    Server::with_config(&format!("access.trust_loopback = true\n{config}"))
}

#[test]
fn a_channel_with_a_manual_start_returns_to_its_rehearsal_after_each_broadcast() {
    let server = serve("record.session_gap = '3s'");
    let (api, edge) = (&server.api, server.rtmp);
    let run = |words: &str| server.tell(&format!("channel {words}"));
    let is_rehearsal = || api.must("GET /channels/main")["rehearsal"] == true;
    run("set main --manual-start");
    assert!(is_rehearsal());
    let first = Encoder::start(edge, "main", "live", 1);
    api.until("/channels/main", |it| it["live"] == true);
    assert!(run("show main").contains("(public, rehearsal)"));
    assert!(run("go-live main").contains("(public, live)"));
    // The end of the rehearsal's broadcast is not the end of the show.
    stays("the channel is live", Duration::from_secs(3), || {
        !is_rehearsal()
    });
    api.must("POST /broadcasts/latest/end?stream=live/main");
    assert!(is_rehearsal());
    until("the encoder is disconnected", SOON, || {
        first.end().is_some()
    });

    run("go-live main");
    stays(
        "the channel waits for its encoder",
        Duration::from_secs(2),
        || !is_rehearsal(),
    );
    let second = Encoder::start(edge, "main", "live", 2);
    until("the channel is live", SOON, || state(edge, "") == "live");
    second.finish();
    until("the channel returns to its rehearsal", SOON, is_rehearsal);
    run("set main --no-manual-start");
    assert!(!is_rehearsal());
}

#[test]
fn ending_a_broadcast_takes_it_off_the_air_at_once_whatever_its_fallback_would_do() {
    for is_covered in [false, true] {
        let server = serve("play.interrupted = '1h'");
        let (api, edge) = (&server.api, server.rtmp);
        api.must(r#"POST /channels/main/fallback {"after_end":true,"always":true}"#);
        let encoder = Encoder::start(edge, "main", "live", 1);
        let watching = Viewer::play(edge, "live", "main");
        until("the channel is live", SOON, || {
            watched(&watching).len() > 20
        });
        if is_covered {
            encoder.stop_sending();
            until("the fallback is on air", PLAYER, || {
                state(edge, "") == "fallback"
            });
        }
        assert!(api.must("GET /channels/main")["broadcast_seconds"].is_u64());
        api.must("POST /broadcasts/latest/end?stream=live/main");
        until("the channel is off air", SOON, || state(edge, "") == "off");
        stays("the channel is off air", Duration::from_secs(3), || {
            state(edge, "") == "off"
        });
        assert_eq!(
            api.must("GET /channels/main")["broadcast_seconds"],
            Value::Null
        );
        let _next = Encoder::start(edge, "main", "live", 2);
        server.tell("channel go-live main");
        until("the next broadcast is live", SOON, || {
            state(edge, "") == "live"
        });
    }
}

#[test]
fn the_recording_of_a_show_begins_with_its_first_hls_segment() {
    let server = serve("");
    let (api, edge) = (&server.api, server.rtmp);
    api.must(r#"POST /channels/main {"rehearsal":true,"record":true}"#);
    let preview = query_of(&api.must("POST /channels/main/preview"));
    let (mut encoder, operator) = (
        Manual::publish(edge, "main"),
        Viewer::play(edge, "live", &format!("main?{preview}")),
    );
    encoder.send(1, 0..65);
    until("the rehearsal runs", SOON, || {
        watched(&operator).last().is_some_and(|it| it.number == 64)
    });
    api.until("/broadcasts/latest?stream=live/main", |it| {
        it["state"] == "on_air"
    });
    api.must(r#"POST /channels/main {"rehearsal":false}"#);
    encoder.send(1, 65..200);
    encoder.finish();
    let first = until_costly("the show is recorded", SOON, || {
        let frames = listed_frames(edge, "/recordings/live/main", "index.m3u8");
        (frames.last()?.number == 199).then(|| frames[0].number)
    });
    assert!(
        (65..=65 + 2 * RATE).contains(&first),
        "the recording begins with frame {first}"
    );
}

/// The mean red, green and blue of the stream's picture.
fn colour(edge: SocketAddr, name: &str) -> Vec<u8> {
    let words = format!(
        "-v error -i rtmp://{edge}/live/{name} -frames:v 1 -vf crop=8:8,scale=1:1 -pix_fmt rgb24 -f rawvideo -"
    );
    let mut ffmpeg = Ffmpeg::Modern.command();
    ffmpeg.args(words.split(' ')).output().unwrap().stdout
}

/// Waits until the first, second or third component of the picture's colour is the only bright one.
#[track_caller]
pub(super) fn until_shows(edge: SocketAddr, name: &str, component: usize) {
    until("the picture is on air", PLAYER, || {
        let bright = colour(edge, name).into_iter().map(|it| it > 128);
        bright.eq((0..3).map(|it| it == component))
    });
}

/// Uploads an image of one colour, followed by a location.
pub(super) fn upload(api: &Api, slot: &str, colour: &str, codec: &str) {
    let words = format!(
        "-v error -f lavfi -i color={colour}:s=320x180 -frames:v 1 -c:v {codec} -f image2pipe -"
    );
    let image = Ffmpeg::Modern
        .command()
        .args(words.split(' '))
        .output()
        .unwrap()
        .stdout;
    let file = [&image[..], b"GPS 52.5163 N"].concat();
    let request = Request::new("PUT", &format!("/api/v1/channels/main/{slot}"));
    let request = request.headers(&[format!("Authorization: Bearer {}", api.token)]);
    let stored = request
        .body(&file)
        .send(api.addr)
        .unwrap()
        .into_success()
        .unwrap();
    let stored: Value = serde_json::from_slice(&stored).unwrap();
    assert!(
        stored["bytes"].as_u64().unwrap() <= image.len() as u64,
        "{stored}"
    );
}

#[test]
fn the_poster_is_on_air_before_the_encoder_and_the_picture_after_its_loss() {
    let (site, key) = site(&json!({}));
    let (api, edge) = (&site.api(1), site.public(1));
    upload(api, "poster", "red", "mjpeg");
    api.must(r#"POST /channels/main/fallback {"picture":true}"#);
    let shown = api.must(r#"POST /channels/main {"starting_soon":true}"#);
    assert_eq!(
        [&shown["source"], &shown["starting_soon"]],
        [&json!("fallback"), &json!(true)]
    );
    until_shows(edge, "main", 0);
    until_shows(edge, "copy", 0);
    assert_eq!(api.must("GET /channels/main")["problems"], json!([]));
    assert_eq!(broadcasts(api), [] as [Value; 0]);

    let copy = Viewer::play(edge, "live", "copy");
    let encoder = Encoder::start(site.public(0), &key, "live", 1);
    until("the destination gets the encoder", PLAYER, || {
        !watched(&copy).is_empty()
    });
    api.until("/channels/main", |it| {
        it["starting_soon"] == false && it["source"] == "main"
    });
    assert_eq!(
        api.ask(r#"POST /channels/main {"starting_soon":true}"#).0,
        409
    );
    assert_eq!(
        api.must("GET /channels/main")["destinations"][0]["jobs"][0]["failures"],
        0
    );

    encoder.stop_sending();
    api.until("/channels/main", |it| {
        it["problems"].to_string().contains("fallback_on_air")
    });
    until_shows(edge, "main", 0);
    for (colour, codec, component) in [("blue", "png", 2), ("lime", "libwebp", 1)] {
        upload(api, "picture", colour, codec);
        until_shows(edge, "main", component);
    }
}

#[test]
fn starting_soon_needs_no_rule_outlasts_a_restart_and_ends_without_a_problem() {
    let mut server = serve("");
    upload(&server.api, "poster", "blue", "png");
    let shown = server.tell("channel starting-soon main");
    assert!(shown.contains("(public, starting soon)"), "{shown}");
    until_shows(server.rtmp, "main", 2);
    server.restart();
    until("the poster is on air again", PLAYER, || {
        state(server.rtmp, "") == "fallback"
    });
    until_shows(server.rtmp, "main", 2);
    server.tell("channel starting-soon main --off");
    server.api.until("/streams", |it| len(&it["streams"]) == 0);
    stays("the channel is off air", Duration::from_secs(3), || {
        let shown = server.api.must("GET /channels/main");
        shown["live"] == false && shown["problems"] == json!([])
    });
}

#[test]
fn starting_soon_is_refused_and_withdrawn_without_ffmpeg() {
    let server = serve("jobs.ffmpeg = '/missing/ffmpeg'");
    server.tell("channel rehearse main");
    let (status, refusal) = server
        .api
        .ask(r#"POST /channels/main {"rehearsal":false,"starting_soon":true}"#);
    assert!(
        status == 409 && refusal.to_string().contains("FFmpeg"),
        "{refusal}"
    );
    assert_eq!(server.api.must("GET /channels/main")["state"], "rehearsal");
}

#[test]
fn the_fallback_of_another_channel_shows_no_rehearsal() {
    let server = serve("jobs.ffmpeg = '/missing/ffmpeg'");
    let (api, edge) = (&server.api, server.rtmp);
    server.tell("channel rehearse main");
    api.must(r#"POST /channels {"name":"hall"}"#);
    api.must(r#"POST /channels/hall/fallback {"stream":"live/main"}"#);
    let (main, hall) = (
        Encoder::start(edge, "main", "live", 1),
        Encoder::start(edge, "hall", "live", 2),
    );
    let viewer = Viewer::play(edge, "live", "hall");
    api.until("/channels/hall", |it| {
        it["fallback"]["jobs"][0]["state"] == "idle"
    });
    hall.stop_sending();
    api.until("/channels/hall", |it| {
        it["fallback"]["jobs"][0]["error"]["code"] == "absent"
    });
    let rehearsed = main.count();
    server.tell("channel go-live main");
    let borrowed = || watched(&viewer).into_iter().filter(|it| it.session == 1);
    let first = until_costly("the fallback shows the broadcast", PLAYER, || {
        borrowed().min()
    });
    assert!(first.number >= rehearsed);
}
