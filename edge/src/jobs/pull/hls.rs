//! Reads `http` and `https` sources. It obeys [`jobs::hls`]; [`file`] reads a URL that has no playlist.

mod file;
mod http;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Instant;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use jobs::endpoint::Endpoint;
use jobs::hls::file::Content;
use jobs::hls::limits::PLAYLIST_BYTES_MAX;
use jobs::hls::{Action, Cursor, Fault, RequestId, Response, Source};
use jobs::limits::STALL;
use jobs::wire::Failure;
use model::Frame;
use tracing::info;

use self::http::Http;
use super::Frames;
use crate::jobs::job::Job;
use crate::jobs::permits::BufferPermit;
use crate::runtime::timer::sleep_until;

/// How far each URL of a job has been published.
#[derive(Default)]
pub(in crate::jobs) struct Cursors(Mutex<Vec<(Endpoint, Cursor)>>);

struct Reader<'a> {
    job: &'a Job,
    endpoint: &'a Endpoint,
    http: Arc<Http<'a>>,
    source: Source,
    requests: FuturesUnordered<BoxFuture<'a, (RequestId, Result<Response, Fault>)>>,
    /// The cursor as the job has it.
    cursor: Cursor,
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
    let (cursor, variant) = (job.cursors.get(endpoint), &job.rule.definition.variant);
    let reader = Box::new(Reader {
        job,
        endpoint,
        http: Arc::new(http),
        source: Source::new(&first, variant, cursor, Instant::now()).map_err(fail)?,
        requests: FuturesUnordered::new(),
        cursor,
        permit: job.buffer_permit(),
    });
    Ok(Box::pin(stream::try_unfold(reader, |mut it| async move {
        Ok(it.next().await?.map(|frame| (frame, it)))
    })))
}

fn failure(endpoint: &Endpoint, fault: &Fault) -> Failure {
    Failure::new(fault.code, &format!("{endpoint}: {}", fault.text))
}

/// Logs what a source has that is not published.
fn log_notice(job: &Job, notice: &str) {
    let (name, stream) = (&job.rule.about.name, job.stream.path());
    info!(name, stream, notice, "a pull leaves something out");
}

impl Reader<'_> {
    async fn next(&mut self) -> Result<Option<Frame>, Failure> {
        loop {
            let action = self.source.poll(Instant::now());
            self.permit.cover(self.source.held())?;
            if self.cursor != self.source.cursor() {
                self.cursor = self.source.cursor();
                self.job.cursors.set(self.endpoint, self.cursor);
            }
            match action {
                Action::Frame(frame) => return Ok(Some(frame)),
                Action::Fetch(request) => {
                    let http = self.http.clone();
                    let fetch = async move { (request.id, http.fetch(request).await) };
                    self.requests.push(Box::pin(fetch));
                }
                Action::Skipped(why) => {
                    self.job.count_skip();
                    let why = format!("{}: media is skipped: {why}", self.endpoint);
                    self.job.report(Failure::new("broken", &why));
                }
                Action::Notice(notice) => log_notice(self.job, &notice),
                Action::End(Ok(())) => return Ok(None),
                Action::End(Err(fault)) => return Err(failure(self.endpoint, &fault)),
                Action::Wait(until) => tokio::select! {
                    Some((id, result)) = self.requests.next() => {
                        self.source.handle(id, result, Instant::now());
                    }
                    () = sleep_until(until.map(Into::into)) => {}
                },
            }
        }
    }
}

impl Cursors {
    fn get(&self, endpoint: &Endpoint) -> Cursor {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = all.iter().find(|(known, _)| known == endpoint);
        found.map(|(_, cursor)| *cursor).unwrap_or_default()
    }

    fn set(&self, endpoint: &Endpoint, cursor: Cursor) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match all.iter_mut().find(|(known, _)| known == endpoint) {
            Some((_, known)) => *known = cursor,
            None => all.push((endpoint.clone(), cursor)),
        }
    }
}
