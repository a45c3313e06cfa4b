//! The variants of a stream. The worker that makes them and the edges that list them use the same functions.
//!
//! Each variant but the source has a folder below the stream's URL:
//!
//! | folder | content |
//! |---|---|
//! | `@v1/` | video track 1 of the publish, with the main audio |
//! | `@720p/` | a rendition: transcoded, or another publish |
//! | `@aac/` | the source's video with converted audio |
//! | `@v1.video/`, `@720p.video/` | the same without audio, if there are languages |
//! | `@a1/` | audio track 1 |

use model::Kind;
use segment::aligner::{Selection, Take};
use segment::inventory::{Inventory, Listed};
use segment::is_carried;
use segment::multivariant::Description;
use serde::{Deserialize, Serialize};

use crate::limits::LIST_MAX;

/// The renditions of a rule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Renditions {
    /// Transcode to those rungs of the default ladder that are lower than the source.
    pub default_ladder: bool,
    /// Transcode to those of these rungs that are not higher than the source.
    pub rungs: Vec<Rung>,
    /// Convert audio that HLS cannot carry. Transcoding includes that.
    pub convert_audio: bool,
    /// Publishes with these endings are renditions.
    pub suffixes: Vec<String>,
    /// The languages of the audio tracks, in the order of their IDs.
    pub languages: Vec<String>,
}

/// One transcoded rendition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rung {
    /// Its name in URLs.
    pub name: String,
    /// Its shorter side, in pixels.
    pub height: u16,
    /// Bits per second of its video.
    pub bitrate: u64,
}

/// A variant, as its folder names it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Folder {
    /// The rendition that has its frames; `None` for the source.
    pub rendition: Option<String>,
    /// Which of them it has.
    pub selection: Selection,
}

/// The variants of a stream, the best one first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ladder {
    /// Each with a description from the configuration, if it is certain to come.
    pub variants: Vec<(Folder, Option<Description>)>,
    /// The audio tracks, if there are several.
    pub languages: Vec<AudioTrack>,
}

/// One of several audio tracks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AudioTrack {
    /// The variant that has this track alone.
    pub folder: Folder,
    /// Its language, if the rule names one.
    pub tag: Option<String>,
    /// See [`Inventory::is_audible`].
    pub is_audible: bool,
}

/// The rendition with the source's video and converted audio.
pub const CONVERTED: &str = "aac";

/// Bits per second of converted audio.
pub const AUDIO_BITRATE: u64 = 96_000;

const DEFAULT_LADDER: [(u16, u64); 3] = [(720, 2_800_000), (480, 1_200_000), (240, 350_000)];

/// Video that HLS cannot carry has no known size. It gets the lowest rung of at least this height.
const UNKNOWN_HEIGHT: u16 = 360;

const VIDEO_ONLY: &str = ".video";

impl Renditions {
    /// Whether video is transcoded.
    #[must_use]
    pub const fn is_transcoded(&self) -> bool {
        self.default_ladder || !self.rungs.is_empty()
    }

    pub(crate) const fn needs_ffmpeg(&self) -> bool {
        self.is_transcoded() || self.convert_audio
    }

    /// Whether it may have a rendition with this name.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        name == CONVERTED && self.needs_ffmpeg() || self.names().any(|it| it == name)
    }

    /// Whether the audio of a source is converted.
    #[must_use]
    pub fn converts(&self, source: &Inventory) -> bool {
        self.needs_ffmpeg()
            && source
                .main(Kind::Audio)
                .is_some_and(|it| !is_carried(it.codec))
    }

    /// The rungs for a source, the highest first.
    #[must_use]
    pub fn rungs_for(&self, source: &Inventory) -> Vec<Rung> {
        let Some(video) = source.main(Kind::Video) else {
            return Vec::new();
        };
        let mut rungs = self.all_rungs();
        rungs.sort_by_key(|it| std::cmp::Reverse((it.height, it.bitrate)));
        match source.shape(video).map(|(width, height)| width.min(height)) {
            Some(side) => {
                rungs.retain(|it| it.height < side || it.height == side && !self.default_ladder);
            }
            None => {
                let lowest = rungs.iter().rposition(|it| it.height >= UNKNOWN_HEIGHT);
                rungs = rungs
                    .into_iter()
                    .skip(lowest.unwrap_or(0))
                    .take(1)
                    .collect();
            }
        }
        rungs
    }

    /// # Errors
    /// The field, and what is expected.
    pub(crate) fn check(&self) -> Result<(), (&'static str, &'static str)> {
        let names: Vec<String> = self.names().collect();
        let is_unique = |(index, name): (usize, &String)| !names[..index].contains(name);
        let is_rung = |it: &Rung| {
            (16..=4_320).contains(&it.height) && (10_000..=100_000_000).contains(&it.bitrate)
        };
        let is_tag = |(index, it): (usize, &String)| {
            (2..=35).contains(&it.len())
                && it
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
                && !self.languages[..index].contains(it)
        };
        let longest = self
            .rungs
            .len()
            .max(self.suffixes.len())
            .max(self.languages.len());
        let rules = [
            (
                *self != Self::default(),
                "transcode",
                "this, or convert_audio, suffixes or languages",
            ),
            (
                longest <= LIST_MAX,
                "transcode",
                "at most 8 entries here, in suffixes and in languages",
            ),
            (
                self.rungs.iter().all(is_rung),
                "transcode",
                "heights from 16 to 4320, and bit rates from 10k to 100M",
            ),
            (
                names.iter().all(|it| is_name(it) && it != CONVERTED)
                    && names.iter().enumerate().all(is_unique),
                "transcode",
                "different names here and in suffixes, of up to 32 letters, digits, - and _, and none like aac, v1 or a1",
            ),
            (
                self.languages.iter().enumerate().all(is_tag),
                "languages",
                "different tags such as en or pt-BR",
            ),
        ];
        rules
            .into_iter()
            .find(|(holds, ..)| !holds)
            .map_or(Ok(()), |(_, field, expected)| Err((field, expected)))
    }

    pub(crate) fn all_rungs(&self) -> Vec<Rung> {
        let usual = DEFAULT_LADDER.into_iter().filter(|_| self.default_ladder);
        let usual = usual.map(|(height, bitrate)| Rung::new(None, height, bitrate));
        usual.chain(self.rungs.iter().cloned()).collect()
    }

    fn names(&self) -> impl Iterator<Item = String> {
        let published = self.suffixes.iter().map(|it| name_of_suffix(it).to_owned());
        self.all_rungs()
            .into_iter()
            .map(|it| it.name)
            .chain(published)
    }
}

impl Rung {
    /// Without a name, a rung with a height of 720 is `720p`.
    #[must_use]
    pub fn new(name: Option<String>, height: u16, bitrate: u64) -> Self {
        Self {
            name: name.unwrap_or_else(|| format!("{height}p")),
            height,
            bitrate,
        }
    }

    /// Width and height for a source, with its aspect ratio and never larger. Both are even, as H.264 needs.
    #[must_use]
    pub fn size(&self, (width, height): (u16, u16)) -> (u16, u16) {
        let side = u32::from(width.min(height).max(1));
        let scale = |length: u16| {
            let halves = (u32::from(length) * side.min(self.height.into()) + side - 1) / (2 * side);
            u16::try_from(2 * halves.max(1)).unwrap_or(length)
        };
        (scale(width), scale(height))
    }
}

/// Reads a bit rate such as `6000k`, `2.5M`, `8 Mbit/s` or `8000000`.
#[must_use]
pub fn bits_per_second(text: &str) -> Option<u64> {
    let text = text.trim().to_ascii_lowercase();
    let units = ["bit/s", "bits/s", "bps", "b/s"];
    let without = units.iter().find_map(|unit| text.strip_suffix(unit));
    let text = without.unwrap_or(&text).trim_end();
    let (number, scale) = match text.char_indices().next_back()? {
        (at, 'k') => (text.get(..at)?, 1_000),
        (at, 'm') => (text.get(..at)?, 1_000_000),
        _ => (text, 1),
    };
    let (whole, part) = number
        .trim_end()
        .split_once('.')
        .unwrap_or((number.trim_end(), ""));
    let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.is_empty() || !is_number(whole) || !is_number(part) || part.len() > 6 {
        return None;
    }
    let fraction = format!("{part:0<6}").parse::<u64>().ok()?;
    let bits = whole.parse::<u64>().ok()?.checked_mul(scale)?;
    bits.checked_add(fraction * scale / 1_000_000)
        .filter(|it| *it > 0)
}

/// The name of the rendition that is published with a suffix: `720p` for `_720p`.
#[must_use]
pub fn name_of_suffix(suffix: &str) -> &str {
    suffix.trim_start_matches(['_', '-', '.'])
}

pub(crate) fn is_name(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=32).contains(&text.len())
        && text.bytes().all(is_allowed)
        && track(text, 'v').or(track(text, 'a')).is_none()
}

fn track(name: &str, letter: char) -> Option<u8> {
    name.strip_prefix(letter)?.parse().ok()
}

impl Folder {
    /// Reads the name of a folder, without its slash.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let name = text.strip_prefix('@')?;
        let (name, audio) = name
            .strip_suffix(VIDEO_ONLY)
            .map_or((name, Take::Main), |name| (name, Take::Nothing));
        let folder = match (track(name, 'v'), track(name, 'a')) {
            (Some(id), _) => Self::of_tracks(Take::Track(id), audio),
            (_, Some(id)) => Self::of_tracks(Take::Nothing, Take::Track(id)),
            (None, None) => Self::of_rendition(Some(name).filter(|it| is_name(it))?, audio),
        };
        // Each variant has one name.
        (folder.path().strip_suffix('/') == Some(text)).then_some(folder)
    }

    /// Its path below the stream, with a final slash; empty for the source.
    #[must_use]
    pub fn path(&self) -> String {
        let Selection { video, audio } = self.selection;
        let only = if audio == Take::Nothing {
            VIDEO_ONLY
        } else {
            ""
        };
        match (&self.rendition, video, audio) {
            (Some(name), ..) => format!("@{name}{only}/"),
            (None, Take::Track(id), _) => format!("@v{id}{only}/"),
            (None, _, Take::Track(id)) => format!("@a{id}/"),
            (None, ..) => String::new(),
        }
    }

    const fn of_tracks(video: Take, audio: Take) -> Self {
        Self {
            rendition: None,
            selection: Selection { video, audio },
        }
    }

    fn of_rendition(name: &str, audio: Take) -> Self {
        Self {
            rendition: Some(name.to_owned()),
            ..Self::of_tracks(Take::Main, audio)
        }
    }
}

impl Ladder {
    /// The ladder of a source that is [converted for browsers](crate::conversion::FOR_BROWSERS).
    #[must_use]
    pub fn converted() -> Self {
        Self {
            variants: vec![(Folder::of_rendition(CONVERTED, Take::Main), None)],
            languages: Vec::new(),
        }
    }

    /// The ladder of a source; `None` if the source is the only variant. `is_served` says that a worker runs FFmpeg for it.
    #[must_use]
    pub fn of(source: &Inventory, rule: Option<&Renditions>, is_served: bool) -> Option<Self> {
        let has_several = |kind| source.of(kind).nth(1).is_some();
        if rule.is_none() && !has_several(Kind::Video) && !has_several(Kind::Audio) {
            return None;
        }
        let none = Renditions::default();
        let rule = rule.unwrap_or(&none);
        let (video, converts) = (source.main(Kind::Video), is_served && rule.converts(source));
        let rungs = if is_served {
            rule.rungs_for(source)
        } else {
            Vec::new()
        };
        let carried = video.filter(|it| is_carried(it.codec));
        let tracks = source
            .of(Kind::Audio)
            .enumerate()
            .filter(|(_, it)| it.codecs.is_some());
        let mut languages: Vec<_> = tracks
            .map(|(index, it)| AudioTrack {
                folder: Folder::of_tracks(Take::Nothing, Take::Track(it.id)),
                tag: rule.languages.get(index).cloned(),
                is_audible: source.is_audible(it),
            })
            .collect();
        if languages.len() < 2 || converts || carried.is_none() {
            languages.clear();
        }
        let audio = if languages.is_empty() {
            Take::Main
        } else {
            Take::Nothing
        };
        let mut variants = Vec::new();
        if carried.is_some() || rungs.is_empty() {
            variants.push(
                match (converts, carried.filter(|_| audio == Take::Nothing)) {
                    (true, _) => Folder::of_rendition(CONVERTED, audio),
                    (false, Some(main)) => Folder::of_tracks(Take::Track(main.id), audio),
                    (false, None) => Folder::default(),
                },
            );
        }
        let others = source.of(Kind::Video).skip(1);
        let others =
            others.filter(|it| !converts && is_carried(it.codec) && has_same_shape(source, it));
        variants.extend(others.map(|it| Folder::of_tracks(Take::Track(it.id), audio)));
        let published = rule.suffixes.iter().filter(|_| !converts);
        variants.extend(published.map(|it| Folder::of_rendition(name_of_suffix(it), audio)));
        let mut variants: Vec<_> = variants.into_iter().map(|it| (it, None)).collect();
        let audio_codecs = match converts {
            true => Some("mp4a.40.2".to_owned()),
            false => source.main(Kind::Audio).and_then(|it| it.codecs.clone()),
        };
        let audio_codecs = audio_codecs.filter(|_| audio == Take::Main);
        variants.extend(rungs.iter().map(|rung| {
            let bits = rung.bitrate + audio_codecs.as_ref().map_or(0, |_| AUDIO_BITRATE);
            let expected = Description {
                peak: bits + bits / 4,
                average: bits,
                // High profile, at the level of 1080p.
                codecs: ["avc1.640028".to_owned()]
                    .into_iter()
                    .chain(audio_codecs.clone())
                    .collect(),
                size: video
                    .and_then(|it| source.shape(it))
                    .map(|size| rung.size(size)),
                range: video.map(|it| it.look.colours.range()),
                captions: source.captions(),
                ..Description::default()
            };
            (Folder::of_rendition(&rung.name, audio), Some(expected))
        }));
        let is_plain = variants
            .iter()
            .all(|(folder, _)| *folder == Folder::default());
        (!is_plain).then_some(Self {
            variants,
            languages,
        })
    }

    /// The other variants, each with the path to it from the folder `own`.
    pub fn others<'a>(&'a self, own: &'a Folder) -> impl Iterator<Item = (&'a Folder, String)> {
        let up = if *own == Folder::default() { "" } else { "../" };
        let all = self
            .variants
            .iter()
            .map(|(it, _)| it)
            .chain(self.languages.iter().map(|it| &it.folder));
        all.filter(move |it| *it != own)
            .map(move |it| (it, format!("{up}{}", it.path())))
    }
}

/// A track with another aspect ratio has other content, such as the upright canvas of OBS.
fn has_same_shape(source: &Inventory, track: &Listed) -> bool {
    let main = source.main(Kind::Video).and_then(|it| source.shape(it));
    let sizes = source.shape(track).zip(main);
    sizes.is_none_or(|((width, height), (main_width, main_height))| {
        let (own, other) = (
            u64::from(width) * u64::from(main_height),
            u64::from(main_width) * u64::from(height),
        );
        own.abs_diff(other) * 20 <= other
    })
}
