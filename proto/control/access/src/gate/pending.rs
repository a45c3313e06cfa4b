//! Requests that are not decided yet.

use std::marker::PhantomData;
use std::time::Duration;

use model::{AppInstance, StreamKey};

use super::grant::{Granted, Terms};
use super::guesses::Turn;
use super::request::Asked;
use super::{Caller, Cause, Grant, Refusal, ScriptAccess};
use crate::{AtOnce, Verb};

/// What the driver does next with a request.
#[must_use]
pub enum Step<A> {
    /// The client may do it.
    Granted(Grant<A>),
    /// The client may not.
    Refused(Refusal),
    /// Resume at this [uptime](super::Now::uptime), or when the gate has changed.
    Wait(Pending<A>, Duration),
    /// Ask the authorization webhook, and call [`Pending::handle_webhook`].
    Webhook(Pending<A>),
    /// Present the client to the script of [`Pending::instance`], and call [`Pending::handle_script`].
    Script(Pending<A>),
    /// Take a slot of this quota, and call [`Pending::handle_slot`].
    Slot(Pending<A>, AtOnce),
}

/// A request, and the answers that it has got.
pub struct Pending<A> {
    pub(super) case: Box<Case>,
    action: PhantomData<fn() -> A>,
}

pub(super) struct Case {
    pub(super) asked: Asked,
    /// How many kicks there were before the request.
    pub(super) kicks: u64,
    /// Until when it waits for the first reports of an origin.
    pub(super) deadline: Duration,
    /// `None` until it has passed the rate limits.
    pub(super) turn: Option<Turn>,
    pub(super) webhook: Option<Result<StreamKey, Refusal>>,
    /// The instance whose script is asked.
    pub(super) asking: Option<AppInstance>,
    /// Its answer, until the gate has read it.
    pub(super) script: Option<Result<ScriptAccess, Refusal>>,
    /// The answers of the instances that have accepted the client for this request.
    pub(super) accepted: Vec<ScriptAccess>,
    pub(super) slot: Option<Result<AtOnce, Refusal>>,
}

/// What a request lacks.
pub(super) enum Need {
    Nothing(Box<Terms>),
    Time(Duration),
    Webhook,
    Script,
    Slot(AtOnce),
}

impl Case {
    pub(super) const fn new(asked: Asked, kicks: u64, deadline: Duration) -> Self {
        Self {
            asked,
            kicks,
            deadline,
            turn: None,
            webhook: None,
            asking: None,
            script: None,
            accepted: Vec::new(),
            slot: None,
        }
    }
}

impl<A> Pending<A> {
    pub(super) fn new(case: Case) -> Self {
        Self {
            case: Box::new(case),
            action: PhantomData,
        }
    }

    pub(super) fn into_step(self, need: Need) -> Step<A> {
        match need {
            Need::Nothing(terms) => Step::Granted(Grant::new(Granted {
                asked: self.case.asked,
                terms: *terms,
                kicks: self.case.kicks,
            })),
            Need::Time(at) => Step::Wait(self, at),
            Need::Webhook => Step::Webhook(self),
            Need::Script => Step::Script(self),
            Need::Slot(wanted) => Step::Slot(self, wanted),
        }
    }

    /// What a request to publish or play is about. The name of the stream may be a key.
    #[must_use]
    pub fn media(&self) -> Option<(Verb, &StreamKey)> {
        self.case.asked.wanted.media()
    }

    /// The client, to verify its tokens again.
    pub fn caller_mut(&mut self) -> &mut Caller {
        &mut self.case.asked.caller
    }

    /// Records the stream that the webhook allows, or its refusal.
    pub fn handle_webhook(&mut self, answer: Result<StreamKey, Refusal>) {
        self.case.webhook = Some(answer);
    }

    /// The instance that must accept the client, after [`Step::Script`].
    #[must_use]
    pub fn instance(&self) -> Option<&AppInstance> {
        self.case.asking.as_ref()
    }

    /// Records what the script lets the client use, or its refusal. Only [`Self::instance`] has a say.
    pub fn handle_script(&mut self, answer: Result<ScriptAccess, Refusal>) {
        let own = |access: ScriptAccess| match self.instance() == Some(&access.at) {
            true => Ok(access),
            false => {
                let why = "The script of another instance has answered.";
                Err(Refusal::new(Cause::Denied, "script_denied", why))
            }
        };
        self.case.script = Some(answer.and_then(own));
    }

    /// Records the quota of which a slot was taken, or why there is none.
    pub fn handle_slot(&mut self, answer: Result<AtOnce, Refusal>) {
        self.case.slot = Some(answer);
    }
}
