//! Decides which file each frame of a recording goes into.
//!
//! A track that no longer fits its file begins the next one. The other track follows at a frame where decoders can begin, so
//! every frame is in exactly one file and can be decoded there.

use std::sync::Arc;

use bytes::Bytes;

use super::Excerpt;
use super::codecs::{self, Fit};
use super::limits::{ENTRIES_MAX, FILES_MAX};
use super::sources::{Omission, Omitted, Sample, Source, Sources, VIDEO};

/// If a track changes within so many frames, it does not follow the other track into a file that it would end again.
const LOOKAHEAD: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct Router {
    sources: Sources,
    files: Vec<Outline>,
    /// The file that each track is in.
    cursors: [usize; 2],
    /// The number of the next frame.
    next: u64,
}

/// The tracks and the frames of one file.
#[derive(Clone, Debug, Default)]
pub(super) struct Outline {
    /// The sample entries of each track.
    pub(super) tracks: [Vec<Arc<Source>>; 2],
    pub(super) taken: Taken,
    /// The source of the newest frame of each track, and its entry.
    newest: [Option<(Arc<Source>, usize)>; 2],
}

/// A set of frame numbers, with one bit for each.
#[derive(Clone, Debug, Default)]
pub(super) struct Taken {
    first: u64,
    bits: Vec<u8>,
}

/// A frame with its place.
#[derive(Debug)]
pub(super) struct Routed {
    pub(super) sample: Sample,
    pub(super) file: usize,
    /// The index of its sample entry.
    pub(super) entry: usize,
}

impl Router {
    /// Places the next frames. Also returns the number of the excerpt's first frame.
    pub(super) fn route(&mut self, excerpt: &Excerpt<'_>) -> (u64, Vec<Routed>) {
        let first = self.next;
        self.next += excerpt.frames.len() as u64;
        let samples = self.sources.read(excerpt);
        if self.files.is_empty() && !samples.is_empty() {
            self.files.push(Outline::default());
        }
        // The next frame of the other track, after the frames in a row of this one.
        let mut other = 0;
        let mut places = Vec::with_capacity(samples.len());
        for (index, sample) in samples.iter().enumerate() {
            if other <= index {
                let rest = samples[index..].iter();
                other = index + rest.take_while(|it| it.lane == sample.lane).count();
            }
            let file = self.file_of(sample, &samples[index..], samples.get(other));
            if file == FILES_MAX {
                let (frame, _) = excerpt.frames[sample.index];
                self.sources.omit(frame, Omission::Files);
                places.push(None);
                continue;
            }
            if file == self.files.len() {
                self.files.push(Outline::default());
            }
            self.cursors[sample.lane] = file;
            let entry = self.files[file].add(first + sample.index as u64, sample);
            places.push(Some((file, entry)));
        }
        let routed = samples.into_iter().zip(places);
        let routed = routed.filter_map(|(sample, place)| {
            let (file, entry) = place?;
            Some(Routed {
                sample,
                file,
                entry,
            })
        });
        (first, routed.collect())
    }

    /// The index of a frame's file, which may be the next one.
    fn file_of(&self, sample: &Sample, rest: &[Sample], other: Option<&Sample>) -> usize {
        let (own, newest) = (self.cursors[sample.lane], self.files.len() - 1);
        let fits = |file: usize, sample| self.files[file].entry(sample).is_some();
        if own == newest {
            // A publish with another sample rate begins its file with its first key frame, which comes before its audio.
            let other_changes = sample.is_key && other.is_some_and(|it| !fits(newest, it));
            let moves = !fits(own, sample) || other_changes && newest + 1 < FILES_MAX;
            return own + usize::from(moves);
        }
        if !fits(own, sample) {
            return newest + usize::from(!fits(newest, sample));
        }
        let changes_soon = || {
            let soon = rest.iter().take(LOOKAHEAD);
            let mut soon = soon.filter(|it| it.lane == sample.lane);
            soon.any(|it| !fits(own, it))
        };
        let has_begun = !self.files[own].tracks[sample.lane].is_empty();
        match !has_begun || sample.is_key && !changes_soon() {
            true => newest,
            false => own,
        }
    }

    pub(super) fn files(&self) -> &[Outline] {
        &self.files
    }

    pub(super) fn memory(&self) -> usize {
        self.files.iter().map(|file| file.taken.memory()).sum()
    }

    pub(super) fn finish(self) -> (Vec<Outline>, Vec<Omitted>) {
        (self.files, self.sources.omitted)
    }
}

impl Outline {
    /// The index of the sample entry for a frame, which may be the next one. `None` if the frame needs another file.
    pub(super) fn entry(&self, Sample { lane, source, .. }: &Sample) -> Option<usize> {
        if let Some((newest, entry)) = &self.newest[*lane]
            && Arc::ptr_eq(newest, source)
        {
            return Some(*entry);
        }
        let entries = &self.tracks[*lane];
        for (index, known) in entries.iter().enumerate() {
            match codecs::fit(known, source) {
                Fit::Same => return Some(index),
                Fit::OtherEntry => {}
                Fit::OtherFile => return None,
            }
        }
        Some(entries.len()).filter(|next| *next < ENTRIES_MAX)
    }

    fn add(&mut self, number: u64, sample: &Sample) -> usize {
        let entry = self.entry(sample).unwrap_or_default();
        let entries = &mut self.tracks[sample.lane];
        if entry == entries.len() {
            entries.push(sample.source.clone());
        }
        self.newest[sample.lane] = Some((sample.source.clone(), entry));
        self.taken.insert(number);
        entry
    }

    /// The parameter sets that key frames repeat, for each sample entry of the video track.
    ///
    /// Chromium reads only the first entry. So if there are several, all key frames have their sets, also those of the first
    /// entry: a viewer may seek back.
    pub(super) fn repeated_sets(&self) -> Vec<Option<Bytes>> {
        match &self.tracks[VIDEO][..] {
            [_] => Vec::new(),
            all => all.iter().map(|it| codecs::sets(&it.track)).collect(),
        }
    }
}

impl Taken {
    /// Adds a number that is greater than all before.
    fn insert(&mut self, number: u64) {
        if self.bits.is_empty() {
            self.first = number;
        }
        if let Some((byte, bit)) = self.locate(number) {
            self.bits.resize(byte + 1, 0);
            self.bits[byte] |= bit;
        }
    }

    pub(super) fn has(&self, number: u64) -> bool {
        let has = |(byte, bit): (usize, u8)| self.bits.get(byte).is_some_and(|it| it & bit != 0);
        self.locate(number).is_some_and(has)
    }

    fn locate(&self, number: u64) -> Option<(usize, u8)> {
        let index = usize::try_from(number.checked_sub(self.first)?).ok()?;
        Some((index / 8, 1 << (index % 8)))
    }

    pub(super) const fn memory(&self) -> usize {
        self.bits.len()
    }
}
