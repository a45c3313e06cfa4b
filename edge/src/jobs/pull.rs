//! Publishes a stream of another server, a camera or an SRT encoder.

use std::sync::atomic::Ordering;
use std::time::Duration;

use client::{Item, MessageKind, Options, PlayRequest, PlayStart, Player};
use flv::file::Tag;
use jobs::endpoint::Endpoint;
use jobs::limits::STALL;
use jobs::memory::Price;
use jobs::wire::{Failure, State};
use model::{Frame, Kind, Unwrapper};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, sleep};

use super::ffmpeg::{Ffmpeg, Launch, Tags};
use super::job::{Attempt, Job};
use super::remote;
use crate::access::Grant;
use crate::ingest;

/// How long a source may take for its first frame. FFmpeg reads some seconds of it before it writes.
const FIRST_FRAME: Duration = Duration::from_secs(15);

/// A source that has sent media for this long is tried again at once when it ends.
const WORKED: Duration = Duration::from_secs(5);

enum Input {
    Rtmp(Box<Player>),
    Ffmpeg(Box<Ffmpeg>, Tags),
}

/// Reads the frames of one source.
struct Reader<'a> {
    endpoint: &'a Endpoint,
    input: Input,
    times: Unwrapper,
    has_begun: bool,
}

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
                Ok((reader, first)) => return publish(job, reader, first).await,
                Err(failure) => result = Err(failure),
            }
        }
        result
    })
}

/// Reads up to the first video or audio. So a source without the stream does not take the name.
async fn begin<'a>(job: &Job, endpoint: &'a Endpoint) -> Result<(Reader<'a>, Vec<Frame>), Failure> {
    let input = open(job, endpoint).await?;
    let mut reader = Reader {
        endpoint,
        input,
        times: Unwrapper::default(),
        has_begun: false,
    };
    let mut first = Vec::new();
    let read = async {
        while let Some(frame) = reader.next().await? {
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
    reader.has_begun = true;
    Ok((reader, first))
}

async fn open(job: &Job, endpoint: &Endpoint) -> Result<Input, Failure> {
    let definition = &job.rule.definition;
    endpoint.check_options().map_err(|expected| {
        let why = format!(
            "{endpoint} is not opened; add the rule again with another URL: expected {expected}"
        );
        Failure::new("ffmpeg", &why)
    })?;
    if !endpoint.scheme.is_native() {
        let arguments =
            |pipes: &[i32]| jobs::ffmpeg::pull(endpoint, definition.copy_audio, pipes[0]);
        let launch = Launch {
            permit: job.child_permit("FFmpeg".to_owned(), Price::PULL)?,
            has_ceiling: true,
            outputs: 1,
        };
        let (ffmpeg, mut input, mut outputs) = Ffmpeg::start(
            &job.context.settings,
            job.wrong_passphrases.clone(),
            launch,
            arguments,
        )?;
        let source = jobs::ffmpeg::source(endpoint, &job.stream, definition.ca.as_deref());
        // If FFmpeg has ended already, reading says why.
        let _ = input.write_all(source.as_bytes()).await;
        return Ok(Input::Ffmpeg(Box::new(ffmpeg), outputs.remove(0)));
    }
    let play = async {
        let (connection, name) = remote::connect(job, endpoint, Options::player()).await?;
        connection
            .play(
                &name,
                PlayRequest {
                    start: PlayStart::Live,
                    ..PlayRequest::default()
                },
            )
            .await
    };
    let player = play
        .await
        .map_err(|error| remote::failure(&error, endpoint, true))?;
    Ok(Input::Rtmp(Box::new(player)))
}

async fn publish(job: &Job, mut reader: Reader<'_>, first: Vec<Frame>) -> Result<(), Failure> {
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
    let (began, endpoint) = (Instant::now(), reader.endpoint);
    let (mut checks, mut heard) = (tokio::time::interval(STALL / 10), began);
    let failure = loop {
        tokio::select! {
            biased;
            next = reader.next() => match next {
                Ok(Some(frame)) => {
                    job.count(frame.payload.len());
                    let is_media = frame.kind != Kind::Data;
                    to.push(frame).await?;
                    if is_media {
                        heard = Instant::now();
                    }
                }
                // FFmpeg ends in the same way whether its source has ended or is lost, so viewers wait.
                Ok(None) if matches!(reader.input, Input::Ffmpeg(..)) => {
                    break Failure::new("broken", &format!("{endpoint} has ended the stream"));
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

impl Reader<'_> {
    /// The next frame; `None` when the source has ended the stream. Cancel safe.
    async fn next(&mut self) -> Result<Option<Frame>, Failure> {
        let endpoint = self.endpoint;
        loop {
            let (kind, time, payload) = match &mut self.input {
                Input::Ffmpeg(ffmpeg, tags) => match next_tag(ffmpeg, tags).await? {
                    Some(tag) => (tag.kind(), tag.time, tag.payload),
                    None => {
                        let ended = ffmpeg.ended(|text| endpoint.redact(text)).await;
                        return ended.map(|()| None).map_err(|it| {
                            Failure::new(&it.code, &format!("{endpoint}: {}", it.message))
                        });
                    }
                },
                Input::Rtmp(player) => match player.next().await {
                    Ok(Item::Message(arrival)) => (
                        kind_of(arrival.message.kind),
                        arrival.message.time,
                        arrival.message.payload,
                    ),
                    Ok(Item::Status(status)) if status.code != "NetStream.Play.UnpublishNotify" => {
                        continue;
                    }
                    Ok(Item::Ended(client::Ended::Failed(code))) => {
                        let why = format!(
                            "{endpoint} has refused the stream: {}",
                            endpoint.redact(&code)
                        );
                        return Err(Failure::new("refused", &why));
                    }
                    Ok(Item::Status(_) | Item::Ended(_)) => return Ok(None),
                    Err(error) => return Err(remote::failure(&error, endpoint, !self.has_begun)),
                },
            };
            // These are meant for this connection, not for viewers.
            let is_own = |name: &[u8]| {
                kind == Some(Kind::Data) && payload.get(3..).is_some_and(|it| it.starts_with(name))
            };
            if payload.is_empty()
                || is_own(b"|RtmpSampleAccess")
                || is_own(b"onStatus")
                || is_own(b"onPlayStatus")
            {
                continue;
            }
            // Data may have the time 0 whenever it is sent.
            let mut times = self.times;
            let time = if kind == Some(Kind::Data) {
                times.unwrap(time)
            } else {
                self.times.unwrap(time)
            };
            if let Some(Ok(Some(frame))) = kind.map(|kind| flv::frame(kind, time, payload)) {
                return Ok(Some(frame));
            }
        }
    }
}

/// [`Tags::next`], for as long as the worker can afford FFmpeg. Cancel safe.
async fn next_tag(ffmpeg: &mut Ffmpeg, tags: &mut Tags) -> Result<Option<Tag>, Failure> {
    tokio::select! {
        biased;
        refusal = ffmpeg.outgrown() => Err(refusal),
        tag = tags.next() => tag,
    }
}

const fn kind_of(kind: MessageKind) -> Option<Kind> {
    match kind {
        MessageKind::Audio => Some(Kind::Audio),
        MessageKind::Video => Some(Kind::Video),
        MessageKind::DataAmf0 | MessageKind::DataAmf3 => Some(Kind::Data),
        MessageKind::UserControl
        | MessageKind::CommandAmf0
        | MessageKind::CommandAmf3
        | MessageKind::SharedObjectAmf0
        | MessageKind::SharedObjectAmf3 => None,
    }
}
