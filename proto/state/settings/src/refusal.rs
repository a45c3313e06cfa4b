//! Why a setting is not changed.

/// A refusal, with a message for the operator. The message has no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The request is wrong in any state.
    Invalid(String),
    /// The request names something that does not exist.
    NotFound(String),
    /// The request does not fit the current settings, or exceeds a limit.
    Refused(String),
}
