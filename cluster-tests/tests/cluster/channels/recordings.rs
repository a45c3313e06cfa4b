//! A channel's earlier broadcasts are not lost by accident.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use selvage_cluster_tests::lab::access::python;
use selvage_cluster_tests::lab::{PLAYER, Server, numbered, until, until_ok};

use super::server::run;

fn start(folder: &Path, config: &str) -> Server {
    let config = format!("access.trust_loopback = true\n{config}");
    Server::in_folder(folder).config(&config).start()
}

/// Publishes a session, and waits until the recording has the sessions `expected`.
#[track_caller]
fn record(server: &Server, name: &str, session: u32, expected: &[u32]) {
    numbered::record(server.rtmp, name, "record", session);
    until_ok(PLAYER, || {
        let frames = numbered::recorded(server.rtmp, name).map_err(|it| it.to_string())?;
        let mut sessions = Vec::from_iter(frames.iter().map(|it| it.session));
        sessions.dedup();
        (sessions == expected)
            .then_some(())
            .ok_or(format!("{name} has the sessions {sessions:?}"))
    });
    let recording = format!("/recordings/live/{name}");
    server.api.until(&recording, |it| it["recording"] == false);
}

#[test]
fn a_publisher_replaces_the_recording_of_a_stream_but_not_that_of_a_channel() {
    let folder = tempfile::tempdir().unwrap();
    let server = start(folder.path(), "");
    server.api.must(r#"POST /channels {"name":"choir"}"#);
    for (name, after_second) in [("choir", &[1, 2][..]), ("plain", &[2])] {
        record(&server, name, 1, &[1]);
        record(&server, name, 2, after_second);
    }
}

/// Runs a command in a terminal, and types a line. Prints the exit code and the output.
const IN_TERMINAL: &str = "import os, pty, subprocess, sys
ours, theirs = pty.openpty()
os.write(ours, sys.argv[1].encode() + b'\\n')
ended = subprocess.run(sys.argv[3:], cwd=sys.argv[2], stdin=theirs, stdout=subprocess.DEVNULL, stderr=theirs)
os.write(theirs, b'END')
output = b''
while not output.endswith(b'END'):
    output += os.read(ours, 4096)
print(ended.returncode, output.decode())";

#[test]
fn a_shorter_time_is_confirmed_and_moves_the_older_broadcasts_to_the_trash() {
    let folder = tempfile::tempdir().unwrap();
    // Retention runs at least as often as the trash is emptied.
    let server = start(
        folder.path(),
        "record.folder = 'recordings'\nrecord.keep_trash = '15s'\nrecord.keep_free = '1MiB'",
    );
    let api = &server.api;
    api.must(r#"POST /channels {"name":"choir"}"#);
    record(&server, "choir", 1, &[1]);
    let session = &api.until_recorded("live/choir", 1)[0];
    until("the session is older than the new time", PLAYER, || {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        now > session["began"].as_u64().unwrap() + 1
    });
    let token = "--token-file selvage-data/admin.token";
    let words = format!("channel set choir --keep 1s --admin {} {token}", api.addr);

    let program = selvage_cluster_tests::lab::process::selvage();
    let place = [folder.path().as_os_str(), program.get_program()].map(|it| it.to_str().unwrap());
    let args = Vec::from_iter(["n"].into_iter().chain(place).chain(words.split(' ')));
    let declined = python(IN_TERMINAL, &args);
    let id = session["id"].to_string();
    assert!(
        declined.starts_with("4 ") && declined.contains(&id),
        "{declined}"
    );
    assert!(api.must("GET /channels/choir")["keep_seconds"].is_null());

    let said = run(folder.path(), &words).well("a script's command").stderr;
    assert!(said.contains(&id), "{said}");
    let trash = folder.path().join("recordings/.selvage/trash");
    until("the trash has the segments", PLAYER, || {
        let mut batches = fs::read_dir(&trash).into_iter().flatten().flatten();
        batches.any(|it| {
            let files = fs::read_dir(it.path().join("live/_definst_/choir"));
            files.is_ok_and(|mut it| it.next().is_some())
        })
    });
}

#[test]
fn the_time_of_a_new_channel_does_not_remove_what_a_deleted_channel_has_recorded() {
    let folder = tempfile::tempdir().unwrap();
    let config =
        "record.folder = 'recordings'\nrecord.keep_trash = '1s'\nrecord.keep_free = '1MiB'";
    let server = start(folder.path(), config);
    let (api, stored) = (&server.api, folder.path().join("recordings"));
    let sessions = || {
        let frames = numbered::frames_below(&stored).into_iter();
        BTreeSet::from_iter(frames.map(|frame| frame.session))
    };
    api.must(r#"POST /channels {"name":"choir"}"#);
    record(&server, "choir", 1, &[1]);
    let began = api.until_recorded("live/choir", 1)[0]["began"].take();
    until(
        "the wall clock has passed the recording's end",
        PLAYER,
        || {
            let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
            now > began.as_u64().unwrap() + 4
        },
    );
    api.must("DELETE /channels/choir");
    api.must(r#"POST /channels {"name":"choir"}"#);
    record(&server, "choir", 2, &[2]);
    api.must(r#"POST /channels/choir {"keep_seconds":1}"#);
    until("the new broadcast expires", PLAYER, || {
        !sessions().contains(&2)
    });
    assert_eq!(sessions(), BTreeSet::from([1]));
}
