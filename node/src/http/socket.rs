//! The byte stream under an HTTP connection.

use std::io::{self, IoSlice};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use axum::body::Bytes;
use axum::response::Response;
use http::request::Parts;
use http::{Extensions, Version};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};

use super::activity::Activity;
use crate::limits::HTTP_STALL;
use crate::task::Boxed;

/// A byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Lets the owner of a connection observe it. The hooks are dropped with the socket, which may outlive HTTP as a
/// WebSocket, so they can hold a permit.
pub trait Hooks: Send + Sync {
    /// Answers a `GET` instead of the router, whose layers cost as much as a small response. Without an answer, the
    /// request must stay as it is. The response has a body, which is not sent before it is complete or long.
    fn shortcut(
        &self,
        _request: &mut Parts,
        _peer: SocketAddr,
    ) -> Option<Boxed<'static, Response>> {
        None
    }

    /// Adds to a request what its handler needs to know about the connection.
    fn extend(&self, _version: Version, _extensions: &mut Extensions) {}

    /// The socket has accepted this many bytes.
    fn sent(&self, _bytes: usize) {}

    /// The server has written everything that it had buffered.
    fn flushed(&self) {}

    /// Whether a client that downloads should take its next request to a new connection.
    fn is_leaving(&self) -> bool {
        false
    }
}

/// An accepted connection.
pub struct Connection {
    /// Its bytes, after TLS.
    pub io: Box<dyn Io>,
    /// A byte that was already read from `io` to recognize the protocol.
    pub first: Option<u8>,
    /// The client's address.
    pub peer: SocketAddr,
    /// The owner's hooks.
    pub hooks: Arc<dyn Hooks>,
}

/// A timer that starts when it is first polled, and expires after [`HTTP_STALL`].
#[derive(Default)]
pub(super) struct Stall(Option<Pin<Box<Sleep>>>);

impl Stall {
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<io::Error> {
        let timer = self.0.get_or_insert_with(|| Box::pin(sleep(HTTP_STALL)));
        ready!(timer.as_mut().poll(cx));
        Poll::Ready(io::ErrorKind::TimedOut.into())
    }

    const fn is_running(&self) -> bool {
        self.0.is_some()
    }

    pub(super) fn reset(&mut self) {
        self.0 = None;
    }
}

/// Bytes of one read into [`Socket::unread`].
const READ_AHEAD: usize = 4096;

/// Fails if the client accepts no byte for [`HTTP_STALL`].
pub(super) struct Socket {
    connection: Connection,
    /// Read from the connection, and not yet from this socket.
    unread: Bytes,
    activity: Option<Arc<Activity>>,
    writing: Stall,
    /// TLS accepts writes into its buffer, and then waits in a flush.
    flushing: Stall,
    /// Whether the server may have more to write: it has written since it last read the client's end of the connection.
    is_responding: bool,
    /// Waits in [`Self::poll_end`] for a blocked write.
    reader: Option<Waker>,
}

impl Socket {
    pub(super) fn new(connection: Connection) -> Self {
        Self {
            unread: connection.first.into_iter().collect(),
            connection,
            activity: None,
            writing: Stall::default(),
            flushing: Stall::default(),
            is_responding: true,
            reader: None,
        }
    }

    /// Records its writes in `activity` from now on.
    pub(super) fn with_activity(self, activity: Arc<Activity>) -> Self {
        let activity = Some(activity);
        Self { activity, ..self }
    }

    pub(super) const fn peer(&self) -> SocketAddr {
        self.connection.peer
    }

    pub(super) const fn hooks(&self) -> &Arc<dyn Hooks> {
        &self.connection.hooks
    }

    /// What the next read begins with.
    pub(super) const fn unread(&self) -> &Bytes {
        &self.unread
    }

    /// Skips bytes of [`Self::unread`].
    pub(super) fn consume(&mut self, len: usize) {
        // An empty slice does not keep the memory.
        self.unread = self.unread.slice(len..);
    }

    /// Appends to [`Self::unread`]. The end of the connection is an error.
    pub(super) fn poll_read_ahead(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut room = [MaybeUninit::uninit(); READ_AHEAD];
        let mut room = ReadBuf::uninit(&mut room);
        ready!(Pin::new(&mut self.connection.io).poll_read(cx, &mut room))?;
        if room.filled().is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        self.unread = [&self.unread, room.filled()].concat().into();
        Poll::Ready(Ok(()))
    }

    /// The client has closed its side, and may still read. Hyper drops its response when it learns that, so it learns it only
    /// once it has nothing to write. A client that has gone makes the writes fail.
    fn poll_end(&mut self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        if self.writing.is_running() || self.flushing.is_running() {
            self.reader = Some(cx.waker().clone());
        } else if std::mem::take(&mut self.is_responding) {
            cx.waker().wake_by_ref();
        } else {
            return Poll::Ready(Ok(()));
        }
        Poll::Pending
    }

    fn progressed(&mut self) {
        self.flushing.reset();
        if let Some(reader) = self.reader.take() {
            self.is_responding = true;
            reader.wake();
        }
    }

    fn check_write(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if let Some(activity) = &self.activity {
            activity.wrote(written.is_ready());
        }
        let Poll::Ready(bytes) = written? else {
            return self.writing.poll(cx).map(Err);
        };
        self.writing.reset();
        self.is_responding = true;
        self.progressed();
        self.connection.hooks.sent(bytes);
        Poll::Ready(Ok(bytes))
    }

    fn check_flush(
        &mut self,
        cx: &mut Context<'_>,
        flushed: Poll<io::Result<()>>,
    ) -> Poll<io::Result<()>> {
        if flushed.is_pending() {
            return self.flushing.poll(cx).map(Err);
        }
        if self.flushing.is_running() {
            self.progressed();
        }
        flushed
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let len @ 1.. = self.unread.len().min(into.remaining()) {
            into.put_slice(&self.unread[..len]);
            self.consume(len);
            return Poll::Ready(Ok(()));
        }
        let room = into.remaining();
        ready!(Pin::new(&mut self.connection.io).poll_read(cx, into))?;
        match into.remaining() == room && room > 0 {
            true => self.poll_end(cx),
            false => Poll::Ready(Ok(())),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.connection.io).poll_write(cx, from);
        self.check_write(cx, written)
    }

    /// Without it, hyper copies all parts of a response into one buffer.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        from: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.connection.io).poll_write_vectored(cx, from);
        self.check_write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.connection.io).poll_flush(cx);
        ready!(self.check_flush(cx, flushed))?;
        self.connection.hooks.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let closed = Pin::new(&mut self.connection.io).poll_shutdown(cx);
        self.check_flush(cx, closed)
    }
}
