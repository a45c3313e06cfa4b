//! One connection: ICE, DTLS and SRTP.

mod backlog;
mod negotiation;
mod pacer;
mod payloads;
mod repair;
#[cfg(any(test, feature = "fuzzing"))]
pub(crate) mod testing;
mod unwritten;

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use model::prefetch::Footprint;
use model::{FourCc, Kind};
use str0m::bwe::{Bitrate, BweKind};
use str0m::media::{Frequency, KeyframeRequestKind, MediaTime, Mid};
use str0m::net::{Protocol, Receive};
use str0m::rtp::RawPacket;
use str0m::{Event, Input, Reason, Rtc, RtcError};

use self::backlog::Backlog;
use self::negotiation::{Track, fourcc, negotiate};
use self::pacer::Pacer;
use self::payloads::Payloads;
use self::repair::Repair;
use self::unwritten::Unwritten;
use crate::offer::index;
use crate::{Answer, Endpoint, Identity, Offer, Refusal, Role, stun};

/// A placeholder for the local address of every packet. Behind NAT or a load balancer, the real one would not match a candidate.
const LOCAL: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 9);

/// `str0m` asks for a timeout before it sends new packets, and before it packetizes a frame. After so many without an output it waits for the clock.
const IDLE_TIMEOUTS_MAX: usize = 8;

/// Timeouts that are late by up to so much are handled at their own times. A probe for bandwidth sends one burst for each timeout, 2 ms
/// apart, and would otherwise measure the exactness of the caller's timer.
const CAUGHT_UP: Duration = Duration::from_millis(20);

/// How much later a sender report may leave. It then goes with the next frame, and needs no wake-up of its own.
const REPORT_SLACK: Duration = Duration::from_millis(100);

/// See the [crate]. Drain [`Self::poll`] after every other call. A panic of `str0m` closes only this connection.
pub struct Peer {
    /// `None` once the connection is closed.
    rtc: Option<Box<Rtc>>,
    tracks: [Option<Track>; 2],
    /// For video and for audio, from their first frames on.
    numberings: [Option<Numbering>; 2],
    /// Audio first, then video.
    unwritten: VecDeque<Unwritten>,
    /// From the first [`Self::pace`] on.
    pacer: Option<Pacer>,
    /// Only for paced video with [`Numbering::Library`], unless `str0m` paces it.
    backlog: Option<Box<Backlog>>,
    /// The pacer's last burst has room left.
    is_in_burst: bool,
    /// The SSRC of the video's retransmissions, as packets have it. Not set if `str0m` also pads its probes with that SSRC.
    retransmissions: Option<[u8; 4]>,
    /// Only for a publisher that can repeat packets.
    repair: Option<Box<Repair>>,
    /// When the packet arrived that `str0m` got last.
    arrived: Instant,
    deadline: Instant,
    /// Whether this is a viewer whom `str0m` does not pace, so that no urgent timeout can hide behind that of a report.
    may_report_late: bool,
    /// The time that `str0m` was last told, and the real time then.
    told: (Instant, Instant),
    /// For video and for audio: the highest packet number and the lost packets in a viewer's last report.
    receptions: [(u64, u64); 2],
    /// Not yet returned by [`Self::poll`].
    closed: Option<Closed>,
}

/// Who packetizes a track and assigns its RTP sequence numbers. The track's first frame decides this for the whole session,
/// because `str0m` does not expose its sequence numbers, so this crate could not continue them.
#[derive(Clone, Copy)]
enum Numbering {
    /// This crate, which can cut only Opus and the [`OWN_VIDEO`]. It has sent so many packets.
    Own(u64),
    Library,
}

const H264: FourCc = FourCc(*b"avc1");
const AV1: FourCc = FourCc(*b"av01");

/// The video codecs that this crate packetizes.
const OWN_VIDEO: [FourCc; 2] = [H264, AV1];

/// A packet to send or an event of the connection, as [`Peer::poll`] returns it.
#[derive(Debug)]
pub enum Output {
    /// A packet for the client.
    Packet(Endpoint, Vec<u8>),
    /// The handshake is complete.
    Connected,
    /// A frame of a publisher.
    Media {
        /// The frame.
        media: Media<Arc<[u8]>>,
        /// When its first packet arrived.
        arrived: Instant,
        /// Packets before it are lost for good.
        follows_loss: bool,
    },
    /// A sender report of a publisher: a track had this RTP timestamp at this time of NTP.
    Report(Kind, u32, u64),
    /// The path to an [adaptive](Identity::is_adaptive) viewer carries so many bits per second.
    Estimate(u64),
    /// The connection is over. Packets that say so may follow.
    Closed(Closed),
}

/// A frame. Received H.264 and HEVC have start codes.
#[derive(Debug)]
pub struct Media<D> {
    /// Video or audio.
    pub kind: Kind,
    /// The codec.
    pub codec: FourCc,
    /// The RTP timestamp, without its wraps: 90,000 in a second of video, and 48,000 in a second of audio.
    pub ticks: u64,
    /// The codec's data.
    pub data: D,
}

/// Why a connection is over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The client has closed it.
    ByClient,
    /// It has failed for this reason.
    Failed(String),
}

impl Peer {
    /// For how long a viewer's packets are kept.
    pub const KEPT_FOR: Duration = negotiation::KEPT_FOR;

    /// The most payload that is kept for a viewer.
    pub const KEPT_BYTES: usize = negotiation::KEPT_PACKETS * payloads::PAYLOAD_MAX;

    /// Answers an offer.
    ///
    /// # Errors
    /// What the client must change.
    pub fn new(
        offer: &Offer,
        identity: &mut Identity,
        now: Instant,
    ) -> Result<(Self, Answer), Refusal> {
        let negotiated = catch_unwind(AssertUnwindSafe(|| negotiate(offer, identity, now)));
        let (rtc, tracks, answer) =
            negotiated.map_err(|_| Refusal::Invalid("The offer cannot be read."))??;
        let has_nack = offer
            .text
            .lines()
            .any(|it| it.starts_with("a=rtcp-fb:") && it.ends_with(" nack"));
        let peer = Self {
            may_report_late: offer.role == Role::Viewer && !identity.is_adaptive,
            retransmissions: (identity.sources[0].and_then(|it| it.1))
                .filter(|_| !identity.is_adaptive)
                .map(u32::to_be_bytes),
            repair: (offer.role == Role::Publisher && has_nack).then(Box::default),
            ..Self::of(rtc, tracks, now)
        };
        Ok((peer, answer))
    }

    fn of(rtc: Rtc, tracks: [Option<Track>; 2], now: Instant) -> Self {
        Self {
            rtc: Some(Box::new(rtc)),
            tracks,
            numberings: [None; 2],
            unwritten: VecDeque::new(),
            pacer: None,
            backlog: None,
            is_in_burst: false,
            retransmissions: None,
            repair: None,
            arrived: now,
            deadline: now,
            may_report_late: false,
            told: (now, now),
            receptions: [(0, 0); 2],
            closed: None,
        }
    }

    /// The codecs of a track that both sides have. It is empty if the client has not offered the track.
    #[must_use]
    pub fn codecs(&self, kind: Kind) -> Vec<FourCc> {
        let formats = self.tracks[index(kind)].iter().flat_map(|it| &it.formats);
        let mut codecs: Vec<_> = formats.map(fourcc).collect();
        codecs.dedup();
        codecs
    }

    /// Takes a packet. Unless it is a check, the caller has had a [signed](Identity::has_signed) check from the same endpoint.
    pub fn handle_packet(&mut self, from: Endpoint, packet: &[u8], now: Instant) {
        self.told = (now, now);
        let complete = |rtc: &mut Rtc| {
            let password = rtc.direct_api().local_ice_credentials().pass;
            Ok(stun::with_priority(packet, password.as_bytes()))
        };
        if stun::is_check(packet)
            && let Some(Some(check)) = self.guard(complete)
        {
            self.receive(from, &check, now);
        } else if !(self.repair.as_mut()).is_some_and(|it| it.holds(from, packet, now)) {
            self.receive(from, packet, now);
        }
    }

    /// The bytes of waiting packets. Those of a publisher wait for an earlier packet, and those for a viewer wait for the pacer.
    #[must_use]
    pub fn held(&self) -> usize {
        self.repair.as_ref().map_or(0, |it| it.held())
            + self.backlog.as_ref().map_or(0, |it| it.held())
    }

    /// A packet that has waited keeps its time of arrival, so that a browser does not take the wait for congestion.
    fn receive(&mut self, from: Endpoint, packet: &[u8], arrived: Instant) {
        let (protocol, source) = match from {
            Endpoint::Udp(address) => (Protocol::Udp, address),
            Endpoint::Tcp(address) => (Protocol::Tcp, address),
        };
        self.arrived = arrived;
        self.guard(|rtc| {
            let Ok(received) = Receive::new(protocol, source, LOCAL, packet) else {
                return Ok(());
            };
            let was_connected = rtc.is_connected();
            // Anybody can forge the client's address, so an invalid packet must not end an open connection.
            let handled = rtc.handle_input(Input::Receive(arrived, received));
            handled.or_else(|error| if was_connected { Ok(()) } else { Err(error) })
        });
    }

    /// Paces the following video for a stream of so many bits per second.
    pub fn pace(&mut self, bitrate: u64, now: Instant) {
        // `str0m` keeps an adaptive viewer within the estimate of its line.
        let may_rise = self.retransmissions.is_some() || !self.may_report_late;
        let pacer = self.pacer.get_or_insert_with(|| Pacer::new(may_rise, now));
        pacer.set_bitrate(bitrate, now);
    }

    /// When the next video frame may be [sent](Self::send). `None` while packets of the last one wait for [`Self::poll`].
    #[must_use]
    pub fn takes_video_at(&self) -> Option<Instant> {
        let is_busy = self.unwritten.back().is_some_and(|it| !it.is_audio) || self.has_backlog();
        (!is_busy).then(|| self.pacer.as_ref().map_or(self.told.1, Pacer::ready_at))
    }

    /// Sends a frame to a viewer. Frames of both tracks with the same `clock` are played together. `profile` is the
    /// `profile_idc` of H.264.
    ///
    /// `for_rtp` gives video its start codes, if the codec has any. Its result must depend only on the frame, because all viewers
    /// of one frame buffer share that result.
    pub fn send(
        &mut self,
        media: Media<Bytes>,
        for_rtp: impl FnOnce(&[u8]) -> Vec<u8>,
        profile: u8,
        clock: Instant,
    ) {
        let Some(Track { mid, formats }) = &self.tracks[index(media.kind)] else {
            return;
        };
        // Browsers also decode the profiles that they do not offer.
        let format = formats.iter().filter(|it| fourcc(it) == media.codec);
        let format = format.min_by_key(|it| {
            it.spec().format.profile_level_id.map(|id| id >> 16) != Some(profile.into())
        });
        let (mid, Some(payload_type)) = (*mid, format.map(str0m::format::PayloadParams::pt)) else {
            return;
        };
        let is_audio = media.kind == Kind::Audio;
        let first = if is_audio || OWN_VIDEO.contains(&media.codec) {
            Numbering::Own(0)
        } else {
            Numbering::Library
        };
        let Numbering::Own(sent) = self.numberings[index(media.kind)].get_or_insert(first) else {
            let time = MediaTime::new(media.ticks, Frequency::NINETY_KHZ);
            self.pace_library_frame(mid, media.data.len());
            self.guard(|rtc| match rtc.writer(mid) {
                Some(writer) => writer.write(payload_type, clock, time, for_rtp(&media.data)),
                None => Ok(()),
            });
            return;
        };
        let payloads = if is_audio {
            Payloads::from([Arc::from(&media.data[..])])
        } else if media.codec == H264 {
            payloads::of_h264(media.data, for_rtp)
        } else if media.codec == AV1 {
            payloads::of_av1(media.data)
        } else {
            return;
        };
        let numbers = *sent..*sent + payloads.len() as u64;
        *sent = numbers.end;
        let frame = Unwritten {
            mid,
            payload_type,
            is_audio,
            stamp: model::MediaTime(media.ticks).wire(),
            clock,
            payloads,
            numbers,
        };
        if self.rtc.is_some() {
            let at = self
                .unwritten
                .partition_point(|it| it.is_audio || !is_audio);
            self.unwritten.insert(at, frame);
        }
    }

    /// Prepares for a frame of so many bytes that `str0m` packetizes.
    fn pace_library_frame(&mut self, mid: Mid, bytes: usize) {
        let (Some(pacer), Some(rtc)) = (&mut self.pacer, &mut self.rtc) else {
            return;
        };
        if !self.may_report_late {
            // `str0m` paces an adaptive viewer, and its estimate needs the true send times.
            pacer.handle_sent(bytes, self.told.1);
        } else if let Some(stream) = rtc.direct_api().stream_tx_by_mid(mid, None) {
            let new = || Box::new(Backlog::new(*stream.ssrc()));
            self.backlog.get_or_insert_with(new).is_packetizing = true;
        }
    }

    fn has_backlog(&self) -> bool {
        self.backlog.as_ref().is_some_and(|it| !it.is_empty())
    }

    /// Adds the heap memory that sending a frame touches, as far as `str0m` shows it.
    pub fn footprint(&mut self, into: &mut Footprint) {
        let Some(rtc) = &mut self.rtc else { return };
        into.add_slots(&self.unwritten, 3);
        into.add(&**rtc);
        for Track { mid, formats } in self.tracks.iter().flatten() {
            into.add(&formats[..]);
            if let Some(stream) = rtc.direct_api().stream_tx_by_mid(*mid, None) {
                into.add(stream);
            }
            rtc.media(*mid).inspect(|it| into.add(*it));
        }
    }

    /// The only codecs that the video can have from now on, if its first frame has narrowed the choice.
    #[must_use]
    pub const fn remaining_codecs(&self) -> Option<&'static [FourCc]> {
        match self.numberings[0] {
            Some(Numbering::Own(_)) => Some(&OWN_VIDEO),
            Some(Numbering::Library) | None => None,
        }
    }

    /// How many packets a viewer has expected and missed, by its reports of some seconds ago. Only differences have a meaning.
    #[must_use]
    pub const fn reception(&self) -> (u64, u64) {
        let [video, audio] = self.receptions;
        (video.0.wrapping_add(audio.0), video.1 + audio.1)
    }

    /// Asks a publisher for a key frame, if its video has begun.
    pub fn request_key_frame(&mut self) {
        let Some(mid) = self.tracks[0].as_ref().map(|it| it.mid) else {
            return;
        };
        self.guard(|rtc| {
            if let Some(stream) = rtc.direct_api().stream_rx_by_mid(mid, None) {
                stream.request_keyframe(KeyframeRequestKind::Pli);
            }
            Ok(())
        });
    }

    /// Lets the estimator of an [adaptive](Identity::is_adaptive) viewer probe for so many bits per second.
    pub fn probe_for(&mut self, bitrate: u64) {
        self.guard(|rtc| {
            rtc.bwe().set_bitrate(Bitrate::ZERO, Bitrate::bps(bitrate));
            Ok(())
        });
    }

    /// Starts the estimator again at this bit rate. After congestion it may take minutes to rise, but a new one probes at once.
    pub fn estimate_anew(&mut self, bitrate: u64) {
        self.guard(|rtc| {
            rtc.bwe().reset(Bitrate::bps(bitrate));
            Ok(())
        });
    }

    /// Tells the client that the connection ends.
    pub fn close(&mut self) {
        self.guard(Rtc::close);
    }

    /// When [`Self::poll`] must be called again.
    #[must_use]
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// The next output. It also handles the timeouts that are due.
    pub fn poll(&mut self, now: Instant) -> Option<Output> {
        let mut idle = 0;
        while let Some(output) = self.guard(Rtc::poll_output) {
            match output {
                str0m::Output::Transmit(packet) => {
                    let to = match packet.proto == Protocol::Udp {
                        true => Endpoint::Udp(packet.destination),
                        false => Endpoint::Tcp(packet.destination),
                    };
                    let packet: Vec<u8> = packet.contents.into();
                    if let Some((pacer, ssrc)) = self.pacer.as_mut().zip(self.retransmissions)
                        && packet.get(8..12) == Some(&ssrc)
                    {
                        pacer.handle_retransmission(packet.len(), now);
                    }
                    match self.backlog.as_mut().filter(|it| it.is_video(&packet)) {
                        Some(backlog) => backlog.push(to, packet),
                        None => return Some(Output::Packet(to, packet)),
                    }
                    idle = 0;
                }
                str0m::Output::Event(event) => {
                    if let Some(output) = self.translate(event) {
                        return Some(output);
                    }
                }
                str0m::Output::Timeout(due) if due <= now && idle < IDLE_TIMEOUTS_MAX => {
                    idle += 1;
                    let time = match self.told {
                        (told, _) if due > told && now - due <= CAUGHT_UP => due,
                        (told, then) if due <= told && then == now => told,
                        _ => now,
                    };
                    self.told = (time, now);
                    self.guard(|rtc| rtc.handle_input(Input::Timeout(time)));
                }
                str0m::Output::Timeout(due) => {
                    if let Some(packet) = self.repair.as_mut().and_then(|it| it.release(now)) {
                        self.receive(packet.from, &packet.bytes, packet.arrived);
                        idle = 0;
                        continue;
                    }
                    if let Some((to, packet)) = self.release_backlog(now) {
                        return Some(Output::Packet(to, packet));
                    }
                    if !self.write_some(now) {
                        self.set_deadline(due, now);
                        return None;
                    }
                    idle = 0;
                }
            }
        }
        self.closed.take().map(Output::Closed)
    }

    /// The next packet of the backlog, if it may leave now. `str0m` has no further output.
    fn release_backlog(&mut self, now: Instant) -> Option<(Endpoint, Vec<u8>)> {
        let (backlog, pacer) = self.backlog.as_mut().zip(self.pacer.as_mut())?;
        backlog.is_packetizing = false;
        if !self.is_in_burst && pacer.ready_at() > now {
            return None;
        }
        let (to, packet) = backlog.pop()?;
        pacer.handle_sent(packet.len(), now);
        self.is_in_burst = pacer.allowance(now) > 0;
        Some((to, packet))
    }

    /// Passes packets to `str0m`. Returns false if none may leave now.
    fn write_some(&mut self, now: Instant) -> bool {
        let Some(next) = self.unwritten.front() else {
            return false;
        };
        let is_ready = self.pacer.as_ref().is_none_or(|it| it.ready_at() <= now);
        if !next.is_audio && !is_ready && !self.is_in_burst {
            return false;
        }
        let allowance = self
            .pacer
            .as_ref()
            .map_or(usize::MAX, |it| it.allowance(now));
        let mut frames = std::mem::take(&mut self.unwritten);
        let bytes = self.guard(|rtc| Ok(unwritten::write_some(&mut frames, rtc, allowance)));
        self.unwritten = frames;
        if let Some((pacer, bytes)) = self.pacer.as_mut().zip(bytes) {
            pacer.handle_sent(bytes, now);
            self.is_in_burst = bytes < allowance;
        }
        true
    }

    /// `due` is the next timeout of `str0m`.
    fn set_deadline(&mut self, due: Instant, now: Instant) {
        let own = match self.unwritten.is_empty() && !self.has_backlog() {
            true => {
                // The next frames use the first slots, which `footprint` names.
                self.unwritten.clear();
                self.repair.as_ref().and_then(|it| it.deadline())
            }
            false => self.pacer.as_ref().map(Pacer::ready_at),
        };
        let due = due + self.slack();
        self.deadline = (own.map_or(due, |it| it.min(due))).max(now + Duration::from_millis(1));
    }

    /// How much later than `str0m` asks its next timeout may be handled.
    fn slack(&self) -> Duration {
        let is_report =
            |rtc: &Rtc| rtc.is_connected() && rtc.last_timeout_reason() == Reason::Feedback;
        match self.may_report_late && self.rtc.as_deref().is_some_and(is_report) {
            true => REPORT_SLACK,
            false => Duration::ZERO,
        }
    }

    fn translate(&mut self, event: Event) -> Option<Output> {
        if let Event::MediaData(frame) = event {
            let media = Media {
                kind: self.kind_of(frame.mid)?,
                codec: fourcc(&frame.params),
                ticks: frame.time.numer(),
                data: frame.data,
            };
            Some(Output::Media {
                media,
                arrived: frame.network_time,
                follows_loss: !frame.contiguous,
            })
        } else if let Event::SenderFeedback(report) = event {
            let info = report.sender_info;
            let stamp = u32::try_from(info.rtp_time.numer() & u64::from(u32::MAX)).ok()?;
            let time = info.ntp_time.duration_since(SystemTime::UNIX_EPOCH).ok()?;
            let fraction = (u64::from(time.subsec_nanos()) << 32) / 1_000_000_000;
            let ntp = time.as_secs() << 32 | fraction;
            Some(Output::Report(self.kind_of(report.mid)?, stamp, ntp))
        } else if let Event::EgressBitrateEstimate(BweKind::Twcc { estimate, .. }) = event {
            Some(Output::Estimate(estimate.as_u64()))
        } else if let Event::MediaEgressStats(stats) = event {
            let (kind, report) = self.kind_of(stats.mid).zip(stats.remote)?;
            self.receptions[index(kind)] = (*report.maximum_sequence_number, report.packets_lost);
            None
        } else if let Event::RawPacket(raw) = event {
            self.note_accepted(&raw);
            None
        } else if matches!(event, Event::Closed) {
            Some(Output::Closed(Closed::ByClient))
        } else {
            matches!(event, Event::Connected).then_some(Output::Connected)
        }
    }

    /// Tells [`Repair`] of a video packet. A retransmission with its own SSRC begins with the original number (RFC 4588, 4).
    fn note_accepted(&mut self, raw: &RawPacket) -> Option<()> {
        let RawPacket::RtpRx(header, payload) = raw else {
            return None;
        };
        let repair = self.repair.as_mut()?;
        let mut api = self.rtc.as_mut()?.direct_api();
        let video = api.stream_rx_by_mid(self.tracks[0].as_ref()?.mid, None)?;
        // `str0m` asks for lost packets only if the publisher has RTX. OBS repeats them without.
        video.suppress_nack(false);
        let number = match video.rtx() == Some(header.ssrc) {
            true => Some(u16::from_be_bytes(*payload.first_chunk()?)),
            false => (video.ssrc() == header.ssrc).then_some(header.sequence_number),
        };
        repair.accepted(*video.ssrc(), number?, self.arrived);
        Some(())
    }

    fn kind_of(&self, mid: Mid) -> Option<Kind> {
        let is_its = |kind: &Kind| self.tracks[index(*kind)].as_ref().map(|it| it.mid) == Some(mid);
        [Kind::Video, Kind::Audio].into_iter().find(is_its)
    }

    /// Calls `str0m`. After an error or a panic the connection is closed.
    fn guard<T>(&mut self, call: impl FnOnce(&mut Rtc) -> Result<T, RtcError>) -> Option<T> {
        let rtc = self.rtc.as_mut()?;
        let why = match catch_unwind(AssertUnwindSafe(|| call(rtc))) {
            Ok(Ok(result)) => return Some(result),
            // Only one frame is damaged.
            Ok(Err(RtcError::Packet(..))) => return None,
            Ok(Err(error)) => describe(&error),
            Err(_) => "the WebRTC library has panicked".to_owned(),
        };
        (self.rtc, self.closed) = (None, Some(Closed::Failed(why)));
        None
    }
}

fn describe(error: &RtcError) -> String {
    let text = error.to_string();
    match text.to_ascii_lowercase().contains("certificate") {
        true => format!(
            "{text} (the client's certificate must use ECDSA; GStreamer has that from 1.28 on)"
        ),
        false => text,
    }
}

#[cfg(test)]
mod tests;
