//! The private channel `play` in a data folder, with everything that a channel can store. Releases from 0.4.0 on write it.
//!
//! The writing release also notes what it shows of the channel. Later releases must show the same, and may add fields.

use std::path::Path;

use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{Encoder, End, describe, frames_in, record};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::{SOON, Viewer, until, until_ok};
use serde_json::{Value, json};

use super::{Server, VIEWER_KEY};
use crate::channels::poster_file;

/// The file with the channel's secrets, and with what the writing release has shown.
const NOTES: &str = "channel.json";

/// A backup of the data folder.
const BACKUP: &str = "backup.tar";

pub(super) const SETTINGS: &str =
    "[[renditions]]\nname = 'published'\nstreams = 'live/play'\nsuffixes = ['_360p']\n";

/// The key that publishes the rendition.
const RENDITION_KEY: &str = "a-rendition-key-of-an-earlier-release";

/// Fills the channel, and puts [`NOTES`] and [`BACKUP`] into `written`.
pub(super) fn write(server: &Server, written: &Path) {
    let api = server.api();
    let channel = api.must(
        r#"POST /channels {"name":"play","title":"The school play","description":"In two acts","off_air_text":"Friday","private":true,"record":true}"#,
    );
    let key = channel["key"].as_str().unwrap();
    server.admin(&format!("channel poster set play {}", poster_file("png")));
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
    server.write("rendition.key", RENDITION_KEY);
    server.admin("key new rendition --may publish --on live --key-file rendition.key");
    let rendition = format!("play_360p?key={RENDITION_KEY}");
    record(server.rtmp, &rendition, "append", 14);
    let sessions = api.until("/recordings/live/play", |it| {
        it["recording"] == false && it["sessions"][1]["publishes"][1].is_u64()
    });
    let performance = &sessions["sessions"][1]["id"];
    api.until("/recordings/live/play_360p", |it| it["recording"] == false);
    server.admin(&format!("record hide live/play {rehearsal}"));
    server.admin(&format!("record name live/play {performance} Premiere"));
    notes["sessions"] = json!({"hidden": rehearsal, "named": performance});

    api.must(r#"POST /channels/play/fallback {"stream":"live/main"}"#);
    for line in ["\"Bravo\"", "\"Encore\""] {
        let url = chat_url(server);
        server.run(&format!("so append --persistent {url} room chat {line}"));
    }

    let shown = observe(server, &notes);
    for (field, wanted) in [
        ("/channel/private", json!(true)),
        ("/channel/links/0/label", json!("Parents")),
        ("/sessions/0/hidden", json!(true)),
        ("/sessions/1/title", json!("Premiere")),
        ("/audience/peak", json!(1)),
        ("/chat", json!(["Bravo", "Encore"])),
        ("/statuses/link", json!([200, 200, 200, 404])),
        ("/statuses/revoked", json!([403, 403, 403, 403])),
        ("/statuses/stranger", json!([403, 403, 403, 403])),
    ] {
        assert_eq!(shown.pointer(field), Some(&wanted), "{field}: {shown:#}");
    }
    notes["shown"] = shown;
    std::fs::write(written.join(NOTES), format!("{notes:#}\n")).unwrap();
    server.admin(&format!("backup {}", written.join(BACKUP).display()));
}

/// Records a session with one viewer, ends it, and returns its ID.
fn rehearse(server: &Server, notes: &Value) -> Value {
    let (api, [key, link]) = (server.api(), ["key", "link"].map(|it| text(&notes[it])));
    let encoder = Encoder::start(server.rtmp, key, "live", 11);
    let _viewer = Viewer::play(server.rtmp, "live", &format!("play?key={link}"));
    api.until("/audience/latest?stream=live/play", |it| it["peak"] == 1);
    let listed = api.until("/recordings/live/play", |it| {
        it["sessions"][0]["id"].is_u64()
    });
    server.admin("record end live/play");
    assert_eq!(encoder.finish(), End::Finished);
    listed["sessions"][0]["id"].clone()
}

/// Checks a server that runs on a copy of `written`, and a server that is restored from the backup.
pub(super) fn check(server: &Server, written: &Path) {
    let notes = std::fs::read_to_string(written.join(NOTES)).unwrap();
    let notes: Value = serde_json::from_str(&notes).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let (backup, data) = (written.join(BACKUP), folder.path().join("selvage-data"));
    server.run(&format!(
        "restore {} --data {}",
        backup.display(),
        data.display()
    ));
    let restored = Server::start(Launch::default(), folder);
    for server in [server, &restored] {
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
}

/// What operators and viewers get, without the fields that change with time.
fn observe(server: &Server, notes: &Value) -> Value {
    let api = server.api();
    let get = |path: &str, key: &str| {
        let separator = if path.contains('?') { '&' } else { '?' };
        let request = Request::new("GET", &format!("{path}{separator}key={key}"));
        request.send(server.rtmp).unwrap()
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
    let audience = &audience["broadcasts"][0];
    let chat = server.run(&format!("so get {} room chat", chat_url(server)));
    json!({
        "channel": channel,
        "sessions": api.ask("GET /recordings/live/play").1["sessions"],
        "audience": {"id": audience["id"], "peak": audience["peak"]},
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

/// Checks that `now` has every field of `then`, with the same value.
fn contains(now: &Value, then: &Value, path: &str) -> Result<(), String> {
    match (now, then) {
        (Value::Object(_), Value::Object(then)) => (then.iter())
            .try_for_each(|(key, then)| contains(&now[key], then, &format!("{path}/{key}"))),
        (Value::Array(now), Value::Array(then)) if now.len() == then.len() => {
            (now.iter().zip(then)).try_for_each(|(now, then)| contains(now, then, path))
        }
        _ if now == then => Ok(()),
        _ => Err(format!("{path} is {now}, and was {then}")),
    }
}

fn chat_url(server: &Server) -> String {
    format!("rtmp://{}/live?key={VIEWER_KEY}", server.rtmp)
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}
