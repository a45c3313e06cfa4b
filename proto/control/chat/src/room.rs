//! The content of a chat's shared objects, as an edge has received it.

use std::collections::{BTreeMap, BTreeSet};

use model::object::{ObjectEvent, ObjectUpdate};
use model::{SlotName, SlotValue};

use crate::content::{Block, Line, Poll, REMOVED, SLOW, TRIMMED, read, read_count};
use crate::decisions::Pacing;
use crate::objects::Part;

/// One chat. Pass it the updates of its objects, and carry out what [`decide`](Self::decide) returns.
#[derive(Debug, Default)]
pub struct Room {
    /// Each line with the bytes of its slot, under its ID. The oldest line is first.
    pub(crate) lines: BTreeMap<String, (Line, usize)>,
    pub(crate) line_bytes: usize,
    /// `LINE` or `LINE:WRITER`, from the slots with the prefix [`REMOVED`].
    pub(crate) removals: BTreeSet<String>,
    pub(crate) is_trimmed: bool,
    /// The oldest poll is first.
    pub(crate) polls: BTreeMap<String, Poll>,
    /// Under `POLL:OPTION`.
    pub(crate) counts: BTreeMap<String, u64>,
    pub(crate) open_polls: BTreeSet<String>,
    pub(crate) slow_seconds: u64,
    pub(crate) blocks: BTreeMap<String, Block>,
    pub(crate) pacing: Pacing,
}

impl Room {
    /// Applies an update of one of the chat's objects.
    pub fn handle_update(&mut self, update: &ObjectUpdate) {
        let Some(part) = Part::of(&update.name) else {
            return;
        };
        for event in &update.events {
            match event {
                ObjectEvent::Clear => self.clear(part),
                ObjectEvent::Change { slot, value } => self.set(part, slot, Some(value)),
                ObjectEvent::Remove { slot } => self.set(part, slot, None),
                ObjectEvent::UseSuccess
                | ObjectEvent::Success { .. }
                | ObjectEvent::Send(_)
                | ObjectEvent::Sent { .. }
                | ObjectEvent::Status(_) => {}
            }
        }
    }

    /// Sets or removes a slot. A value that cannot be read counts as missing.
    pub fn set(&mut self, part: Part, slot: &SlotName, value: Option<&SlotValue>) {
        let name = slot.as_str();
        match (part, name.split_once(':')) {
            (Part::Lines, _) if name == TRIMMED => self.is_trimmed = value.is_some(),
            (Part::Lines, Some((REMOVED, removal))) => {
                self.removals.remove(removal);
                self.removals.extend(value.map(|_| removal.to_owned()));
            }
            (Part::Lines, _) => self.set_line(name, value),
            (Part::Polls, Some(("poll", id))) => replace(&mut self.polls, id, value.and_then(read)),
            (Part::Polls, Some(("count", id))) => {
                replace(&mut self.counts, id, value.and_then(read_count));
            }
            // The other slots with this prefix hold voters.
            (Part::Polls, Some(("open", id))) if !id.contains('/') => {
                self.open_polls.remove(id);
                self.open_polls.extend(value.map(|_| id.to_owned()));
            }
            (Part::Rules, None) if name == SLOW => {
                self.slow_seconds = value.and_then(read).unwrap_or(0);
            }
            (Part::Rules, Some(("block", id))) => {
                replace(&mut self.blocks, id, value.and_then(read));
            }
            (Part::Polls | Part::Rules, _) => {}
        }
    }

    /// The memory that the chat takes at an edge, with the replica's copy of its objects. This is an upper estimate.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let voters = self.open_polls.iter().map(|id| {
            let votes = self
                .polls
                .get(id)
                .map(|poll| self.votes(id, poll).sum::<u64>());
            usize::try_from(votes.unwrap_or(0)).unwrap_or(0)
        });
        let records =
            self.lines.len() + self.removals.len() + self.blocks.len() + 16 * self.polls.len();
        2 * self.line_bytes + 512 * records + 16 * voters.sum::<usize>() + self.pacing.bytes()
    }

    /// The lines that are not saved yet, with their IDs. The oldest is first.
    pub(crate) fn lines(&self) -> impl DoubleEndedIterator<Item = (&str, &Line)> {
        (self.lines.iter()).map(|(id, (line, _))| (id.as_str(), line))
    }

    pub(crate) fn votes(&self, id: &str, poll: &Poll) -> impl Iterator<Item = u64> {
        let count = move |option| self.counts.get(&format!("{id}:{option}"));
        (0..poll.options.len()).map(move |it| count(it).copied().unwrap_or(0))
    }

    fn set_line(&mut self, id: &str, value: Option<&SlotValue>) {
        self.line_bytes -= self.lines.remove(id).map_or(0, |(_, bytes)| bytes);
        if let Some((line, bytes)) = value.and_then(|it| Some((read(it)?, it.0.len() + id.len()))) {
            self.pacing.note_line(&line);
            self.line_bytes += bytes;
            self.lines.insert(id.to_owned(), (line, bytes));
        }
    }

    fn clear(&mut self, part: Part) {
        match part {
            Part::Lines => {
                (self.lines, self.line_bytes, self.removals, self.is_trimmed) = Default::default();
            }
            Part::Polls => (self.polls, self.counts, self.open_polls) = Default::default(),
            Part::Rules => (self.slow_seconds, self.blocks) = Default::default(),
        }
    }
}

fn replace<T>(all: &mut BTreeMap<String, T>, id: &str, value: Option<T>) {
    match value {
        Some(value) => all.insert(id.to_owned(), value),
        None => all.remove(id),
    };
}
