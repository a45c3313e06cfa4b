//! Recordings, VOD files, backups and the data of an earlier release.

use std::path::Path;
use std::time::{Duration, SystemTime};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::numbered::{SHORT, frames_of, has_frames};
use selvage_cluster_tests::lab::peer::{Ffmpeg, publish_once_fast};
use selvage_cluster_tests::lab::playback::{duration, until_complete};
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, Server, http, numbered, peer, until, until_ok,
};

#[test]
fn recordings_are_files_that_players_load_over_http() {
    let cluster = Cluster::with_config(1, "record.streams = ['live/*']", 1, "");
    let edge = cluster.edges[0].addr;
    publish_once_fast(Fixture::H264, &cluster.url(0, "live", "a"))
        .wait(PLAYER)
        .well("ffmpeg publishing");
    until_complete(&cluster.url(0, "live", "a"));
    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    for file in ["a.mp4", "a.flv", "a/index.m3u8"] {
        let url = format!("http://{edge}/recordings/live/{file}");
        assert_eq!(
            peer::decode_recording(Ffmpeg::Legacy, &url).video,
            whole.video,
            "{file}"
        );
        let length = duration(&url).as_secs_f64();
        assert!((9.9..10.2).contains(&length), "{file}: {length} s");
        // A player that seeks loads only a part. FFmpeg 5.1 cannot seek in HLS with fMP4.
        let mut late = Ffmpeg::Modern.command();
        late.args(["-v", "error", "-nostdin", "-ss", "7", "-i", &url]);
        late.args(["-map", "0:v", "-frames:v", "1", "-f", "framecrc", "-"]);
        let said = Process::spawn("ffmpeg", &late)
            .wait(PLAYER)
            .well("ffmpeg")
            .stdout;
        let sum = said.lines().last().unwrap().rsplit(", ").next().unwrap();
        let shown = whole.video.iter().position(|it| it == sum);
        // In a playlist of the type EVENT, FFmpeg 9 counts from the first decoding time, which is two frames earlier.
        let is_event = file.ends_with(".m3u8") && shown == Some(173);
        assert!(shown == Some(175) || is_event, "{file}: {shown:?}");
    }
    let head = http::get_bytes(edge, "/recordings/live/a.mp4").unwrap();
    let place = |name: &[u8]| head.windows(4).position(|four| four == name);
    assert!(place(b"moov") < place(b"mdat"), "the index comes first");
    for missing in ["b.mp4", "b/index.m3u8", "a/index.m4s", "../a.mp4"] {
        let (code, _) = http::get(edge, &format!("/recordings/live/{missing}")).unwrap();
        assert_eq!(code, 404, "{missing}");
    }
}

#[test]
fn a_hidden_broadcast_leaves_the_public_recording_until_it_is_shown_again() {
    let server = Server::plan().start();
    let created = server.json("channel new choir");
    numbered::record(server.rtmp, created["key"].as_str().unwrap(), "live", 1);
    let until_public = || {
        until_ok(SOON, || {
            has_frames(server.rtmp, "choir", &frames_of(1, SHORT))
        });
    };
    until_public();
    server.tell("broadcast visibility choir latest hidden");
    until("viewers get no recording", SOON, || {
        http::get(server.rtmp, "/recordings/live/choir.flv").is_ok_and(|(status, _)| status == 404)
    });
    server.tell("broadcast visibility choir latest public");
    until_public();
}

#[test]
fn ffmpeg_plays_a_vod_file_by_rtmp_and_hls() {
    let plan = Server::plan().config("vod.folder = 'files'");
    plan.write(
        "files/intro.flv",
        std::fs::read(Fixture::H264.path()).unwrap(),
    );
    // The server waits for a file that was changed a moment ago.
    let file = std::fs::File::open(plan.path("files/intro.flv")).unwrap();
    file.set_modified(SystemTime::now() - Duration::from_secs(60))
        .unwrap();
    let server = plan.start();
    let whole = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    let url = format!("rtmp://{}/vod/intro", server.rtmp);
    until_complete(&url);
    for url in [
        url,
        format!("http://{}/recordings/vod/intro/index.m3u8", server.rtmp),
    ] {
        assert_eq!(
            peer::decode_recording(Ffmpeg::Legacy, &url).video,
            whole.video,
            "{url}"
        );
    }
}

#[test]
fn a_backup_restores_the_keys_and_the_recordings_to_an_empty_folder() {
    let server = Server::plan().start();
    numbered::record(
        server.rtmp,
        &server.printed("Stream key").unwrap(),
        "live",
        1,
    );
    server.api.until_publishes("live/main", 1);
    server.tell("backup all.tar");
    let keys = server.api.must("GET /keys");
    let plan = server.stop().data("restored");
    plan.run("restore all.tar --data restored").well("restore");
    let restored = plan.start();
    restored.tell("open --yes");
    until_ok(SOON, || {
        has_frames(restored.rtmp, "main", &frames_of(1, SHORT))
    });
    assert_eq!(restored.api.must("GET /keys"), keys);
}

#[test]
fn the_data_folder_of_an_earlier_release_keeps_its_recording_and_its_stream_key() {
    // The folder has a push and a pull, which must not connect.
    let plan = Server::plan().config("jobs.hosts = []");
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases/0.5.0");
    copy(&released.join("selvage-data"), &plan.path("selvage-data")).unwrap();
    let server = plan.start();
    let until_recorded = |sessions: u32| {
        let frames = Vec::from_iter((1..=sessions).flat_map(|session| frames_of(session, SHORT)));
        until_ok(SOON, || has_frames(server.rtmp, "main", &frames));
    };
    until_recorded(2);
    let key = std::fs::read_to_string(released.join("stream.key")).unwrap();
    numbered::record(server.rtmp, &key, "append", 3);
    until_recorded(3);
}
