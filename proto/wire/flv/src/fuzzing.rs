//! What the fuzz target `flv` does with its input, here so that ordinary tests replay its
//! corpus.

use bytes::{Bytes, BytesMut};
use model::{Class, Frame, Kind, MediaTime};

use crate::file::{Piece, Reader, Repairer, Tag, Writer};
use crate::{Error, Tracks};

/// Takes the input as a message of each kind and as a file, and checks what must hold for
/// any bytes.
///
/// # Panics
/// If something does not hold.
#[allow(clippy::panic, reason = "a broken property is what a fuzzer looks for")]
pub fn run(input: &[u8]) {
    let payload = Bytes::copy_from_slice(input);
    for kind in [Kind::Audio, Kind::Video, Kind::Data] {
        let Ok(Some(frame)) = crate::frame(kind, MediaTime(0), payload.clone()) else {
            continue;
        };
        let fits = match frame.class {
            Class::Config => true,
            Class::Clear | Class::Data => kind == Kind::Data,
            Class::Cut => false,
            Class::Key | Class::Delta => kind == Kind::Video,
            Class::Audio => kind == Kind::Audio,
        };
        assert!(fits, "{frame:?} is of the wrong class");
        assert!(payload.ends_with(&frame.payload), "{frame:?} was rewritten");
        assert!(
            kind == Kind::Data || frame.payload == payload,
            "{frame:?} was cut"
        );
        check_first_track(&frame);
        let mut list = crate::TrackList::default();
        assert_eq!(list.note(&frame), !list.tracks().is_empty(), "{frame:?}");
    }

    let (mut reader, mut file) = (Reader::new(), BytesMut::from(input));
    while let Ok(Some(tag)) = reader.handle_bytes(&mut file) {
        let Ok(bytes) = Writer::tag(tag.type_id, tag.time, &tag.payload) else {
            panic!("a tag that was read cannot be written: {tag:?}")
        };
        let mut copy = BytesMut::from(&Writer::header(true, true)[..]);
        copy.extend_from_slice(&bytes);
        let again: Result<Option<Tag>, _> = Reader::new().handle_bytes(&mut copy);
        assert_eq!(again, Ok(Some(tag)), "a tag reads back otherwise");
    }

    let pieces = repaired(input, input.len().max(1));
    assert_eq!(
        pieces,
        repaired(input, 7),
        "it matters how the bytes of a file come"
    );
    let mut end = 0;
    for piece in pieces.iter().flatten() {
        match piece {
            Piece::Tag(tag) => end += (Tag::HEADER_LEN + tag.payload.len()) as u64,
            Piece::Gap(gap) => {
                assert!(
                    gap.at >= end && gap.len > 0,
                    "{gap:?} overlaps what was read"
                );
                end = gap.at + gap.len;
            }
        }
    }
    assert!(end <= input.len() as u64, "more was read than there is");
}

fn check_first_track(frame: &Frame) {
    let selected = Tracks::First.select(frame);
    assert_eq!(selected.is_some(), Tracks::First.has(frame), "{frame:?}");
    if let Some(selected) = selected {
        assert!(!crate::is_multitrack(&selected), "{frame:?} stays wrapped");
        assert!(selected.payload.len() <= frame.payload.len(), "{frame:?}");
        assert!(crate::is_multitrack(frame) || *selected == *frame);
    }
}

fn repaired(file: &[u8], step: usize) -> Result<Vec<Piece>, Error> {
    let (mut reader, mut input) = (Repairer::new(), BytesMut::new());
    let mut pieces = Vec::new();
    let mut steps = file.chunks(step).peekable();
    loop {
        input.extend_from_slice(steps.next().unwrap_or_default());
        let end = steps.peek().is_none();
        while let Some(piece) = reader.handle_bytes(&mut input, end)? {
            pieces.push(piece);
        }
        if end {
            assert!(input.is_empty(), "bytes were left over");
            return Ok(pieces);
        }
    }
}
