//! MP4 files with one fragment for each excerpt, whose tracks are known from only some of the excerpts.

use bytes::Bytes;
use shiguredo_mp4::boxes::{MfhdBox, MoofBox, TrafBox, TrunBox, TrunSample};
use shiguredo_mp4::{Encode as _, SampleFlags};

use super::boxes::{self, Timing};
use super::clock::{Clock, millis, units};
use super::router::{Outline, Router};
use super::sources::{AUDIO, Omitted, Sample, Sources, VIDEO};
use super::{Excerpt, codecs};
use crate::fragment::traf;

/// Audio and video alternate after so many milliseconds, so that players read the file in order.
const CHUNK_MS: i64 = 500;

/// ISO/IEC 14496-12, 8.8.3.1: depends on no other frame.
const KEY: SampleFlags = SampleFlags::new(0x0200_0000);
/// Depends on others, and is no sync sample.
const DELTA: SampleFlags = SampleFlags::new(0x0101_0000);

const MDAT_HEADER: usize = 8;

/// Learns the files of a recording and their tracks from the excerpts around its changes.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    router: Router,
    /// The earliest decoding time in each file.
    begins_ms: Vec<i64>,
}

/// A file with fragments.
#[derive(Clone, Debug)]
pub struct Fragmented {
    /// `ftyp` and `moov`.
    pub init: Bytes,
    /// The time of the recording at which the file begins.
    pub begin_ms: i64,
    outline: Outline,
}

/// `moof` and `mdat`.
#[derive(Clone, Debug, Default)]
pub struct Fragment {
    /// The bytes, of which there are none if the file has no frame of the excerpt.
    pub parts: Vec<Bytes>,
    /// Frames of tracks that the survey has not seen, which the fragment lacks.
    pub unforeseen: usize,
}

/// A frame in a fragment.
struct Placed {
    sample: Sample,
    entry: usize,
    begins: i64,
    duration: u32,
    /// Parameter sets that are inserted.
    sets: Bytes,
}

impl Survey {
    /// Adds an excerpt. Returns the number of its first frame, and the indexes of the files that have frames of it.
    pub fn push(&mut self, excerpt: &Excerpt<'_>) -> (u64, Vec<usize>) {
        let (first, routed) = self.router.route(excerpt);
        self.begins_ms.resize(self.router.files().len(), i64::MAX);
        let mut files = Vec::new();
        for frame in routed {
            let begin = &mut self.begins_ms[frame.file];
            *begin = frame.sample.ms.min(*begin);
            if !files.contains(&frame.file) {
                files.push(frame.file);
            }
        }
        (first, files)
    }

    /// The index of the file that the excerpts between this one and the next belong to.
    #[must_use]
    pub const fn newest(&self) -> usize {
        self.begins_ms.len().saturating_sub(1)
    }

    /// Bytes that it takes in memory.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.router.memory()
    }

    /// The files, and the tracks that they lack. There is no file if MP4 can carry none of the frames.
    #[must_use]
    pub fn finish(self) -> (Vec<Fragmented>, Vec<Omitted>) {
        let (outlines, omitted) = self.router.finish();
        let files = outlines.into_iter().zip(self.begins_ms);
        let files = files.map(|(outline, begin_ms)| {
            let tracks = outline.tracks.iter().filter(|it| !it.is_empty()).zip(1..);
            let tracks = tracks.map(|(sources, id)| {
                boxes::track(id, sources, boxes::no_samples(sources), Timing::default())
            });
            Some(Fragmented {
                init: boxes::init(tracks.collect::<Option<_>>()?)?,
                begin_ms,
                outline,
            })
        });
        (files.collect::<Option<_>>().unwrap_or_default(), omitted)
    }
}

impl Fragmented {
    /// The fragment with this `number`, of at most `len_max` bytes. `surveyed` is the number of the excerpt's first frame, if
    /// the survey has had it. `None` if the frames need more bytes.
    #[must_use]
    pub fn fragment(
        &self,
        (number, excerpt): (u32, &Excerpt<'_>),
        surveyed: Option<u64>,
        len_max: usize,
    ) -> Option<Fragment> {
        let (mut placed, unforeseen) = self.place(excerpt, surveyed);
        if placed.is_empty() {
            let parts = Vec::new();
            return Some(Fragment { parts, unforeseen });
        }
        let mut parts = self.encode(number, &placed)?;
        let len = |parts: &[Bytes]| parts.iter().map(Bytes::len).sum::<usize>();
        if len(&parts) > len_max {
            // With very many key frames there is room for parameter sets only where they change.
            let mut entry = None;
            for frame in placed.iter_mut().filter(|it| it.sample.lane == VIDEO) {
                if entry.replace(frame.entry) == Some(frame.entry) {
                    frame.sets.clear();
                }
            }
            parts = self.encode(number, &placed)?;
        }
        (len(&parts) <= len_max).then_some(Fragment { parts, unforeseen })
    }

    /// The frames that the file has of an excerpt in the order of the fragment, and how many are unforeseen.
    fn place(&self, excerpt: &Excerpt<'_>, surveyed: Option<u64>) -> (Vec<Placed>, usize) {
        let Outline { tracks, taken, .. } = &self.outline;
        let mut sources = Sources {
            current: tracks.each_ref().map(|entries| entries.last().cloned()),
            omitted: Vec::new(),
        };
        let repeated = self.outline.repeated_sets();
        let mut lanes: [(Option<Clock>, Vec<Placed>); 2] = Default::default();
        let mut unforeseen = 0;
        for sample in sources.read(excerpt) {
            if surveyed.is_some_and(|first| !taken.has(first + sample.index as u64)) {
                continue;
            }
            let (lane, track) = (sample.lane, &sample.source.track);
            let entry = self.outline.entry(&sample);
            let Some(entry) = entry.filter(|_| !tracks[lane].is_empty()) else {
                unforeseen += 1;
                continue;
            };
            // Decoders follow the frames even if `moov` lacks their entry.
            let (entry, sets) = match entry < tracks[lane].len() {
                true => (entry, repeated.get(entry).cloned().flatten()),
                false => (0, codecs::sets(track)),
            };
            let (clock, placed) = &mut lanes[lane];
            let is_start = sample.is_key || placed.last().is_none_or(|it| it.entry != entry);
            let sets = sets.filter(|_| lane == VIDEO && is_start);
            let clock = clock.get_or_insert_with(|| Clock::new(track.timescale));
            let length = (lane == AUDIO).then(|| track.length(&sample.content.data));
            let stamped = units(sample.ms.saturating_sub(self.begin_ms), track.timescale);
            let (begins, duration) = clock.place(stamped.max(0), length);
            if let Some((before, duration)) = placed.last_mut().zip(duration) {
                before.duration = duration;
            }
            placed.push(Placed {
                sample,
                entry,
                begins,
                duration: 0,
                sets: sets.unwrap_or_default(),
            });
        }
        let mut all = Vec::new();
        for (clock, mut placed) in lanes {
            if let Some((clock, last)) = clock.zip(placed.last_mut()) {
                last.duration = clock.last_duration(excerpt.end_ms.saturating_sub(self.begin_ms));
            }
            all.append(&mut placed);
        }
        all.sort_by_key(|it| millis(it.begins, it.sample.source.track.timescale) / CHUNK_MS);
        (all, unforeseen)
    }

    fn encode(&self, sequence_number: u32, placed: &[Placed]) -> Option<Vec<Bytes>> {
        let has_video = !self.outline.tracks[VIDEO].is_empty();
        let mut lanes: [Vec<TrafBox>; 2] = Default::default();
        let (mut parts, mut len) = (vec![Bytes::new()], 0);
        for run in placed.chunk_by(|a, b| (a.sample.lane, a.entry) == (b.sample.lane, b.entry)) {
            let (lane, entry) = (run[0].sample.lane, u32::try_from(run[0].entry + 1).ok()?);
            let trafs = &mut lanes[lane];
            let is_same = |it: &TrafBox| it.tfhd_box.sample_description_index == Some(entry);
            if !trafs.last().is_some_and(is_same) {
                let id = 1 + u32::from(lane == AUDIO && has_video);
                trafs.push(traf(id, Some(entry), run[0].begins.unsigned_abs()));
            }
            trafs.last_mut()?.trun_boxes.push(TrunBox {
                data_offset: Some(i32::try_from(len).ok()?),
                first_sample_flags: None,
                samples: run.iter().map(Placed::describe).collect(),
            });
            for Placed { sample, sets, .. } in run {
                let mut data = sample.content.data.clone();
                len += sets.len() + data.len();
                if !sets.is_empty() {
                    parts.push(data.split_to(codecs::delimiter_len(sample.source.codec, &data)));
                    parts.push(sets.clone());
                }
                parts.push(data);
            }
        }
        let mut moof = MoofBox {
            mfhd_box: MfhdBox { sequence_number },
            traf_boxes: lanes.concat(),
            unknown_boxes: Vec::new(),
        };
        let media = i32::try_from(moof.encode_to_vec().ok()?.len() + MDAT_HEADER).ok()?;
        for run in moof.traf_boxes.iter_mut().flat_map(|it| &mut it.trun_boxes) {
            run.data_offset = Some(run.data_offset?.checked_add(media)?);
        }
        let mut header = moof.encode_to_vec().ok()?;
        header.extend(u32::try_from(len + MDAT_HEADER).ok()?.to_be_bytes());
        header.extend(b"mdat");
        parts[0] = header.into();
        Some(parts)
    }
}

impl Placed {
    fn describe(&self) -> TrunSample {
        let Sample { content, lane, .. } = &self.sample;
        let flags = if self.sample.is_key { KEY } else { DELTA };
        TrunSample {
            duration: Some(self.duration),
            size: u32::try_from(self.sets.len() + content.data.len()).ok(),
            flags: (*lane == VIDEO).then_some(flags),
            composition_time_offset: (*lane == VIDEO).then_some(content.composition_ms.into()),
        }
    }
}
