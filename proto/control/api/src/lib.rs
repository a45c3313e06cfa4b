//! The admin API, `/api/v1`, without I/O.
//!
//! ```text
//! command ─ Route::call ─▶ ApiCall ─ Request::parse ─▶ Request ─▶ an origin collects reports ─▶ response ─▶ ApiReply
//! ```
//!
//! | module | content |
//! |---|---|
//! | [`routes`] | the table of all routes, from which `openapi.json` is generated |
//! | [`input`], [`response`], [`settings`] | the types of parameters, bodies and responses, for the server and for the commands |
//! | the others | make responses of what the nodes of a cluster report |
//!
//! Times are seconds since 1970.

#![forbid(unsafe_code)]

pub mod apps;
pub mod audience;
pub mod backup;
pub mod broadcasts;
mod call;
pub mod channels;
pub mod cluster;
pub mod events;
#[cfg(any(test, feature = "fuzzing"))]
#[doc(hidden)]
pub mod fuzzing;
pub mod input;
pub mod jobs;
pub mod keys;
pub mod live;
mod page;
pub mod problems;
pub mod recordings;
mod request;
pub mod response;
pub mod routes;
pub mod state;
mod word;

use tonic::{Code, Status};

pub use self::call::{ApiCall, ApiReply, Content, read_json};
pub use self::keys::{KeyChange, NewKey, Prepared};
pub use self::page::Page;
pub use self::request::{Backup, ClientId, Import, Request, Whom};
pub use self::response::ErrorCode;
pub use self::routes::Route;
pub use self::word::{Word, Words};

/// Bytes of a request or a response on its way between an edge and an origin. The largest is a recording segment.
pub const MESSAGE_MAX: usize = routes::SEGMENT_MAX + (1 << 20);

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
    Method(String),
    /// The request is well formed, but cannot be carried out as things are.
    Refused(String),
    /// The cluster cannot answer now.
    Unavailable(String),
}

impl Error {
    /// The HTTP status, the code for programs, and the message for people.
    #[must_use]
    pub fn into_parts(self) -> (u16, ErrorCode, String) {
        let (code, message) = match self {
            Self::Invalid(why) => (ErrorCode::Invalid, why),
            Self::Forbidden(why) => (ErrorCode::Forbidden, why),
            Self::NotFound(why) => (ErrorCode::NotFound, why),
            Self::Method(all) => (
                ErrorCode::MethodNotAllowed,
                format!("this path takes: {all}"),
            ),
            Self::Refused(why) => (ErrorCode::Refused, why),
            Self::Unavailable(why) => (ErrorCode::Unavailable, why),
        };
        (code.status(), code, message)
    }
}

impl From<settings::Refusal> for Error {
    fn from(refusal: settings::Refusal) -> Self {
        match refusal {
            settings::Refusal::Invalid(why) => Self::Invalid(why),
            settings::Refusal::NotFound(why) => Self::NotFound(why),
            settings::Refusal::Refused(why) => Self::Refused(why),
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
