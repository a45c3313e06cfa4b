//! A publish ends while its origin cannot store the end of the recording.

use std::net::SocketAddr;

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::feed::{Feed, video_frames};
use selvage_cluster_tests::lab::{Cluster, PLAYER, SOON, http, until, until_costly};
use tempfile::NamedTempFile;

use super::outage::{RATE, owner};

struct Studio {
    cluster: Cluster,
    _config: NamedTempFile,
}

impl Studio {
    fn start(origins: usize) -> Self {
        let config = NamedTempFile::with_suffix(".toml").unwrap();
        std::fs::write(&config, "[record]\nstreams = ['live/*']\n").unwrap();
        let args = ["--config", config.path().to_str().unwrap()];
        Self {
            cluster: Cluster::start_configured(origins, &args, 2, &[]),
            _config: config,
        }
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
fn another_origin_stores_the_end_that_a_hung_one_has_taken() {
    let mut studio = Studio::start(3);
    let (feed, frames) = studio.publish();
    let origin = owner(&mut studio.cluster);
    origin.process.freeze();
    let hung = origin.id.clone();
    feed.finish();
    studio.until_recorded(&frames);

    // The hung origin stores its part of the same segment when it continues.
    let mut origins = studio.cluster.origins.iter_mut();
    let origin = origins.find(|it| it.id == hung).unwrap();
    origin.process.thaw();
    until("the publish has ended there", PLAYER, || {
        http::metric(origin.http, "selvage_origin_streams_published") == Some(0)
    });
    studio.until_recorded(&frames);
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
