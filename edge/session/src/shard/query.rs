//! Questions to a shard about its clients.

use std::net::IpAddr;
use std::sync::Arc;

use fabric::v1::ClientsQuestion;
use model::StreamKey;
use tokio::sync::oneshot;

use crate::client::ClientsReport;
use crate::neutral::Target;
use edge_observe::metrics::Handshakes;
use edge_observe::trace::Request;

/// A question to a shard.
pub enum Query {
    /// How many streams and viewers does it have? It also adds its counters to the metrics.
    Report(oneshot::Sender<Report>),
    /// What do the clients do that a question is about? It may be to call or to close them.
    Clients {
        /// The question.
        question: Arc<ClientsQuestion>,
        /// The reply.
        reply: oneshot::Sender<ClientsReport>,
    },
    /// Disconnect clients. The reply has their addresses.
    Kick {
        /// Whom.
        target: Arc<Target>,
        /// The reply.
        reply: oneshot::Sender<Vec<IpAddr>>,
    },
    /// Trace the next key frames of a stream. The reply is whether one of its clients publishes it.
    Trace {
        /// The stream, as an operator writes it.
        stream: Arc<str>,
        /// How many frames, and the receiver of their trace IDs.
        request: Request,
        /// The reply.
        reply: oneshot::Sender<bool>,
    },
}

/// The state of one shard.
#[derive(Default)]
pub struct Report {
    /// Publishes requested or granted.
    pub published: usize,
    /// Bytes in the backlogs of watched streams.
    pub backlog: usize,
    /// RTMFP handshakes.
    pub handshakes: Handshakes,
    /// Watched streams, and how many clients play each.
    pub audience: Vec<(StreamKey, usize)>,
}
