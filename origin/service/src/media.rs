//! The media link: one task reads the edge's messages, and the response stream is written from the
//! backlogs when the transport has room.

mod session;
mod writer;

use std::pin::Pin;
use std::sync::Arc;

use fabric::v1::media_server::{Media, MediaServer};
use fabric::v1::{ToEdge, ToOrigin};
use fabric::{GRPC_MESSAGE_MAX, LinkError};
use model::OriginId;
use node::link::Call;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt as _};
use tonic::{Request, Response, Status, Streaming};
use tracing::Instrument;

use hub::Hub;
use hub::outbox::{LinkEnd, Outbox};
use node::clock::now;
use origin_config::limits::HELLO_TIMEOUT;
use origin_recorder::Recorder;
use session::Session;
use writer::Writer;

/// The media service.
#[derive(Clone)]
pub struct Service {
    id: OriginId,
    hub: Arc<Hub>,
    recorder: Recorder,
}

/// The links of edges in this process.
pub type DirectLinks = mpsc::UnboundedReceiver<Call<ToOrigin, ToEdge>>;

type Messages<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    /// The service of the origin `id`.
    pub const fn new(id: OriginId, hub: Arc<Hub>, recorder: Recorder) -> Self {
        Self { id, hub, recorder }
    }

    pub fn server(self) -> MediaServer<Self> {
        MediaServer::new(self)
            .max_decoding_message_size(GRPC_MESSAGE_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_MAX)
    }

    /// Serves edges in this process. Their links break when the future is dropped.
    pub async fn serve_direct(self, mut calls: DirectLinks) {
        let mut links = JoinSet::new();
        while let Some(Call {
            requests,
            responses,
        }) = calls.recv().await
        {
            while links.try_join_next().is_some() {}
            let opened = self.open(Box::pin(ReceiverStream::new(requests).map(Ok)), true);
            let mut outgoing =
                opened.unwrap_or_else(|status| Box::pin(tokio_stream::once(Err(status))));
            links.spawn(node::task::boxed(async move {
                // An edge that leaves also ends its requests, and with them the outgoing stream.
                while let Ok(room) = responses.reserve().await
                    && let Some(message) = outgoing.next().await
                {
                    room.send(message);
                }
            }));
        }
    }

    /// `is_direct` says that payloads are in the memory of the edge's replays.
    fn open(
        &self,
        incoming: Messages<ToOrigin>,
        is_direct: bool,
    ) -> Result<Messages<ToEdge>, Status> {
        let outbox = Arc::new(Outbox::new(self.hub.limits().control_per_link));
        let links = self.hub.links();
        let link = links
            .add(Arc::clone(&outbox))
            .map_err(|it| fabric::status::of(&it))?;
        let span = tracing::info_span!(target: node::telemetry::UNTRACED, "link", link = link.0, edge = tracing::field::Empty);
        let shared = (Arc::clone(&self.hub), self.recorder.clone());
        let session = Session::new(self.id.clone(), shared, (link, is_direct), outbox.clone());
        // The task ends with the link: dropping the writer ends the outbox.
        node::task::spawn(read(session, Arc::clone(&outbox), incoming).instrument(span));
        let writer = Writer::new(self.id.clone(), Arc::clone(&self.hub), link, outbox);
        Ok(Box::pin(writer.into_stream()))
    }
}

#[tonic::async_trait]
impl Media for Service {
    type LinkStream = Messages<ToEdge>;

    async fn link(
        &self,
        request: Request<Streaming<ToOrigin>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        self.open(Box::pin(request.into_inner()), false)
            .map(Response::new)
    }
}

/// Reads until either side ends the link, then releases its publications and subscriptions.
async fn read(mut session: Session, outbox: Arc<Outbox>, mut incoming: Messages<ToOrigin>) {
    let how = tokio::select! {
        biased;
        how = outbox.ended() => how,
        how = read_messages(&mut session, &mut incoming) => how,
    };
    match &how {
        LinkEnd::Closed => tracing::info!("link closed"),
        LinkEnd::Broken { code, message } => {
            tracing::info!(code = ?tonic::Code::from(*code), status = message, "link broke");
        }
        LinkEnd::Error(LinkError::Leaving) => {
            tracing::info!("link closed, this origin is shutting down");
        }
        LinkEnd::Error(error) => {
            session.hub().counters().links_faulted.add(1);
            tracing::warn!(%error, "link closed: the edge violated the protocol");
        }
    }
    outbox.end(how);
    let hub = Arc::clone(session.hub());
    if let Some(until) = session.close(now()) {
        // The names stay reserved for their publishers until then.
        let hub = Arc::downgrade(&hub);
        node::task::spawn(async move {
            tokio::time::sleep_until(until.into()).await;
            if let Some(hub) = hub.upgrade() {
                origin_raft::expire_publishes(&hub, until);
            }
        });
    }
}

async fn read_messages(session: &mut Session, incoming: &mut Messages<ToOrigin>) -> LinkEnd {
    let Ok(mut message) = tokio::time::timeout(HELLO_TIMEOUT, incoming.try_next()).await else {
        let text = format!("no Hello within {} s", HELLO_TIMEOUT.as_secs());
        return LinkEnd::Error(LinkError::OutOfOrder(text));
    };
    loop {
        match message {
            Ok(Some(message)) => {
                if let Err(error) = session.handle(message) {
                    return LinkEnd::Error(error);
                }
            }
            Ok(None) => return LinkEnd::Closed,
            Err(status) => {
                let (code, message) = (status.code().into(), status.message().to_owned());
                return LinkEnd::Broken { code, message };
            }
        }
        message = incoming.try_next().await;
    }
}
