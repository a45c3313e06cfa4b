//! What an edge of release 0.4.0 is told about broadcasts. Last needed for release 0.4.0.

use super::{Audience, Decisions};
use crate::broadcast::Trim;
use crate::marks::{Change, Marks, Span};

impl Decisions {
    /// Marks that hide each publish of which `audience` may not get everything.
    #[must_use]
    pub fn as_marks(&self, audience: Audience) -> Marks {
        let (mut adopted, mut changes, mut ended) = (Vec::new(), Vec::new(), Vec::new());
        for row in &self.broadcasts {
            let spans = |from_ms, until_ms| {
                let span = |&epoch| Span {
                    epoch,
                    from_ms,
                    until_ms,
                };
                Vec::from_iter(row.epochs.iter().map(span))
            };
            if let Some(walls) = &row.unlabelled {
                adopted.extend(spans(*walls.start(), *walls.end()));
            }
            let is_whole = !row.is_deleted && row.trim == Trim::default();
            let is_hidden = !is_whole || !audience.may_get(row.visibility());
            if is_hidden || !row.title.is_empty() {
                changes.push(Change::label(spans(0, u64::MAX), &row.title, is_hidden));
            }
            ended.push(row.last_epoch());
        }
        self.marks.overlaid(&adopted, changes, ended)
    }
}
