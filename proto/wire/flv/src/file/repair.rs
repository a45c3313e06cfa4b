//! Reads damaged FLV files.
//!
//! Tags have no start marker, but their length is stored before and after them. If the two differ
//! and no tag follows, bytes were lost, overwritten or inserted. The reader then searches for the
//! next position where they match.
//!
//! ```
//! # use selvage_flv as flv;
//! use bytes::BytesMut;
//! use flv::file::{Damage, Gap, Piece, Repairer, Writer};
//!
//! let mut file = BytesMut::from(&Writer::header(true, false)[..]);
//! file.extend_from_slice(&Writer::tag(8, 40, b"\xaf\x01")?);
//! file.extend_from_slice(b"<html>502 Bad Gateway</html>");
//!
//! let mut reader = Repairer::new();
//! let Some(Piece::Tag(tag)) = reader.handle_bytes(&mut file, true)? else { panic!() };
//! assert_eq!((tag.type_id, tag.time), (8, 40));
//! let gap = Gap { at: 30, len: 28, why: Damage::NoTag };
//! assert_eq!(reader.handle_bytes(&mut file, true)?, Some(Piece::Gap(gap)));
//! assert_eq!(reader.handle_bytes(&mut file, true)?, None);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use bytes::{Buf, BytesMut};

use super::{BACK_POINTER_LEN, FILE_HEADER_LEN, header_rest};
use crate::error::Error;
use crate::limits::{IN_FRONT_MAX, TAG_MAX};
use crate::tag::{Header, Tag};

/// Reads a file incrementally, and skips damaged parts.
///
/// Takes linear time, and leaves at most one tag of [`TAG_MAX`] bytes in the input.
#[derive(Clone, Debug, Default)]
pub struct Repairer {
    /// The number of bytes read.
    at: u64,
    state: State,
    /// The message stream id of the last tag. It is 0 in nearly every file.
    stream: [u8; 3],
    /// The last tag's back-pointer was wrong, so back-pointers of this file are not reliable.
    pointers_lie: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    /// Expects the file's header.
    #[default]
    Header,
    /// Skips the rest of a long header, and the first back-pointer.
    Skip(usize),
    /// Expects a tag.
    Tag,
    /// Searches for the next tag. The gap started at this offset.
    Lost(u64, Damage),
}

/// A part of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// A tag.
    Tag(Tag),
    /// Skipped bytes.
    Gap(Gap),
}

/// Skipped bytes of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap {
    /// Their offset in the file.
    pub at: u64,
    /// Their number.
    pub len: u64,
    /// The reason.
    pub why: Damage,
}

/// A kind of damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Damage {
    /// Data before the FLV header.
    #[display("these bytes stand in front of the FLV file")]
    InFront,
    /// The data is not a complete tag.
    #[display("the file is damaged here")]
    NoTag,
    /// The file ends within a tag.
    #[display("the file ends in the middle of a tag")]
    CutShort,
    /// A tag is larger than [`TAG_MAX`], or its length is wrong.
    #[display("a tag claims {_0} bytes here, at most {TAG_MAX} are accepted")]
    TooLarge(usize),
}

/// Whether a tag starts at the current position.
enum Judgement {
    /// Unknown until there are more bytes.
    Wait,
    /// Yes. `pointer`: whether its back-pointer is correct.
    Whole { pointer: bool },
    /// No.
    Not(Damage),
}

impl Repairer {
    /// A reader at the beginning of a file.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the next part of `input`, or `None` if it is incomplete or the file has ended.
    /// `end`: whether `input` contains the end of the file.
    ///
    /// # Errors
    /// The data is not an FLV file, or is encrypted. Errors are final.
    pub fn handle_bytes(
        &mut self,
        input: &mut BytesMut,
        end: bool,
    ) -> Result<Option<Piece>, Error> {
        loop {
            match self.state {
                State::Header => match self.header(input, end)? {
                    Some(gap) => return Ok(Some(Piece::Gap(gap))),
                    None if matches!(self.state, State::Header) => return Ok(None),
                    None => {}
                },
                State::Skip(len) => {
                    let here = len.min(input.len());
                    self.take(input, here);
                    if here < len {
                        self.state = State::Skip(len - here);
                        return Ok(None);
                    }
                    self.state = State::Tag;
                }
                State::Tag => match judge(input, end) {
                    Judgement::Wait => return Ok(None),
                    Judgement::Whole { pointer } => return self.tag(input, pointer),
                    Judgement::Not(why) => {
                        self.state = State::Lost(self.at, why);
                        self.take(input, 1);
                    }
                },
                State::Lost(from, why) => {
                    if !self.search(input, end) {
                        return Ok(None);
                    }
                    self.state = State::Tag;
                    let len = self.at - from;
                    return Ok(Some(Piece::Gap(Gap { at: from, len, why })));
                }
            }
        }
    }

    /// Reads the file's header, or returns the data before it as a gap.
    fn header(&mut self, input: &mut BytesMut, end: bool) -> Result<Option<Gap>, Error> {
        const MAGIC: &[u8] = b"FLV\x01";
        if input.starts_with(b"FLV") || self.at > 0 {
            if let Some(bytes) = input.first_chunk::<FILE_HEADER_LEN>() {
                let rest = header_rest(bytes)?;
                self.take(input, FILE_HEADER_LEN);
                self.state = State::Skip(rest + BACK_POINTER_LEN);
                return Ok(None);
            }
            // Its version decides, also if the few bytes so far contain a second beginning.
            if !end {
                return Ok(None);
            }
        }
        let front = input.get(..IN_FRONT_MAX).unwrap_or(input);
        if let Some(len) = front.windows(MAGIC.len()).position(|here| here == MAGIC) {
            if len > 0 {
                self.take(input, len);
                return Ok(Some(Gap {
                    at: 0,
                    len: len as u64,
                    why: Damage::InFront,
                }));
            }
            if end {
                // The file is truncated within its header.
                self.state = State::Tag;
            }
            return Ok(None);
        }
        if input.len() >= IN_FRONT_MAX || (end && !input.is_empty()) {
            return Err(Error::NotFlv);
        }
        Ok(None)
    }

    fn tag(&mut self, input: &mut BytesMut, pointer: bool) -> Result<Option<Piece>, Error> {
        let Some(bytes) = input.first_chunk() else {
            return Ok(None);
        };
        let header = Header::fields(bytes);
        if header.is_filtered() {
            return Err(Error::FilteredTag);
        }
        self.stream = header.stream;
        self.pointers_lie = !pointer;
        self.take(input, Tag::HEADER_LEN);
        self.at += header.len as u64;
        let payload = input.split_to(header.len).freeze();
        self.state = State::Skip(BACK_POINTER_LEN);
        Ok(Some(Piece::Tag(Tag {
            type_id: header.type_id,
            time: header.time,
            payload,
        })))
    }

    /// Skips bytes until the start of a tag or the end of the file. Returns false if more bytes
    /// are needed.
    fn search(&mut self, input: &mut BytesMut, end: bool) -> bool {
        let mut place = 0;
        while let Some(rest) = input.get(place..)
            && let Some(header) = rest.first_chunk()
        {
            let header = Header::fields(header);
            if header.is_media() && header.stream == self.stream && header.len <= TAG_MAX {
                match judge(rest, end) {
                    Judgement::Wait => {
                        self.take(input, place);
                        return false;
                    }
                    Judgement::Whole { pointer } if pointer || self.pointers_lie => {
                        self.take(input, place);
                        return true;
                    }
                    Judgement::Whole { .. } | Judgement::Not(_) => {}
                }
            }
            place += 1;
        }
        self.take(input, if end { input.len() } else { place });
        end
    }

    fn take(&mut self, input: &mut BytesMut, len: usize) {
        input.advance(len);
        self.at += len as u64;
    }
}

/// Judges whether `input` starts with a complete tag.
fn judge(input: &[u8], end: bool) -> Judgement {
    let Some((header, rest)) = input.split_first_chunk() else {
        return match end && !input.is_empty() {
            true => Judgement::Not(Damage::CutShort),
            false => Judgement::Wait,
        };
    };
    let header = Header::fields(header);
    if header.len > TAG_MAX {
        return Judgement::Not(match header.is_media() {
            true => Damage::TooLarge(header.len),
            false => Damage::NoTag,
        });
    }
    let behind = rest.get(header.len..);
    let Some((pointer, next)) = behind.and_then(<[u8]>::split_first_chunk) else {
        return match (end, header.is_media(), behind) {
            (false, ..) => Judgement::Wait,
            // Only its back-pointer is missing.
            (true, true, Some(_)) => Judgement::Whole { pointer: false },
            (true, true, None) => Judgement::Not(Damage::CutShort),
            (true, false, _) => Judgement::Not(Damage::NoTag),
        };
    };
    if u32::from_be_bytes(*pointer) as usize == Tag::HEADER_LEN + header.len {
        return match header.is_filtered() && !header.is_encrypted_media() {
            true => Judgement::Not(Damage::NoTag),
            false => Judgement::Whole { pointer: true },
        };
    }
    // Many writers store wrong back-pointers. Then the next tag decides whether this was a tag.
    if !header.is_media() {
        return Judgement::Not(Damage::NoTag);
    }
    match next.first_chunk().map(Header::fields) {
        Some(next) if next.is_media() && next.stream == header.stream => {
            Judgement::Whole { pointer: false }
        }
        None if !end => Judgement::Wait,
        None if next.is_empty() => Judgement::Whole { pointer: false },
        Some(_) | None => Judgement::Not(Damage::NoTag),
    }
}
