//! The row in which release 0.4.0 has stored the titles, hidden and deleted sessions of one stream.
//!
//! The row still applies to segments without a [label](crate::broadcast::Label). It is changed only while an origin runs 0.4.0.

mod span;

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use ledger::tables::Schema;
use model::Epoch;
use model::leb128::{put, take};

pub(crate) use self::span::{DATING_MS, Publish, Span};
use crate::segment_name::Segment;

/// Characters of a title.
pub const TITLE_CHARS_MAX: usize = 200;

/// Bytes of the row up to which titles are added. The rest is kept for hiding and deleting.
const TITLED_BYTES_MAX: usize = 48 << 10;

/// Bytes of the row up to which sessions are hidden and deleted. The rest is kept for stops and reconnects, which are never
/// refused.
const CHANGED_BYTES_MAX: usize = 60 << 10;

const ROW_BYTES_MAX: usize = ledger::limits::ROW_BYTES_MAX;

/// What operators have decided about the sessions of one stream.
///
/// The row is never removed, so that the greatest version among the answers of origins is the newest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// In order. Each publish of a hidden session has one, so that a segment's name tells whether it is hidden.
    labels: Vec<Label>,
    /// In order. They stay after the segments are removed, because an origin may return with copies.
    deleted: Vec<Span>,
    /// The publishes whose session an operator has ended, in order.
    ended: Vec<Epoch>,
    /// [`Stop::command_ms`] for the last of them.
    command_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Label {
    span: Span,
    is_hidden: bool,
    /// Only the last publish of a session has the title, because retention removes the first publishes first.
    title: String,
}

/// An operator's command to stop recording one publish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stop {
    /// The publish.
    pub epoch: Epoch,
    /// The time of the stream's newest `record` command then, or 0. A later command overrules the stop.
    pub command_ms: u64,
}

/// A valid title. An empty one stands for none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Title(String);

/// A change of one session, which [`Session`](super::Session) makes.
#[derive(Clone, Debug)]
pub struct Change {
    /// They replace the labels that they overlap.
    labels: Vec<Label>,
    deleted: Vec<Span>,
}

/// All segments that any store has of a stream.
#[derive(Clone, Copy, Debug)]
pub struct Inventory<'a> {
    /// The segments, also deleted ones.
    pub segments: &'a [Segment],
    /// The stream's newest publish before the stores were listed. It and later ones may have further segments.
    pub newest: Epoch,
}

/// The row has no room for a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

impl Title {
    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Title {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let text = text.trim();
        let breaks_line = |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}');
        match text.contains(breaks_line) || text.chars().count() > TITLE_CHARS_MAX {
            true => Err(format!(
                "expected one line of at most {TITLE_CHARS_MAX} characters, without control characters"
            )),
            false => Ok(Self(text.to_owned())),
        }
    }
}

impl Change {
    pub(crate) fn label(spans: Vec<Span>, title: &str, is_hidden: bool) -> Self {
        let label = |span| Label {
            span,
            is_hidden,
            title: String::new(),
        };
        let mut labels: Vec<Label> = spans.into_iter().map(label).collect();
        if let Some(last) = labels.last_mut() {
            title.clone_into(&mut last.title);
        }
        let deleted = Vec::new();
        Self { labels, deleted }
    }

    pub(crate) fn deleting(self, deleted: Vec<Span>) -> Self {
        Self { deleted, ..self }
    }
}

impl Marks {
    /// Whether a segment belongs to a deleted session.
    #[must_use]
    pub fn is_deleted(&self, segment: &Segment) -> bool {
        self.has_deleted(&Span::of(segment))
    }

    /// The hidden and the deleted publishes.
    pub(crate) fn withheld(&self) -> impl Iterator<Item = Span> {
        let hidden = self.labels.iter().filter(|it| it.is_hidden);
        hidden.map(|it| it.span).chain(self.deleted.iter().copied())
    }

    /// The newest stop.
    #[must_use]
    pub fn stop(&self) -> Option<Stop> {
        Some(Stop {
            epoch: *self.ended.last()?,
            command_ms: self.command_ms,
        })
    }

    /// Applies a change. If the row is full, the marks of publishes that are not in `stored` make room.
    ///
    /// # Errors
    /// There is no room, and nothing is changed.
    pub fn apply(&mut self, change: &Change, stored: Option<Inventory<'_>>) -> Result<(), Full> {
        let mut after = self.clone();
        let is_replaced = |old: &Label| change.labels.iter().any(|it| it.span.overlaps(&old.span));
        after.labels.retain(|old| !is_replaced(old));
        after.labels.extend(change.labels.iter().cloned());
        after.deleted.extend(&change.deleted);
        after.normalize();
        let most = match after.title_bytes() > self.title_bytes() {
            true => TITLED_BYTES_MAX,
            false => CHANGED_BYTES_MAX,
        };
        let most = most.max(self.encode().len());
        if let Some(stored) = stored.filter(|_| after.encode().len() > most) {
            after.forget_absent(stored);
        }
        if after.encode().len() > most {
            return Err(Full);
        }
        *self = after;
        Ok(())
    }

    /// Ends the session of a publish: the next publish begins another session.
    ///
    /// # Errors
    /// There is no room, not even without the earlier stops.
    pub fn end(&mut self, stop: Stop) -> Result<(), Full> {
        let mut after = self.clone();
        after.ended.push(stop.epoch);
        after.normalize();
        if after.ended.last() == Some(&stop.epoch) {
            after.command_ms = stop.command_ms;
        }
        while after.encode().len() > ROW_BYTES_MAX {
            if after.ended.len() == 1 {
                return Err(Full);
            }
            after.ended.remove(0);
        }
        *self = after;
        Ok(())
    }

    /// Extends the labels of sessions to the publishes that have joined them, as the catalog's row lists them. Without
    /// this, the rest of a hidden session would appear when retention removes its beginning.
    pub(crate) fn follow_publishes(&mut self, publishes: &[Publish], gap_ms: u64) {
        for pair in publishes.windows(2) {
            let (earlier, later) = (&pair[0], &pair[1]);
            let Some(label) = self.labels_of(&earlier.span).next().cloned() else {
                continue;
            };
            if !self.joins(earlier, later, gap_ms) {
                continue;
            }
            if self.labels_of(&later.span).next().is_some() {
                // The operator who hid the session may not have known this publish.
                let own = self.labels.iter_mut();
                own.filter(|it| it.span.overlaps(&later.span))
                    .for_each(|it| it.is_hidden |= label.is_hidden);
                continue;
            }
            let mut after = self.clone();
            for old in after.labels.iter_mut().filter(|it| **it == label) {
                old.title.clear();
            }
            let span = Span {
                until_ms: u64::MAX,
                ..later.extent()
            };
            after.labels.push(Label { span, ..label });
            after.normalize();
            // Some bytes stay for a stop.
            if after.encode().len() + 32 <= ROW_BYTES_MAX {
                *self = after;
            }
        }
    }

    /// Whether `later` continues the session of the publish before it. A reconnect always has a greater epoch.
    pub(crate) fn joins(&self, earlier: &Publish, later: &Publish, gap_ms: u64) -> bool {
        let from_ms = earlier.span.from_ms.saturating_sub(gap_ms);
        gap_ms > 0
            && earlier.span.epoch < later.span.epoch
            && (from_ms..=earlier.ended_ms.saturating_add(gap_ms)).contains(&later.span.from_ms)
            && !self.has_ended(earlier.span.epoch)
    }

    pub(crate) fn has_deleted(&self, span: &Span) -> bool {
        let first = self.deleted.partition_point(|it| it.epoch < span.epoch);
        let same = self.deleted[first..].iter();
        same.take_while(|it| it.epoch == span.epoch)
            .any(|it| it.overlaps(span))
    }

    /// These marks without the labels in `replaced`, and with further labels and ends. The result may not fit into a row.
    pub(crate) fn overlaid(&self, replaced: &[Span], more: Vec<Change>, ended: Vec<Epoch>) -> Self {
        let mut all = self.clone();
        all.labels
            .retain(|old| !replaced.iter().any(|it| it.overlaps(&old.span)));
        all.labels.extend(more.into_iter().flat_map(|it| it.labels));
        all.ended.extend(ended);
        all.normalize();
        all
    }

    pub(crate) fn has_ended(&self, epoch: Epoch) -> bool {
        self.ended.binary_search(&epoch).is_ok()
    }

    pub(crate) fn hides_any(&self) -> bool {
        self.labels.iter().any(|it| it.is_hidden)
    }

    pub(crate) fn is_hidden(&self, span: &Span) -> bool {
        self.labels_of(span).any(|it| it.is_hidden)
    }

    pub(crate) fn title(&self, span: &Span) -> Option<&str> {
        let mut titles = self.labels_of(span).map(|it| it.title.as_str());
        titles.find(|it| !it.is_empty())
    }

    fn labels_of<'a>(&'a self, span: &Span) -> impl Iterator<Item = &'a Label> + use<'a> {
        let span = *span;
        let first = self.labels.partition_point(|it| it.span.epoch < span.epoch);
        let same = self.labels[first..].iter();
        same.take_while(move |it| it.span.epoch == span.epoch)
            .filter(move |it| it.span.overlaps(&span))
    }

    fn title_bytes(&self) -> usize {
        self.labels.iter().map(|it| it.title.len()).sum()
    }

    fn forget_absent(&mut self, stored: Inventory<'_>) {
        let segments = stored.segments.iter();
        let segments: BTreeSet<_> = segments.map(|it| (it.epoch, it.wall_ms)).collect();
        let has = |epoch, from_ms, until_ms| {
            let next = segments.range((epoch, from_ms)..).next();
            epoch >= stored.newest || next.is_some_and(|it| *it <= (epoch, until_ms))
        };
        let is_stored = |it: &Span| has(it.epoch, it.from_ms, it.until_ms);
        self.labels.retain(|it| is_stored(&it.span));
        self.deleted.retain(is_stored);
        self.ended.retain(|epoch| has(*epoch, 0, u64::MAX));
    }

    fn normalize(&mut self) {
        self.labels
            .retain(|it| it.is_hidden || !it.title.is_empty());
        self.labels.sort();
        self.deleted.sort();
        self.deleted.dedup();
        self.ended.sort();
        self.ended.dedup();
    }
}

impl Schema for Marks {
    const TABLE: &'static str = "recording-sessions";

    fn encode(&self) -> Bytes {
        let span = |out: &mut Vec<u8>, it: &Span| {
            // An open end becomes 0, which takes one byte.
            for number in [it.epoch.0, it.from_ms, it.until_ms.wrapping_add(1)] {
                put(out, number);
            }
        };
        let mut out = Vec::new();
        put(&mut out, self.labels.len() as u64);
        for label in &self.labels {
            span(&mut out, &label.span);
            put(&mut out, label.is_hidden.into());
            put(&mut out, label.title.len() as u64);
            out.extend_from_slice(label.title.as_bytes());
        }
        put(&mut out, self.deleted.len() as u64);
        self.deleted.iter().for_each(|it| span(&mut out, it));
        put(&mut out, self.ended.len() as u64);
        self.ended.iter().for_each(|it| put(&mut out, it.0));
        put(&mut out, self.command_ms);
        out.into()
    }

    fn decode(mut bytes: &[u8]) -> Option<Self> {
        let span = |bytes: &mut &[u8]| {
            Some(Span {
                epoch: Epoch(take(bytes)?),
                from_ms: take(bytes)?,
                until_ms: take(bytes)?.wrapping_sub(1),
            })
        };
        let (bytes, mut read) = (&mut bytes, Self::default());
        for _ in 0..take(bytes)? {
            let (span, is_hidden) = (span(bytes)?, take(bytes)? != 0);
            let len = usize::try_from(take(bytes)?).ok()?;
            read.labels.push(Label {
                span,
                is_hidden,
                title: str::from_utf8(bytes.split_off(..len)?).ok()?.to_owned(),
            });
        }
        for _ in 0..take(bytes)? {
            read.deleted.push(span(bytes)?);
        }
        for _ in 0..take(bytes)? {
            read.ended.push(Epoch(take(bytes)?));
        }
        read.command_ms = take(bytes)?;
        read.normalize();
        Some(read)
    }
}

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "this stream has too many named, hidden and deleted sessions ({} KiB for titles, {} KiB in all): \
             remove titles or delete sessions, and try again while all origins answer",
            TITLED_BYTES_MAX >> 10,
            CHANGED_BYTES_MAX >> 10
        )
    }
}

impl std::error::Error for Full {}
