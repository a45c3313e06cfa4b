//! Finds out what a transport stream really has. Its tables may list programs and PIDs that never come, and wrong codecs.

use mpeg2ts_reader::packet::Packet;

use super::tables::{Content, Entry, Program, Tables};
use super::{payload, pes};
use crate::audio::splitter::Format;
use crate::clock::{self, RATE};
use crate::limits::{INTERLEAVE_BYTES_MAX, INTERLEAVE_FRAMES_MAX, INTERLEAVE_MS};
use crate::video::Codec;

/// Further programs of a PAT are not considered.
const PROGRAMS_MAX: usize = 64;

/// Keeps the packets that follow a PAT until every stream of the first program has shown its codec, or for [`INTERLEAVE_MS`] at
/// most. The interleaver would wait as long, so the first frame is not delayed.
#[derive(Debug)]
pub(super) struct Probe {
    candidates: Vec<Candidate>,
    pub(super) packets: Vec<u8>,
    /// The indices of the packets before which bytes are missing.
    pub(super) losses: Vec<usize>,
    /// PES packets so far. They limit the wait if a clock stands still.
    starts: usize,
    is_overdue: bool,
}

#[derive(Debug)]
struct Candidate {
    program: Program,
    tables: Tables,
    streams: Vec<Observed>,
}

#[derive(Debug)]
struct Observed {
    entry: Entry,
    /// The time of the first PES packet.
    first: Option<i64>,
    has_sent: bool,
    /// The PES packets so far, and what the last one began with.
    starts: usize,
    seen: Option<Content>,
    /// The payload agrees with the PMT, or two PES packets agree with each other.
    is_settled: bool,
}

/// What a probe has found.
#[derive(Debug, Default)]
pub(super) struct Findings {
    /// Entries whose payload has another codec than the PMT says, with that codec.
    pub(super) corrected: Vec<Entry>,
    /// The PIDs that have sent nothing, although they had the time.
    pub(super) silent: Vec<u16>,
}

impl Findings {
    /// A silent PID has begun its first PES packet with this payload. Corrects its entry if the payload has another codec.
    pub(super) fn note_first(&mut self, entry: &mut Entry, payload: &[u8]) {
        self.silent.retain(|it| *it != entry.pid);
        let seen = pes::beginning(payload).and_then(|it| detect(it.1));
        if seen.is_some() && seen != entry.content {
            entry.content = seen;
            self.corrected.push(*entry);
        }
    }
}

impl Probe {
    pub(super) fn new(programs: &[Program]) -> Self {
        let candidate = |program: &Program| Candidate {
            program: *program,
            tables: Tables::of(*program),
            streams: Vec::new(),
        };
        Self {
            candidates: programs.iter().take(PROGRAMS_MAX).map(candidate).collect(),
            packets: Vec::new(),
            losses: Vec::new(),
            starts: 0,
            is_overdue: false,
        }
    }

    /// Whether any program has had its PMT.
    pub(super) fn has_program(&self) -> bool {
        self.candidates.iter().any(|it| it.tables.has_program())
    }

    /// Keeps a packet. Returns whether the probe is over.
    pub(super) fn push(&mut self, packet: &Packet<'_>) -> bool {
        self.packets.extend_from_slice(packet.buffer());
        let (pid, is_start) = (
            u16::from(packet.pid()),
            packet.payload_unit_start_indicator(),
        );
        let payload = payload(packet).filter(|_| packet.adaptation_control().has_payload());
        let Some(payload) = payload.filter(|_| pid != 0) else {
            return self.is_over();
        };
        for candidate in &mut self.candidates {
            if candidate.tables.is_table(pid) {
                if let Some(entries) = candidate.tables.push_pmt(is_start, payload) {
                    // A PMT that changes is followed as at any later time.
                    self.is_overdue |= !candidate.streams.is_empty();
                    if candidate.streams.is_empty() {
                        candidate.streams = entries.into_iter().map(Observed::new).collect();
                    }
                }
            } else if let Some(stream) = candidate.streams.iter_mut().find(|it| it.entry.pid == pid)
            {
                stream.has_sent = true;
                self.starts += usize::from(is_start);
                self.is_overdue |=
                    is_start && stream.observe(payload) > INTERLEAVE_MS * RATE / 1_000;
            }
        }
        self.is_over()
    }

    fn is_over(&self) -> bool {
        self.is_overdue
            || self.starts > INTERLEAVE_FRAMES_MAX
            || self.packets.len() > INTERLEAVE_BYTES_MAX
            || self.candidates.first().is_some_and(Candidate::is_complete)
    }

    /// The first program that has delivered. If none has, the next PAT begins another probe, unless there is no choice.
    pub(super) fn findings(&self) -> Option<(Program, Findings)> {
        let is_only = self.candidates.len() == 1;
        let delivers = |it: &Observed| it.has_sent && it.content().is_some();
        let sends = |it: &Observed| it.has_sent;
        let first = |is_it: &dyn Fn(&Observed) -> bool| {
            let mut all = self.candidates.iter();
            all.find(|it| is_only || it.streams.iter().any(is_it))
        };
        let chosen = first(&delivers).or_else(|| first(&sends))?;
        let mut findings = Findings::default();
        for stream in &chosen.streams {
            let (entry, content) = (stream.entry, stream.content());
            if content != entry.content {
                findings.corrected.push(Entry { content, ..entry });
            }
            // Private data is not always awaited, and may still be media.
            let has_had_time = self.is_overdue || content.is_none();
            findings
                .silent
                .extend((has_had_time && !stream.has_sent).then_some(entry.pid));
        }
        Some((chosen.program, findings))
    }
}

impl Candidate {
    /// Data, such as SCTE-35, may be sent once an hour and is not awaited. Private data is, because it may be the only audio.
    fn is_complete(&self) -> bool {
        let is_audio = |it: &Observed| matches!(it.content(), Some(Content::Audio(_)));
        let has_audio = self.streams.iter().any(is_audio);
        let is_awaited = |it: &Observed| {
            it.has_sent || it.entry.content.is_some() || it.entry.stream_type == 0x06 && !has_audio
        };
        let mut streams = self.streams.iter();
        streams.clone().any(|it| it.has_sent) && streams.all(|it| it.is_settled || !is_awaited(it))
    }
}

impl Observed {
    const fn new(entry: Entry) -> Self {
        Self {
            entry,
            first: None,
            has_sent: false,
            starts: 0,
            seen: None,
            is_settled: false,
        }
    }

    fn content(&self) -> Option<Content> {
        self.seen.or(self.entry.content)
    }

    /// Takes the beginning of a PES packet. Returns its distance from the first one, in ticks.
    fn observe(&mut self, payload: &[u8]) -> i64 {
        let (time, data) = pes::beginning(payload).unwrap_or_default();
        if !self.is_settled {
            let seen = detect(data);
            // Opus has no header that tells its channels.
            let is_opus = matches!(self.entry.content, Some(Content::Audio(Format::Opus(_))));
            self.is_settled = seen == self.entry.content && seen.is_some()
                || seen.is_none() && is_opus
                || seen == self.seen && self.starts > 0;
            // A later PES packet may begin in the middle of a frame.
            self.seen = seen.or(self.seen);
        }
        self.starts += 1;
        time.map_or(0, |it| clock::step(*self.first.get_or_insert(it), it).abs())
    }
}

/// The codec of data that begins with an audio frame, or with a delimiter or the first parameter set of video.
fn detect(data: &[u8]) -> Option<Content> {
    let zeros = data.iter().take_while(|byte| **byte == 0).count();
    match data[zeros..] {
        [1, 0x40 | 0x46, 1, ..] if zeros >= 2 => Some(Content::Video(Codec::Hevc)),
        // A slice of MPEG-2 video may have these values, too, but never begins a picture.
        [1, 0x09 | 0x27 | 0x47 | 0x67, ..] if zeros >= 2 => Some(Content::Video(Codec::H264)),
        _ => Format::detect(data).map(Content::Audio),
    }
}
