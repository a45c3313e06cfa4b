//! What releases from 0.5.0 on store: the broadcasts of the public channel `choir` with their labels and a chat, the durable state of a
//! script, and in the stored folder of 0.5.0 an imported recording that is long enough for an index.

use std::fs;
use std::path::Path;

use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{FrameId, Manual, RATE, SHORT, describe, frames_in};
use selvage_cluster_tests::lab::{PLAYER, Process, SOON, Server, until, until_costly, until_ok};
use serde_json::{Value, json};

use super::{contains, get, run, start};

/// The file with the channel's link, and with what the writing release has shown.
const NOTES: &str = "broadcasts.json";

const SCRIPT: &str =
    "Client.prototype.keep = function (value) { application.durable.value = value; };
Client.prototype.kept = function () { return application.durable.value; };";

/// The session that is recorded while the channel is private.
const LABELLED_PRIVATE: u32 = 26;

/// The session of the long recording. Each of its segments has one key frame.
const LONG: u32 = 27;
const LONG_SEGMENTS: u32 = 2_010;

/// The archive with the segments of the long recording, which are too many files for a repository.
const LONG_ARCHIVE: &str = "long.tar.gz";

/// Fills the channel and the script, and puts [`NOTES`] into `written`.
pub(super) fn write(server: &Server, written: &Path) {
    let api = &server.api;
    let channel =
        api.must(r#"POST /channels {"name":"choir","record":true,"chat":true,"low_latency":true}"#);
    let key = channel["key"].as_str().unwrap();
    let [link, moderator] = ["{}", r#"{"moderator":true}"#]
        .map(|body| api.must(&format!("POST /channels/choir/links {body}"))["key"].take());
    let named = broadcast(server, key, 21, || {
        chat(server, moderator.as_str().unwrap());
    });
    server.tell(&format!("broadcast name choir {named} Easter"));
    for (session, change) in [
        (22, "visibility choir ID hidden"),
        (23, "visibility choir ID private"),
        (24, "trim choir ID --from 1 --to 2"),
        (25, "delete choir ID"),
    ] {
        let id = broadcast(server, key, session, || {}).to_string();
        server.tell(&format!("broadcast {}", change.replace("ID", &id)));
    }
    api.must(r#"POST /channels/choir {"private":true}"#);
    broadcast(server, key, LABELLED_PRIVATE, || {});
    api.must(r#"POST /channels/choir {"private":false}"#);

    api.must(&format!(
        "POST /apps/notes/deploy {}",
        json!({"files": {"main.asc": SCRIPT}})
    ));
    run(server, &format!("call rtmp://{}/notes keep 7", server.rtmp));

    let mut notes = json!({"link": link, "named": named});
    let wanted = json!({
        "broadcasts": [
            {"visibility": "private"}, {"trim": {"from_ms": 1_000, "to_ms": 2_000}}, {"visibility": "private"},
            {"visibility": "hidden"}, {"title": "Easter"},
        ],
        "frames": {
            "stranger": "session 21: 0..30, session 24: 10..20",
            "link": "session 21: 0..30, session 23: 0..30, session 24: 10..20, session 26: 0..30",
        },
        "chat": {"lines": [{"text": "Bravo"}], "polls": [{"question": "More?"}]},
        "durable": "7\n",
    });
    notes["shown"] = until_ok(SOON, || {
        let shown = observe(server, &notes);
        contains(&shown, &wanted, "").map(|()| shown)
    });
    fs::write(written.join(NOTES), format!("{notes:#}\n")).unwrap();
}

/// Records one broadcast, ends it, and returns its ID.
fn broadcast(server: &Server, key: &str, session: u32, while_on_air: impl FnOnce()) -> Value {
    let (api, latest) = (&server.api, "/broadcasts/latest?stream=live/choir");
    let mut encoder = Manual::publish(server.rtmp, key);
    encoder.send(session, 0..SHORT);
    api.until(latest, |latest| latest["state"] == "on_air");
    while_on_air();
    encoder.finish();
    let mut recorded = api.until(latest, |latest| {
        latest["state"] == "waiting" && latest["recording"]["seconds"] == 3
    });
    server.tell("broadcast end choir latest");
    recorded["id"].take()
}

/// Writes a line, and starts a poll.
fn chat(server: &Server, moderator: &str) {
    let target = format!("/selvage/chat/live/choir?key={moderator}");
    until("the chat is open", SOON, || {
        get(server, &target).text().contains(r#""is_open":true"#)
    });
    for mut command in [
        json!({"do": "say", "name": "Amy", "text": "Bravo"}),
        json!({"do": "start_poll", "question": "More?", "options": ["Yes", "No"]}),
    ] {
        command["browser"] = json!("the-only-browser");
        let request = Request::new("POST", &target).body(command.to_string().as_bytes());
        request.send(server.rtmp).unwrap().into_success().unwrap();
    }
}

/// What operators, viewers and the script's clients get.
fn observe(server: &Server, notes: &Value) -> Value {
    let api = &server.api;
    let frames = |key: &str| {
        describe(&frames_in(
            &get(server, &format!("/recordings/live/choir.flv?key={key}")).body,
        ))
    };
    let channel = api.ask("GET /channels/choir").1;
    let fields = ["private", "record", "chat", "low_latency", "links"];
    json!({
        "channel": Value::from_iter(fields.map(|field| (field, channel[field].clone()))),
        "broadcasts": api.ask("GET /broadcasts?stream=live/choir").1["broadcasts"],
        "frames": {"stranger": frames(""), "link": frames(notes["link"].as_str().unwrap())},
        "chat": api.ask(&format!("GET /broadcasts/{}/chat?stream=live/choir", notes["named"])).1,
        "durable": run(server, &format!("call rtmp://{}/notes kept", server.rtmp)),
    })
}

/// Checks a server that has the data of `written`.
pub(super) fn check(server: &Server, written: &Path) {
    let notes: Value = serde_json::from_slice(&fs::read(written.join(NOTES)).unwrap()).unwrap();
    until_ok(SOON, || {
        contains(&observe(server, &notes), &notes["shown"], "")
    });
}

/// Checks that the names of its segments keep a private broadcast closed when the Raft log is lost.
pub(super) fn check_labels(written: &Path) {
    let (folder, recordings) = (
        tempfile::tempdir().unwrap(),
        "selvage-data/origin-0/recordings",
    );
    copy(&written.join(recordings), &folder.path().join(recordings)).unwrap();
    let server = start(Server::in_folder(folder.path()));
    server
        .api
        .until("/opening", |review| review["restored"] == true);
    server.tell("open --yes");
    let listed = server.api.until("/broadcasts?stream=live/choir", |listed| {
        listed["broadcasts"][4].is_object()
    });
    let labelled = &listed["broadcasts"][0];
    assert_eq!(
        [&labelled["visibility"], &labelled["unhidden_visibility"]],
        ["hidden", "private"],
        "{listed}"
    );
    let shown = frames_in(&get(&server, "/recordings/live/choir.flv").body);
    assert!(
        shown.iter().all(|frame| frame.session != LABELLED_PRIVATE),
        "{}",
        describe(&shown)
    );
}

pub(super) fn check_long(server: &Server) {
    let numbers = (0..LONG_SEGMENTS).map(|segment| segment * RATE);
    let all = Vec::from_iter(numbers.map(|number| FrameId {
        session: LONG,
        number,
    }));
    until_costly("the long recording is whole", PLAYER, || {
        (frames_in(&get(server, "/recordings/vod/long.flv").body) == all).then_some(())
    });
}

pub(super) fn unpack_long(folder: &Path) {
    let mut tar = std::process::Command::new("tar");
    tar.args(["-xzf", LONG_ARCHIVE]).current_dir(folder);
    Process::spawn("tar", &tar).wait(SOON).well("tar");
}
