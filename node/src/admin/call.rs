//! Requests and responses of the admin API.

use std::sync::Arc;

use axum::body::Bytes;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use crate::task::Boxed;

/// A request whose token was checked.
#[derive(Clone, Debug, Default)]
pub struct ApiCall {
    /// The HTTP method.
    pub method: String,
    /// Path and query, without `/api/v1`.
    pub target: String,
    /// JSON, the file of a recording segment, or nothing.
    pub body: Bytes,
    /// Whether the token allows reading the media of recordings.
    pub may_export: bool,
}

/// The response to an [`ApiCall`].
#[derive(Clone, Debug)]
pub struct ApiReply {
    /// The HTTP status code.
    pub status: u16,
    /// Its bytes.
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

/// Answers the API.
pub type Api = Arc<dyn Fn(ApiCall) -> Boxed<'static, ApiReply> + Send + Sync>;

impl ApiCall {
    /// A request that exports nothing.
    pub fn new(method: &str, target: &str, body: impl Into<Bytes>) -> Self {
        Self {
            method: method.to_owned(),
            target: target.to_owned(),
            body: body.into(),
            may_export: false,
        }
    }

    /// A request that changes nothing.
    #[must_use]
    pub fn get(target: &str) -> Self {
        Self::new("GET", target, "")
    }
}

impl ApiReply {
    /// A response with this value.
    #[must_use]
    pub fn new(status: u16, value: &Value) -> Self {
        let body = format!("{value}\n").into();
        Self {
            status,
            body,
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

    /// A response with a value, or with the status, the code and the message of an error.
    #[must_use]
    pub fn of(outcome: Result<Value, (u16, &str, String)>) -> Self {
        match outcome {
            Ok(value) => Self::new(200, &value),
            Err((status, code, message)) => Self::error(status, code, &message),
        }
    }

    pub(super) fn invalid(message: &str) -> Self {
        Self::error(400, "invalid", message)
    }

    pub(super) fn only(methods: &str) -> Self {
        Self::error(
            405,
            "method_not_allowed",
            &format!("this path takes: {methods}"),
        )
    }

    /// An error with a code for programs and a message for people.
    #[must_use]
    pub fn error(status: u16, code: &str, message: &str) -> Self {
        Self::new(
            status,
            &json!({"error": {"code": code, "message": message}}),
        )
    }

    /// The value of a successful response.
    ///
    /// # Errors
    /// The message of another one.
    pub fn value(&self) -> Result<Value, String> {
        let value: Value = serde_json::from_slice(&self.body).map_err(|it| it.to_string())?;
        match value["error"]["message"].as_str() {
            Some(message) if self.status >= 400 => Err(message.to_owned()),
            Some(_) | None => Ok(value),
        }
    }
}

impl IntoResponse for ApiReply {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).unwrap_or(StatusCode::BAD_GATEWAY);
        let kind = match self.content {
            Content::Json => "application/json",
            Content::Segment => "video/x-flv",
            Content::Csv => "text/csv; charset=utf-8",
        };
        let headers = [
            (header::CONTENT_TYPE, kind),
            (header::CACHE_CONTROL, "no-store"),
            (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        let allowed = (status == StatusCode::METHOD_NOT_ALLOWED).then(|| {
            let message = self.value().err().unwrap_or_default();
            let methods = message.rsplit(": ").next().unwrap_or_default();
            [(header::ALLOW, methods.to_owned())]
        });
        (status, headers, allowed, self.body).into_response()
    }
}
