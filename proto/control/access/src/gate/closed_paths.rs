//! The step of the gate that asks for a key where no rule lists an action, but a key has [closed](crate::closed_paths) the path.

use model::{AppInstance, StreamKey};

use super::grant::{Basis, Terms};
use super::rules::uptime_at;
use super::{Caller, Cause, Gate, Now, Refusal, Sharing};
use crate::{Client, Refused, Verb};

impl Gate {
    /// Closes a path for exactly these actions. Grants must be reviewed afterwards.
    pub fn set_closed(&mut self, on: &str, actions: &[Verb]) {
        self.closed.set(on, actions);
    }

    /// Whether some RTMFP clients must not be introduced to others.
    #[must_use]
    pub fn restricts_peers(&self) -> bool {
        self.policy.governs(Verb::Peer) || self.closed.has_any(Verb::Peer)
    }

    /// Whether everybody may play a stream, unless its channel is private.
    pub(super) fn is_open_to_play(&self, stream: &StreamKey) -> bool {
        let is_closed = || {
            let sources = self.sources(stream);
            sources.iter().any(|path| self.closed.has_stream(path))
                || self.may_have_closed_source(stream)
        };
        self.policy.is_open(Verb::Play) && !(self.closed.has_any(Verb::Play) && is_closed())
    }

    /// Whether a key has closed a stream, and no access rule decides instead.
    pub(super) fn needs_key(&self, stream: &StreamKey) -> bool {
        self.policy.is_open(Verb::Play) && !self.is_open_to_play(stream)
    }

    /// Until the rules for renditions are known, any ending of a name may be a rendition's suffix.
    pub(super) fn may_have_closed_source(&self, stream: &StreamKey) -> bool {
        self.suffixes.is_none() && self.closed.has_any(Verb::Play) && {
            let path = stream.path();
            let mut sources = path.char_indices().map(|(end, _)| &path[..end]);
            sources.any(|source| self.closed.has_stream(source))
        }
    }

    /// The terms for a closed stream. A key for a stream also opens the stream's published renditions.
    pub(super) fn by_key(
        &self,
        caller: &Caller,
        stream: &StreamKey,
        now: Now,
    ) -> Result<Terms, Refusal> {
        let (client, sources) = (self.client(caller, now), self.sources(stream));
        let is_opened = |path: &&String| {
            let mut keys = client.issued.iter();
            keys.any(|key| key.allows(Verb::Play, path, now.unix))
        };
        let Some(path) = sources.iter().find(is_opened) else {
            let why = lacks_key(Verb::Play, &client);
            return Err(Refusal::new(Cause::Denied, why.code(), why.to_string()));
        };
        let until = self.policy.until(Verb::Play, path, &client);
        Ok(Terms {
            basis: Basis::Rules,
            stream: Some(stream.clone()),
            until: until.map(|end| uptime_at(end, now)),
            at_once: self.policy.at_once(Verb::Play, path, &client),
            sharing: Sharing::Private,
            ..Terms::default()
        })
    }

    /// The folders that a client may read in a closed instance; `None` if the instance is open.
    pub(super) fn readable_by_key(
        &self,
        at: &AppInstance,
        client: &Client<'_>,
    ) -> Option<Vec<String>> {
        let (app, instance) = (at.app.as_str(), at.instance.as_str());
        let is_closed = self.closed.has_instance(Verb::Read, app, instance);
        is_closed.then(|| client.folders_of_keys(Verb::Read, app, instance))
    }

    /// Why a client of a closed instance is not introduced to others. `path` is how keys name the instance.
    pub(super) fn lacks_key_to_peer(
        &self,
        at: &AppInstance,
        path: &str,
        client: &Client<'_>,
    ) -> Option<Refused> {
        let (app, instance) = (at.app.as_str(), at.instance.as_str());
        let mut keys = client.issued.iter();
        let is_refused = self.closed.has_instance(Verb::Peer, app, instance)
            && !keys.any(|key| key.allows(Verb::Peer, path, client.now));
        is_refused.then(|| lacks_key(Verb::Peer, client))
    }

    /// The path of a stream, and the paths of the streams whose published rendition it is.
    fn sources(&self, stream: &StreamKey) -> Vec<String> {
        let path = stream.path();
        let mut sources = vec![path.clone()];
        sources.extend(self.owner_of(stream).map(|channel| channel.path()));
        for rule in self.suffixes.iter().flatten() {
            let stems = (rule.suffixes.iter()).filter_map(|end| path.strip_suffix(end.as_str()));
            sources.extend(stems.filter(|stem| rule.of.has(stem)).map(str::to_owned));
        }
        sources
    }
}

const fn lacks_key(verb: Verb, client: &Client<'_>) -> Refused {
    if client.keys.is_empty() {
        Refused::NoKey(verb)
    } else {
        Refused::WrongKey(verb)
    }
}
