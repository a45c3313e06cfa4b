//! Accepts both spellings of the name of a live segment or part.
//!
//! Last needed for release 0.4.0.
//!
//! Releases 0.3.0 and 0.4.0 list the marked spelling that `segment::compat` makes. The release after them can list the plain
//! spelling, because 0.4.0 accepts that, too. In turn it needs this module for the names that 0.4.0 lists.
//!
//! To remove this module, one release after `segment::compat`:
//!
//! 1. Compare names for equality in `Segment::answers_to`.
//! 2. Delete [`Form::Revised`], and the fields `received` of `segment::Truncated` and `segment::Open`.

use super::{Form, Name};

impl Name {
    /// Whether this name stands for the same bytes as `plain`. The frames after `plain.last` up to `received` added nothing
    /// to the file, so the name of a truncated file may have any of their numbers.
    pub(crate) fn is_spelling_of(mut self, plain: Self, received: Option<u64>) -> bool {
        if self.form == Form::Revised {
            self.form = Form::Plain;
        }
        if plain.last.is_some() && (plain.last..=received).contains(&self.last) {
            self.last = plain.last;
        }
        self == plain
    }
}
