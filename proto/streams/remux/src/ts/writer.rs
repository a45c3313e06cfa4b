//! From frames to a continuous transport stream.

use std::collections::BTreeMap;

use flv::aac::{self, Adts};
use model::{Class, FourCc, Frame, Kind, MediaTime};
use segment::elementary;
use segment::transport::{self, AUDIO, Pes, Stream, VIDEO};

use super::PACKET;
use crate::bits;
use crate::limits::AUDIO_TRACKS_MAX;
use crate::notice::{Notice, Notices};

/// Milliseconds after which the tables are repeated (ETSI TR 101 290).
const TABLES_MS: u64 = 400;

/// Milliseconds after which a clock reference is due. The standard allows 100.
const CLOCK_MS: u64 = 60;

/// A frame that is this many milliseconds before the clock reference sets the clock back. Decoders have 700 ms in hand.
const LATE_MS: u64 = 700;

/// The stream ID of audio that MPEG does not define.
const PRIVATE: u8 = 0xbd;

/// Writes video track 0 and the first eight audio tracks. Video begins with a key frame.
///
/// It carries H.264, HEVC, AAC, MP3, Opus, AC-3 and E-AC-3. Other tracks are left out, with a notice.
#[derive(Debug, Default)]
pub struct Writer {
    /// The last configuration of video.
    config: Option<Frame>,
    video: Option<transport::Video>,
    /// `video` has not seen a key frame since the last configuration.
    is_stale: bool,
    audio: BTreeMap<u8, Audio>,
    /// The entries of the PMT by their PIDs, so the clock is in video if there is any.
    streams: BTreeMap<u16, Stream>,
    /// The continuity counters by PID.
    counters: BTreeMap<u16, u8>,
    /// The packets of PAT and PMT; empty if `streams` has changed.
    tables: Vec<u8>,
    version: u8,
    tables_time: Option<u64>,
    clock: Option<u64>,
    /// How far the other tracks were ahead of the clock after the last frame of the track that has the clock.
    lead: Option<u64>,
    notices: Notices,
    has_left_out: bool,
}

/// What the configuration of an audio track says.
#[derive(Debug)]
enum Audio {
    Aac(aac::Config),
    /// With this many channels.
    Opus(u8),
}

impl Writer {
    /// Adds the packets of a frame to `out`. `time` replaces the time of the frame. Configurations and data add none.
    pub fn write(&mut self, frame: &Frame, time: MediaTime, out: &mut Vec<u8>) {
        self.has_left_out = false;
        if frame.slot.0 & flv::slot::SIDE != 0 || frame.class == Class::Cut {
            return;
        }
        let tracks = match frame.kind {
            Kind::Video => 1,
            Kind::Audio => AUDIO_TRACKS_MAX,
            Kind::Data => 0,
        };
        for id in 0..tracks {
            match flv::plain_track(frame, id) {
                Some(plain) if plain.kind == Kind::Video => self.video(&plain, time.0, out),
                Some(plain) => self.audio(&plain, id, time.0, out),
                None => {}
            }
        }
    }

    /// Whether the last frame had a codec that MPEG-TS cannot carry.
    #[must_use]
    pub const fn has_left_out(&self) -> bool {
        self.has_left_out
    }

    /// The next notice.
    pub fn poll_notice(&mut self) -> Option<Notice> {
        self.notices.poll()
    }

    fn video(&mut self, frame: &Frame, time: u64, out: &mut Vec<u8>) {
        let stream_type = match &frame.codec.0 {
            b"avc1" => 0x1b,
            b"hvc1" => 0x24,
            _ => return self.leave_out(frame.codec, VIDEO.0),
        };
        let is_key = frame.class == Class::Key;
        if frame.class == Class::Config {
            (self.config, self.is_stale) = (Some(frame.clone()), true);
            return self.list(VIDEO.0, stream_type, &[]);
        }
        let Some(sample) = elementary::sample(frame) else {
            return;
        };
        let is_configured = self
            .config
            .as_ref()
            .is_some_and(|it| it.codec == frame.codec);
        if is_key && (self.is_stale || !is_configured) {
            // Without a configuration, only some key frames may have the parameter sets.
            let known = self.video.take().filter(|it| it.stream_type == stream_type);
            self.video = transport::Video::new(self.config.as_slice(), frame).or(known);
            self.is_stale = self.video.is_none();
            if self.is_stale {
                self.notices.add(Notice::NoParameterSets);
            }
        }
        let Some(video) = self
            .video
            .as_ref()
            .filter(|it| it.stream_type == stream_type)
        else {
            return;
        };
        let unit = video.access_unit(&sample.data, is_key);
        let mut pes = Pes::new(VIDEO, (time, sample.composition_ms), &unit);
        pes.is_key = is_key;
        self.list(VIDEO.0, stream_type, &[]);
        self.tables_time.take_if(|_| is_key);
        self.send(VIDEO.0, pes, time, out);
    }

    fn audio(&mut self, frame: &Frame, id: u8, time: u64, out: &mut Vec<u8>) {
        let pid = AUDIO.0 + u16::from(id);
        let content = flv::content(Kind::Audio, &frame.payload);
        let Some(data) = content.map(|it| it.data).filter(|it| !it.is_empty()) else {
            return;
        };
        // The legacy format for Opus sends its header as an audio frame.
        let is_config = frame.class == Class::Config || data.starts_with(b"OpusHead");
        if is_config {
            self.audio.remove(&id);
            let config = match &frame.codec.0 {
                b"mp4a" => aac::Config::read(&mut bits::Reader::new(&data)).map(Audio::Aac),
                b"Opus" => Some(Audio::Opus(opus_channels(&data).unwrap_or_default())),
                _ => None,
            };
            self.audio.extend(config.map(|it| (id, it)));
        }
        let raw = if is_config { &[][..] } else { &data };
        let opus = |channels| [b"\x05\x04Opus\x7f\x02\x80", &[channels][..]].concat();
        let (stream_type, descriptors, payload) = match (&frame.codec.0, self.audio.get(&id)) {
            (b"mp4a", _) if Adts::read(&data).is_some() => (0x0f, vec![], Some(raw.to_vec())),
            (b"mp4a", Some(Audio::Aac(config))) => (0x0f, vec![], config.adts(raw)),
            // The configuration may still come.
            (b"mp4a", _) if !is_config => return,
            (b".mp3", _) => (0x03, vec![], Some(raw.to_vec())),
            (b"ac-3", _) => (0x81, b"\x05\x04AC-3".to_vec(), Some(raw.to_vec())),
            (b"ec-3", _) => (0x87, b"\x05\x04EAC3".to_vec(), Some(raw.to_vec())),
            (b"Opus", Some(Audio::Opus(0))) => (0, vec![], None),
            (b"Opus", Some(Audio::Opus(channels))) => (0x06, opus(*channels), opus_unit(raw)),
            (b"Opus", _) => (0x06, opus(2), opus_unit(raw)),
            _ => (0, vec![], None),
        };
        let Some(payload) = payload else {
            return self.leave_out(frame.codec, pid);
        };
        self.list(pid, stream_type, &descriptors);
        if !is_config {
            let is_mpeg = matches!(stream_type, 0x03 | 0x0f);
            let stream = (pid, if is_mpeg { AUDIO.1 + id } else { PRIVATE });
            self.send(pid, Pes::new(stream, (time, 0), &payload), time, out);
        }
    }

    fn leave_out(&mut self, codec: FourCc, pid: u16) {
        // Commands and truncated messages have no codec.
        if codec != FourCc::NONE {
            self.has_left_out = true;
            self.notices.add(Notice::NotCarried(codec));
            if self.streams.remove(&pid).is_some() {
                self.change_tables();
            }
        }
    }

    fn list(&mut self, pid: u16, stream_type: u8, descriptors: &[u8]) {
        let stream = Stream {
            stream_type,
            pid,
            descriptors: descriptors.to_vec(),
        };
        if self.streams.get(&pid) != Some(&stream) {
            self.streams.insert(pid, stream);
            self.change_tables();
        }
    }

    fn change_tables(&mut self) {
        self.version = self.version.wrapping_add((!self.tables.is_empty()).into());
        self.tables.clear();
        self.tables_time = None;
    }

    /// Writes a PES packet, after the tables and the clock reference if they are due.
    fn send(&mut self, pid: u16, pes: Pes, time: u64, out: &mut Vec<u8>) {
        if self.tables.is_empty() {
            let streams: Vec<Stream> = self.streams.values().cloned().collect();
            self.tables = transport::program(&streams, &[], self.version);
        }
        if self
            .tables_time
            .is_none_or(|last| last.abs_diff(time) >= TABLES_MS)
        {
            self.tables_time = Some(time);
            let counter = self.counters.entry(0).or_default();
            for packet in self.tables.chunks_mut(PACKET) {
                packet[3] = 0x10 | *counter;
            }
            *counter = (*counter + 1) % 16;
            out.extend_from_slice(&self.tables);
        }
        let clock_pid = self.streams.keys().next().copied().unwrap_or(pid);
        let is_own = pid == clock_pid;
        let is_back = is_own && self.clock.is_some_and(|clock| time + LATE_MS < clock);
        // Audio advances the clock only while video pauses, not because it is sent ahead of video.
        let ahead = (self.clock).map_or(0, |clock| time.saturating_sub(clock + CLOCK_MS));
        self.lead = (!is_own).then(|| self.lead.unwrap_or(ahead));
        let time = time.saturating_sub(self.lead.unwrap_or_default());
        let wait = if is_own { 1 } else { CLOCK_MS };
        let is_due = is_back || self.clock.is_none_or(|clock| time >= clock + wait);
        let is_apart = is_due && (is_back || !is_own);
        if is_due {
            self.clock = Some(time);
        }
        if is_apart {
            let counter = *self.counters.entry(clock_pid).or_default();
            out.extend(transport::clock_packet(clock_pid, counter, time, is_back));
        }
        let counter = self.counters.entry(pid).or_default();
        pes.write(out, counter, is_due && !is_apart, false);
    }
}

/// The channels of an identification header. `None` unless they are coded as MPEG-TS implies for their number.
fn opus_channels(head: &[u8]) -> Option<u8> {
    const FAMILY: usize = 18;
    let channels = *head.get(9)?;
    let usual = crate::audio::opus_head(channels)?;
    (channels <= 2 || head.get(FAMILY..) == usual.get(FAMILY..)).then_some(channels)
}

/// A packet of Opus with its control header. `None` if a PES packet has no room for it.
fn opus_unit(packet: &[u8]) -> Option<Vec<u8>> {
    let full = u8::try_from(packet.len() / 255).ok()?;
    let last = u8::try_from(packet.len() % 255).ok()?;
    Some([&[0x7f, 0xe0], &vec![0xff; full.into()][..], &[last], packet].concat())
}
