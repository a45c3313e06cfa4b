//! Edges and origins that send the description of a failure without its code.
//!
//! Last needed for release 0.3.0.

use amf::Value;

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

/// Whether a status without a code is a script's rejection: only a script adds a value or another address.
pub(super) fn is_rejection(info: &Value) -> bool {
    let redirect = info.get("ex").and_then(|ex| ex.get("redirect"));
    info.get("application").or(redirect).is_some()
}
