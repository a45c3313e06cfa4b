//! Publishes a stream of another server, a camera or an SRT encoder.

mod external;
mod rtmp;
mod srt;

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::TryStreamExt as _;
use futures_util::stream::BoxStream;
use jobs::endpoint::{Endpoint, Scheme};
use jobs::limits::STALL;
use jobs::wire::{Failure, State};
use model::{Frame, Kind};
use tokio::time::{Instant, sleep};

use super::job::{Attempt, Job};
use crate::access::Grant;
use crate::ingest;

/// The frames of one source, with the source's own times and its own audio codec. The stream ends when the source has
/// ended in order. Dropping the stream disconnects.
pub(super) type Frames<'a> = BoxStream<'a, Result<Frame, Failure>>;

/// Connects to a source.
async fn open<'a>(job: &'a Job, endpoint: &'a Endpoint) -> Result<Frames<'a>, Failure> {
    endpoint.check_options().map_err(|expected| {
        let why = format!(
            "{endpoint} is not opened; add the rule again with another URL: expected {expected}"
        );
        Failure::new("ffmpeg", &why)
    })?;
    #[allow(clippy::match_same_arms, reason = "one line for each protocol")]
    match endpoint.scheme {
        Scheme::Rtmp | Scheme::Rtmps => rtmp::open(job, endpoint).await,

        Scheme::Http | Scheme::Https => external::open(job, endpoint).await,

        Scheme::Srt if endpoint.is_native_srt() => srt::open(job, endpoint).await,
        Scheme::Srt => external::open(job, endpoint).await,

        Scheme::Rtsp | Scheme::Rtsps => external::open(job, endpoint).await,
    }
}

/// How long a source may take for its first frame. FFmpeg reads some seconds of it before it writes.
const FIRST_FRAME: Duration = Duration::from_secs(15);

/// A source that has sent media for this long is tried again at once when it ends.
const WORKED: Duration = Duration::from_secs(5);

/// Publishes the first source that sends media, until that ends.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let mut result = Ok(());
        job.set_publish(None);
        for (index, endpoint) in job.rule.endpoints.iter().enumerate() {
            job.is_on_fallback.store(index > 0, Ordering::Relaxed);
            job.enter(if endpoint.is_listener() {
                State::Idle
            } else {
                State::Connecting
            });
            match begin(job, endpoint).await {
                Ok((reader, first)) => return publish(job, endpoint, reader, first).await,
                Err(failure) => result = Err(failure),
            }
        }
        result
    })
}

/// Reads up to the first video or audio. So a source without the stream does not take the name.
async fn begin<'a>(
    job: &'a Job,
    endpoint: &'a Endpoint,
) -> Result<(Frames<'a>, Vec<Frame>), Failure> {
    let mut reader = open(job, endpoint).await?;
    let mut first = Vec::new();
    let read = async {
        while let Some(frame) = reader.try_next().await? {
            let is_media = frame.kind != Kind::Data;
            // Only the newest data of each name.
            first.retain(|it: &Frame| it.slot != frame.slot || is_media);
            first.truncate(media::Limits::DEFAULT.configs);
            first.push(frame);
            if is_media {
                return Ok(());
            }
        }
        Err(Failure::new(
            "absent",
            &format!("{endpoint} has ended the stream before its first frame"),
        ))
    };
    tokio::select! {
        read = read => read?,
        () = sleep(FIRST_FRAME), if !endpoint.is_listener() => {
            let why = format!("{endpoint} has sent no media within {} s: is the stream live there?", FIRST_FRAME.as_secs());
            return Err(Failure::new("absent", &why));
        }
    }
    Ok((reader, first))
}

async fn publish(
    job: &Job,
    endpoint: &Endpoint,
    mut reader: Frames<'_>,
    first: Vec<Frame>,
) -> Result<(), Failure> {
    let grant = Grant::publish_as_pull(&job.context.gate, job.stream.clone());
    job.set_publish(grant.trace().place());
    let mut to = job
        .context
        .ingests
        .open(grant, ingest::Options::default())
        .await?;
    job.enter(State::Running);
    for frame in first {
        to.push(frame).await?;
    }
    let began = Instant::now();
    let (mut checks, mut heard) = (tokio::time::interval(STALL / 10), began);
    let failure = loop {
        tokio::select! {
            biased;
            next = reader.try_next() => match next {
                Ok(Some(frame)) => {
                    job.count(frame.payload.len());
                    let is_media = frame.kind != Kind::Data;
                    to.push(frame).await?;
                    if is_media {
                        heard = Instant::now();
                    }
                }
                Ok(None) => {
                    to.close().await;
                    return Ok(());
                }
                Err(failure) => break failure,
            },
            now = checks.tick() => if now >= heard + STALL {
                break Failure::new("stalled", &format!("{endpoint} has sent nothing for {} s", STALL.as_secs()));
            },
        }
    };
    to.abandon().await;
    if heard < began + WORKED {
        return Err(failure);
    }
    job.fail(failure);
    Ok(())
}
