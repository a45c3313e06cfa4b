//! Rules for the recordings of some streams.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg, publish_once_fast};
use selvage_cluster_tests::lab::{Cluster, PLAYER, until};

/// The files in a folder, whose names sort by time; none if there is no folder.
fn files(folder: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(folder).into_iter().flatten();
    let mut files: Vec<PathBuf> = files.map(|it| it.unwrap().path()).collect();
    files.sort();
    files
}

/// Gives a recording a part that is so much older than its first one.
fn age(recording: &Path, by: Duration) -> PathBuf {
    let first = files(recording).remove(0);
    let name = first.file_name().unwrap().to_str().unwrap();
    let (published, rest) = name.split_once('-').unwrap();
    let published = published.parse::<u128>().unwrap() - by.as_millis();
    let old = recording.join(format!("{published}-{rest}"));
    std::fs::copy(&first, &old).unwrap();
    let file = std::fs::File::open(&old).unwrap();
    file.set_modified(SystemTime::now() - by).unwrap();
    old
}

#[test]
fn of_two_recorded_streams_one_gets_files_and_the_other_loses_its_old_parts() {
    let temporary = tempfile::tempdir().unwrap();
    let (recordings, archive) = (
        temporary.path().join("recordings"),
        temporary.path().join("archive"),
    );
    let text = format!(
        "[record]
        folder = '{}'
        max_age = '30d'

        [[record.rules]]
        streams = ['live/cam*']
        max_age = '7d'

        [[record.rules]]
        streams = ['lectures/*']
        max_age = '0s'
        files.folder = '{}'
        files.name = '{{stream}}/{{publish}}.mp4'",
        recordings.display(),
        archive.display()
    );
    let mut cluster = Cluster::with_config(1, &text, 1, "");
    // Files are written in the order in which publishes end.
    for (app, name) in [("live", "cam1"), ("lectures", "one")] {
        let publisher = publish_once_fast(Fixture::H264, &cluster.url(0, app, name));
        publisher.wait(PLAYER).well("ffmpeg publishing");
    }
    let lecture = archive.join("lectures/one");
    until("the lecture is a file", PLAYER, || {
        let files = files(&lecture);
        files.iter().any(|it| it.extension().unwrap() == "mp4")
    });
    let written = files(&lecture);
    assert_eq!(written.len(), 1, "{written:?}");
    let film = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    let file = peer::decode_file(Ffmpeg::Legacy, &written[0]);
    assert_eq!(file.video, film.video);
    let expected = [".selvage-private", "lectures"].map(|name| archive.join(name));
    assert_eq!(files(&archive), expected);

    let camera = recordings.join("live/_definst_/cam1");
    let lecture = recordings.join("lectures/_definst_/one");
    let day = Duration::from_secs(86_400);
    let (recent, old) = (age(&camera, 6 * day), age(&camera, 8 * day));
    let ancient = age(&lecture, 400 * day);
    cluster.origins[0].restart();
    until("the camera's old part is removed", PLAYER, || !old.exists());
    assert!(recent.exists() && ancient.exists());
}
