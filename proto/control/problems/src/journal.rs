//! The newest events that a node knows, and what they have begun and not ended.

mod encoded;

use std::collections::{BTreeMap, VecDeque};

use self::encoded::{Decoder, Encoded, compress_older};
use crate::code::Code;
use crate::event::{Cursor, End, Event, Happening, OnAir, SOURCES_MAX, Tracing};
use crate::problem::{Problem, Subject};

/// Events that a node keeps in memory.
pub const EVENTS_MAX: usize = 10_000;

/// The events after a cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    /// The events of one source are in their order; those of different sources in the order of their arrival.
    pub events: Vec<Event>,
    /// Where this batch begins: the cursor, moved past the events that are no longer kept.
    pub start: Cursor,
    /// Where the next batch begins.
    pub next: Cursor,
    /// Whether events after the cursor are no longer kept.
    pub has_gap: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Journal {
    events: VecDeque<Encoded>,
    /// The source whose events are in the Raft log, and how many of them the log keeps. No other event displaces those.
    pub(crate) stored: Option<(u32, u64)>,
    /// The newest event of each source.
    pub(crate) head: Cursor,
    /// The streams that have begun and not ended, by path and epoch.
    pub(crate) streams: BTreeMap<(String, u64), Opened>,
    /// The streams whose publisher is gone without having ended them.
    pub(crate) lost: BTreeMap<String, Lost>,
    /// The streams whose last publishes were all short, and were lost or needed the fallback.
    pub(crate) unsteady: BTreeMap<String, Unsteady>,
    /// The jobs that have begun and not ended, by rule, stream and source, each with its kind.
    pub(crate) jobs: BTreeMap<(String, String, u32), (String, Opened)>,
    /// The problems that have begun and not ended, by code, subject and node. The node is empty for a cluster-wide problem.
    pub(crate) problems: BTreeMap<(String, Subject, String), (Problem, Opened)>,
}

/// Who has begun something.
#[derive(Clone, Debug)]
pub(crate) struct Opened {
    pub(crate) node: String,
    pub(crate) source: u32,
    pub(crate) tracing: Tracing,
    at_ms: u64,
    is_fallback: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Unsteady {
    pub(crate) losses: u32,
    /// When the last one was lost.
    pub(crate) at_ms: u64,
    /// The last loss was a broken connection, so the fallback that covers it does not count again.
    is_counted: bool,
}

/// A publish that is lost within this time has not brought its stream on the air.
pub(crate) const SHORT_MS: u64 = 10_000;

#[derive(Debug)]
pub(crate) struct Lost {
    pub(crate) reason: End,
    pub(crate) at_ms: u64,
    /// The encoder was missed before: the stream had the problem `no_media`, or was on its fallback.
    pub(crate) was_off_air: bool,
    epoch: u64,
    tracing: Tracing,
}

impl Journal {
    /// Adds an event, unless it is known.
    pub(crate) fn merge(&mut self, event: Event) {
        if event.number <= self.head.of(event.source) {
            return;
        }
        self.head.pass(&event);
        self.apply(&event);
        if self.events.len() == EVENTS_MAX {
            // `events` is a ring buffer that writes to every slot in turn, so even its spare slots would take memory.
            self.events.shrink_to_fit();
            let is_stored = |event: &Encoded| {
                (self.stored).is_some_and(|(source, kept)| {
                    event.source == source && event.number + kept > self.head.of(source)
                })
            };
            let oldest = self.events.iter().position(|event| !is_stored(event));
            self.events.remove(oldest.unwrap_or(0));
        }
        self.events.push_back(Encoded::of(&event));
        compress_older(&mut self.events);
        if self.head.0.len() > SOURCES_MAX {
            self.forget_oldest_source();
        }
    }

    /// See [`Node::handle_step`](crate::Node::handle_step). Events keep their dates.
    pub(crate) fn shift(&mut self, step_ms: i64) {
        let began = self.streams.values_mut().map(|it| &mut it.at_ms);
        let lost = self.lost.values_mut().map(|it| &mut it.at_ms);
        let unsteady = self.unsteady.values_mut().map(|it| &mut it.at_ms);
        for at_ms in began.chain(lost).chain(unsteady) {
            *at_ms = at_ms.saturating_add_signed(step_ms);
        }
    }

    fn forget_oldest_source(&mut self) {
        let mut newest: BTreeMap<u32, usize> = self.head.0.keys().map(|it| (*it, 0)).collect();
        newest.extend(self.events.iter().zip(1..).map(|(it, at)| (it.source, at)));
        if let Some((oldest, _)) = newest.into_iter().min_by_key(|(_, at)| *at) {
            self.head.0.remove(&oldest);
            self.events.retain(|it| it.source != oldest);
        }
    }

    fn apply(&mut self, event: &Event) {
        let opened = || Opened {
            node: event.node.clone(),
            source: event.source,
            at_ms: event.at_ms,
            tracing: event.tracing.clone(),
            is_fallback: false,
        };
        let key = |it: &Problem| {
            let node = if it.is_cluster_wide { "" } else { &it.node };
            (it.code.clone(), it.subject.clone(), node.to_owned())
        };
        // No encoder is missed once an operator has ended its broadcast.
        if event.kind() == "broadcast.ended" && event.what["reason"] == "ended" {
            self.lost
                .remove(event.what["stream"].as_str().unwrap_or_default());
        }
        match event.happening() {
            Some(Happening::StreamBegan {
                name,
                epoch,
                source,
            }) => {
                self.forget_loss(&name, epoch);
                let is_fallback = source == Some(OnAir::Fallback);
                self.streams.insert(
                    (name, epoch),
                    Opened {
                        is_fallback,
                        ..opened()
                    },
                );
            }
            Some(Happening::StreamEnded {
                name,
                epoch,
                reason,
            }) => {
                self.forget_loss(&name, epoch);
                let began = self.streams.remove(&(name.clone(), epoch));
                self.count_loss(&name, began, reason, event.at_ms);
                let subject = Subject::stream(&name);
                let silence = (Code::NoMedia.name().to_owned(), subject, event.node.clone());
                let was_off_air = reason == End::Expired || self.problems.contains_key(&silence);
                let is_lost = !matches!(reason, End::Unpublished | End::Closed);
                let has_successor = self.newest_publish(&name).is_some_and(|it| it.0 > epoch);
                if is_lost && !has_successor && self.lost.len() < EVENTS_MAX {
                    self.lost.entry(name).or_insert(Lost {
                        reason,
                        at_ms: event.at_ms,
                        was_off_air,
                        epoch,
                        tracing: event.tracing.clone(),
                    });
                }
            }
            Some(Happening::ProblemBegan(problem)) => {
                self.problems.insert(key(&problem), (problem, opened()));
            }
            Some(Happening::ProblemEnded(problem)) => drop(self.problems.remove(&key(&problem))),
            Some(Happening::JobBegan { name, kind, stream }) => {
                self.jobs
                    .insert((name, stream, event.source), (kind, opened()));
            }
            Some(Happening::JobEnded { name, stream, .. }) => {
                // The leader records the end for a lost worker, under its own source.
                let own = self
                    .jobs
                    .remove(&(name.clone(), stream.clone(), event.source));
                let sources = (name.clone(), stream.clone(), 0)..=(name, stream, u32::MAX);
                let oldest = self.jobs.range(sources).min_by_key(|(_, (_, it))| it.at_ms);
                if let Some(key) = oldest.filter(|_| own.is_none()).map(|(key, _)| key.clone()) {
                    self.jobs.remove(&key);
                }
            }
            Some(
                Happening::RecordingBegan { .. }
                | Happening::RecordingEnded { .. }
                | Happening::JobFailed { .. }
                | Happening::OriginStarted,
            )
            | None => {}
        }
    }

    /// Takes the end of a publish. A stall shows only in the short publish of the fallback that covers it.
    fn count_loss(&mut self, name: &str, began: Option<Opened>, reason: End, at_ms: u64) {
        let short = began.filter(|it| at_ms.saturating_sub(it.at_ms) < SHORT_MS);
        let is_broken = match (short.map(|it| it.is_fallback), reason) {
            (Some(false), End::Lost) => true,
            (Some(true), End::Closed) => false,
            (Some(false), End::Closed) => return,
            _ => {
                self.unsteady.remove(name);
                return;
            }
        };
        if self.unsteady.len() < EVENTS_MAX {
            let unsteady = self.unsteady.entry(name.to_owned()).or_default();
            let was_counted = std::mem::replace(&mut unsteady.is_counted, is_broken);
            let more = u32::from(is_broken || !was_counted);
            (unsteady.losses, unsteady.at_ms) = (unsteady.losses.saturating_add(more), at_ms);
        }
    }

    /// Forgets the loss of a publish up to this epoch. The events of two edges may arrive in either order.
    pub(crate) fn forget_loss(&mut self, name: &str, epoch: u64) {
        if self.lost.get(name).is_some_and(|it| it.epoch <= epoch) {
            self.lost.remove(name);
        }
    }

    fn newest_publish(&self, name: &str) -> Option<(u64, &Opened)> {
        let epochs = (name.to_owned(), 0)..=(name.to_owned(), u64::MAX);
        let newest = self.streams.range(epochs).next_back();
        newest.map(|((_, epoch), opened)| (*epoch, opened))
    }

    /// The trace of the newest publish of a stream.
    pub(crate) fn tracing_of(&self, name: &str) -> Tracing {
        let open = self.newest_publish(name).map(|(_, it)| &it.tracing);
        let lost = || self.lost.get(name).map(|it| &it.tracing);
        open.or_else(lost).cloned().unwrap_or_default()
    }

    /// The events after a cursor, newest first, because most callers lack only the newest events.
    fn newer(&self, cursor: &Cursor) -> impl Iterator<Item = &Encoded> {
        let lacking = self.head.0.iter();
        let lacking = lacking.map(|(source, last)| last.saturating_sub(cursor.of(*source)));
        let lacking = lacking.fold(0, u64::saturating_add);
        let newer = self.events.iter().rev();
        let newer = newer.filter(|it| it.number > cursor.of(it.source));
        newer.take(lacking.try_into().unwrap_or(usize::MAX))
    }

    pub(crate) fn count_after(&self, cursor: &Cursor) -> usize {
        self.newer(cursor).count()
    }

    /// At most `limit` events after a cursor.
    pub(crate) fn after(&self, cursor: &Cursor, limit: usize) -> Batch {
        let newer: Vec<_> = self.newer(cursor).collect();
        // The first batch reports the gaps of all sources, so that a client reads the current state only once.
        let mut dropped = self.head.0.clone();
        dropped.extend(newer.iter().map(|it| (it.source, it.number - 1)));
        let mut start = cursor.clone();
        for (source, last) in dropped {
            start.raise(source, last);
        }
        let mut batch = Batch {
            events: Vec::new(),
            next: start.clone(),
            has_gap: start != *cursor,
            start,
        };
        let (wanted, mut decoder) = (newer.iter().rev().take(limit), Decoder::default());
        for event in wanted.filter_map(|it| decoder.decode(it)) {
            batch.has_gap |= event.number - 1 > batch.next.of(event.source);
            batch.next.pass(&event);
            batch.events.push(event);
        }
        if newer.len() <= limit {
            for (source, last) in &self.head.0 {
                batch.has_gap |= *last > batch.next.of(*source);
                batch.next.raise(*source, *last);
            }
        }
        if batch.next.0.len() > SOURCES_MAX {
            self.drop_unknown(&mut batch.next);
        }
        batch
    }

    /// Removes the sources that this journal does not know from a cursor. Returns whether there were any.
    pub(crate) fn drop_unknown(&self, cursor: &mut Cursor) -> bool {
        let before = cursor.0.len();
        cursor
            .0
            .retain(|source, _| self.head.0.contains_key(source));
        cursor.0.len() < before
    }
}
