//! A channel keeps its recording setting, and its players wait, under every configuration and after every move.

use std::path::Path;
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::TOKEN;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::{Ffmpeg, publish_once_fast};
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::supplied::{LINK_SECRET_FILE, NOTHING, TOKEN_FILE};
use selvage_cluster_tests::lab::{Api, PLAYER, Process, SOON, Server, ports, stays, until};

/// Starts `selvage origin` with this configuration and its own defaults, on the data folder that `selvage serve` would use.
fn origin(launch: &Launch, folder: &Path, config: &str) -> (Process, Api) {
    let any = ports::any();
    let secrets =
        format!("link.secret_file = {LINK_SECRET_FILE:?}\nadmin.token_file = {TOKEN_FILE:?}");
    std::fs::write(folder.join("origin.toml"), format!("{secrets}\n{config}")).unwrap();
    let words = format!("origin --config origin.toml --listen {any} --http {any} --admin {any}");
    let mut command = launch.command();
    command
        .args(words.split(' '))
        .current_dir(folder)
        .envs([NOTHING]);
    let mut process = Process::spawn("origin", &command);
    let api = Api::new(process.listening("origin-0", "admin"), TOKEN);
    api.until("/channels", |_| true);
    (process, api)
}

#[track_caller]
fn records(api: &Api, channel: &str) -> bool {
    api.must(&format!("GET /channels/{channel}"))["record"] == true
}

#[test]
fn a_cluster_with_other_settings_records_a_channel_and_lets_its_players_wait() {
    let server = Server::plan().start();
    let key = server.printed("Stream key").unwrap();
    let plan = server.stop();

    // The lab's edges have an empty `play.live_only`.
    let (mut origin, api) = origin(&Launch::default(), &plan.folder, "record.streams = []");
    let edge = Node::edge(1, &[origin.listening("origin-0", "grpc")], &[]);
    until("the edge is ready", SOON, || edge.is_ready());
    let url = |name: &str| format!("rtmp://{}/live/{name}", edge.addr);
    assert!(records(&api, "main"));
    publish_once_fast(Fixture::H264, &url(&key))
        .wait(PLAYER)
        .well("ffmpeg");
    api.until_publishes("live/main", 1);
    let mut ffmpeg = Ffmpeg::Legacy.command();
    ffmpeg.args(["-nostdin", "-i", &url("main")]);
    let mut player = Process::spawn("ffmpeg", ffmpeg.args("-frames:v 1 -f null -".split(' ')));
    stays("the player waits", Duration::from_secs(2), || {
        player.ended().is_none()
    });

    api.must(r#"POST /channels {"name":"quiet"}"#);
    origin.kill();
    let server = plan.start();
    assert!(!records(&server.api, "quiet"));
}

#[test]
fn channels_of_the_previous_release_are_recorded_as_they_were() {
    let of_cluster = tempfile::tempdir().unwrap();
    let (mut earlier, api) = origin(&Launch::earlier(), of_cluster.path(), "");
    api.must(r#"POST /channels {"name":"main"}"#);
    assert!(!records(&api, "main"));
    earlier.kill();
    let of_server = Server::plan().launch(Launch::earlier()).start().stop();

    for (folder, is_on) in [(of_cluster.path(), false), (&of_server.folder, true)] {
        let (mut first, api) = origin(&Launch::default(), folder, "");
        api.must(r#"POST /channels {"name":"new"}"#);
        assert!(records(&api, "new"));
        assert_eq!(records(&api, "main"), is_on);
        until("the setting is stored", SOON, || {
            first.stderr().contains("recording setting")
        });
        first.kill();

        let opposite = format!("record.streams = [{}]", if is_on { "" } else { "'*'" });
        let (_second, api) = origin(&Launch::default(), folder, &opposite);
        assert_eq!(records(&api, "main"), is_on);
    }
}
