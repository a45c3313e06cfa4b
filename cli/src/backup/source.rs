//! Reads from the server that is backed up.

use std::time::Duration;

use api::input::{OriginQuery, PageQuery, StoredSegmentsQuery};
use api::response::{ApplicationFile, Role, StoredSegments};
use api::routes::{
    GetRole, GetSegment, ListApplicationFiles, ListStoredSegments, ListStoredStreams,
};
use api::{ApiCall, ApiReply, Route};
use bytes::Bytes;
use model::StreamKey;
use recording::Segment;
use serde::de::DeserializeOwned;

use crate::operate::{Admin, Listed};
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
        match admin.ask_within(NODE_TIMEOUT, GetRole {}).await?.role == Role::Admin {
            true => Ok(Self(admin)),
            false => Err(Failure::Unhealthy(
                "a backup needs the admin token; this token may only read".to_owned(),
            )),
        }
    }

    pub(super) async fn ask<R>(self, route: R) -> Result<R::Response, Error>
    where
        R: Route<Response: DeserializeOwned>,
    {
        R::response(&self.call(route.call(), ATTEMPTS, PAUSE).await?).map_err(|_| malformed())
    }

    /// The streams that may have a recording.
    pub(super) async fn streams(self) -> Result<Listed<String>, Error> {
        let mut all = Listed::default();
        loop {
            let query = PageQuery::longest(all.next.take());
            let page = self.ask(ListStoredStreams { query }).await?;
            all.append(Listed::new(page.streams, page.paging.next, page.silent));
            if all.next.is_none() {
                return Ok(all);
            }
        }
    }

    /// The page of a recording's segments after this name.
    pub(super) async fn segments(
        self,
        key: &StreamKey,
        query: StoredSegmentsQuery,
        after: Option<String>,
    ) -> Result<StoredSegments, Error> {
        let query = (key.path().as_str().into(), query, PageQuery::longest(after));
        self.ask(ListStoredSegments { query }).await
    }

    /// The files that applications have written at an origin.
    pub(super) async fn files(self, origin: &str) -> Result<Vec<ApplicationFile>, Error> {
        let (mut files, mut after) = (Vec::new(), None);
        loop {
            let origin = origin.into();
            let query = (OriginQuery { origin }, PageQuery::longest(after));
            // A backup goes on without the files of a silent origin. Their list needs no leader, so a pause would not help.
            let reply = self
                .call(ListApplicationFiles { query }.call(), 2, Duration::ZERO)
                .await?;
            let page = ListApplicationFiles::response(&reply).map_err(|_| malformed())?;
            files.extend(page.files);
            after = page.paging.next;
            if after.is_none() {
                return Ok(files);
            }
        }
    }

    /// The verified file of a segment. The caller repeats a request that the cluster has answered with an error.
    pub(super) async fn segment(self, key: &StreamKey, segment: &Segment) -> Result<Bytes, Error> {
        let (name, query) = (segment.to_string(), key.path().as_str().into());
        let file = self
            .call(GetSegment { name, query }.call(), 1, PAUSE)
            .await?
            .body;
        match api::recordings::check_segment(segment, &file) {
            Ok(()) => Ok(file),
            Err(_) => Err(Error::Status(502, "it has arrived damaged".to_owned())),
        }
    }

    /// The attempts end after `answers` responses with status 503, with `pause` between them.
    async fn call(self, call: ApiCall, answers: usize, pause: Duration) -> Result<ApiReply, Error> {
        let mut attempt = 1;
        loop {
            let pause = match self.0.call(TIMEOUT, call.clone()).await {
                Ok(reply) if reply.status == 200 => return Ok(reply),
                Ok(reply) if reply.status == 503 && attempt < answers => pause,
                Ok(reply) => {
                    let why = reply.success().err();
                    let why = why.unwrap_or_else(|| format!("status {}", reply.status));
                    return Err(Error::Status(reply.status, why));
                }
                Err(Failure::NoConnection(_)) if attempt < ATTEMPTS => PAUSE,
                Err(failure) => return Err(Error::Fatal(failure)),
            };
            attempt += 1;
            tokio::time::sleep(pause).await;
        }
    }
}

pub(super) fn malformed() -> Error {
    Error::Fatal(Failure::Unhealthy(
        "the response of the node is malformed".to_owned(),
    ))
}
