//! SRT as a protocol of the neutral client: callers publish and play MPEG-TS at the shard's UDP port.
//!
//! ```text
//!  handshake ─▶ calls: cookie, permit, passphrase, stream ID ─▶ request: the gate ─▶ claim, or first frame ─▶ answer
//!  datagrams ─▶ srt::Connection ─▶ publishing: MPEG-TS to frames ─▶ Publication
//!            ◀─ srt::Connection ◀─ playing: frames to MPEG-TS ◀─── Reader
//! ```
//!
//! The last step of the handshake waits for the decision, because only a handshake can carry the reason for a refusal.
//!
//! SRT has no redirect, so a draining edge refuses calls, and ends the others after `drain_grace`. Players get only live streams.
//! Audio is not converted. FFmpeg sends 0.25 s of audio in one packet unless it has `-pes_payload_size 0`.

mod calls;
mod client;
mod playing;
mod publishing;
mod request;
mod state;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use srt::Passphrase;

pub use self::calls::Calls;
use self::calls::Guesses;
use crate::shortcomings::Shortcomings;
use edge_config::{Config, SRT_LATENCY_MAX};
use edge_egress::Readers;
use edge_transport::permits::Permits;

/// What the SRT listeners of an edge share. Clones are the same.
#[derive(Clone)]
pub struct Shared(Arc<Inner>);

struct Inner {
    settings: srt::Settings,
    passphrase: Option<Passphrase>,
    guesses: Guesses,
    permits: Permits,
    readers: Readers,
    shortcomings: Shortcomings,
    /// The size of the receive buffer was checked.
    has_had_call: AtomicBool,
}

impl Shared {
    pub fn new(
        config: &Config,
        passphrase: Option<Passphrase>,
        permits: Permits,
        readers: Readers,
        problems: &node::problems::Problems,
    ) -> Self {
        let settings = srt::Settings {
            latency_max: SRT_LATENCY_MAX,
            ..(config.srt.latency).map_or_else(srt::Settings::default, srt::Settings::with_latency)
        };
        Self(Arc::new(Inner {
            settings,
            passphrase,
            guesses: Guesses::new(config.limits.guesses_per_second),
            permits,
            readers,
            shortcomings: Shortcomings::watched_by(problems, problems::Code::TrackNotSent),
            has_had_call: AtomicBool::new(false),
        }))
    }
}
