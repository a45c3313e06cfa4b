//! Grants: the proof that the gate has allowed something.

use std::marker::PhantomData;
use std::time::Duration;

use model::{StreamKey, Withdrawn};

use super::request::{Asked, Wanted};
use super::{Caller, Connect, Now, Outlet, Play, Publish, ScriptAccess};
use crate::operations::{self, Allowed, Identity, Rights};
use crate::pattern::is_in_folders;
use crate::{AtOnce, Key, Refused, Verb};

/// The right to do the action `A`. Only the gate makes one, and everything that opens a stream, a recording or shared
/// objects takes one.
#[derive(derive_more::Debug)]
#[debug("Grant({:?})", granted.terms.stream)]
pub struct Grant<A> {
    pub(super) granted: Box<Granted>,
    action: PhantomData<fn() -> A>,
}

pub(super) struct Granted {
    pub(super) asked: Asked,
    pub(super) terms: Terms,
    /// How many kicks there were before the request.
    pub(super) kicks: u64,
}

/// What is granted.
#[derive(Default)]
pub(super) struct Terms {
    pub(super) basis: Basis,
    /// The public name of the stream; `None` for a connection.
    pub(super) stream: Option<StreamKey>,
    /// The uptime at which a token or key ends.
    pub(super) until: Option<Duration>,
    pub(super) at_once: Option<AtOnce>,
    pub(super) bitrate: Option<u64>,
    pub(super) sharing: Sharing,
    /// The viewer has a link of the stream's channel, or a token that the channel admits.
    pub(super) is_invited: bool,
    /// The token that invites the viewer has a quota.
    pub(super) is_invitation_limited: bool,
    pub(super) withdrawn: Withdrawn,
    /// A part of the server has the grant without a request. Unless the grant names an outlet, a review keeps it.
    pub(super) is_unrequested: bool,
    /// The outlet that holds the grant, if no client does.
    pub(super) outlet: Option<Outlet>,
    /// The live stream is a rehearsal and the viewer has no preview, or the stream is closed to the outlet.
    pub(super) is_withheld: bool,
    /// The user that has logged in with this request.
    pub(super) user: Option<(String, Key)>,
    /// The folders of shared objects; `None` if no rule limits them.
    pub(super) read: Option<Vec<String>>,
    pub(super) write: Option<Vec<String>>,
    pub(super) operations: Rights,
    /// Why the client is not introduced to RTMFP peers.
    pub(super) not_introduced: Option<Refused>,
}

/// What has allowed a request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Basis {
    /// Nothing limits the action.
    #[default]
    Open,
    /// A rule, a key or a token.
    Rules,
    Webhook,
}

/// Who else may have an HTTP response that a grant has opened, from the most to the least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sharing {
    /// Everybody may play the stream, so shared caches may keep the response.
    #[default]
    Public,
    /// Only this client. Any web origin may read the response: it knows the credentials that it has sent.
    Private,
    /// The client's address or page has allowed it, so only the web origin that has asked may read the response.
    Ambient,
}

/// The least time between two reviews of a token's end, in case the system's clock is set back.
pub(super) const REVIEW_AFTER: Duration = Duration::from_millis(100);

impl Terms {
    pub(super) fn of_webhook(stream: StreamKey) -> Self {
        Self {
            basis: Basis::Webhook,
            stream: Some(crate::spelling::canonical(stream)),
            sharing: Sharing::Private,
            ..Self::default()
        }
    }

    /// Takes over the result of a review. The quota stays as it was granted.
    pub(super) fn renew(&mut self, terms: Self, now: Now) {
        *self = Self {
            until: terms.until.map(|at| at.max(now.uptime + REVIEW_AFTER)),
            at_once: self.at_once.take(),
            is_withheld: self.is_withheld,
            sharing: self.sharing.max(terms.sharing),
            ..terms
        };
    }
}

impl<A> Grant<A> {
    pub(super) fn new(granted: Granted) -> Self {
        Self {
            granted: Box::new(granted),
            action: PhantomData,
        }
    }

    /// A grant for a part of the server.
    pub(super) fn for_server(stream: StreamKey, wanted: fn(StreamKey) -> Wanted) -> Self {
        let (caller, wanted) = (Caller::server(), wanted(stream.clone()));
        let terms = Terms {
            stream: Some(stream),
            is_unrequested: true,
            ..Terms::default()
        };
        let asked = Asked { caller, wanted };
        Self::new(Granted {
            asked,
            terms,
            kicks: 0,
        })
    }

    /// The client. Its further requests begin with a copy.
    #[must_use]
    pub fn caller(&self) -> &Caller {
        &self.granted.asked.caller
    }

    /// The client, to verify its tokens again.
    pub fn caller_mut(&mut self) -> &mut Caller {
        &mut self.granted.asked.caller
    }

    /// The [uptime](Now::uptime) at which a token or key ends, and the grant must be reviewed.
    #[must_use]
    pub fn review_at(&self) -> Option<Duration> {
        self.granted.terms.until
    }

    /// Whether `at_once` limits the client.
    #[must_use]
    pub fn has_quota(&self) -> bool {
        self.granted.terms.at_once.is_some()
    }

    /// What is published or played, under its public name.
    #[must_use]
    pub fn media(&self) -> Option<(Verb, &StreamKey)> {
        Some((self.granted.asked.wanted.media()?.0, self.resource()?))
    }

    /// The stream, under its public name; `None` for a connection.
    #[must_use]
    pub fn resource(&self) -> Option<&StreamKey> {
        self.granted.terms.stream.as_ref()
    }
}

impl Grant<Connect> {
    /// The folders of shared objects that the client may read or write. `unruled` applies if no rule names the action.
    #[must_use]
    pub fn folders(&self, verb: Verb, unruled: &[String]) -> Vec<String> {
        let folders = self.ruled_folders(verb).unwrap_or(unruled);
        match &self.caller().script {
            Some(script) => script.narrow(verb, folders),
            None => folders.to_vec(),
        }
    }

    /// The folders that rules, keys and tokens allow, whatever the script says; `None` if no rule names the action.
    #[must_use]
    pub fn ruled_folders(&self, verb: Verb) -> Option<&[String]> {
        let terms = &self.granted.terms;
        let folders = if verb == Verb::Write {
            &terms.write
        } else {
            &terms.read
        };
        folders.as_deref()
    }

    /// The terms of an increment, an append or presence. `unruled` are the folders that clients may write by default.
    ///
    /// # Errors
    /// Why it is not allowed, for people.
    pub fn may_operate(
        &self,
        wanted: operations::Wanted<'_>,
        unruled: &[String],
    ) -> Result<Allowed, String> {
        let covers = |all: &[String]| is_in_folders(wanted.object, all.iter().map(String::as_str));
        let script = self.caller().script.as_ref();
        if script.is_some_and(|it| !covers(&it.narrow(Verb::Write, &["/".to_owned()]))) {
            return Err("The application does not let this client write here.".to_owned());
        }
        let rights = &self.granted.terms.operations;
        let by_default = (!rights.ruled.contains(&wanted.verb)).then_some(unruled);
        let writable = self.ruled_folders(Verb::Write).or(by_default);
        if writable.is_some_and(covers) {
            Ok(Allowed {
                is_writer: true,
                ..Allowed::default()
            })
        } else {
            rights.decide(wanted)
        }
    }

    /// The name that the client has proved.
    #[must_use]
    pub fn identity(&self) -> Option<&Identity> {
        self.granted.terms.operations.identity.as_ref()
    }

    /// Whether the client may be introduced to other RTMFP clients.
    ///
    /// # Errors
    /// No rule allows it.
    pub fn may_peer(&self) -> Result<(), Refused> {
        self.granted.terms.not_introduced.map_or(Ok(()), Err)
    }

    /// The script has changed `readAccess` or `writeAccess`. They apply to what the client opens from now on.
    pub fn handle_script(&mut self, read: String, write: String) {
        if let Some(script) = &mut self.caller_mut().script {
            let at = script.at.clone();
            *script = ScriptAccess { at, read, write };
        }
    }
}

impl Grant<Publish> {
    /// The grant with which a part of the server publishes.
    #[must_use]
    pub fn publish_as_server(stream: StreamKey) -> Self {
        Self::for_server(stream, Wanted::Publish)
    }

    /// The bits per second that the publisher may send.
    #[must_use]
    pub fn bitrate(&self) -> Option<u64> {
        self.granted.terms.bitrate
    }
}

impl Grant<Play> {
    /// The grant for a recording whose audience the caller has authenticated as an operator. The live stream is withheld.
    #[must_use]
    pub fn play_as_operator(stream: StreamKey) -> Self {
        let mut grant = Self::for_server(stream, Wanted::Play);
        grant.granted.terms.is_withheld = true;
        grant
    }

    /// The grant of a job whose output stays within the stream, as a rendition does. The gate decides about each reader of that output.
    #[must_use]
    pub fn play_within_stream(stream: StreamKey) -> Self {
        Self::for_server(stream, Wanted::Play)
    }

    /// Whether every client may play the stream, whatever it presents.
    #[must_use]
    pub fn is_unconditional(&self) -> bool {
        let terms = &self.granted.terms;
        terms.basis == Basis::Open && terms.sharing == Sharing::Public
    }

    /// Whether the viewer may get the channel's private broadcasts.
    #[must_use]
    pub fn is_invited(&self) -> bool {
        self.granted.terms.is_invited
    }

    /// Whether the live stream must seem off air, as a rehearsal does.
    #[must_use]
    pub fn is_withheld(&self) -> bool {
        self.granted.terms.is_withheld
    }

    /// The publishes whose past a live output must drop.
    #[must_use]
    pub fn withdrawn(&self) -> Withdrawn {
        self.granted.terms.withdrawn
    }

    /// Who else may have a response.
    #[must_use]
    pub fn sharing(&self) -> Sharing {
        self.granted.terms.sharing
    }
}
