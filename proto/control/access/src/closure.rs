//! Data remembers that it was guarded. While its guard may be outdated or is absent, the data is closed.
//!
//! * After a restore, any row may be outdated, so only operators are admitted.
//! * The rules in a configuration are not part of the data. So each edge tells the cluster its [`Stance`], and an edge whose
//!   configuration says nothing about an action refuses that action if any edge has ever guarded it.

use crate::{Policy, Rule, Verb};

/// A set of the actions that everybody may do unless the configuration has a rule: playing, and reading shared objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Actions(u8);

/// The position of an action is its bit in rows and messages.
const ACTIONS: [Verb; 2] = [Verb::Play, Verb::Read];

/// What the configuration of an edge says about [`Actions`]. An action that a rule allows to everybody is in neither set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stance {
    /// The actions that some clients are refused.
    pub guarded: Actions,
    /// The actions that the configuration does not mention.
    pub unruled: Actions,
}

/// What the cluster's data says about its guards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Closure {
    /// The data was restored, or has the recordings of a lost Raft log, and no operator has opened it since.
    pub is_restored: bool,
    /// The actions that an edge has guarded.
    pub guarded: Actions,
}

impl Actions {
    /// The set with these bits.
    #[must_use]
    pub const fn from_bits(bits: u8) -> Self {
        Self(bits)
    }

    /// See [`Self::from_bits`].
    #[must_use]
    pub const fn bits(self) -> u8 {
        self.0
    }

    /// The actions for which a condition holds.
    pub fn matching(holds: impl Fn(Verb) -> bool) -> Self {
        let bits = ACTIONS.into_iter().enumerate();
        let bits = bits.map(|(bit, verb)| u8::from(holds(verb)) << bit);
        Self(bits.sum())
    }

    /// The actions in the set.
    pub fn verbs(self) -> impl Iterator<Item = Verb> {
        let all = ACTIONS.into_iter().enumerate();
        all.filter_map(move |(bit, verb)| (self.0 & (1 << bit) != 0).then_some(verb))
    }

    /// Whether the set has an action.
    #[must_use]
    pub fn has(self, verb: Verb) -> bool {
        self.verbs().any(|own| own == verb)
    }
}

impl Closure {
    /// Whether an action was guarded, and these rules do not mention it.
    #[must_use]
    pub fn lacks_rules(self, policy: &Policy, verb: Verb) -> bool {
        self.guarded.has(verb) && policy.is_unruled(verb)
    }
}

impl Policy {
    /// See [`Stance`].
    #[must_use]
    pub fn stance(&self) -> Stance {
        let allows_all = |verb| self.rules.iter().any(|rule| rule.allows_everybody(verb));
        Stance {
            guarded: Actions::matching(|verb| !self.is_unruled(verb) && !allows_all(verb)),
            unruled: Actions::matching(|verb| self.is_unruled(verb)),
        }
    }

    fn is_unruled(&self, verb: Verb) -> bool {
        self.is_open(verb) && !(verb == Verb::Read && self.has_read_limits)
    }
}

impl Rule {
    fn allows_everybody(&self, verb: Verb) -> bool {
        self.may.contains(&verb)
            && self.on.is_none()
            && !self.needs_secret()
            && !self.needs_token
            && self.from.is_empty()
            && self.pages.is_empty()
    }
}
