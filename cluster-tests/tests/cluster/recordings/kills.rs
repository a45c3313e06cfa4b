//! A stream is recorded while the origin that records it is killed again and again.
//!
//! `SELVAGE_RECORDED_SECONDS=600` publishes for ten minutes and kills ten origins.

use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::netstream::is_picture;
use selvage_cluster_tests::lab::peer::program;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, Viewer, http, until, until_some};

/// Whether a stream is published at this origin.
fn carries(origin: &Node) -> bool {
    let metrics = http::get(origin.http, "/metrics");
    metrics.is_ok_and(|(_, text)| {
        let mut lines = text.lines();
        lines.any(|line| {
            line.starts_with("selvage_origin_streams_published") && line.ends_with(" 1")
        })
    })
}

/// The pictures in an FLV file.
fn pictures(file: &[u8]) -> Vec<&[u8]> {
    let (mut pictures, mut rest) = (Vec::new(), &file[13..]);
    while let Some((head, behind)) = rest.split_first_chunk::<11>() {
        let len = u32::from_be_bytes([0, head[1], head[2], head[3]]) as usize;
        let body = &behind[..len];
        if head[0] == 9 && body.get(1) == Some(&1) {
            pictures.push(body);
        }
        rest = &behind[len + 4..];
    }
    pictures
}

#[test]
fn an_exported_recording_has_every_live_picture_though_its_origins_were_killed() {
    let seconds = std::env::var("SELVAGE_RECORDED_SECONDS");
    let seconds: u32 = seconds.map_or(50, |seconds| seconds.parse().unwrap());
    let kills = (seconds / 12).clamp(1, 10);
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("record.toml");
    std::fs::write(&config, "[record]\nstreams = ['live/*']\n").unwrap();
    let args = ["--config", config.to_str().unwrap()];
    let mut cluster = Cluster::start_configured(3, &args, 2, &["--admin", "127.0.0.1:0"]);
    let admin = cluster.edges[0].process.listening("edge-0", "admin");
    let viewer = Viewer::play(cluster.edges[1].addr, "live", "a");
    let mut publisher = program("ffmpeg", "ffmpeg");
    publisher.args([
        "-v",
        "warning",
        "-nostdin",
        "-re",
        "-stream_loop",
        "-1",
        "-i",
    ]);
    publisher.arg(Fixture::H264.path());
    publisher.args(["-t", &seconds.to_string()]);
    publisher.args([
        "-map",
        "0",
        "-c",
        "copy",
        "-f",
        "flv",
        &cluster.url(0, "live", "a"),
    ]);
    let publisher = Process::spawn("ffmpeg publishing", &publisher);
    let began = Instant::now();
    until("the stream is live", PLAYER, || viewer.count() > 100);
    for kill in 1..=kills {
        let due = Duration::from_secs((seconds * kill / (kills + 1)).into());
        until(
            "the next origin is due",
            Duration::from_secs(seconds.into()),
            || began.elapsed() >= due,
        );
        let owner = until_some("an origin carries the stream", PLAYER, || {
            cluster.origins.iter().position(carries)
        });
        let seen = viewer.count();
        let origin = &mut cluster.origins[owner];
        origin.process.kill();
        origin.start_again();
        until("the origin is back", PLAYER, || origin.is_ready());
        until("the stream goes on", PLAYER, || viewer.count() > seen + 50);
    }
    let patience = PLAYER + Duration::from_secs(seconds.into());
    publisher.wait(patience).well("ffmpeg publishing");
    let live = viewer.look(|seen| {
        let media = seen.media.iter().map(|(_, message)| message);
        let pictures = media.filter(|it| is_picture(it));
        pictures.map(|it| it.body.clone()).collect::<Vec<_>>()
    });
    assert!(
        live.len() + 50 > 25 * seconds as usize,
        "{} pictures",
        live.len()
    );
    // The last part is written a moment later.
    until(
        "the exported file has every picture, once, in order",
        PLAYER,
        || {
            let file = folder.path().join("a.flv");
            let mut export = selvage();
            export.args(["record", "export", "live/a", "--admin", &admin.to_string()]);
            Process::spawn("export", export.arg(&file))
                .wait(PLAYER)
                .well("export");
            let exported = std::fs::read(&file).unwrap();
            std::fs::remove_file(&file).unwrap();
            let exported = pictures(&exported);
            let same = exported
                .iter()
                .zip(&live)
                .take_while(|(ours, theirs)| *ours == theirs);
            let same = same.count();
            assert_eq!(same, exported.len(), "after {same} of {}", live.len());
            same == live.len()
        },
    );
    println!("{} pictures, {kills} origins killed", live.len());
}
