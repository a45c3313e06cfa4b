//! A recorded stream whose origins are killed at a certain frame.
//!
//! The publisher waits for the cluster, so that a slow machine does not exceed what edges and origins buffer.

use std::net::SocketAddr;
use std::path::Path;

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::feed::{Feed, video_frames};
use selvage_cluster_tests::lab::netstream::is_picture;
use selvage_cluster_tests::lab::{Cluster, PLAYER, Viewer, http, until, until_costly, until_some};

/// Video frames per second.
pub(super) const RATE: usize = 25;

/// The stream `live/a`, published at the first edge and watched at the last.
pub(super) struct Show {
    feed: Feed,
    viewer: Viewer,
    edge: SocketAddr,
}

impl Show {
    pub(super) fn start(cluster: &Cluster, file: &Path) -> Self {
        let edge = cluster.edges[0].addr;
        let viewer = Viewer::play(cluster.edges.last().unwrap().addr, "live", "a");
        let feed = Feed::publish(edge, "a", file);
        Self { feed, viewer, edge }
    }

    /// Publishes until this second of the file, or until its end.
    #[track_caller]
    pub(super) fn run_to(&mut self, second: usize) {
        while self
            .feed
            .send(RATE.min((second * RATE).saturating_sub(self.feed.sent())))
            > 0
        {
            self.until_watched();
        }
    }

    /// Kills an origin. A second of the stream is sent while another one takes over.
    #[track_caller]
    pub(super) fn kill(&mut self, origin: &mut Node) {
        // There is no file before the first segment is complete, and the edge still buffers everything.
        if self.feed.sent() >= 7 * RATE {
            until_costly("the recorder has caught up", PLAYER, || {
                let file = http::get_bytes(self.edge, "/recordings/live/a.flv").ok()?;
                (video_frames(&file).len() + RATE >= self.feed.sent()).then_some(())
            });
        }
        origin.process.kill();
        self.feed.send(RATE);
    }

    /// Like [`Self::kill`], and starts the origin again at once.
    #[track_caller]
    pub(super) fn restart(&mut self, origin: &mut Node) {
        self.kill(origin);
        origin.start_again();
        until("the origin is back", PLAYER, || origin.is_ready());
        self.until_watched();
    }

    /// Publishes the rest. Returns the video frames, all of which the viewer has received.
    #[track_caller]
    pub(super) fn finish(mut self) -> Vec<Vec<u8>> {
        self.until_watched();
        self.run_to(usize::MAX / RATE);
        self.feed.finish();
        self.viewer.look(|seen| {
            let media = seen.media.iter().map(|(_, message)| message);
            media
                .filter(|it| is_picture(it))
                .map(|it| it.body.clone())
                .collect()
        })
    }

    #[track_caller]
    fn until_watched(&self) {
        until("the viewer has every video frame", PLAYER, || {
            self.viewer.look(|seen| {
                let frames = seen.media.iter().filter(|(_, it)| is_picture(it));
                frames.count() == self.feed.sent()
            })
        });
    }
}

/// The origin at which a stream is published.
#[track_caller]
pub(super) fn owner(cluster: &mut Cluster) -> &mut Node {
    let carries = |origin: &Node| {
        http::get(origin.http, "/metrics").is_ok_and(|(_, text)| {
            text.lines().any(|line| {
                line.starts_with("selvage_origin_streams_published") && line.ends_with(" 1")
            })
        })
    };
    let owner = until_some("an origin carries the stream", PLAYER, || {
        cluster.origins.iter().position(carries)
    });
    &mut cluster.origins[owner]
}
