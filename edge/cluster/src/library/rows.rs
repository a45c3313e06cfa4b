//! Decides by this edge's copy of the settings which frames an audience gets. Without a [lease](settings::lease), nobody gets any.

use std::sync::{Arc, Weak};

use model::{LogIndex, StreamKey};
use quick_cache::sync::Cache;
use recording::Segment;
use recording::broadcast::Part;
use recording::sessions::{Decisions, Tickets};
use settings::Tables;

use super::{Audience, Library, Missing};
use edge_config::limits::RECORDINGS_KNOWN;

/// What the settings say about one recording.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rows {
    pub(super) decisions: Arc<Decisions>,
    /// See [`settings::erasure::generation`].
    pub(super) generation: LogIndex,
}

/// The decoded rows of each stream, with the copy of the settings that they were read from.
pub(super) struct KnownRows(Cache<StreamKey, (Weak<Tables>, Arc<Rows>)>);

impl KnownRows {
    pub(super) fn new() -> Self {
        Self(Cache::new(RECORDINGS_KNOWN))
    }

    /// The result is the same `Arc` for as long as the stream's rows do not change.
    pub(super) fn of(&self, tables: &Arc<Tables>, key: &StreamKey) -> Arc<Rows> {
        let (copy, before) = (Arc::downgrade(tables), self.0.get(key));
        if let Some((_, rows)) = before.as_ref().filter(|(read, _)| read.ptr_eq(&copy)) {
            return rows.clone();
        }
        let now = Arc::new(Rows {
            decisions: settings::broadcast::rows(tables, key).into(),
            generation: settings::erasure::generation(tables, key),
        });
        let unchanged = before.map(|(_, rows)| rows).filter(|rows| *rows == now);
        let rows = unchanged.unwrap_or(now);
        self.0.insert(key.clone(), (copy, rows.clone()));
        rows
    }
}

impl Library {
    /// The rows with every acknowledged change. `None` if the lease has lapsed.
    pub(super) async fn confirmed_rows(&self, key: &StreamKey) -> Option<Arc<Rows>> {
        Some(self.0.rows.of(&self.0.settings.confirmed().await?, key))
    }

    /// See [`settings::erasure::generation`].
    pub fn generation(&self, key: &StreamKey) -> LogIndex {
        settings::erasure::generation(&self.0.settings.tables(), key)
    }

    /// The position of the settings with every acknowledged change. `None` if the lease has lapsed.
    pub async fn confirmed_position(&self) -> Option<LogIndex> {
        settings::position(&*self.0.settings.confirmed().await?)
    }

    /// See [`Settings::changed`](crate::settings::Settings::changed).
    pub fn changed(&self) -> impl Future<Output = ()> + use<> {
        self.0.settings.changed()
    }

    /// The frames of a segment that an audience may get.
    pub async fn part_for(
        &self,
        key: &StreamKey,
        segment: &Segment,
        audience: Audience,
    ) -> Result<Part, Missing> {
        let rows = self.confirmed_rows(key).await.ok_or(Missing::Origin)?;
        let mut decisions = rows.decisions.clone();
        // The catalog in a listing may vouch for a segment without a label.
        if segment.label().is_none() && decisions.is_orphan(segment) {
            let found = self.find(key, audience).await;
            if found.is_unavailable {
                return Err(Missing::Origin);
            }
            decisions = found.grouping.decisions;
        }
        decisions.part_for(segment, audience).ok_or(Missing::Gone)
    }

    /// Whether an operator's ticket is valid for this stream. `own_token` is the fingerprint of this edge's admin token, or empty.
    pub async fn has_ticket(
        &self,
        key: &StreamKey,
        ticket: &str,
        own_token: &[u8],
    ) -> Result<bool, Missing> {
        let tables = self.0.settings.confirmed().await.ok_or(Missing::Origin)?;
        let tickets = tables.get::<Tickets>(&key.to_string()).row;
        let origin_token = self.0.settings.origin_token();
        let mut tokens = vec![own_token, &origin_token];
        tokens.retain(|token| !token.is_empty());
        let (hash, now_ms) = (access::issued::hash(ticket), node::clock::now_ms());
        Ok(tickets.is_some_and(|tickets| tickets.allows(&hash, &tokens, now_ms)))
    }
}
