//! Saved parts of a chat. A page never changes. Pages may overlap, because their lines leave the shared object only after they are saved.

use std::collections::{BTreeMap, BTreeSet};

use model::object::SlotOp;
use serde::{Deserialize, Serialize};

use crate::content::{Block, Line, Poll, REMOVED, TRIMMED, slot, value};
use crate::limits::{LINE_BYTES_KEPT, LINES_KEPT};
use crate::{Part, Room};

/// Some lines of a chat, and at its end also the polls. The stored form is JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Page {
    lines: BTreeMap<String, Line>,
    /// As in a [`Room`]. They apply to all pages of the chat.
    removals: BTreeSet<String>,
    /// Each poll with the votes of its options.
    polls: BTreeMap<String, (Poll, Vec<u64>)>,
    is_trimmed: bool,
}

impl Page {
    /// Adds a later page of the same chat.
    pub fn extend(&mut self, later: Self) {
        self.lines.extend(later.lines);
        self.removals.extend(later.removals);
        self.polls.extend(later.polls);
        self.is_trimmed |= later.is_trimmed;
    }

    /// The lines that no moderator has removed, the oldest first.
    pub fn lines(&self) -> impl Iterator<Item = &Line> {
        // The removals are sorted by their lines, so each writer's last ban counts.
        let bans = self
            .removals
            .iter()
            .filter_map(|removal| removal.split_once(':'));
        let bans: BTreeMap<_, _> = bans.map(|(last, writer)| (writer, last)).collect();
        let kept = self.lines.iter().filter(move |(id, line)| {
            let is_banned =
                (bans.get(line.writer.as_str())).is_some_and(|last| id.as_str() <= *last);
            !is_banned && !self.removals.contains(*id)
        });
        kept.map(|(_, line)| line)
    }

    /// The polls with the votes of their options, the oldest poll first.
    pub fn polls(&self) -> impl Iterator<Item = &(Poll, Vec<u64>)> {
        self.polls.values()
    }

    /// Whether release 0.5.0 has dropped the chat's oldest lines.
    #[must_use]
    pub const fn is_trimmed(&self) -> bool {
        self.is_trimmed
    }

    /// What takes this page's content out of one of the chat's objects. Lines that have arrived meanwhile stay.
    #[must_use]
    pub fn leaving(&self, part: Part) -> Vec<SlotOp> {
        match part {
            Part::Lines => {
                let removals = self
                    .removals
                    .iter()
                    .map(|removal| format!("{REMOVED}:{removal}"));
                let names = self.lines.keys().cloned().chain(removals);
                let names = names.chain(self.is_trimmed.then(|| TRIMMED.to_owned()));
                names
                    .map(|name| SlotOp::Remove { slot: slot(&name) })
                    .collect()
            }
            Part::Polls if !self.polls.is_empty() => vec![SlotOp::Clear],
            Part::Polls | Part::Rules => Vec::new(),
        }
    }
}

impl Room {
    /// All that is not saved yet.
    #[must_use]
    pub fn unsaved(&self) -> Page {
        let polls = self.polls.iter();
        let polls =
            polls.map(|(id, poll)| (id.clone(), (poll.clone(), self.votes(id, poll).collect())));
        Page {
            polls: polls.collect(),
            ..self.oldest(self.lines.len())
        }
    }

    /// Whether a running chat must save lines, if its object has so many slots and bytes.
    #[must_use]
    pub const fn overflows(slots: usize, bytes: usize) -> bool {
        slots >= 2 * LINES_KEPT || bytes >= 2 * LINE_BYTES_KEPT
    }

    /// What a running chat can save. The newest lines stay.
    #[must_use]
    pub fn overflow(&self) -> Page {
        let mut bytes = 0;
        let newest = self.lines.values().rev().take(LINES_KEPT);
        let kept = newest.take_while(|(_, size)| {
            bytes += size;
            bytes <= LINE_BYTES_KEPT
        });
        self.oldest(self.lines.len() - kept.count())
    }

    /// What removes the hashes of addresses whose bans have ended from the channel's rules.
    #[must_use]
    pub fn forget_addresses(&self, now_ms: u64) -> Vec<SlotOp> {
        let has_ended = |block: &Block| {
            (block.address.as_ref()).is_some_and(|(_, until_ms)| *until_ms <= now_ms)
        };
        let ended = self.blocks.iter().filter(|(_, block)| has_ended(block));
        let forget = |(writer, block): (&String, &Block)| SlotOp::Set {
            slot: slot(&format!("block:{writer}")),
            value: value(&Block {
                address: None,
                ..block.clone()
            }),
        };
        ended.map(forget).collect()
    }

    fn oldest(&self, count: usize) -> Page {
        let saved = |(id, line): (&str, &Line)| {
            let line = Line {
                address: None,
                alias: None,
                ..line.clone()
            };
            (id.to_owned(), line)
        };
        Page {
            lines: self.lines().take(count).map(saved).collect(),
            removals: self.removals.clone(),
            polls: BTreeMap::new(),
            is_trimmed: self.is_trimmed,
        }
    }
}
