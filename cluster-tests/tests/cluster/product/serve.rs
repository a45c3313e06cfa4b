//! `selvage serve`, `selvage init` and `--check`.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::api::{TOKEN, len};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::publish_once_fast;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{
    Api, Finished, Live, PLAYER, Pace, Process, SOON, Server, Viewer, http, ports, stays, until,
};

fn start(folder: &Path, words: &str) -> Process {
    Process::spawn(words, selvage().args(words.split(' ')).current_dir(folder))
}

fn run(folder: &Path, words: &str) -> Finished {
    start(folder, words).wait(SOON)
}

#[test]
fn one_server_keeps_its_key_and_recording_and_becomes_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    std::fs::write(folder.join("selvage.toml"), "record.files.folder = 'films'").unwrap();
    let mut server = Server::start(folder);
    let said = server.process.stderr();
    assert!(
        said.lines().filter(|line| !line.is_empty()).count() <= 12,
        "{said}"
    );
    assert!(!server.process.stdout().contains("grpc"));
    assert_eq!(server.printed("Token").as_ref(), Some(&server.api.token));
    let (_, metrics) = http::get(server.process.listening("edge-0", "http"), "/metrics").unwrap();
    for name in ["selvage_build_info", "selvage_viewers", "selvage_raft_term"] {
        assert_eq!(
            metrics.matches(&format!("# TYPE {name} ")).count(),
            1,
            "{name}"
        );
    }
    let key = server.printed("Stream key").unwrap();
    let publish = |server: SocketAddr, name: &str| {
        publish_once_fast(Fixture::H264, &format!("rtmp://{server}/live/{name}")).wait(PLAYER)
    };
    let refused = publish(server.rtmp, "main");
    assert!(
        refused.stderr.contains("this stream key is none"),
        "{}",
        refused.stderr
    );
    publish(server.rtmp, &key).well("ffmpeg");
    server.api.until_publishes("live/main", 1);
    let recorded = server.api.until_recorded("live/main", 1).remove(0);
    until("the publish is a file", SOON, || {
        let files = std::fs::read_dir(folder.join("films/live/main"));
        files
            .into_iter()
            .flatten()
            .flatten()
            .any(|it| it.path().extension() == Some("mp4".as_ref()))
    });
    let kick = format!("kick live/{key} --admin {}", server.api.addr);
    assert!(!run(folder, &kick).status.success());
    assert_eq!(server.process.stderr().matches(&key).count(), 1);
    let second = run(
        folder,
        &format!("serve --rtmp {0} --http {0} --admin {0}", ports::any()),
    );
    assert!(
        !second.status.success() && second.stderr.contains("selvage-data"),
        "{}",
        second.stderr
    );

    server.restart();
    let said = server.process.stderr();
    assert!(
        !said.contains("Stream key") && !said.contains(&server.api.token),
        "{said}"
    );
    server.api.until("/broadcasts?stream=live/main", |it| {
        let is_same = |field: &&str| it["broadcasts"][0][field] == recorded[field];
        it["total"] == 1
            && ["id", "began", "visibility", "recording"]
                .iter()
                .all(is_same)
    });
    // Off air, a player waits instead of getting the recording.
    let mut ffmpeg = selvage_cluster_tests::lab::peer::Ffmpeg::Legacy.command();
    ffmpeg.args([
        "-nostdin",
        "-i",
        &format!("rtmp://{}/live/main", server.rtmp),
        "-frames:v",
        "1",
        "-f",
        "null",
        "-",
    ]);
    let mut player = Process::spawn("ffmpeg", &ffmpeg);
    stays("the player waits", Duration::from_secs(2), || {
        player.ended().is_none()
    });
    publish(server.rtmp, &key).well("ffmpeg");
    // Commands find the token in this folder.
    let keys = run(folder, &format!("key list --admin {}", server.api.addr)).well("key list");
    assert!(keys.stdout.contains("live/main"), "{}", keys.stdout);
    server.process.terminate();
    server.process.wait(SOON).well("serve");

    let (addrs, any) = (ports::free(3), ports::any());
    let origin = |number: usize| {
        let (own, first) = (addrs[number], addrs[0]);
        let join = if number > 0 {
            format!(" --join {first}")
        } else {
            String::new()
        };
        start(
            folder,
            &format!(
                "origin --id origin-{number} --listen {own} --advertise {own} --http {any} --admin {any}{join}"
            ),
        )
    };
    let mut origins = [0, 1, 2].map(origin);
    let api = Api {
        addr: origins[2].listening("origin-2", "admin"),
        token: TOKEN.to_owned(),
    };
    let is_voter = |it: &serde_json::Value| it["role"] != "learner" && it["up"] == true;
    api.until("/nodes", |it| {
        len(&it["origins"]) == 3 && it["origins"].as_array().unwrap().iter().all(is_voter)
    });
    run(folder, &format!("cluster wait --origin {}", addrs[1])).well("cluster wait");
    let edge = Node::edge(1, &addrs[1..], &[]);
    until("the edge learns the first origin", SOON, || {
        edge.links() >= 3
    });
    origins[0].kill();
    api.until_publishes("live/main", 2);
    until("the edge is ready", SOON, || edge.is_ready());
    let file = http::get_bytes(edge.addr, "/recordings/live/main.flv").unwrap();
    assert!(file.len() as u64 > Fixture::H264.path().metadata().unwrap().len());
    let viewer = Viewer::play(edge.addr, "live", "main");
    publish(edge.addr, &key).well("ffmpeg");
    until("the viewer gets media", SOON, || viewer.count() > 0);
}

#[test]
fn the_certificates_of_init_link_a_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, any) = (folder.path(), ports::any());
    let addr = ports::free(1)[0];
    run(folder, &format!("init it's --tls --cluster {addr}")).well("init");
    let _origin = start(
        folder,
        &format!("origin --config it's/origin-0.toml --listen {addr} --http {any} --admin {any}"),
    );
    let mut edge = start(
        folder,
        &format!("edge --config it's/edge.toml --rtmp {any} --http {any} --admin {any}"),
    );
    let token = std::fs::read_to_string(folder.join("it's/admin.token"))
        .unwrap()
        .trim()
        .to_owned();
    let name = || {
        edge.stdout()
            .split_whitespace()
            .find_map(|it| Some(it.strip_prefix("node=")?.to_owned()))
    };
    let name = selvage_cluster_tests::lab::until_some("the edge listens", SOON, name);
    let api = Api {
        addr: edge.listening(&name, "admin"),
        token,
    };
    api.until("/nodes", |it| it["edges"][0]["up"] == true);
    assert!(
        !run(folder, &format!("cluster status --origin {addr}"))
            .status
            .success()
    );
}

#[test]
fn single_streams_have_the_metrics_of_both_roles() {
    let config = "access.open = true\nmetrics.streams = 1";
    let mut server = Server::with_config(config);
    let probes = server.process.listening("edge-0", "http");
    let _live = Live::publish(server.rtmp, "live", "a", Pace::real());
    let _viewer = Viewer::play(server.rtmp, "live", "a");
    for name in ["selvage_stream_viewers{", "selvage_stream_frames_total{"] {
        until(name, SOON, || {
            http::get(probes, "/metrics").unwrap().1.contains(name)
        });
    }
}
