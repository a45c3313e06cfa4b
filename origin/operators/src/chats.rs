//! Saves chats in pages, exports them, and removes the deleted ones.

use std::collections::BTreeSet;
use std::time::Duration;

use api::broadcasts::Found;
use api::{Error, response};
use chat::limits::SAVED_BYTES_MAX;
use chat::{ChatId, Owner, Page, Part, Room};
use ledger::Snapshot;
use model::StreamKey;
use model::object::SlotOp;
use node::clock::now_ms;
use settings::channel::{Channel, ChannelName};
use settings::chat::{Current, Saved};
use settings::key::SecretHash;
use settings::{Draft, Tables};
use tonic::Status;
use tracing::{debug, warn};

use super::log::Log;
use origin_raft::RaftHandle;
use origin_recorder::Recorder;

/// A deletion removes its chats itself. The sweep is for chats that end or expire, and for other origins' files.
const SWEEP_EVERY: Duration = Duration::from_secs(30);

/// How often the sizes of running chats are checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct Chats {
    pub(super) log: Log,
    pub(super) raft: RaftHandle,
    pub(super) recorder: Recorder,
    pub(super) scripts: origin_service::apps::Service,
    pub(super) pages: origin_service::chat_pages::Service,
}

impl Chats {
    /// Runs until the origin ends.
    pub(super) async fn look_after_for_ever(&self) {
        let running = async {
            let mut changes = self.raft.settings_changes();
            loop {
                let _ = tokio::time::timeout(CHECK_EVERY, changes.next()).await;
                if self.log.lead.borrow().here
                    && let Err(status) = self.look_after_running().await
                {
                    warn!(
                        why = status.message(),
                        "the older lines of a chat are not saved yet"
                    );
                }
            }
        };
        let past = async {
            loop {
                tokio::time::sleep(SWEEP_EVERY).await;
                if let Err(status) = self.sweep().await {
                    debug!(why = status.message(), "past chats are not in order yet");
                }
            }
        };
        tokio::join!(running, past);
    }

    /// Removes the deleted chats of one stream. A failure is left to the next sweep, and no route shows a deleted chat meanwhile.
    pub(super) async fn remove_deleted(&self, stream: &StreamKey) {
        let (Some(channel), Ok(state)) = (ChannelName::of(stream), self.raft.state().await) else {
            return;
        };
        let ledger = state.ledger();
        let rows = settings::broadcast::rows(ledger.tables(), stream);
        for row in rows.broadcasts() {
            let chat = chat_of(&channel, row.id.0, row.tag);
            if has_content(ledger, &chat) && self.is_deleted(ledger.tables(), &chat) {
                let _ = self.remove(ledger, &chat).await;
            }
        }
        let _ = self.look_after_rules(ledger, &channel).await;
    }

    pub(super) async fn chat(
        &self,
        stream: &StreamKey,
        Found { row, id, .. }: &Found<'_>,
    ) -> Result<response::Chat, Error> {
        let chat = ChannelName::of(stream).map(|channel| chat_of(&channel, row.id.0, row.tag));
        let mut all = Page::default();
        if let Some(chat) = chat.filter(|chat| !self.is_deleted(&self.raft.tables(), chat)) {
            // A line leaves its object only after its page is listed, so one state has each line.
            let state = self.raft.state().await?;
            for name in saved(state.ledger().tables(), &chat).pages {
                let page = serde_json::from_slice(&self.pages.load(&chat, &name).await?);
                all.extend(page.map_err(|_| Status::data_loss("a saved chat cannot be read"))?);
            }
            all.extend(room(state.ledger(), &chat, &[Part::Lines, Part::Polls]).unsaved());
        }
        Ok(response::Chat::of(id.0, &all))
    }

    /// Draws the secrets that running chats lack, and saves the older lines of long chats.
    async fn look_after_running(&self) -> Result<(), Status> {
        let tables = self.raft.tables();
        let rows = tables
            .rows::<Current>()
            .filter(|(_, row)| now_ms() < row.closes_ms);
        let running: Vec<_> = rows
            .filter_map(|(name, row)| Some((name.parse().ok()?, row)))
            .collect();
        let mut result = Ok(());
        for (channel, row) in running {
            if row.secret.is_none() {
                self.draw_secret(&channel).await?;
            }
            let (chat, state) = (
                chat_of(&channel, row.broadcast, row.tag),
                self.raft.state().await?,
            );
            let key = chat.key(Part::Lines);
            let sizes = Vec::from_iter(state.ledger().slots(&key).map(|(_, value)| value.0.len()));
            let has_room = saved(state.ledger().tables(), &chat).bytes < SAVED_BYTES_MAX;
            if has_room && Room::overflows(sizes.len(), sizes.iter().sum()) {
                let page = room(state.ledger(), &chat, &[Part::Lines]).overflow();
                result = result.and(self.save(&chat, &page).await);
            }
        }
        result
    }

    async fn draw_secret(&self, channel: &ChannelName) -> Result<(), Status> {
        let secret = node::admin::new_key().map_err(Status::unavailable)?;
        let secret = SecretHash(access::issued::hash(&secret));
        let set = |draft: &mut Draft<'_>| {
            if let Some(mut row) = draft.get::<Current>(channel.as_str()) {
                row.secret.get_or_insert(secret);
                draft.put(channel.as_str(), Some(&row));
            }
            Ok(())
        };
        self.raft.transact(set).await
    }

    /// Moves the content of a page from the chat's objects to the origins' disks.
    async fn save(&self, chat: &ChatId, page: &Page) -> Result<(), Status> {
        let content = serde_json::to_vec(page).unwrap_or_default();
        self.pages.save(chat, content.into()).await?;
        for part in [Part::Lines, Part::Polls] {
            self.write(chat, part, &page.leaving(part)).await?;
        }
        Ok(())
    }

    /// Each origin brings its own files in order. The leader also saves the chats that have ended.
    async fn sweep(&self) -> Result<(), Status> {
        // The folders are listed before the barrier, so the tables know the broadcast of each.
        let stored = self.pages.stored().await?;
        if stored.is_empty() && self.raft.tables().keys::<Current>("").next().is_none() {
            return Ok(());
        }
        self.raft.barrier().await?;
        let mut result = self.pages.fetch_missing().await;
        if self.raft.is_closed() {
            return result;
        }
        let state = self.raft.state().await?;
        let (ledger, tables) = (state.ledger(), state.ledger().tables());
        for chat in stored.iter().filter(|chat| self.is_deleted(tables, chat)) {
            result = result.and(self.pages.remove(chat).await);
        }
        if !self.log.lead.borrow().here {
            return result;
        }
        let listed = state.clone();
        let owners = node::task::spawn_blocking(move || {
            let used = listed.ledger().objects().filter(|object| object.slots > 0);
            Vec::from_iter(used.filter_map(|object| Owner::of(object.key)))
        });
        let mut chats = BTreeSet::from_iter(tables.keys::<Saved>("").filter_map(ChatId::at_path));
        for owner in owners.await.unwrap_or_default() {
            match owner {
                Owner::Channel(name) => {
                    result = result.and(self.look_after_rules(ledger, &name).await);
                }
                Owner::Chat(chat) => chats.extend([chat]),
            }
        }
        for chat in &chats {
            result = result.and(self.look_after_chat(ledger, chat).await);
        }
        result
    }

    async fn look_after_chat(&self, ledger: &Snapshot, chat: &ChatId) -> Result<(), Status> {
        if self.is_deleted(ledger.tables(), chat) {
            return self.remove(ledger, chat).await;
        }
        let current = ledger.tables().get::<Current>(chat.channel.as_str()).row;
        let is_running =
            current.is_some_and(|row| row.broadcast == chat.broadcast && now_ms() < row.closes_ms);
        if is_running {
            return Ok(());
        }
        let page = room(ledger, chat, &[Part::Lines, Part::Polls]).unsaved();
        if page == Page::default() {
            return Ok(());
        }
        self.save(chat, &page).await
    }

    async fn look_after_rules(
        &self,
        ledger: &Snapshot,
        channel: &ChannelName,
    ) -> Result<(), Status> {
        // The rules belong to no broadcast.
        let (any, name) = (chat_of(channel, 0, 0), channel.as_str());
        if ledger.tables().keys::<Channel>(name).next() != Some(name) {
            return self.clear(ledger, &any, Part::Rules).await;
        }
        let forgetting = room(ledger, &any, &[Part::Rules]).forget_addresses(now_ms());
        self.write(&any, Part::Rules, &forgetting).await
    }

    async fn remove(&self, ledger: &Snapshot, chat: &ChatId) -> Result<(), Status> {
        for part in [Part::Lines, Part::Polls] {
            self.clear(ledger, chat, part).await?;
        }
        if saved(ledger.tables(), chat) != Saved::default() {
            self.raft.update::<Saved>(&chat.path(), |_| None).await?;
        }
        self.pages.remove(chat).await
    }

    async fn clear(&self, ledger: &Snapshot, chat: &ChatId, part: Part) -> Result<(), Status> {
        let clear = ledger.slots(&chat.key(part)).next().map(|_| SlotOp::Clear);
        self.write(chat, part, clear.as_slice()).await
    }

    async fn write(&self, chat: &ChatId, part: Part, ops: &[SlotOp]) -> Result<(), Status> {
        self.scripts.apps().write(&chat.key(part), ops).await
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

fn chat_of(channel: &ChannelName, broadcast: u64, tag: u64) -> ChatId {
    ChatId {
        channel: channel.clone(),
        broadcast,
        tag,
    }
}

fn saved(tables: &Tables, chat: &ChatId) -> Saved {
    tables.get(&chat.path()).row.unwrap_or_default()
}

fn has_content(ledger: &Snapshot, chat: &ChatId) -> bool {
    let has_slots = |part| ledger.slots(&chat.key(part)).next().is_some();
    has_slots(Part::Lines)
        || has_slots(Part::Polls)
        || saved(ledger.tables(), chat) != Saved::default()
}

fn room(ledger: &Snapshot, chat: &ChatId, parts: &[Part]) -> Room {
    let mut room = Room::default();
    for &part in parts {
        for (slot, value) in ledger.slots(&chat.key(part)) {
            room.set(part, slot, Some(value));
        }
    }
    room
}
