//! The names and their holders.
//!
//! A name has at most one holder. A publisher that claims a held name either **stands by**,
//! because it has the holder's token, or **contends**: the holder's edge is asked whether its
//! publisher is alive. Contenders are refused when the holder affirms. When the name is free, the
//! first standby gets it, or else the first contender. The holder's edge is asked about standbys,
//! too, but affirming does not refuse them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::{EdgeLife, Epoch, LogIndex, OriginId, StreamKey};

use super::{Answer, Decision, Effect, Saved, StreamState};
use crate::codec::Error;
use crate::limits::{
    CONTENDERS_MAX, ENDED_STREAMS_MAX, EPOCH_ABOVE_MAX, STREAMS_MAX, TOKEN_BYTES_MAX,
};
use crate::outcome::Outcome;

/// All names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Claims {
    names: BTreeMap<StreamKey, Name>,
    /// The names that an edge holds or waits for.
    by_edge: BTreeMap<EdgeLife, BTreeSet<StreamKey>>,
    /// Names without a holder, the oldest first.
    ended: BTreeSet<(LogIndex, StreamKey)>,
    /// At least the greatest epoch that was forgotten, and the greatest that a waiting claim
    /// demanded to be exceeded.
    floor: Epoch,
}

/// One name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Name {
    /// The newest publish.
    pub(crate) epoch: Epoch,
    pub(crate) origin: Option<OriginId>,
    pub(crate) holder: Option<Publisher>,
    /// In the order of their claims. Empty if the name has no holder.
    pub(crate) standbys: Vec<Publisher>,
    pub(crate) contenders: Vec<Publisher>,
    /// When it was last held, if it has no holder.
    pub(crate) ended: LogIndex,
}

/// A publisher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Publisher {
    pub(crate) edge: EdgeLife,
    pub(crate) publication: u64,
    pub(crate) token: Bytes,
}

impl Claims {
    /// How many names have a holder.
    pub(crate) fn held(&self) -> usize {
        self.names.len() - self.ended.len()
    }

    pub(crate) fn restored(saved: Saved) -> Result<Self, Error> {
        let mut claims = Self {
            floor: saved.floor,
            ..Self::default()
        };
        for (key, name) in &saved.names {
            if name.holder.is_none() {
                if !name.standbys.is_empty() || !name.contenders.is_empty() {
                    return Err(Error::Contradiction("publishers wait for a free name"));
                }
                claims.ended.insert((name.ended, key.clone()));
            }
            for publisher in name.publishers() {
                claims
                    .by_edge
                    .entry(publisher.edge.clone())
                    .or_default()
                    .insert(key.clone());
            }
        }
        claims.names = saved.names;
        Ok(claims)
    }

    /// All names in order, also those without a holder that are remembered.
    pub(crate) fn all(&self) -> &BTreeMap<StreamKey, Name> {
        &self.names
    }

    pub(crate) fn floor(&self) -> Epoch {
        self.floor
    }

    /// The state of a stream. Edges before 0.3.0 claimed a name wherever their client cut
    /// the path, so one stream may have several keys in the log: the newest publish counts.
    pub(crate) fn state(&self, key: &StreamKey) -> StreamState {
        key.cuts()
            .filter_map(|key| self.names.get(&key))
            .max_by_key(|name| name.epoch)
            .map(Name::state)
            .unwrap_or_default()
    }

    /// A publisher claims the name.
    pub(crate) fn claim(
        &mut self,
        key: &StreamKey,
        publisher: Publisher,
        above: Epoch,
        index: LogIndex,
        effects: &mut Vec<Effect>,
    ) -> Outcome<Answer> {
        if publisher.token.len() > TOKEN_BYTES_MAX {
            return Outcome::Full("bytes of the token");
        }
        if above.0 > EPOCH_ABOVE_MAX {
            return Outcome::Full("epochs");
        }
        let held = self.held();
        let name = match self.names.get_mut(key) {
            Some(name) => name,
            None => {
                let fresh = Name {
                    epoch: self.floor,
                    ..Name::default()
                };
                if held >= STREAMS_MAX {
                    return Outcome::Full("streams");
                }
                self.names.entry(key.clone()).or_insert(fresh)
            }
        };
        let Some(holder) = &name.holder else {
            if held >= STREAMS_MAX {
                return Outcome::Full("streams");
            }
            self.ended.remove(&(name.ended, key.clone()));
            self.by_edge
                .entry(publisher.edge.clone())
                .or_default()
                .insert(key.clone());
            let epoch = name.give(publisher, above, index);
            effects.push(name.changed(key));
            return Answer::Granted { epoch }.into();
        };
        if holder.is(&publisher.edge, publisher.publication) {
            return Answer::Granted { epoch: name.epoch }.into();
        }
        let is_it = |waiting: &Publisher| waiting.is(&publisher.edge, publisher.publication);
        if name.standbys.iter().any(is_it) {
            return Answer::Standby.into();
        }
        if name.contenders.iter().any(is_it) {
            return Answer::Contending.into();
        }
        if name.standbys.len() + name.contenders.len() >= CONTENDERS_MAX {
            return Answer::NotHolder.into();
        }
        self.by_edge
            .entry(publisher.edge.clone())
            .or_default()
            .insert(key.clone());
        // When the name is granted to it later, its epoch must exceed what it knows of.
        self.floor = self.floor.max(above);
        if holder.shares_token(&publisher) {
            name.standbys.push(publisher);
            // It may be the holder itself, whose old connection is dead and not closed yet.
            name.challenge(key, effects);
            return Answer::Standby.into();
        }
        name.contenders.push(publisher);
        if name.contenders.len() == 1 {
            name.challenge(key, effects);
        }
        Answer::Contending.into()
    }

    /// The holder is alive: contenders are refused.
    pub(crate) fn affirm(
        &mut self,
        key: &StreamKey,
        edge: &EdgeLife,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) -> Outcome<Answer> {
        let Some(name) = self
            .names
            .get_mut(key)
            .filter(|name| name.is_held(edge, epoch))
        else {
            return Answer::NotHolder.into();
        };
        for publisher in std::mem::take(&mut name.contenders) {
            effects.push(publisher.decided(key, Decision::Refused));
            self.unlink(&publisher.edge, key);
        }
        Outcome::Done
    }

    /// The media of a publish goes to this origin.
    pub(crate) fn place(
        &mut self,
        key: &StreamKey,
        edge: &EdgeLife,
        epoch: Epoch,
        origin: &OriginId,
        effects: &mut Vec<Effect>,
    ) -> Outcome<Answer> {
        let Some(name) = self
            .names
            .get_mut(key)
            .filter(|name| name.is_held(edge, epoch))
        else {
            return Answer::NotHolder.into();
        };
        if name.origin.as_ref() != Some(origin) {
            name.origin = Some(origin.clone());
            effects.push(name.changed(key));
        }
        Outcome::Done
    }

    /// A publication is over.
    pub(crate) fn release(
        &mut self,
        key: &StreamKey,
        edge: &EdgeLife,
        publication: u64,
        index: LogIndex,
        effects: &mut Vec<Effect>,
    ) {
        self.leave(key, index, effects, |publisher| {
            publisher.is(edge, publication)
        });
        self.unlink(edge, key);
    }

    /// All publications of an edge are over, and the edge is notified of the grants that ended.
    pub(crate) fn lose(&mut self, edge: &EdgeLife, index: LogIndex, effects: &mut Vec<Effect>) {
        for key in self.by_edge.remove(edge).unwrap_or_default() {
            if let Some(name) = self.names.get(&key)
                && let Some(holder) = name
                    .holder
                    .as_ref()
                    .filter(|publisher| publisher.edge == *edge)
            {
                effects.push(holder.decided(&key, Decision::Ended { epoch: name.epoch }));
            }
            self.leave(&key, index, effects, |publisher| publisher.edge == *edge);
        }
    }

    /// The origin was removed: no stream's media is there.
    pub(crate) fn remove_origin(&mut self, origin: &OriginId, effects: &mut Vec<Effect>) {
        for (key, name) in &mut self.names {
            if name.origin.as_ref() == Some(origin) {
                name.origin = None;
                effects.push(name.changed(key));
            }
        }
    }

    /// Removes publishers from a name. If the holder is among them, the next one gets it.
    fn leave(
        &mut self,
        key: &StreamKey,
        index: LogIndex,
        effects: &mut Vec<Effect>,
        goes: impl Fn(&Publisher) -> bool,
    ) {
        let Some(name) = self.names.get_mut(key) else {
            return;
        };
        name.standbys.retain(|publisher| !goes(publisher));
        name.contenders.retain(|publisher| !goes(publisher));
        if !name.holder.as_ref().is_some_and(goes) {
            return;
        }
        if name.pass_to_next(key, self.floor, index, effects) {
            return;
        }
        name.ended = index;
        self.ended.insert((index, key.clone()));
        while self.ended.len() > ENDED_STREAMS_MAX {
            let Some(name) = self
                .ended
                .pop_first()
                .and_then(|(_, k)| self.names.remove(&k))
            else {
                break;
            };
            self.floor = self.floor.max(name.epoch);
        }
    }

    /// Removes the name from the edge's list, unless another of its publishers has or wants it.
    fn unlink(&mut self, edge: &EdgeLife, key: &StreamKey) {
        let name = self.names.get(key);
        if name.is_some_and(|name| name.publishers().any(|publisher| publisher.edge == *edge)) {
            return;
        }
        if let Some(keys) = self.by_edge.get_mut(edge) {
            keys.remove(key);
            if keys.is_empty() {
                self.by_edge.remove(edge);
            }
        }
    }
}

impl Name {
    fn publishers(&self) -> impl Iterator<Item = &Publisher> {
        self.holder
            .iter()
            .chain(&self.standbys)
            .chain(&self.contenders)
    }

    fn is_held(&self, edge: &EdgeLife, epoch: Epoch) -> bool {
        self.epoch == epoch
            && self
                .holder
                .as_ref()
                .is_some_and(|publisher| publisher.edge == *edge)
    }

    pub(crate) fn state(&self) -> StreamState {
        StreamState {
            epoch: self.epoch,
            holder: self.holder.as_ref().map(|publisher| publisher.edge.clone()),
            origin: self.origin.clone(),
        }
    }

    fn changed(&self, key: &StreamKey) -> Effect {
        let (key, state) = (key.clone(), self.state());
        Effect::Stream { key, state }
    }

    /// A new publish. Its epoch is the index in the log, unless a greater one is known.
    fn give(&mut self, publisher: Publisher, above: Epoch, index: LogIndex) -> Epoch {
        let least = self.epoch.max(above).0.saturating_add(1);
        self.epoch = Epoch(index.0.max(least));
        self.holder = Some(publisher);
        self.origin = None;
        self.ended = LogIndex(0);
        self.epoch
    }

    /// The holder has left: the next publisher gets the name, if there is one.
    fn pass_to_next(
        &mut self,
        key: &StreamKey,
        above: Epoch,
        index: LogIndex,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let takeover = !self.standbys.is_empty();
        let waiting = if takeover {
            &mut self.standbys
        } else {
            &mut self.contenders
        };
        if waiting.is_empty() {
            self.holder = None;
            self.origin = None;
            effects.push(self.changed(key));
            return false;
        }
        let next = waiting.remove(0);
        let epoch = self.give(next.clone(), above, index);
        effects.push(next.decided(key, Decision::Granted { epoch, takeover }));
        effects.push(self.changed(key));
        // Contenders with the new holder's token stand by for it.
        let standbys = self
            .contenders
            .extract_if(.., |publisher| next.shares_token(publisher));
        self.standbys.extend(standbys);
        if !self.contenders.is_empty() {
            self.challenge(key, effects);
        }
        true
    }

    fn challenge(&self, key: &StreamKey, effects: &mut Vec<Effect>) {
        if let Some(holder) = &self.holder {
            let challenge = Effect::Challenge {
                to: holder.edge.clone(),
                key: key.clone(),
                epoch: self.epoch,
                publication: holder.publication,
            };
            effects.push(challenge);
        }
    }
}

impl Publisher {
    fn is(&self, edge: &EdgeLife, publication: u64) -> bool {
        self.publication == publication && self.edge == *edge
    }

    fn shares_token(&self, other: &Self) -> bool {
        !self.token.is_empty() && self.token == other.token
    }

    fn decided(&self, key: &StreamKey, decision: Decision) -> Effect {
        Effect::Decided {
            to: self.edge.clone(),
            key: key.clone(),
            publication: self.publication,
            decision,
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{AppInstance, AppName, EdgeId, InstanceName, StreamName, VhostName};

    use super::*;

    fn key(number: usize) -> StreamKey {
        StreamKey {
            at: AppInstance {
                vhost: VhostName::default_vhost(),
                app: AppName::new("live").unwrap(),
                instance: InstanceName::default_instance(),
            },
            name: StreamName::new(&number.to_string()).unwrap(),
        }
    }

    fn publisher(publication: u64) -> Publisher {
        Publisher {
            edge: EdgeLife {
                edge: EdgeId::new("edge-0").unwrap(),
                incarnation: 1,
            },
            publication,
            token: Bytes::new(),
        }
    }

    #[test]
    fn an_epoch_does_not_go_back_when_its_name_was_forgotten() {
        let (mut claims, mut effects) = (Claims::default(), Vec::new());
        let mut index = LogIndex(1);
        let far = Epoch(1_000_000);
        claims.claim(&key(0), publisher(1), far, index, &mut effects);
        claims.release(&key(0), &publisher(1).edge, 1, index, &mut effects);
        for number in 1..=ENDED_STREAMS_MAX {
            index.0 += 1;
            claims.claim(&key(number), publisher(1), Epoch(0), index, &mut effects);
            claims.release(&key(number), &publisher(1).edge, 1, index, &mut effects);
        }
        assert_eq!(claims.state(&key(0)), StreamState::default());
        assert_eq!(claims.all().len(), ENDED_STREAMS_MAX);
        let answer = claims.claim(&key(0), publisher(1), Epoch(0), index, &mut effects);
        assert_eq!(
            answer,
            Answer::Granted {
                epoch: Epoch(far.0 + 2)
            }
            .into()
        );
    }

    #[test]
    fn the_cuts_of_a_path_are_claimed_apart_and_read_as_one() {
        let (mut claims, mut effects) = (Claims::default(), Vec::new());
        let of = |instance: &str, name: &str| {
            let mut key = key(0);
            key.at.instance = InstanceName::new(instance).unwrap();
            key.name = StreamName::new(name).unwrap();
            key
        };
        let (old, new) = (of("_definst_", "room1/a"), of("room1", "a"));
        let mut claim = |claims: &mut Claims, key, publication, index| {
            claims.claim(key, publisher(publication), Epoch(0), index, &mut effects)
        };
        claim(&mut claims, &old, 1, LogIndex(4));
        assert_eq!(claims.state(&new).epoch, Epoch(4));
        assert!(claims.state(&new).holder.is_some());
        claim(&mut claims, &new, 2, LogIndex(7));
        assert_eq!(claims.state(&old).epoch, Epoch(7));
        assert_eq!(claims.state(&of("_definst_", "a")), StreamState::default());
        // Origins that know of one form only have the same entries.
        assert_eq!(claims.all().len(), 2);
    }

    #[test]
    fn a_waiting_claim_is_granted_an_epoch_above_what_it_demanded() {
        for token in ["", "same"] {
            let (mut claims, mut effects) = (Claims::default(), Vec::new());
            let publisher = |publication| Publisher {
                token: Bytes::from_static(token.as_bytes()),
                ..publisher(publication)
            };
            claims.claim(&key(0), publisher(1), Epoch(0), LogIndex(1), &mut effects);
            claims.claim(&key(0), publisher(2), Epoch(700), LogIndex(2), &mut effects);
            // The holder's edge is asked in both cases.
            let asked = |effect: &_| matches!(effect, Effect::Challenge { .. });
            assert!(effects.last().is_some_and(asked));
            claims.release(&key(0), &publisher(1).edge, 1, LogIndex(3), &mut effects);
            assert_eq!(claims.state(&key(0)).epoch, Epoch(701));
        }
    }

    #[test]
    fn only_so_many_wait_for_a_name() {
        let (mut claims, mut effects) = (Claims::default(), Vec::new());
        let mut ask = |publication| {
            claims.claim(
                &key(0),
                publisher(publication),
                Epoch(0),
                LogIndex(1),
                &mut effects,
            )
        };
        assert_eq!(ask(0), Answer::Granted { epoch: Epoch(1) }.into());
        for publication in 1..=CONTENDERS_MAX as u64 {
            assert_eq!(ask(publication), Answer::Contending.into());
        }
        assert_eq!(ask(1), Answer::Contending.into());
        assert_eq!(ask(CONTENDERS_MAX as u64 + 1), Answer::NotHolder.into());
        let asked = effects
            .iter()
            .filter(|effect| matches!(effect, Effect::Challenge { .. }));
        assert_eq!(asked.count(), 1);
    }
}
