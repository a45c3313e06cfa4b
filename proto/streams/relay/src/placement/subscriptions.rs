//! The streams that outputs of this edge receive: at which origin each is subscribed.
//!
//! A stream that is wanted both live and with its past begins as two subscriptions, so that live viewers do not wait for the
//! past. Once that has arrived, it leads: the live one ends at the origin, and gets the frames of the other. They part again
//! when the leader moves or ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ledger::effect::StreamState;
use model::{Epoch, StreamKey};

use super::{Action, Command, Notice, Placement, Settings, ToLog};
use crate::link::{LinkId, OnLink, Vacancy};
use crate::stream::{Output, OutputId, Reach, Source, Stream, SubscriptionId};
use crate::telemetry::Traces;

/// A subscription that an origin refused is repeated after this time.
const RETRY: Duration = Duration::from_secs(1);

/// An origin reports that the publisher left, and the log still names it. Whether another takes over is
/// known a moment later: viewers wait at least this long.
const HANDOVER: Duration = Duration::from_millis(500);

/// How often two subscriptions to one stream try to become one.
const MERGE: Duration = Duration::from_secs(1);

/// One subscribed stream.
#[derive(Debug)]
pub(super) struct Subscription<T: Traces> {
    stream: Arc<Stream<T>>,
    /// Span context of the first request.
    span: Option<T::Span>,
    /// The origin that delivers it.
    at: Option<OnLink>,
    /// Its newest state in the log.
    state: Option<StreamState>,
    /// The origin that the log names does not have the stream. The owner is asked until the log says
    /// something else.
    is_astray: bool,
    /// Since when it has had no outputs.
    idle_since: Option<Instant>,
    /// The stream is interrupted, and over if no publisher has continued it by then.
    wait_ends: Option<Instant>,
    /// The operator was notified that viewers wait for a publisher.
    is_reported: bool,
    /// An origin refused it. It is repeated then.
    retry_at: Option<Instant>,
    /// It gets its frames from this subscription, and has its `at`.
    leader: Option<SubscriptionId>,
    /// When it next tries to get a leader.
    merge_at: Option<Instant>,
}

impl<T: Traces> Placement<T> {
    /// An output wants a stream, with or without the past. The output is attached at once; `id` must be unique among the stream's outputs.
    pub fn subscribe_with(
        &mut self,
        wanted: (StreamKey, Reach),
        (id, output): (OutputId, Arc<dyn Output<T>>),
        span: Option<T::Span>,
        now: Instant,
    ) {
        let subscription = match self.by_key.get(&wanted) {
            Some(known) => *known,
            None => self.begin(wanted, span),
        };
        if let Some(entry) = self.subscriptions.get_mut(&subscription) {
            entry.idle_since = None;
            entry.stream.attach(id, output);
            let key = entry.stream.key().clone();
            self.follow(subscription, now);
            self.plan_merge(&key, now);
        }
    }

    /// The subscriptions to a stream without and with the past, if it has both.
    fn both(&self, key: &StreamKey) -> Option<(SubscriptionId, SubscriptionId)> {
        let mut entries = self.entries(key);
        entries.next().zip(entries.next())
    }

    fn plan_merge(&mut self, key: &StreamKey, now: Instant) {
        let live = self
            .both(key)
            .and_then(|(live, _)| self.subscriptions.get_mut(&live));
        if let Some(live) = live.filter(|it| it.leader.is_none()) {
            let at = *live.merge_at.get_or_insert(now + MERGE);
            self.wake_by(at);
        }
    }

    /// Ends the live subscription to a stream at its origin, if the one with the past can take its place.
    fn merge(&mut self, key: &StreamKey, now: Instant) -> Option<()> {
        let (live, past) = self.both(key)?;
        let leader = self.subscriptions.get(&past)?;
        let (stream, at) = (leader.stream.clone(), leader.at?);
        let entry = self.subscriptions.get_mut(&live)?;
        let own = entry.at.filter(|own| own.link == at.link)?;
        stream
            .lead(&entry.stream, now)
            .then(|| (entry.leader, entry.at) = (Some(past), Some(at)))?;
        self.send(own.link, Command::Unsubscribe { id: own.id });
        Some(())
    }

    fn follower(&self, leader: SubscriptionId) -> Option<SubscriptionId> {
        let (live, _) = self.both(self.subscriptions.get(&leader)?.stream.key())?;
        (self.subscriptions.get(&live)?.leader == Some(leader)).then_some(live)
    }

    /// The follower of a subscription, if it has one, subscribes by itself again.
    fn part(&mut self, leader: SubscriptionId, now: Instant) -> Option<()> {
        let live = self.follower(leader)?;
        self.subscriptions.get(&leader)?.stream.stop_leading();
        let entry = self.subscriptions.get_mut(&live)?;
        (entry.leader, entry.at) = (None, None);
        let (key, wait_ends) = (entry.stream.key().clone(), now + self.settings.interrupted);
        entry.interrupt(None, wait_ends);
        self.wake_by(wait_ends);
        self.follow(live, now);
        self.plan_merge(&key, now);
        Some(())
    }

    fn begin(&mut self, wanted: (StreamKey, Reach), span: Option<T::Span>) -> SubscriptionId {
        self.last_subscription += 1;
        let id = SubscriptionId(self.last_subscription);
        let (key, reach) = wanted.clone();
        // The log reports the state of a followed stream once, and then its changes.
        let state = self.known_state(&key).cloned();
        if !self.is_followed(&key) {
            let follow = ToLog::Follow(key.clone());
            self.actions.push_back(Action::ToLog(follow));
        }
        self.by_key.insert(wanted, id);
        self.subscriptions.insert(
            id,
            Subscription {
                stream: Arc::new(Stream::with_reach(id, key, reach)),
                span,
                at: None,
                state,
                is_astray: false,
                idle_since: None,
                wait_ends: None,
                is_reported: false,
                retry_at: None,
                leader: None,
                merge_at: None,
            },
        );
        id
    }

    /// An output does not want the stream any more.
    pub fn unsubscribe(&mut self, key: &StreamKey, id: OutputId, now: Instant) {
        for subscription in self.entries(key).collect::<Vec<_>>() {
            if let Some(entry) = self.subscriptions.get_mut(&subscription)
                && entry.stream.has_output(id)
                && entry.stream.detach(id)
            {
                entry.idle_since = Some(now);
                self.wake_by(now + self.settings.linger);
            }
        }
    }

    /// The subscriptions to a stream, with and without the past.
    fn entries(&self, key: &StreamKey) -> impl Iterator<Item = SubscriptionId> {
        let both = [Reach::Live, Reach::Past].map(|reach| (key.clone(), reach));
        both.into_iter()
            .filter_map(|wanted| self.by_key.get(&wanted).copied())
    }

    /// Whether the log reports the state of a stream, for a subscription or for a source.
    pub(super) fn is_followed(&self, key: &StreamKey) -> bool {
        self.entries(key).next().is_some() || self.turns.follows(key)
    }

    /// The newest state of a stream that is followed.
    pub(super) fn known_state(&self, key: &StreamKey) -> Option<&StreamState> {
        let subscribed = self
            .entries(key)
            .find_map(|it| self.subscriptions.get(&it)?.state.as_ref());
        subscribed.or_else(|| self.turns.state(key))
    }

    /// The greatest epoch of the stream that has arrived at this edge.
    pub(super) fn newest_epoch(&self, key: &StreamKey) -> Epoch {
        let entries = self
            .entries(key)
            .filter_map(|it| self.subscriptions.get(&it));
        let epochs = entries.map(|entry| entry.stream.epoch());
        epochs.max().unwrap_or_default()
    }

    // ----- from the replicated log

    /// The state of a stream in the log, after [`ToLog::Follow`].
    pub fn handle_stream_state(&mut self, key: &StreamKey, state: StreamState, now: Instant) {
        for id in self.entries(key).collect::<Vec<_>>() {
            self.handle_state(id, state.clone(), now);
        }
        self.handle_turn_state(key, state, now);
    }

    fn handle_state(&mut self, id: SubscriptionId, state: StreamState, now: Instant) {
        let Some(entry) = self.subscriptions.get_mut(&id) else {
            return;
        };
        // The origin that the log names delivers publishes in order: an older one that it still sends
        // was complete before the newer began. From any other origin an older publish is stale.
        let from = entry.at.and_then(|at| self.links.get(&at.link));
        let is_named = from.is_some_and(|from| {
            let origin = state.origin.as_ref();
            origin.is_none_or(|origin| *origin == from.origin)
        });
        if !is_named {
            entry.stream.raise_floor(state.epoch);
        }
        let mut wait = false;
        match (entry.stream.source(), state.holder.is_some()) {
            // Another publisher continues the stream.
            (Source::Interrupted(epoch), true) if epoch < state.epoch => wait = true,
            // It is unknown here how the publish ended if the subscription was elsewhere: viewers
            // wait as for a lost publisher.
            (Source::Interrupted(epoch), false) => {
                entry.stream.end(epoch);
            }
            // A later publish has begun and ended. If it never reached the origin of this
            // subscription, that origin reports neither end.
            (Source::Live(epoch), false) if epoch < state.epoch => {
                wait = entry.stream.end(epoch);
            }
            (Source::Absent, false) if !entry.is_reported => {
                entry.is_reported = true;
                let notice = Notice::NotPublished(entry.stream.key().clone());
                self.actions.push_back(Action::Notice(notice));
            }
            (_, true) => entry.is_reported = false,
            (Source::Live(_) | Source::Absent, false) => {}
        }
        if entry.state.as_ref() != Some(&state) {
            entry.is_astray = false;
            entry.state = Some(state);
        }
        if wait {
            let ends = now + self.settings.interrupted;
            entry.wait_ends = Some(ends);
            self.wake_by(ends);
        }
        self.follow(id, now);
    }

    // ----- from links

    /// An origin has reported a publish. Call this in the same order as [`Self::handle_vacancy`].
    ///
    /// The link has already called [`Stream::handle_published`], because frames follow at once. That call may have overtaken an earlier
    /// vacancy, which has then interrupted a live stream.
    pub fn handle_published(
        &mut self,
        link: LinkId,
        subscription: SubscriptionId,
        epoch: Epoch,
        now: Instant,
    ) {
        let entry = self.subscriptions.get_mut(&subscription);
        let entry = entry.filter(|it| it.leader.is_none());
        let (Some(entry), Some(from)) = (entry, self.links.get(&link)) else {
            return;
        };
        if entry.at.is_some_and(|at| at.link == link) {
            entry.stream.revive(epoch);
        } else if entry
            .state
            .as_ref()
            .is_some_and(|it| it.epoch == epoch && it.origin.as_ref() == Some(&from.origin))
        {
            // The vacancy has sent the subscription away from the origin that has the stream.
            entry.is_astray = false;
            self.follow(subscription, now);
        }
    }

    /// An origin reports that a stream is not, or no longer, published there. `epoch` is the publish
    /// that ended.
    pub fn handle_vacancy(
        &mut self,
        link: LinkId,
        subscription: SubscriptionId,
        epoch: Epoch,
        how: Vacancy,
        now: Instant,
    ) {
        // A follower learns it from its leader. This one is about the subscription that it has ended.
        if self
            .subscriptions
            .get(&subscription)
            .is_some_and(|it| it.leader.is_some())
        {
            return;
        }
        if let Some(follower) = self
            .follower(subscription)
            .filter(|_| how != Vacancy::Refused)
        {
            self.vacate(link, follower, (epoch, how), now);
        }
        self.vacate(link, subscription, (epoch, how), now);
    }

    fn vacate(
        &mut self,
        link: LinkId,
        subscription: SubscriptionId,
        (epoch, how): (Epoch, Vacancy),
        now: Instant,
    ) {
        let origin = self.links.get(&link).map(|link| &link.origin);
        let Some(entry) = self.subscriptions.get_mut(&subscription) else {
            return;
        };
        if entry.at.is_none_or(|at| at.link != link) {
            return;
        }
        let state = entry.state.as_ref();
        entry.is_astray |= state.and_then(|state| state.origin.as_ref()) == origin;
        match how {
            Vacancy::Unpublished | Vacancy::Lost => {
                let wait = self.settings.wait_after(how, epoch, state);
                if how == Vacancy::Unpublished {
                    entry.stream.note_orderly_end(epoch);
                }
                if entry.stream.end(epoch) {
                    entry.wait_ends = Some(now + wait);
                    self.actions.push_back(Action::Notice(Notice::Awaiting {
                        key: entry.stream.key().clone(),
                        lost: how == Vacancy::Lost,
                        wait,
                    }));
                }
            }
            Vacancy::Moved => entry.interrupt(Some(epoch), now + self.settings.interrupted),
            // The origin before may have reported a publish after the subscription had left it.
            Vacancy::Waiting => entry.interrupt(None, now + self.settings.interrupted),
            Vacancy::Refused => {
                entry.at = None;
                entry.retry_at = Some(now + RETRY);
                self.wake_by(now + RETRY);
                self.part(subscription, now);
                return;
            }
        }
        if let Some(ends) = entry.wait_ends {
            self.wake_by(ends);
        }
        self.follow(subscription, now);
    }

    /// A link is down.
    pub(super) fn detach_subscriptions(&mut self, link: LinkId, now: Instant) {
        let wait_ends = now + self.settings.interrupted;
        for entry in self.subscriptions.values_mut() {
            if entry.at.is_some_and(|at| at.link == link) {
                entry.at = None;
                entry.interrupt(None, wait_ends);
            }
        }
    }

    // ----- placement

    /// Subscribes where the stream is, unless the present subscription delivers it.
    pub(super) fn follow(&mut self, subscription: SubscriptionId, now: Instant) {
        let Some(entry) = self.subscriptions.get(&subscription) else {
            return;
        };
        if entry.retry_at.is_some() || entry.leader.is_some() {
            return;
        }
        let current = entry.at.filter(|at| self.links.contains_key(&at.link));
        let recorded = self.recorded(entry);
        if current.is_some()
            && let Source::Live(epoch) = entry.stream.source()
        {
            // Only a newer publish at another origin replaces a live one.
            let newest = entry.state.as_ref().map_or(epoch, |state| state.epoch);
            if recorded.is_none() || newest <= epoch {
                return;
            }
        }
        let Some(link) = recorded.or_else(|| self.owner(entry.stream.key(), None, now)) else {
            return;
        };
        if current.is_some_and(|at| at.link == link) {
            return;
        }
        self.part(subscription, now);
        if let Some(OnLink { link, id }) = current {
            self.send(link, Command::Unsubscribe { id });
        }
        let (Some(to), Some(entry)) = (
            self.links.get_mut(&link),
            self.subscriptions.get_mut(&subscription),
        ) else {
            return;
        };
        let id = to.draw_id();
        // The publish may end before the next origin is asked, which then does not know of it.
        let wait_ends = now + self.settings.interrupted;
        entry.interrupt(None, wait_ends);
        entry.at = Some(OnLink { link, id });
        if let Some(state) = &entry.state {
            entry.stream.raise_floor(state.epoch);
        }
        let command = Command::Subscribe {
            id,
            stream: entry.stream.clone(),
            join: self.settings.join,
            span: entry.span,
        };
        self.send(link, command);
        self.wake_by(wait_ends);
    }

    /// The link to the origin that has the media according to the log.
    fn recorded(&self, entry: &Subscription<T>) -> Option<LinkId> {
        let state = entry
            .state
            .as_ref()
            .filter(|_| self.is_open() && !entry.is_astray)?;
        self.link_to(state.origin.as_ref()?)
    }

    // ----- time

    pub(super) fn subscription_deadlines(&self) -> impl Iterator<Item = Instant> {
        let linger = self.settings.linger;
        let entries = self.subscriptions.values().flat_map(move |entry| {
            [
                entry.idle_since.map(|since| since + linger),
                entry.wait_ends,
                entry.retry_at,
                entry.merge_at,
            ]
        });
        entries.flatten()
    }

    /// Ends waits and idle subscriptions that are due.
    pub(super) fn expire_subscriptions(&mut self, now: Instant) {
        let linger = self.settings.linger;
        let (mut idle, mut merging) = (Vec::new(), Vec::new());
        for (id, entry) in &mut self.subscriptions {
            if entry.wait_ends.is_some_and(|at| now >= at) {
                entry.wait_ends = None;
                // A publisher may have continued the stream in the meantime.
                if entry.stream.give_up() {
                    entry.is_reported = true;
                    let notice = Notice::Over(entry.stream.key().clone());
                    self.actions.push_back(Action::Notice(notice));
                }
            }
            entry.retry_at = entry.retry_at.filter(|at| now < *at);
            if entry.merge_at.take_if(|at| now >= *at).is_some() {
                merging.push(entry.stream.key().clone());
            }
            let is_idle = entry.idle_since.is_some_and(|since| now >= since + linger);
            if is_idle && !entry.stream.has_outputs() {
                idle.push(*id);
            }
        }
        for id in idle {
            self.part(id, now);
            if let Some(entry) = self.subscriptions.remove(&id) {
                if let Some(leader) = entry.leader.and_then(|it| self.subscriptions.get(&it)) {
                    leader.stream.stop_leading();
                } else if let Some(OnLink { link, id }) = entry.at
                    && self.links.contains_key(&link)
                {
                    self.send(link, Command::Unsubscribe { id });
                }
                let key = entry.stream.key().clone();
                self.by_key.remove(&(key.clone(), entry.stream.reach()));
                if !self.is_followed(&key) {
                    self.actions.push_back(Action::ToLog(ToLog::Unfollow(key)));
                }
            }
        }
        for key in merging {
            if self.merge(&key, now).is_none() {
                self.plan_merge(&key, now);
            }
        }
    }
}

impl Settings {
    /// How long viewers wait when the publisher of `epoch` left, given the stream's state in the log.
    fn wait_after(&self, how: Vacancy, epoch: Epoch, state: Option<&StreamState>) -> Duration {
        let wait = if how == Vacancy::Lost {
            self.interrupted
        } else {
            self.republish
        };
        match state {
            // Another publisher holds the name, and its media will follow.
            Some(state) if state.epoch > epoch && state.holder.is_some() => self.interrupted,
            Some(state) if state.epoch >= epoch && state.holder.is_none() => wait,
            Some(_) | None => wait.max(HANDOVER),
        }
    }
}

impl<T: Traces> Subscription<T> {
    /// The publish of this epoch, or any if `None`, cannot continue on the present subscription.
    /// Viewers are told of its end at `until`.
    fn interrupt(&mut self, epoch: Option<Epoch>, until: Instant) {
        if self.stream.interrupt(epoch) {
            self.wait_ends = Some(until);
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{EdgeId, EdgeLife};

    use super::*;

    #[test]
    fn viewers_wait_as_long_as_the_next_publisher_is_likely_to_take() {
        let settings = Settings {
            linger: Duration::ZERO,
            interrupted: Duration::from_secs(30),
            republish: Duration::ZERO,
            join: Duration::ZERO,
        };
        let state = |epoch, held| StreamState {
            epoch: Epoch(epoch),
            holder: bool::then(held, || EdgeLife {
                edge: EdgeId::new("edge-0").unwrap(),
                incarnation: 1,
            }),
            origin: None,
        };
        let wait = |how, state: Option<StreamState>| {
            let wait = settings.wait_after(how, Epoch(5), state.as_ref());
            wait.as_millis()
        };
        assert_eq!(wait(Vacancy::Lost, Some(state(5, false))), 30_000);
        assert_eq!(wait(Vacancy::Unpublished, Some(state(5, false))), 0);
        // The log may name another publisher in a moment, or has done so.
        for undecided in [None, Some(state(5, true))] {
            assert_eq!(wait(Vacancy::Unpublished, undecided), HANDOVER.as_millis());
        }
        assert_eq!(wait(Vacancy::Unpublished, Some(state(9, true))), 30_000);
    }
}
