//! Why a client of a script is rejected or disconnected.

use session::numbered::Cause;

/// The reason of a rejection or disconnection, by the script, its origin or this edge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dismissal {
    pub cause: Cause,
    pub description: String,
}

impl Dismissal {
    /// A dismissal by this edge.
    pub(super) fn new(cause: Cause) -> Self {
        let description = cause.description().to_owned();
        Self { cause, description }
    }

    /// A dismissal from an origin, with the code of its cause.
    pub(super) fn from_origin(code: &str, description: &str) -> Self {
        let cause = Cause::from_code(code);
        let description = description.to_owned();
        Self { cause, description }
    }

    /// The [code](access::gate::Refusal::code) of the refusal, for logs, metrics and traces.
    pub const fn code(&self) -> &'static str {
        match self.cause {
            Cause::Unreachable => "origin_unreachable",
            Cause::Overloaded => "limit",
            Cause::Lost
            | Cause::UnknownClient
            | Cause::Undecided
            | Cause::Application
            | Cause::Dismissed => "script_rejected",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_decides_and_the_description_does_not() {
        let sentence = Cause::Overloaded.description();
        let code = |code, description| Dismissal::from_origin(code, description).code();
        assert_eq!(code("overloaded", "Other words."), "limit");
        assert_eq!(code("application", sentence), "script_rejected");
        assert_eq!(code("", "Other words."), "script_rejected");
    }
}
