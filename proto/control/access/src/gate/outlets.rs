//! The grants of the server's own outlets. An outlet passes media on to people whom the gate never sees, so its grant names them, and
//! is reviewed as a viewer's is. A script is no outlet: it plays a channel as a viewer does.

use model::StreamKey;

use super::request::Wanted;
use super::{Gate, Grant, Now, Play};
use crate::Verb;
use crate::channel::ChannelName;

/// Who gets what a part of the server reads from a live stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outlet {
    /// Anybody, such as the members of a group. They get no private channel, no rehearsal, and nothing that needs a key.
    Public,
    /// The viewers of this stream, whose fallback plays another stream. They get what [`Self::Public`] gets, their own channel, and
    /// what their key opens.
    Fallback(StreamKey),
    /// The viewers of this stream, for whom the suffix of another stream's name makes that stream a quality. They do not get a stream that a
    /// channel or a key of its own has closed.
    Rendition(StreamKey),
    /// The destination of the rule with this name, which names the stream. It gets no rehearsal, and nothing while it is off.
    Destination(String),
    /// A client that the gate has admitted to the stream already. It gets no rehearsal.
    Player,
}

impl Grant<Play> {
    /// Whether an [`Outlet::Destination`] holds the grant.
    #[must_use]
    pub const fn is_for_destination(&self) -> bool {
        matches!(self.granted.terms.outlet, Some(Outlet::Destination(_)))
    }
}

impl Gate {
    /// Sets the destinations of a channel that are off. Returns whether grants must be reviewed.
    pub fn set_stopped_destinations(&mut self, name: ChannelName, rules: Vec<String>) -> bool {
        if rules.is_empty() {
            return self.stopped_destinations.remove(&name).is_some();
        }
        self.stopped_destinations.insert(name, rules.clone()) != Some(rules)
    }

    /// The grant of an outlet for a live stream. It is [withheld](Grant::is_withheld) while the stream is closed to the outlet, and
    /// a review ends it when that changes.
    #[must_use]
    pub fn play_for(&self, outlet: Outlet, stream: StreamKey, now: Now) -> Grant<Play> {
        let is_withheld = !self.is_open_to(&outlet, &stream, now);
        let withdrawn = self.withdrawn(&stream, now);
        let mut grant = Grant::for_server(stream, Wanted::Play);
        let terms = &mut grant.granted.terms;
        (terms.outlet, terms.is_withheld, terms.withdrawn) = (Some(outlet), is_withheld, withdrawn);
        grant
    }

    /// The grant for a recording that the fallback of the stream `shown_on` repeats. `None` if the recording is closed to that
    /// stream's viewers. Only a private channel shows private broadcasts, and only its own. The holder asks again after each change of the
    /// settings.
    #[must_use]
    pub fn replay_for(
        &self,
        shown_on: &StreamKey,
        recording: StreamKey,
        now: Now,
    ) -> Option<Grant<Play>> {
        let is_own = self.have_one_channel(&recording, shown_on);
        if !is_own && !self.may_show(&recording, Some(shown_on), now) {
            return None;
        }
        let mut grant = Grant::for_server(recording, Wanted::Play);
        let terms = &mut grant.granted.terms;
        (terms.is_invited, terms.is_withheld) = (is_own && self.is_private(shown_on), true);
        Some(grant)
    }

    pub(super) fn is_open_to(&self, outlet: &Outlet, stream: &StreamKey, now: Now) -> bool {
        match outlet {
            Outlet::Fallback(shown_on) if self.have_one_channel(stream, shown_on) => true,
            Outlet::Rendition(source) => {
                let (shown_on, path) = (source.path(), stream.path());
                let has_own_key = self.policy.is_open(Verb::Play)
                    && self.closed.has_stream(&path)
                    && !self.closed.has_both(&shown_on, &path);
                let is_closed = self.needs_link(stream) || self.is_rehearsed(stream);
                !has_own_key && (!is_closed || self.have_one_channel(stream, source))
            }
            _ if self.is_rehearsed(stream) => false,
            Outlet::Public => self.may_show(stream, None, now),
            Outlet::Fallback(shown_on) => self.may_show(stream, Some(shown_on), now),
            Outlet::Destination(rule) => {
                let channel = self.owner_of(stream);
                let stopped = channel.and_then(|name| self.stopped_destinations.get(&name));
                !self.is_privacy_unknown(stream) && stopped.is_none_or(|all| !all.contains(rule))
            }
            Outlet::Player => true,
        }
    }

    /// Whether a stream is open to the viewers of `shown_on`, or to anybody.
    fn may_show(&self, stream: &StreamKey, shown_on: Option<&StreamKey>, now: Now) -> bool {
        let has_same_keys =
            |shown_on: &StreamKey| self.closed.has_both(&shown_on.path(), &stream.path());
        !self.needs_link(stream)
            && !self.was_deleted(stream, now)
            && (!self.needs_key(stream) || shown_on.is_some_and(has_same_keys))
    }

    fn have_one_channel(&self, one: &StreamKey, other: &StreamKey) -> bool {
        (self.owner_of(one)).is_some_and(|name| self.owner_of(other) == Some(name))
    }
}
