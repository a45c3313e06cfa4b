//! Sends the followed tables to edges, and grants their leases. [`settings::follow`] and [`settings::lease`] decide.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use access::closure::{Actions, Stance};
use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::settings_server::{self, SettingsServer};
use fabric::v1::{SettingsHolder, SettingsLease, SettingsRow, SettingsRows, SettingsWanted};
use model::{EdgeId, LogIndex};
use settings::follow::{self, FOLLOWED};
use settings::{Draft, Tables, lease};
use tokio::sync::{mpsc, watch};
use tokio_stream::Stream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::slots::Slots;
use origin_config::limits::Limits;
use origin_raft::{Leadership, RaftHandle, unix_seconds};
use origin_recorder::Recorder;

/// Messages that wait for an edge. The next change is computed when the edge has taken the previous one.
const MESSAGES_AHEAD: usize = 2;

/// How long the first message waits for a read barrier. An origin that is cut off knows by then that it may be behind.
const BARRIER_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings service. Clones are the same.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    lead: watch::Receiver<Leadership>,
    recorder: Recorder,
    slots: Slots,
}

/// What an edge is told about the origin, beside the rows.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Flags {
    is_behind: bool,
    is_read_only: bool,
}

impl Service {
    pub fn new(
        raft: RaftHandle,
        lead: watch::Receiver<Leadership>,
        recorder: Recorder,
        limits: &Limits,
    ) -> Self {
        let slots = Slots::per_link(limits);
        Self {
            raft,
            lead,
            recorder,
            slots,
        }
    }

    pub fn server(self) -> SettingsServer<Self> {
        SettingsServer::new(self).max_encoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// Lists the edge as a holder, and returns the position that has every acknowledged change.
    async fn grant(&self, edge: &EdgeId, stance: Stance) -> Option<LogIndex> {
        self.recorder.until_started().await;
        let fault = self.raft.disk_fault().borrow().clone();
        // The only voter commits no change while it cannot write.
        if !fault.is_some_and(|fault| fault.is_read_only()) {
            let list = |draft: &mut Draft<'_>| {
                settings::closure::list_edge(draft, edge.as_str(), stance);
                Ok(())
            };
            self.raft.transact(list).await.ok()?;
        }
        settings::position(&self.raft.tables())
    }

    async fn send(mut self, have: LogIndex, to: &mpsc::Sender<Result<SettingsRows, Status>>) {
        // The edge must not miss a channel that became private a moment ago, nor return to an older copy.
        if !self.lead.borrow().may_be_behind() {
            let _ = tokio::time::timeout(BARRIER_TIMEOUT, self.raft.barrier()).await;
        }
        let (mut changes, mut disk_fault) = (self.raft.settings_changes(), self.raft.disk_fault());
        let mut sent: Option<(Arc<Tables>, Flags)> = None;
        loop {
            let fault = disk_fault.borrow_and_update().clone();
            let flags = Flags {
                is_behind: self.lead.borrow_and_update().may_be_behind(),
                is_read_only: fault.is_some_and(|it| it.is_read_only()),
            };
            let now = Arc::new(self.raft.tables().part(&FOLLOWED));
            // Before the origin has read its log and the migration is complete, it would say that there are no settings.
            if settings::position(&now).is_some() {
                let has_same = (sent.is_none() && follow::is_at(&now, have)).then_some(&now);
                let before = sent.as_ref().map(|it| &it.0).or(has_same);
                let is_sent = |(tables, old): &(Arc<Tables>, Flags)| {
                    *old == flags && follow::are_same(tables, &now)
                };
                if !sent.as_ref().is_some_and(is_sent) {
                    for message in rows(before.map(Arc::as_ref), &now, flags) {
                        if to.send(Ok(message)).await.is_err() {
                            return;
                        }
                    }
                }
                sent = Some((now, flags));
            }
            tokio::select! {
                () = changes.next() => {}
                changed = self.lead.changed() => if changed.is_err() { return },
                changed = disk_fault.changed() => if changed.is_err() { return },
            }
        }
    }
}

#[tonic::async_trait]
impl settings_server::Settings for Service {
    type FollowStream = Pin<Box<dyn Stream<Item = Result<SettingsRows, Status>> + Send>>;

    async fn follow(
        &self,
        request: Request<SettingsWanted>,
    ) -> Result<Response<Self::FollowStream>, Status> {
        self.raft.running()?;
        let (slot, have) = (self.slots.take()?, LogIndex(request.get_ref().have));
        let ((sender, messages), this) = (mpsc::channel(MESSAGES_AHEAD), self.clone());
        node::task::spawn(async move {
            tokio::select! {
                () = this.send(have, &sender) => {}
                () = sender.closed() => {}
            }
        });
        Ok(slot.respond(ReceiverStream::new(messages)))
    }

    async fn renew(
        &self,
        request: Request<SettingsHolder>,
    ) -> Result<Response<SettingsLease>, Status> {
        self.raft.running()?;
        let edge = EdgeId::new(&request.get_ref().edge);
        let edge = edge.map_err(|why| Status::invalid_argument(why.to_string()))?;
        let actions = |bits: u32| Actions::from_bits(bits.to_le_bytes()[0]);
        let stance = Stance {
            guarded: actions(request.get_ref().guarded),
            unruled: actions(request.get_ref().unruled),
        };
        let granted = tokio::time::timeout(lease::GRANT_TIMEOUT, self.grant(&edge, stance)).await;
        Ok(Response::new(SettingsLease {
            position: granted.ok().flatten().unwrap_or_default().0,
            token_fingerprint: self.recorder.token_fingerprint(),
        }))
    }
}

fn rows(sent: Option<&Tables>, now: &Tables, flags: Flags) -> Vec<SettingsRows> {
    let row = |row: follow::Row| SettingsRow {
        path: row.path.as_str().to_owned(),
        version: row.version.0,
        value: row.bytes,
    };
    let messages = follow::messages(sent, now).into_iter();
    let messages = messages.map(|message| SettingsRows {
        is_whole: message.is_whole,
        rows: message.rows.into_iter().map(row).collect(),
        has_more: message.has_more,
        is_behind: flags.is_behind,
        is_read_only: flags.is_read_only,
        grants_leases: true,
        now: unix_seconds(),
    });
    messages.collect()
}
