//! The tracks of an init segment.

use std::num::NonZeroU32;

use model::FourCc;

use super::LEAD_MS;
use super::boxes::{self, after_dates, find};
use super::entry::{Codec, Entry};
use super::runs::Defaults;
use crate::limits::AUDIO_TRACKS_MAX;
use crate::notice::{Notice, Notices};

/// Sample entries of a track, and bytes of the configuration in each.
const ENTRIES_MAX: usize = 16;
const CONFIG_BYTES_MAX: usize = 16 << 10;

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
    let movie = boxes::all(init).find(|found| found.name == *b"moov" && found.is_whole);
    let movie = movie.map_or(&[][..], |found| found.content);
    let scale = find(movie, &[b"mvhd"])
        .and_then(after_dates)
        .and_then(NonZeroU32::new);
    let extends = find(movie, &[b"mvex"]).unwrap_or_default();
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
        track.defaults = Defaults::of_track(extends, track.id);
        tracks.push(track);
    }
    tracks
}

/// The name of the first sample entry, and the track if it can be read.
fn track(trak: &[u8], movie_scale: Option<NonZeroU32>) -> (FourCc, Option<Track>) {
    let media = find(trak, &[b"mdia"]).unwrap_or_default();
    let descriptions = find(media, &[b"minf", b"stbl", b"stsd"]);
    let descriptions = descriptions.and_then(|it| it.get(8..)).unwrap_or_default();
    let name = boxes::all(descriptions).next().map(|it| FourCc(it.name));
    let read = || {
        let all = boxes::all(descriptions).take(ENTRIES_MAX);
        let entries = all.map_while(Entry::read);
        let entries: Vec<Entry> = entries
            .take_while(|entry| entry.config.len() <= CONFIG_BYTES_MAX)
            .collect();
        let timescale = NonZeroU32::new(after_dates(find(media, &[b"mdhd"])?)?)?;
        let edits = find(trak, &[b"edts", b"elst"]);
        let shift = edits.and_then(|elst| Some(shift_ms(elst, movie_scale?, timescale)));
        (!entries.is_empty()).then_some(Track {
            id: after_dates(find(trak, &[b"tkhd"])?)?,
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
fn shift_ms(elst: &[u8], movie_scale: NonZeroU32, timescale: NonZeroU32) -> i64 {
    let mut delay = 0;
    for (length, from) in boxes::edits(elst).take(2) {
        if from >= 0 {
            return delay - millis(from.into(), timescale);
        }
        delay = millis(length.into(), movie_scale);
    }
    delay
}
