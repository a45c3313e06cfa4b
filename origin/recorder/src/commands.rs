//! Starts and stops recordings as the [commands](super::orders) of operators and scripts, and the stops of
//! [sessions](super::sessions), say.

use std::sync::Arc;
use std::time::Duration;

use model::{Epoch, RecordMode, StreamKey};
use recording::Recording;
use recording::sessions::Marks;
use settings::channel::{Channel, ChannelName};
use settings::record::Command;
use tonic::Status;
use tracing::info;

use super::{Recorder, stream_named};
use hub::Hub;
use origin_raft::{RaftHandle, Update};

/// The pause before the file of commands is offered to the log again.
const MIGRATE_AGAIN: Duration = Duration::from_secs(1);

impl Recorder {
    /// Stores and follows commands about single streams.
    pub async fn order(&self, hub: &Hub, orders: &[(StreamKey, Command)]) -> Result<(), Status> {
        self.shared.orders.merge(orders).await?;
        for (key, _) in orders {
            self.follow_order(hub, key);
        }
        Ok(())
    }

    /// This origin carries a fallback from now on. The recording pauses until the next encoder publishes.
    pub fn leave_out(&self, hub: &Hub, key: &StreamKey, epoch: Epoch) {
        {
            let mut fallbacks = self.shared.fallbacks.lock();
            fallbacks.retain(|key, _| hub.has_publisher(key));
            fallbacks.insert(key.clone(), epoch);
        }
        if self.records(key) {
            self.shared.stop(hub, key);
        }
    }

    pub(super) fn is_fallback(&self, key: &StreamKey, epoch: Epoch) -> bool {
        self.shared.fallbacks.lock().get(key) == Some(&epoch)
    }

    fn follow_order(&self, hub: &Hub, key: &StreamKey) {
        let publication = hub.publication(key);
        if let Some((_, epoch)) = publication
            && self.sessions().is_stopped(key, epoch)
        {
            if self.records_publish(key, epoch) {
                info!(stream = %key, session = epoch.0, "an operator ends the session");
                self.shared.stop(hub, key);
            }
            return;
        }
        match (self.shared.orders.about(key), publication) {
            (Some(true), Some((by, epoch))) if !self.records_publish(key, epoch) => {
                info!(stream = %key, "a command starts the recording");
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

    /// Follows the commands and marks that any origin has stored.
    pub(super) async fn follow_orders(self, hub: Arc<Hub>, raft: RaftHandle) {
        tokio::join!(self.sessions().catch_up(), self.follow_rows(&hub, &raft));
    }

    async fn follow_rows(&self, hub: &Hub, raft: &RaftHandle) {
        let mut updates = raft.updates();
        let mut update = Update::All;
        loop {
            match update {
                Update::Row(path) => {
                    let ordered = path.key::<Command>().or(path.key::<Marks>());
                    let channel = path.key::<Channel>().and_then(|it| it.parse().ok());
                    let channel = channel.as_ref().map(ChannelName::stream);
                    if let Some(key) = ordered.and_then(stream_named).or(channel) {
                        self.follow_order(hub, &key);
                    }
                    let recorded = path.key::<Recording>().or(path.key::<Marks>());
                    if let Some(key) = recorded.and_then(stream_named) {
                        self.sessions().follow(&key).await;
                    }
                }
                Update::All => {
                    // The file counts until the table has its commands.
                    while self.shared.orders.migrate().await.is_err() {
                        tokio::time::sleep(MIGRATE_AGAIN).await;
                    }
                    for (key, _) in self.orders() {
                        self.follow_order(hub, &key);
                    }
                    let tables = raft.tables();
                    let marked = tables.rows::<Marks>().map(|(name, _)| stream_named(name));
                    let marked: Vec<StreamKey> = marked.flatten().collect();
                    for key in &marked {
                        self.follow_order(hub, key);
                        self.sessions().follow(key).await;
                    }
                }
            }
            update = updates.next().await;
        }
    }

    /// Whether a stream is recorded although its publisher does not ask for that.
    pub fn is_listed(&self, key: &StreamKey) -> bool {
        let ordered = self.shared.orders.about(key);
        ordered.unwrap_or_else(|| self.shared.rules.of(key).is_recorded)
    }

    /// How a publish is recorded whose client has asked for `wanted`; `None` if it is not recorded.
    pub(super) fn mode_for(
        &self,
        key: &StreamKey,
        wanted: Option<RecordMode>,
    ) -> Option<RecordMode> {
        let wanted = wanted.map(|it| self.allowed_mode(key, it));
        if self.is_listed(key) {
            return wanted.or(Some(RecordMode::Append));
        }
        wanted.filter(|_| self.shared.on_request && self.shared.orders.about(key).is_none())
    }

    /// A stream key must not erase a channel's earlier broadcasts, so a channel appends.
    pub(super) fn allowed_mode(&self, key: &StreamKey, wanted: RecordMode) -> RecordMode {
        match wanted == RecordMode::Replace && self.shared.orders.has_channel(key) {
            true => RecordMode::Append,
            false => wanted,
        }
    }

    /// The age at which the configuration removes a stream's segments; 0 keeps them.
    pub fn configured_max_age(&self, key: &StreamKey) -> Duration {
        self.shared.rules.of(key).max_age
    }

    /// All commands.
    pub fn orders(&self) -> Vec<(StreamKey, Command)> {
        self.shared.orders.all()
    }

    fn records_publish(&self, key: &StreamKey, epoch: Epoch) -> bool {
        let registry = self.shared.registry.lock();
        let entry = registry.get(key).filter(|entry| !entry.is_stopped);
        entry.is_some_and(|entry| entry.modes.contains_key(&epoch))
    }
}
