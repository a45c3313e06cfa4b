//! The step of the gate that protects private channels. A channel's links and previews open it, and tokens if the channel admits
//! them. No rule, other key or webhook does.

use std::time::Duration;

use model::StreamKey;

use super::grant::{Basis, REVIEW_AFTER, Terms};
use super::request::Asked;
use super::rules::uptime_at;
use super::{Caller, Cause, Gate, Knowledge, Now, Refusal, Sharing};
use crate::channel::{ChannelName, Owner, Suffixes, Visibility, owner, with_suffixes};
use crate::{Refused, TokenFault, Verb};

/// What a gate knows about the channel of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Channel {
    /// The stream has no channel.
    Absent,
    /// The stream may have a private channel: no origin with a majority has reported the channels yet.
    Unknown,
    /// The stream is that of this channel.
    Known(ChannelName),
}

/// Who may watch a stream.
enum Privacy {
    /// The access rules decide.
    Ruled,
    Unknown,
    /// Viewers with a link of this channel.
    Private(ChannelName),
}

const NO_LINK: &str = "This channel is private. Open it with the link that you were given.";

const WRONG_LINK: &str =
    "This channel is private, and the link has expired or is not valid. Ask for a new one.";

const DELETED: &str = "This private channel was deleted. Its name is free again within a minute.";

/// How long the stream of a deleted private channel stays closed. An edge keeps the last HLS segments for about 30 s.
const CLOSED_AFTER_DELETION: Duration = Duration::from_secs(60);

pub(super) const UNCONFIRMED: &str = "The server cannot check keys, because no origin with a majority has answered yet. Try again later.";

impl Gate {
    /// What is known about the channel of a stream. This decides nothing: its texts are only for clients with a grant.
    #[must_use]
    pub fn channel(&self, stream: &StreamKey) -> Channel {
        let Some(name) = ChannelName::of(stream) else {
            return Channel::Absent;
        };
        match (self.knowledge, self.channels.contains_key(&name)) {
            (Knowledge::None, _) | (Knowledge::Unconfirmed, true) => Channel::Unknown,
            (Knowledge::Confirmed, true) => Channel::Known(name),
            (_, false) => Channel::Absent,
        }
    }

    /// Sets the visibility of a channel, or removes the channel for `None`. Returns whether grants must be reviewed.
    pub fn set_channel(
        &mut self,
        name: ChannelName,
        visibility: Option<Visibility>,
        now: Now,
    ) -> bool {
        self.deleted
            .retain(|deleted, until| now.uptime < *until && *deleted != name);
        let before = match visibility {
            Some(visibility) => self.channels.insert(name.clone(), visibility),
            None => self.channels.remove(&name),
        };
        if (before, visibility) == (Some(Visibility::Private), None) {
            self.deleted
                .insert(name, now.uptime + CLOSED_AFTER_DELETION);
        }
        if visibility.is_none() {
            self.stored_suffixes.retain(|name, _| {
                self.channels.contains_key(name) || self.deleted.contains_key(name)
            });
        }
        before != visibility
    }

    /// Sets the suffixes of a channel's published renditions. Returns whether grants must be reviewed.
    pub fn set_suffixes(&mut self, name: ChannelName, suffixes: Vec<String>) -> bool {
        if suffixes.is_empty() {
            return self.stored_suffixes.remove(&name).is_some();
        }
        self.stored_suffixes.insert(name, suffixes.clone()) != Some(suffixes)
    }

    /// Sets whether tokens open a channel while it is private. Returns whether grants must be reviewed.
    pub fn set_admits_tokens(&mut self, name: ChannelName, admits: bool) -> bool {
        match admits {
            true => self.admitting_tokens.insert(name),
            false => self.admitting_tokens.remove(&name),
        }
    }

    /// Whether a secret is that of an operator's preview. This decides nothing: such plays are only left out of the audience.
    #[must_use]
    pub fn is_preview(&self, secret: &str) -> bool {
        let found = self.issued.find(secret);
        found.is_some_and(|it| it.key.link.as_ref().is_some_and(|link| link.is_preview))
    }

    /// The cluster has reported which publishes are renditions. Returns whether the list has changed.
    pub fn learn_suffixes(&mut self, suffixes: Vec<Suffixes>) -> bool {
        let is_new = self.suffixes.as_ref() != Some(&suffixes);
        self.suffixes = Some(suffixes);
        is_new
    }

    /// The decision about playing a stream that is, or may be, private. `None` if the access rules decide.
    pub(super) fn by_channel(
        &self,
        caller: &Caller,
        stream: &StreamKey,
        now: Now,
    ) -> Option<Result<Terms, Refusal>> {
        Some(match (self.privacy(stream), &caller.pass) {
            (Privacy::Unknown, _) => Err(Refusal::new(
                Cause::Unavailable,
                "origin_unreachable",
                UNCONFIRMED,
            )),
            (Privacy::Ruled, _) if self.was_deleted(stream, now) => {
                Err(Refusal::new(Cause::Denied, "not_allowed", DELETED))
            }
            (_, Some(pass)) => self.by_pass(pass, stream, now),
            (Privacy::Ruled, None) => return None,
            (Privacy::Private(channel), None) => self
                .by_link(caller, stream, &channel, now)
                .or_else(|refusal| {
                    self.by_token(caller, stream, &channel, now)
                        .unwrap_or(Err(refusal))
                }),
        })
    }

    /// Whether a link or a token can open more of a stream's recording than a viewer without one gets.
    #[must_use]
    pub fn may_invite(&self, stream: &StreamKey) -> bool {
        self.owner_of(stream).is_some()
    }

    /// The channel whose links open a stream.
    pub(super) fn owner_of(&self, stream: &StreamKey) -> Option<ChannelName> {
        let visibility = |name: &str| self.channels.get(name).copied();
        let owner = self.owner(stream, Some(self.known_suffixes()), visibility);
        owner.map(|it| it.name)
    }

    /// A link also opens the private broadcasts of a channel that is public now. The access rules have decided about the play itself.
    pub(super) fn invite(&self, asked: &Asked, terms: &mut Terms, now: Now) {
        let caller = &asked.caller;
        let has_secret =
            !caller.keys.is_empty() || !caller.verified.is_empty() || caller.pass.is_some();
        let played = terms.stream.as_ref();
        let played = played.filter(|_| has_secret && asked.wanted.is_play());
        let invitation = played.and_then(|stream| {
            if let Some(pass) = &caller.pass {
                return self.by_pass(pass, stream, now).ok();
            }
            let channel = self.owner_of(stream)?;
            let by_link = self.by_link(caller, stream, &channel, now).ok();
            by_link.or_else(|| self.by_token(caller, stream, &channel, now)?.ok())
        });
        // The grant of a webhook has no end but that of its invitation.
        if terms.basis == Basis::Webhook {
            terms.until = None;
        }
        terms.is_invited = invitation.is_some();
        if let Some(invitation) = invitation {
            terms.sharing = terms.sharing.max(invitation.sharing);
            terms.is_invitation_limited = invitation.at_once.is_some();
            let ends = invitation.until.map(|it| it.max(now.uptime + REVIEW_AFTER));
            terms.until = terms.until.into_iter().chain(ends).min();
        }
        self.withhold(asked, terms, now);
    }

    /// Whether the edge may still have media of a private channel that had this stream.
    pub(super) fn was_deleted(&self, stream: &StreamKey, now: Now) -> bool {
        let closed = |name: &str| {
            let until = self.deleted.get(name)?;
            (now.uptime < *until).then_some(Visibility::Private)
        };
        !self.deleted.is_empty()
            && self
                .owner(stream, Some(self.known_suffixes()), closed)
                .is_some()
    }

    /// Whether a stream is, or may be, private.
    pub(super) fn needs_link(&self, stream: &StreamKey) -> bool {
        !matches!(self.privacy(stream), Privacy::Ruled)
    }

    pub(super) fn is_private(&self, stream: &StreamKey) -> bool {
        matches!(self.privacy(stream), Privacy::Private(_))
    }

    pub(super) fn is_privacy_unknown(&self, stream: &StreamKey) -> bool {
        matches!(self.privacy(stream), Privacy::Unknown)
    }

    fn by_link(
        &self,
        caller: &Caller,
        stream: &StreamKey,
        channel: &ChannelName,
        now: Now,
    ) -> Result<Terms, Refusal> {
        let path = channel.path();
        let presented = caller.keys.iter().filter_map(|key| self.find(key, now));
        let links =
            presented.filter(|it| it.key.link.is_some() && it.allows(Verb::Play, &path, now.unix));
        match links.max_by_key(|it| (it.until.is_none(), it.until)) {
            Some(link) => Ok(Terms {
                basis: Basis::Rules,
                stream: Some(stream.clone()),
                until: link.until.map(|end| uptime_at(end, now)),
                sharing: Sharing::Private,
                ..Terms::default()
            }),
            None if caller.keys.is_empty() => Err(Refusal::new(Cause::Denied, "no_key", NO_LINK)),
            None => Err(Refusal::new(Cause::Denied, "wrong_key", WRONG_LINK)),
        }
    }

    /// `None` if the channel admits no tokens, or the client presents none.
    fn by_token(
        &self,
        caller: &Caller,
        stream: &StreamKey,
        channel: &ChannelName,
        now: Now,
    ) -> Option<Result<Terms, Refusal>> {
        let admits =
            self.admitting_tokens.contains(channel) && self.policy.tokens.contains(&Verb::Play);
        if !admits || caller.verified.is_empty() {
            return None;
        }
        let (path, tokens) = (channel.path(), &self.tokens(caller, now));
        let valid = tokens
            .iter()
            .filter(|it| it.allows(Verb::Play, &path, now.unix));
        let Some(token) = valid.max_by_key(|it| (it.until.is_none(), it.until)) else {
            let fault = TokenFault::of(tokens, &path, now.unix, |it| it.may.contains(&Verb::Play));
            let why = Refused::Token(Verb::Play, fault);
            return Some(Err(Refusal::new(
                Cause::Denied,
                why.code(),
                why.to_string(),
            )));
        };
        Some(Ok(Terms {
            basis: Basis::Rules,
            stream: Some(stream.clone()),
            until: token.until.map(|end| uptime_at(end, now)),
            at_once: token.quota(),
            sharing: Sharing::Private,
            ..Terms::default()
        }))
    }

    /// An origin without a majority may have missed that a channel became private. Such an origin is trusted only about
    /// streams for which it has no channel, so that those play without a majority.
    fn privacy(&self, stream: &StreamKey) -> Privacy {
        let found = match self.knowledge {
            Knowledge::None => owner(&stream.path(), Some(self.known_suffixes()), |_| {
                Some(Visibility::Private)
            }),
            Knowledge::Unconfirmed | Knowledge::Confirmed => {
                let visibility = |name: &str| self.channels.get(name).copied();
                self.owner(stream, self.suffixes.as_deref(), visibility)
            }
        };
        let Some(found) = found else {
            return Privacy::Ruled;
        };
        let is_guess = found.is_rendition && self.suffixes.is_none();
        match (found.visibility, is_guess, self.knowledge) {
            (Visibility::Public, true, _) | (Visibility::Public, _, Knowledge::Confirmed) => {
                Privacy::Ruled
            }
            (Visibility::Private, false, Knowledge::Confirmed) => Privacy::Private(found.name),
            _ => Privacy::Unknown,
        }
    }

    /// As [`owner`], and also by the stored suffixes. Those are no guess, so their channel counts as the stream's own.
    pub(super) fn owner(
        &self,
        stream: &StreamKey,
        suffixes: Option<&[Suffixes]>,
        visibility: impl Fn(&str) -> Option<Visibility>,
    ) -> Option<Owner> {
        let path = stream.path();
        let stored = with_suffixes(&path).filter_map(|(name, suffix)| {
            let (name, stored) = self.stored_suffixes.get_key_value(name)?;
            let is_stored = stored.iter().any(|it| it == suffix);
            is_stored.then(|| owner(&name.path(), Some(&[]), &visibility))?
        });
        let all = owner(&path, Some(&[]), &visibility)
            .into_iter()
            .chain(stored);
        let all = all.chain(owner(&path, suffixes, &visibility));
        all.min_by_key(|it| it.visibility == Visibility::Public)
    }

    fn known_suffixes(&self) -> &[Suffixes] {
        self.suffixes.as_deref().unwrap_or_default()
    }
}
