//! What goes into the [`Book`](super::Book) and comes out of it.

use std::net::SocketAddr;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use node::metrics::Histogram;
use rtmfp::address::Address;
use rtmfp::crypto::identity::Fingerprint;
use rtmfp::endpoint::SessionId;

/// One connection to an origin's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct DirectoryId(pub(crate) u64);

/// The shard and session of a peer of this edge. Session numbers are unique within the edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerLocation {
    pub shard: usize,
    pub session: SessionId,
}

/// An initiator's request for a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The shard that received it.
    pub shard: usize,
    /// The peer's ID.
    pub target: Fingerprint,
    /// The initiator's address.
    pub from: SocketAddr,
    /// Repeated in the response.
    pub tag: Vec<u8>,
    /// The longest response, in bytes.
    pub room: usize,
}

/// An initiator, as the peer's edge sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Initiator {
    /// The address that its packets come from.
    pub(crate) observed: SocketAddr,
    /// The addresses that it reports.
    pub(crate) reported: Vec<SocketAddr>,
    /// The application that it is connected to, or empty.
    pub(crate) app: String,
    /// Repeated in the response.
    pub(crate) tag: Vec<u8>,
}

/// A peer, as directories see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Presence {
    pub(crate) observed: SocketAddr,
    pub(crate) reported: Vec<SocketAddr>,
    /// How long it has been connected.
    pub(crate) age: Duration,
}

/// The response of a peer's edge to a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The hello was forwarded to the peer.
    Forwarded,
    /// The policy or a rate limit forbids it.
    Refused,
    /// The peer is not connected here.
    Gone,
}

/// The response of an origin to a lookup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The hello was forwarded to the peer, which has these addresses.
    Found {
        observed: SocketAddr,
        reported: Vec<SocketAddr>,
    },
    /// The peer's edge refuses.
    Refused,
    /// No edge has the peer.
    Unknown,
    /// The origin could not find out.
    Busy,
}

/// What the task must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// Tell the initiator the peer's addresses.
    Redirect {
        hello: Hello,
        addresses: Vec<Address>,
    },
    /// Forward the hello to the peer, once for each address of the initiator.
    Forward {
        location: PeerLocation,
        target: Fingerprint,
        from: Vec<Address>,
        tag: Vec<u8>,
    },
    /// Look the peer up at an origin.
    Seek {
        link: DirectoryId,
        id: u64,
        target: Fingerprint,
        initiator: Initiator,
    },
    /// Respond to an origin's lookup.
    Verdict {
        link: DirectoryId,
        id: u64,
        verdict: Verdict,
    },
}

/// Counts hellos for peers by outcome. See the help of `selvage_rtmfp_introductions_total`.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// Hellos received at this edge.
    pub(crate) lookups: AtomicU64,
    /// The peer was at this edge.
    pub(crate) here: AtomicU64,
    /// The peer was at another edge.
    pub(crate) elsewhere: AtomicU64,
    /// The peer was unknown.
    pub(crate) misses: AtomicU64,
    /// Hellos forwarded to peers of this edge.
    pub(crate) forwarded: AtomicU64,
    /// Hellos refused by the policy.
    pub(crate) refused: AtomicU64,
    /// Hellos dropped by a rate limit, or because no origin responded.
    pub(crate) limited: AtomicU64,
    /// Durations of lookups.
    pub(crate) answers: Answers,
}

/// Set when the metrics are registered.
#[derive(Default)]
pub(crate) struct Answers(pub(crate) OnceLock<Histogram>);

impl std::fmt::Debug for Answers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let count = self.0.get().map_or(0, Histogram::get_sample_count);
        count.fmt(f)
    }
}

impl Counts {
    pub(super) fn add(figure: &AtomicU64) {
        figure.fetch_add(1, Ordering::Relaxed);
    }
}
