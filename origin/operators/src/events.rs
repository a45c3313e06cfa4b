//! Lists the events of the cluster, with the IDs of their broadcasts.

use std::time::Duration;

use api::events::Wanted;
use api::response::{Event, EventLog};
use model::{Epoch, StreamKey};
use tokio::time::Instant;

use super::broadcasts::Broadcasts;
use super::log::Log;
use node::problems::Problems;
use origin_raft::RaftHandle;

/// An edge reports a publish a moment before its origin has stored the broadcast.
const STORED_WITHIN: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Events {
    pub(super) log: Log,
    pub(super) broadcasts: Broadcasts,
    pub(super) raft: RaftHandle,
    pub(super) problems: Problems,
}

impl Events {
    pub(super) async fn event_log(&self, wanted: Wanted) -> EventLog {
        let mut log = self
            .problems
            .with(|node, _| api::events::list(node, wanted));
        let until = Instant::now() + STORED_WITHIN;
        for event in &mut log.events {
            let Some((stream, epoch)) = publish_of(event) else {
                continue;
            };
            let at_ms = event.at_ms;
            let find = || settings::broadcast::id_at(&self.raft.tables(), &stream, epoch, at_ms);
            let is_new = node::clock::now_ms().abs_diff(at_ms) < 2_000
                && self.broadcasts.has_broadcasts(&stream);
            let timeout = if is_new {
                until.saturating_duration_since(Instant::now())
            } else {
                Duration::ZERO
            };
            let id = self
                .log
                .until(timeout, || std::future::ready(Ok(find())))
                .await
                .ok()
                .flatten();
            event
                .details
                .extend(id.map(|id| ("broadcast".to_owned(), id.0.into())));
        }
        log
    }
}

/// The encoder's publish that an event is about.
fn publish_of(event: &Event) -> Option<(StreamKey, Epoch)> {
    let field = |name: &str| event.details.get(name);
    let name = field("stream").or(field("name"))?.as_str()?;
    let epoch = field("epoch").filter(|_| field("source").is_none_or(|it| it != "fallback"))?;
    Some((origin_recorder::stream_named(name)?, Epoch(epoch.as_u64()?)))
}
