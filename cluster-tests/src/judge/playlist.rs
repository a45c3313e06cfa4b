//! Checks playlists of live streams by the rules that Apple has published: RFC 8216, its second edition for low latency
//! (rfc8216bis), and the HLS Authoring Specification.
//!
//! A [`Watch`] sees the media playlists that one player gets, one after the other. Most rules are about what may change
//! between them. [`multivariant`] checks the playlist that names them.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::time::{Duration, Instant};

/// The media playlists of one stream, in the order in which a player gets them.
#[derive(Debug, Default)]
pub struct Watch {
    last: Option<Media>,
    /// Every segment that was listed, by its media sequence number.
    segments: BTreeMap<u64, Segment>,
    /// When the newest segment was seen first, and when the last playlist came.
    grown: Option<(Instant, Instant)>,
    broken: Vec<String>,
    /// The encoder may pause, or send key frames late.
    is_imperfect: bool,
}

/// A media playlist.
#[derive(Clone, Debug, Default)]
struct Media {
    /// Seconds of the longest segment.
    target: f64,
    part_target: Option<f64>,
    sequence: u64,
    segments: Vec<Segment>,
    /// Parts of the segment that is being made.
    open: Vec<Part>,
    hint: Option<String>,
    hold_back: Option<String>,
    has_ended: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Segment {
    uri: String,
    seconds: f64,
    /// How many discontinuities there were before its first picture, since the stream began.
    discontinuity: u64,
    map: String,
    /// Milliseconds of its day.
    date: Option<f64>,
    parts: Vec<Part>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Part {
    uri: String,
    seconds: f64,
    is_independent: bool,
}

/// By how much sums of rounded numbers may differ.
const ROUNDING: f64 = 0.005;

/// By how much the dates of two segments may differ from the duration between them: clocks drift.
const DRIFT: f64 = 0.02;

const DAY: f64 = 86_400.0;

impl Watch {
    /// For an encoder that may pause, or send key frames late. Then a segment need not begin with one.
    #[must_use]
    pub fn of_imperfect_encoder() -> Self {
        Self {
            is_imperfect: true,
            ..Self::default()
        }
    }

    /// Takes the next playlist, which came at `now`.
    pub fn see(&mut self, text: &str, now: Instant) {
        let media = match Media::parse(text) {
            Ok(media) => media,
            Err(why) => return self.broken.push(format!("{why}\n{text}")),
        };
        let mut found = media.faults();
        let segments = media
            .segments
            .iter()
            .map(|it| &it.parts)
            .chain([&media.open]);
        for Part {
            uri,
            is_independent,
            ..
        } in segments.filter_map(|parts| parts.first())
        {
            // Players begin there.
            must(&mut found, *is_independent || self.is_imperfect, || {
                format!("{uri} begins a segment and is not independent")
            });
        }
        self.compare(&media, &mut found);
        self.remember(&media, &mut found);
        self.time(&media, now, &mut found);
        self.broken
            .extend(found.into_iter().map(|why| format!("{why}\n{text}")));
        self.last = Some(media);
    }

    /// Takes the response to a request that was to wait for this part (rfc8216bis, 6.2.5.2).
    pub fn see_awaited(&mut self, text: &str, segment: u64, part: usize, now: Instant) {
        self.see(text, now);
        let Some(last) = &self.last else { return };
        let open = last.sequence + last.segments.len() as u64;
        let is_there = match segment.checked_sub(last.sequence) {
            _ if segment == open => last.open.len() > part,
            Some(index) => match last
                .segments
                .get(usize::try_from(index).unwrap_or(usize::MAX))
            {
                // Behind its last part begins the next segment.
                Some(it) => part < it.parts.len() || segment + 1 < open || !last.open.is_empty(),
                None => false,
            },
            None => true,
        };
        if !is_there {
            let why = format!("part {part} of segment {segment} was awaited and is missing");
            self.broken.push(format!("{why}\n{text}"));
        }
    }

    /// The publisher is away: there is nothing new for a while.
    pub fn rest(&mut self) {
        self.grown = None;
    }

    /// The rules that were broken, each with its playlist.
    #[must_use]
    pub fn broken(&self) -> &[String] {
        &self.broken
    }

    /// Rules about two playlists.
    fn compare(&self, media: &Media, found: &mut Vec<String>) {
        let Some(last) = &self.last else { return };
        must(found, media.target == last.target, || {
            let (before, now) = (last.target, media.target);
            format!("the target duration must not change: {before}, {now} (RFC 8216, 6.2.1)")
        });
        must(found, media.part_target == last.part_target, || {
            let (before, now) = (last.part_target, media.part_target);
            format!("the target duration of parts changes: {before:?}, {now:?}")
        });
        must(found, media.hold_back == last.hold_back, || {
            "PART-HOLD-BACK changes (rfc8216bis, 6.2.1)".to_owned()
        });
        must(found, media.has_ended || !last.has_ended, || {
            "the playlist goes on after #EXT-X-ENDLIST (RFC 8216, 6.2.1)".to_owned()
        });
        must(found, media.sequence >= last.sequence, || {
            let (before, now) = (last.sequence, media.sequence);
            format!("the media sequence number decreases: {before}, {now} (RFC 8216, 6.2.2)")
        });
        let end = |media: &Media| media.sequence + media.segments.len() as u64;
        must(found, end(media) >= end(last), || {
            "the newest segment has gone (RFC 8216, 6.2.1)".to_owned()
        });
        let seconds: f64 = media.segments.iter().map(|it| it.seconds).sum();
        let is_short = seconds + ROUNDING < 3.0 * media.target;
        must(found, !is_short || media.sequence == last.sequence, || {
            let least = 3.0 * media.target;
            format!(
                "a segment was removed too early: {seconds} s are left, not {least} (RFC 8216, 6.2.2)"
            )
        });
        if let Some(hint) = &last.hint {
            let parts = media.segments.iter().flat_map(|it| &it.parts);
            let mut parts = parts.chain(&media.open);
            // The part may have left the playlist since.
            let index = end(last)
                .checked_sub(media.sequence)
                .and_then(|it| usize::try_from(it).ok());
            let is_old =
                index.is_none_or(|it| media.segments.get(it).is_some_and(|it| it.parts.is_empty()));
            // A server may give up a hint if the segmentation changes: the last part of a publish has a longer name, and
            // a transport stream has a letter before its name.
            let stem = |uri: &str| {
                let name = uri.split('?').next().unwrap_or_default();
                let stem = name.trim_end_matches(".m4s").trim_end_matches(".ts");
                format!("{}-", stem.trim_start_matches(char::is_alphabetic))
            };
            let is_hinted = |part: &Part| stem(&part.uri).starts_with(&stem(hint));
            let is_kept = media.hint.as_deref().map(stem) == Some(stem(hint));
            must(
                found,
                is_kept || is_old || media.has_ended || parts.any(is_hinted),
                || format!("{hint} was announced and never came (rfc8216bis, 6.2.6)"),
            );
        }
    }

    /// A segment stays what it was.
    fn remember(&mut self, media: &Media, found: &mut Vec<String>) {
        for (segment, number) in media.segments.iter().zip(media.sequence..) {
            let known = self
                .segments
                .entry(number)
                .or_insert_with(|| segment.clone());
            // Its parts are no longer listed after a while.
            let is_same = Segment {
                parts: known.parts.clone(),
                ..segment.clone()
            } == *known;
            must(found, is_same, || {
                format!("segment {number} changes from {known:?} to {segment:?} (RFC 8216, 6.2.1)")
            });
        }
    }

    /// New segments must come in time.
    fn time(&mut self, media: &Media, now: Instant, found: &mut Vec<String>) {
        let end = |media: &Media| media.sequence + media.segments.len() as u64;
        let has_new = self.last.as_ref().is_none_or(|last| end(last) < end(media));
        let Some((grown, seen)) = self.grown.filter(|_| !has_new) else {
            self.grown = Some((now, now));
            return;
        };
        // It may have been there since shortly after the playlist before.
        let late = seen.saturating_duration_since(grown);
        must(
            found,
            late <= Duration::from_secs_f64(1.5 * media.target),
            || format!("there is no new segment after {late:?} (RFC 8216, 6.2.1)"),
        );
        self.grown = Some((grown, now));
    }
}

fn must(found: &mut Vec<String>, holds: bool, why: impl FnOnce() -> String) {
    if !holds {
        found.push(why());
    }
}

impl Media {
    fn parse(text: &str) -> Result<Self, String> {
        let mut lines = text.lines();
        if lines.next() != Some("#EXTM3U") {
            return Err("the first line is not #EXTM3U (RFC 8216, 4.3.1.1)".to_owned());
        }
        let mut media = Self::default();
        let (mut heads, mut version, mut control) = (Vec::new(), 1, None);
        let (mut next, mut map) = (Segment::default(), String::new());
        let mut discontinuity = 0;
        for line in lines {
            // It is about another variant, and may stand anywhere.
            if let Some(report) = line.strip_prefix("#EXT-X-RENDITION-REPORT:") {
                attribute(report, "URI")?;
                number::<u64>(&attribute(report, "LAST-MSN")?)?;
                continue;
            }
            if media.hint.is_some() || media.has_ended {
                return Err(format!("{line} follows the hint or the end"));
            }
            let Some(tag) = line.strip_prefix("#EXT") else {
                if line.is_empty() || line.starts_with('#') {
                    continue;
                }
                if next.seconds == 0.0 {
                    return Err(format!("{line} has no duration (RFC 8216, 4.3.2.1)"));
                }
                (next.uri, next.map, next.discontinuity) =
                    (line.into(), map.clone(), discontinuity);
                media.segments.push(std::mem::take(&mut next));
                continue;
            };
            let (name, value) = tag.split_once(':').unwrap_or((tag, ""));
            let head = [
                "-X-VERSION",
                "-X-TARGETDURATION",
                "-X-MEDIA-SEQUENCE",
                "-X-DISCONTINUITY-SEQUENCE",
                "-X-PART-INF",
                "-X-SERVER-CONTROL",
            ];
            if head.contains(&name) {
                if heads.contains(&name) || !media.segments.is_empty() {
                    return Err(format!("{line} stands twice, or behind a segment"));
                }
                heads.push(name);
            }
            match name {
                "-X-VERSION" => version = number(value)?,
                "-X-TARGETDURATION" => media.target = f64::from(number::<u32>(value)?),
                "-X-MEDIA-SEQUENCE" => media.sequence = number(value)?,
                "-X-DISCONTINUITY-SEQUENCE" => discontinuity = number(value)?,
                "-X-PART-INF" => {
                    media.part_target = Some(number(&attribute(value, "PART-TARGET")?)?);
                }
                "-X-SERVER-CONTROL" => control = Some(attributes(value)),
                "-X-DISCONTINUITY" => discontinuity += 1,
                "-X-MAP" => map = attribute(value, "URI")?,
                "-X-PROGRAM-DATE-TIME" => next.date = Some(time_of_day(value)?),
                "INF" => next.seconds = number(value.split_once(',').map_or(value, |it| it.0))?,
                "-X-PART" => next.parts.push(Part {
                    uri: attribute(value, "URI")?,
                    seconds: number(&attribute(value, "DURATION")?)?,
                    is_independent: value.contains("INDEPENDENT=YES"),
                }),
                "-X-PRELOAD-HINT" => media.hint = Some(attribute(value, "URI")?),
                "-X-ENDLIST" => media.has_ended = true,
                "-X-INDEPENDENT-SEGMENTS" | "-X-GAP" => {}
                other => return Err(format!("#EXT{other} does not belong here")),
            }
        }
        media.open = next.parts;
        for needed in ["-X-TARGETDURATION", "-X-MEDIA-SEQUENCE"] {
            if !heads.contains(&needed) {
                return Err(format!("there is no #EXT{needed} (RFC 8216, 4.3.3)"));
            }
        }
        if !map.is_empty() && version < 6 {
            return Err(format!("version {version} has no #EXT-X-MAP (RFC 8216, 7)"));
        }
        media.check_control(control.as_ref())?;
        media.hold_back = control.and_then(|mut it| it.remove("PART-HOLD-BACK"));
        Ok(media)
    }

    /// What players of parts must be told (rfc8216bis, 4.4.3.7 and 4.4.3.8).
    fn check_control(&self, control: Option<&HashMap<String, String>>) -> Result<(), String> {
        let has_parts =
            !self.open.is_empty() || self.segments.iter().any(|it| !it.parts.is_empty());
        let Some(target) = self.part_target else {
            let why = "there are parts without #EXT-X-PART-INF";
            return if has_parts { Err(why.into()) } else { Ok(()) };
        };
        let control = control.ok_or("there is no #EXT-X-SERVER-CONTROL")?;
        if control.get("CAN-BLOCK-RELOAD").is_none_or(|it| it != "YES") {
            return Err("players of parts must be able to wait for a playlist".to_owned());
        }
        let behind = control.get("PART-HOLD-BACK").ok_or("no PART-HOLD-BACK")?;
        if number::<f64>(behind)? + ROUNDING < 3.0 * target {
            return Err(format!("PART-HOLD-BACK is {behind}, less than three parts"));
        }
        Ok(())
    }

    /// Rules about a single playlist.
    fn faults(&self) -> Vec<String> {
        let mut found = Vec::new();
        let mut date: Option<(f64, u64)> = None;
        let mut publish = None;
        let parts: f64 = self.open.iter().map(|part| part.seconds).sum();
        let mut left = parts + self.segments.iter().map(|it| it.seconds).sum::<f64>();
        for segment in &self.segments {
            let Segment { uri, seconds, .. } = segment;
            must(&mut found, seconds.round() <= self.target, || {
                format!("{uri} is longer than the target duration (RFC 8216, 4.3.3.1)")
            });
            must(&mut found, !segment.map.is_empty(), || {
                format!("{uri} has no #EXT-X-MAP (RFC 8216, 3.3)")
            });
            // A name begins with the epoch of its publish.
            let epoch = uri
                .split_once('-')
                .map(|(it, _)| it.trim_start_matches(char::is_alphabetic));
            let is_next_publish = std::mem::replace(&mut publish, epoch) != epoch;
            if let (Some(is), Some((expected, discontinuity))) = (segment.date, date) {
                let apart = (is - expected).rem_euclid(DAY);
                // Dates catch up with the clock after a publisher was silent for long, or was away.
                let least = if is_next_publish { 0.0 } else { 10.0 };
                let is_near =
                    apart.min(DAY - apart) <= DRIFT || (least..DAY / 2.0).contains(&apart);
                must(
                    &mut found,
                    is_near || segment.discontinuity != discontinuity,
                    || format!("the date of {uri} is {apart} s off (RFC 8216, 4.3.2.6)"),
                );
            }
            date = segment
                .date
                .map(|date| (date + seconds, segment.discontinuity));
            self.judge_parts(&segment.parts, &mut found);
            if !segment.parts.is_empty() {
                let sum: f64 = segment.parts.iter().map(|part| part.seconds).sum();
                must(&mut found, (sum - seconds).abs() <= ROUNDING, || {
                    format!("{uri} lasts {seconds} s, and its parts {sum} s")
                });
                let is_near = left <= 3.0 * self.target + ROUNDING;
                must(&mut found, is_near, || {
                    format!("{uri} is old and still has parts (rfc8216bis, 6.2.2)")
                });
            }
            left -= seconds;
        }
        self.judge_parts(&self.open, &mut found);
        let mut files: Vec<&String> = self.segments.iter().map(|it| &it.uri).collect();
        files.sort();
        let count = files.len();
        files.dedup();
        must(&mut found, files.len() == count, || {
            "two segments have one name".to_owned()
        });
        found
    }

    /// Rules about the parts of one segment (rfc8216bis, 4.4.4.9).
    fn judge_parts(&self, parts: &[Part], found: &mut Vec<String>) {
        let target = self.part_target.unwrap_or_default();
        for (index, part) in parts.iter().enumerate() {
            let Part { uri, seconds, .. } = part;
            must(found, *seconds <= target + ROUNDING, || {
                format!("{uri} lasts {seconds} s, longer than {target} s")
            });
            let may_be_short = part.is_independent || index + 1 == parts.len();
            must(found, may_be_short || *seconds >= 0.85 * target, || {
                format!("{uri} lasts {seconds} s, less than 85 % of {target} s")
            });
        }
    }
}

/// Checks a playlist that names media playlists. Returns the rules that it breaks.
#[must_use]
pub fn multivariant(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    must(&mut found, text.starts_with("#EXTM3U\n"), || {
        "the first line is not #EXTM3U (RFC 8216, 4.3.1.1)".to_owned()
    });
    must(
        &mut found,
        text.lines().any(|it| it == "#EXT-X-INDEPENDENT-SEGMENTS"),
        || "segments are not said to be independent".to_owned(),
    );
    let mut lines = text.lines();
    let mut variants = 0;
    while let Some(line) = lines.next() {
        let Some(stream) = line.strip_prefix("#EXT-X-STREAM-INF:") else {
            continue;
        };
        variants += 1;
        must(
            &mut found,
            lines
                .next()
                .is_some_and(|uri| !uri.starts_with('#') && !uri.is_empty()),
            || "no address follows #EXT-X-STREAM-INF (RFC 8216, 4.3.4.2)".to_owned(),
        );
        let named = attributes(stream);
        let is_picture =
            |codec: &str| ["avc1", "hvc1", "av01", "vp09"].contains(&&codec[..codec.len().min(4)]);
        let has_video = named
            .get("CODECS")
            .is_some_and(|codecs| codecs.split(',').any(is_picture));
        let needed = ["BANDWIDTH", "AVERAGE-BANDWIDTH", "CODECS"].into_iter();
        let of_video = ["RESOLUTION", "FRAME-RATE"]
            .into_iter()
            .filter(|_| has_video);
        for name in needed.chain(of_video) {
            must(&mut found, named.contains_key(name), || {
                format!("a stream has no {name}")
            });
        }
        let bits = |name| named.get(name).and_then(|it| it.parse::<u64>().ok());
        must(
            &mut found,
            bits("AVERAGE-BANDWIDTH") <= bits("BANDWIDTH"),
            || "the average bandwidth is above the peak".to_owned(),
        );
    }
    must(&mut found, variants > 0, || "there is no stream".to_owned());
    found
}

fn number<T: std::str::FromStr<Err: Debug>>(text: &str) -> Result<T, String> {
    let number = text.parse();
    number.map_err(|_| format!("{text:?} is not the expected number (RFC 8216, 4.2)"))
}

/// `A=1,B="2,3"` (RFC 8216, 4.2). Values are returned without their quotes.
fn attributes(list: &str) -> HashMap<String, String> {
    let mut is_quoted = false;
    let pairs = list.split(|c| {
        is_quoted ^= c == '"';
        c == ',' && !is_quoted
    });
    let pairs = pairs.filter_map(|pair| pair.split_once('='));
    pairs
        .map(|(name, value)| (name.to_owned(), value.trim_matches('"').to_owned()))
        .collect()
}

fn attribute(list: &str, name: &str) -> Result<String, String> {
    let found = attributes(list).remove(name);
    found.ok_or_else(|| format!("{list} has no {name}"))
}

/// Seconds since midnight of a date such as `2026-12-24T01:02:03.456Z`.
fn time_of_day(date: &str) -> Result<f64, String> {
    let time = date
        .split_once('T')
        .and_then(|(_, time)| time.strip_suffix('Z'));
    let time = time.ok_or_else(|| format!("{date} is no date in UTC"))?;
    time.split(':')
        .try_fold(0.0, |sum, part| Ok(60.0 * sum + number::<f64>(part)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A player that asks every second, from this list on.
    fn watch(lists: &[&str]) -> String {
        let (mut watch, start) = (Watch::default(), Instant::now());
        for (list, second) in lists.iter().zip(0..) {
            watch.see(list, start + Duration::from_secs(second));
        }
        watch.broken().join("\n")
    }

    /// Four segments of two seconds, and some parts of the next one.
    fn low(first: u64, parts: u64) -> String {
        let mut text = format!(
            "#EXTM3U\n#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:2\n\
             #EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,PART-HOLD-BACK=1.65\n#EXT-X-PART-INF:PART-TARGET=0.55\n\
             #EXT-X-MEDIA-SEQUENCE:{first}\n#EXT-X-DISCONTINUITY-SEQUENCE:0\n#EXT-X-MAP:URI=\"init.mp4\"\n"
        );
        for number in first..first + 5 {
            let (seconds, is_open) = (number * 2, number == first + 4);
            text += &format!("#EXT-X-PROGRAM-DATE-TIME:2026-12-24T00:00:{seconds:02}.000Z\n");
            let count = if is_open { parts } else { 4 };
            for part in (0..count).filter(|_| number >= first + 2) {
                let independent = if part == 0 { ",INDEPENDENT=YES" } else { "" };
                text += &format!("#EXT-X-PART:DURATION=0.5,URI=\"{number}.{part}\"{independent}\n");
            }
            text += &match is_open {
                false => format!("#EXTINF:2.000,\n{number}.m4s\n"),
                true => format!("#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"{number}.{parts}\"\n"),
            };
        }
        text
    }

    #[test]
    fn a_playlist_that_follows_the_rules_is_accepted() {
        assert_eq!(watch(&[&low(5, 0), &low(5, 2), &low(6, 0), &low(6, 3)]), "");
        for (list, segment, part, is_there) in [
            (low(5, 2), 9, 1, true),
            (low(5, 2), 9, 2, false),
            (low(5, 1), 8, 4, true),
            (low(5, 0), 8, 4, false),
            (low(5, 0), 8, 3, true),
            (low(5, 0), 4, 0, true),
        ] {
            let mut watch = Watch::default();
            watch.see_awaited(&list, segment, part, Instant::now());
            let broken = watch.broken();
            assert_eq!(broken.is_empty(), is_there, "{segment}.{part}: {broken:?}");
        }
    }

    #[test]
    fn every_broken_rule_of_a_playlist_is_noticed() {
        for (from, to, why) in [
            ("#EXTM3U", "#EXTM3U8", "first line"),
            ("VERSION:9", "VERSION:3", "no #EXT-X-MAP"),
            (
                "TARGETDURATION:2",
                "TARGETDURATION:1",
                "longer than the target",
            ),
            ("TARGETDURATION:2", "TARGETDURATION:2.0", "expected number"),
            ("#EXT-X-TARGETDURATION:2\n", "", "no #EXT-X-TARGETDURATION"),
            ("#EXT-X-MEDIA-SEQUENCE:5\n", "", "no #EXT-X-MEDIA-SEQUENCE"),
            ("#EXTINF:2.000,\n6", "6", "no duration"),
            ("#EXT-X-MAP:URI=\"init.mp4\"\n", "", "no #EXT-X-MAP"),
            ("6.m4s", "5.m4s", "one name"),
            ("00:00:14.000Z", "00:00:14.100Z", "off"),
            ("CAN-BLOCK-RELOAD=YES,", "", "able to wait"),
            (
                "PART-HOLD-BACK=1.65",
                "PART-HOLD-BACK=1.1",
                "less than three parts",
            ),
            (
                "#EXT-X-PART-INF:PART-TARGET=0.55\n",
                "",
                "without #EXT-X-PART-INF",
            ),
            (
                "DURATION=0.5,URI=\"8.1\"",
                "DURATION=0.6,URI=\"8.1\"",
                "longer than 0.55",
            ),
            (
                "DURATION=0.5,URI=\"8.1\"",
                "DURATION=0.4,URI=\"8.1\"",
                "85 %",
            ),
            (
                "URI=\"8.0\",INDEPENDENT=YES",
                "URI=\"8.0\"",
                "not independent",
            ),
            ("#EXTINF:2.000,\n8", "#EXTINF:1.900,\n8", "its parts 2 s"),
            (
                "#EXTINF:2.000,\n5",
                "#EXT-X-PART:DURATION=2,URI=\"5.0\",INDEPENDENT=YES\n#EXTINF:2.000,\n5",
                "still has parts",
            ),
        ] {
            let wrong = low(5, 1).replacen(from, to, 1);
            assert_ne!(wrong, low(5, 1), "{from}");
            let broken = watch(&[&wrong]);
            assert!(broken.contains(why), "{from} → {to}: {broken}");
        }
    }

    #[test]
    fn every_broken_rule_between_playlists_is_noticed() {
        let (first, next) = (low(5, 1), low(6, 1));
        let short = next
            .replacen("#EXTINF:2.000,\n6.m4s\n", "", 1)
            .replace("SEQUENCE:6", "SEQUENCE:7");
        let short = short
            .replacen("#EXTINF:2.000,\n7.m4s\n", "", 1)
            .replace("SEQUENCE:7", "SEQUENCE:8");
        for (second, why) in [
            (
                next.replace("DURATION:2\n", "DURATION:3\n"),
                "must not change",
            ),
            (
                next.replace("0.55", "0.54"),
                "target duration of parts changes",
            ),
            (low(4, 1), "decreases"),
            (next.replace("7.m4s", "x.m4s"), "segment 7 changes"),
            (
                next.replace("DISCONTINUITY-SEQUENCE:0", "DISCONTINUITY-SEQUENCE:1"),
                "segment 6 changes",
            ),
            (next.replace("init", "other"), "changes"),
            (short, "removed too early"),
            (next.replace("\"9.1\"", "\"9.x\""), "never came"),
        ] {
            assert_ne!(second, next, "{why}");
            let broken = watch(&[&first, &second]);
            assert!(broken.contains(why), "{why}: {broken}");
        }
        let late = watch(&[&first, &first, &first, &first, &first, &first]);
        assert!(late.contains("no new segment"), "{late}");
    }

    #[test]
    fn a_multivariant_playlist_says_what_players_choose_by() {
        let good = "#EXTM3U\n#EXT-X-INDEPENDENT-SEGMENTS\n#EXT-X-STREAM-INF:BANDWIDTH=9,AVERAGE-BANDWIDTH=8,\
                    CODECS=\"avc1.42c00c,mp4a.40.2\",RESOLUTION=320x180,FRAME-RATE=25.000\nlow.m3u8\n";
        assert_eq!(multivariant(good), Vec::<String>::new());
        for (from, to) in [
            ("#EXTM3U\n", ""),
            ("#EXT-X-INDEPENDENT-SEGMENTS\n", ""),
            ("AVERAGE-BANDWIDTH=8", "AVERAGE-BANDWIDTH=10"),
            (",RESOLUTION=320x180", ""),
            (",FRAME-RATE=25.000", ""),
            ("low.m3u8\n", ""),
            ("#EXT-X-STREAM-INF", "#EXT-X-MEDIA"),
        ] {
            assert_eq!(multivariant(&good.replacen(from, to, 1)).len(), 1, "{from}");
        }
    }
}
