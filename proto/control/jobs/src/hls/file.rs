//! HTTP URLs without a playlist. FLV, MPEG-TS and plain audio are read here. FFmpeg gets the bytes of other containers through a pipe.

use std::ops::Range;
use std::time::Instant;

use bytes::BytesMut;
use model::{Frame, Kind, Unwrapper};
use remux::{mp4, packed, ts};

use super::pacer::{Pacer, Queue};
use super::{Fault, demuxer, playlist};
use crate::pull::Treatment;

/// Bytes that [`Content::of`] needs, unless the body is shorter.
pub const HEAD_BYTES: usize = 6 * ts::PACKET;

/// A longer pause in all tracks is a jump of the clock, and is not waited for. It is below the timeout of pulls.
const PAUSE_MS: i64 = 8_000;

/// A body without a length is usually live. It may be a little faster than real time, so that no delay builds up.
const LIVE_PERCENT: u32 = 102;

/// The containers that FFmpeg may find. None of them names other files or URLs.
const FORMATS: &str = "mov,matroska,ogg,mp3,aac,ac3,eac3,flac,wav,avi,asf,mpeg,mpegts,flv";

/// What a body is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// For [`Source`](super::Source).
    Playlist,
    /// For [`Reader`].
    Flv,
    /// For [`Reader`].
    Ts,
    /// Frames of AAC, MP3 or AC-3, as a radio station sends them. For [`Reader`].
    Audio,
    /// For FFmpeg.
    Other,
    /// Nothing, a web page or JSON.
    Text,
}

impl Content {
    /// Looks at the beginning of a body.
    #[must_use]
    pub fn of(head: &[u8]) -> Self {
        match playlist::trimmed(head) {
            [b'#', b'E', b'X', b'T', ..] => Self::Playlist,
            [b'F', b'L', b'V', ..] => Self::Flv,
            _ if !mp4::is_mp4(head) && demuxer::has_packets(head) => Self::Ts,
            _ if packed::is_packed(head) => Self::Audio,
            [] | [b'<' | b'{', ..] => Self::Text,
            _ => Self::Other,
        }
    }
}

enum Container {
    Flv {
        reader: flv::file::Reader,
        buffer: BytesMut,
        times: Unwrapper,
    },
    Ts(Box<ts::Reader>),
    Audio {
        reader: Box<packed::Reader>,
        has_begun: bool,
    },
}

/// Reads FLV, MPEG-TS or plain audio, no faster than real time.
pub struct Reader {
    container: Container,
    percent: u32,
    queue: Queue,
    pacer: Pacer,
}

/// What the driver of a [`Reader`] must do.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Passes a frame on.
    Frame(Frame),
    /// Waits until then.
    Wait(Instant),
    /// Reads more of the body.
    Read,
}

impl Reader {
    /// `has_length` says that the response has a length, as a file has.
    #[must_use]
    pub fn new(content: Content, has_length: bool) -> Self {
        Self {
            container: match content {
                Content::Flv => Container::Flv {
                    reader: flv::file::Reader::new(),
                    buffer: BytesMut::new(),
                    times: Unwrapper::default(),
                },
                Content::Audio => Container::Audio {
                    reader: Box::default(),
                    has_begun: false,
                },
                Content::Ts | Content::Playlist | Content::Other | Content::Text => {
                    Container::Ts(Box::default())
                }
            },
            percent: if has_length { 100 } else { LIVE_PERCENT },
            queue: Queue::default(),
            pacer: Pacer::default(),
        }
    }

    /// Takes the next bytes; `None` at the end of the body. The first ones are those that [`Content::of`] has seen.
    pub fn push(&mut self, data: Option<&[u8]>) {
        match (&mut self.container, data) {
            (Container::Flv { buffer, .. }, _) => {
                buffer.extend_from_slice(data.unwrap_or_default());
            }
            (Container::Ts(reader), Some(data)) => reader.push(data),
            (Container::Ts(reader), None) => reader.finish(),
            (Container::Audio { reader, has_begun }, _) => {
                let data = data.unwrap_or_default();
                let audio = if std::mem::replace(has_begun, true) {
                    data
                } else {
                    reader.begin(data)
                };
                reader.push(audio);
            }
        }
    }

    /// The next thing to do.
    ///
    /// # Errors
    /// FLV is damaged.
    pub fn poll(&mut self, now: Instant) -> Result<Step, Fault> {
        while self.queue.has_room()
            && let Some(frame) = self.container.next()?
        {
            self.queue.push(frame, PAUSE_MS);
        }
        let Some(position) = self.queue.position(&mut self.pacer) else {
            return Ok(Step::Read);
        };
        if let Some(due) = self.pacer.due(position, now) {
            return Ok(Step::Wait(due));
        }
        self.pacer.pass(position, self.percent, now);
        Ok(self.queue.pop().map_or(Step::Read, Step::Frame))
    }

    /// The number of damaged frames that were dropped.
    #[must_use]
    pub fn damaged(&self) -> u64 {
        match &self.container {
            Container::Flv { .. } | Container::Audio { .. } => 0,
            Container::Ts(reader) => reader.damaged(),
        }
    }

    /// The next notice.
    pub fn poll_notice(&mut self) -> Option<remux::Notice> {
        match &mut self.container {
            Container::Flv { .. } | Container::Audio { .. } => None,
            Container::Ts(reader) => reader.poll_notice(),
        }
    }

    /// Bytes of buffers and frames.
    #[must_use]
    pub fn held(&self) -> usize {
        self.queue.held()
            + match &self.container {
                Container::Flv { buffer, .. } => buffer.capacity(),
                Container::Ts(reader) => reader.held(),
                Container::Audio { .. } => 0,
            }
    }
}

impl Container {
    fn next(&mut self) -> Result<Option<Frame>, Fault> {
        let (reader, buffer, times) = match self {
            Self::Ts(reader) => return Ok(reader.poll_frame()),
            Self::Audio { reader, .. } => return Ok(reader.poll_frame()),
            Self::Flv {
                reader,
                buffer,
                times,
            } => (reader, buffer, times),
        };
        let damaged =
            |error: flv::Error| Fault::new("broken", format!("its FLV is damaged: {error}"));
        while let Some(tag) = reader.handle_bytes(buffer).map_err(damaged)? {
            let Some(kind) = tag.kind().filter(|_| !tag.payload.is_empty()) else {
                continue;
            };
            // Data may have the time 0 whenever it is sent.
            let mut after = *times;
            let time = after.unwrap(tag.time);
            if kind != Kind::Data {
                *times = after;
            }
            // A slice would keep the whole buffer for as long as the frame is cached.
            let payload = bytes::Bytes::copy_from_slice(&tag.payload);
            if let Ok(Some(frame)) = flv::frame(kind, time, payload) {
                return Ok(Some(frame));
            }
        }
        Ok(None)
    }
}

/// The arguments with which FFmpeg reads a container from its standard input in real time, and writes FLV to a pipe.
#[must_use]
pub fn arguments(audio: Treatment, pipe: i32) -> Vec<String> {
    // FLV cannot carry all audio codecs of these containers.
    let audio = match audio {
        Treatment::Keep | Treatment::ForDestination | Treatment::MakeOpus => {
            "-map 0:a:0? -c:a copy"
        }
        Treatment::Drop => "",
        Treatment::Convert => {
            "-map 0:a:0? -c:a aac -ar 48000 -af aformat=channel_layouts=mono|stereo"
        }
    };
    let all = format!(
        "-hide_banner -nostdin -nostats -loglevel error -filter_threads 1 -re -protocol_whitelist pipe \
         -format_whitelist {FORMATS} -analyzeduration 1000000 -i pipe:0 -map 0:V:0? -c:v copy {audio} \
         -max_interleave_delta 1000000 -flush_packets 1 -flvflags no_duration_filesize -f flv pipe:{pipe}"
    );
    all.split_whitespace().map(str::to_owned).collect()
}

/// The bytes of the media box of an MP4 file whose index follows the media. A pipe needs the index first.
#[must_use]
pub fn media_before_index(head: &[u8]) -> Option<Range<u64>> {
    let mut at = 0;
    loop {
        let (name, len, _) = box_header(head.get(at..)?)?;
        match &name {
            b"mdat" => return Some(at as u64..(at as u64).checked_add(len)?),
            b"ftyp" | b"free" | b"wide" | b"skip" | b"uuid" => {
                at = at.checked_add(usize::try_from(len).ok()?)?;
            }
            _ => return None,
        }
    }
}

/// The index among the boxes after the media, with the offsets that it needs before the media.
#[must_use]
pub fn moved_index(mut tail: Vec<u8>) -> Option<Vec<u8>> {
    let mut at = 0;
    let len = loop {
        let (name, len, _) = box_header(tail.get(at..)?)?;
        match (usize::try_from(len).ok()?, &name) {
            (len, b"moov") => break len,
            (len, _) => at = at.checked_add(len)?,
        }
    };
    tail.drain(..at);
    tail.truncate(len);
    let path = [b"moov", b"trak", b"mdia", b"minf", b"stbl"];
    shift_chunks(&mut tail, &path, len as u64).map(|()| tail)
}

/// Adds `shift` to the chunk offsets in the boxes at the end of `path`.
fn shift_chunks(mut boxes: &mut [u8], path: &[&[u8; 4]], shift: u64) -> Option<()> {
    while let Some((name, len, header)) = box_header(boxes) {
        let content = &mut boxes.split_off_mut(..usize::try_from(len).ok()?)?[header..];
        match (path, &name) {
            ([outer, inner @ ..], name) if *outer == name => shift_chunks(content, inner, shift)?,
            ([], b"stco") => {
                for offset in content.get_mut(8..)?.as_chunks_mut().0 {
                    let moved = u64::from(u32::from_be_bytes(*offset)) + shift;
                    *offset = u32::try_from(moved).ok()?.to_be_bytes();
                }
            }
            ([], b"co64") => {
                for offset in content.get_mut(8..)?.as_chunks_mut().0 {
                    *offset = u64::from_be_bytes(*offset)
                        .checked_add(shift)?
                        .to_be_bytes();
                }
            }
            _ => {}
        }
    }
    Some(())
}

/// The name of a box, its length, and that of its header.
fn box_header(data: &[u8]) -> Option<([u8; 4], u64, usize)> {
    let (len, rest) = data.split_first_chunk()?;
    let (name, rest) = rest.split_first_chunk()?;
    let (len, header) = match u32::from_be_bytes(*len) {
        1 => (u64::from_be_bytes(*rest.first_chunk()?), 16),
        len => (len.into(), 8),
    };
    (len >= header as u64).then_some((*name, len, header))
}
