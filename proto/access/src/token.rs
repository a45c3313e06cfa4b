//! What a token allows.

use std::fmt;
use std::time::Duration;

use crate::{Pattern, Verb};

/// What a token allows the client that presents it.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Token {
    /// What it allows.
    pub may: Vec<Verb>,
    /// Whether it allows to delete recordings.
    pub deletes: bool,
    /// The streams or objects that it is about. One must match.
    pub on: Vec<Pattern>,
    /// When it ends: the time since 1970.
    pub until: Option<Duration>,
    /// How many streams may be published and played with it at a time.
    pub at_once: Option<u32>,
    /// The token itself, which is secret.
    pub id: String,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("Token");
        shown.field("may", &self.may).field("on", &self.on);
        shown.field("deletes", &self.deletes);
        shown.finish_non_exhaustive()
    }
}

impl Token {
    /// Whether it allows this at the time `now`.
    #[must_use]
    pub fn allows(&self, verb: Verb, path: &str, now: Duration) -> bool {
        self.may.contains(&verb) && self.is_about(path, now)
    }

    /// Whether it is about this path, and valid at the time `now`.
    pub(crate) fn is_about(&self, path: &str, now: Duration) -> bool {
        self.on.iter().any(|on| on.has(path)) && self.until.is_none_or(|until| now < until)
    }
}
