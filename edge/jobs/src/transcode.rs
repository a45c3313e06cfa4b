//! Drives a [`Transcoder`]: publishes the renditions of a stream, and supervises its FFmpeg.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use flv::file::Tag;
use futures_util::future::{select_all, try_join_all};
use jobs::ffmpeg::Bounds;
use jobs::limits::STALL;
use jobs::memory::{Price, Size};
use jobs::transcoder::{BEHIND_MS, FrameLimit, Outputs, Start, Transcoder, Watchdog, inventory};
use jobs::wire::{Failure, State};
use model::{Class, Epoch, Kind, MediaTime, Position, StreamKey};
use node::telemetry::frames::{KeyValue, Passing};
use relay::tap::Tapped;
use segment::inventory::Inventory;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, interval};

use super::audience::Derived;
use super::ffmpeg::{Ffmpeg, Launch, Tags};
use super::job::{Attempt, Job};
use super::permits::ChildPermit;
use edge_access::Grant;
use edge_cluster::settings::Reviewer;
use edge_egress::frame_traces;
use edge_egress::tap::Tap;
use edge_ingest::{Options, Source};

/// How long FFmpeg may take to start, and to encode a few frames. A decoder that keeps slides delays a session by this much.
const PAST_WITHIN: Duration = Duration::from_secs(5);

/// For how much media time a traced frame is awaited from a rendition, in milliseconds.
const TRACED_MS: u64 = 10_000;

/// The threads of each encoder. FFmpeg would take one for each core of the machine, whatever its share is, and each takes memory.
static THREADS: LazyLock<usize> =
    LazyLock::new(|| std::thread::available_parallelism().map_or(1, |it| it.get().min(16)));

/// The renditions of one publish of the source.
struct Session<'a> {
    job: &'a Job,
    tap: &'a Tap,
    next: Position,
    outputs: Outputs,
    source: Inventory,
    limit: FrameLimit,
    transcoder: Transcoder,
    renditions: Vec<Source>,
    watchdog: Watchdog,
    /// Until when the renditions wait for FFmpeg to encode the sparse frames from before the session.
    past_until: Option<Instant>,
    /// The traced frames that FFmpeg has not returned yet: the index of the rendition, and the time of the frame.
    traced: Vec<(usize, MediaTime, Passing)>,
}

/// How often a job checks whether a withdrawn source has ended.
const WITHDRAWN_CHECK: Duration = Duration::from_millis(20);

/// Why a session ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    /// Another one goes on: the source has another publisher or other tracks.
    Changed,
    /// The stream is over.
    Over,
}

/// Why one FFmpeg has ended without a failure.
enum Exit {
    /// The publisher has left, and FFmpeg has written all frames.
    Concluded,
    /// The frames have another size or look, so the next FFmpeg needs other filters or a larger permit.
    Outdated,
    /// The session ends, too.
    Ended(End),
}

/// Makes renditions until the stream is over.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let tap = Tap::open(&job.context.streams, &job.grant_within(&job.stream));
        loop {
            let before = Outputs::with_rungs(&job.rule.about.renditions, &job.status().rungs);
            let wanted = |backlog: &media::Backlog| {
                let source = inventory(backlog)?;
                let outputs = outputs_of(job, &before, &source);
                (outputs != Outputs::default()).then_some((source, outputs))
            };
            let (source, outputs) = tap.wait(wanted).await;
            job.set_publish(tap.publish());
            let size = declared_size(&source);
            // A stream that is refused must not get empty renditions.
            drop(permit(job, &outputs, size)?);
            job.set_rungs(outputs.rungs.iter().map(|it| it.name.clone()).collect());
            job.enter(State::Connecting);
            let derived = Derived::begin(job, &job.stream);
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
            let find = |backlog: &media::Backlog| {
                if outputs.is_for_webrtc {
                    Start::live(backlog).filter(|start| !derived.floor().covers(start.at))
                } else {
                    Start::above(derived.floor(), backlog, last)
                }
            };
            let Ok(start) = tokio::time::timeout(3 * STALL, tap.wait(find)).await else {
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
                limit: FrameLimit::new(size, &outputs),
                outputs,
                source,
                renditions,
                watchdog: Watchdog::default(),
                past_until: Some(Instant::now() + PAST_WITHIN),
                traced: Vec::new(),
            };
            let reviewer = job.context.gate.leased_settings().add_reviewer();
            let end = tokio::select! {
                biased;
                () = derived.until_outdated() => Ok(End::Changed),
                () = until_withdrawn(job, &tap, start.at.epoch, &reviewer) => Ok(End::Changed),
                end = session.run() => end,
            };
            let end = end.map_err(|it| jobs::ffmpeg::with_remedy(it, &session.source));
            for rendition in session.renditions {
                match end {
                    Ok(End::Over) => rendition.close().await,
                    Ok(End::Changed) | Err(_) => rendition.abandon().await,
                }
            }
            if end? == End::Over {
                job.set_rungs(Vec::new());
                return Ok(());
            }
        }
    })
}

/// Returns when the source's publish has ended and is withdrawn. A busy FFmpeg is seconds behind, and its frames must not follow.
async fn until_withdrawn(job: &Job, tap: &Tap, epoch: Epoch, reviewer: &Reviewer) {
    let (gate, copy) = (&job.context.gate, job.context.gate.leased_settings());
    loop {
        let (changed, position) = (copy.changed(), settings::position(&copy.tables()));
        // The job cannot tell whether its source is a replay. An encoder's publish goes on, so it is not affected.
        let is_covered = gate.withdrawn(&job.stream).covers(epoch, true);
        if is_covered && !tap.is_live(epoch) {
            return;
        }
        reviewer.send_replace(position);
        if is_covered {
            tokio::time::sleep(WITHDRAWN_CHECK).await;
        } else {
            changed.await;
        }
    }
}

/// What a job makes of a source, after it has made `before`.
fn outputs_of(job: &Job, before: &Outputs, source: &Inventory) -> Outputs {
    match job.rule.about.kind == jobs::Kind::Conversion {
        true => jobs::conversion::outputs(source),
        false => before.for_source(&job.rule.about.renditions, source),
    }
}

/// The size that FFmpeg must be able to decode, according to the sequence header.
fn declared_size(source: &Inventory) -> Size {
    Size::for_source(source.main(Kind::Video).and_then(|it| it.size))
}

/// The permit for an FFmpeg that makes `outputs` of frames up to `size`.
fn permit(job: &Job, outputs: &Outputs, size: Size) -> Result<ChildPermit, Failure> {
    let what = match outputs.rungs.is_empty() {
        true => "FFmpeg".to_owned(),
        false => format!("FFmpeg for video of up to {size} pixels"),
    };
    job.child_permit(what, Price::of_transcoder(size, &outputs.rungs, *THREADS)?)
}

/// Opens the publish of a rendition that has the segment boundaries of its source.
pub(super) async fn publish(job: &Job, source: &StreamKey, name: &str) -> Result<Source, Failure> {
    open(job, source, name, true).await
}

/// Opens the publish of a rendition. See [`Options::has_stamps`].
pub(super) async fn open(
    job: &Job,
    source: &StreamKey,
    name: &str,
    has_stamps: bool,
) -> Result<Source, Failure> {
    let key = source
        .rendition(name)
        .map_err(|why| Failure::new("cluster", &format!("the rendition has no name: {why}")))?;
    let options = Options {
        has_stamps,
        // A rendition with cuts of its own outlasts the publishes of its source, and so continues with the source's fallback.
        is_replay: !has_stamps,
        ..Options::default()
    };
    let grant = Grant::publish_as_server(key);
    let rendition = job.context.ingests.open(grant, options).await?;
    // The floor closes only publishes that began before an opening. So the job must know of every opening before its own epoch.
    let copy = job.context.gate.leased_settings();
    if !copy.is_leased() || settings::past::may_open(&copy.tables(), source) {
        copy.until_current().await;
    }
    Ok(rendition)
}

impl Session<'_> {
    async fn run(&mut self) -> Result<End, Failure> {
        loop {
            self.watchdog = Watchdog::default();
            match self.run_ffmpeg().await {
                Ok(Exit::Ended(end)) => return Ok(end),
                Ok(Exit::Outdated) => continue,
                Ok(Exit::Concluded) => {}
                Err(failure) => {
                    let (lag_ms, now) = (self.transcoder.lag_ms(), Instant::now().into_std());
                    if !self.watchdog.restarts(&failure, &self.outputs, lag_ms, now) {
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

    /// Runs one FFmpeg.
    async fn run_ffmpeg(&mut self) -> Result<Exit, Failure> {
        let (settings, (videos, rate)) =
            (&self.job.context.settings, self.transcoder.begin_process());
        let bounds = Bounds {
            size: self.limit.size(),
            threads: *THREADS,
        };
        let arguments = |pipes: &[i32]| {
            jobs::ffmpeg::transcode(&videos, rate, bounds, &settings.encoder, pipes)
        };
        let launch = Launch {
            permit: permit(self.job, &self.outputs, self.limit.size())?,
            has_ceiling: settings.encoder.is_empty(),
            is_nice: true,
            outputs: self.outputs.names().len(),
        };
        let (mut ffmpeg, input, pipes) =
            Ffmpeg::start(settings, Arc::default(), launch, arguments)?;
        let (mut input, mut pipes) = (
            Some(input),
            pipes.into_iter().enumerate().collect::<Vec<_>>(),
        );
        let (mut unwritten, mut is_concluded) = (Bytes::new(), false);
        // The input has ended before the stream, because the video has changed.
        let mut is_reshaped = false;
        let mut checks = interval(STALL / 10);
        while !pipes.is_empty() {
            while !is_concluded && self.transcoder.wants_frames() {
                let at = self.next;
                match self.tap.read(&mut self.next) {
                    Tapped::Frame(frame) if frame.is_boundary() && self.transcoder.reshape() => {
                        self.next = at;
                        if !self.transcoder.has_frame() {
                            return Ok(Exit::Outdated);
                        }
                        (is_concluded, is_reshaped) = (true, true);
                    }
                    Tapped::Frame(frame) if frame.is_boundary() && self.has_changed() => {
                        return Ok(Exit::Ended(End::Changed));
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
                        let is_picture = matches!(frame.class, Class::Key | Class::Delta);
                        if is_picture && self.limit.enlarge(declared_size(&self.source)) {
                            return Ok(Exit::Outdated);
                        }
                    }
                    Tapped::Pending => break,
                    // FFmpeg still has the last frames of a source that another one has replaced.
                    Tapped::Concluded | Tapped::Over | Tapped::Replaced => is_concluded = true,
                    Tapped::Dropped => {
                        let why = "FFmpeg is slower than the stream: give this worker more cores, or fewer renditions";
                        return Err(Failure::new("slow", why));
                    }
                }
            }
            let awaits_past = self.transcoder.awaits_sparse_frames();
            self.past_until
                .take_if(|until| !awaits_past || Instant::now() >= *until);
            if self.past_until.is_none() {
                self.publish().await?;
            }
            if self.limit.handle_overrun(ffmpeg.overrun())? {
                return Ok(Exit::Outdated);
            }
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
                        self.watchdog.handle_output(Instant::now().into_std());
                        self.job.enter(State::Running);
                        self.transcoder.handle_output(pipes[index].0, tag);
                    }
                    None => drop(pipes.remove(index)),
                },
                () = self.tap.changed() => {}
                refusal = ffmpeg.outgrown() => return Err(refusal),
                now = checks.tick() => {
                    let lag_ms = self.transcoder.lag_ms();
                    self.job.set_lag(lag_ms);
                    self.job.set_behind(self.transcoder.expects_output() && lag_ms >= BEHIND_MS);
                    let is_awaited = is_concluded || self.transcoder.expects_output();
                    if let Err(stalled) = self.watchdog.check(is_awaited, now.into_std()) {
                        self.job.note_timeout();
                        return Err(stalled);
                    }
                }
            }
        }
        let ended = ffmpeg.ended(str::to_owned).await;
        if self.limit.handle_overrun(ffmpeg.overrun())? {
            return Ok(Exit::Outdated);
        }
        ended?;
        if !is_concluded {
            return Err(Failure::new("ffmpeg", "FFmpeg has ended before the stream"));
        }
        self.transcoder.flush();
        self.publish().await?;
        if !is_reshaped {
            return Ok(Exit::Concluded);
        }
        self.limit.enlarge(declared_size(&self.source));
        Ok(Exit::Outdated)
    }

    fn has_changed(&self) -> bool {
        let outputs = outputs_of(self.job, &self.outputs, &self.source);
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
