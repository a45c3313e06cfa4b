//! Files of a certain length, which origins write while others are killed.

use std::path::{Path, PathBuf};

use selvage_cluster_tests::fixture::encoded;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg};
use selvage_cluster_tests::lab::{Cluster, PLAYER, until};

use super::outage::{Show, owner};

/// A film of 40 s in which all pictures differ, with a key frame every second.
const FILM: &str = "-f lavfi -i testsrc2=size=160x90:rate=25 -f lavfi -i sine=frequency=440:sample_rate=48000 \
                    -t 40 -c:v libx264 -preset veryfast -g 25 -c:a aac";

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
    let film = encoded("distinct-40s", FILM);
    let folder = temporary.path().join("files");
    let text = format!(
        "[record]\nstreams = ['live/*']\nfiles.folder = '{}'\nfiles.length = '10s'\n",
        folder.display()
    );
    let mut cluster = Cluster::with_config(3, &text, 1, "");
    let mut show = Show::start(&cluster, &film);
    let written = folder.join("live/a");
    // Segment boundaries depend on when frames arrive, so the stream goes on until the file is there.
    let mut second = 0;
    until("the first file is written", PLAYER, || {
        second += 1;
        show.run_to(second);
        files(&written)
            .iter()
            .any(|it| it.extension().unwrap() == "mp4")
    });
    show.restart(owner(&mut cluster));
    // The second file ends about 6 s later, and is written 6 s after that, when the next one has a segment.
    show.run_to(second + 9);
    show.restart(owner(&mut cluster));
    show.finish();
    let mut decoded = Vec::new();
    let expected = peer::decode_file(Ffmpeg::Legacy, &film).video;
    until("all files together are the film", PLAYER, || {
        let files = files(&written);
        if files == decoded || files.iter().any(|it| it.extension().unwrap() != "mp4") {
            return false;
        }
        decoded.clone_from(&files);
        let pictures = files
            .iter()
            .flat_map(|file| peer::decode_file(Ffmpeg::Legacy, file).video);
        let pictures: Vec<String> = pictures.collect();
        assert!(pictures.len() <= expected.len(), "{files:?}");
        pictures == expected
    });
}
