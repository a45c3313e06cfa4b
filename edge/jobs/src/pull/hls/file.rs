//! Reads a URL that has no playlist. FFmpeg, where it is needed, gets the bytes through a pipe and fetches nothing.

use std::time::Instant;

use futures_util::stream::{self, StreamExt as _};
use jobs::endpoint::Endpoint;
use jobs::hls::Fault;
use jobs::hls::file::{self, Content, Step};
use jobs::hls::limits::INDEX_BYTES_MAX;
use jobs::limits::STALL;
use jobs::pull::Treatment;
use jobs::wire::Failure;
use model::Frame;
use tokio::io::AsyncWriteExt as _;
use tokio::process::ChildStdin;

use super::failure;
use super::http::{Body, Http};
use crate::job::Job;
use crate::permits::BufferPermit;
use crate::pull::{Frames, external};

struct Reader<'a> {
    job: &'a Job,
    endpoint: &'a Endpoint,
    /// `None` after its end.
    body: Option<Body>,
    reader: file::Reader,
    permit: BufferPermit,
}

pub(super) async fn open<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
    http: Http<'a>,
    mut body: Body,
    content: Content,
) -> Result<Frames<'a>, Failure> {
    match content {
        Content::Flv | Content::Ts | Content::Audio => {
            let reader = Box::new(Reader {
                job,
                endpoint,
                reader: file::Reader::new(content, body.has_length()),
                body: Some(body),
                permit: job.buffer_permit(),
            });
            Ok(Box::pin(stream::try_unfold(reader, |mut it| async move {
                Ok(Some((it.next().await?, it)))
            })))
        }
        Content::Other => {
            let moved = move_index(&http, &mut body).await;
            moved.map_err(|it| failure(endpoint, &it.of("the index of the MP4 file")))?;
            let mut permit = job.buffer_permit();
            permit.cover(body.head.len())?;
            let audio = Treatment::of(&job.rule.definition, false);
            let (frames, input) =
                external::start(job, endpoint, |pipe| file::arguments(audio, pipe))?;
            let fault = stream::once(feed(body, input, permit));
            let fault = fault
                .filter_map(move |fed| async move { Some(Err(failure(endpoint, &fed.err()?))) });
            Ok(Box::pin(stream::select(frames, fault)))
        }
        Content::Playlist | Content::Text => {
            let why = "the response is neither a playlist nor media: check the URL";
            Err(failure(endpoint, &Fault::new("absent", why)))
        }
    }
}

/// Puts the index of an MP4 file before its media, since FFmpeg cannot seek in a pipe.
async fn move_index(http: &Http<'_>, body: &mut Body) -> Result<(), Fault> {
    let Some(media) = file::media_before_index(&body.head) else {
        return Ok(());
    };
    let tail = http.get(body.url.clone(), Some(media.end..u64::MAX), STALL);
    let tail = tail.await?.read_all(INDEX_BYTES_MAX).await?;
    let index = file::moved_index(tail.body);
    let index = index.ok_or_else(|| Fault::new("broken", "it is missing or damaged"))?;
    let at = usize::try_from(media.start).unwrap_or_default();
    // FFmpeg must not find the index a second time.
    body.end_at(media.end);
    body.head.splice(at..at, index);
    Ok(())
}

/// Writes the body to FFmpeg. If FFmpeg ends first, its output says why.
async fn feed(mut body: Body, mut input: ChildStdin, _permit: BufferPermit) -> Result<(), Fault> {
    while let Some(chunk) = body.chunk().await?
        && input.write_all(&chunk).await.is_ok()
    {}
    Ok(())
}

impl Reader<'_> {
    /// The next frame. A body ends in the same way whether its stream has ended or is lost, so viewers wait.
    async fn next(&mut self) -> Result<Frame, Failure> {
        let fail = |fault| failure(self.endpoint, &fault);
        loop {
            match self.reader.poll(Instant::now()).map_err(fail)? {
                Step::Frame(frame) => return Ok(frame),
                Step::Wait(until) => tokio::time::sleep_until(until.into()).await,
                Step::Read => {
                    let ended = || fail(Fault::new("broken", "the stream has ended"));
                    let chunk = self.body.as_mut().ok_or_else(ended)?.chunk().await;
                    let chunk = chunk.map_err(fail)?;
                    self.body.take_if(|_| chunk.is_none());
                    self.reader.push(chunk.as_deref());
                    self.permit.cover(self.reader.held())?;
                    while let Some(notice) = self.reader.poll_notice() {
                        self.job.note_skipped(notice);
                    }
                    self.job.losses.set_damaged(self.reader.damaged());
                }
            }
        }
    }
}
