//! Assembles messages from fragments.

use std::time::Instant;

use bytes::Bytes;

use super::{Delivered, FRAGMENT_COST, Order, Receive};
use crate::chunk::{Fragment, UserData};
use crate::limits;

#[derive(Debug)]
pub(super) struct Stored {
    fragment: Fragment,
    data: Bytes,
    came: Instant,
}

/// The message that is being assembled in order.
#[derive(Debug)]
pub(super) struct Assembly {
    sequence: u64,
    data: Vec<u8>,
    began: Instant,
}

impl Receive {
    pub(super) fn store(&mut self, data: &UserData<'_>, now: Instant) {
        self.buffered += data.data.len() + FRAGMENT_COST;
        self.stored.insert(
            data.sequence,
            Stored {
                fragment: data.fragment,
                data: Bytes::copy_from_slice(data.data),
                came: now,
            },
        );
        if self.order == Order::Arrival {
            self.join_runs(data.sequence);
        }
    }

    fn take_stored(&mut self, sequence: u64) -> Option<Stored> {
        let stored = self.stored.remove(&sequence)?;
        self.buffered -= stored.data.len() + FRAGMENT_COST;
        Some(stored)
    }

    /// Continues the current message with stored fragments. Missing numbers there were
    /// abandoned, or delivered already with the order of arrival.
    pub(super) fn drain(&mut self) {
        while self.head <= self.seen.cumulative() {
            if let Some(stored) = self.take_stored(self.head) {
                if let Some(to) = self.runs.remove(&self.head)
                    && to > self.head
                {
                    self.runs.insert(self.head + 1, to);
                }
                self.feed(self.head, stored.fragment, &stored.data, stored.came);
                continue;
            }
            self.drop_assembly();
            self.gap |= self.order == Order::Original;
            let cumulative = self.seen.cumulative();
            let next = self.stored.keys().next().copied();
            self.head = match next {
                Some(next) if next <= cumulative => next,
                Some(_) | None => cumulative.saturating_add(1),
            };
            if cumulative == u64::MAX {
                break;
            }
        }
    }

    /// Adds a fragment to the current message, with its arrival.
    pub(super) fn feed(&mut self, sequence: u64, fragment: Fragment, data: &[u8], came: Instant) {
        self.head = sequence.saturating_add(1);
        match fragment {
            Fragment::Whole => {
                self.drop_assembly();
                self.deliver(sequence, Bytes::copy_from_slice(data), came);
            }
            Fragment::Begin => {
                self.drop_assembly();
                self.assembly = Some(Assembly {
                    sequence,
                    data: Vec::new(),
                    began: came,
                });
                self.append(data);
            }
            Fragment::Middle => self.append(data),
            Fragment::End => {
                self.append(data);
                if let Some(mut assembly) = self.assembly.take() {
                    self.buffered -= assembly.data.len();
                    // It may be stored for long, so free the unused capacity.
                    assembly.data.shrink_to_fit();
                    self.deliver(assembly.sequence, assembly.data.into(), assembly.began);
                }
            }
        }
    }

    fn append(&mut self, data: &[u8]) {
        let Some(assembly) = &mut self.assembly else {
            return;
        };
        if assembly.data.len() + data.len() > limits::MESSAGE_MAX {
            self.reject(0);
            self.too_long = true;
            return;
        }
        assembly.data.extend_from_slice(data);
        self.buffered += data.len();
    }

    /// Discards the current message, because a part of it was abandoned.
    fn drop_assembly(&mut self) {
        if let Some(assembly) = self.assembly.take() {
            self.buffered -= assembly.data.len();
            self.gap |= self.order == Order::Original;
        }
    }

    fn deliver(&mut self, sequence: u64, bytes: Bytes, began: Instant) {
        self.buffered += bytes.len();
        self.ready.push_back(Delivered {
            bytes,
            sequence,
            gap: std::mem::take(&mut self.gap),
            began,
        });
    }

    /// Joins a stored fragment with its neighbours, and delivers the message if that completes
    /// it.
    pub(super) fn join_runs(&mut self, sequence: u64) {
        let Some(own) = self.fragment_at(Some(sequence)) else {
            return;
        };
        let (mut from, mut to) = (sequence, sequence);
        let before = self.fragment_at(sequence.checked_sub(1));
        if continues(own)
            && before.is_some_and(is_continued)
            && let Some((begun, _)) = self.runs.range(..sequence).next_back()
        {
            from = *begun;
            self.runs.remove(&from);
        }
        let after = self.fragment_at(sequence.checked_add(1));
        if is_continued(own)
            && after.is_some_and(continues)
            && let Some(end) = self.runs.remove(&(sequence + 1))
        {
            to = end;
        }
        let has_begin = self
            .fragment_at(Some(from))
            .is_some_and(|it| !continues(it));
        let has_end = self
            .fragment_at(Some(to))
            .is_some_and(|it| !is_continued(it));
        if !has_begin || !has_end {
            self.runs.insert(from, to);
            return;
        }
        let Some(began) = self.stored.get(&from).map(|first| first.came) else {
            return;
        };
        let mut parts: Vec<Bytes> = Vec::new();
        for number in from..=to {
            parts.extend(self.take_stored(number).map(|stored| stored.data));
        }
        let whole = match parts.as_slice() {
            [only] => only.clone(),
            several => Bytes::from(several.concat()),
        };
        self.deliver(from, whole, began);
    }

    fn fragment_at(&self, number: Option<u64>) -> Option<Fragment> {
        self.stored.get(&number?).map(|stored| stored.fragment)
    }
}

/// Whether a fragment continues the message of the previous one.
const fn continues(fragment: Fragment) -> bool {
    match fragment {
        Fragment::Middle | Fragment::End => true,
        Fragment::Whole | Fragment::Begin => false,
    }
}

/// Whether the next fragment continues this one's message.
const fn is_continued(fragment: Fragment) -> bool {
    match fragment {
        Fragment::Begin | Fragment::Middle => true,
        Fragment::Whole | Fragment::End => false,
    }
}
