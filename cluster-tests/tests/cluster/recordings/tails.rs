//! A publish ends while its origin cannot store the end of the recording.

use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::feed::{Feed, video_frames};
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, http, ports, until, until_costly,
};
use tempfile::TempDir;

use super::outage::{RATE, owner};

struct Studio {
    cluster: Cluster,
    /// Has the configuration, and the files of `record.files`.
    folder: TempDir,
}

impl Studio {
    fn start(origins: usize) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let (config, files) = (folder.path().join("origin.toml"), folder.path());
        std::fs::write(
            &config,
            format!("[record]\nstreams = ['live/*']\nfiles.folder = {files:?}\n"),
        )
        .unwrap();
        let args = ["--config", config.to_str().unwrap()];
        let cluster = Cluster::start_configured(origins, &args, 2, &["--admin", &ports::any()]);
        Self { cluster, folder }
    }

    /// Repeats `selvage record VERB live/a` until it succeeds: the hung origin may have been the leader.
    fn command(&mut self, verb: &str) {
        let admin = self.cluster.edges[1].listener("admin");
        let args = ["record", verb, "live/a", "--admin", &admin.to_string()];
        until("the command succeeds", PLAYER, || {
            Process::selvage(verb, args).wait(PLAYER).status.success()
        });
    }

    /// Ends a publish while its origin hangs. Returns the index of that origin, and all video frames.
    fn end_at_hung_origin(&mut self) -> (usize, Vec<Vec<u8>>) {
        let (feed, frames) = self.publish();
        let origin = owner(&mut self.cluster);
        origin.process.freeze();
        let hung = origin.id.clone();
        feed.finish();
        let hung = self.cluster.origins.iter().position(|it| it.id == hung);
        (hung.unwrap(), frames)
    }

    /// Lets a hung origin continue. It stores its part of the last segment then.
    fn wake(&mut self, index: usize) {
        let origin = &mut self.cluster.origins[index];
        origin.process.thaw();
        until("the publish has ended there", PLAYER, || {
            http::metric(origin.http, "selvage_origin_streams_published") == Some(0)
        });
    }

    fn files(&self) -> usize {
        let all = std::fs::read_dir(self.folder.path().join("live/a")).into_iter();
        let paths = all.flatten().map(|it| it.unwrap().path());
        paths.filter(|it| it.extension().unwrap() == "mp4").count()
    }

    /// Publishes 7 of 10 s, of which a part is stored. Also returns all video frames of the file.
    fn publish(&self) -> (Feed, Vec<Vec<u8>>) {
        let (file, edge) = (Fixture::H264.lasting(10), self.cluster.edges[0].addr);
        let mut feed = Feed::publish(edge, "a", &file);
        feed.send(7 * RATE);
        until_costly("the recording has begun", PLAYER, || recorded(edge));
        (feed, video_frames(&std::fs::read(file).unwrap()))
    }

    #[track_caller]
    fn until_recorded(&self, frames: &[Vec<u8>]) {
        until_costly("the recording has every frame once", PLAYER, || {
            recorded(self.cluster.edges[1].addr).filter(|it| it == frames)
        });
    }
}

fn recorded(edge: SocketAddr) -> Option<Vec<Vec<u8>>> {
    let file = http::get_bytes(edge, "/recordings/live/a.flv").ok()?;
    Some(video_frames(&file))
}

#[test]
fn another_origin_stores_the_end_that_a_hung_one_has_taken_despite_a_later_stop() {
    let mut studio = Studio::start(3);
    let (hung, frames) = studio.end_at_hung_origin();
    studio.command("stop");
    studio.until_recorded(&frames);
    studio.wake(hung);
    studio.until_recorded(&frames);
}

#[test]
fn an_origin_that_continues_writes_no_file_of_a_deleted_recording() {
    let mut studio = Studio::start(3);
    let (hung, _) = studio.end_at_hung_origin();
    until("the file is written", PLAYER, || studio.files() == 1);
    studio.command("delete");
    std::fs::remove_dir_all(studio.folder.path().join("live/a")).unwrap();
    studio.wake(hung);
    // An origin writes its last files before it exits.
    let origin = &mut studio.cluster.origins[hung].process;
    origin.terminate();
    until("the origin has ended", PLAYER, || origin.ended().is_some());
    assert!(
        !origin.stderr().contains("cannot write a file"),
        "{}",
        origin.tail()
    );
    assert_eq!(studio.files(), 0);
}

#[test]
fn the_only_origin_stores_the_end_after_its_restart_and_before_the_next_session() {
    let mut studio = Studio::start(1);
    let (feed, frames) = studio.publish();
    studio.cluster.origins[0].process.kill();
    feed.finish();
    studio.cluster.origins[0].start_again();
    until("the edge is ready", PLAYER, || {
        studio.cluster.edges[0].is_ready()
    });
    studio.publish().0.finish();
    studio.until_recorded(&[frames.clone(), frames].concat());
}

#[test]
fn an_edge_that_shuts_down_names_the_ends_that_it_loses_and_no_others() {
    let mut studio = Studio::start(1);
    let (feed, frames) = studio.publish();
    feed.finish();
    studio.until_recorded(&frames);
    let (feed, _) = studio.publish();
    studio.cluster.origins[0].process.kill();
    feed.finish();
    let edge = &mut studio.cluster.edges[0].process;
    edge.terminate();
    until("the edge has ended", SOON, || edge.ended().is_some());
    for line in [
        "sending it to an origin again",
        "its last seconds may be lost",
    ] {
        assert_eq!(edge.stderr().matches(line).count(), 1, "{}", edge.tail());
    }
}
