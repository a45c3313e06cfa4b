//! The private channel `play` in a data folder, with everything that a channel can store. Releases from 0.4.0 on write it.
//!
//! The writing release also notes what it shows of the channel. Later releases must show the same, and may add fields.

use std::path::Path;

use selvage_cluster_tests::lab::numbered::{Encoder, End, describe, frames_in, record};
use selvage_cluster_tests::lab::{SOON, Server, Viewer, until, until_ok};
use serde_json::{Value, json};

use super::{VIEWER_KEY, contains, get, run};
use crate::channels::poster_file;

/// The file with the channel's secrets, and with what the writing release has shown.
const NOTES: &str = "channel.json";

/// Release 0.4.0 has recorded this rendition. Later releases record none of a channel.
pub(super) const SETTINGS: &str =
    "[[renditions]]\nname = 'published'\nstreams = 'live/play'\nsuffixes = ['_360p']\n";

/// Fills the channel, and puts [`NOTES`] into `written`.
pub(super) fn write(server: &Server, written: &Path) {
    let api = &server.api;
    let channel = api.must(
        r#"POST /channels {"name":"play","title":"The school play","description":"In two acts","off_air_text":"Friday","private":true,"record":true}"#,
    );
    let key = channel["key"].as_str().unwrap();
    server.tell(&format!("channel poster set play {}", poster_file("png")));
    let [link, revoked] = ["Parents", "Mistake"].map(|label| {
        api.must(&format!(
            r#"POST /channels/play/links {{"label":"{label}"}}"#
        ))
    });
    let id = revoked["id"].as_str().unwrap();
    api.must(&format!("DELETE /channels/play/links/{id}"));
    let mut notes = json!({"key": key, "link": link["key"], "revoked": revoked["key"]});

    let rehearsal = rehearse(server, &notes);
    record(server.rtmp, key, "append", 12);
    record(server.rtmp, key, "append", 13);
    let listed = api.until("/broadcasts?stream=live/play", |listed| {
        listed["broadcasts"][0]["recording"]["seconds"] == 6
            && listed["broadcasts"][1]["id"] == rehearsal
    });
    let performance = &listed["broadcasts"][0]["id"];
    server.tell(&format!("broadcast end play {performance}"));
    server.tell(&format!("broadcast visibility play {rehearsal} hidden"));
    server.tell(&format!("broadcast name play {performance} Premiere"));
    notes["sessions"] = json!({"hidden": rehearsal, "named": performance});

    api.must(r#"POST /channels/play/fallback {"stream":"live/main"}"#);
    for line in ["\"Bravo\"", "\"Encore\""] {
        let url = chat_url(server);
        run(
            server,
            &format!("so append --persistent {url} room chat {line}"),
        );
    }

    let shown = observe(server, &notes);
    for (field, wanted) in [
        ("/channel/private", json!(true)),
        ("/channel/links/0/label", json!("Parents")),
        ("/sessions/0/hidden", json!(true)),
        ("/sessions/1/title", json!("Premiere")),
        ("/audience/peak", json!(1)),
        ("/chat", json!(["Bravo", "Encore"])),
        ("/statuses/link", json!([200, 404, 200, 404])),
        ("/statuses/revoked", json!([403, 403, 403, 403])),
        ("/statuses/stranger", json!([403, 403, 403, 403])),
    ] {
        assert_eq!(shown.pointer(field), Some(&wanted), "{field}: {shown:#}");
    }
    notes["shown"] = shown;
    std::fs::write(written.join(NOTES), format!("{notes:#}\n")).unwrap();
}

/// Records a broadcast with one viewer, ends it, and returns its ID.
fn rehearse(server: &Server, notes: &Value) -> Value {
    let (api, [key, link]) = (&server.api, ["key", "link"].map(|it| text(&notes[it])));
    let encoder = Encoder::start(server.rtmp, key, "live", 11);
    let _viewer = Viewer::play(server.rtmp, "live", &format!("play?key={link}"));
    api.until("/audience/latest?stream=live/play", |it| it["peak"] == 1);
    encoder.go_on(10);
    assert_eq!(encoder.finish(), End::Finished);
    let latest = api.until("/broadcasts/latest?stream=live/play", |latest| {
        latest["state"] == "waiting" && latest["recording"].is_object()
    });
    server.tell("broadcast end play latest");
    latest["id"].clone()
}

/// Checks a server that has the data of `written`.
pub(super) fn check(server: &Server, written: &Path) {
    let notes = std::fs::read_to_string(written.join(NOTES)).unwrap();
    let mut notes: Value = serde_json::from_str(&notes).unwrap();
    // The notes of 0.4.0 have two fields that the API no longer shows.
    let shown = &mut notes["shown"];
    shown["audience"].as_object_mut().unwrap().remove("id");
    for session in shown["sessions"].as_array_mut().unwrap() {
        session.as_object_mut().unwrap().remove("publishes");
    }
    until_ok(SOON, || {
        contains(&observe(server, &notes), &notes["shown"], "")
    });
    let _encoder = Encoder::start(server.rtmp, text(&notes["key"]), "live", 15);
    let name = format!("play?key={}", text(&notes["link"]));
    let viewer = Viewer::play(server.rtmp, "live", &name);
    until("the key and the link still work", SOON, || {
        viewer.count() > 0
    });
}

/// What operators and viewers get, without the fields that change with time.
fn observe(server: &Server, notes: &Value) -> Value {
    let api = &server.api;
    let get = |path: &str, key: &str| {
        let separator = if path.contains('?') { '&' } else { '?' };
        get(server, &format!("{path}{separator}key={key}"))
    };
    let session = |name| {
        format!(
            "/recordings/live/play.flv?publish={}",
            notes["sessions"][name]
        )
    };
    let paths = [
        "/selvage/poster/live/play".to_owned(),
        "/recordings/live/play_360p.flv".to_owned(),
        session("named"),
        session("hidden"),
    ];
    let statuses = |key| paths.each_ref().map(|path| get(path, key).status);
    let [poster, rendition, named, _] = paths.each_ref().map(|it| get(it, text(&notes["link"])));
    let channel = api.ask("GET /channels/play").1;
    let fields = [
        "title",
        "description",
        "off_air_text",
        "private",
        "record",
        "links",
    ];
    let mut channel: Value = fields
        .map(|it| (it, channel[it].clone()))
        .into_iter()
        .collect();
    let rules = api.ask("GET /jobs").1;
    let mut rules = rules["rules"].as_array().into_iter().flatten();
    let fallback = rules.find(|it| it["name"] == "play.fallback");
    channel["fallback"] = json!(fallback.map(|it| [&it["kind"], &it["streams"], &it["target"]]));
    let audience = api.ask("GET /audience?stream=live/play").1;
    let audiences = audience["broadcasts"].as_array().into_iter().flatten();
    let peak = audiences.filter_map(|one| one["peak"].as_u64()).max();
    let listed = api.ask("GET /broadcasts?stream=live/play").1;
    let sessions = listed["broadcasts"].as_array().into_iter().flatten().rev();
    let sessions = sessions.map(|one| {
        json!({
            "id": one["id"], "title": one["title"], "began": one["began"], "hidden": one["visibility"] == "hidden",
            "seconds": one["recording"]["seconds"], "bytes": one["recording"]["bytes"],
        })
    });
    let chat = run(server, &format!("so get {} room chat", chat_url(server)));
    json!({
        "channel": channel,
        "sessions": Value::from_iter(sessions),
        "audience": {"peak": peak},
        "chat": serde_json::from_str::<Value>(&chat).unwrap(),
        "is_poster_whole": poster.body == std::fs::read(poster_file("png")).unwrap(),
        "frames": [describe(&frames_in(&named.body)), describe(&frames_in(&rendition.body))],
        "statuses": {
            "link": statuses(text(&notes["link"])),
            "revoked": statuses(text(&notes["revoked"])),
            "stranger": statuses(""),
        },
    })
}

fn chat_url(server: &Server) -> String {
    format!("rtmp://{}/live?key={VIEWER_KEY}", server.rtmp)
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
