//! The tracks of an init segment.

use std::num::NonZeroU32;

use model::FourCc;

use super::LEAD_MS;
use super::boxes::{self, Fields, find};
use crate::audio;
use crate::limits::AUDIO_TRACKS_MAX;
use crate::notice::{Notice, Notices};

/// Sample entries of a track, and bytes of the configuration in each.
const ENTRIES_MAX: usize = 16;
const CONFIG_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Codec {
    Video(FourCc),
    Audio(audio::Codec),
}

impl Codec {
    pub(super) const fn video(self) -> Option<FourCc> {
        match self {
            Self::Video(codec) => Some(codec),
            Self::Audio(_) => None,
        }
    }

    pub(super) const fn audio(self) -> Option<FourCc> {
        match self {
            Self::Video(_) => None,
            Self::Audio(codec) => Some(codec.fourcc()),
        }
    }
}

/// A sample entry.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) codec: Codec,
    /// The configuration as FLV has it; empty if the codec has none.
    pub(super) config: Vec<u8>,
}

/// The values that samples have unless their fragment says otherwise.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Defaults {
    /// Counted from 1.
    pub(super) entry: u32,
    pub(super) duration: u32,
    pub(super) size: u32,
    pub(super) flags: u32,
}

#[derive(Debug)]
pub(super) struct Track {
    pub(super) id: u32,
    /// Its ID among the audio tracks of the stream.
    pub(super) audio_id: u8,
    pub(super) entries: Vec<Entry>,
    pub(super) defaults: Defaults,
    timescale: NonZeroU32,
    /// Milliseconds that the edit list adds to all times.
    shift_ms: i64,
    /// The entry whose configuration is in force.
    pub(super) configured: Option<usize>,
    /// The time of the next sample, for fragments that do not say theirs.
    pub(super) next: u64,
}

impl Track {
    pub(super) fn entry(&self, index: usize) -> Option<&Entry> {
        self.entries.get(index)
    }

    /// A time of the track in milliseconds.
    pub(super) fn millis(&self, units: i128) -> i64 {
        millis(units, self.timescale) + self.shift_ms + LEAD_MS
    }
}

/// The result has room for sums: it is within 35,000 years.
fn millis(units: i128, timescale: NonZeroU32) -> i64 {
    let timescale = i128::from(timescale.get());
    let ms = (units * 1_000 + timescale / 2).div_euclid(timescale);
    i64::try_from(ms % (1 << 50)).unwrap_or_default()
}

/// The first video track and the audio tracks that have a supported codec.
pub(super) fn read(init: &[u8], notices: &mut Notices) -> Vec<Track> {
    let movie = find(init, b"moov").unwrap_or_default();
    let scale = find(movie, b"mvhd")
        .and_then(after_dates)
        .and_then(NonZeroU32::new);
    let extends = find(movie, b"mvex").unwrap_or_default();
    let (mut tracks, mut has_video, mut audio_tracks) = (Vec::new(), false, 0);
    for content in boxes::named(movie, b"trak") {
        let (name, track) = track(content, scale);
        let track = track.filter(|it| match it.entries[0].codec {
            Codec::Video(_) => !std::mem::replace(&mut has_video, true),
            Codec::Audio(_) => audio_tracks < AUDIO_TRACKS_MAX,
        });
        let Some(mut track) = track else {
            notices.add(Notice::SkippedTrack(name));
            continue;
        };
        track.audio_id = audio_tracks;
        audio_tracks += u8::from(track.entries[0].codec.audio().is_some());
        let mut all = boxes::named(extends, b"trex");
        track.defaults = all
            .find_map(|it| defaults(it, track.id))
            .unwrap_or_default();
        tracks.push(track);
    }
    tracks
}

/// The field after the dates of `mvhd`, `mdhd` or `tkhd`: the timescale, or the ID of the track.
fn after_dates(content: &[u8]) -> Option<u32> {
    let mut fields = Fields(content);
    let len = if fields.is_wide()? { 16 } else { 8 };
    fields.take(len)?;
    fields.u32()
}

fn defaults(trex: &[u8], id: u32) -> Option<Defaults> {
    let mut fields = Fields(trex.get(4..)?);
    fields.u32().filter(|it| *it == id)?;
    Some(Defaults {
        entry: fields.u32()?,
        duration: fields.u32()?,
        size: fields.u32()?,
        flags: fields.u32()?,
    })
}

/// The name of the first sample entry, and the track if it can be read.
fn track(trak: &[u8], movie_scale: Option<NonZeroU32>) -> (FourCc, Option<Track>) {
    let media = find(trak, b"mdia").unwrap_or_default();
    let path = [b"minf", b"stbl", b"stsd"];
    let descriptions = path.into_iter().try_fold(media, find);
    let descriptions = descriptions.and_then(|it| it.get(8..)).unwrap_or_default();
    let name = boxes::all(descriptions).next().map(|it| FourCc(*it.name));
    let read = || {
        let all = boxes::all(descriptions).take(ENTRIES_MAX);
        let entries: Vec<Entry> = all.map_while(entry).collect();
        let timescale = NonZeroU32::new(after_dates(find(media, b"mdhd")?)?)?;
        let edits = find(trak, b"edts").and_then(|it| find(it, b"elst"));
        let shift = edits.and_then(|it| shift_ms(it, movie_scale?, timescale));
        (!entries.is_empty()).then_some(Track {
            id: after_dates(find(trak, b"tkhd")?)?,
            audio_id: 0,
            entries,
            defaults: Defaults::default(),
            timescale,
            shift_ms: shift.unwrap_or_default(),
            configured: None,
            next: 0,
        })
    };
    (name.unwrap_or(FourCc::NONE), read())
}

/// What an edit list adds to the times of a track: an empty edit delays it, and the first other edit skips its beginning.
fn shift_ms(elst: &[u8], movie_scale: NonZeroU32, timescale: NonZeroU32) -> Option<i64> {
    let mut fields = Fields(elst);
    let (is_wide, mut delay) = (fields.is_wide()?, 0);
    let empty = if is_wide { u64::MAX } else { u32::MAX.into() };
    for _ in 0..fields.u32()?.min(2) {
        let (duration, from) = (fields.time(is_wide)?, fields.time(is_wide)?);
        if from != empty {
            return Some(delay - millis(from.into(), timescale));
        }
        delay = millis(duration.into(), movie_scale);
        fields.take(4)?;
    }
    Some(delay)
}

fn entry(entry: boxes::Box<'_>) -> Option<Entry> {
    const VISUAL_FIELDS: usize = 78;
    let video = |codec: &[u8; 4], name| {
        let config = find(entry.content.get(VISUAL_FIELDS..)?, name)?;
        Some((Codec::Video(FourCc(*codec)), config.to_vec()))
    };
    // QuickTime has two versions with further fields.
    let fields = *[28, 44, 64]
        .get(usize::from(*entry.content.get(9)?))
        .unwrap_or(&28);
    let inner = |name| find(entry.content.get(fields..)?, name);
    let (codec, config) = match entry.name {
        b"avc1" | b"avc3" => video(b"avc1", b"avcC")?,
        b"hvc1" | b"hev1" => video(b"hvc1", b"hvcC")?,
        b"av01" => video(b"av01", b"av1C")?,
        b"vp09" => video(b"vp09", b"vpcC")?,
        b"mp4a" => mpeg_audio(inner(b"esds")?)?,
        b"Opus" => (Codec::Audio(audio::Codec::Opus), opus(inner(b"dOps")?)?),
        b"fLaC" => {
            let blocks = inner(b"dfLa")?.get(4..)?;
            (Codec::Audio(audio::Codec::Flac), [b"fLaC", blocks].concat())
        }
        b".mp3" => (Codec::Audio(audio::Codec::Mp3), Vec::new()),
        b"ac-3" => (Codec::Audio(audio::Codec::Ac3), Vec::new()),
        b"ec-3" => (Codec::Audio(audio::Codec::Eac3), Vec::new()),
        _ => return None,
    };
    (config.len() <= CONFIG_BYTES_MAX).then_some(Entry { codec, config })
}

/// Reads the descriptors of `esds` (ISO/IEC 14496-1, 7.2.6).
fn mpeg_audio(esds: &[u8]) -> Option<(Codec, Vec<u8>)> {
    fn descriptor<'a>(fields: &mut Fields<'a>, tag: u8) -> Option<Fields<'a>> {
        fields.byte().filter(|it| *it == tag)?;
        let mut len = 0;
        for _ in 0..4 {
            let byte = fields.byte()?;
            len = len << 7 | usize::from(byte & 0x7f);
            if byte & 0x80 == 0 {
                break;
            }
        }
        fields.take(len.min(fields.0.len())).map(Fields)
    }
    let mut stream = descriptor(&mut Fields(esds.get(4..)?), 3)?;
    let flags = stream.take(3)?[2];
    stream.take(2 * usize::from(flags >> 7))?;
    if flags & 0x40 != 0 {
        let url = stream.byte()?;
        stream.take(url.into())?;
    }
    stream.take(2 * usize::from(flags >> 5 & 1))?;
    let mut decoder = descriptor(&mut stream, 4)?;
    match decoder.take(13)?[0] {
        0x40 | 0x66..=0x68 => {
            let config = descriptor(&mut decoder, 5)?.0;
            Some((Codec::Audio(audio::Codec::Aac), config.to_vec()))
        }
        0x69 | 0x6b => Some((Codec::Audio(audio::Codec::Mp3), Vec::new())),
        _ => None,
    }
}

/// The identification header for `dOps`, which has the same fields in big-endian.
fn opus(dops: &[u8]) -> Option<Vec<u8>> {
    let (&[_, channels, a, b, c, d, e, f, g, h], mapping) = dops.split_first_chunk()?;
    Some(
        [
            b"OpusHead",
            &[1, channels, b, a, f, e, d, c, h, g][..],
            mapping,
        ]
        .concat(),
    )
}
