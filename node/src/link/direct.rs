//! Calls within one process that pass their messages as they are, without gRPC. Their payloads are shared, not copied.

use std::any::Any;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::mpsc;
use tonic::Status;

/// A call with a stream of messages in each direction. Dropping it ends the call.
#[derive(Debug)]
pub struct Call<Request, Response> {
    /// What the caller sends.
    pub requests: mpsc::Receiver<Request>,
    /// What it gets.
    pub responses: mpsc::Sender<Result<Response, Status>>,
}

/// Where calls to an [in-process address](super::Duplex) go. Clones are the same.
#[derive(Clone, Debug, Default)]
pub(super) struct Desk(Arc<Mutex<Option<Box<dyn Any + Send>>>>);

impl Desk {
    /// The calls from now on. A desk takes one type of call.
    pub(super) fn open<Request: Send + 'static, Response: Send + 'static>(
        &self,
    ) -> mpsc::UnboundedReceiver<Call<Request, Response>> {
        let (sender, calls) = mpsc::unbounded_channel();
        *self.0.lock() = Some(Box::new(sender));
        calls
    }
}

impl super::Duplex {
    /// Calls the server, and returns its responses.
    ///
    /// # Errors
    /// No server [takes such calls](super::Listener::direct_calls). The requests are returned, for a call by gRPC.
    pub fn call<Request: Send + 'static, Response: Send + 'static>(
        &self,
        requests: mpsc::Receiver<Request>,
    ) -> Result<mpsc::Receiver<Result<Response, Status>>, mpsc::Receiver<Request>> {
        let desk = self.desk().0.lock();
        let Some(server) = desk
            .as_ref()
            .and_then(|it| it.downcast_ref::<mpsc::UnboundedSender<Call<Request, Response>>>())
        else {
            return Err(requests);
        };
        let (responses, received) = mpsc::channel(RESPONSES_WAITING);
        server
            .send(Call {
                requests,
                responses,
            })
            .map(|()| received)
            .map_err(|refused| refused.0.requests)
    }
}

/// A longer queue would hide that the caller is slow.
const RESPONSES_WAITING: usize = 2;
