//! HLS playlists of recordings and VOD files: RFC 8216. Every recording segment is one HLS segment.
//!
//! A recording's playlist only gains segments at its end, loses them at its beginning, and gets `EXT-X-ENDLIST` (§6.2.1). So its
//! type and its target duration are the same while it grows and afterwards.

use std::fmt::Write as _;
use std::ops::Range;

use crate::catalog::{Catalog, Head, is_discontinuous};
use crate::limits::{TAKEOVER_MS, TARGET_SECONDS, WRITTEN_MS};
use crate::names::name;
use crate::outline::Outline;
use crate::segment_name::Segment;
use crate::timeline::{Entry, Timeline};

impl Timeline {
    /// Gives the segments of a recording their media sequence numbers. `keeps_all`: no setting removes old segments. Without
    /// this call, the timeline is that of a VOD file.
    #[must_use]
    pub fn numbered(mut self, catalog: &Catalog, keeps_all: bool) -> Self {
        let (numbers, segments) = (&catalog.recording.numbers, self.with_media());
        let first = numbers.of_first(&segments);
        self.head = Some(Head {
            first,
            longest_ms: numbers.longest_ms(),
            is_event: keeps_all && !numbers.has_lost(first),
            is_last_unsure: segments.len() > 1 && self.is_last_whole(catalog) == Some(false),
        });
        self
    }

    /// Whether more segments may follow, although no origin reports that it records the stream.
    #[must_use]
    pub fn may_grow(&self, catalog: &Catalog, is_published: bool, now_ms: u64) -> bool {
        let last = self.entries().last().map(|last| last.segment);
        let Some(last) = last.filter(|last| !last.is_imported()) else {
            return false;
        };
        let end_ms = last.wall_ms + last.duration_ms;
        if is_published && self.is_unfinished(catalog) {
            now_ms < end_ms + TAKEOVER_MS
        } else if last.has_media() {
            now_ms < end_ms + WRITTEN_MS
        } else {
            // The duration includes all pauses between the messages. If they were sent at once, `end_ms` may be hours ahead.
            now_ms < last.wall_ms + WRITTEN_MS
        }
    }

    /// Whether the last segment is of the stream's newest publish, and the catalog says that its session is not complete.
    fn is_unfinished(&self, catalog: &Catalog) -> bool {
        self.is_last_whole(catalog).is_some()
    }

    /// Whether the last segment of an unfinished session ends at a segment boundary.
    fn is_last_whole(&self, catalog: &Catalog) -> Option<bool> {
        let last = self.entries().last()?.segment;
        let is_whole = catalog.recording.numbers.is_whole(&last);
        is_whole.filter(|_| last.epoch == catalog.last)
    }

    /// The segments of the playlist.
    fn with_media(&self) -> Vec<Entry> {
        let entries = self.entries().iter().copied();
        entries.filter(|it| it.segment.has_media()).collect()
    }

    /// The whole segments that have media between these positions, for a playlist of their own.
    #[must_use]
    pub fn part(&self, part: &Range<u64>) -> Self {
        let later = self.entries().iter().skip(self.find(part.start));
        let within = later.take_while(|it| it.position_ms < part.end);
        let mut this = Self::of_entries(within.copied().collect());
        this.head = Some(Head {
            is_event: true,
            is_last_unsure: self.head.is_some_and(|it| it.is_last_unsure)
                && this.entries().len() > 1,
            ..Head::default()
        });
        this
    }
}

impl Catalog {
    /// Numbers the segments that were stored while the log could not be written. `segments` has those of all stores that answer;
    /// `is_all` is as for [`Self::adopt`].
    pub fn renumber(&mut self, segments: impl Into<Outline>, is_all: bool) {
        let segments = segments.into().timeline(self).with_media();
        self.recording.numbers.catch_up(&segments, is_all);
    }
}

/// The playlist of a recording; `is_growing` says that more will follow. `suffix` is repeated in every address.
#[must_use]
pub fn playlist(timeline: &Timeline, is_growing: bool, suffix: &str) -> String {
    let entries = timeline.entries().iter();
    let mut entries: Vec<_> = entries.filter(|it| it.segment.has_media()).collect();
    let longest = entries
        .iter()
        .copied()
        .map(Entry::length_ms)
        .max()
        .unwrap_or_default();
    let head = timeline.head.or(is_growing.then(Head::default));
    let (target, kind) = match head {
        None => (longest.div_ceil(1_000).max(1), Some("VOD")),
        Some(head) => {
            // Earlier releases wrote longer segments.
            let longest = longest.max(head.longest_ms).saturating_add(500) / 1_000;
            (
                longest.max(TARGET_SECONDS),
                head.is_event.then_some("EVENT"),
            )
        }
    };
    let mut text = format!("#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-TARGETDURATION:{target}\n");
    if let Some(kind) = kind {
        let _ = writeln!(text, "#EXT-X-PLAYLIST-TYPE:{kind}");
    }
    if let Some(Head {
        first,
        is_last_unsure,
        ..
    }) = head
    {
        let _ = writeln!(text, "#EXT-X-MEDIA-SEQUENCE:{}", first.segments);
        let _ = writeln!(
            text,
            "#EXT-X-DISCONTINUITY-SEQUENCE:{}",
            first.discontinuities
        );
        if is_growing && is_last_unsure {
            entries.pop();
        }
    }
    text.push_str("#EXT-X-INDEPENDENT-SEGMENTS\n");
    let mut before: Option<&Segment> = None;
    for entry in entries {
        let segment = &entry.segment;
        if before.is_none_or(|before| is_discontinuous(before, segment)) {
            if before.is_some() {
                text.push_str("#EXT-X-DISCONTINUITY\n");
            }
            let _ = writeln!(text, "#EXT-X-MAP:URI=\"{}.mp4{suffix}\"", name(entry));
        }
        let length = entry.length_ms();
        let _ = writeln!(
            text,
            "#EXTINF:{}.{:03},\n{}.m4s{suffix}",
            length / 1_000,
            length % 1_000,
            name(entry)
        );
        before = Some(segment);
    }
    if !is_growing {
        text.push_str("#EXT-X-ENDLIST\n");
    }
    text
}

#[cfg(test)]
mod transitions;

#[cfg(test)]
mod tests {
    use model::{Epoch, MediaTime, RecordMode};

    use super::*;
    use crate::names::read_name;

    #[test]
    fn a_playlist_names_every_segment_and_where_decoders_begin_anew() {
        let segment = |epoch, first, discontinuity| Segment {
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
        let segments = [
            segment(1, 0, 0),
            segment(1, 100, 0),
            segment(1, 200, 1),
            segment(2, 0, 2),
        ];
        let timeline = Timeline::new(segments);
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
            assert_eq!((named.segment, named.from), (entry.segment, entry.from));
            assert_eq!(read_name(name.strip_suffix('r').unwrap()), Some(named));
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
