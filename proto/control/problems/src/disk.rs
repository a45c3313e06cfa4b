//! Judges a folder on a disk: whether it takes files, and for how much longer.

use std::collections::VecDeque;
use std::time::Duration;

use crate::code::Code;
use crate::inspection::{Counted, Held, Inspection};

/// What the system says about a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sample {
    /// Counts the samples. It stands still while the disk does not answer.
    pub number: u64,
    /// Bytes that the server may still write.
    pub free: u64,
    /// Why no file can be created.
    pub error: Option<String>,
    /// Which folder the path names; `None` if there is none.
    pub folder: Option<FolderId>,
    /// Bytes that the server has written and will not remove again by itself.
    pub kept: u64,
}

/// Tells a folder from another one at the same path.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FolderId {
    /// Its file system.
    pub device: u64,
    /// Its inode.
    pub inode: u64,
    /// When it was created, since 1970, if the file system knows. Inodes are used again.
    pub created: Duration,
}

/// Follows one folder.
#[derive(Debug)]
pub struct Watch {
    folder: String,
    reserve: u64,
    is_log: bool,
    /// The folder that the server has begun with.
    original: Option<FolderId>,
    replaced: Held,
    samples: Counted,
    marks: VecDeque<Mark>,
}

#[derive(Clone, Copy, Debug)]
struct Mark {
    at: Duration,
    free: u64,
    kept: u64,
}

/// Over this time, a steady loss of space is a trend even if another program causes it. Over a shorter time, only the server's
/// own writes count: other programs write in bursts.
const TREND: Duration = Duration::from_secs(15 * 60);

/// The distance of the marks.
const MARK_EVERY: Duration = Duration::from_secs(10);

impl Watch {
    /// The server stops writing to `folder` when less than `reserve` bytes are free. `is_log` says that it holds the Raft log, whose
    /// open files do not follow to another folder.
    #[must_use]
    pub fn new(folder: String, reserve: u64, is_log: bool) -> Self {
        Self {
            folder,
            reserve,
            is_log,
            original: None,
            replaced: Held::default(),
            samples: Counted::default(),
            marks: VecDeque::new(),
        }
    }

    /// Judges the newest sample.
    pub fn inspect(&mut self, sample: &Sample, inspection: &mut Inspection) {
        let unanswered = self.samples.still_for(sample.number, inspection);
        let full_in = self.forecast(sample, inspection);
        let is_lost = self.is_lost(sample, inspection);
        let (folder, free, settings) = (&self.folder, size(sample.free), inspection.settings);
        let (code, cause) = if unanswered >= settings.stall {
            let cause = format!("The disk of {folder} does not answer.");
            (Code::DiskStalled, cause)
        } else if sample.number == 0 {
            return;
        } else if let Some(error) = &sample.error {
            let cause = format!("No file can be created in {folder}: {error}.");
            (Code::DiskUnwritable, cause)
        } else if is_lost {
            let loss = match self.is_log {
                true => "Keys, objects and rules of this origin will be gone after its restart",
                false => "Its earlier recordings are gone",
            };
            (
                Code::FolderLost,
                format!("{folder} was removed, replaced or unmounted. {loss}."),
            )
        } else if sample.free <= self.reserve {
            let reserve = size(self.reserve);
            let cause = format!(
                "The disk of {folder} is full: {free} are free, and the server needs more than {reserve}."
            );
            (Code::DiskFull, cause)
        } else if let Some(time) = full_in.filter(|time| *time < settings.disk) {
            let time = match time.as_secs() / 3600 {
                0 => "less than an hour".to_owned(),
                1 => "about an hour".to_owned(),
                hours => format!("about {hours} hours"),
            };
            let cause =
                format!("The disk of {folder} has {free} free, and will be full in {time}.");
            (Code::DiskLow, cause)
        } else if sample.free - self.reserve < self.reserve / 2 {
            let cause = format!("The disk of {folder} has only {free} free.");
            (Code::DiskLow, cause)
        } else {
            return;
        };
        inspection.find_here(code, folder, &cause);
    }

    /// Recording goes on in a new folder, so one on the same disk is accepted after a while.
    fn is_lost(&mut self, sample: &Sample, inspection: &Inspection) -> bool {
        self.original = self.original.or(sample.folder);
        let replaced = self
            .replaced
            .held_for(self.original != sample.folder, inspection);
        let is_same_disk = sample
            .folder
            .zip(self.original)
            .is_none_or(|(now, before)| now.device == before.device);
        if !self.is_log && is_same_disk && replaced >= inspection.settings.remember {
            self.original = sample.folder;
        }
        self.original != sample.folder
    }

    /// When the disk will be full at the present rate.
    fn forecast(&mut self, sample: &Sample, inspection: &Inspection) -> Option<Duration> {
        let at = inspection.now.uptime;
        if sample.number > 0 && self.marks.back().is_none_or(|it| it.at + MARK_EVERY <= at) {
            let (free, kept) = (sample.free, sample.kept);
            self.marks.push_back(Mark { at, free, kept });
        }
        while self.marks.get(1).is_some_and(|it| it.at + TREND <= at) {
            self.marks.pop_front();
        }
        let first = self.marks.front()?;
        let span = Some(at - first.at).filter(|span| *span >= inspection.settings.stall)?;
        let mut lost = first.free.saturating_sub(sample.free);
        if span < TREND {
            // The origin also stores the copies of other origins.
            lost = lost.min(sample.kept.saturating_sub(first.kept).saturating_mul(2));
        }
        let left = u128::from(sample.free.saturating_sub(self.reserve));
        let ms = (left * span.as_millis()).checked_div(lost.into())?;
        Some(Duration::from_millis(ms.try_into().ok()?))
    }
}

/// Decides whether an origin asks edges to record their streams elsewhere.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    reserve: u64,
    segment: u64,
    is_full: bool,
}

impl Room {
    /// A full disk takes streams again when it has room for this many segments. Otherwise each segment that retention removes
    /// would move them back and forth.
    const SEGMENTS_AFTER_FULL: u64 = 4;

    /// The disk is full with `reserve` bytes free. `segment` is the usual size of a segment.
    #[must_use]
    pub const fn new(reserve: u64, segment: u64) -> Self {
        Self {
            reserve,
            segment,
            is_full: false,
        }
    }

    /// Takes the free bytes of a sample; `None` if the folder is not writable.
    pub fn takes_segments(&mut self, free: Option<u64>) -> bool {
        let Some(free) = free else {
            return false;
        };
        let margin = u64::from(self.is_full) * Self::SEGMENTS_AFTER_FULL * self.segment;
        self.is_full = free <= self.reserve.saturating_add(margin);
        !self.is_full
    }
}

/// A size with few digits, so that a cause rarely changes.
fn size(bytes: u64) -> String {
    match bytes >> 20 {
        0 => format!("{} KiB", bytes >> 10),
        mebibytes @ 1..1024 => format!("{mebibytes} MiB"),
        mebibytes => format!(
            "{}.{} GiB",
            mebibytes >> 10,
            ((mebibytes & 1023) * 10) >> 10
        ),
    }
}
