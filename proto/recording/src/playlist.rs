//! HLS playlists of recordings: RFC 8216. Every piece is one segment.

use std::fmt::Write as _;

use crate::names::name;
use crate::piece::Piece;
use crate::timeline::{Entry, Timeline};

/// The playlist of a recording; `is_growing` says that more will follow. `suffix` is repeated in every address.
#[must_use]
pub fn playlist(timeline: &Timeline, is_growing: bool, suffix: &str) -> String {
    let entries = timeline.entries();
    let longest = entries.iter().map(length).max();
    let target = longest.unwrap_or_default().div_ceil(1_000).max(1);
    let kind = if is_growing { "EVENT" } else { "VOD" };
    let mut text = format!(
        "#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:{target}\n#EXT-X-PLAYLIST-TYPE:{kind}\n\
         #EXT-X-INDEPENDENT-SEGMENTS\n"
    );
    let mut before: Option<&Piece> = None;
    for entry in entries {
        let piece = &entry.piece;
        let of = |piece: &Piece| (piece.epoch, piece.discontinuity);
        if before.is_none_or(|before| of(before) != of(piece)) {
            if before.is_some() {
                text.push_str("#EXT-X-DISCONTINUITY\n");
            }
            let _ = writeln!(text, "#EXT-X-MAP:URI=\"{}.mp4{suffix}\"", name(entry));
        }
        let length = length(entry);
        let _ = writeln!(
            text,
            "#EXTINF:{}.{:03},\n{}.m4s{suffix}",
            length / 1_000,
            length % 1_000,
            name(entry)
        );
        before = Some(piece);
    }
    if !is_growing {
        text.push_str("#EXT-X-ENDLIST\n");
    }
    text
}

/// Milliseconds of a piece that are not in the one before.
fn length(entry: &Entry) -> u64 {
    let end = entry.piece.time.0 + entry.piece.duration_ms;
    end.saturating_sub(entry.time.0)
}

#[cfg(test)]
mod tests {
    use model::{Epoch, MediaTime, RecordMode};

    use super::*;
    use crate::names::read_name;

    #[test]
    fn a_playlist_names_every_piece_and_where_decoders_begin_anew() {
        let piece = |epoch, first, discontinuity| Piece {
            wall_ms: 1_766_000_000_000 + epoch * 100_000 + first,
            epoch: Epoch(epoch),
            first,
            next: first + 100,
            time: MediaTime(first * 60),
            duration_ms: 6_000,
            discontinuity,
            bytes: 7,
            mode: RecordMode::Append,
        };
        let pieces = [
            piece(1, 0, 0),
            piece(1, 100, 0),
            piece(1, 200, 1),
            piece(2, 0, 2),
        ];
        let timeline = Timeline::new(pieces);
        let text = playlist(&timeline, false, "?key=k");
        assert!(text.starts_with("#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:6\n"));
        assert!(text.ends_with("#EXT-X-ENDLIST\n"));
        let count = |what| text.matches(what).count();
        assert_eq!((count("#EXTINF:6.000,"), count("?key=k")), (4, 7));
        assert_eq!((count("#EXT-X-MAP"), count("#EXT-X-DISCONTINUITY")), (3, 2));
        for (entry, line) in timeline
            .entries()
            .iter()
            .zip(text.lines().filter(|it| !it.starts_with('#')))
        {
            let name = line.strip_suffix(".m4s?key=k").unwrap();
            let named = read_name(name).unwrap();
            assert_eq!((named.piece, named.from), (entry.piece, entry.from));
        }
        assert!(!playlist(&timeline, true, "").contains("ENDLIST"));
        for wrong in [
            "",
            "a.1",
            "1766000100000-1-0-100-0-6000-0-7a",
            "1766000100000-1-0-100-0-6000-0-7a.100",
        ] {
            assert_eq!(read_name(wrong), None, "{wrong}");
        }
    }
}
