//! The packets of one PID: their continuity, and the PES packets in them.

use model::{FourCc, Frame};
use mpeg2ts_reader::packet::Packet;

use super::tables::Content;
use crate::clock::{self, RATE, Stamp, Unwrapper};
use crate::{Notice, audio, video};

/// Bytes of a PES header up to its length field, and up to its optional fields.
const LENGTH_END: usize = 6;
const FIXED_HEADER: usize = 9;

/// The stream ID of a PES packet without content.
const PADDING: u8 = 0xbe;

/// A frame that is shown more than this many ticks from its decoding time has a bad timestamp.
const COMPOSITION_MAX: i64 = 60 * RATE;

#[derive(Debug)]
pub(super) struct Stream {
    pub(super) pid: u16,
    pub(super) content: Content,
    splitter: Splitter,
    state: State,
    header: Vec<u8>,
    last: Option<Last>,
    /// The continuity counter has advanced. Some muxers leave it at 0.
    does_count: bool,
    /// The last packet was not full, so it has ended its PES packet.
    pub(super) seems_complete: bool,
}

#[derive(Debug)]
enum Splitter {
    Video(Box<video::splitter::Splitter>),
    Audio(Box<audio::splitter::Splitter>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// Payloads are skipped until a PES packet begins.
    Between,
    /// The PES packet is taken to have ended.
    Paused,
    Header,
    /// With the number of bytes that are left, if the header has a length.
    Body(Option<usize>),
}

/// Enough of the last packet to recognize a repetition of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Last {
    counter: u8,
    len: usize,
    end: [u8; 16],
}

impl Stream {
    /// `track` is the ID of an audio track.
    pub(super) fn new(pid: u16, content: Content, track: u8) -> Self {
        Self {
            pid,
            content,
            splitter: match content {
                Content::Video(it) => Splitter::Video(video::splitter::Splitter::new(it).into()),
                Content::Audio(it) => {
                    Splitter::Audio(audio::splitter::Splitter::new(it, track).into())
                }
            },
            state: State::Between,
            header: Vec::new(),
            last: None,
            does_count: false,
            seems_complete: false,
        }
    }

    /// The ID of the track, if it is audio.
    pub(super) fn audio_track(&self) -> Option<u8> {
        match &self.splitter {
            Splitter::Video(_) => None,
            Splitter::Audio(audio) => Some(audio.track.id),
        }
    }

    pub(super) fn codec(&self) -> FourCc {
        match &self.splitter {
            Splitter::Video(video) => video.builder.fourcc(),
            Splitter::Audio(audio) => audio.track.format.codec().fourcc(),
        }
    }

    pub(super) fn held(&self) -> usize {
        match &self.splitter {
            Splitter::Video(video) => video.held(),
            Splitter::Audio(audio) => audio.held(),
        }
    }

    pub(super) fn take_dropped(&mut self) -> u64 {
        match &mut self.splitter {
            Splitter::Video(video) => video.builder.take_dropped(),
            Splitter::Audio(audio) => std::mem::take(&mut audio.track.dropped),
        }
    }

    pub(super) fn take_notice(&mut self) -> Option<Notice> {
        match &mut self.splitter {
            Splitter::Video(video) => video.builder.take_notice(),
            Splitter::Audio(_) => None,
        }
    }

    /// The continuity counter may have any value in the next packet.
    pub(super) const fn forget_counter(&mut self) {
        self.last = None;
    }

    /// Reads a packet that has this payload.
    #[inline]
    pub(super) fn push(
        &mut self,
        packet: &Packet<'_>,
        payload: &[u8],
        clock: &mut Unwrapper,
        out: &mut Vec<Frame>,
    ) {
        let this = Last {
            counter: packet.continuity_counter().count(),
            len: payload.len(),
            end: payload.last_chunk().copied().unwrap_or_default(),
        };
        match self.last {
            None => {}
            Some(last) if (last.counter + 1) % 16 == this.counter => self.does_count = true,
            Some(last) if last.counter == this.counter && !self.does_count => {}
            Some(last) if last == this => return,
            Some(_) => self.lose(out),
        }
        self.last = Some(this);
        self.seems_complete = is_stuffed(packet);
        if packet.payload_unit_start_indicator() {
            self.header.clear();
            self.state = State::Header;
        }
        match self.state {
            State::Between => {}
            State::Paused => self.lose(out),
            State::Header => self.read_header(payload, clock, out),
            State::Body(left) => self.read_body(None, left, payload, out),
        }
    }

    fn read_header(&mut self, payload: &[u8], clock: &mut Unwrapper, out: &mut Vec<Frame>) {
        let known = self.header.len();
        self.header.extend_from_slice(payload);
        let Some((fixed, rest)) = self.header.split_first_chunk::<FIXED_HEADER>() else {
            return;
        };
        let [0, 0, 1, id, high, low, _, flags, len] = *fixed else {
            return self.lose(out);
        };
        let Some(fields) = rest.get(..len.into()) else {
            return;
        };
        if id == PADDING {
            self.state = State::Between;
            return;
        }
        let header_len = FIXED_HEADER + fields.len();
        let left = usize::from(u16::from_be_bytes([high, low]));
        let left = (left > 0).then(|| (LENGTH_END + left).saturating_sub(header_len));
        let stamp = stamp(flags, fields, clock);
        self.read_body(Some(stamp), left, &payload[header_len - known..], out);
    }

    /// `begins` has the times of the PES packet, if it begins with this data.
    #[inline]
    #[allow(clippy::option_option, reason = "a packet may begin without times")]
    fn read_body(
        &mut self,
        begins: Option<Option<Stamp>>,
        left: Option<usize>,
        data: &[u8],
        out: &mut Vec<Frame>,
    ) {
        let (own, beyond) = data.split_at(left.unwrap_or(usize::MAX).min(data.len()));
        let left = left.map(|left| left - own.len());
        self.state = State::Body(left);
        match &mut self.splitter {
            Splitter::Video(video) => {
                // Some muxers let the length of a large frame overflow. Others fill the last packet.
                let is_stuffing = beyond.iter().all(|byte| *byte == 0xff);
                if left == Some(0) {
                    self.state = State::Body(None);
                    self.seems_complete |= is_stuffing;
                }
                let data = if is_stuffing { own } else { data };
                match begins {
                    Some(stamp) => video.begin(stamp, data, out),
                    None => video.push(data, out),
                }
            }
            Splitter::Audio(audio) => {
                if let Some(stamp) = begins {
                    audio.begin(stamp.map(|it| it.shown), out);
                }
                audio.push(own, out);
                if left == Some(0) {
                    self.state = State::Between;
                    audio.split(out);
                }
            }
        }
    }

    /// Packets are missing here.
    pub(super) fn lose(&mut self, out: &mut Vec<Frame>) {
        match &mut self.splitter {
            Splitter::Video(video) => {
                video.lose(self.seems_complete && self.state == State::Body(None), out);
            }
            Splitter::Audio(audio) => {
                let is_damaged = audio.interrupt(out) || self.state != State::Between;
                audio.track.dropped += u64::from(is_damaged);
            }
        }
        (self.state, self.last, self.seems_complete) = (State::Between, None, false);
    }

    /// Gives out the last video frame of a pause. If more of it arrives after all, that counts as a loss.
    pub(super) fn pause(&mut self, out: &mut Vec<Frame>) {
        if self.state == State::Body(None) {
            self.finish(out);
            self.state = State::Paused;
        }
    }

    /// No more data of the last frame will come.
    pub(super) fn finish(&mut self, out: &mut Vec<Frame>) {
        let is_truncated = matches!(self.state, State::Body(Some(_)));
        match &mut self.splitter {
            Splitter::Video(video) if !is_truncated => video.finish(out),
            Splitter::Video(_) => self.lose(out),
            Splitter::Audio(audio) => {
                let is_damaged = audio.interrupt(out) || is_truncated;
                audio.track.dropped += u64::from(is_damaged);
            }
        }
        (self.state, self.seems_complete) = (State::Between, false);
    }
}

/// Whether the adaptation field fills the packet, rather than only carrying flags or a clock reference.
fn is_stuffed(packet: &Packet<'_>) -> bool {
    let field = &packet.buffer()[4..];
    let len = usize::from(field[0]);
    let has_clock = field[1] & 0x10 != 0;
    let is_filled = || len > 1 + 6 * usize::from(has_clock) && field.get(len) == Some(&0xff);
    packet.adaptation_control().has_adaptation_field() && (len == 0 || field[1] == 0 || is_filled())
}

/// The first time and the first data of a PES packet that begins with this payload. `None` if the header is not complete.
pub(super) fn beginning(payload: &[u8]) -> Option<(Option<i64>, &[u8])> {
    let (&[0, 0, 1, .., flags, len], rest) = payload.split_first_chunk::<FIXED_HEADER>()? else {
        return None;
    };
    let (fields, data) = rest.split_at_checked(len.into())?;
    Some((
        stamp(flags, fields, &mut Unwrapper::default()).map(|it| it.decoded),
        data,
    ))
}

/// The times in the optional fields of a PES header. Marker bits are not checked, because some muxers leave them out.
fn stamp(flags: u8, fields: &[u8], clock: &mut Unwrapper) -> Option<Stamp> {
    let field = |at: usize| {
        let bytes = fields.get(at..at + 5)?.iter();
        let all = bytes.fold(0, |all, byte| all << 8 | i64::from(*byte));
        Some((all >> 33 & 7) << 30 | (all >> 17 & 0x7fff) << 15 | all >> 1 & 0x7fff)
    };
    let shown = field(0).filter(|_| flags & 0x80 != 0)?;
    let decoded = field(5).filter(|_| flags & 0x40 != 0).unwrap_or(shown);
    let composition = Some(clock::step(decoded, shown)).filter(|it| it.abs() <= COMPOSITION_MAX);
    let decoded = clock.unwrap(decoded);
    Some(Stamp {
        decoded,
        shown: decoded + composition.unwrap_or_default(),
    })
}
