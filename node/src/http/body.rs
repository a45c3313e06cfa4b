//! Timeouts and buffer limits for the bodies of requests and responses.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::BoxError;
use axum::body::{Body, Bytes};
use hyper::body::{Body as HttpBody, Frame, Incoming, SizeHint};

use super::activity::{Protocol, Work};
use super::socket::Stall;
use super::streams;
use crate::limits::{HTTP_BODY_STEP, HTTP2_SEND_BUFFER};

type Polled<E> = Poll<Option<Result<Frame<Bytes>, E>>>;

/// Fails if the client takes longer than [`HTTP_STALL`](crate::limits::HTTP_STALL) for [`HTTP_BODY_STEP`] bytes.
pub(super) struct RequestBody {
    inner: Incoming,
    work: Arc<Work>,
    /// Bytes of the current step.
    received: usize,
    stall: Stall,
}

impl RequestBody {
    pub(super) fn wrap(inner: Incoming, work: &Arc<Work>) -> Body {
        if inner.is_end_stream() {
            return Body::empty();
        }
        Body::new(Self {
            inner,
            work: work.clone(),
            received: 0,
            stall: Stall::default(),
        })
    }
}

impl HttpBody for RequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled<BoxError> {
        let polled = Pin::new(&mut self.inner).poll_frame(cx);
        self.work.set_waiting(polled.is_pending());
        let Poll::Ready(frame) = polled else {
            let error: io::Error = ready!(self.stall.poll(cx));
            return Poll::Ready(Some(Err(error.into())));
        };
        let frame = frame.transpose()?;
        let data = frame.as_ref().and_then(Frame::data_ref);
        self.received += data.map_or(0, Bytes::len);
        if self.received >= HTTP_BODY_STEP {
            self.received = 0;
            self.stall.reset();
            self.work.progressed();
        }
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

/// Keeps its request open until it ends. Hyper polls a body only when it has room, so the time between a frame and
/// the next poll is time spent waiting for the client.
pub(super) struct ResponseBody {
    inner: Body,
    work: Arc<Work>,
    protocol: Protocol,
    /// The remainder of a frame that exceeds [`HTTP2_SEND_BUFFER`].
    rest: Bytes,
}

impl ResponseBody {
    pub(super) fn new(inner: Body, work: Arc<Work>, protocol: Protocol) -> Self {
        Self {
            inner,
            work,
            protocol,
            rest: Bytes::new(),
        }
    }

    /// HTTP/2 accepts a frame of any size as soon as it has room for one byte, so large frames are split.
    fn poll_slice(&mut self, cx: &mut Context<'_>) -> Polled<axum::Error> {
        if self.rest.is_empty() {
            let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx)?);
            match frame.map(Frame::into_data) {
                Some(Ok(data)) if data.len() > HTTP2_SEND_BUFFER => self.rest = data,
                Some(Ok(data)) => return Poll::Ready(Some(Ok(Frame::data(data)))),
                Some(Err(trailers)) => return Poll::Ready(Some(Ok(trailers))),
                None => return Poll::Ready(None),
            }
        }
        let slice = match self.rest.len() > HTTP2_SEND_BUFFER {
            true => self.rest.split_to(HTTP2_SEND_BUFFER),
            // The last slice may stay queued after the request has ended. It is no copy, so that it keeps the frame's permit.
            false => std::mem::take(&mut self.rest),
        };
        Poll::Ready(Some(Ok(Frame::data(slice))))
    }
}

impl HttpBody for ResponseBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Polled<axum::Error> {
        let polled = match self.protocol {
            Protocol::Http1 => Pin::new(&mut self.inner).poll_frame(cx),
            Protocol::Http2 => {
                let polled = self.poll_slice(cx);
                streams::set_unread(polled.is_ready());
                polled
            }
        };
        if polled.is_ready() {
            self.work.progressed();
        }
        self.work.set_waiting(polled.is_ready());
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (inner, rest) = (self.inner.size_hint(), self.rest.len() as u64);
        let mut hint = SizeHint::new();
        hint.set_lower(inner.lower().saturating_add(rest));
        if let Some(upper) = inner.upper() {
            hint.set_upper(upper.saturating_add(rest));
        }
        hint
    }
}
