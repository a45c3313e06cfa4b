//! The log, and the faults between it and the origins.

use ledger::{Applied, Command, Ledger};
use model::LogIndex;

use crate::dice::Dice;

pub(super) const ORIGINS: usize = 3;

/// The committed entries, and the ledger of each origin.
#[derive(Default)]
pub(super) struct Log {
    entries: Vec<Command>,
    /// Has applied all entries.
    pub(super) head: Ledger,
    pub(super) ledgers: [Ledger; ORIGINS],
    pub(super) faults: [Fault; ORIGINS],
}

/// What is wrong with an origin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Fault {
    #[default]
    None,
    Paused,
    /// It hears no other origin, but they hear it.
    Deaf,
    /// No other origin hears it, but it hears them.
    Mute,
    /// Both.
    Isolated,
}

impl Fault {
    pub(super) fn draw(dice: &mut Dice) -> Self {
        [Self::Paused, Self::Deaf, Self::Mute, Self::Isolated][dice.below(4)]
    }

    pub(super) const fn hears(self) -> bool {
        matches!(self, Self::None | Self::Mute)
    }

    pub(super) const fn is_heard(self) -> bool {
        matches!(self, Self::None | Self::Deaf)
    }
}

impl Log {
    /// Commits an entry. It passes through its encoding.
    pub(super) fn commit(&mut self, command: &Command) -> Applied {
        let command = Command::decode(&command.encode()).unwrap();
        let index = LogIndex(self.entries.len() as u64 + 1);
        let applied = self.head.apply(index, &command);
        self.entries.push(command);
        applied
    }

    /// An origin applies the next entry, if it gets one.
    pub(super) fn apply_next(&mut self, origin: usize) -> Option<Applied> {
        let ledger = &mut self.ledgers[origin];
        let next = self.entries.get(ledger.applied().0 as usize);
        let next = next.filter(|_| self.faults[origin].hears())?;
        Some(ledger.apply(LogIndex(ledger.applied().0 + 1), next))
    }

    /// A read barrier. Returns false if the origin has no majority.
    pub(super) fn barrier(&mut self, origin: usize) -> bool {
        let is_connected = self.faults[origin] == Fault::None;
        while is_connected && self.apply_next(origin).is_some() {}
        is_connected
    }
}
