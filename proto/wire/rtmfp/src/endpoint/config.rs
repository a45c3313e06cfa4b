//! The settings of an endpoint.

use super::Numbers;
use crate::crypto::Group;
use crate::crypto::identity::Identity;
use crate::crypto::keying::Policy;
use crate::session;

/// The settings of an endpoint.
#[derive(Debug)]
pub struct Config {
    /// The endpoint's certificate and keys.
    pub identity: Identity,
    /// The negotiation policy of accepted sessions.
    pub answer: Policy,
    /// The strongest group and the negotiation policy of sessions that this end opens.
    pub begin: (Group, Policy),
    /// The settings of its sessions.
    pub session: session::Config,
    /// The numbers of its sessions.
    pub numbers: Numbers,
    /// The maximum number of sessions.
    pub sessions_max: usize,
    /// Responses to hellos per second.
    pub hellos_per_second: u32,
    /// Key agreements per second. They need most of the CPU time.
    pub keyings_per_second: u32,
    /// Reported introductions per second.
    pub introductions_per_second: u32,
    /// Responses to forwarded hellos per second. Any peer with a session can make this endpoint
    /// respond to any address.
    pub forwarded_per_second: u32,
}

impl Config {
    /// The settings of a server or a peer, with limits for one shard.
    #[must_use]
    pub fn new(identity: Identity) -> Self {
        Self {
            identity,
            answer: Policy::MIRROR,
            begin: (Group::Modp2048, Policy::ALWAYS),
            session: session::Config::default(),
            numbers: Numbers { index: 0, count: 1 },
            sessions_max: 20_000,
            hellos_per_second: 20_000,
            keyings_per_second: 500,
            introductions_per_second: 1000,
            forwarded_per_second: 100,
        }
    }
}
