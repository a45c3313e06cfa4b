//! A worker's check of its FFmpeg.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use selvage_cluster_tests::lab::peer::Ffmpeg;
use selvage_cluster_tests::lab::rtsp::{RtspCamera, Script};
use selvage_cluster_tests::lab::{Cluster, SOON, until};

#[test]
fn a_worker_starts_a_pull_while_its_check_of_ffmpeg_waits() {
    let folder = tempfile::tempdir().unwrap();
    let [script, started, released] =
        ["ffmpeg", "started", "released"].map(|it| folder.path().join(it));
    let real = Ffmpeg::Legacy.command().get_program().to_owned();
    let text = format!(
        "#!/bin/sh\ntouch {started:?}\nuntil [ -e {released:?} ]; do sleep 0.2; done\nexec {real:?} \"$@\"\n"
    );
    fs::write(&script, text).unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let camera = RtspCamera::start(|_, _| Script::default());
    let host = camera.addr;
    // Without the rules for WebRTC, the check begins with the rule below.
    let tables =
        format!("[webrtc]\nconvert = 'none'\n[jobs]\nffmpeg = {script:?}\nhosts = ['{host}']\n");
    let site = Cluster::plan(1, 1).start_with(&tables);
    site.cli("transcode add live/a --ladder 48:30k --name small")
        .well("transcode add");
    until("the check begins", SOON, || started.exists());

    site.cli(&format!("pull add live/a rtsp://{host}/door --name door"))
        .well("pull add");
    site.until_running("door");
    let log = site.edges[0].process.stderr();
    assert!(
        !log.contains("timed out"),
        "the pull has waited for the check: {log}"
    );
    fs::write(released, "").unwrap();
    site.until_running("small");
}
