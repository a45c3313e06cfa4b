//! Why a request is refused, or a grant has ended.

/// A refusal. Its text is for the client and the log, and has no secret.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{text}")]
pub struct Refusal {
    /// The kind, which protocols map to their status codes.
    pub cause: Cause,
    /// The reason in one word, for traces: `wrong_key`, `webhook_timeout`.
    pub code: &'static str,
    /// The reason, for people.
    pub text: String,
}

/// The kinds of refusals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The address is refused, or an operator has disconnected it.
    Banned,
    /// The address has asked too often, or has tried too many wrong keys.
    TooOften,
    /// No rule, key, token, webhook or script allows it.
    Denied,
    /// It needs a user and a password.
    NoLogin,
    /// The text is the next step of an encoder's login, which goes on in a new connection.
    Challenge,
    /// All slots of a quota are taken.
    Quota,
    /// Something that must be asked does not answer.
    Unavailable,
}

impl Refusal {
    /// A refusal with this code and text.
    pub fn new(cause: Cause, code: &'static str, text: impl Into<String>) -> Self {
        let text = text.into();
        Self { cause, code, text }
    }

    /// The address is refused.
    #[must_use]
    pub fn banned() -> Self {
        Self::new(
            Cause::Banned,
            "banned",
            "Clients from this address are refused.",
        )
    }

    /// An operator has ended the grant.
    #[must_use]
    pub fn kicked() -> Self {
        Self::new(
            Cause::Banned,
            "kicked",
            "An operator has closed this connection.",
        )
    }
}

impl Cause {
    /// Whether such a refusal tells the client that its secrets are wrong.
    pub(super) const fn may_be_guess(self) -> bool {
        matches!(self, Self::Denied | Self::NoLogin)
    }
}
