//! The admin API, `/api/v1`, without I/O: [`Request::parse`] reads a request, and the other modules make a
//! [`response`] of what the nodes of a cluster report. An origin collects those reports.
//!
//! `openapi.json` describes every route. Times are seconds since 1970.

#![forbid(unsafe_code)]

pub mod apps;
pub mod audience;
pub mod backup;
pub mod channels;
pub mod cluster;
pub mod events;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod jobs;
pub mod keys;
pub mod live;
mod page;
pub mod problems;
pub mod recordings;
mod request;
pub mod response;
pub mod sessions;
pub mod settings;
pub mod state;
mod viewers;
mod word;

use tonic::{Code, Status};

pub use self::keys::{KeyChange, NewKey, Prepared};
pub use self::page::Page;
pub use self::request::{Backup, ClientId, Import, Request, Whom};
pub use self::word::{Word, Words};

/// Bytes of a request or a response on its way between an edge and an origin. The largest is a recording segment.
#[allow(
    clippy::cast_possible_truncation,
    reason = "a segment is kept in memory"
)]
pub const MESSAGE_MAX: usize = recording::limits::FILE_BYTES_MAX as usize + (1 << 20);

/// The OpenAPI document.
pub const OPENAPI: &str = include_str!("../openapi.json");

/// A response that is no success.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Error {
    /// The request is malformed.
    Invalid(String),
    /// The token does not allow the request.
    Forbidden(String),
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
            Self::Forbidden(why) => (403, "forbidden", why),
            Self::NotFound(why) => (404, "not_found", why),
            Self::Method(all) => (405, "method_not_allowed", format!("this path takes: {all}")),
            Self::Refused(why) => (409, "refused", why),
            Self::Unavailable(why) => (503, "unavailable", why),
        }
    }
}

/// What the refusal of an origin's service means for an operator.
impl From<Status> for Error {
    fn from(status: Status) -> Self {
        let (code, why) = (status.code(), status.message().to_owned());
        // A connection that breaks gives Unknown or Cancelled.
        let transient = [
            Code::Unavailable,
            Code::DeadlineExceeded,
            Code::Internal,
            Code::Unknown,
            Code::Cancelled,
        ];
        if code == Code::NotFound {
            Self::NotFound(why)
        } else if code == Code::InvalidArgument {
            Self::Invalid(why)
        } else if transient.contains(&code) {
            Self::Unavailable(why)
        } else {
            Self::Refused(why)
        }
    }
}

/// An empty text of the protocol is `null` in JSON.
fn some(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// Like [`some`], for a field of a response.
fn owned(text: &str) -> Option<String> {
    some(text).map(str::to_owned)
}
