//! MP4 and QuickTime files: ISO/IEC 14496-12. Only the index is read: one for the whole file, or one for each fragment.

mod codec;
mod description;
mod display;
mod edit;
mod fragment;
mod table;

use std::collections::BTreeMap;
use std::iter::Peekable;

use bytes::Bytes;
use media::limits::FRAME_PAYLOAD_MAX;
use model::{Class, Frame, Kind, MediaTime};
pub use remux::mp4::boxes::Header;
use remux::mp4::boxes::{self, after_dates, find};

use self::codec::Codec;
use self::description::Descriptions;
use self::display::Display;
use self::edit::{Pace, Schedule};
use self::fragment::Fragments;
use self::table::{Entries, Entry};
use super::samples::Sample;
use super::{DELTA, Editor, Shot, Unplayable, VodFile};
use crate::limits::DESCRIPTIONS_MAX;
use crate::writer::length;

/// A track that can be played.
struct Track<'a> {
    id: u32,
    is_enabled: bool,
    pace: Pace,
    /// A description, or the name of a codec that players do not know.
    descriptions: Vec<Result<Codec, String>>,
    /// The contents of `elst` and `stbl`.
    edits: &'a [u8],
    table: &'a [u8],
    /// Whether its frames are in another file.
    is_external: bool,
}

/// A frame that is sent.
#[derive(Clone, Copy, Debug)]
struct Timed {
    kind: Kind,
    /// When it is decoded, in milliseconds of the movie. It may be before the beginning.
    time: i64,
    /// Milliseconds from then until it is shown.
    composition: i32,
    entry: Entry,
}

/// Reads the index of a file.
#[derive(Debug)]
pub struct Reader {
    editor: Editor,
    /// The time at which the VOD file begins, in the times of its tracks.
    begins: Option<i64>,
    descriptions: BTreeMap<Kind, Descriptions>,
    fragments: Option<Fragments>,
}

impl Reader {
    /// Reads the content of `moov`. The file has `len` bytes.
    ///
    /// Of several tracks of one kind, the first one counts that is enabled: the others are languages or qualities.
    ///
    /// # Errors
    /// The file cannot be played.
    pub fn new(moov: &[u8], len: u64) -> Result<Self, Unplayable> {
        if find(moov, &[b"cmov"]).is_some() {
            return Err(Unplayable::Unsupported(
                "the index of the file is compressed",
            ));
        }
        let movie = find(moov, &[b"mvhd"]).ok_or(Unplayable::Damaged)?;
        let timescale = after_dates(movie)
            .filter(|units| *units > 0)
            .ok_or(Unplayable::Damaged)?;
        let (mut tracks, mut missing) = (Vec::new(), Vec::new());
        for trak in boxes::named(moov, b"trak") {
            match track(trak, movie, len) {
                Some(Ok(track)) => tracks.push(track),
                Some(Err(codec)) => missing.push(codec),
                // Subtitles, chapters, or damaged.
                None => {}
            }
        }
        let chosen = [Kind::Video, Kind::Audio].map(|kind| {
            let of = || tracks.iter().filter(|track| track.pace.kind == kind);
            of().find(|track| track.is_enabled).or(of().next())
        });
        if chosen.iter().all(Option::is_none) {
            return Err(unknown(missing));
        }
        let mut editor = Editor {
            has_pictures: chosen[0].is_some(),
            ..Editor::default()
        };
        editor.vod.missing = missing;
        let defaults = find(moov, &[b"mvex"]);
        let (mut descriptions, mut schedules, mut frames) = (BTreeMap::new(), vec![], vec![]);
        for track in chosen.into_iter().flatten() {
            if track.is_external {
                return Err(Unplayable::Unsupported(
                    "the file refers to media in other files",
                ));
            }
            if track.descriptions.len() > DESCRIPTIONS_MAX {
                return Err(description::TOO_MANY);
            }
            let edits = edit::read(track.edits, timescale, &track.pace)?;
            let entries = Entries::new(track.table)?;
            let mut schedule =
                Schedule::new(track.pace, edits, entries.clone(), defaults.is_some())?;
            schedules.push((track, schedule.clone()));
            let placed = entries
                .enumerate()
                .filter_map(move |(index, entry)| schedule.place(index, &entry));
            let mut placed = placed.peekable();
            let first = placed.peek().map_or(1, |it| it.entry.description);
            let all = track.descriptions.clone();
            let (own, configs) = Descriptions::begin(all, first, &mut editor.vod.forms)?;
            // Metadata first, as in FLV files.
            for config in configs.iter().rev() {
                editor.configs.note(config, &media::Limits::DEFAULT);
            }
            descriptions.insert(track.pace.kind, own);
            frames.push(placed);
        }
        let mut reader = Self {
            editor,
            begins: None,
            descriptions,
            fragments: defaults.map(|defaults| Fragments::new(defaults, schedules.into_iter())),
        };
        reader.merge(frames)?;
        Ok(reader)
    }

    /// Whether the file has fragments, each with an index: `moof`.
    #[must_use]
    pub const fn is_fragmented(&self) -> bool {
        self.fragments.is_some()
    }

    /// Reads the content of a `moof` box, which begins at this place of the file.
    ///
    /// # Errors
    /// The VOD file is too long.
    pub fn handle_fragment(&mut self, at: u64, moof: &[u8]) -> Result<(), Unplayable> {
        if let Some(fragments) = &mut self.fragments {
            fragments.read(at, moof);
        }
        self.release(false)
    }

    /// The VOD file of a file that was changed at this time: milliseconds since 1970.
    ///
    /// # Errors
    /// There is nothing to play.
    pub fn finish(mut self, changed_ms: u64) -> Result<VodFile, Unplayable> {
        self.release(true)?;
        self.editor.finish(changed_ms)
    }

    /// Adds the frames of fragments that no earlier ones can follow, or all.
    fn release(&mut self, is_last: bool) -> Result<(), Unplayable> {
        while let Some(frame) = self
            .fragments
            .as_mut()
            .and_then(|fragments| fragments.next(is_last))
        {
            self.push(&frame)?;
        }
        Ok(())
    }

    /// Adds the frames of all tracks by their time.
    fn merge(
        &mut self,
        mut tracks: Vec<Peekable<impl Iterator<Item = Timed>>>,
    ) -> Result<(), Unplayable> {
        loop {
            let next = tracks
                .iter_mut()
                .filter_map(|track| Some((track.peek()?.time, track)));
            let Some((_, track)) = next.min_by_key(|(time, _)| *time) else {
                return Ok(());
            };
            if let Some(frame) = track.next() {
                self.push(&frame)?;
            }
        }
    }

    fn push(&mut self, frame: &Timed) -> Result<(), Unplayable> {
        let Timed {
            kind,
            time,
            composition,
            entry,
        } = *frame;
        if entry.len as usize > FRAME_PAYLOAD_MAX {
            return Ok(());
        }
        let since = time.saturating_sub(*self.begins.get_or_insert(time)).max(0);
        let descriptions = self
            .descriptions
            .get_mut(&kind)
            .ok_or(Unplayable::Damaged)?;
        let (form, configs) = descriptions.select(entry.description, &mut self.editor.vod.forms)?;
        let sample = Sample {
            at: entry.at,
            len: entry.len,
            time: u32::try_from(since).map_err(|_| Unplayable::Damaged)?,
            composition,
            form: form | if entry.is_key { 0 } else { DELTA },
        };
        for (form, mut config) in configs {
            config.time = MediaTime(sample.time.into());
            let shot = Shot {
                kind: config.kind,
                class: config.class,
                bytes: length(&config),
                config: Some(&config),
            };
            self.editor.push(
                Sample {
                    len: 0,
                    form,
                    ..sample
                },
                &shot,
            )?;
        }
        let form = &self.editor.vod.forms[usize::from(form)];
        let class = match kind {
            Kind::Video if entry.is_key => Class::Key,
            Kind::Video => Class::Delta,
            Kind::Audio | Kind::Data => Class::Audio,
        };
        let head = form.heads[0].len() + 3 * usize::from(form.has_composition);
        let message = Frame {
            kind,
            class,
            slot: model::Slot(0),
            codec: model::FourCc::NONE,
            time: MediaTime(0),
            payload: Bytes::new(),
        };
        let shot = Shot {
            kind,
            class,
            bytes: length(&message) + head as u64 + u64::from(sample.len),
            config: None,
        };
        self.editor.push(sample, &shot)
    }
}

/// Why frames of these codecs cannot be played.
fn unknown(codecs: Vec<String>) -> Unplayable {
    match codecs.iter().any(|codec| codec.starts_with("enc")) {
        true => Unplayable::Encrypted,
        false if codecs.is_empty() => Unplayable::Empty,
        false => Unplayable::Codecs(codecs),
    }
}

/// A track; the name of its codec if players do not know it. `None` if it has no media.
fn track<'a>(trak: &'a [u8], movie: &[u8], len: u64) -> Option<Result<Track<'a>, String>> {
    let header = find(trak, &[b"tkhd"])?;
    let media = find(trak, &[b"mdia"])?;
    let kind = match find(media, &[b"hdlr"])?.get(8..12)? {
        b"vide" => Kind::Video,
        b"soun" => Kind::Audio,
        _ => return None,
    };
    let timescale = after_dates(find(media, &[b"mdhd"])?)?;
    let table = find(media, &[b"minf", b"stbl"])?;
    let display = Display::read(movie, header);
    let describe = |entry: boxes::Box<'_>| {
        let codec = Codec::read(entry, &display).filter(|codec| codec.form.kind == kind);
        codec.ok_or_else(|| entry.name.trim_ascii().escape_ascii().to_string())
    };
    let descriptions = boxes::all(find(table, &[b"stsd"])?.get(8..)?).take(DESCRIPTIONS_MAX + 1);
    let descriptions: Vec<_> = descriptions.map(describe).collect();
    if let Err(name) = descriptions.first()? {
        return Some(Err(name.clone()));
    }
    // A reference to the file itself has a flag, or no location.
    let is_external =
        |reference: boxes::Box<'_>| reference.content.len() > 5 && reference.content[3] & 1 == 0;
    let references = find(media, &[b"minf", b"dinf", b"dref"]).and_then(|it| it.get(8..));
    Some(Ok(Track {
        id: after_dates(header)?,
        is_enabled: header.get(3)? & 1 != 0,
        pace: Pace {
            kind,
            timescale: Some(timescale).filter(|it| *it > 0)?,
            len,
        },
        descriptions,
        edits: find(trak, &[b"edts", b"elst"]).unwrap_or_default(),
        table,
        is_external: references.is_some_and(|all| boxes::all(all).any(is_external)),
    }))
}
