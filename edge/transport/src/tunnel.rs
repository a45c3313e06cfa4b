//! RTMP inside HTTP, where nothing else gets through: over WebSockets, for pages, and as RTMPT, for old players.
//!
//! A tunnel is one end of a pipe. The other end is a client like any other.

mod passage;
mod post;
mod web_socket;

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};

use access::Peer;
use fabric::v1::TunnelRequest;
use fabric::v1::tunnel_request::Kind;
use node::resolve::Addresses;
use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::sync::watch;

pub use self::passage::{NAME as EDGE_NAME, Passage, Serve};
use self::post::Session;
use super::Charge;
use edge_cluster::link::LinkSetup;
use edge_observe::metrics::Protocol;

/// All tunnels of an edge. Clones are the same.
#[derive(Clone)]
pub struct Tunnels(Arc<Inner>);

struct Inner {
    entrance: OnceLock<Entrance>,
    /// Sessions of RTMPT, by the name in their paths.
    sessions: Mutex<HashMap<String, Arc<Session>>>,
    /// The way to those of other edges.
    passage: Passage,
}

/// Takes a client in. Returns its charge, or `None` if there is no room for it.
type Entrance = Box<dyn Fn(Entering) -> Option<Arc<Charge>> + Send + Sync>;

/// Our end of a client's pipe.
struct End {
    pipe: DuplexStream,
    /// The pipe holds bytes until this end is dropped, too.
    charge: Arc<Charge>,
}

/// A client that comes through a tunnel.
pub struct Entering {
    pub peer: Peer,
    pub protocol: Protocol,
    pub pipe: DuplexStream,
    /// It is the script of an application, which may do everything.
    pub is_ours: bool,
}

/// Bytes that wait in a pipe, in each direction. The price of a tunnel includes them.
const PIPE: usize = 64 * 1024;

impl Default for Tunnels {
    fn default() -> Self {
        Self(Arc::new(Inner {
            entrance: OnceLock::new(),
            sessions: Mutex::default(),
            passage: Passage::new(),
        }))
    }
}

impl Tunnels {
    /// Clients are passed on to `entrance` from now on.
    pub fn connect(
        &self,
        entrance: impl Fn(Entering) -> Option<Arc<Charge>> + Send + Sync + 'static,
    ) {
        let _ = self.0.entrance.set(Box::new(entrance));
    }

    /// The way to other edges.
    pub fn passage(&self) -> Passage {
        self.0.passage.clone()
    }

    /// Exchanges requests with other edges, through the origins at these addresses. `webrtc` answers the requests about WebRTC sessions.
    pub fn run(
        &self,
        link: LinkSetup,
        addresses: watch::Receiver<Addresses>,
        webrtc: Option<Serve>,
    ) -> impl Future<Output = ()> + use<> {
        let rtmpt = self.serve_others();
        let serve = Arc::new(
            move |request: TunnelRequest| match (request.kind(), &webrtc) {
                (Kind::WebrtcTake | Kind::WebrtcEnd, Some(webrtc)) => webrtc(request),
                (Kind::WebrtcTake | Kind::WebrtcEnd, None) => Box::pin(std::future::ready(None)),
                (Kind::Send | Kind::Idle | Kind::Close | Kind::Unspecified, _) => rtmpt(request),
            },
        );
        self.0.passage.clone().run(link, addresses, serve)
    }

    /// Begins a client's connection; `None` if there is no room for it.
    fn enter(&self, peer: Peer, protocol: Protocol) -> Option<End> {
        self.begin(peer, protocol, false)
    }

    /// Begins the connection of a script.
    pub fn enter_ours(&self) -> Option<DuplexStream> {
        let nowhere = Peer::direct((Ipv4Addr::LOCALHOST, 0).into());
        Some(self.begin(nowhere, Protocol::Rtmp, true)?.pipe)
    }

    fn begin(&self, peer: Peer, protocol: Protocol, is_ours: bool) -> Option<End> {
        let (pipe, ours) = tokio::io::duplex(PIPE);
        let entering = Entering {
            peer,
            protocol,
            pipe,
            is_ours,
        };
        let entrance = self.0.entrance.get()?;
        let charge = entrance(entering)?;
        Some(End { pipe: ours, charge })
    }
}
