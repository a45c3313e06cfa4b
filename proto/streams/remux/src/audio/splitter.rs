//! Finds the frames in an audio stream, wherever its PES packets begin, and gives each its time.

use std::collections::VecDeque;

use flv::aac::Adts;
use model::{Frame, MediaTime};
use segment::elementary;

use super::Codec;
use super::latm::{self, Latm};
use crate::clock::{self, RATE};

/// Bytes after which frames are given out even if their PES packet goes on.
const PACKET_BYTES_MAX: usize = 1 << 16;

/// Fewer bytes than this may be the beginning of a header.
const HEADER_BYTES_MAX: usize = 8;

/// How the frames of a stream are delimited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Adts,
    Latm,
    Mpeg,
    Ac3,
    Eac3,
    /// With this many channels.
    Opus(u8),
}

impl Format {
    /// The format of a stream that begins with a frame.
    pub(crate) fn detect(data: &[u8]) -> Option<Self> {
        let is_enhanced = data.get(5).is_some_and(|it| it >> 3 > 10);
        let dolby = if is_enhanced { Self::Eac3 } else { Self::Ac3 };
        let mut formats = [Self::Adts, Self::Latm, Self::Mpeg, dolby].into_iter();
        formats.find(|it| it.len(data).is_some())
    }

    pub(crate) const fn codec(self) -> Codec {
        match self {
            Self::Adts | Self::Latm => Codec::Aac,
            Self::Mpeg => Codec::Mp3,
            Self::Ac3 => Codec::Ac3,
            Self::Eac3 => Codec::Eac3,
            Self::Opus(_) => Codec::Opus,
        }
    }

    /// The bytes of the frame whose header begins `data`.
    fn len(self, data: &[u8]) -> Option<usize> {
        match self {
            Self::Adts => {
                Adts::read(data).and_then(|it| (it.len > it.header_len).then_some(it.len))
            }
            Self::Latm => latm::loas_len(data),
            Self::Mpeg => elementary::mpeg_audio(data).map(|it| it.len),
            Self::Ac3 | Self::Eac3 => elementary::dolby(data).map(|it| it.len),
            Self::Opus(_) => opus_packet(data).map(|it| it.end),
        }
    }
}

/// Where the packet is that follows a control header of Opus (ETSI TS 103 491).
fn opus_packet(data: &[u8]) -> Option<std::ops::Range<usize>> {
    let [0x7f, flags @ 0xe0..=0xff, sizes @ ..] = data else {
        return None;
    };
    let full = sizes.iter().take(256).position(|it| *it != 0xff)?;
    let trims = usize::from(flags >> 4 & 1) + usize::from(flags >> 3 & 1);
    let mut start = 3 + full + 2 * trims;
    if flags & 4 != 0 {
        start += 1 + usize::from(*data.get(start)?);
    }
    Some(start..start + 255 * full + usize::from(sizes[full]))
}

#[derive(Debug)]
pub(crate) struct Splitter {
    data: Vec<u8>,
    /// The offsets of PES packets, and their times.
    stamps: VecDeque<(usize, Option<i64>)>,
    /// `data` begins where a frame has ended.
    is_synchronized: bool,
    pub(crate) track: Track,
}

/// Makes the frames of a track.
#[derive(Debug)]
pub(crate) struct Track {
    pub(crate) format: Format,
    pub(crate) id: u8,
    pub(crate) dropped: u64,
    config: Vec<u8>,
    latm: Option<Latm>,
    /// The ticks from which `samples` are counted. Adding up rounded durations would drift.
    since: Option<i64>,
    samples: i64,
    rate: u32,
}

impl Splitter {
    pub(crate) const fn new(format: Format, id: u8) -> Self {
        Self {
            data: Vec::new(),
            stamps: VecDeque::new(),
            is_synchronized: false,
            track: Track {
                format,
                id,
                dropped: 0,
                config: Vec::new(),
                latm: None,
                since: None,
                samples: 0,
                rate: 1,
            },
        }
    }

    pub(crate) const fn held(&self) -> usize {
        self.data.capacity()
    }

    /// A PES packet begins. Its time is that of the first frame that begins in it.
    pub(crate) fn begin(&mut self, ticks: Option<i64>, out: &mut Vec<Frame>) {
        self.split(out);
        // One entry is enough for all packets that begin within the incomplete frame.
        let earlier = self
            .stamps
            .pop_back_if(|(offset, _)| *offset > 0 || self.data.is_empty());
        let ticks = ticks.or_else(|| earlier?.1);
        self.stamps.push_back((self.data.len(), ticks));
    }

    pub(crate) fn push(&mut self, data: &[u8], out: &mut Vec<Frame>) {
        for part in data.chunks(PACKET_BYTES_MAX) {
            self.data.extend_from_slice(part);
            if self.data.len() > 2 * PACKET_BYTES_MAX {
                self.split(out);
            }
        }
    }

    /// Bytes are missing here, or the stream ends. Returns whether a part of a frame was left.
    pub(crate) fn interrupt(&mut self, out: &mut Vec<Frame>) -> bool {
        self.split(out);
        let is_within_frame = !self.data.is_empty();
        self.data.clear();
        self.stamps.clear();
        (self.is_synchronized, self.track.since) = (false, None);
        is_within_frame
    }

    /// Gives out the complete frames.
    pub(crate) fn split(&mut self, out: &mut Vec<Frame>) {
        let (format, mut at) = (self.track.format, 0);
        loop {
            let rest = &self.data[at..];
            let begins_packet = self.stamps.iter().any(|(offset, _)| *offset == at);
            // Audio data can look like a header, so a header at an unexpected place needs a second one.
            let len = format.len(rest).filter(|len| {
                let is_followed = |next: &[u8]| next.is_empty() || format.len(next).is_some();
                self.is_synchronized || begins_packet || rest.get(*len..).is_some_and(is_followed)
            });
            let Some(mut len) = len else {
                if rest.len() < HEADER_BYTES_MAX {
                    break;
                }
                self.track.dropped += u64::from(std::mem::take(&mut self.is_synchronized));
                at += 1;
                continue;
            };
            // Substreams of E-AC-3 with further channels belong to the frame before them.
            while format == Format::Eac3
                && len < PACKET_BYTES_MAX
                && let Some(next) = rest.get(len..).and_then(elementary::dolby)
                && next.samples == 0
            {
                len += next.len;
            }
            self.is_synchronized = true;
            let Some(frame) = rest.get(..len) else { break };
            while let Some((_, ticks)) = self.stamps.pop_front_if(|(offset, _)| *offset <= at) {
                if ticks.is_some() {
                    (self.track.since, self.track.samples) = (ticks, 0);
                }
            }
            if self.track.add(frame, out).is_none() {
                // Frames before the first time and configuration are no loss: the source was joined there.
                self.track.dropped += u64::from(self.track.rate > 1);
            }
            at += len;
        }
        self.data.drain(..at);
        for (offset, _) in &mut self.stamps {
            *offset = offset.saturating_sub(at);
        }
        // Garbage must not make the list grow.
        while self.stamps.get(1).is_some_and(|(offset, _)| *offset == 0) {
            self.stamps.pop_front();
        }
    }
}

impl Track {
    fn add(&mut self, frame: &[u8], out: &mut Vec<Frame>) -> Option<()> {
        match self.format {
            Format::Adts => {
                let header = Adts::read(frame)?;
                let time = self.advance(1024 * header.frames, header.rate()?)?;
                let (raw, with_layout) = header.unpack(frame);
                // Only some frames have the layout.
                if with_layout.is_some() || !self.config.starts_with(&header.config) {
                    self.configure(with_layout.as_deref().unwrap_or(&header.config), time, out);
                }
                self.emit(raw, time, out);
            }
            Format::Latm => {
                let frames = Latm::frames(&mut self.latm, frame)?;
                let config = self.latm.as_ref()?.config.clone();
                for raw in frames {
                    let time = self.advance(config.samples, config.rate)?;
                    self.configure(&config.bytes, time, out);
                    self.emit(&raw, time, out);
                }
            }
            Format::Mpeg | Format::Ac3 | Format::Eac3 => {
                let header = elementary::mpeg_audio(frame).or_else(|| elementary::dolby(frame));
                let header = header.filter(|it| it.samples > 0)?;
                let time = self.advance(header.samples, header.rate)?;
                self.emit(frame, time, out);
            }
            Format::Opus(channels) => {
                let packet = frame.get(opus_packet(frame)?)?;
                let time = self.advance(elementary::opus_samples(packet), 48_000)?;
                if self.config.is_empty() {
                    self.configure(&super::opus_head(channels)?, time, out);
                }
                self.emit(packet, time, out);
            }
        }
        Some(())
    }

    /// The time of the next frame, which has so many samples.
    fn advance(&mut self, samples: u32, rate: u32) -> Option<MediaTime> {
        let ticks = self.since? + self.samples * RATE / i64::from(self.rate);
        if self.rate != rate {
            (self.since, self.samples, self.rate) = (Some(ticks), 0, rate);
        }
        self.samples += i64::from(samples);
        let seconds = self.samples / i64::from(rate);
        self.since = self.since.map(|since| since + seconds * RATE);
        self.samples %= i64::from(rate);
        Some(clock::provisional(ticks))
    }

    fn configure(&mut self, config: &[u8], time: MediaTime, out: &mut Vec<Frame>) {
        if self.config != config {
            config.clone_into(&mut self.config);
            out.push(super::config(self.format.codec(), self.id, time, config));
        }
    }

    fn emit(&self, data: &[u8], time: MediaTime, out: &mut Vec<Frame>) {
        if !data.is_empty() {
            out.push(super::frame(self.format.codec(), self.id, time, data));
        }
    }
}
