//! `selvage channel`, at `selvage serve`.

use std::path::Path;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::peer::{Ffmpeg, decode, publish};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::server::labelled;
use selvage_cluster_tests::lab::{
    Finished, PLAYER, Process, SOON, Server, numbered, until, until_ok,
};
use serde_json::{Value, json};

use super::{poster_file, view};

pub(super) fn run(folder: &Path, words: &str) -> Finished {
    Process::spawn(words, selvage().args(words.split(' ')).current_dir(folder)).wait(PLAYER)
}

#[test]
fn the_command_sets_up_a_channel_that_a_backup_restores() {
    let [folder, restored] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (folder, restored) = (folder.path(), restored.path());
    let mut server = Server::start(folder);
    let srt = server.process.listening("edge-0", "srt");
    let ask = |words: &str| run(folder, &format!("{words} --admin {}", server.api.addr));
    let tell = |words: &str| ask(&format!("channel {words}")).well(words).stdout;

    let source = tell("new stage --private --no-record");
    let (_, stream_id) = labelled(&source, "SRT").split_once('?').unwrap();
    let mut encoder = Ffmpeg::Modern.command();
    encoder
        .args(["-re", "-stream_loop", "-1", "-i"])
        .arg(Fixture::H264.path());
    encoder.args([
        "-c",
        "copy",
        "-f",
        "mpegts",
        &format!("srt://{srt}?{stream_id}"),
    ]);
    let _encoder = Process::spawn("ffmpeg", &encoder);
    server.api.until("/channels/stage", |it| it["live"] == true);
    let link = tell("link new stage --label Camera --for 7d");
    let (_, query) = link.trim().split_once("/live/stage?").unwrap();

    tell("new choir --title Choir --private --keep 90d");
    tell(&format!("poster set choir {}", poster_file("jpeg")));
    tell("qualities set choir --ladder 120:100k");
    tell("fallback set choir --duration 1m");
    let camera = format!("camera set choir rtmp://{}/live/stage?{query}", server.rtmp);
    let refused = ask(&format!("channel {camera}"));
    assert!(
        !refused.status.success() && refused.stderr.contains("--confirm-host"),
        "{}",
        refused.stderr
    );
    let copy = json!({"url": format!("rtmp://{}/live/copy", server.rtmp)});
    let (status, refusal) = server
        .api
        .ask(&format!("POST /channels/choir/destinations {copy}"));
    assert_eq!(
        (status, &refusal["error"]["confirm_host"]),
        (409, &json!(server.rtmp.ip()))
    );
    tell(&format!("{camera} --confirm-host"));
    let key = labelled(&tell("new copy"), "Stream key").to_owned();
    tell(&format!(
        "destination add choir rtmp://{}/live/{key} --confirm-host",
        server.rtmp
    ));
    server.api.until("/channels/copy", |it| it["live"] == true);

    let preview = tell("preview choir");
    let (_, query) = preview.trim().split_once('?').unwrap();
    let variants = format!("/live/choir/index.m3u8?{query}");
    until("there are two qualities", PLAYER, || {
        view(server.rtmp, &variants).text().contains("@120p")
    });
    let low = format!("http://{}/live/choir/@120p/live.m3u8", server.rtmp);
    assert!(
        !decode(Ffmpeg::Modern, &format!("{low}?{query}"), 1)
            .video
            .is_empty()
    );
    assert_eq!(view(server.rtmp, "/live/choir/@120p/live.m3u8").status, 403);
    // The fallback goes on air whenever the camera pauses for 1.3 s.
    let shown = until_ok(SOON, || {
        let shown = tell("show choir");
        let is_live = labelled(&shown, "Channel").contains("live");
        if is_live { Ok(shown) } else { Err(shown) }
    });
    for (label, expected) in [
        ("Channel", "private, live"),
        ("Camera", "running"),
        ("Destination", "choir.destination"),
        ("Qualities", "120p"),
        ("Fallback", "choir.fallback"),
        ("Recording", "on; recordings are kept for 90d"),
    ] {
        assert!(labelled(&shown, label).contains(expected), "{shown}");
    }
    assert!(!shown.contains(&key) && !server.process.stderr().contains(&query[4..]));
    assert_eq!(server.api.ask("GET /recordings/live/stage").0, 404);
    assert!(!server.process.stderr().contains("recording_off"));
    for part in ["fallback", "qualities", "camera"] {
        tell(&format!("{part} remove choir"));
        assert_eq!(server.api.must("GET /channels/choir")[part], Value::Null);
    }

    server
        .api
        .until("/recordings/live/choir", |it| it["recording"] == false);
    let archive = restored.join("backup");
    ask(&format!("backup {}", archive.display())).well("backup");
    let before = server.api.must("GET /channels/stage");
    server.process.kill();
    std::fs::write(restored.join("kept.token"), &server.api.token).unwrap();
    run(restored, "restore backup --token-file kept.token").well("restore");
    let server = Server::start(restored);
    server.tell("open --yes");
    server
        .api
        .until("/channels/stage", |it| it["links"] == before["links"]);
    server.api.until("/channels/choir", |it| {
        it["title"] == "Choir" && it["destinations"][0]["paused"] == true
    });
    server.api.until("/channels/choir", |it| {
        it["problems"].to_string().contains("push_paused")
    });
    assert_eq!(view(server.rtmp, "/selvage/poster/live/choir").status, 403);
    let poster = view(server.rtmp, &format!("/selvage/poster/live/choir?{query}"));
    assert!(poster.body == super::stored_jpeg(), "{}", poster.text());
    let _encoder = publish(Fixture::H264, &format!("rtmp://{}/live/{key}", server.rtmp));
    server.api.until("/channels/copy", |it| it["live"] == true);
}

#[test]
fn a_channel_keeps_its_recordings_for_a_shorter_or_longer_time_than_the_configuration() {
    // Retention runs as often as the trash is emptied.
    let config = "access.trust_loopback = true\nrecord.keep_trash = '1s'\n\
                  [[record.rules]]\nstreams = ['live/kept', 'live/usual']\nmax_age = '1s'";
    let server = Server::with_config(config);
    let (api, rtmp) = (&server.api, server.rtmp);
    for name in ["kept", "brief", "usual"] {
        api.must(&format!(
            r#"POST /channels {{"name":"{name}","keep_seconds":0}}"#
        ));
    }
    // Those that stay are the oldest.
    for name in ["kept", "other", "brief", "usual"] {
        numbered::record(rtmp, name, "append", 1);
        api.until(&format!("/recordings/live/{name}"), |it| {
            it["recording"] == false
        });
    }
    let (status, refusal) = api.ask("DELETE /channels/kept");
    assert!(
        status == 409 && refusal.to_string().contains("record.max_age"),
        "{refusal}"
    );
    api.must(r#"POST /channels/brief {"keep_seconds":1}"#);
    api.must(r#"POST /channels/usual {"keep_seconds":null}"#);
    for name in ["brief", "usual"] {
        until("the recording is removed", PLAYER, || {
            api.ask(&format!("GET /recordings/live/{name}")).0 == 404
        });
    }
    for name in ["kept", "other"] {
        api.until_recorded(&format!("live/{name}"), 1);
    }
}

#[test]
fn deleting_a_channel_hides_the_recording_of_its_published_rendition() {
    let config =
        "access.trust_loopback = true\n[[renditions]]\nstreams = 'live/*'\nsuffixes = ['_360p']";
    let server = Server::with_config(config);
    let api = &server.api;
    numbered::record(server.rtmp, "choir_360p", "append", 1);
    let recording = "/recordings/live/choir_360p";
    api.until(recording, |it| it["recording"] == false);
    api.must(r#"POST /channels {"name":"choir","private":true}"#);
    until("the channel has the suffix", SOON, || {
        api.ask(r#"POST /recordings/live/choir_360p {"record":true}"#)
            .0
            == 409
    });
    api.until("/streams", |it| len(&it["streams"]) == 0);
    api.must("DELETE /channels/choir?delete_recording=true");
    api.must(&format!("GET {recording}"));
    assert!(numbered::recorded(server.rtmp, "choir_360p").is_err());
}
