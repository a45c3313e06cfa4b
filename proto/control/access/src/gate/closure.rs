//! The step of the gate that refuses clients while the data is [closed](crate::closure). No key, link, webhook or script overrules it.

use super::request::Asked;
use super::{Cause, Gate, Refusal};
use crate::Verb;
use crate::closure::{Actions, Closure};

const RESTORED: &str = "This server was restored, and is closed until its operator opens it.";

const UNGUARDED: &str =
    "This server lacks its access rules, and is closed until its operator opens it.";

impl Gate {
    /// Sets what the data says about its guards. Returns whether grants must be reviewed.
    pub fn set_closure(&mut self, closure: Closure) -> bool {
        std::mem::replace(&mut self.closure, closure) != closure
    }

    /// The actions that this gate refuses because their rules are absent.
    #[must_use]
    pub fn missing_rules(&self) -> Actions {
        Actions::matching(|verb| self.closure.lacks_rules(&self.policy, verb))
    }

    pub(super) fn check_open(&self, asked: &Asked) -> Result<(), Refusal> {
        let why = if self.closure.is_restored {
            RESTORED
        } else if asked.wanted.is_play() && self.closure.lacks_rules(&self.policy, Verb::Play) {
            UNGUARDED
        } else {
            return Ok(());
        };
        Err(Refusal::new(Cause::Unavailable, "closed", why))
    }

    /// The folders of shared objects that a client may read if no rule names that action. An encoder must still be able to connect.
    pub(super) fn unruled_folders(&self) -> Option<Vec<String>> {
        let is_closed = self.closure.lacks_rules(&self.policy, Verb::Read);
        is_closed.then(Vec::new)
    }
}
