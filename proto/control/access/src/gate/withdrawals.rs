//! Remembers that an operator has hidden, trimmed or deleted a broadcast while live outputs may still have its frames. Grants pass
//! that on to the outputs.

use std::collections::BTreeMap;
use std::time::Duration;

use model::{Epoch, StreamKey, Withdrawn};

use super::channels::PAST_KEPT;
use super::{Gate, Now};

/// Where live outputs may have the frames of a broadcast that was closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Withdrawal {
    /// In the publishes of a stream up to this epoch. The broadcast's encoder has left.
    Publishes(String, Epoch),
    /// In the past of the stream's running publish. Outputs close that past as they do after a rehearsal.
    Running(String),
    /// In the publishes of any stream up to this epoch that replay a recording or another stream.
    Replays(Epoch),
}

#[derive(Debug, Default)]
pub(super) struct Withdrawals {
    by_stream: BTreeMap<String, Recent>,
    replays: Epoch,
}

/// The withdrawals of one stream. Times are uptimes.
#[derive(Debug, Default)]
struct Recent {
    kept_until: Duration,
    publishes: Epoch,
    running_at: Option<Duration>,
}

impl Withdrawals {
    fn of(&mut self, stream: String, now: Now) -> &mut Recent {
        (self.by_stream).retain(|_, recent| now.uptime < recent.kept_until);
        let recent = self.by_stream.entry(stream).or_default();
        recent.kept_until = now.uptime + PAST_KEPT;
        recent
    }
}

impl Gate {
    /// Takes a withdrawal. Grants must be reviewed.
    pub fn withdraw(&mut self, withdrawal: Withdrawal, now: Now) {
        let all = &mut self.withdrawals;
        match withdrawal {
            Withdrawal::Publishes(stream, last) => {
                let recent = all.of(stream, now);
                recent.publishes = recent.publishes.max(last);
            }
            Withdrawal::Running(stream) => all.of(stream, now).running_at = Some(now.uptime),
            Withdrawal::Replays(last) => all.replays = last,
        }
    }

    pub(super) fn withdrawn(&self, stream: &StreamKey) -> Withdrawn {
        let recent = self.recent_withdrawals(stream);
        Withdrawn {
            publishes: recent.map(|recent| recent.publishes).unwrap_or_default(),
            replays: self.withdrawals.replays,
        }
    }

    /// The uptime of the stream's newest [`Withdrawal::Running`].
    pub(super) fn withdrawal_within_publish(&self, stream: &StreamKey) -> Option<Duration> {
        self.recent_withdrawals(stream)?.running_at
    }

    /// A published rendition has the withdrawals of its channel.
    fn recent_withdrawals(&self, stream: &StreamKey) -> Option<&Recent> {
        let all = Some(&self.withdrawals.by_stream).filter(|all| !all.is_empty())?;
        let source = self.owner_of(stream).map(|channel| channel.stream());
        all.get(&source.as_ref().unwrap_or(stream).to_string())
    }
}
