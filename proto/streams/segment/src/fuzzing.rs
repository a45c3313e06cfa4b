//! What the fuzz target `segment` does with its input, here so that ordinary tests replay its corpus.

use bytes::Bytes;
use model::{Epoch, Kind, MediaTime, Position};

use crate::{Cut, Cutter, File, Latency, Packager};

/// The first message is published then: milliseconds since 1970.
const START: u64 = 1_766_000_000_000;

/// Publishes the messages in the input, and asks for every file that playlists name.
///
/// A message has a head of five bytes: its kind, with 128 if a new publish begins with it; the milliseconds since the one
/// before; the length of its payload. Returns the number of files.
///
/// # Panics
/// An invariant is violated.
pub fn run(mut input: &[u8]) -> usize {
    let (mut cutter, mut packager) = (Cutter::default(), Packager::default());
    let mut at = Position {
        epoch: Epoch(1),
        seq: 0,
    };
    let mut time = 0;
    cutter.begin(at.epoch, None);
    while let Some((&[head, high, low, length_high, length_low], rest)) =
        input.split_first_chunk::<5>()
    {
        let length = usize::from(u16::from_be_bytes([length_high, length_low]));
        let (payload, rest) = rest.split_at(length.min(rest.len()));
        input = rest;
        time += u64::from(u16::from_be_bytes([high, low]));
        if head >= 128 {
            at = Position {
                epoch: Epoch(at.epoch.0 + 1),
                seq: 0,
            };
            cutter.begin(at.epoch, None);
        }
        let kind = [Kind::Video, Kind::Audio, Kind::Data][usize::from(head % 3)];
        let payload = Bytes::copy_from_slice(payload);
        assert!(
            Cut::read(&payload)
                .is_none_or(|cut| Cut::read(&cut.frame(MediaTime(0)).payload) == Some(cut)),
            "a cut comes back otherwise"
        );
        let Ok(Some(frame)) = flv::frame(kind, MediaTime(time), payload) else {
            continue;
        };
        for frame in cutter.note(&frame, START + time).iter().chain([&frame]) {
            packager.push(at, frame);
            at.seq += 1;
        }
    }
    let listed = files(&packager);
    packager.end();
    listed.max(files(&packager))
}

/// Asks for every file that playlists name, and counts them.
fn files(packager: &Packager) -> usize {
    let _ = packager.multivariant("a=b");
    let mut files = 0;
    for latency in [Latency::Usual, Latency::Low] {
        let list = packager.playlist(latency, "").unwrap_or_default();
        let quoted = list
            .lines()
            .filter_map(|line| line.split_once("URI=\"")?.1.split_once('"'));
        let names = list.lines().filter(|line| !line.starts_with('#'));
        for name in names.chain(quoted.map(|(name, _)| name)) {
            assert!(
                !matches!(packager.file(name), File::Unknown),
                "{name} is listed and unknown: {list}"
            );
            files += 1;
        }
    }
    files
}
