//! The PAT, and the PMT of one program.

use mpeg2ts_reader::descriptor::{Descriptor, DescriptorError};
use mpeg2ts_reader::mpegts_crc;
use mpeg2ts_reader::psi::pat::{PatSection, ProgramDescriptor};
use mpeg2ts_reader::psi::pmt::{PmtSection, StreamInfo};

use crate::audio::splitter::Format;
use crate::video;

/// Bytes of a section up to its length field, up to its content, and of its checksum.
const LENGTH_END: usize = 3;
const HEADER: usize = 8;
const CHECKSUM: usize = 4;

/// A stream that can be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Video(video::Codec),
    Audio(Format),
}

/// An entry of the PMT.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) pid: u16,
    pub(super) stream_type: u8,
    pub(super) content: Option<Content>,
}

/// The number of a program, and the PID of its PMT.
pub(super) type Program = (u16, u16);

/// Compares tables by their bytes. An encoder that restarts, and the next segment of HLS, may have another table with the same
/// version number.
#[derive(Debug, Default)]
pub(super) struct Tables {
    pat: Sections,
    pmt: Sections,
    pub(super) program: Option<Program>,
    /// A PAT has listed more than one program.
    pub(super) has_other_programs: bool,
    /// The PMT that is in force.
    current: Vec<u8>,
}

impl Tables {
    pub(super) fn of(program: Program) -> Self {
        Self {
            program: Some(program),
            ..Self::default()
        }
    }

    pub(super) const fn has_program(&self) -> bool {
        !self.current.is_empty()
    }

    pub(super) fn is_table(&self, pid: u16) -> bool {
        pid == 0 || self.program.is_some_and(|(_, pmt)| pmt == pid)
    }

    /// Reads the payload of a packet of the PAT. Returns the programs to choose from, if the present one is not among them.
    pub(super) fn push_pat(&mut self, is_start: bool, payload: &[u8]) -> Option<Vec<Program>> {
        let sections = self.pat.push(is_start, payload);
        let listed = sections.iter().filter_map(|it| programs(it));
        let listed = listed.rev().find(|it| !it.is_empty())?;
        self.has_other_programs |= listed.len() > 1;
        let is_kept = self.program.is_some_and(|it| listed.contains(&it));
        (!is_kept).then_some(listed)
    }

    /// Reads the payload of a packet of the PMT. Returns the entries if they have changed.
    pub(super) fn push_pmt(&mut self, is_start: bool, payload: &[u8]) -> Option<Vec<Entry>> {
        let number = self.program?.0.to_be_bytes();
        let mut sections = self.pmt.push(is_start, payload).into_iter();
        let section = sections.rfind(|it| it[0] == 2 && it[LENGTH_END..].starts_with(&number))?;
        if section == self.current {
            return None;
        }
        let pmt = PmtSection::from_bytes(content(&section)?).ok()?;
        let entries = pmt.streams().map(|it| entry(&it)).collect();
        self.current = section;
        Some(entries)
    }
}

/// The content of a section that is intact and in force.
fn content(section: &[u8]) -> Option<&[u8]> {
    let content = section.get(HEADER..section.len().checked_sub(CHECKSUM)?)?;
    (section[5] & 1 == 1 && mpegts_crc::sum32(section) == 0).then_some(content)
}

fn programs(section: &[u8]) -> Option<Vec<Program>> {
    let content = content(section).filter(|_| section[0] == 0 && section[6] == 0)?;
    let pat = PatSection::new(&content[..content.len() / 4 * 4]);
    let programs = pat.programs().filter_map(|program| match program {
        ProgramDescriptor::Program {
            program_number,
            pid,
        } => Some((program_number, pid.into())),
        ProgramDescriptor::Network { .. } => None,
    });
    Some(programs.collect())
}

/// A descriptor with its tag and length.
struct Raw<'a>(&'a [u8]);

impl<'a> Descriptor<'a> for Raw<'a> {
    fn from_bytes(bytes: &'a [u8]) -> Result<Self, DescriptorError> {
        Ok(Self(bytes))
    }
}

fn entry(info: &StreamInfo<'_>) -> Entry {
    let descriptors = || info.descriptors::<Raw<'_>>().flatten().map(|it| it.0);
    let opus = || {
        let channels = descriptors().find_map(|it| match *it {
            [0x7f, _, 0x80, code, ..] => Some(code),
            _ => None,
        });
        match channels.unwrap_or(2) {
            channels @ 1..=8 => Some(Content::Audio(Format::Opus(channels))),
            _ => None,
        }
    };
    let stream_type = info.stream_type().0;
    let content = match stream_type {
        0x1b => Some(Content::Video(video::Codec::H264)),
        0x24 => Some(Content::Video(video::Codec::Hevc)),
        0x03 | 0x04 => Some(Content::Audio(Format::Mpeg)),
        0x0f => Some(Content::Audio(Format::Adts)),
        0x11 => Some(Content::Audio(Format::Latm)),
        0x81 => Some(Content::Audio(Format::Ac3)),
        0x87 => Some(Content::Audio(Format::Eac3)),
        // Private data: a descriptor of DVB or a registration names the codec.
        0x06 => descriptors().find_map(|it| match it {
            [0x6a, ..] | [5, _, b'A', b'C', b'-', b'3', ..] => Some(Content::Audio(Format::Ac3)),
            [0x7a, ..] | [5, _, b'E', b'A', b'C', b'3', ..] => Some(Content::Audio(Format::Eac3)),
            [5, _, b'H', b'E', b'V', b'C', ..] => Some(Content::Video(video::Codec::Hevc)),
            [5, _, b'O', b'p', b'u', b's', ..] => opus(),
            _ => None,
        }),
        _ => None,
    };
    Entry {
        pid: info.elementary_pid().into(),
        stream_type,
        content,
    }
}

/// Collects the sections of a PID. A section has at most 4 KiB, and its checksum reveals a loss.
#[derive(Debug, Default)]
struct Sections(Vec<u8>);

impl Sections {
    fn push(&mut self, is_start: bool, payload: &[u8]) -> Vec<Vec<u8>> {
        let parts = payload.split_first();
        let parts = parts.and_then(|(pointer, rest)| rest.split_at_checked((*pointer).into()));
        let (end, beginning) = match is_start {
            true => parts.unwrap_or_default(),
            false => (payload, &[][..]),
        };
        let mut complete = Vec::new();
        if !self.0.is_empty() {
            self.add(end, &mut complete);
        }
        if is_start {
            self.0.clear();
            self.add(beginning, &mut complete);
        }
        complete
    }

    fn add(&mut self, data: &[u8], complete: &mut Vec<Vec<u8>>) {
        const STUFFING: u8 = 0xff;
        self.0.extend_from_slice(data);
        while let [table, high, low, ..] = *self.0 {
            let len = LENGTH_END + usize::from(u16::from_be_bytes([high & 0xf, low]));
            if table == STUFFING {
                self.0.clear();
            } else if len <= self.0.len() {
                complete.push(self.0.drain(..len).collect());
            } else {
                break;
            }
        }
    }
}
