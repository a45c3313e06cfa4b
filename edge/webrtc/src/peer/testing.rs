//! The client's side of a connection, for tests and benchmarks.

use std::net::SocketAddr;
use std::time::Instant;

use model::Kind;
use str0m::change::{SdpAnswer, SdpPendingOffer};
use str0m::media::{Direction, MediaKind, Mid};
use str0m::{Candidate, Rtc, RtcConfig};

use super::negotiation::{Track, formats};
use super::{LOCAL, Peer};
use crate::Role;
use crate::crypto::PROVIDER;

/// An offer of H.264 and Opus that waits for its answer.
pub struct Call {
    rtc: Rtc,
    pending: SdpPendingOffer,
    mids: [Mid; 2],
    role: Role,
}

impl Call {
    /// Also returns the SDP. `None` if the system gives no random numbers.
    #[must_use]
    pub fn new(role: Role, now: Instant) -> Option<(Self, String)> {
        let config = RtcConfig::new().set_crypto_provider(PROVIDER.clone());
        let config = config.set_send_buffer_video(usize::from(u16::MAX));
        let config = config.enable_raw_packets(cfg!(test));
        let config = config
            .clear_codecs()
            .enable_h264(true)
            .enable_h265(cfg!(test))
            .enable_opus(true, false);
        let mut rtc = config.build(now);
        let direction = match role {
            Role::Publisher => Direction::SendOnly,
            Role::Viewer => Direction::RecvOnly,
        };
        let mut changes = rtc.sdp_api();
        let mids = [MediaKind::Video, MediaKind::Audio]
            .map(|kind| changes.add_media(kind, direction, None, None, None));
        let (offer, pending) = changes.apply()?;
        rtc.add_local_candidate(Candidate::host(LOCAL, "udp").ok()?);
        let call = Self {
            rtc,
            pending,
            mids,
            role,
        };
        Some((call, offer.to_sdp_string()))
    }

    /// Takes the answer. The packets of the peer are for `server`, whatever the answer announces. `None` if the answer is invalid.
    #[must_use]
    pub fn accept(mut self, answer: &str, server: SocketAddr, now: Instant) -> Option<Peer> {
        let lines = answer.split_inclusive('\n');
        let answer: String = lines.filter(|it| !it.contains("candidate")).collect();
        let answer = SdpAnswer::from_sdp_string(&answer).ok()?;
        (self.rtc.sdp_api().accept_answer(self.pending, answer)).ok()?;
        (self.rtc).add_remote_candidate(Candidate::host(server, "udp").ok()?);
        let tracks = [Kind::Video, Kind::Audio].map(|kind| {
            let mid = self.mids[crate::offer::index(kind)];
            let formats = formats(&mut self.rtc, mid, self.role);
            Some(Track { mid, formats })
        });
        Some(Peer::of(self.rtc, tracks, now))
    }
}
