//! The step of the gate that protects private channels. Only a channel's links and previews open it: no rule, other key, token or
//! webhook does.

use std::time::Duration;

use model::StreamKey;

use super::grant::{Basis, Terms};
use super::rules::uptime_at;
use super::{Caller, Cause, Gate, Knowledge, Now, Refusal, Sharing};
use crate::channel::{ChannelName, Role};
use crate::issued::Hash;
use crate::{Pattern, Verb};

/// What a gate knows about the channel of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Channel {
    /// The stream has no channel.
    Absent,
    /// It may have a private one: no origin with a majority has reported the keys yet.
    Unknown,
    /// It has this channel.
    Known {
        /// The channel's name.
        name: ChannelName,
        /// Changes when its texts or its poster have changed.
        revision: Hash,
        /// Whether viewers need a link.
        is_private: bool,
    },
}

/// Publishes that are renditions of other streams, and so as private as those.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suffixes {
    /// The sources.
    pub of: Pattern,
    /// What the names of their renditions end with.
    pub suffixes: Vec<String>,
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
        let Some(is_private) = self.own_privacy(name.as_str()) else {
            return Channel::Unknown;
        };
        let key = self.issued.of_channel(name.as_str(), Role::Revision);
        match key.and_then(|it| it.secrets.first()) {
            Some(&(revision, _)) => Channel::Known {
                name,
                revision,
                is_private,
            },
            None => Channel::Absent,
        }
    }

    /// Whether a secret is that of an operator's preview. This decides nothing: such plays are only left out of the audience.
    #[must_use]
    pub fn is_preview(&self, secret: &str) -> bool {
        let found = self.issued.find(secret);
        found.is_some_and(|it| Role::is_preview(&it.key.name))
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
        Some(match self.privacy(stream) {
            Privacy::Ruled if self.was_deleted(stream, now) => {
                Err(Refusal::new(Cause::Denied, "not_allowed", DELETED))
            }
            Privacy::Ruled => return None,
            Privacy::Unknown => Err(Refusal::new(
                Cause::Unavailable,
                "origin_unreachable",
                UNCONFIRMED,
            )),
            Privacy::Private(channel) => self.by_link(caller, stream, &channel, now),
        })
    }

    /// Keeps a private channel's stream closed for a while if the last change of the keys has deleted the channel.
    pub fn note_deleted_channels(&mut self, now: Now) {
        self.deleted.retain(|_, until| now.uptime < *until);
        for channel in std::mem::take(&mut self.issued.unmarked) {
            if self.issued.of_channel(&channel, Role::Revision).is_none() {
                self.deleted
                    .insert(channel, now.uptime + CLOSED_AFTER_DELETION);
            }
        }
    }

    /// Whether the edge may still have media of a private channel that had this stream. A new channel decides for itself.
    fn was_deleted(&self, stream: &StreamKey, now: Now) -> bool {
        if self.deleted.is_empty() {
            return false;
        }
        let path = stream.path();
        ChannelName::rest_of(&path).is_some_and(|name| {
            std::iter::once(name)
                .chain(self.sources(&path, name))
                .any(|channel| {
                    self.deleted
                        .get(channel)
                        .is_some_and(|until| now.uptime < *until)
                        && self.issued.of_channel(channel, Role::Revision).is_none()
                })
        })
    }

    /// Whether a stream is, or may be, private.
    pub(super) fn needs_link(&self, stream: &StreamKey) -> bool {
        !matches!(self.privacy(stream), Privacy::Ruled)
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
        let links = presented.filter(|it| {
            Role::of(&it.key.name).is_some() && it.allows(Verb::Play, &path, now.unix)
        });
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

    fn privacy(&self, stream: &StreamKey) -> Privacy {
        let path = stream.path();
        let Some(name) = ChannelName::rest_of(&path) else {
            return Privacy::Ruled;
        };
        for channel in std::iter::once(name).chain(self.sources(&path, name)) {
            match (channel.parse(), self.own_privacy(channel)) {
                (Err(_), _) | (_, Some(false)) => {}
                (Ok(_), None) => return Privacy::Unknown,
                (Ok(channel), Some(true)) => return Privacy::Private(channel),
            }
        }
        // Until the rules for renditions are known, any ending may be a suffix.
        let mut candidates = ChannelName::candidates(&path);
        match self.suffixes.is_none() && candidates.any(|it| self.is_marked_private(it)) {
            true => Privacy::Unknown,
            false => Privacy::Ruled,
        }
    }

    /// The names of the channels that a publish may be a rendition of. `name` is the end of `path`.
    fn sources<'a>(&'a self, path: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.suffixes.iter().flatten().flat_map(move |rule| {
            rule.suffixes.iter().filter_map(move |suffix| {
                let source = path.strip_suffix(suffix.as_str())?;
                name.strip_suffix(suffix.as_str())
                    .filter(|_| rule.of.has(source))
            })
        })
    }

    /// Whether a channel with this name is private; `None` if that is unknown.
    ///
    /// An origin without a majority may have missed that a channel became private. It is trusted only about streams for which it
    /// has no channel, so that those play without a majority.
    fn own_privacy(&self, channel: &str) -> Option<bool> {
        let is_private = self.is_marked_private(channel);
        let exists = || is_private || self.issued.of_channel(channel, Role::Revision).is_some();
        match self.knowledge {
            Knowledge::Confirmed => Some(is_private),
            Knowledge::Unconfirmed if !exists() => Some(false),
            Knowledge::Unconfirmed | Knowledge::None => None,
        }
    }

    fn is_marked_private(&self, channel: &str) -> bool {
        self.issued.of_channel(channel, Role::Private).is_some()
    }
}
