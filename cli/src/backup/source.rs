//! Reads from the server that is backed up.

use std::time::Duration;

use api::{Backup, Page};
use base64::Engine as _;
use bytes::Bytes;
use http::Method;
use model::StreamKey;
use node::admin::{ApiReply, bodies};
use recording::Piece;
use serde_json::Value;

use crate::json::items;
use crate::operate::Admin;
use cli_exit::Failure;

/// How long one request may take. An edge gives an origin 20 s.
const TIMEOUT: Duration = Duration::from_secs(60);

/// How long the node may take for the first request, which it answers by itself.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a request is sent while the node or the cluster is unavailable, and the pause between two attempts. That
/// outlasts an election.
const ATTEMPTS: usize = 5;
const PAUSE: Duration = Duration::from_secs(1);

/// The admin API of a node.
#[derive(Clone, Copy)]
pub(super) struct Source<'a>(&'a Admin);

/// A part of the state or of a file.
pub(super) struct Part {
    pub(super) data: Vec<u8>,
    pub(super) is_last: bool,
}

/// Why a request has no result.
pub(super) enum Error {
    /// The node cannot be reached, or its response makes no sense. That ends the backup.
    Fatal(Failure),
    /// The cluster has answered with this status and message.
    Status(u16, String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Fatal(failure) => failure,
            Error::Status(_, why) => Self::Unhealthy(why),
        }
    }
}

impl<'a> Source<'a> {
    /// Checks that the node answers, and that the token may read everything.
    pub(super) async fn connect(admin: &'a Admin) -> Result<Self, Failure> {
        let role = admin.call(NODE_TIMEOUT, Method::GET, "/role", Bytes::new());
        let role = role.await?;
        let role = role
            .value()
            .map_err(|why| Error::Status(role.status, why))?;
        match role["role"] == "admin" {
            true => Ok(Self(admin)),
            false => Err(Failure::Unhealthy(
                "a backup needs the admin token; this token may only read".to_owned(),
            )),
        }
    }

    pub(super) async fn ask(self, request: &Backup) -> Result<Value, Error> {
        let method = match request == &Backup::Begin {
            true => Method::POST,
            false => Method::GET,
        };
        // A backup goes on without the files of a silent origin, and each attempt waits for it.
        let answers = match request {
            Backup::Files { .. } => 2,
            Backup::Begin
            | Backup::State { .. }
            | Backup::Streams(_)
            | Backup::Segments { .. }
            | Backup::File { .. } => ATTEMPTS,
        };
        let reply = self.call(method, &request.target(), answers).await?;
        serde_json::from_slice(&reply.body).map_err(|_| malformed())
    }

    /// The last page of a list, with the items of all pages in `field`.
    pub(super) async fn list(
        self,
        field: &str,
        request: impl Fn(Page) -> Backup,
    ) -> Result<Value, Error> {
        let (mut all, mut after, mut is_complete) = (Vec::new(), String::new(), true);
        loop {
            let limit = Backup::PAGE_MAX;
            let mut page = self.ask(&request(Page { after, limit })).await?;
            all.extend(items(&page[field]).cloned());
            is_complete &= page["complete"] != false;
            match (page["next"].as_str(), page.is_object()) {
                (Some(next), _) => after = next.to_owned(),
                (None, false) => return Err(malformed()),
                (None, true) => {
                    (page[field], page["complete"]) = (all.into(), is_complete.into());
                    return Ok(page);
                }
            }
        }
    }

    pub(super) async fn part(self, request: &Backup) -> Result<Part, Error> {
        let part = self.ask(request).await?;
        let data = part["data"].as_str().ok_or_else(malformed)?;
        let data = base64::engine::general_purpose::STANDARD.decode(data);
        Ok(Part {
            data: data.map_err(|_| malformed())?,
            is_last: part["last"].as_bool().ok_or_else(malformed)?,
        })
    }

    /// The verified file of a segment. The caller repeats a request that the cluster has answered with an error.
    pub(super) async fn segment(self, key: &StreamKey, piece: &Piece) -> Result<Bytes, Error> {
        let target = bodies::segments(&key.path(), Some(&piece.to_string()));
        let file = self.call(Method::GET, &target, 1).await?.body;
        match api::recordings::check_segment(piece, &file) {
            Ok(()) => Ok(file),
            Err(_) => Err(Error::Status(502, "it has arrived damaged".to_owned())),
        }
    }

    /// `answers` is how many responses with status 503 end the attempts.
    async fn call(self, method: Method, target: &str, answers: usize) -> Result<ApiReply, Error> {
        let mut attempt = 1;
        loop {
            match self
                .0
                .call(TIMEOUT, method.clone(), target, Bytes::new())
                .await
            {
                Ok(reply) if reply.status == 200 => return Ok(reply),
                Ok(reply) if reply.status == 503 && attempt < answers => {}
                Ok(reply) => {
                    let why = reply.value().err();
                    let why = why.unwrap_or_else(|| format!("status {}", reply.status));
                    return Err(Error::Status(reply.status, why));
                }
                Err(Failure::NoConnection(_)) if attempt < ATTEMPTS => {}
                Err(failure) => return Err(Error::Fatal(failure)),
            }
            attempt += 1;
            tokio::time::sleep(PAUSE).await;
        }
    }
}

pub(super) fn malformed() -> Error {
    Error::Fatal(Failure::Unhealthy(
        "the response of the node is malformed".to_owned(),
    ))
}
