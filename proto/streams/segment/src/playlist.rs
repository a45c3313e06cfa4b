//! Playlists: RFC 8216, and its second edition for parts.

use std::fmt::Write as _;
use std::time::Duration;

use crate::Packager;
use crate::cut::target;
use crate::limits::PART_MAX_MS;
use crate::segment::{Listed, Segment};

/// Which players a media playlist is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latency {
    /// Those that load whole segments.
    Usual,
    /// Those that load parts.
    Low,
}

/// Parts are listed if they are less than this many of the longest segments before the end (RFC 8216bis, 6.2.2).
const WITH_PARTS: u64 = 3;

impl Packager {
    /// A media playlist; `None` before there is a finished segment: players that know no parts take an empty playlist
    /// for the end.
    #[must_use]
    pub fn playlist(&self, latency: Latency, suffix: &str) -> Option<String> {
        self.newest()?;
        let (finished, open) = self.listed();
        let mut finished: Vec<&Segment> = finished.collect();
        let first = finished.first().copied()?;
        let mut longest = open.map_or(0, |open| open.cut.longest_ms);
        let mut open = open.filter(|_| latency == Latency::Low);
        let is_growing = open.is_some();
        if latency == Latency::Low && !is_growing {
            open = finished.pop_if(|last| last.listed != Listed::Whole);
        }
        for segment in finished.iter().copied().chain(open) {
            longest = longest
                .max(segment.duration_ms())
                .max(segment.cut.longest_ms);
        }
        let target = target(longest);
        let mut text = String::from("#EXTM3U\n");
        let version = if latency == Latency::Low { 9 } else { 6 };
        let _ = writeln!(
            text,
            "#EXT-X-VERSION:{version}\n#EXT-X-TARGETDURATION:{target}"
        );
        if latency == Latency::Low {
            let _ = writeln!(
                text,
                "#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK={}\n#EXT-X-PART-INF:PART-TARGET={}",
                seconds(3 * PART_MAX_MS),
                seconds(PART_MAX_MS),
            );
        }
        let _ = writeln!(
            text,
            "#EXT-X-MEDIA-SEQUENCE:{}\n#EXT-X-DISCONTINUITY-SEQUENCE:{}",
            first.cut.number, first.cut.discontinuity,
        );
        let mut before: Option<&Segment> = None;
        // Milliseconds from the beginning of a segment to the end.
        let all = finished.iter().copied().chain(open);
        let mut left: u64 = all.map(Segment::duration_ms).sum();
        for segment in finished.iter().copied() {
            begin(&mut text, segment, before, suffix);
            // hls.js loads no more parts once a playlist has ended, and would wait for the last one.
            if latency == Latency::Low && !self.has_ended && left <= WITH_PARTS * target * 1_000 {
                parts(&mut text, segment, suffix);
            }
            left = left.saturating_sub(segment.duration_ms());
            if segment.is_gap() {
                text.push_str("#EXT-X-GAP\n");
            }
            let duration = seconds(segment.duration_ms());
            let _ = writeln!(text, "#EXTINF:{duration},\n{}{suffix}", segment.name(None));
            before = Some(segment);
        }
        if let Some(open) = open {
            begin(&mut text, open, before, suffix);
            parts(&mut text, open, suffix);
            if is_growing {
                let hint = open.name(Some(open.parts.len()));
                let _ = writeln!(text, "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"{hint}{suffix}\"");
            }
        }
        if self.has_ended {
            text.push_str("#EXT-X-ENDLIST\n");
        }
        Some(text)
    }
}

/// What precedes the first line of a segment.
fn begin(text: &mut String, segment: &Segment, before: Option<&Segment>, suffix: &str) {
    if before.is_some_and(|before| before.cut.discontinuity != segment.cut.discontinuity) {
        text.push_str("#EXT-X-DISCONTINUITY\n");
    }
    let known = before.and_then(|before| Some(&before.tracks.as_ref()?.name));
    if let Some(tracks) = segment.tracks.as_ref().filter(|it| Some(&it.name) != known) {
        let _ = writeln!(text, "#EXT-X-MAP:URI=\"{}{suffix}\"", tracks.name);
    }
    let _ = writeln!(
        text,
        "#EXT-X-PROGRAM-DATE-TIME:{}",
        model::date::rfc3339(Duration::from_millis(segment.cut.wall_ms))
    );
}

fn parts(text: &mut String, segment: &Segment, suffix: &str) {
    for (index, part) in segment.parts.iter().enumerate() {
        let (name, duration) = (segment.name(Some(index)), seconds(part.duration_ms));
        let _ = write!(
            text,
            "#EXT-X-PART:DURATION={duration},URI=\"{name}{suffix}\""
        );
        text.push_str(if segment.is_gap() {
            ",GAP=YES\n"
        } else if part.is_independent {
            ",INDEPENDENT=YES\n"
        } else {
            "\n"
        });
    }
}

/// The end of each URL in a playlist: the client's [escaped](model::url::escape_query) query, without the directives of HLS.
#[must_use]
pub fn suffix(query: &str) -> String {
    let query = model::url::escape_query(query);
    let pairs = model::url::parameters(&query).filter(|pair| !pair.starts_with("_HLS_"));
    let mut suffix = String::with_capacity(query.len() + usize::from(!query.is_empty()));
    for pair in pairs {
        suffix.push(if suffix.is_empty() { '?' } else { '&' });
        suffix.push_str(pair);
    }
    suffix
}

pub(crate) fn seconds(ms: u64) -> String {
    format!("{}.{:03}", ms / 1_000, ms % 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queries_are_written_as_players_read_them() {
        assert_eq!(suffix(""), "");
        assert_eq!(suffix("_HLS_msn=7&_HLS_part=1"), "");
        assert_eq!(suffix("key=a%20b&_HLS_msn=7&x=\"\n"), "?key=a%20b&x=%22%0A");
        assert_eq!(suffix("key=1|ü{$a}"), "?key=1%7C%C3%BC%7B$a%7D");
    }
}
