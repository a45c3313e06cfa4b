//! Starts and stops recordings as the [commands](crate::capture::orders) of operators and scripts, and the rows of broadcasts, say.

use std::sync::Arc;
use std::time::Duration;

use fabric::v1::recorded::State;
use model::{Epoch, RecordMode, StreamKey};
use recording::Session;
use recording::broadcast::{Broadcast, Observation};
use settings::channel::{Channel, ChannelName};
use settings::record::Command;
use tonic::Status;
use tracing::info;

use crate::catalog::Note;
use crate::{Recorder, stream_named};
use hub::Hub;
use hub::stream::OnLink;
use origin_raft::{RaftHandle, Update};

/// The pause before the file of commands is offered to the log again.
const MIGRATE_AGAIN: Duration = Duration::from_secs(1);

/// How often [`Recorder::until_received`] looks for the frames.
const LOOK_EVERY: Duration = Duration::from_millis(10);

impl Recorder {
    /// Stores and follows commands about single streams.
    pub async fn order(&self, hub: &Hub, orders: &[(StreamKey, Command)]) -> Result<(), Status> {
        self.shared.orders.merge(orders).await?;
        for (key, _) in orders {
            self.follow_order(hub, key);
        }
        Ok(())
    }

    /// This origin carries a publish from now on, which viewers have seen as one stream since the epoch `began`; 0 stands for any.
    /// `wanted` is the mode that its client has asked for.
    pub fn begin_publish(
        &self,
        hub: &Hub,
        (key, epoch, began): (&StreamKey, Epoch, Epoch),
        by: OnLink,
        wanted: Option<RecordMode>,
        is_fallback: bool,
    ) {
        let seen = Observation {
            epoch,
            began,
            is_fallback,
            replaces: self.mode_for(key, wanted) == Some(RecordMode::Replace),
            ..Observation::default()
        };
        self.broadcasts().note_publish(key, by, seen);
        if is_fallback {
            return self.leave_out(hub, key, epoch);
        }
        if self.is_stopped(key, epoch) {
            if wanted.is_some() {
                hub.links().notify_recorded(by, State::Off);
            }
            return;
        }
        let session =
            wanted.map(|wanted| Session::of(self.allowed_mode(key, wanted), epoch, began));
        self.begin(hub, key, epoch, by, session.map(|session| session.mode));
        if let Some(began) = session.and_then(|session| session.replaces)
            && self.records(key)
            && let Some(notes) = self.shared.notes.upgrade()
        {
            let _ = notes.try_send((key.clone(), Note::Replaced(began)));
        }
    }

    /// A running publish moves to this origin, which may have missed a stop of its recording. So nothing more is read until this
    /// origin is up to date, or has found no majority.
    pub fn hold(&self, hub: &Arc<Hub>, key: &StreamKey) {
        *self.shared.held.lock().entry(key.clone()).or_default() += 1;
        let (recorder, hub, key) = (self.clone(), hub.clone(), key.clone());
        node::task::spawn(async move {
            recorder.shared.orders.catch_up().await;
            recorder.follow_order(&hub, &key);
            let mut held = recorder.shared.held.lock();
            match held.get_mut(&key) {
                Some(count @ 2..) => *count -= 1,
                Some(_) | None => drop(held.remove(&key)),
            }
            drop(held);
            recorder.shared.wake_reader();
        });
    }

    /// Waits until a stop would keep all frames that the publisher's edge has read so far. The caller sets the timeout.
    pub async fn until_received(&self, hub: &Hub, key: &StreamKey) -> Result<(), Status> {
        let elsewhere = || Status::unavailable("this origin does not carry the stream");
        let (by, _) = hub.publication(key).ok_or_else(elsewhere)?;
        if self.records(key)
            && let Some(next) = self.broadcasts().count(key, by).await
        {
            while hub.awaits(key, next) || self.shared.is_held(key) {
                tokio::time::sleep(LOOK_EVERY).await;
            }
        }
        Ok(())
    }

    /// Whether an operator has stopped the recording of this publish's broadcast.
    pub fn is_stopped(&self, key: &StreamKey, epoch: Epoch) -> bool {
        self.broadcasts().is_stopped(key, epoch)
    }

    /// The recording pauses during a fallback, until the next encoder publishes.
    fn leave_out(&self, hub: &Hub, key: &StreamKey, epoch: Epoch) {
        {
            let mut fallbacks = self.shared.fallbacks.lock();
            fallbacks.retain(|key, _| hub.has_publisher(key));
            fallbacks.insert(key.clone(), epoch);
        }
        if self.records(key) {
            self.shared.stop(hub, key);
        }
    }

    pub(crate) fn is_fallback(&self, key: &StreamKey, epoch: Epoch) -> bool {
        self.shared.fallbacks.lock().get(key) == Some(&epoch)
    }

    fn follow_order(&self, hub: &Hub, key: &StreamKey) {
        let _one_at_a_time = self.shared.orders.following.lock();
        let publication = hub.publication(key);
        if let Some((_, epoch)) = publication
            && self.is_stopped(key, epoch)
        {
            if self.records_publish(key, epoch) {
                info!(stream = %key, %epoch, "an operator stops the recording of a broadcast");
                self.shared.stop(hub, key);
            }
            return;
        }
        match (self.shared.orders.about(key), publication) {
            (Some(true), Some((by, epoch))) if !self.records_publish(key, epoch) => {
                info!(stream = %key, "a command starts the recording");
                let orders = &self.shared.orders;
                let command_ms = orders.newest(key).map_or(0, |it| it.at_ms);
                self.broadcasts()
                    .note_started(key, epoch, command_ms, orders.has_channel(key));
                self.begin(hub, key, epoch, by, None);
            }
            (Some(false), _) if self.records(key) => {
                info!(stream = %key, "a command stops the recording");
                self.shared.stop(hub, key);
                if self.shared.rules.of(key).is_recorded && !self.shared.orders.has_channel(key) {
                    self.shared.outcomes.turned_off(key);
                }
            }
            _ => {}
        }
    }

    /// A publish may have become a rendition while it is recorded.
    fn stop_renditions(&self, hub: &Hub, raft: &RaftHandle, name: &ChannelName) {
        let row = raft
            .tables()
            .get::<Channel>(name.as_str())
            .row
            .unwrap_or_default();
        for key in settings::rendition::streams(name, &row) {
            if self.records(&key) && self.shared.orders.is_rendition(&key) {
                self.shared.stop(hub, &key);
            }
        }
    }

    /// An operator may have stopped the recording of a broadcast, or deleted it.
    fn follow_broadcast(&self, hub: &Hub, key: &StreamKey) {
        if let Some((_, epoch)) = hub.publication(key)
            && self.is_stopped(key, epoch)
        {
            self.follow_order(hub, key);
        }
        self.broadcasts().reconsider(Some(key));
    }

    /// Follows the commands and broadcasts that any origin has stored.
    pub(crate) async fn follow_orders(self, hub: Arc<Hub>, raft: RaftHandle) {
        let (hub, raft) = (&*hub, &raft);
        let mut updates = raft.updates();
        let mut update = Update::All;
        loop {
            match update {
                Update::Row(path) => {
                    let ordered = path.key::<Command>();
                    let channel = path.key::<Channel>().and_then(|it| it.parse().ok());
                    if let Some(name) = &channel {
                        self.stop_renditions(hub, raft, name);
                    }
                    let channel = channel.as_ref().map(ChannelName::stream);
                    if let Some(key) = ordered.and_then(stream_named).or(channel) {
                        self.broadcasts().reconsider(Some(&key));
                        self.follow_order(hub, &key);
                    }
                    let row = (path.key::<Broadcast>()).or(path.key::<settings::past::Opening>());
                    let broadcast = row.map(settings::broadcast::stream_of);
                    if let Some(key) = broadcast.and_then(stream_named) {
                        self.follow_broadcast(hub, &key);
                    }
                }
                Update::All => {
                    // The file counts until the table has its commands.
                    while self.shared.orders.migrate().await.is_err() {
                        tokio::time::sleep(MIGRATE_AGAIN).await;
                    }
                    let mut running = Vec::from_iter(self.shared.registry.lock().keys().cloned());
                    running.extend(hub.each_stream().into_iter().map(|(key, _)| key));
                    for key in &running {
                        self.follow_order(hub, key);
                    }
                    self.broadcasts().reconsider(None);
                    for (key, _) in hub.each_stream() {
                        self.follow_broadcast(hub, &key);
                    }
                }
            }
            update = updates.next().await;
        }
    }

    /// Whether the configuration records a stream.
    pub fn is_configured(&self, key: &StreamKey) -> bool {
        self.shared.rules.of(key).is_recorded
    }

    /// Whether a stream is recorded although its publisher does not ask for that.
    pub fn is_listed(&self, key: &StreamKey) -> bool {
        let setting = self.shared.orders.setting(key);
        setting.unwrap_or_else(|| self.is_configured(key)) && !self.shared.orders.is_rendition(key)
    }

    /// How a publish is recorded whose client has asked for `wanted`; `None` if it is not recorded.
    pub(crate) fn mode_for(
        &self,
        key: &StreamKey,
        wanted: Option<RecordMode>,
    ) -> Option<RecordMode> {
        let wanted = wanted.map(|it| self.allowed_mode(key, it));
        if self.is_listed(key) {
            return wanted.or(Some(RecordMode::Append));
        }
        let orders = &self.shared.orders;
        wanted.filter(|_| {
            self.shared.on_request && orders.about(key).is_none() && !orders.is_rendition(key)
        })
    }

    /// A stream key must not erase a channel's earlier broadcasts, so a channel appends.
    pub(crate) fn allowed_mode(&self, key: &StreamKey, wanted: RecordMode) -> RecordMode {
        match wanted == RecordMode::Replace && self.shared.orders.has_channel(key) {
            true => RecordMode::Append,
            false => wanted,
        }
    }

    /// The age at which the configuration removes a stream's segments; 0 keeps them.
    pub fn configured_max_age(&self, key: &StreamKey) -> Duration {
        self.shared.rules.of(key).max_age
    }

    fn records_publish(&self, key: &StreamKey, epoch: Epoch) -> bool {
        let registry = self.shared.registry.lock();
        let entry = registry.get(key).filter(|entry| !entry.is_stopped);
        entry.is_some_and(|entry| entry.modes.contains_key(&epoch))
    }
}
