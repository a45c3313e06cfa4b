//! Reads the claimed files of a recording, and compares them with their checksums.

use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::time::Duration;

use super::{Event, Pass, Step};
use crate::manifest::{Condition, Held};
use crate::repair::Digest;

/// An audit reads so many bytes or [`SAMPLE_FILES`] files, which is all of a small store.
pub const SAMPLE_BYTES: u64 = 64 << 20;
const SAMPLE_FILES: u64 = 1_000;

/// Opening a file and seeking to it counts as reading so many bytes.
const FILE_COST_BYTES: u64 = SAMPLE_BYTES / SAMPLE_FILES;

/// Which files are read, and how fast.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    /// The files that are not verified. The disk rests for half of the time.
    #[default]
    New,
    /// All files, at so many bytes a second.
    All(NonZeroU64),
    /// Any files up to so many bytes, without a pause.
    Sample(u64),
}

#[derive(Debug, Default)]
pub(super) struct Verification {
    pub(super) scope: Scope,
    pub(super) seed: u64,
    due: VecDeque<Held>,
    /// Whether the last file was whole, and how long it took to read.
    pub(super) last: (bool, Duration),
    bytes: u64,
}

/// Rotates a list by a random number. An origin that is often restarted would otherwise never reach the last items.
#[must_use]
pub fn from_anywhere<T>(mut all: Vec<T>, seed: u64) -> Vec<T> {
    let start = seed % all.len().max(1) as u64;
    all.rotate_left(usize::try_from(start).unwrap_or_default());
    all
}

impl Pass {
    /// What the verification has cost so far.
    #[must_use]
    pub const fn bytes_read(&self) -> u64 {
        self.verification.bytes
    }

    pub(super) fn verify_files(&mut self) -> Option<Step> {
        self.then(&[
            Self::choose_files,
            Self::verify_file,
            Self::count_unverified,
        ]);
        Some(Step::Survey)
    }

    fn choose_files(&mut self) -> Option<Step> {
        let (mut all, verification) = (
            std::mem::take(&mut self.listing.own),
            &mut self.verification,
        );
        all.retain(|held| match held.condition {
            Condition::Unclaimed | Condition::Vanished => false,
            Condition::Unverified => true,
            Condition::Verified | Condition::Damaged => verification.scope != Scope::New,
        });
        verification.due = from_anywhere(all, verification.seed).into();
        None
    }

    fn verify_file(&mut self) -> Option<Step> {
        let segment = self.verification.due.front()?.segment;
        self.then(&[Self::note_verified, Self::verify_file]);
        Some(Step::Verify(segment))
    }

    fn note_verified(&mut self) -> Option<Step> {
        let verification = &mut self.verification;
        let (held, (is_whole, took)) = (verification.due.pop_front()?, verification.last);
        if is_whole == (held.condition == Condition::Damaged) {
            self.events.push_back(Event::CountAgain);
        }
        let cost = held.segment.bytes.max(FILE_COST_BYTES);
        verification.bytes += cost;
        match verification.scope {
            Scope::New => Some(Step::Pause(took)),
            Scope::All(rate) => {
                let pause = Duration::from_micros(cost.saturating_mul(1_000_000) / rate);
                Some(Step::Pause(pause))
            }
            Scope::Sample(most) => {
                if verification.bytes >= most {
                    verification.due.clear();
                }
                None
            }
        }
    }

    fn count_unverified(&mut self) -> Option<Step> {
        if self.verification.scope != Scope::New {
            return None;
        }
        self.then(&[|it| it.emit(Event::Unverified(Digest::of(&it.listing.own).unverified))]);
        Some(Step::Survey)
    }
}
