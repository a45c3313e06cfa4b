//! Finds the clients that the gate refuses although the operator probably wants them: encoders with an old key, the viewers
//! of a channel for which no access rule exists, and the clients of an application whose script is missing.

use std::net::IpAddr;
use std::time::Duration;

use super::grant::Terms;
use super::request::{Asked, Wanted};
use super::{Gate, Now};
use crate::Verb;
use crate::channel::{ChannelName, Visibility};

/// Refused publishes with a secret that was replaced or has expired.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldKey {
    /// The name of the key.
    pub name: String,
    /// The stream that the key stands for.
    pub stream: Option<String>,
    /// The address of the last attempt.
    pub address: IpAddr,
    /// The uptime of the last attempt.
    last: Duration,
    is_repeated: bool,
}

/// A channel whose setting the access rules contradict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Closed {
    /// The channel is public, and no rule, key, token or webhook can allow to play its stream.
    ToEverybody(ChannelName),
    /// The channel is private and admits tokens, but tokens cannot allow to play.
    ToTokens(ChannelName),
}

impl Gate {
    /// The keys whose old secret was refused repeatedly, with less than `within` between the attempts and since the last one.
    pub fn old_keys(&mut self, within: Duration, now: Now) -> Vec<OldKey> {
        self.old_keys.retain(|_, it| now.uptime < it.last + within);
        let repeated = self.old_keys.values().filter(|it| it.is_repeated);
        repeated.cloned().collect()
    }

    /// The first `most` channels that are closed.
    #[must_use]
    pub fn closed_channels(&self, most: usize) -> Vec<Closed> {
        let policy = &*self.policy;
        if policy.tokens.contains(&Verb::Play) {
            return Vec::new();
        }
        let needs_rule = policy.governs(Verb::Play) && !policy.webhook.contains(&Verb::Play);
        let rules = policy
            .rules
            .iter()
            .filter(|it| it.may.contains(&Verb::Play));
        let keys = std::cell::LazyCell::new(|| Vec::from_iter(self.issued.for_viewers()));
        let is_allowed = |path: &str| {
            rules
                .clone()
                .any(|it| it.on.as_ref().is_none_or(|on| on.has(path)))
                || keys.iter().any(|it| it.on.has(path))
        };
        let closed = self
            .channels
            .iter()
            .filter_map(|(name, visibility)| match visibility {
                Visibility::Public => (needs_rule && !is_allowed(&name.path()))
                    .then(|| Closed::ToEverybody(name.clone())),
                Visibility::Private => self
                    .admitting_tokens
                    .get(name)
                    .cloned()
                    .map(Closed::ToTokens),
            });
        closed.take(most).collect()
    }

    /// The applications that have had a script, and have none now. Empty until an origin has reported the scripts.
    #[must_use]
    pub fn missing_scripts(&self) -> Vec<String> {
        let Some(scripts) = &self.scripts else {
            return Vec::new();
        };
        let missing = self.scripted.difference(scripts);
        let missing = missing.filter(|app| !self.deployed.contains(*app));
        missing.cloned().collect()
    }

    pub(super) fn note_refused(&mut self, asked: &Asked, now: Now) {
        let address = asked.caller.peer.ip();
        let Wanted::Publish(stream) = &asked.wanted else {
            return;
        };
        // A ban is the operator's answer to an encoder that is not theirs.
        if self.refuses(address, now) {
            return;
        }
        let path = stream.path();
        let keys = asked.caller.keys.iter().map(String::as_str);
        let mut secrets = keys.chain(path.rsplit('/').next());
        let found = secrets.find_map(|it| self.issued.find_outdated(it, now.unix));
        if let Some(key) = found.filter(|it| it.may.contains(&Verb::Publish)) {
            let attempt = OldKey {
                name: key.name.clone(),
                stream: key.public.clone(),
                address,
                last: now.uptime,
                is_repeated: self.old_keys.contains_key(&key.name),
            };
            self.old_keys.insert(key.name.clone(), attempt);
        }
    }

    /// An encoder that publishes from the same address has got the current key.
    pub(super) fn note_granted(&mut self, asked: &Asked, terms: &Terms) {
        if let (Wanted::Publish(_), Some(stream)) = (&asked.wanted, &terms.stream) {
            self.old_keys.retain(|_, it| {
                let is_same_stream = it.stream.as_ref().is_none_or(|own| *own == stream.path());
                it.address != asked.caller.peer.ip() || !is_same_stream
            });
        }
    }
}
