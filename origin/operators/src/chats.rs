//! Exports the chat of a broadcast, and removes the shared objects of deleted chats.

use std::time::Duration;

use api::broadcasts::Found;
use api::{Error, response};
use chat::{ChatId, Owner, Part, Room};
use model::{ObjectKey, StreamKey};
use node::clock::now_ms;
use settings::Tables;
use settings::channel::{Channel, ChannelName};
use settings::chat::Current;
use tracing::debug;

use super::log::Log;
use origin_raft::RaftHandle;
use origin_recorder::Recorder;

/// A deletion removes its chats itself. The sweep is for chats that expire, and for lines that were under way.
const SWEEP_EVERY: Duration = Duration::from_secs(30);

#[derive(Clone)]
pub(super) struct Chats {
    pub(super) log: Log,
    pub(super) raft: RaftHandle,
    pub(super) recorder: Recorder,
    pub(super) scripts: origin_service::apps::Service,
}

impl Chats {
    /// Runs until the origin ends.
    pub(super) async fn sweep_for_ever(&self) {
        loop {
            tokio::time::sleep(SWEEP_EVERY).await;
            if self.log.lead.borrow().here {
                self.sweep().await;
            }
        }
    }

    /// Removes the deleted chats of one stream. A failure is left to the next sweep, and no route shows a deleted chat meanwhile.
    pub(super) async fn remove_deleted(&self, stream: &StreamKey) {
        let Some(channel) = ChannelName::of(stream) else {
            return;
        };
        let Ok(state) = self.raft.state().await else {
            return;
        };
        let (ledger, mut objects) = (state.ledger(), Vec::new());
        let rows = settings::broadcast::rows(ledger.tables(), stream);
        let ids = rows.broadcasts().iter().map(|row| (row.id.0, row.tag));
        // The rules belong to no broadcast.
        for (broadcast, tag) in ids.chain([(0, 0)]) {
            let chat = ChatId {
                channel: channel.clone(),
                broadcast,
                tag,
            };
            let parts = if broadcast == 0 {
                &[Part::Rules][..]
            } else {
                &[Part::Lines, Part::Polls]
            };
            let keys = parts.iter().map(|part| chat.key(*part));
            objects.extend(keys.filter(|key| ledger.slots(key).next().is_some()));
        }
        self.clear_deleted(ledger.tables(), objects).await;
    }

    pub(super) async fn chat(
        &self,
        stream: &StreamKey,
        Found { row, id, .. }: &Found<'_>,
    ) -> Result<response::Chat, Error> {
        let chat = ChannelName::of(stream).map(|channel| ChatId {
            channel,
            broadcast: row.id.0,
            tag: row.tag,
        });
        let mut room = Room::default();
        if let Some(chat) = chat.filter(|it| !self.is_deleted(&self.raft.tables(), it)) {
            let state = self.raft.state().await?;
            for part in [Part::Lines, Part::Polls] {
                for (slot, value) in state.ledger().slots(&chat.key(part)) {
                    room.set(part, slot, Some(value));
                }
            }
        }
        Ok(response::Chat::of(id.0, &room))
    }

    async fn sweep(&self) {
        if self.raft.tables().keys::<Current>("").next().is_none() {
            return;
        }
        let Ok(state) = self.raft.state().await else {
            return;
        };
        let listing = node::task::spawn_blocking(move || {
            let used = state.ledger().objects().filter(|it| it.slots > 0);
            let chats = used.filter_map(|object| Owner::of(object.key).map(|_| object.key.clone()));
            // Only the tables of the same moment prove that a chat has no broadcast.
            (state.ledger().tables().clone(), Vec::from_iter(chats))
        });
        if let Ok((tables, objects)) = listing.await {
            self.clear_deleted(&tables, objects).await;
        }
    }

    async fn clear_deleted(&self, tables: &Tables, objects: Vec<ObjectKey>) {
        for key in objects {
            let is_deleted = Owner::of(&key).is_some_and(|owner| match owner {
                Owner::Channel(name) => {
                    tables.keys::<Channel>(name.as_str()).next() != Some(name.as_str())
                }
                Owner::Chat(id) => self.is_deleted(tables, &id),
            });
            if is_deleted && let Err(status) = self.scripts.apps().clear(&key).await {
                return debug!(why = status.message(), "a deleted chat is not removed yet");
            }
        }
    }

    fn is_deleted(&self, tables: &Tables, id: &ChatId) -> bool {
        let max_age = self.recorder.configured_max_age(&id.channel.stream());
        let row = settings::broadcast::find(tables, &id.channel.stream(), (id.broadcast, id.tag));
        settings::chat::is_deleted(
            tables,
            &id.channel,
            row.as_ref(),
            max_age.as_secs(),
            now_ms(),
        )
    }
}
