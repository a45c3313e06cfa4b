//! What a token allows.

use std::time::Duration;

use crate::operations::OPERATIONS;
use crate::{AtOnce, Pattern, Verb};

/// Begins the name of a ban of a member. The `sub` of the member's tokens follows.
pub const MEMBER_PREFIX: &str = "sub=";

/// What a token allows the client that presents it.
#[derive(Clone, Default, PartialEq, Eq, derive_more::Debug)]
#[debug("Token(may: {may:?}, on: {on:?}, deletes: {deletes})")]
pub struct Token {
    /// What it allows.
    pub may: Vec<Verb>,
    /// Whether the token has no claim `may`, and so leaves the actions to the rules that need a token.
    pub is_general: bool,
    /// Whether it allows to delete recordings.
    pub deletes: bool,
    /// The streams or objects that it is about. One must match.
    pub on: Vec<Pattern>,
    /// When it ends: the time since 1970.
    pub until: Option<Duration>,
    /// How many streams may be published and played at a time with all tokens of its subject, or else with this token.
    pub at_once: Option<u32>,
    /// The token itself, which is secret.
    pub id: String,
    /// Whom it was made for: its claim `sub`.
    pub subject: Option<String>,
    /// What the chat calls that member: the claim `name`.
    pub name: Option<String>,
    /// Why it is not valid. Such a token allows nothing, and only explains a refusal.
    pub fault: Option<TokenFault>,
}

/// Why no token allows a request. If a client presents several tokens, the refusal names the fault that is last in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenFault {
    /// The client presents none.
    Missing,
    /// It is no JSON Web Token.
    Malformed,
    /// No configured key has signed it.
    Signature,
    /// A claim has the wrong form, or `on` is missing.
    Claims,
    /// Its `aud` is not this server's.
    Audience,
    /// The token's `iss` is not the configured issuer.
    Issuer,
    /// Its `from` does not include the client's address.
    Address,
    /// Its `on` does not include the name.
    OtherName,
    /// Its `may` does not include the action.
    OtherAction,
    /// Its `nbf` is in the future.
    Early,
    /// Its `exp` is in the past.
    Expired,
    /// An operator has banned the token's `sub`.
    Banned,
}

impl TokenFault {
    /// Why none of these tokens allows an action on a path. `has_action` says whether a token is for that action.
    pub(crate) fn of(
        tokens: &[Token],
        path: &str,
        now: Duration,
        has_action: impl Fn(&Token) -> bool,
    ) -> Self {
        let fault = |token: &Token| match token.fault {
            Some(fault) => fault,
            None if !token.on.iter().any(|on| on.has(path)) => Self::OtherName,
            None if has_action(token) && !token.is_about(path, now) => Self::Expired,
            None => Self::OtherAction,
        };
        tokens.iter().map(fault).max().unwrap_or(Self::Missing)
    }

    /// The reason for the client.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::Missing => "add ?token=TOKEN to the name",
            Self::Malformed => "this one is no JSON Web Token, or is cut off",
            Self::Signature => "this one has a wrong signature",
            Self::Claims => "this one lacks the claim on, or has a claim in the wrong form",
            Self::Audience => "this one is for another audience",
            Self::Issuer => "this one is from another issuer",
            Self::Address => "this one is for another address",
            Self::OtherName => "this one is for another stream",
            Self::OtherAction => "this one is for another action",
            Self::Early => "this one is not valid yet",
            Self::Expired => "this one has expired",
            Self::Banned => "this one is for a member who is banned",
        }
    }
}

impl Token {
    /// Whether it allows this at the time `now`.
    #[must_use]
    pub fn allows(&self, verb: Verb, path: &str, now: Duration) -> bool {
        self.may.contains(&verb) && self.is_about(path, now)
    }

    /// The token's quota. All tokens of one subject share it, because a site may sign a new token for each page.
    pub(crate) fn quota(&self) -> Option<AtOnce> {
        let most = self.at_once?;
        Some(match self.subject.as_deref().filter(|it| !it.is_empty()) {
            Some(subject) => AtOnce::new(most, "subject", subject),
            None => AtOnce::new(most, "token", &self.id),
        })
    }

    /// Whether the token counts for a rule that allows this action to holders of tokens. The caller compares the name.
    pub(crate) fn satisfies_rule(&self, verb: Verb, now: Duration) -> bool {
        let by_write = OPERATIONS.contains(&verb) && self.may.contains(&Verb::Write);
        let has_action = self.is_general || self.may.contains(&verb) || by_write;
        has_action && self.fault.is_none() && self.until.is_none_or(|until| now < until)
    }

    /// Whether it is about this path, and valid at the time `now`.
    pub(crate) fn is_about(&self, path: &str, now: Duration) -> bool {
        self.on.iter().any(|on| on.has(path)) && self.until.is_none_or(|until| now < until)
    }
}
