//! Exports the chat of a broadcast, and removes the shared objects of deleted chats.

use std::time::Duration;

use api::broadcasts::Found;
use api::{Error, response};
use chat::{ChatId, Owner, Part, Room};
use model::StreamKey;
use node::clock::now_ms;
use settings::Tables;
use settings::channel::{Channel, ChannelName};
use settings::chat::Current;
use tracing::debug;

use super::Operators;
use super::running::Running;

/// A deletion removes its chats itself. The sweep is for chats that expire, and for lines that were under way.
const SWEEP_EVERY: Duration = Duration::from_secs(30);

impl Operators {
    /// Runs until the origin ends.
    pub async fn sweep_chats(self) {
        let Ok(running) = self.running() else { return };
        loop {
            tokio::time::sleep(SWEEP_EVERY).await;
            if running.lead.borrow().here {
                running.sweep_chats().await;
            }
        }
    }
}

impl Running {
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

    /// A failure is left to the next sweep. No route shows a deleted chat meanwhile.
    pub(super) async fn sweep_chats(&self) {
        if self.raft.tables().keys::<Current>("").next().is_none() {
            return;
        }
        let Ok(state) = self.raft.state().await else {
            return;
        };
        let listing = node::task::spawn_blocking(move || {
            let used = state.ledger().objects().filter(|it| it.slots > 0);
            let chats = used.filter_map(|it| Some((Owner::of(it.key)?, it.key.clone())));
            // Only the tables of the same moment prove that a chat has no broadcast.
            (state.ledger().tables().clone(), Vec::from_iter(chats))
        });
        let Ok((tables, objects)) = listing.await else {
            return;
        };
        for (owner, key) in objects {
            let is_deleted = match &owner {
                Owner::Channel(name) => {
                    tables.keys::<Channel>(name.as_str()).next() != Some(name.as_str())
                }
                Owner::Chat(id) => self.is_deleted(&tables, id),
            };
            if is_deleted && let Err(status) = self.apps.apps().clear(&key).await {
                return debug!(why = status.message(), "a deleted chat is not removed yet");
            }
        }
    }

    fn is_deleted(&self, tables: &Tables, id: &ChatId) -> bool {
        let max_age = (self.recordings.recorder()).configured_max_age(&id.channel.stream());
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
