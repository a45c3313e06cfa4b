//! What HTTP clients get from an edge: live streams as HTTP-FLV and HLS, recordings, and pages.
#![allow(
    missing_docs,
    reason = "only the other crates of the edge use these items"
)]

mod admin;
mod channels;
mod charge;
mod chat;
mod client;
pub mod connection;
mod crowds;
mod flv;
mod hls;
mod ladder;
mod page;
mod passes;
mod player_libraries;
mod playlist;
mod recordings;
mod refusal;
mod refused;
mod reserve;
mod routes;
mod rtmpt;
mod sender;
mod sharing;
mod status;
mod tracks;
mod visits;
mod watch;
mod webrtc;

use model::StreamKey;

pub use self::admin::admin_routes;
pub use self::channels::ChannelPages;
pub use self::crowds::Crowds;
pub use self::player_libraries::PlayerLibraries;
pub use self::player_libraries::UnreadableLibrary;
pub use self::refused::without_refused;
use self::routes::Format;
pub use self::routes::{Routes, routes};
pub use self::sender::Senders;
pub use self::visits::Visits;
pub use self::watch::BadWords;
pub use self::watch::PageSettings;
pub use self::webrtc::{Candidates, Sessions};
use edge_access::Gate;
use edge_cluster::chats::Chats;
use edge_egress::Readers;
use edge_egress::Recordings;
use edge_egress::air::Airs;
use edge_egress::segments::Lives;
use edge_observe::metrics::Share;
use edge_observe::viewers::HlsViewers;
use edge_transport::tunnel::Tunnels;

/// What HTTP clients find, whichever port they use. Clones are the same.
#[derive(Clone)]
pub struct Web {
    pub gate: Gate,
    pub senders: Senders,
    pub visits: Visits,
    pub readers: Readers,
    /// `None` unless WHIP and WHEP are served.
    pub webrtc: Option<Sessions>,
    pub webrtc_readers: Readers,
    pub segments: Lives,
    pub airs: Airs,
    pub crowds: Crowds,
    pub chats: Chats,
    /// Starts when a draining edge ends its live responses, and goes on for its encoders.
    pub leaving: node::shutdown::Drain,
    pub recordings: Recordings,
    /// Identifies this edge's admin token, by which tickets are checked. Empty without a token.
    pub token_fingerprint: bytes::Bytes,
    pub tunnels: Tunnels,
    pub channels: ChannelPages,
    pub player_libraries: PlayerLibraries,
    pub page: PageSettings,
}

impl Web {
    /// What clients find at an edge with these access rules, which knows no recording.
    #[cfg(test)]
    fn with_rules(streams: &edge_cluster::streams::Handle, toml: &str) -> Self {
        use edge_cluster::posters::Posters;
        let (gate, limits) = (Gate::with_rules(toml), edge_config::Limits::default());
        Self {
            senders: Senders::new(Vec::new(), Some(Vec::new()), &limits, gate.budget().clone()),
            visits: Visits::new(gate.clone(), limits.connections_per_address),
            channels: ChannelPages::new(gate.clone(), Posters::unreachable(gate.budget())),
            chats: Chats::new(gate.budget().clone()),
            gate: gate.clone(),
            readers: Readers::new(streams, std::time::Duration::from_secs(10)),
            webrtc: None,
            webrtc_readers: Readers::with_publish_times(
                streams,
                std::time::Duration::from_secs(10),
            ),
            segments: Lives::new(streams.clone()),
            airs: Airs::new(streams),
            crowds: Crowds::default(),
            leaving: node::shutdown::Drain::new(),
            recordings: Recordings::new(
                edge_cluster::library::Library::unreachable(),
                gate.clone(),
            ),
            token_fingerprint: bytes::Bytes::new(),
            tunnels: Tunnels::default(),
            player_libraries: PlayerLibraries::default(),
            page: PageSettings::default(),
        }
    }

    /// How many HTTP clients each stream has.
    pub fn audience(&self) -> Vec<(StreamKey, Share)> {
        let webrtc = self.webrtc_readers.audience();
        let readers = self.readers.audience().into_iter().chain(webrtc);
        let readers = readers.map(|(key, count)| (key, Share::whole(count)));
        readers.chain(self.hls_viewers().shares()).collect()
    }

    /// This edge's share of the HLS viewers.
    pub fn hls_viewers(&self) -> HlsViewers {
        HlsViewers {
            variants: self.segments.audience(),
            visits: self.visits.audience(),
            crowds: self.crowds.counts(),
        }
    }
}

/// The formats of live streams at the HTTP port.
const FORMATS: &[Format] = &[flv::FORMAT];
