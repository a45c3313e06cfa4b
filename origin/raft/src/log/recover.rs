//! Opens a log: reads the files, verifies them, and finds the end.
//!
//! Data that is read may be in the page cache and not on disk: the previous process was killed
//! between a write and its sync, or the sync failed. Linux counts pages as written after a failed
//! sync, so another sync proves nothing; they must be written again. An opened log must be durable
//! as a whole, so its last frame is written again and synced first. Every other frame was synced
//! before the next one was written. The frame is written in place, which needs no free space.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use member::limits::TAIL_BYTES;

use super::aside;
use super::aside::names;
use super::disk::{Disk, DiskFile, write_all};
use super::frame::{self, BadHead, HEAD_BYTES, Read, Record, SegmentId};
use super::snapshot;
use super::stamp::{self, Stamp};
use super::terms::Terms;
use super::{
    Entry, Error, Found, Log, NEXT_SEGMENT, Owner, RESTORE, RESTORING, Recovered, Segment,
    create_segment, segment_name,
};

pub(super) fn open(
    mut disk: Box<dyn Disk>,
    owner: Owner,
    fresh: u64,
    segment_bytes: u64,
) -> Result<(Log, Recovered), Error> {
    aside::finish(disk.as_mut())?;
    let found = names(disk.as_ref())?;
    if owner != Owner::NOBODY && found.iter().any(|name| name == RESTORING) {
        return Err(Error::Restoring);
    }
    let Stamp { owner, instance } = match stamp::read(disk.as_mut(), &found, &owner)? {
        Some(stamp) => stamp,
        None => begin(disk.as_mut(), &found, owner, fresh)?,
    };
    let names = sweep(disk.as_mut())?;
    let states = Candidates::verify(disk.as_ref(), instance, &names)?;
    let mut replay = Replay::new(disk.as_mut(), instance);
    replay.state = states.whole.map_or(0, |(index, _)| index);
    replay.segments(&names)?;
    let Replay {
        last_frame,
        is_torn,
        segments,
        len,
        sequence,
        begins,
        before,
        entries,
        hard_state,
        ..
    } = replay;
    let Some(last_segment) = segments.last() else {
        return Err(Error::Gap {
            file: segment_name(1),
            what: "no segment is left".into(),
        });
    };
    let name = segment_name(last_segment.number);
    let mut file = disk
        .edit(&name)
        .map_err(|source| Error::io("open", &name, source))?;
    rewrite(file.as_mut(), &last_frame, len, is_torn)
        .and_then(|()| disk.sync_dir())
        .map_err(|source| Error::io("rewrite", &name, source))?;
    drop(last_frame);
    let mut log = Log {
        disk,
        owner,
        instance,
        segment_bytes,
        segments,
        file,
        len,
        sequence,
        terms: Terms::after(before.0, before.1),
        hard_state: hard_state.clone(),
        pending: false,
        failed: false,
        buffer: Vec::new(),
        progress: Arc::default(),
        installed: Arc::default(),
        obsolete: Vec::new(),
        syncs: None,
        supervisor: None,
        rotate_at: segment_bytes,
        reserved_to: 0,
    };
    log.fill_reserve();
    for entry in &entries {
        log.terms.push(entry.index, entry.term);
    }
    let snapshot = states.pick(&mut log, begins)?;
    let mut recovered = Recovered {
        hard_state,
        snapshot,
        before,
        entries: entries.into(),
    };
    if let Some(snapshot) = &recovered.snapshot
        && log.terms.of(snapshot.index) != Some(snapshot.term)
    {
        // It came from another origin, and a crash preceded the log's record of it.
        log.restart(snapshot.index, snapshot.term)?;
        recovered.before = (snapshot.index, snapshot.term);
        recovered.entries.clear();
    }
    Ok((log, recovered))
}

/// Makes a segment end durably at `len`, with this frame. A crash meanwhile does no harm, because the bytes stay the same.
fn rewrite(file: &mut dyn DiskFile, frame: &[u8], len: u64, is_torn: bool) -> std::io::Result<()> {
    if is_torn {
        file.truncate(len)?;
    }
    file.seek(len - frame.len() as u64)?;
    write_all(file, frame)?;
    file.sync()
}

/// Removes incomplete files, which may be as large as a snapshot. Returns the names of the others.
fn sweep(disk: &mut dyn Disk) -> Result<Vec<String>, Error> {
    let mut names = names(disk)?;
    for part in names.extract_if(.., |name| {
        [snapshot::OWN, snapshot::ARRIVED, NEXT_SEGMENT].contains(&name.as_str())
    }) {
        disk.remove(&part)
            .map_err(|source| Error::io("remove", &part, source))?;
    }
    Ok(names)
}

/// Creates a log. The stamp is written last: it implies that the log exists.
fn begin(disk: &mut dyn Disk, names: &[String], owner: Owner, fresh: u64) -> Result<Stamp, Error> {
    if names.iter().any(|name| name == RESTORE) {
        return Err(Error::NothingToRestore);
    }
    let first = segment_name(1);
    let segment_id = SegmentId {
        number: 1,
        instance: fresh,
    };
    for name in names {
        let ours = *name == first
            && disk
                .read(name)
                .is_ok_and(|bytes| bytes.len() <= incomplete_bytes());
        if !ours
            && ![stamp::UNFINISHED, RESTORING].contains(&name.as_str())
            && !aside::is_aside(name)
        {
            return Err(Error::Broken {
                file: stamp::FILE.into(),
                offset: 0,
                what: if name.ends_with(".log") || name.ends_with(".snapshot") {
                    "it is missing beside a log"
                } else {
                    "it is missing, and the folder contains other files"
                },
            });
        }
    }
    create_segment(disk, &first, segment_id, (0, 0), None)?;
    disk.sync_dir()
        .map_err(|source| Error::io("create", &first, source))?;
    stamp::write(disk, &owner, fresh)?;
    Ok(Stamp {
        owner,
        instance: fresh,
    })
}

/// The size of a first segment to which nothing was ever added.
fn incomplete_bytes() -> usize {
    let segment_id = SegmentId {
        number: 1,
        instance: 0,
    };
    let mut bytes = segment_id.head();
    let at = bytes.len() as u64;
    let records = [Record::Begin { index: 0, term: 0 }];
    frame::write(segment_id, 0, &records, at, &mut bytes);
    bytes.len()
}

/// The segments, read one after another.
struct Replay<'a> {
    disk: &'a mut dyn Disk,
    instance: u64,
    /// The last valid frame. The first one of a segment includes the segment's head.
    last_frame: Bytes,
    /// Whether an incomplete frame follows it.
    is_torn: bool,
    segments: Vec<Segment>,
    /// Length of the last segment.
    len: u64,
    sequence: u64,
    /// The snapshot from which the log continues includes everything up to here.
    state: u64,
    /// The entry before the first that is on the disk.
    begins: u64,
    before: (u64, u64),
    /// Entries after `before`, possibly not all.
    entries: VecDeque<Entry>,
    /// Bytes of the entries.
    held: usize,
    hard_state: Option<Bytes>,
}

impl<'a> Replay<'a> {
    fn new(disk: &'a mut dyn Disk, instance: u64) -> Self {
        Self {
            disk,
            instance,
            last_frame: Bytes::new(),
            is_torn: false,
            segments: Vec::new(),
            len: 0,
            sequence: 0,
            state: 0,
            begins: 0,
            before: (0, 0),
            entries: VecDeque::new(),
            held: 0,
            hard_state: None,
        }
    }

    fn segments(&mut self, names: &[String]) -> Result<(), Error> {
        let mut numbers: Vec<u64> = names
            .iter()
            .filter_map(|name| name.strip_suffix(".log")?.parse().ok())
            .collect();
        numbers.sort_unstable();
        for (at, &number) in numbers.iter().enumerate() {
            if let Some(before) = self.segments.last()
                && before.number + 1 != number
            {
                return Err(Error::Gap {
                    file: segment_name(number),
                    what: format!("{} is missing", segment_name(before.number + 1)),
                });
            }
            self.segment(number, at + 1 == numbers.len())?;
        }
        Ok(())
    }

    fn segment(&mut self, number: u64, is_last: bool) -> Result<(), Error> {
        let name = segment_name(number);
        let segment_id = SegmentId {
            number,
            instance: self.instance,
        };
        let bytes = self
            .disk
            .read(&name)
            .map(Bytes::from)
            .map_err(|source| Error::io("read", &name, source))?;
        let broken = |offset: usize, what| Error::Broken {
            file: name.clone(),
            offset: offset as u64,
            what,
        };
        // The first segment was complete before the stamp was written.
        let may_be_incomplete = is_last && !self.segments.is_empty();
        match frame::check_head(&bytes, segment_id) {
            Ok(()) => {}
            Err(BadHead::Torn) if may_be_incomplete => return self.incomplete(&name),
            Err(BadHead::Torn) => return Err(broken(0, "its head is incomplete")),
            Err(BadHead::Broken) => return Err(broken(0, "the checksum of its head is wrong")),
            Err(BadHead::Foreign) => return Err(broken(0, "it belongs to another folder")),
            Err(BadHead::Version) => {
                let found = bytes.get(..16).unwrap_or_default();
                return Err(Error::Version {
                    file: name,
                    found: String::from_utf8_lossy(found).into_owned(),
                });
            }
        }
        let (mut at, mut last_frame) = (HEAD_BYTES, 0);
        let mut sequence = 0;
        loop {
            match frame::read(&bytes, at, segment_id, sequence) {
                Read::Frame { records, next } => {
                    for (nth, record) in records.into_iter().enumerate() {
                        let first = sequence == 0 && nth == 0;
                        self.record(record, first, number, &name)?;
                    }
                    last_frame = if sequence == 0 { 0 } else { at };
                    at = next;
                    sequence += 1;
                }
                Read::End if sequence == 0 && may_be_incomplete => return self.incomplete(&name),
                Read::End if sequence == 0 => return Err(broken(at, "it is empty")),
                Read::End => break,
                Read::Torn if sequence == 0 && may_be_incomplete => return self.incomplete(&name),
                Read::Torn if is_last && sequence > 0 => {
                    let lost = bytes.len() - at;
                    tracing::warn!(
                        file = name,
                        offset = at,
                        bytes = lost,
                        "removed the incomplete end of the log"
                    );
                    break;
                }
                Read::Torn => return Err(broken(at, "it ends too early")),
                Read::Broken(what) => return Err(broken(at, what)),
            }
        }
        self.last_frame = bytes.slice(last_frame..at);
        self.is_torn = at < bytes.len();
        self.len = at as u64;
        self.sequence = sequence;
        Ok(())
    }

    /// A crash preceded the sync of the segment.
    fn incomplete(&mut self, name: &str) -> Result<(), Error> {
        tracing::warn!(file = name, "removed an incomplete segment");
        self.disk
            .remove(name)
            .and_then(|()| self.disk.sync_dir())
            .map_err(|source| Error::io("remove", name, source))
    }

    fn record(
        &mut self,
        record: Record,
        first: bool,
        number: u64,
        name: &str,
    ) -> Result<(), Error> {
        let gap = |what: String| {
            Err(Error::Gap {
                file: name.to_owned(),
                what,
            })
        };
        match record {
            Record::Begin { index, term } if first => {
                if self.segments.is_empty() {
                    self.before = (index, term);
                    self.begins = index;
                } else if self.last() != (index, term) {
                    let (have, of) = self.last();
                    return gap(format!(
                        "it begins after entry {index} of term {term}, but the previous one ends with \
                         {have} of term {of}"
                    ));
                }
                self.segments.push(Segment {
                    number,
                    begin: index,
                });
            }
            Record::Begin { .. } => return gap("a segment begins twice".into()),
            _ if first => return gap("its first record is missing".into()),
            Record::Restart { index, term } => {
                self.clear((index, term));
                self.begins = index;
            }
            Record::Truncate { index, term } => match index.checked_sub(self.before.0) {
                Some(keep) => {
                    let keep = usize::try_from(keep).unwrap_or(usize::MAX);
                    while self.entries.len() > keep {
                        let last = self.entries.pop_back();
                        self.held -= last.map_or(0, |last| last.payload.len());
                    }
                }
                // The replaced entries were in deleted segments: a snapshot includes their
                // replacements.
                None => {
                    self.clear((index, term));
                    self.begins = self.begins.min(index);
                }
            },
            Record::Entry {
                index,
                term,
                payload,
            } => {
                let (last, _) = self.last();
                if index != last + 1 {
                    return gap(format!("entry {index} follows entry {last}"));
                }
                self.held += payload.len();
                self.entries.push_back(Entry {
                    index,
                    term,
                    // The entries refer to the buffer of their whole segment.
                    payload: Bytes::copy_from_slice(&payload),
                });
                self.trim();
            }
            Record::HardState(hard_state) => {
                self.hard_state = Some(Bytes::copy_from_slice(&hard_state));
            }
        }
        Ok(())
    }

    fn clear(&mut self, before: (u64, u64)) {
        self.entries.clear();
        self.held = 0;
        self.before = before;
    }

    /// Of the entries that the snapshot includes, only the newest are kept, for members that lag.
    fn trim(&mut self) {
        while self.held > TAIL_BYTES
            && let Some(first) = self.entries.pop_front_if(|first| first.index <= self.state)
        {
            self.held -= first.payload.len();
            self.before = (first.index, first.term);
        }
    }

    fn last(&self) -> (u64, u64) {
        self.entries
            .back()
            .map_or(self.before, |last| (last.index, last.term))
    }
}

/// The existing snapshots, as far as they were read.
struct Candidates {
    /// The newest valid one.
    whole: Option<(u64, u64)>,
    /// Newer ones that are damaged, the newest first.
    damaged: Vec<((u64, u64), Error)>,
}

impl Candidates {
    fn verify(disk: &dyn Disk, instance: u64, names: &[String]) -> Result<Self, Error> {
        let mut damaged = Vec::new();
        for at in snapshot::list(names) {
            match snapshot::verify(disk, instance, at) {
                Ok(()) => {
                    let whole = Some(at);
                    return Ok(Self { whole, damaged });
                }
                Err(error @ Error::Broken { .. }) => damaged.push((at, error)),
                Err(error) => return Err(error),
            }
        }
        let whole = None;
        Ok(Self { whole, damaged })
    }

    /// The newest valid snapshot from which the log, which `begins` after some entry, continues.
    fn pick(self, log: &mut Log, begins: u64) -> Result<Option<Found>, Error> {
        let (mut damaged, mut first) = (Vec::new(), None);
        for (at, error) in self.damaged {
            if at.0 > log.last() {
                // A snapshot from another origin, whose entries this log never had.
                return Err(error);
            }
            tracing::error!(%error, "a snapshot is damaged; trying the previous one");
            damaged.push(at);
            first.get_or_insert(error);
        }
        let gap = |what| Error::Gap {
            file: segment_name(log.segments.first().map_or(1, |first| first.number)),
            what,
        };
        let why = match self.whole {
            Some((index, _)) if begins > index => Some(format!(
                "the newest snapshot ends with entry {index}, but the log begins after {begins}"
            )),
            None if begins > 0 => Some(format!(
                "there is no snapshot, but the log begins after {begins}"
            )),
            Some(_) | None => None,
        };
        if let Some(why) = why {
            return Err(first.unwrap_or_else(|| gap(why)));
        }
        for at in damaged {
            snapshot::set_aside(log.disk.as_mut(), at)?;
        }
        Ok(self.whole.map(|(index, term)| Found { index, term }))
    }
}
