//! A channel's earlier broadcasts are not lost by accident.

use std::fs;
use std::path::Path;

use selvage_cluster_tests::lab::{PLAYER, numbered, until_ok};

use crate::product::serve::Server;

fn start(folder: &Path, config: &str) -> Server {
    let config = format!("access.trust_loopback = true\n{config}");
    fs::write(folder.join("selvage.toml"), config).unwrap();
    Server::start(folder)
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
