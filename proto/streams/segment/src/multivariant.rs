//! The multivariant playlist, and the reports by which low-latency players switch between its variants.

use std::fmt::Write as _;

use crate::Packager;
use crate::mapping::Medium;
use crate::playlist::seconds;
use crate::segment::Segment;
use crate::sei::Captions;

/// What a multivariant playlist says about a variant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Bits per second of the largest segment.
    pub peak: u64,
    /// Bits per second of all segments.
    pub average: u64,
    /// The codecs, video first.
    pub codecs: Vec<String>,
    /// Width and height, in square pixels.
    pub size: Option<(u16, u16)>,
    /// Video frames in 1,000 seconds, or 0.
    pub frame_rate: u64,
    /// The dynamic range, if it has video.
    pub range: Option<&'static str>,
    /// The closed captions in its video.
    pub captions: Captions,
    /// The number of audio channels.
    pub channels: Option<u8>,
}

/// A part of a segment. Later ones are greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PartId {
    /// The media sequence number of the segment.
    pub number: u64,
    /// The index of the part.
    pub part: usize,
}

/// Another variant, about which a low-latency playlist reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Other {
    /// The path to its folder, empty or with a final slash.
    pub folder: String,
    /// Its [last part](Packager::last_part) if it is a stream of its own, which may lag or stall.
    pub last: Option<PartId>,
}

/// An audio track that players may choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Language {
    /// A tag of RFC 5646, if one is configured.
    pub tag: Option<String>,
    /// Its position among the audio tracks, from 1. It names a track without a tag.
    pub number: usize,
    /// Whether [browsers](crate::browsers) play it. Such tracks are listed first.
    pub is_audible: bool,
    /// The folder of its playlists, with a final slash.
    pub folder: String,
    /// Its bit rate and codec.
    pub description: Description,
}

/// The playlist for variants in these folders, each empty or with a final slash. If there are `languages`, the
/// variants have only video. `suffix` is appended to every URL.
#[must_use]
pub fn write(variants: &[(String, Description)], languages: &[Language], suffix: &str) -> String {
    // All variants must name the same captions (RFC 8216, 4.3.4.2).
    let captions = variants.iter().map(|(_, it)| it.captions);
    let captions = captions.fold(Captions::default(), Captions::union);
    let has_services = captions.names().any(|it| it.starts_with("SERVICE"));
    let version = if has_services { 7 } else { 6 };
    let mut text = format!("#EXTM3U\n#EXT-X-VERSION:{version}\n#EXT-X-INDEPENDENT-SEGMENTS\n");
    let mut group = "NONE";
    for name in captions.names() {
        group = "\"captions\"";
        let _ = writeln!(
            text,
            "#EXT-X-MEDIA:TYPE=CLOSED-CAPTIONS,GROUP-ID={group},NAME=\"{name}\",INSTREAM-ID=\"{name}\""
        );
    }
    let mut ordered: Vec<_> = languages.iter().collect();
    ordered.sort_by_key(|it| !it.is_audible);
    // hls.js refuses a variant if the browser lacks one codec of its group. So such codecs get a second group, and
    // the variants are listed for both.
    let audible = ordered.partition_point(|it| it.is_audible);
    let is_split = audible > 0 && sum(&ordered[..audible]).codecs != sum(&ordered).codecs;
    let groups = match is_split {
        true => vec![("audio", &ordered[..audible]), ("all", &ordered[..])],
        false => vec![("audio", &ordered[..])],
    };
    for (name, members) in &groups {
        write_group(&mut text, name, members, suffix);
    }
    for group_of_audio in groups {
        write_variants(&mut text, variants, group_of_audio, group, suffix);
    }
    text
}

/// The highest bit rates and all codecs of a group.
fn sum(members: &[&Language]) -> Description {
    let mut audio = Description::default();
    for it in members {
        audio.peak = audio.peak.max(it.description.peak);
        audio.average = audio.average.max(it.description.average);
        for codec in &it.description.codecs {
            if !audio.codecs.contains(codec) {
                audio.codecs.push(codec.clone());
            }
        }
    }
    audio
}

/// The first member is the default.
fn write_group(text: &mut String, group: &str, members: &[&Language], suffix: &str) {
    for (index, it) in members.iter().enumerate() {
        let (name, tag) = match &it.tag {
            Some(tag) => (tag.clone(), format!("LANGUAGE=\"{tag}\",")),
            None => (format!("Audio {}", it.number), String::new()),
        };
        let channels = it.description.channels;
        let channels = channels.map_or_else(String::new, |it| format!(",CHANNELS=\"{it}\""));
        let is_default = if index == 0 { "YES" } else { "NO" };
        let _ = writeln!(
            text,
            "#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"{group}\",NAME=\"{name}\",{tag}DEFAULT={is_default},AUTOSELECT=YES,\
             URI=\"{}low.m3u8{suffix}\"{channels}",
            it.folder
        );
    }
}

/// `captions` is the value of `CLOSED-CAPTIONS`.
fn write_variants(
    text: &mut String,
    variants: &[(String, Description)],
    (group, members): (&str, &[&Language]),
    captions: &str,
    suffix: &str,
) {
    let audio = sum(members);
    for (folder, it) in variants {
        let _ = write!(
            text,
            "#EXT-X-STREAM-INF:BANDWIDTH={},AVERAGE-BANDWIDTH={},CODECS=\"{}\"",
            it.peak + audio.peak,
            it.average + audio.average,
            [&it.codecs[..], &audio.codecs].concat().join(",")
        );
        if let Some((width, height)) = it.size {
            let _ = write!(text, ",RESOLUTION={width}x{height}");
        }
        if it.frame_rate > 0 {
            let _ = write!(text, ",FRAME-RATE={}", seconds(it.frame_rate));
        }
        if let Some(range) = it.range {
            let _ = write!(text, ",VIDEO-RANGE={range},CLOSED-CAPTIONS={captions}");
        }
        if !members.is_empty() {
            let _ = write!(text, ",AUDIO=\"{group}\"");
        }
        let _ = writeln!(text, "\n{folder}low.m3u8{suffix}");
    }
}

impl Packager {
    /// The multivariant playlist of a stream with one variant. `None` before there is a segment. `suffix` is appended to
    /// every URL: see [`suffix`](crate::suffix).
    #[must_use]
    pub fn multivariant(&self, suffix: &str) -> Option<String> {
        Some(write(&[(String::new(), self.describe()?)], &[], suffix))
    }

    /// Measures the segments; `None` before there is one.
    #[must_use]
    pub fn describe(&self) -> Option<Description> {
        self.newest()?;
        let (finished, open) = self.listed();
        let open = open.filter(|it| !it.parts.is_empty() || !self.has_playlist());
        let all: Vec<&Segment> = finished.chain(open).collect();
        let tracks = &all.last()?.tracks.as_ref()?.each;
        let bits = |segment: &&Segment| {
            let duration = segment.duration_ms().max(1);
            segment.bytes() as u64 * 8_000 / duration
        };
        // The first part of a segment has a key frame, and says little.
        let bits = all.iter().filter(|it| it.duration_ms() > 1_000).map(bits);
        let peak = bits.max().unwrap_or(1_000_000).next_multiple_of(1_000);
        let bytes: u64 = all.iter().map(|it| it.bytes() as u64).sum();
        let duration = all.iter().map(|it| it.duration_ms()).sum::<u64>().max(1);
        // The frame rate may have changed together with the tracks.
        let is_current = |it: &Segment| it.tracks.as_ref().is_some_and(|it| it.each == *tracks);
        let current = all.iter().filter(|it| is_current(it) && !it.is_gap());
        let (frames, lasted) = current.fold((0, 0), |(frames, ms), it| {
            (frames + it.video_frames() as u64, ms + it.duration_ms())
        });
        let video = tracks[Medium::Video]
            .as_ref()
            .map(|it| (it.size, it.look()));
        Some(Description {
            peak,
            // Before the first frames there is nothing to measure.
            average: Some(bytes * 8_000 / duration)
                .filter(|it| *it > 0)
                .map_or(peak, |it| it.min(peak)),
            codecs: tracks
                .0
                .iter()
                .flatten()
                .map(|it| it.codec.clone())
                .collect(),
            size: video.and_then(|(size, look)| Some(look.shown(size?))),
            frame_rate: frames * 1_000_000 / lasted.max(1),
            range: video.map(|(_, look)| look.colours.range()),
            captions: self.inventory().captions(),
            channels: tracks[Medium::Audio].as_ref().and_then(|it| it.channels()),
        })
    }

    /// The newest part in its low-latency playlist.
    #[must_use]
    pub fn last_part(&self) -> Option<PartId> {
        self.has_playlist().then_some(())?;
        let (finished, open) = self.listed();
        let last = open.filter(|it| !it.parts.is_empty()).or(finished.last())?;
        Some(PartId {
            number: last.cut.number,
            part: last.parts.len().saturating_sub(1),
        })
    }

    /// Appends a report about each other variant to a low-latency playlist. Variants have the same segments, so a report
    /// names this one's last part, unless the other variant is behind.
    pub(crate) fn report(&self, playlist: &mut String, others: &[Other], suffix: &str) {
        if others.is_empty() || self.has_ended {
            return;
        }
        let Some(own) = self.last_part() else { return };
        for Other { folder, last } in others {
            let PartId { number, part } = last.map_or(own, |last| last.min(own));
            let _ = writeln!(
                playlist,
                "#EXT-X-RENDITION-REPORT:URI=\"{folder}low.m3u8{suffix}\",LAST-MSN={number},LAST-PART={part}"
            );
        }
    }
}
