//! Edges and origins that send the description of a failure without its code.
//!
//! Last needed for release 0.3.0.

use super::Cause;

/// The cause that a node without codes means by this description.
#[must_use]
pub fn cause_of(description: &str) -> Option<Cause> {
    let known = Cause::ALL
        .into_iter()
        .find(|it| it.description() == description);
    known.or_else(|| {
        description
            .starts_with("Method not found")
            .then_some(Cause::Application)
    })
}
