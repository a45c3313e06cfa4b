//! What HTTP clients get from an edge: live streams as HTTP-FLV and HLS, recordings, and pages.

mod admin;
mod air;
mod channels;
mod charge;
mod client;
pub(crate) mod connection;
mod console;
mod flv;
mod hls;
mod ladder;
mod page;
mod player_libraries;
mod playlist;
mod recordings;
mod refusal;
mod refused;
mod routes;
mod rtmpt;
mod sender;
mod sharing;
mod tracks;
mod visits;
mod watch;
mod webrtc;

use model::StreamKey;

pub(crate) use self::admin::admin_routes;
pub(crate) use self::channels::ChannelPages;
pub(crate) use self::console::Console;
pub use self::console::Trials;
pub(crate) use self::player_libraries::PlayerLibraries;
pub use self::player_libraries::UnreadableLibrary;
pub(crate) use self::refused::without_refused;
use self::routes::Format;
pub(crate) use self::routes::{Routes, routes};
pub(crate) use self::sender::Senders;
pub(crate) use self::visits::Visits;
pub use self::watch::BadWords;
pub(crate) use self::watch::PageSettings;
pub(crate) use self::webrtc::{Candidates, Sessions};
use crate::access::Gate;
use crate::egress::Readers;
use crate::egress::Recordings;
use crate::egress::segments::Lives;
use crate::observe::metrics::Share;
use crate::observe::viewers::HlsViewers;
use crate::transport::tunnel::Tunnels;

/// What HTTP clients find, whichever port they use. Clones are the same.
#[derive(Clone)]
pub(crate) struct Web {
    pub(crate) gate: Gate,
    pub(crate) senders: Senders,
    pub(crate) visits: Visits,
    pub(crate) readers: Readers,
    /// `None` unless WHIP and WHEP are served.
    pub(crate) webrtc: Option<Sessions>,
    pub(crate) webrtc_readers: Readers,
    pub(crate) segments: Lives,
    pub(crate) recordings: Recordings,
    pub(crate) tunnels: Tunnels,
    pub(crate) channels: ChannelPages,
    /// If the page at `/` is the console.
    pub(crate) console: Option<Console>,
    pub(crate) player_libraries: PlayerLibraries,
    pub(crate) page: PageSettings,
}

impl Web {
    /// What clients find at an edge with these access rules, which knows no recording.
    #[cfg(test)]
    fn with_rules(streams: &crate::cluster::streams::Handle, toml: &str) -> Self {
        use crate::cluster::cards::Cards;
        let (gate, limits) = (Gate::with_rules(toml), crate::config::Limits::default());
        Self {
            senders: Senders::new(Vec::new(), Some(Vec::new()), &limits, gate.budget().clone()),
            visits: Visits::new(gate.clone(), limits.connections_per_address),
            channels: ChannelPages::new(gate.clone(), Cards::unreachable(gate.budget())),
            gate,
            readers: Readers::new(streams, std::time::Duration::from_secs(10)),
            webrtc: None,
            webrtc_readers: Readers::with_publish_times(
                streams,
                std::time::Duration::from_secs(10),
            ),
            segments: Lives::new(streams.clone()),
            recordings: Recordings::new(crate::cluster::library::Library::unreachable()),
            tunnels: Tunnels::new(),
            console: None,
            player_libraries: PlayerLibraries::default(),
            page: PageSettings::default(),
        }
    }

    /// How many HTTP clients each stream has.
    pub(crate) fn audience(&self) -> Vec<(StreamKey, Share)> {
        let webrtc = self.webrtc_readers.audience();
        let readers = self.readers.audience().into_iter().chain(webrtc);
        let readers = readers.map(|(key, count)| (key, Share::whole(count)));
        readers.chain(self.hls_viewers().shares()).collect()
    }

    /// This edge's share of the HLS viewers.
    pub(crate) fn hls_viewers(&self) -> HlsViewers {
        HlsViewers {
            variants: self.segments.audience(),
            visits: self.visits.audience(),
        }
    }
}

/// The formats of live streams at the HTTP port.
const FORMATS: &[Format] = &[flv::FORMAT];
