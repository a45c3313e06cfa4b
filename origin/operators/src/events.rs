//! Lists the events of the cluster with the IDs of their broadcasts, and passes on the [events](settings::events) in the Raft log.

use std::time::Duration;

use api::events::Wanted;
use api::response::EventLog;
use ledger::tables::Path;
use model::Epoch;
use node::clock::now_ms;
use serde_json::{Map, Value};
use settings::{broadcast, events};
use tokio::time::{Instant, sleep, timeout};

use super::broadcasts::Broadcasts;
use super::log::Log;
use node::problems::Problems;
use origin_raft::{RaftHandle, Update};

/// An edge reports a publish a moment before its origin has stored the broadcast.
const STORED_WITHIN: Duration = Duration::from_millis(500);

/// How often an origin stores which events the webhook has. After a crash, the later ones are sent again.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// The events within this time are numbered in one entry.
const COLLECT: Duration = Duration::from_millis(50);

/// The cluster's first webhook gets no event that is this much older than its origin's process.
const NEWS_MS: u64 = 60_000;

/// The field `node` of an event in the Raft log.
const NODE: &str = "cluster";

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
            self.add_broadcast(&mut event.details, event.at_ms, until)
                .await;
        }
        log
    }

    /// An event as the webhook gets it.
    pub(super) async fn show(&self, event: &problems::Event) -> Value {
        let mut shown = event.show();
        if let Some(fields) = shown.as_object_mut() {
            self.add_broadcast(fields, event.at_ms, Instant::now() + STORED_WITHIN)
                .await;
        }
        shown
    }

    /// Adds `broadcast` and `rehearsal` to an event about a stream. A new publish's broadcast is awaited until `until`.
    async fn add_broadcast(&self, fields: &mut Map<String, Value>, at_ms: u64, until: Instant) {
        let of_problem = fields.get("subject").map(|subject| &subject["stream"]);
        let name = of_problem.or(fields.get("stream")).or(fields.get("name"));
        let stream = name
            .and_then(Value::as_str)
            .and_then(origin_recorder::stream_named);
        let Some(stream) = stream.filter(|_| !fields.contains_key("broadcast")) else {
            return;
        };
        let is_fallback = fields
            .get("source")
            .is_some_and(|source| source == "fallback");
        let epoch = fields.get("epoch").and_then(Value::as_u64);
        let epoch = epoch.filter(|_| !is_fallback).map(Epoch);
        let find = || broadcast::of_publish(&self.raft.tables(), &stream, epoch?, at_ms);
        let is_new = epoch.is_some()
            && now_ms().abs_diff(at_ms) < 2_000
            && self.broadcasts.has_broadcasts(&stream);
        let patience = if is_new {
            until.saturating_duration_since(Instant::now())
        } else {
            Duration::ZERO
        };
        let found = self.log.until(patience, || std::future::ready(Ok(find())));
        let found = found.await.ok().flatten();
        // A new publish may begin another broadcast than the one that is open.
        let is_beginning = epoch.is_some() && fields.contains_key("source");
        let open = || broadcast::open_at(&self.raft.tables(), &stream, at_ms);
        if let Some(row) = found.or_else(|| open().filter(|_| !is_beginning)) {
            fields.insert("broadcast".to_owned(), row.public_id().0.into());
            fields.insert("rehearsal".to_owned(), row.is_rehearsal.into());
        }
    }

    /// Gives the stored events to this origin's journal. The leader also numbers the waiting ones.
    pub(super) async fn pass_on_for_ever(&self) {
        let started_ms = now_ms();
        loop {
            let mut updates = self.raft.updates();
            let log = self.broadcasts.recorder.broadcasts().setup().log;
            if log != 0 && self.raft.is_migrated() {
                self.pass_on(log, started_ms).await;
            }
            let has_events = |path: &Path| {
                path.key::<events::Course>()
                    .or(path.key::<events::Event>())
                    .is_some()
            };
            let news = async {
                while matches!(updates.next().await, Update::Row(path) if !has_events(&path)) {}
            };
            let _ = timeout(SAVE_EVERY, news).await;
            sleep(COLLECT).await;
        }
    }

    async fn pass_on(&self, log: u64, started_ms: u64) {
        let (is_leader, has_webhook) = (
            self.log.lead.borrow().here,
            self.problems.with(|node, _| node.knows_webhook()),
        );
        if is_leader && !self.raft.is_closed() {
            (self.log)
                .commit_if_any(&|draft| events::number(draft, log, has_webhook))
                .await;
        }
        let [.., a, b, c, d] = log.to_be_bytes();
        let (source, tables) = (u32::from_be_bytes([a, b, c, d]), self.raft.tables());
        let (newest, _) = self.problems.with(|node, _| node.progress_of(source));
        let new = events::after(&tables, log, newest).map(|(number, event)| problems::Event {
            source,
            number,
            node: NODE.to_owned(),
            at_ms: event.at_ms,
            what: event.what,
            tracing: problems::Tracing::default(),
        });
        let (new, stored) = (Vec::from_iter(new), events::delivered(&tables, log));
        let is_old = |event: &&problems::Event| event.at_ms.saturating_add(NEWS_MS) < started_ms;
        let old = new.iter().take_while(is_old).last();
        let delivered = stored.or(old.map(|event| event.number)).unwrap_or(0);
        let (_, delivered) = self.problems.receive(|node, _| {
            node.handle_stored((source, events::KEPT), new, delivered);
            node.progress_of(source)
        });
        if is_leader && has_webhook && stored < Some(delivered) {
            (self.log)
                .commit_if_any(&|draft| events::note_delivered(draft, log, delivered))
                .await;
        }
    }
}
