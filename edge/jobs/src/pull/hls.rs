//! Reads `http` and `https` sources. It obeys [`jobs::hls`]; [`file`] reads a URL that has no playlist.

mod digest;
mod file;
mod http;

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Instant;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use jobs::endpoint::Endpoint;
use jobs::hls::file::Content;
use jobs::hls::limits::PLAYLIST_BYTES_MAX;
use jobs::hls::{Action, Cursor, Fault, RequestId, Response, Source};
use jobs::limits::{JOBS_MAX, STALL};
use jobs::wire::Failure;
use model::Frame;
use quick_cache::sync::Cache;
use tracing::info;

use self::http::Http;
use super::Frames;
use crate::job::Job;
use crate::permits::BufferPermit;
use node::clock::sleep_until;

/// How far the worker has published each source. It outlasts jobs, since each viewer of a pull on demand may start a new one.
pub struct Cursors(Cache<u64, Cursor>, RandomState);

struct Reader<'a> {
    job: &'a Job,
    endpoint: &'a Endpoint,
    http: Arc<Http<'a>>,
    source: Source,
    requests: FuturesUnordered<BoxFuture<'a, (RequestId, Result<Response, Fault>)>>,
    /// The entry of the source in [`Cursors`].
    key: u64,
    cursor: Cursor,
    /// Segments that this connection has missed.
    skips: u64,
    permit: BufferPermit,
}

pub(super) async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    let fail = |fault| failure(endpoint, &fault);
    let (http, url) = Http::new(job, endpoint).await.map_err(fail)?;
    // A server that makes its playlist on demand answers when it has segments. The pull limits that wait.
    let mut body = http.get(url, None, 2 * STALL).await.map_err(fail)?;
    let content = body.content().await.map_err(fail)?;
    if content != Content::Playlist {
        return file::open(job, endpoint, http, body, content).await;
    }
    let first = body.read_all(PLAYLIST_BYTES_MAX).await.map_err(fail)?;
    let (cursors, variant) = (&job.context.cursors, &job.rule.definition.variant);
    let key = cursors.key(job, endpoint);
    let cursor = cursors.0.get(&key).unwrap_or_default();
    let reader = Box::new(Reader {
        job,
        endpoint,
        http: Arc::new(http),
        source: Source::new(&first, variant, cursor, Instant::now()).map_err(fail)?,
        requests: FuturesUnordered::new(),
        key,
        cursor,
        skips: 0,
        permit: job.buffer_permit(),
    });
    Ok(Box::pin(stream::try_unfold(reader, |mut it| async move {
        Ok(it.next().await?.map(|frame| (frame, it)))
    })))
}

fn failure(endpoint: &Endpoint, fault: &Fault) -> Failure {
    Failure::new(fault.code, &format!("{endpoint}: {}", fault.text))
}

impl Reader<'_> {
    async fn next(&mut self) -> Result<Option<Frame>, Failure> {
        loop {
            let action = self.source.poll(Instant::now());
            self.permit.cover(self.source.held())?;
            self.job
                .losses
                .set_damaged(self.source.damaged() + self.skips);
            if self.cursor != self.source.cursor() {
                self.cursor = self.source.cursor();
                self.job.context.cursors.0.insert(self.key, self.cursor);
            }
            match action {
                Action::Frame(frame) => return Ok(Some(frame)),
                Action::Fetch(request) => {
                    let http = self.http.clone();
                    let fetch = async move { (request.id, http.fetch(request).await) };
                    self.requests.push(Box::pin(fetch));
                }
                Action::Skipped(why) => {
                    self.skips += 1;
                    self.job.count_skip();
                    let why = format!("{}: media is skipped: {why}", self.endpoint);
                    self.job.report(Failure::new("broken", &why));
                }
                Action::Notice(notice) => {
                    let (name, stream) = (&self.job.rule.about.name, self.job.stream.path());
                    info!(name, stream, notice, "a pull leaves something out");
                }
                Action::LeftOut(notice) => self.job.note_skipped(notice),
                Action::End(Ok(())) => return Ok(None),
                Action::End(Err(fault)) => return Err(failure(self.endpoint, &fault)),
                Action::Wait(until) => tokio::select! {
                    Some((id, result)) = self.requests.next() => {
                        self.source.handle(id, result, Instant::now());
                    }
                    () = sleep_until(until) => {}
                },
            }
        }
    }
}

impl Default for Cursors {
    fn default() -> Self {
        Self(Cache::new(JOBS_MAX), RandomState::new())
    }
}

impl Cursors {
    fn key(&self, job: &Job, endpoint: &Endpoint) -> u64 {
        let (url, variant) = (endpoint.url(&job.stream), &job.rule.definition.variant);
        self.1.hash_one((job.stream.path(), url, variant))
    }
}
