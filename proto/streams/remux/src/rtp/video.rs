//! Video frames from RTP: H.264 (RFC 6184) and HEVC (RFC 7798), without interleaving.

use std::collections::VecDeque;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use flv::nal::{self, Role, START_CODE, SetType};
use model::{Class, FourCc, Frame, MediaTime};

use super::{Format, Packet};
use crate::Notice;
use crate::clock::media_time;
use crate::limits::{FRAME_BYTES_MAX, UNITS_MAX};
use crate::video::order::Order;
use crate::video::{Builder, Codec, reorder};

/// A video track.
#[derive(Debug)]
pub struct Video {
    pub(super) rate: u32,
    codec: Codec,
    builder: Builder,
    order: Order,
    /// The NAL units of the open access unit, and then the fragments of the next unit.
    bytes: Vec<u8>,
    units: Vec<Range<usize>>,
    /// Where the fragments begin.
    fragment: Option<usize>,
    has_slice: bool,
    /// The timestamp of the last packet, and its time.
    stamp: u32,
    ms: i64,
    /// Packets with this timestamp belong to a damaged frame.
    damaged: Option<u32>,
    /// The timestamp of the last access unit that a marker has ended.
    marked: Option<u32>,
    /// The source marks each slice, so only the next picture ends a picture.
    ignores_marks: bool,
    start: Start,
    /// Whether the present packet has ended an access unit.
    has_ended_one: bool,
    notice: Option<Notice>,
}

/// How far the track has begun.
#[derive(Clone, Copy, Debug)]
enum Start {
    Awaited,
    /// The first key frame has this presentation time. Frames that are shown before it refer to missing frames.
    Leading(i64),
    Done,
}

/// Leading frames are at most this many milliseconds before their key frame.
const LEADING_MS: i64 = 1_000;

/// The buffer keeps at most this capacity between frames.
const KEPT_BYTES: usize = 256 * 1024;

impl Video {
    /// `None` if the format is not read.
    #[must_use]
    pub fn new(format: &Format<'_>) -> Option<Self> {
        let is_interleaved = format.parameter("packetization-mode") == Some("2")
            || format
                .parameter("sprop-max-don-diff")
                .is_some_and(|it| it != "0");
        let (codec, names): (_, &[&str]) = match format.encoding {
            _ if is_interleaved || format.rate == 0 => return None,
            "h264" => (Codec::H264, &["sprop-parameter-sets"]),
            "h265" => (Codec::Hevc, &["sprop-vps", "sprop-sps", "sprop-pps"]),
            _ => return None,
        };
        let mut video = Self {
            rate: format.rate,
            codec,
            builder: Builder::new(codec),
            order: Order::default(),
            bytes: Vec::new(),
            units: Vec::new(),
            fragment: None,
            has_slice: false,
            stamp: 0,
            ms: 0,
            damaged: None,
            marked: None,
            ignores_marks: false,
            start: Start::Awaited,
            has_ended_one: false,
            notice: None,
        };
        let sets = names.iter().filter_map(|name| format.parameter(name));
        let sets = sets.flat_map(|list| list.split(','));
        let mut nothing = VecDeque::new();
        for set in sets.filter_map(|it| STANDARD_NO_PAD.decode(it.trim_end_matches('=')).ok()) {
            video.add(&set, &mut nothing);
        }
        video.end_picture(&mut nothing);
        Some(video)
    }

    pub(super) const fn fourcc(&self) -> FourCc {
        self.builder.fourcc()
    }

    pub(super) const fn held(&self) -> usize {
        self.bytes.capacity()
    }

    pub(super) fn take_dropped(&mut self) -> u64 {
        self.builder.take_dropped()
    }

    pub(super) fn take_notice(&mut self) -> Option<Notice> {
        self.notice.take().or_else(|| self.builder.take_notice())
    }

    /// Takes a packet with the presentation time `ms`. Returns whether it has ended an access unit.
    pub(super) fn push(&mut self, packet: &Packet<'_>, ms: i64, out: &mut VecDeque<Frame>) -> bool {
        if packet.follows_loss {
            self.lose();
            // A whole key frame may follow. Any other rest of a frame is dropped by the builder.
            self.damaged = self.damaged.filter(|it| *it == packet.stamp);
        }
        // A wrong timestamp in the middle of a unit does not end its picture.
        let is_within = self.fragment.is_some() && self.continues(packet.payload);
        if !is_within {
            if packet.stamp != self.stamp && self.fragment.is_none() {
                self.end_picture(out);
            }
            if self.fragment.is_some() {
                self.lose();
            }
            (self.stamp, self.ms) = (packet.stamp, ms);
        }
        self.damaged = self.damaged.filter(|it| *it == self.stamp);
        if self.damaged.is_none() {
            if self.bytes.len() + packet.payload.len() > FRAME_BYTES_MAX
                || self.units.len() >= UNITS_MAX
            {
                self.notice = Some(Notice::TooLarge);
                self.lose();
            } else if self.unpack(packet.payload, out).is_none() {
                self.lose();
            } else if packet.is_marked && self.fragment.is_none() && !self.ignores_marks {
                self.marked = self.has_slice.then_some(self.stamp);
                self.end_picture(out);
            }
        }
        // A clock that stands must not hide the next key frame.
        self.damaged = self.damaged.filter(|_| !packet.is_marked);
        std::mem::take(&mut self.has_ended_one)
    }

    /// The types of aggregation packets and of fragments.
    const fn packet_types(&self) -> (u8, u8) {
        match self.codec {
            Codec::H264 => (24, 28),
            Codec::Hevc => (48, 49),
        }
    }

    fn type_of(&self, payload: &[u8]) -> Option<u8> {
        Some(self.codec.type_number(*payload.first()?))
    }

    /// Whether a payload is a fragment other than the first.
    fn continues(&self, payload: &[u8]) -> bool {
        let (_, fragment) = self.packet_types();
        self.type_of(payload) == Some(fragment)
            && self
                .codec
                .body(payload)
                .first()
                .is_some_and(|it| it & 0x80 == 0)
    }

    /// `None` if the payload is invalid.
    fn unpack(&mut self, payload: &[u8], out: &mut VecDeque<Frame>) -> Option<()> {
        let header_len = self.codec.header_len();
        let (aggregation, fragment) = self.packet_types();
        // Some servers send empty packets as padding.
        let Some(kind) = self.type_of(payload) else {
            return Some(());
        };
        if kind == aggregation {
            let mut rest = payload.get(header_len..)?;
            while let Some((len, after)) = rest.split_first_chunk() {
                let unit;
                (unit, rest) = after.split_at_checked(u16::from_be_bytes(*len).into())?;
                self.add(unit, out);
            }
        } else if kind == fragment {
            let (flags, data) = payload.get(header_len..)?.split_first()?;
            if flags & 0x80 != 0 {
                self.fragment = Some(self.bytes.len());
                match self.codec {
                    Codec::H264 => self.bytes.push(payload[0] & 0xe0 | flags & 0x1f),
                    Codec::Hevc => self
                        .bytes
                        .extend([payload[0] & 0x81 | (flags & 0x3f) << 1, payload[1]]),
                }
            }
            let start = self.fragment?;
            self.bytes.extend_from_slice(data);
            if flags & 0x40 != 0 {
                self.fragment = None;
                self.end_unit(start, out);
            }
        } else {
            self.add(payload, out);
        }
        Some(())
    }

    fn add(&mut self, unit: &[u8], out: &mut VecDeque<Frame>) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(unit);
        self.end_unit(start, out);
    }

    /// The bytes from `start` on are a NAL unit. Some cameras send parameter sets and a slice as one, with start codes.
    fn end_unit(&mut self, mut start: usize, out: &mut VecDeque<Frame>) {
        loop {
            let rest = &self.bytes[start..];
            let role = self.codec.role(rest);
            let may_have_more = start > 0 && self.bytes[..start].ends_with(START_CODE)
                || !matches!(role, Role::Slice { .. });
            let next = may_have_more.then(|| nal::find_start_code(rest));
            let next = next.flatten().filter(|_| self.units.len() < UNITS_MAX);
            let unit = &rest[..next.unwrap_or(rest.len())];
            let len = nal::without_padding(unit).len();
            match role {
                Role::Slice { is_first: true, .. } if self.has_slice => {
                    let rest = self.bytes.split_off(start);
                    self.end_picture(out);
                    start = self.bytes.len();
                    self.bytes.extend(rest);
                }
                Role::Slice { is_first, .. } => {
                    self.ignores_marks |= !is_first && self.marked == Some(self.stamp);
                }
                Role::Set(SetType::Sequence) => {
                    let depth = reorder::depth(self.codec, &unit[..len]);
                    self.order.declare(depth.unwrap_or(0));
                }
                Role::Set(_) | Role::Sei | Role::Delimiter | Role::Filler | Role::Other => {}
            }
            self.has_slice |= matches!(role, Role::Slice { .. });
            self.units.push(start..start + len);
            let Some(next) = next else { return };
            start += next + START_CODE.len();
        }
    }

    /// Passes the open access unit on. Units without a picture stay for the picture that follows them.
    fn end_picture(&mut self, out: &mut VecDeque<Frame>) {
        let (codec, ms) = (self.codec, self.ms);
        let units = self.units.iter().map(|it| &self.bytes[it.clone()]);
        let mut slices = units.clone().filter_map(|it| match codec.role(it) {
            Role::Slice { is_first, .. } => Some((it, is_first)),
            Role::Set(_) | Role::Sei | Role::Delimiter | Role::Filler | Role::Other => None,
        });
        let Some((slice, is_first)) = slices.next() else {
            // The builder keeps parameter sets. They must not pile up here while no picture comes.
            if units.clone().all(|it| codec.role(it) != Role::Sei) {
                self.builder.push(units, MediaTime(0), 0, out);
                self.clear();
            }
            return;
        };
        self.has_ended_one = true;
        let is_leading =
            matches!(self.start, Start::Leading(key) if (key - LEADING_MS..key).contains(&ms));
        if !is_first {
            self.builder.lose();
        } else if !is_leading {
            let decoded = self
                .order
                .place(ms, reorder::is_bidirectional(codec, slice));
            let composition = i32::try_from(ms - decoded).unwrap_or_default();
            let before = out.len();
            self.builder
                .push(units, media_time(decoded), composition, out);
            self.start = match self.start {
                Start::Awaited if out.range(before..).any(|it| it.class == Class::Key) => {
                    Start::Leading(ms)
                }
                Start::Awaited => Start::Awaited,
                Start::Leading(_) | Start::Done => Start::Done,
            };
        }
        self.clear();
    }

    /// Drops the open access unit, and all frames up to the next key frame.
    fn lose(&mut self) {
        self.builder.lose();
        self.damaged = Some(self.stamp);
        self.clear();
    }

    fn clear(&mut self) {
        (self.fragment, self.has_slice) = (None, false);
        self.units.clear();
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
    }
}
