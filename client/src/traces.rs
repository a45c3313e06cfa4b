//! Traces requests to a server.
//!
//! The library is independent of tracing systems. A program implements [`Tracer`] and sets it with
//! [`Options::with_tracer`](crate::Options::with_tracer). Trace contexts are sent only to servers
//! that announce support for them when they accept `connect`.

use std::fmt::Debug;
use std::sync::Arc;

use amf::Value;
use session::ClientSession;
use session::client::Welcome;

use crate::Error;

/// Creates spans.
pub trait Tracer: Debug + Send + Sync {
    /// Begins the span of a request.
    fn begin(&self, request: &Request<'_>) -> Box<dyn Span>;
}

/// The span of a request. It ends when it is dropped.
pub trait Span: Send {
    /// The W3C traceparent; `None` if the span is not sampled.
    fn context(&self) -> Option<String>;

    /// Marks the span as failed.
    fn fail(&mut self, why: &str);
}

/// A request to a server.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// The kind of request.
    pub what: What,
    /// The name of the stream, object or method.
    pub name: &'a str,
    /// The server's host.
    pub server: &'a str,
}

/// Kinds of requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum What {
    /// Publish a stream; ends when the server confirms the start.
    Publish,
    /// Play a stream; ends when the server confirms the start.
    Play,
    /// Change an object or send a message to its users; ends with the result.
    Write,
    /// Call a method; ends with the answer.
    Call,
}

/// The command that carries the trace context of the next request. Servers that do not know it
/// ignore it.
const CONTEXT: &str = "traceparent";

/// The tracer of one connection.
#[derive(Debug)]
pub(crate) struct Traces {
    tracer: Option<Arc<dyn Tracer>>,
    server: String,
    /// The server accepts trace contexts.
    taken: bool,
}

impl Traces {
    pub(crate) const fn new(tracer: Option<Arc<dyn Tracer>>, server: String) -> Self {
        Self {
            tracer,
            server,
            taken: false,
        }
    }

    /// The server accepted `connect`.
    pub(crate) fn welcome(&mut self, welcome: &Welcome) {
        self.taken = matches!(welcome.properties.get(CONTEXT), Some(Value::Boolean(true)));
    }

    /// Begins the span of a request and sends its context to the server.
    pub(crate) fn begin(&self, session: &mut ClientSession, what: What, name: &str) -> Traced {
        let Some(tracer) = &self.tracer else {
            return Traced(None);
        };
        let span = tracer.begin(&Request {
            what,
            name,
            server: &self.server,
        });
        if self.taken
            && let Some(context) = span.context()
        {
            // If the session is broken, the request that follows reports it.
            let _ = session.notify(CONTEXT, [Value::from(context.as_str())]);
        }
        Traced(Some(span))
    }
}

/// The span of a request, if it is traced.
#[derive(derive_more::Debug)]
#[debug("Traced({:?})", self.is_wanted())]
pub(crate) struct Traced(Option<Box<dyn Span>>);

impl Traced {
    /// Whether the request is traced.
    pub(crate) const fn is_wanted(&self) -> bool {
        self.0.is_some()
    }

    /// Ends the span with the result of the request.
    pub(crate) fn end<T>(mut self, result: &Result<T, Error>) {
        if let (Some(span), Err(error)) = (&mut self.0, result) {
            span.fail(&error.to_string());
        }
    }

    /// Marks the span as failed.
    pub(crate) fn fail(&mut self, why: &str) {
        if let Some(span) = &mut self.0 {
            span.fail(why);
        }
    }
}
