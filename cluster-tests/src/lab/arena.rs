//! A cluster under attack: one publisher and one viewer must not be disturbed while a test
//! sends hostile input.

use std::net::{SocketAddr, TcpStream};

use super::cluster::Cluster;
use super::live::{Live, Pace, Viewer};
use super::raw::{Raw, dial};
use super::settings::Settings;
use super::until::{SOON, until};

/// The permitted growth of memory at the edge and at the origin, including the buffers of
/// publisher and viewer and the allocator's overhead in debug builds.
const MEMORY_MAX: u64 = 192 << 20;

/// One origin, one edge, a publisher and its viewer.
#[derive(Debug)]
pub struct Arena {
    cluster: Cluster,
    live: Live,
    viewer: Viewer,
    resident: [u64; 2],
    _settings: Settings,
}

impl Arena {
    /// Starts the cluster, the publisher and the viewer.
    ///
    /// # Panics
    /// Something does not start.
    #[track_caller]
    pub fn open() -> Self {
        Self::open_with("")
    }

    /// Like [`Self::open`], with this configuration of the edge.
    ///
    /// # Panics
    /// Something does not start.
    #[track_caller]
    pub fn open_with(settings: &str) -> Self {
        let settings = Settings::new(settings);
        let cluster = Cluster::start_with(1, 1, &settings.args());
        let edge = cluster.edges[0].addr;
        let viewer = Viewer::play(edge, "live", "bystander");
        let live = Live::publish(edge, "live", "bystander", Pace::real());
        live.go_on(25);
        let resident = Self::measure(&cluster);
        Self {
            cluster,
            live,
            viewer,
            resident,
            _settings: settings,
        }
    }

    /// The edge's RTMP address.
    pub fn edge(&self) -> SocketAddr {
        self.cluster.edges[0].addr
    }

    /// The edge's RTMFP address.
    ///
    /// # Panics
    /// It does not print one.
    #[track_caller]
    pub fn rtmfp(&mut self) -> SocketAddr {
        self.cluster.edges[0].process.listening("edge-0", "rtmfp")
    }

    /// The origin's gRPC address.
    pub fn origin(&self) -> SocketAddr {
        self.cluster.origins[0].addr
    }

    /// The edge's HTTP address, for health checks.
    pub fn edge_http(&self) -> SocketAddr {
        self.cluster.edges[0].http
    }

    /// Opens a TCP connection to the edge.
    ///
    /// # Panics
    /// It is refused.
    #[track_caller]
    pub fn dial(&self) -> TcpStream {
        dial(self.edge()).expect("the edge takes connections")
    }

    /// Opens a connection and completes the handshake.
    ///
    /// # Panics
    /// The edge refuses.
    #[track_caller]
    pub fn open_raw(&self) -> Raw {
        Raw::open(self.edge()).expect("the edge shakes hands")
    }

    /// Connects to the application `live`.
    ///
    /// # Panics
    /// The edge refuses.
    #[track_caller]
    pub fn connect(&self) -> Raw {
        Raw::connect(self.edge(), "live").expect("the edge takes clients")
    }

    /// The growth of memory at the edge and the origin since the start, in bytes.
    pub fn grown(&self) -> [u64; 2] {
        let now = Self::measure(&self.cluster);
        [0, 1].map(|node| now[node].saturating_sub(self.resident[node]))
    }

    /// Checks after an attack that publisher and viewer were not disturbed, new clients are
    /// served, and memory is bounded.
    ///
    /// # Panics
    /// One of these is not true.
    #[track_caller]
    pub fn is_unharmed(self) {
        let grown = self.grown();
        println!(
            "memory: the edge grew by {} kB, the origin by {} kB",
            grown[0] >> 10,
            grown[1] >> 10
        );
        assert!(
            grown.iter().all(|bytes| *bytes <= MEMORY_MAX),
            "memory grew by {grown:?} bytes"
        );
        let late = Viewer::play(self.edge(), "live", "bystander");
        until("a new viewer gets media", SOON, || late.count() > 0);
        self.live.go_on(25);
        let sent = self.live.leave();
        for viewer in [&self.viewer, &late] {
            viewer.until_got(sent.last().expect("something was sent"));
            viewer.judge(&sent);
        }
    }

    fn measure(cluster: &Cluster) -> [u64; 2] {
        [
            cluster.edges[0].process.resident(),
            cluster.origins[0].process.resident(),
        ]
    }
}

/// Whether a stream's name can be published.
///
/// # Panics
/// The edge does not respond.
#[track_caller]
pub fn is_free(edge: SocketAddr, name: &str) -> bool {
    let mut raw = Raw::connect(edge, "live").expect("the edge takes a publisher");
    raw.socket()
        .set_read_timeout(Some(SOON))
        .expect("an open socket");
    let stream = raw.create_stream().expect("the edge gives a stream");
    raw.publish(stream, name)
        .expect("the edge answers a publish")
        == "NetStream.Publish.Start"
}
