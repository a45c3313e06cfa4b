//! Telemetry that travels with streams, as opaque values.

use std::fmt;

/// What the shell attaches to streams, publishes and frames. This crate carries the values and does
/// not look into them; `()` carries none.
pub trait Traces: 'static {
    /// Span context of a publish.
    type Span: Copy + fmt::Debug + Send + 'static;
    /// Trace of a single frame.
    type Frame: Clone + Send + 'static;
    /// Collects how many viewers learn of a publish.
    type Notice: Clone + Send + 'static;

    /// Whether the span is sampled: outputs are told of a publish only if it is.
    fn is_sampled(span: Self::Span) -> bool;
}

impl Traces for () {
    type Span = ();
    type Frame = ();
    type Notice = ();

    fn is_sampled((): ()) -> bool {
        false
    }
}
