//! Files of a certain length, which origins write while others are killed.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, program};
use selvage_cluster_tests::lab::{Cluster, PLAYER, Process, http, until, until_some};

/// A film in which all pictures differ, with a key frame every second.
fn make(film: &Path, seconds: u32) {
    let mut ffmpeg = program("ffmpeg", "ffmpeg");
    ffmpeg.args(["-v", "error", "-nostdin"]);
    ffmpeg.args(["-f", "lavfi", "-i", "testsrc2=size=160x90:rate=25"]);
    ffmpeg.args(["-f", "lavfi", "-i", "sine=frequency=440:sample_rate=48000"]);
    ffmpeg.args(["-t", &seconds.to_string(), "-c:v", "libx264"]);
    ffmpeg.args(["-preset", "veryfast", "-g", "25", "-c:a", "aac"]);
    Process::spawn("ffmpeg", ffmpeg.arg(film))
        .wait(PLAYER)
        .well("ffmpeg");
}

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

/// The files of a folder, whose names sort by time.
fn files(folder: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(folder).into_iter().flatten();
    let mut files: Vec<PathBuf> = files.map(|it| it.unwrap().path()).collect();
    files.sort();
    files
}

#[test]
fn all_files_have_every_picture_once_though_origins_are_killed_between_them() {
    let temporary = tempfile::tempdir().unwrap();
    let film = temporary.path().join("film.flv");
    make(&film, 45);
    let folder = temporary.path().join("files");
    let config = temporary.path().join("origin.toml");
    let text = format!(
        "[record]\nstreams = ['live/*']\nfiles.folder = '{}'\nfiles.length = '10s'\n",
        folder.display()
    );
    std::fs::write(&config, text).unwrap();
    let args = ["--config", config.to_str().unwrap()];
    let mut cluster = Cluster::start_configured(3, &args, 1, &[]);
    let mut publisher = program("ffmpeg", "ffmpeg");
    publisher.args(["-v", "warning", "-nostdin", "-re", "-i"]);
    publisher.arg(&film).args(["-c", "copy", "-f", "flv"]);
    publisher.arg(cluster.url(0, "live", "a"));
    let publisher = Process::spawn("ffmpeg publishing", &publisher);
    let written = folder.join("live/a");
    let began = Instant::now();
    for kill in 1..=2 {
        until("the next origin is due", PLAYER, || match kill {
            1 => files(&written)
                .iter()
                .any(|it| it.extension().unwrap() == "mp4"),
            // The second file has 12 s to 24 s. It is written when the next one has a part, at 30 s.
            _ => began.elapsed() > Duration::from_secs(27),
        });
        let owner = until_some("an origin carries the stream", PLAYER, || {
            cluster.origins.iter().position(carries)
        });
        cluster.origins[owner].process.kill();
        cluster.origins[owner].start_again();
        until("the origin is back", PLAYER, || {
            cluster.origins[owner].is_ready()
        });
    }
    publisher.wait(PLAYER * 2).well("ffmpeg publishing");
    let expected = peer::decode_file(Ffmpeg::Legacy, &film).video;
    until("all files together are the film", PLAYER, || {
        let files = files(&written);
        if files.iter().any(|it| it.extension().unwrap() != "mp4") {
            return false;
        }
        let pictures = files
            .iter()
            .flat_map(|file| peer::decode_file(Ffmpeg::Legacy, file).video);
        let pictures: Vec<String> = pictures.collect();
        assert!(pictures.len() <= expected.len(), "{files:?}");
        pictures == expected
    });
}
