//! Single calls to one origin.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::{Request, Response};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::timeout;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::{Service, ServiceExt as _};

use super::silence::Silence;
use super::{SLOW_CALL, Shared};
use crate::link;
use crate::metrics::Timed;
use crate::task::{Boxed, boxed};

/// The transport of a gRPC client, as in `RecordingsClient::new(origin)`. While the origin is silent, calls fail with
/// `UNAVAILABLE` and are not sent.
#[derive(Clone, Debug)]
pub struct Origin {
    name: Arc<str>,
    /// `None` if the address is unknown.
    connection: Option<Arc<Connection>>,
}

#[derive(Debug)]
pub(super) struct Connection {
    silence: Arc<Silence>,
    runtime: Option<Handle>,
    /// The channel, and the number of outages before it was made.
    channel: Mutex<Option<(Timed<Channel>, u64)>>,
}

impl Origin {
    pub(super) fn new(name: &str, connection: Option<Arc<Connection>>) -> Self {
        let name = name.into();
        Self { name, connection }
    }

    /// The origin's name, or its address if the caller knows no name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Whether the origin is known to answer nothing.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        (self.connection.as_ref()).is_none_or(|it| it.silence.is_silent())
    }

    /// The same origin on a new connection, which closes with the last clone of the result.
    #[must_use]
    pub fn with_own_connection(&self) -> Self {
        let own = |it: &Arc<Connection>| Connection::new(it.silence.clone(), it.runtime.clone());
        Self::new(&self.name, self.connection.as_ref().map(own))
    }

    pub(super) fn no_answer(&self) -> Status {
        Status::unavailable(format!("{} does not answer", self.name))
    }

    async fn send(self, request: Request<Body>) -> Result<Response<Body>, Status> {
        let connection = self.connection.as_ref().ok_or_else(|| self.no_answer())?;
        let silence = &connection.silence;
        if !silence.admits().await {
            return Err(self.no_answer());
        }
        let response = self.response(connection.channel()?.oneshot(request)).await;
        response.map_err(|error| Status::from_error(error.into()))
    }

    /// Waits for a response of this origin, such as the next one within a stream. A slow response gets the origin probed, and any
    /// response ends its silence.
    ///
    /// # Errors
    /// Those of `response`.
    pub async fn response<T, E>(
        &self,
        response: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let Some(Connection { silence, .. }) = self.connection.as_deref() else {
            return response.await;
        };
        let mut response = pin!(response);
        let response = match timeout(SLOW_CALL, &mut response).await {
            Ok(response) => response,
            Err(_) => {
                silence.handle_slow_call();
                response.await
            }
        };
        response.inspect(|_| silence.handle_answer())
    }
}

impl Service<Request<Body>> for Origin {
    type Response = Response<Body>;
    type Error = Status;
    type Future = Boxed<'static, Result<Response<Body>, Status>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Status>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        boxed(self.clone().send(request))
    }
}

impl Connection {
    pub(super) fn new(silence: Arc<Silence>, runtime: Option<Handle>) -> Arc<Self> {
        Arc::new(Self {
            silence,
            runtime,
            channel: Mutex::default(),
        })
    }

    /// A channel from before an outage is replaced. It may still hold a failed attempt to connect, whose error the next call would get.
    fn channel(&self) -> Result<Timed<Channel>, Status> {
        let (mut known, outages) = (self.channel.lock(), self.silence.outages());
        if let Some((channel, _)) = known.as_ref().filter(|it| it.1 == outages) {
            return Ok(channel.clone());
        }
        let Shared {
            settings,
            tls,
            calls,
            ..
        } = &*self.silence.shared;
        let _runtime = self.runtime.as_ref().map(Handle::enter);
        let channel = link::connect_tls(&self.silence.address, settings, tls.as_ref());
        let channel = channel.map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(known.insert((calls.timed(channel), outages)).0.clone())
    }
}
