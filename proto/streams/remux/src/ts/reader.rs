//! From the bytes of a transport stream to frames.

use model::Frame;
use mpeg2ts_reader::packet::Packet;

use super::interleaver::Interleaver;
use super::pes::Stream;
use super::probe::{Findings, Probe};
use super::tables::{Content, Entry, Tables};
use super::{PACKET, SYNC, payload};
use crate::clock::{Unwrapper, signed};
use crate::limits::{AUDIO_TRACKS_MAX, INTERLEAVE_MS};
use crate::notice::{Notice, Notices};

/// Packets in a row that show where packets begin. Payloads have the value of the sync byte, too.
const SYNC_PACKETS: usize = 3;

/// Bytes after which a stream without a PMT is reported. Muxers repeat it several times a second.
const UNLISTED_BYTES_MAX: usize = 64 << 10;

/// Reads the first program of a transport stream that delivers: its first video track, and its audio tracks in the order of the PMT.
/// Audio that begins later than the others gets the next free number. The payload decides the codec.
///
/// Frames are in the order of their times, and `onMetaData` precedes them. They do not depend on how the bytes are split.
/// After a loss, video continues with the next key frame.
#[derive(Debug, Default)]
pub struct Reader {
    /// The beginning of a packet, or of the packets that may end a search for the sync byte.
    rest: Vec<u8>,
    is_searching: bool,
    tables: Tables,
    probe: Option<Probe>,
    findings: Findings,
    streams: Vec<Stream>,
    /// Entries of the PMT that get a track when they first send.
    dormant: Vec<Entry>,
    /// Bytes before the first PMT.
    unlisted: usize,
    clock: Unwrapper,
    /// The time of the first audio frame since the last packet of video.
    audio_alone: Option<i64>,
    /// Frames on their way to the interleaver.
    made: Vec<Frame>,
    interleaver: Interleaver,
    notices: Notices,
    damaged: u64,
}

impl Reader {
    /// Reads the next bytes, which need not begin or end with a packet.
    pub fn push(&mut self, mut data: &[u8]) {
        let len = data.len();
        let mut rest = std::mem::take(&mut self.rest);
        while !rest.is_empty() && !data.is_empty() {
            let packets = if self.is_searching { SYNC_PACKETS } else { 1 };
            let (head, tail) = data.split_at((packets * PACKET - rest.len()).min(data.len()));
            rest.extend_from_slice(head);
            let used = self.read(&rest, false);
            rest.drain(..used);
            data = tail;
        }
        let used = self.read(data, false);
        rest.extend_from_slice(&data[used..]);
        self.rest = rest;
        if !self.tables.has_program() && !self.probe.as_ref().is_some_and(Probe::has_program) {
            self.unlisted = self.unlisted.saturating_add(len);
            if self.unlisted > UNLISTED_BYTES_MAX {
                self.notices.add(Notice::NoProgram);
            }
        }
        self.collect();
    }

    /// Bytes are missing here. A continuity counter would not notice each loss, since it has only 16 values.
    pub fn lose(&mut self) {
        self.read_rest();
        self.desynchronize();
        self.collect();
    }

    /// The next bytes are another segment of the same stream, which may begin its continuity counters anew.
    pub fn begin_segment(&mut self) {
        // A segment begins with a packet, even if the one before has ended with padding.
        self.read_rest();
        self.end_probe();
        self.is_searching = false;
        self.streams.iter_mut().for_each(Stream::forget_counter);
        self.collect();
    }

    /// The input ends: all frames are given out. Another stream may follow, such as the segment after a discontinuity.
    pub fn finish(&mut self) {
        let is_truncated = self.read_rest();
        self.end_probe();
        for stream in &mut self.streams {
            match is_truncated && !stream.seems_complete {
                true => stream.lose(&mut self.made),
                false => stream.finish(&mut self.made),
            }
            stream.forget_counter();
        }
        self.is_searching = false;
        self.collect();
        self.interleaver.flush();
    }

    /// The next frame, with the source's own time.
    pub fn poll_frame(&mut self) -> Option<Frame> {
        self.interleaver.poll()
    }

    /// The next notice.
    pub fn poll_notice(&mut self) -> Option<Notice> {
        self.notices.poll()
    }

    /// The number of frames that were discarded: damaged ones, and the video after them up to a key frame.
    #[must_use]
    pub const fn damaged(&self) -> u64 {
        self.damaged
    }

    /// Bytes of memory in buffers and in frames that have not been polled.
    #[must_use]
    pub fn held(&self) -> usize {
        let probed = self.probe.as_ref().map_or(0, |it| it.packets.capacity());
        self.streams.iter().map(Stream::held).sum::<usize>() + self.interleaver.held() + probed
    }

    /// Reads the packets that wait for more bytes. Returns whether a part of a packet was left.
    fn read_rest(&mut self) -> bool {
        let rest = std::mem::take(&mut self.rest);
        self.read(&rest, true) < rest.len()
    }

    /// Reads whole packets, and returns the number of bytes that are used.
    fn read(&mut self, data: &[u8], is_end: bool) -> usize {
        let mut at = 0;
        while let Some(&first) = data.get(at) {
            if first != SYNC {
                self.desynchronize();
                at += memchr::memchr(SYNC, &data[at..]).unwrap_or(data.len() - at);
                continue;
            }
            if self.is_searching {
                if !is_end && data.len() - at <= (SYNC_PACKETS - 1) * PACKET {
                    break;
                }
                let mut firsts = data[at..].iter().step_by(PACKET).take(SYNC_PACKETS);
                if firsts.any(|first| *first != SYNC) {
                    at += 1;
                    continue;
                }
                self.is_searching = false;
            }
            let Some(packet) = data.get(at..at + PACKET) else {
                break;
            };
            self.packet(&Packet::new(packet));
            at += PACKET;
        }
        at
    }

    fn desynchronize(&mut self) {
        if !std::mem::replace(&mut self.is_searching, true) {
            self.note_loss();
        }
    }

    fn note_loss(&mut self) {
        if let Some(probe) = &mut self.probe {
            return probe.losses.push(probe.packets.len() / PACKET);
        }
        for stream in &mut self.streams {
            stream.lose(&mut self.made);
        }
        self.interleave();
    }

    #[inline]
    fn packet(&mut self, packet: &Packet<'_>) {
        if let Some(probe) = &mut self.probe {
            if probe.push(packet) {
                self.end_probe();
            }
            return;
        }
        let (pid, bytes) = (u16::from(packet.pid()), packet.buffer());
        let (control, payload) = (packet.adaptation_control(), payload(packet));
        let is_discontinuous = control.has_adaptation_field() && bytes[4] > 0 && bytes[5] >= 0x80;
        let Some(stream) = self.streams.iter_mut().find(|it| it.pid == pid) else {
            if let Some(payload) = payload.filter(|_| control.has_payload()) {
                self.other_packet(packet, payload);
            }
            return;
        };
        if is_discontinuous {
            stream.forget_counter();
        }
        match payload {
            None => stream.lose(&mut self.made),
            Some(_) if !control.has_payload() => {}
            Some(_) if packet.transport_scrambling_control().is_scrambled() => {
                self.notices.add(Notice::Scrambled(pid));
                stream.lose(&mut self.made);
            }
            Some(payload) => {
                if matches!(stream.content, Content::Video(_)) {
                    self.audio_alone = None;
                    self.interleaver.note_video();
                }
                stream.push(packet, payload, &mut self.clock, &mut self.made);
                if let Some(notice) = stream.take_notice() {
                    self.notices.add(notice);
                    if stream.audio_track().is_none() {
                        self.interleaver.give_up_video();
                    }
                }
            }
        }
        if let Some(frame) = self.made.last() {
            if matches!(stream.content, Content::Audio(_)) {
                self.end_paused_video(signed(frame.time));
            }
            self.interleave();
        }
    }

    /// Reads a packet that belongs to no track yet.
    fn other_packet(&mut self, packet: &Packet<'_>, payload: &[u8]) {
        let (pid, is_start) = (
            u16::from(packet.pid()),
            packet.payload_unit_start_indicator(),
        );
        if pid == 0 {
            self.probe = (self.tables.push_pat(is_start, payload)).map(|it| Probe::new(&it));
        } else if self.tables.is_table(pid) {
            if let Some(entries) = self.tables.push_pmt(is_start, payload) {
                self.follow(entries);
            }
        } else if is_start && let Some(at) = self.dormant.iter().position(|it| it.pid == pid) {
            let mut entry = self.dormant.remove(at);
            self.findings.note_first(&mut entry, payload);
            self.add(entry);
            self.announce();
            self.packet(packet);
        }
    }

    /// Chooses a program, and reads the packets that have waited for that.
    fn end_probe(&mut self) {
        let Some(probe) = self.probe.take() else {
            return;
        };
        let Some((program, findings)) = probe.findings() else {
            return;
        };
        (self.tables.program, self.findings) = (Some(program), findings);
        // An older PAT must not begin another probe here. The next one does, if the program is gone.
        let mut packets = probe
            .packets
            .as_chunks::<PACKET>()
            .0
            .iter()
            .map(|packet| Packet::new(packet));
        for index in 0.. {
            if probe.losses.binary_search(&index).is_ok() {
                self.note_loss();
            }
            match packets.next() {
                Some(packet) if u16::from(packet.pid()) != 0 => self.packet(&packet),
                Some(_) => {}
                None => break,
            }
        }
    }

    /// A video frame ends where the next one begins. If audio goes on alone, the last frame is not kept for that.
    fn end_paused_video(&mut self, audio: i64) {
        if (audio - *self.audio_alone.get_or_insert(audio)) > INTERLEAVE_MS / 2 {
            let is_paused = |it: &&mut Stream| it.audio_track().is_none() && it.seems_complete;
            if let Some(video) = self.streams.iter_mut().find(is_paused) {
                let audio = std::mem::take(&mut self.made);
                video.pause(&mut self.made);
                self.made.extend(audio);
            }
        }
    }

    /// Applies a new PMT. A stream that keeps its PID and codec is not interrupted, and keeps its track.
    fn follow(&mut self, mut entries: Vec<Entry>) {
        for entry in &mut entries {
            let is_it = |it: &&Entry| (it.pid, it.stream_type) == (entry.pid, entry.stream_type);
            *entry = *self.findings.corrected.iter().find(is_it).unwrap_or(entry);
        }
        if self.tables.has_other_programs {
            self.notices.add(Notice::SkippedProgram);
        }
        let is_listed = |stream: &Stream| {
            (entries.iter()).any(|it| (it.pid, it.content) == (stream.pid, Some(stream.content)))
        };
        for stream in self.streams.iter_mut().filter(|it| !is_listed(it)) {
            stream.finish(&mut self.made);
        }
        self.collect();
        if !self.streams.iter().all(is_listed) {
            self.interleaver.flush();
            self.streams.retain(is_listed);
        }
        entries.retain(|entry| self.streams.iter().all(|it| it.pid != entry.pid));
        let may_be_media = |it: &Entry| it.content.is_some() || it.stream_type == 0x06;
        let is_silent = |it: &Entry| may_be_media(it) && self.findings.silent.contains(&it.pid);
        let (silent, others): (Vec<_>, Vec<_>) = entries.into_iter().partition(is_silent);
        for entry in others {
            self.add(entry);
        }
        self.dormant = silent;
        self.announce();
    }

    fn add(&mut self, entry: Entry) {
        if self.streams.iter().any(|it| it.pid == entry.pid) {
            return;
        }
        let is_free = |track| self.streams.iter().all(|it| it.audio_track() != track);
        let track = match entry.content.filter(|_| !self.tables.is_table(entry.pid)) {
            Some(Content::Video(_)) => is_free(None).then_some(0),
            Some(Content::Audio(_)) => (0..AUDIO_TRACKS_MAX).find(|id| is_free(Some(*id))),
            None => None,
        };
        match entry.content.zip(track) {
            Some((content, track)) => self.streams.push(Stream::new(entry.pid, content, track)),
            None => self.notices.add(Notice::SkippedPid {
                pid: entry.pid,
                stream_type: entry.stream_type,
            }),
        }
    }

    /// A dormant entry is announced if there is no other track of its kind, because outputs must know early what to wait for.
    fn announce(&mut self) {
        let mut tracks: Vec<_> =
            (self.streams.iter().map(|it| (it.audio_track(), it.codec()))).collect();
        for content in self.dormant.iter().filter_map(|it| it.content) {
            let (track, codec) = match content {
                Content::Video(codec) => (None, codec.fourcc()),
                Content::Audio(format) => (Some(0), format.codec().fourcc()),
            };
            if tracks.iter().all(|it| it.0.is_some() != track.is_some()) {
                tracks.push((track, codec));
            }
        }
        self.interleaver.expect(tracks.into_iter());
    }

    fn interleave(&mut self) {
        for frame in self.made.drain(..) {
            self.interleaver.push(frame);
        }
    }

    /// Takes frames, counts and notices from the streams.
    fn collect(&mut self) {
        self.interleave();
        for stream in &mut self.streams {
            self.damaged += stream.take_dropped();
            if let Some(notice) = stream.take_notice() {
                self.notices.add(notice);
            }
        }
    }
}
