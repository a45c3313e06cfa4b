//! The admin API, `/api/v1`, without I/O: [`Request::parse`] reads a request, and the other modules make JSON of what
//! the nodes of a cluster report. An origin collects those reports.
//!
//! `openapi.json` describes every route. Times are seconds since 1970.

#![forbid(unsafe_code)]

pub mod apps;
pub mod cluster;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
mod health;
pub mod jobs;
pub mod live;
mod page;
pub mod recordings;
mod request;
pub mod state;

pub use page::Page;
pub use request::{ClientId, NewKey, Request, Whom};

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("../openapi.json");

/// A response that is no success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The request is malformed.
    Invalid(String),
    /// There is no such route or thing.
    NotFound(String),
    /// The route has only these methods.
    Method(&'static str),
    /// The request is well formed, but cannot be carried out as things are.
    Refused(String),
    /// The cluster cannot answer now.
    Unavailable(String),
}

impl Error {
    /// The HTTP status, the code for programs, and the message for people.
    #[must_use]
    pub fn into_parts(self) -> (u16, &'static str, String) {
        match self {
            Self::Invalid(why) => (400, "invalid", why),
            Self::NotFound(why) => (404, "not_found", why),
            Self::Method(all) => (405, "method_not_allowed", format!("this path takes: {all}")),
            Self::Refused(why) => (409, "refused", why),
            Self::Unavailable(why) => (503, "unavailable", why),
        }
    }
}

/// An empty text of the protocol is `null` in JSON.
fn some(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
