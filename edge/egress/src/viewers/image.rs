//! Frames encoded as RTMP chunks, once for all viewers that can share them.

use std::cell::Cell;
use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use flv::Tracks;
use media::{Backlog, Marks, Read, View};
use model::{Frame, Kind, MediaTime, Position};
use rtmp::{MessageKind, StreamId};

use edge_transport::{PageFile, Pages};

/// The time at which a player gets a frame. `onMetaData` always comes at 0: at any other time, players
/// built on FFmpeg take it for subtitles.
pub(super) fn shown_at(frame: &Frame, time: MediaTime) -> MediaTime {
    if frame.kind == Kind::Data && frame.slot == flv::METADATA_SLOT {
        MediaTime(0)
    } else {
        time
    }
}

/// The RTMP message for a kind of frame.
pub(super) const fn message_kind(kind: Kind) -> MessageKind {
    match kind {
        Kind::Audio => MessageKind::Audio,
        Kind::Video => MessageKind::Video,
        Kind::Data => MessageKind::DataAmf0,
    }
}

/// Viewers with the same shape get the same bytes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Shape {
    pub(super) stream: StreamId,
    pub(super) chunk_size: u32,
    pub(super) tracks: Tracks,
}

impl Shape {
    /// The payload of track 0 without chunks, as RTMFP sends it.
    pub(super) const UNWRAPPED: Self = Self {
        stream: USUAL,
        chunk_size: 0,
        tracks: Tracks::First,
    };
}

/// One message in chunks.
pub(super) fn image(frame: &Frame, time: MediaTime, shape: Shape) -> Bytes {
    let mut out = BytesMut::new();
    encode(frame, time, shape, &mut out);
    out.freeze()
}

/// Appends one message in chunks.
fn encode(frame: &Frame, time: MediaTime, shape: Shape, out: &mut BytesMut) {
    let Shape {
        stream,
        chunk_size,
        tracks,
    } = shape;
    let Some(frame) = tracks.select(frame) else {
        return;
    };
    let kind = message_kind(frame.kind);
    let time = time.wire();
    rtmp::chunk::image(kind, stream, time, &frame.payload, chunk_size, out);
}

/// The same message at another time, in two parts of which the second shares the memory of the first message.
pub(super) fn at_time(image: &Bytes, time: MediaTime) -> Option<(Bytes, Bytes)> {
    // RTMP 1.0 §5.3.1: one byte with a chunk stream from 2 to 63, then the time. Later ones are elsewhere, in each chunk.
    let new = time.wire().to_be_bytes();
    let (&[chunk_stream, a, b, c], _) = image.split_first_chunk::<4>()?;
    let is_plain = chunk_stream & 0x3f >= 2 && [a, b, c] != [0xff; 3];
    (is_plain && new[0] == 0 && new[1..] != [0xff; 3]).then(|| {
        let front = Bytes::copy_from_slice(&[chunk_stream, new[1], new[2], new[3]]);
        (front, image.slice(4..))
    })
}

/// What a view reads next, encoded once for all viewers with the same view.
///
/// Reading is a function of the view and the backlog. So until the backlog changes, viewers with equal
/// views get equal bytes and have equal views afterwards. In a flush that is nearly all of them, and each
/// costs one comparison instead of a read per frame.
pub(super) struct Burst {
    shape: Shape,
    before: View,
    after: View,
    bytes: Bytes,
    pub(super) messages: u64,
    /// Where traced frames end in it.
    ends: Vec<(Position, usize)>,
    in_file: InFile,
}

/// Whether the bytes of a burst are in a file.
enum InFile {
    /// No viewer has asked.
    Unasked,
    /// One has. It may be the only one: it has just joined, or lags.
    Asked,
    /// `None` if the system has refused.
    Done(Option<Pages>),
}

/// Shorter bursts are copied into a socket as fast as they are referred to.
const SENDFILE_BYTES_MIN: usize = 8 * 1024;

/// Writing a file costs as much as it saves with eight viewers.
const SENDFILE_VIEWERS_MIN: usize = 16;

/// Bytes to all viewers from which on a file also pays for being opened and closed.
const SENDFILE_TOTAL_MIN: usize = 1024 * 1024;

/// Bursts kept until the backlog changes. Usually one is enough; viewers that join together share others.
pub(super) const BURSTS: usize = 8;

/// Bytes of a burst without its last frame.
const BURST_BYTES: usize = 128 * 1024;

/// The size limit of the reused buffer. A burst that waits for a full socket keeps the whole buffer, however short the burst is.
const REUSED_BYTES_MAX: usize = 4 * 1024;

thread_local! {
    /// The rest of the buffer of this thread's last short burst.
    static LAST_BUFFER: Cell<BytesMut> = Cell::default();
}

/// Returns the `len` or fewer bytes that `fill` writes. The burst of a stream's only viewer is dropped as soon as it is sent. The next
/// burst then gets its memory, which is still in the processor's cache.
fn filled(len: usize, fill: impl FnOnce(&mut BytesMut)) -> Bytes {
    let is_short = len <= REUSED_BYTES_MAX;
    let mut buffer = match is_short {
        true => LAST_BUFFER.take(),
        false => BytesMut::new(),
    };
    if !buffer.try_reclaim(len) {
        buffer = BytesMut::with_capacity(len);
    }
    fill(&mut buffer);
    let bytes = buffer.split().freeze();
    if is_short {
        LAST_BUFFER.set(buffer);
    }
    bytes
}

impl Burst {
    /// Encodes frames from `view` on; `None` if something other than a frame is next.
    pub(super) fn build(
        view: &View,
        backlog: &Backlog,
        shape: Shape,
        traced: &Marks<()>,
    ) -> Option<Self> {
        // An unwrapped track is shorter than its message, so `len` may be too great.
        let (mut count, mut len, mut reader) = (0, 0, view.clone());
        while len < BURST_BYTES
            && let Read::Frame(item) = reader.read(backlog)
        {
            let time = shown_at(&item.frame, item.frame.time).wire();
            len += rtmp::chunk::image_len(time, item.frame.payload.len(), shape.chunk_size);
            count += 1;
        }
        if count == 0 {
            return None;
        }
        let (mut ends, messages) = (Vec::new(), count);
        let mut after = view.clone();
        let bytes = filled(len, |out| {
            while count > 0
                && let Read::Frame(item) = after.read(backlog)
            {
                count -= 1;
                let time = shown_at(&item.frame, item.frame.time);
                encode(&item.frame, time, shape, out);
                if !traced.is_empty() && traced.get(item.at).is_some() {
                    ends.push((item.at, out.len()));
                }
            }
        });
        (!bytes.is_empty()).then(|| Self {
            shape,
            before: view.clone(),
            after,
            bytes,
            messages,
            ends,
            in_file: InFile::Unasked,
        })
    }

    /// Whether a viewer can be given it.
    pub(super) fn fits(&self, shape: Shape, view: &View) -> bool {
        self.shape == shape && self.before == *view
    }

    /// The bytes, and the view after them.
    pub(super) fn read(&self) -> (Bytes, View) {
        (self.bytes.clone(), self.after.clone())
    }

    /// Returns where its bytes are in `file`. `None` if a copy for each viewer is cheaper.
    pub(super) fn pages(&mut self, file: &mut PageFile, viewers: usize) -> Option<Pages> {
        let len = self.bytes.len();
        if len < SENDFILE_BYTES_MIN
            || viewers < SENDFILE_VIEWERS_MIN
            || len * viewers < SENDFILE_TOTAL_MIN
        {
            return None;
        }
        match &self.in_file {
            InFile::Unasked => {
                self.in_file = InFile::Asked;
                None
            }
            InFile::Asked => {
                let pages = file.append(&self.bytes).ok();
                self.in_file = InFile::Done(pages.clone());
                pages
            }
            InFile::Done(pages) => pages.clone(),
        }
    }

    /// Whether these are its bytes.
    pub(super) fn is(&self, bytes: &Bytes) -> bool {
        self.bytes.as_ptr() == bytes.as_ptr()
    }

    /// Where a traced frame ends in it.
    pub(super) fn end_of(&self, at: Position) -> Option<usize> {
        let mut ends = self.ends.iter();
        ends.find(|(of, _)| *of == at).map(|(_, end)| *end)
    }
}

/// Single frames of the backlog, each encoded when the first viewer needs it.
///
/// Nearly every viewer has the same shape: our chunk size and message stream 1. A client can choose
/// other message streams, so only a few shapes are kept, and other viewers encode for themselves.
#[derive(Default)]
pub(super) struct Images {
    rows: Vec<Row>,
}

struct Row {
    shape: Shape,
    first: Position,
    images: VecDeque<Bytes>,
}

/// The first message stream that a client creates.
const USUAL: StreamId = StreamId(1);

/// Shapes kept per stream.
const SHAPES: usize = 6;

/// Those among them that are reserved for the usual message stream: all tracks, track 0, and [`Shape::UNWRAPPED`].
const RESERVED: usize = 3;

impl Images {
    pub(super) fn get(
        &mut self,
        shape: Shape,
        at: Position,
        build: impl FnOnce() -> Bytes,
    ) -> Bytes {
        let row = match self.rows.iter().position(|row| row.shape == shape) {
            Some(found) => &mut self.rows[found],
            None if self.rows.len() + RESERVED * usize::from(shape.stream != USUAL) < SHAPES => {
                self.rows.push(Row {
                    shape,
                    first: at,
                    images: VecDeque::new(),
                });
                let last = self.rows.len() - 1;
                &mut self.rows[last]
            }
            None => return build(),
        };
        if row.first.epoch != at.epoch {
            row.images.clear();
            row.first = at;
        }
        if row.images.is_empty() {
            row.first = at;
        }
        // A viewer may lag behind the first image.
        while at.seq < row.first.seq {
            row.images.push_front(Bytes::new());
            row.first.seq -= 1;
        }
        let Ok(index) = usize::try_from(at.seq - row.first.seq) else {
            return build();
        };
        // The size of the backlog bounds the row.
        if index >= row.images.len() {
            row.images.resize(index + 1, Bytes::new());
        }
        let image = &mut row.images[index];
        if image.is_empty() {
            *image = build();
        }
        image.clone()
    }

    /// Removes images of frames that the backlog no longer holds.
    pub(super) fn forget_before(&mut self, tail: Option<Position>) {
        let Some(tail) = tail else { return };
        for row in &mut self.rows {
            if row.first.epoch != tail.epoch {
                row.images.clear();
            }
            while row.first.seq < tail.seq && row.images.pop_front().is_some() {
                row.first.seq += 1;
            }
        }
        // An unused shape makes room for another.
        self.rows.retain(|row| !row.images.is_empty());
    }
}

#[cfg(test)]
mod tests {
    use model::{Class, FourCc};

    use super::*;

    #[test]
    fn a_message_at_another_time_is_the_one_that_would_be_encoded() {
        let frame = Frame {
            kind: Kind::Video,
            class: Class::Key,
            slot: model::Slot(0),
            codec: FourCc::NONE,
            time: MediaTime(0),
            payload: Bytes::from(vec![7; 300]),
        };
        let shape = Shape {
            stream: StreamId(1),
            chunk_size: 128,
            tracks: Tracks::All,
        };
        let of = |time| image(&frame, MediaTime(time), shape);
        for (from, to) in [(0, 1), (70_000, 0xff_fffe), (0xff_fffe, 5)] {
            let (front, rest) = at_time(&of(from), MediaTime(to)).unwrap();
            assert_eq!([front, rest].concat(), of(to), "{from} {to}");
        }
        for (from, to) in [(0, 0xff_ffff), (0x01ff_ffff, 5)] {
            assert_eq!(at_time(&of(from), MediaTime(to)), None, "{from} {to}");
        }
    }
}
