//! Sends a stream to an RTMP server, and follows that server's reconnect requests (enhanced RTMP).

use std::time::Duration;

use bytes::Bytes;
use client::{MessageKind, Options, PublishMode, Publisher};
use futures_util::FutureExt as _;
use jobs::endpoint::{Endpoint, Host, Server};
use jobs::limits::STALL;
use jobs::pull::Treatment;
use jobs::push::{EARLY, KEY_WAIT_MS, Linger, Tick};
use jobs::wire::{Failure, State};
use model::{Class, Frame, Kind};
use node::task::Boxed;
use node::telemetry::frames::{KeyValue, Passing};
use tokio::time::{Instant, interval, sleep_until, timeout};

use super::Frames;
use crate::converter::AudioConverter;
use crate::job::Job;
use crate::remote::{self, Accepted};
use edge_egress::{Next, Reader, frame_traces};

/// How often a destination is pinged while there is no media. Servers close silent connections.
const PING_EVERY: Duration = Duration::from_secs(2);

/// A connection lasts at least this long before a reconnect request opens the next one.
const MOVE_EVERY: Duration = Duration::from_secs(1);

/// How long the former server may take to close. Until then it may hold the name that the next one needs.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

/// `@setDataFrame` in AMF0, which makes a server keep what follows for its viewers.
const SET_DATA_FRAME: &[u8] = b"\x02\x00\x0d@setDataFrame";

pub(super) struct Destination<'a> {
    job: &'a Job,
    endpoint: &'a Endpoint,
    server: Server,
    /// The stream name, which is usually the key.
    name: String,
    publisher: Publisher,
    /// When the server accepted the publish.
    since: Instant,
    frames: Frames,
    audio: AudioConverter,
    next: Move<'a>,
    is_behind: bool,
}

/// The connection that a reconnect request leads to.
enum Move<'a> {
    None,
    Opening(Boxed<'a, Result<Accepted, Failure>>),
    /// It waits for a key frame until this time.
    Open(Box<Accepted>, Instant),
}

impl Move<'_> {
    /// Resolves when the connection has opened or failed. Cancel safe.
    async fn advance(&mut self) -> Result<(), Failure> {
        let Self::Opening(opening) = self else {
            return std::future::pending().await;
        };
        let opened = opening.await;
        *self = Self::None;
        let until = Instant::now() + Duration::from_millis(KEY_WAIT_MS);
        *self = Self::Open(Box::new(opened?), until);
        Ok(())
    }
}

impl<'a> Destination<'a> {
    /// Connects, and begins to publish.
    pub(super) async fn open(job: &'a Job, endpoint: &'a Endpoint) -> Result<Self, Failure> {
        let (server, name) = endpoint.server(&job.stream);
        let Accepted { connection, server } =
            remote::connect(job, endpoint, server, options()).await?;
        let codecs = connection.welcome().map(|it| &it.capabilities.codecs);
        // A server that declares Opus has the audio of enhanced RTMP, and so AC-3, too.
        let takes_opus = codecs.is_some_and(|all| all.iter().any(|it| it == "*" || it == "Opus"));
        let treatment = match takes_opus || !crate::ffmpeg::is_installed(&job.context.settings) {
            true => Treatment::Keep,
            false => Treatment::ForDestination,
        };
        job.set_lost_audio(None);
        let publisher = connection.publish(&name, PublishMode::Live).await;
        Ok(Self {
            job,
            endpoint,
            server,
            name,
            publisher: publisher.map_err(|error| remote::failure(&error, endpoint, true))?,
            since: Instant::now(),
            frames: Frames::new(job),
            audio: AudioConverter::new(treatment),
            next: Move::None,
            is_behind: false,
        })
    }

    /// Pushes the stream until it has ended.
    pub(super) async fn send(mut self, mut reader: Reader) -> Result<(), Failure> {
        self.job.enter(State::Running);
        let mut linger = Linger::new(Instant::now().into_std());
        let mut ticks = interval(PING_EVERY);
        loop {
            self.note_request();
            let next = tokio::select! {
                biased;
                opened = self.next.advance() => {
                    // The former server still takes the stream.
                    opened.unwrap_or_else(|failure| self.job.report(failure));
                    continue;
                }
                // Converted audio is only queued here, and is written with the next frame of the stream.
                () = self.audio.advance() => {
                    self.feed();
                    continue;
                }
                next = reader.next() => Some(Ok(next)),
                // It writes what is queued.
                Err(error) = self.publisher.idle() => Some(Err(error)),
                _ = ticks.tick() => None,
            };
            let sent = match next {
                Some(Ok(Next::Frame { frame, time })) => {
                    linger.handle_frame();
                    if matches!(self.next, Move::Open(_, until) if self.frames.feed.may_begin_with(&frame) || Instant::now() >= until)
                    {
                        self = self.switch().await?;
                    }
                    let is_key = frame.class == Class::Key;
                    let trace = is_key.then(|| reader.trace_of(&frame)).flatten();
                    self.audio.push(Frame { time, ..frame });
                    self.feed();
                    self.write_traced(trace, &mut reader).await
                }
                Some(Ok(Next::Skipped)) => {
                    self.job.count_skip();
                    Ok(())
                }
                Some(Ok(Next::Unpublished)) => {
                    linger.handle_unpublished(Instant::now().into_std());
                    Ok(())
                }
                Some(Err(error)) => Err(self.failure(&error)),
                None => match linger.handle_tick(Instant::now().into_std()) {
                    Tick::End => break,
                    Tick::Ping if super::is_ended(self.job) => break,
                    Tick::Nothing => Ok(()),
                    Tick::Ping => {
                        self = self.switch().await?;
                        let newest = self.frames.feed.newest();
                        self.publisher.connection().ping(newest.wire());
                        self.frames.feed.begin();
                        self.write().await
                    }
                },
            };
            if let Err(failure) = sent {
                // A server may close the connection right after its request.
                self.note_request();
                match self.next {
                    Move::None => return Err(failure),
                    Move::Opening(_) => self.next.advance().await?,
                    Move::Open(..) => {}
                }
                self = self.switch().await?;
            }
        }
        // The stream is over, whether the destination confirms that or not.
        let _ = self.publisher.close().await;
        Ok(())
    }

    fn feed(&mut self) {
        while let Some(frame) = self.audio.poll(self.job) {
            self.frames.push(self.job, &frame, frame.time);
        }
    }

    /// Begins to open the connection that the server has asked for, if it has.
    fn note_request(&mut self) {
        let Some(reference) = self.publisher.take_reconnect_request() else {
            return;
        };
        let (job, endpoint, due) = (self.job, self.endpoint, self.since + MOVE_EVERY);
        match endpoint.follow(&self.server, &reference, &|it: &Host| job.is_listed(it)) {
            Ok(_) if !matches!(self.next, Move::None) => {}
            Ok(server) => {
                self.next = Move::Opening(Box::pin(async move {
                    sleep_until(due).await;
                    job.confirm().await?;
                    remote::connect(job, endpoint, server, options()).await
                }));
            }
            Err(failure) => job.report(failure),
        }
    }

    /// Continues on the next connection, if that is open. The reader waits meanwhile, so no frame is lost.
    async fn switch(mut self) -> Result<Self, Failure> {
        let accepted = match std::mem::replace(&mut self.next, Move::None) {
            Move::Open(accepted, _) => *accepted,
            next @ (Move::None | Move::Opening(_)) => return Ok(Self { next, ..self }),
        };
        let _ = timeout(CLOSE_WITHIN, self.publisher.close()).await;
        let publisher = accepted.connection.publish(&self.name, PublishMode::Live);
        let publisher = publisher.await;
        self.frames.feed.restart();
        Ok(Self {
            server: accepted.server,
            publisher: publisher.map_err(|error| remote::failure(&error, self.endpoint, true))?,
            since: Instant::now(),
            ..self
        })
    }

    /// Writes what the feed has made of a frame of the reader.
    async fn write_traced(
        &mut self,
        trace: Option<Passing>,
        reader: &mut Reader,
    ) -> Result<(), Failure> {
        self.write().await?;
        if let Some(passing) = trace {
            let flushed = timeout(STALL, self.publisher.flush()).await;
            let flushed = flushed.map_err(|_| remote::deaf(self.endpoint))?;
            flushed.map_err(|error| self.failure(&error))?;
            let name = KeyValue::new("selvage.job.name", self.job.rule.about.name.clone());
            frame_traces::pass(passing, "frame.push.write", vec![name]);
        }
        if self.is_behind && reader.is_current() {
            self.job.set_behind(false);
            self.is_behind = false;
        }
        Ok(())
    }

    async fn write(&mut self) -> Result<(), Failure> {
        while let Some(frame) = self.frames.feed.poll() {
            self.job.count(frame.payload.len());
            let (time, (kind, payload)) = (frame.time.wire(), message(frame));
            let sent = {
                let mut sending = std::pin::pin!(self.publisher.send(kind, time, payload));
                // Nearly every frame is queued at once, and needs no timer.
                match sending.as_mut().now_or_never() {
                    Some(sent) => sent,
                    None => {
                        self.job.set_behind(true);
                        self.is_behind = true;
                        let sent = timeout(STALL, sending).await;
                        sent.map_err(|_| remote::deaf(self.endpoint))?
                    }
                }
            };
            sent.map_err(|error| self.failure(&error))?;
        }
        Ok(())
    }

    fn failure(&self, error: &client::Error) -> Failure {
        remote::failure(error, self.endpoint, self.since.elapsed() < EARLY)
    }
}

fn options() -> Options {
    let mut options = Options::publisher();
    options.setup.caps_ex |= session::client::RECONNECT;
    options
}

fn message(frame: Frame) -> (MessageKind, Bytes) {
    match (frame.kind, frame.class) {
        (Kind::Audio, _) => (MessageKind::Audio, frame.payload),
        (Kind::Video, _) => (MessageKind::Video, frame.payload),
        (Kind::Data, Class::Config) => (
            MessageKind::DataAmf0,
            [SET_DATA_FRAME, &frame.payload].concat().into(),
        ),
        (Kind::Data, _) => (MessageKind::DataAmf0, frame.payload),
    }
}
