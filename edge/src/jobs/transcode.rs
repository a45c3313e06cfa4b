//! Drives a [`Transcoder`]: publishes the renditions of a stream, and supervises its FFmpeg.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use flv::file::Tag;
use futures_util::future::{select_all, try_join_all};
use jobs::limits::STALL;
use jobs::transcoder::{Outputs, Start, Transcoder, inventory};
use jobs::wire::{Failure, State};
use model::{Class, MediaTime, Position, StreamKey};
use node::telemetry::frames::{KeyValue, Passing};
use relay::tap::Tapped;
use segment::inventory::Inventory;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, interval};

use super::ffmpeg::{Ffmpeg, Tags};
use super::job::{Attempt, Job};
use crate::access::Grant;
use crate::egress::frame_traces;
use crate::egress::tap::Tap;
use crate::ingest::{Options, Source};

/// An FFmpeg that fails after it has worked for this long is replaced at once. Otherwise the job backs off.
const WORKED: Duration = Duration::from_secs(2);

/// FFmpeg counts as behind from this lag on, in milliseconds. Encoders keep a few frames in any case.
const BEHIND_MS: u64 = 2_000;

/// For how much media time a traced frame is awaited from a rendition, in milliseconds.
const TRACED_MS: u64 = 10_000;

/// The renditions of one publish of the source.
struct Session<'a> {
    job: &'a Job,
    tap: &'a Tap,
    next: Position,
    outputs: Outputs,
    source: Inventory,
    transcoder: Transcoder,
    renditions: Vec<Source>,
    /// When the present FFmpeg first wrote something.
    working_since: Option<Instant>,
    /// The traced frames that FFmpeg has not returned yet: the index of the rendition, and the time of the frame.
    traced: Vec<(usize, MediaTime, Passing)>,
}

/// Why a session ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// Another one goes on: the source has another publisher or other tracks.
    Changed,
    /// The stream is over.
    Over,
}

/// Makes renditions until the stream is over.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let tap = Tap::open(
            &job.context.streams,
            &Grant::play_as_server(job.stream.clone()),
        );
        let (rule, mut before) = (&job.rule.about.renditions, Outputs::default());
        loop {
            let wanted = |backlog: &media::Backlog| {
                let source = inventory(backlog)?;
                let outputs = before.for_source(rule, &source);
                (outputs != Outputs::default()).then_some((source, outputs))
            };
            let (source, outputs) = tap.wait(wanted).await;
            job.set_publish(tap.publish());
            job.enter(State::Connecting);
            let renditions = try_join_all(
                outputs
                    .names()
                    .into_iter()
                    .map(|name| publish(job, &job.stream, name)),
            )
            .await?;
            let last = renditions
                .iter()
                .filter_map(Source::last_cut)
                .max_by_key(|cut| cut.number);
            let Ok(start) =
                tokio::time::timeout(3 * STALL, tap.wait(|it| Start::find(it, last))).await
            else {
                return Err(Failure::new(
                    "absent",
                    "the stream has had no key frame for 30 s",
                ));
            };
            let mut session = Session {
                job,
                tap: &tap,
                next: start.at,
                transcoder: Transcoder::new(outputs.clone(), &source, &start),
                outputs: outputs.clone(),
                source,
                renditions,
                working_since: None,
                traced: Vec::new(),
            };
            let end = session.run().await;
            for rendition in session.renditions {
                match end {
                    Ok(End::Over) => rendition.close().await,
                    Ok(End::Changed) | Err(_) => rendition.abandon().await,
                }
            }
            if end? == End::Over {
                return Ok(());
            }
            before = outputs;
        }
    })
}

/// Opens the publish of a rendition.
pub(super) async fn publish(job: &Job, source: &StreamKey, name: &str) -> Result<Source, Failure> {
    let key = source
        .rendition(name)
        .map_err(|why| Failure::new("cluster", &format!("the rendition has no name: {why}")))?;
    let options = Options {
        has_stamps: true,
        ..Options::default()
    };
    Ok(job
        .context
        .ingests
        .open(Grant::publish_as_server(key), options)
        .await?)
}

impl Session<'_> {
    async fn run(&mut self) -> Result<End, Failure> {
        loop {
            self.working_since = None;
            match self.run_ffmpeg().await {
                Ok(Some(end)) => return Ok(end),
                Ok(None) => {}
                Err(failure) => {
                    let has_worked = self.working_since.is_some_and(|it| it.elapsed() >= WORKED);
                    if failure.code != "ffmpeg" || !has_worked {
                        return Err(failure);
                    }
                    self.job.fail(failure);
                    self.job.enter(State::Connecting);
                }
            }
            // The publisher has left, and FFmpeg has written all frames. The same publish may still go on.
            loop {
                match self.tap.read(&mut self.next.clone()) {
                    Tapped::Concluded => self.tap.changed().await,
                    Tapped::Over => return Ok(End::Over),
                    Tapped::Replaced => return Ok(End::Changed),
                    Tapped::Frame(_) | Tapped::Pending | Tapped::Dropped => break,
                }
            }
        }
    }

    /// Runs one FFmpeg. `None` if it has ended because the publisher has left.
    async fn run_ffmpeg(&mut self) -> Result<Option<End>, Failure> {
        let (settings, (videos, rate)) =
            (&self.job.context.settings, self.transcoder.begin_process());
        let arguments =
            |pipes: &[i32]| jobs::ffmpeg::transcode(&videos, rate, &settings.encoder, pipes);
        let (mut ffmpeg, input, pipes) = Ffmpeg::start(
            settings,
            Arc::default(),
            self.outputs.names().len(),
            arguments,
        )?;
        let (mut input, mut pipes) = (
            Some(input),
            pipes.into_iter().enumerate().collect::<Vec<_>>(),
        );
        let (mut unwritten, mut is_concluded) = (Bytes::new(), false);
        let (mut checks, mut progress) = (interval(STALL / 10), Instant::now());
        while !pipes.is_empty() {
            while !is_concluded && self.transcoder.wants_frames() {
                match self.tap.read(&mut self.next) {
                    Tapped::Frame(frame) if frame.is_boundary() && self.has_changed() => {
                        return Ok(Some(End::Changed));
                    }
                    Tapped::Frame(frame) => {
                        if frame.class == Class::Key
                            && let Some(passing) = self.tap.trace_of(&frame)
                        {
                            let renditions = 0..self.renditions.len();
                            self.traced
                                .extend(renditions.map(|index| (index, frame.time, passing)));
                        }
                        self.source.note(&frame);
                        self.transcoder.push(&frame);
                    }
                    Tapped::Pending => break,
                    Tapped::Concluded | Tapped::Over => is_concluded = true,
                    Tapped::Replaced => return Ok(Some(End::Changed)),
                    Tapped::Dropped => {
                        let why = "FFmpeg is slower than the stream: give this worker more cores, or fewer renditions";
                        return Err(Failure::new("slow", why));
                    }
                }
            }
            self.publish().await?;
            if unwritten.is_empty() {
                unwritten = self.transcoder.take_input();
            }
            if unwritten.is_empty() && is_concluded {
                input = None;
            }
            let write = async {
                match &mut input {
                    Some(input) if !unwritten.is_empty() => input.write(&unwritten).await,
                    Some(_) | None => std::future::pending().await,
                }
            };
            tokio::select! {
                written = write => match written {
                    Ok(written) => unwritten.advance(written),
                    // Its outputs end, too, and then it says why.
                    Err(_) => input = None,
                },
                (index, tag) = next_tag(&mut pipes) => match tag? {
                    Some(tag) => {
                        progress = Instant::now();
                        self.working_since.get_or_insert(progress);
                        self.job.enter(State::Running);
                        self.transcoder.handle_output(pipes[index].0, tag);
                    }
                    None => drop(pipes.remove(index)),
                },
                () = self.tap.changed() => {}
                now = checks.tick() => {
                    let lag_ms = self.transcoder.lag_ms();
                    self.job.set_lag(lag_ms);
                    self.job.set_behind(self.transcoder.expects_output() && lag_ms >= BEHIND_MS);
                    if !is_concluded && !self.transcoder.expects_output() {
                        progress = now;
                    } else if now >= progress + STALL {
                        self.job.note_timeout();
                        return Err(Failure::new("ffmpeg", &format!("FFmpeg has written nothing for {} s", STALL.as_secs())));
                    }
                }
            }
        }
        ffmpeg.ended(str::to_owned).await?;
        if !is_concluded {
            return Err(Failure::new("ffmpeg", "FFmpeg has ended before the stream"));
        }
        self.transcoder.flush();
        self.publish().await.map(|()| None)
    }

    fn has_changed(&self) -> bool {
        let outputs = self
            .outputs
            .for_source(&self.job.rule.about.renditions, &self.source);
        outputs != self.outputs || self.transcoder.is_exhausted()
    }

    async fn publish(&mut self) -> Result<(), Failure> {
        for (index, rendition) in self.renditions.iter_mut().enumerate() {
            while let Some(frame) = self.transcoder.poll(index) {
                self.job.count(frame.payload.len());
                let is_media = matches!(frame.class, Class::Key | Class::Delta);
                let is_due = |it: &mut (usize, MediaTime, Passing)| {
                    is_media && it.0 == index && it.1 <= frame.time
                };
                for (.., passing) in self.traced.extract_if(.., is_due) {
                    let name =
                        KeyValue::new("selvage.rendition", self.outputs.names()[index].to_owned());
                    frame_traces::pass(passing, "frame.ffmpeg", vec![name]);
                }
                // A rendition without video returns no frame for a trace.
                self.traced
                    .retain(|it| it.0 != index || frame.time.0 < it.1.0 + TRACED_MS);
                rendition.push(frame).await?;
            }
        }
        Ok(())
    }
}

/// The next tag of any pipe, and its index in the list. Cancel safe.
async fn next_tag(pipes: &mut [(usize, Tags)]) -> (usize, Result<Option<Tag>, Failure>) {
    let (tag, index, _) = select_all(pipes.iter_mut().map(|(_, tags)| Box::pin(tags.next()))).await;
    (index, tag)
}
