//! The sessions of release 0.4.0 become broadcasts. `cluster-tests/releases/README.md` describes the data folder that it has written.

use std::fs;
use std::path::{Path, PathBuf};

use selvage_cluster_tests::lab::api::len;
use selvage_cluster_tests::lab::field::copy;
use selvage_cluster_tests::lab::http::Request;
use selvage_cluster_tests::lab::numbered::{FrameId, SHORT, frames_in, frames_of, record};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{PLAYER, Process, SOON, Server, until};
use serde_json::{Value, json};
use tempfile::TempDir;

/// The broadcasts of the private channel `play`. The hidden one has session 11, and the named one 12 and 13.
const HIDDEN: u64 = 39;
const NAMED: u64 = 48;

/// A segment of `play`, which has session 12.
const PRIVATE_SEGMENT: &str = "play/1798982524162-48-1-33-6600-3000-0-1558a.flv";

fn stored() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases/0.4.0")
}

/// A copy of the stored files, with these settings. The stored push and pull reach no host.
fn prepare(settings: &str) -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    copy(&stored(), folder.path()).unwrap();
    let settings = format!("access.trust_loopback = true\njobs.confirm_hosts = false\n{settings}");
    fs::write(folder.path().join("selvage.toml"), settings).unwrap();
    folder
}

/// The query of the share link of `play`.
fn link() -> String {
    let notes: Value =
        serde_json::from_slice(&fs::read(stored().join("channel.json")).unwrap()).unwrap();
    format!("key={}", notes["link"].as_str().unwrap())
}

fn served(server: &Server, name: &str, query: &str) -> Vec<FrameId> {
    let response =
        Request::new("GET", &format!("/recordings/live/{name}.flv?{query}")).send(server.rtmp);
    frames_in(&response.unwrap().into_success().unwrap_or_default())
}

fn sessions(numbers: &[u32]) -> Vec<FrameId> {
    numbers
        .iter()
        .flat_map(|number| frames_of(*number, SHORT))
        .collect()
}

/// Waits until the broadcasts of a stream have so many recorded seconds together, and returns them.
#[track_caller]
fn until_listed(server: &Server, name: &str, seconds: u64) -> Vec<Value> {
    let all = |listed: &Value| listed["broadcasts"].as_array().unwrap().clone();
    all(&server
        .api
        .until(&format!("/broadcasts?stream=live/{name}"), |listed| {
            let lengths = all(listed)
                .into_iter()
                .filter_map(|one| one["recording"]["seconds"].as_u64());
            lengths.sum::<u64>() == seconds
        }))
}

#[test]
fn sessions_keep_their_ids_titles_and_privacy_and_a_new_publish_continues_none() {
    let folder = prepare("record.session_gap = '36500d'");
    let (server, link) = (Server::start(folder.path()), link());
    let api = &server.api;
    until_listed(&server, "play", 12);
    api.must("DELETE /channels/play/fallback");
    record(server.rtmp, "play", "live", 4);
    let listed = until_listed(&server, "play", 15).into_iter().skip(1);
    let listed = listed.map(|one| json!([one["id"], one["title"], one["visibility"]]));
    assert_eq!(
        Value::from_iter(listed),
        json!([[NAMED, "Premiere", "private"], [HIDDEN, null, "hidden"]])
    );
    api.until("/streams", |listed| len(&listed["streams"]) == 0);

    api.must(r#"POST /channels/play {"private":false}"#);
    assert_eq!(served(&server, "play", ""), []);
    assert_eq!(served(&server, "play", &link), sessions(&[12, 13, 4]));
    api.must(r#"POST /channels/play {"open_broadcasts":true}"#);
    until("the private broadcast is public", SOON, || {
        served(&server, "play", "") == sessions(&[12, 13, 4])
    });
    api.must(&format!(
        r#"POST /broadcasts/{HIDDEN}?stream=live/play {{"visibility":"public"}}"#
    ));
    assert_eq!(served(&server, "play", "")[0].session, 11);
    api.must(&format!("DELETE /broadcasts/{HIDDEN}?stream=live/play"));
    assert_eq!(served(&server, "play", ""), sessions(&[12, 13, 4]));
}

#[test]
fn the_recording_of_a_rendition_follows_its_channel() {
    let folder = prepare(super::renditions::RULE);
    let (server, link) = (Server::start(folder.path()), link());
    let (api, rendition) = (&server.api, |query| served(&server, "play_360p", query));
    until_listed(&server, "play", 12);
    api.must(r#"POST /channels/play {"private":false}"#);
    until("the link opens the rendition", SOON, || {
        rendition(&link) == sessions(&[14])
    });
    assert_eq!(rendition(""), []);
    api.must(r#"POST /channels/play {"open_broadcasts":true}"#);
    until("the rendition is public", SOON, || {
        rendition("") == sessions(&[14])
    });
    api.must(r#"POST /broadcasts/latest?stream=live/play {"visibility":"hidden"}"#);
    assert_eq!(rendition(&link), []);
    api.must("DELETE /channels/play?delete_recording=true");
    assert_eq!(api.ask("GET /recordings/live/play_360p").0, 200);
    assert_eq!(rendition(""), []);
}

/// Loses the data folder, but not the recordings. The channel `main`, which is public in the backup, has one more segment with this name,
/// as if it had become private after the backup and had recorded session 12 then.
fn lose_data_after_recording(name: &str) -> TempDir {
    let folder = prepare("record.folder = 'recordings'\nrecord.session_gap = '0s'");
    let [data, recordings] = ["selvage-data", "recordings"].map(|name| folder.path().join(name));
    fs::rename(data.join("origin-0/recordings"), &recordings).unwrap();
    fs::remove_dir_all(data).unwrap();
    let streams = recordings.join("live/_definst_");
    fs::copy(
        streams.join(PRIVATE_SEGMENT),
        streams.join("main").join(name),
    )
    .unwrap();
    folder
}

fn restore(folder: &Path) -> Server {
    let words = ["restore", "backup.tar", "--data", "selvage-data"];
    let process = Process::spawn("restore", selvage().args(words).current_dir(folder));
    process.wait(PLAYER).well("restore");
    let server = Server::start(folder);
    server.tell("open --yes");
    server
}

#[test]
fn a_log_that_has_not_witnessed_a_recording_keeps_it_for_operators() {
    let folder = lose_data_after_recording("1798982600000-99-1-33-6600-3000-0-1558a.flv");
    let mut restored = restore(folder.path());
    until_listed(&restored, "main", 9);
    assert_eq!(served(&restored, "main", ""), sessions(&[1, 2]));
    restored.process.kill();

    fs::remove_dir_all(folder.path().join("selvage-data")).unwrap();
    let new = Server::start(folder.path());
    new.api
        .until("/opening", |review| review["restored"] == true);
    new.tell("open --yes");
    let first = until_listed(&new, "main", 9).pop().unwrap()["id"].take();
    assert_eq!(served(&new, "main", ""), []);
    new.api.must(&format!(
        r#"POST /broadcasts/{first}?stream=live/main {{"visibility":"public"}}"#
    ));
    assert_eq!(served(&new, "main", ""), sessions(&[1]));
}

#[test]
fn a_publish_that_became_private_after_the_backup_stays_closed() {
    // The last publish of `main` in the backup has the epoch 15, and ends before frame 33.
    let folder = lose_data_after_recording("1798982560000-15-33-65-6600-3000-0-1558a.flv");
    let restored = restore(folder.path());
    until_listed(&restored, "main", 9);
    let shown = served(&restored, "main", "");
    assert!(shown.starts_with(&sessions(&[1])), "{shown:?}");
    assert!(shown.iter().all(|frame| frame.session != 12), "{shown:?}");
}
