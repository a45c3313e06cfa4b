//! The replicated state for edges. Each attachment is an incoming stream, whose messages go to the
//! member, and an outgoing queue.

use std::pin::Pin;

use fabric::limits::LEDGER_MESSAGES_MAX;
use fabric::v1::shared_server::{Shared, SharedServer};
use fabric::v1::{ToLedger, ToReplica};
use fabric::{GRPC_MESSAGE_MAX, LinkError};
use tokio_stream::Stream;
use tonic::{Request, Response, Status, Streaming};

use super::slots::Slots;
use origin_config::limits::{ATTACHMENT_BYTES, ATTACHMENT_MESSAGES, Limits};
use origin_raft::{Input, Queue, QueueEnd, RaftHandle};

/// The service for the replicated state.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    slots: Slots,
}

impl Service {
    pub fn server(raft: RaftHandle, limits: &Limits) -> SharedServer<Self> {
        let slots = Slots::per_link(limits);
        SharedServer::new(Self { raft, slots })
            .max_decoding_message_size(GRPC_MESSAGE_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_MAX)
    }
}

/// Detaches the edge when its stream is dropped, from whichever side.
struct Attachment {
    queue: Queue,
}

impl Drop for Attachment {
    fn drop(&mut self) {
        self.queue.end(QueueEnd::Finished);
    }
}

#[tonic::async_trait]
impl Shared for Service {
    type AttachStream = Pin<Box<dyn Stream<Item = Result<ToReplica, Status>> + Send>>;

    async fn attach(
        &self,
        request: Request<Streaming<ToLedger>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        let slot = self.slots.take()?;
        let attach = self.raft.attach_id();
        let queue = Queue::new(ATTACHMENT_BYTES, ATTACHMENT_MESSAGES);
        let given = Input::Attach {
            attach,
            queue: queue.clone(),
        };
        self.raft.send(given).await?;
        tracing::debug!(attach = attach.0, "edge attaches");
        let (raft, mut incoming, reading) =
            (self.raft.clone(), request.into_inner(), queue.clone());
        node::task::spawn(async move {
            let end = tokio::select! {
                end = read(&raft, attach, &mut incoming) => end,
                () = reading.ended() => QueueEnd::Finished,
            };
            reading.end(end);
            // It fails if this origin has ended.
            let _ = raft.send(Input::Detach { attach }).await;
        });
        let state = (Attachment { queue }, self.raft.shortage());
        let messages = futures_util::stream::unfold(state, |(attachment, mut shortage)| async {
            let next = tokio::select! {
                next = attachment.queue.next() => next?,
                Ok(()) = shortage.changed() => Ok(Vec::new()),
            };
            let number = shortage.borrow_and_update().number();
            let batch = next.map(|messages| ToReplica {
                messages,
                shortage: number,
            });
            Some((batch, (attachment, shortage)))
        });
        Ok(slot.respond(messages))
    }
}

async fn read(
    raft: &RaftHandle,
    attach: ledger::watchers::AttachId,
    incoming: &mut Streaming<ToLedger>,
) -> QueueEnd {
    loop {
        let messages = match incoming.message().await {
            Ok(Some(batch)) => batch.messages,
            Ok(None) | Err(_) => return QueueEnd::Finished,
        };
        if messages.len() > LEDGER_MESSAGES_MAX {
            let text = format!("{} messages in one batch", messages.len());
            return QueueEnd::Broken(fabric::status::of(&LinkError::LimitExceeded(text)));
        }
        let input = match messages.is_empty() {
            true => Input::Heartbeat { attach },
            false => Input::Edge { attach, messages },
        };
        if let Err(status) = raft.send(input).await {
            return QueueEnd::Broken(status);
        }
    }
}
