//! The multivariant playlist, and the reports by which low-latency players switch between its variants.

use std::fmt::Write as _;

use crate::Packager;
use crate::mapping::Medium;
use crate::playlist::seconds;
use crate::segment::Segment;

/// What a multivariant playlist says about a variant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Bits per second of the largest segment.
    pub peak: u64,
    /// Bits per second of all segments.
    pub average: u64,
    /// The codecs, video first.
    pub codecs: Vec<String>,
    /// Width and height.
    pub size: Option<(u16, u16)>,
    /// Video frames in 1,000 seconds, or 0.
    pub frame_rate: u64,
}

/// An audio track that players may choose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Language {
    /// A tag of RFC 5646, if one is configured.
    pub tag: Option<String>,
    /// The folder of its playlists, with a final slash.
    pub folder: String,
    /// Its bit rate and codec.
    pub description: Description,
}

/// The playlist for variants in these folders, each empty or with a final slash. If there are `languages`, the
/// variants have only video. `suffix` is appended to every URL.
#[must_use]
pub fn write(variants: &[(String, Description)], languages: &[Language], suffix: &str) -> String {
    let mut text = String::from("#EXTM3U\n#EXT-X-VERSION:6\n#EXT-X-INDEPENDENT-SEGMENTS\n");
    let mut audio = Description::default();
    for (index, it) in languages.iter().enumerate() {
        let (name, tag) = match &it.tag {
            Some(tag) => (tag.clone(), format!("LANGUAGE=\"{tag}\",")),
            None => (format!("Audio {}", index + 1), String::new()),
        };
        let is_default = if index == 0 { "YES" } else { "NO" };
        let _ = writeln!(
            text,
            "#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"audio\",NAME=\"{name}\",{tag}DEFAULT={is_default},AUTOSELECT=YES,\
             URI=\"{}low.m3u8{suffix}\"",
            it.folder
        );
        audio.peak = audio.peak.max(it.description.peak);
        audio.average = audio.average.max(it.description.average);
        for codec in &it.description.codecs {
            if !audio.codecs.contains(codec) {
                audio.codecs.push(codec.clone());
            }
        }
    }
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
        if !languages.is_empty() {
            text.push_str(",AUDIO=\"audio\"");
        }
        let _ = writeln!(text, "\n{folder}low.m3u8{suffix}");
    }
    text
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
        let frames: u64 = all.iter().map(|it| it.video_frames() as u64).sum();
        let duration = all.iter().map(|it| it.duration_ms()).sum::<u64>().max(1);
        Some(Description {
            peak,
            average: (bytes * 8_000 / duration).min(peak).max(1),
            codecs: tracks
                .0
                .iter()
                .flatten()
                .map(|it| it.codec.clone())
                .collect(),
            size: tracks[Medium::Video].as_ref().and_then(|it| it.size),
            frame_rate: frames * 1_000_000 / duration,
        })
    }

    /// Appends a report about each other variant to a low-latency playlist. Variants have the same segments, so the
    /// reports name this one's last part: they are the same at every edge, and a request for a part that is late waits.
    pub(crate) fn report(&self, playlist: &mut String, folders: &[String], suffix: &str) {
        if folders.is_empty() {
            return;
        }
        let (finished, open) = self.listed();
        let last = open.filter(|it| !it.parts.is_empty()).or(finished.last());
        let Some(last) = last.filter(|_| !self.has_ended) else {
            return;
        };
        let (number, part) = (last.cut.number, last.parts.len().saturating_sub(1));
        for folder in folders {
            let _ = writeln!(
                playlist,
                "#EXT-X-RENDITION-REPORT:URI=\"{folder}low.m3u8{suffix}\",LAST-MSN={number},LAST-PART={part}"
            );
        }
    }
}
