//! Requests and responses as they travel: with a method, a target, a status and bytes.

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize as _, Serialize};
use serde_json::Value;

use crate::Error;
use crate::response::{ErrorBody, ErrorCode};

/// A request whose token was checked. [`Route::call`](crate::Route::call) makes one.
#[derive(Clone, Debug, Default)]
pub struct ApiCall {
    /// The HTTP method.
    pub method: String,
    /// Path and query, without `/api/v1`.
    pub target: String,
    /// JSON, a file, or nothing.
    pub body: Bytes,
    /// Whether the token allows reading the media of recordings.
    pub may_export: bool,
    /// Identifies the admin token of the node that received the request. Empty if that node has none.
    pub token_fingerprint: Bytes,
}

/// The response to an [`ApiCall`].
#[derive(Clone, Debug)]
pub struct ApiReply {
    /// The HTTP status code.
    pub status: u16,
    /// The bytes of the response.
    pub body: Bytes,
    /// What the bytes are.
    pub content: Content,
}

/// The format of an [`ApiReply`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// JSON, also for every error.
    Json,
    /// The file of a recording segment.
    Segment,
    /// A table for spreadsheets.
    Csv,
}

impl ApiCall {
    /// A request that exports nothing.
    pub fn new(method: &str, target: &str, body: impl Into<Bytes>) -> Self {
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            body: body.into(),
            may_export: false,
            token_fingerprint: Bytes::new(),
        }
    }
}

impl ApiReply {
    /// A response with JSON.
    #[must_use]
    pub fn new(status: u16, body: &impl Serialize) -> Self {
        Self::of_value(status, &json_of(body))
    }

    /// A successful response with JSON.
    #[must_use]
    pub fn ok(response: impl Serialize) -> Self {
        Self::new(200, &response)
    }

    fn of_value(status: u16, value: &Value) -> Self {
        Self {
            status,
            body: format!("{value}\n").into(),
            content: Content::Json,
        }
    }

    /// A response with the file of a recording segment.
    #[must_use]
    pub const fn segment(body: Bytes) -> Self {
        Self {
            status: 200,
            body,
            content: Content::Segment,
        }
    }

    /// A response with a table.
    #[must_use]
    pub fn csv(text: String) -> Self {
        Self {
            status: 200,
            body: text.into(),
            content: Content::Csv,
        }
    }

    /// An error with a code for programs and a message for people.
    #[must_use]
    pub fn error(code: ErrorCode, message: &str) -> Self {
        Self::new(code.status(), &ErrorBody::new(code, message.to_owned()))
    }

    /// The body of an error of the API. `None` for a success, and for the error page of a proxy.
    #[must_use]
    pub fn error_body(&self) -> Option<ErrorBody> {
        let body = (self.status >= 400).then_some(&self.body)?;
        ErrorBody::deserialize(&serde_json::from_slice::<Value>(body).ok()?).ok()
    }

    /// The bytes of a successful response.
    ///
    /// # Errors
    /// The message of another response.
    pub fn success(&self) -> Result<&Bytes, String> {
        match self.error_body() {
            _ if (200..300).contains(&self.status) => Ok(&self.body),
            Some(body) => Err(body.error.message),
            None if self.body.trim_ascii().is_empty() => Err(format!("status {}", self.status)),
            None => Err(String::from_utf8_lossy(self.body.trim_ascii()).into_owned()),
        }
    }

    /// The JSON of a successful response, with the fields that this release does not know.
    ///
    /// # Errors
    /// The message of another response, or why the body is no JSON.
    pub fn value(&self) -> Result<Value, String> {
        serde_json::from_slice(self.success()?).map_err(|it| it.to_string())
    }
}

impl From<Error> for ApiReply {
    fn from(error: Error) -> Self {
        let (_, code, message) = error.into_parts();
        Self::error(code, &message)
    }
}

/// Reads the JSON of a response.
///
/// # Errors
/// A field has another type. The message does not quote the field, because a response may have a secret.
pub fn read_json<T: DeserializeOwned>(json: &Value) -> Result<T, String> {
    T::deserialize(json).map_err(|_| "the response of the node is malformed".to_owned())
}

/// Every type passes through a [`Value`], so that it is compiled for one serializer only. That also sorts the fields by name.
pub(crate) fn json_of<T: Serialize>(value: &T) -> Value {
    // Only a map whose keys are no texts could fail.
    serde_json::to_value(value).unwrap_or_default()
}
