//! Drives [`Pull`] and [`Audio`]: opens their connections, starts their FFmpeg, and publishes their frames.

use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use jobs::pull::{Action, Line, Outcome, Pull, TICK, Treatment};
use jobs::wire::{Failure, State};
use model::Frame;
use node::budget::Permit;
use tokio::sync::Mutex;
use tokio::time::{MissedTickBehavior, interval, timeout};

use super::{Frames, WITHOUT_AUDIO};
use crate::converter::AudioConverter;
use crate::job::Job;
use edge_access::Grant;
use edge_ingest as ingest;

/// How long the end of a stream waits for the last converted audio.
const LAST_AUDIO: Duration = Duration::from_secs(1);

/// One attempt.
struct Driver<'a> {
    job: &'a Job,
    main: Option<Connection<'a>>,
    probe: Option<Connection<'a>>,
    /// The attempt's own permit covers only one connection.
    connection_permit: Option<Permit>,
    output: Option<Output>,
}

struct Connection<'a> {
    url: usize,
    frames: Frames<'a>,
    /// See [`WITHOUT_AUDIO`].
    lost_audio: Option<Failure>,
}

/// One publish.
struct Output {
    ingest: ingest::Source,
    audio: AudioConverter,
}

enum Event {
    Source(Line, Option<Result<Frame, Failure>>),
    Converted,
    Tick,
}

/// Runs the attempts of a pull for ever.
pub(crate) async fn run(job: &Job) {
    let pull = &Mutex::new(Pull::new(&job.rule.endpoints));
    let mut attempt = || {
        node::task::boxed(async move {
            let mut driver = Driver {
                job,
                main: None,
                probe: None,
                connection_permit: None,
                output: None,
            };
            job.set_publish(None);
            let outcome = driver.drive(&mut *pull.lock().await).await;
            (driver.main, driver.probe) = (None, None);
            if let Some(output) = driver.output {
                output.ingest.abandon().await;
            }
            match outcome? {
                Outcome::Ended => {}
                Outcome::Interrupted(failure) => job.fail(failure),
                Outcome::Failed(failure) => return Err(failure),
            }
            Ok(())
        })
    };
    job.run(&mut attempt).await;
}

impl<'a> Driver<'a> {
    async fn drive(&mut self, pull: &mut Pull) -> Result<Outcome, Failure> {
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        pull.begin(Instant::now());
        loop {
            while let Some(action) = pull.poll() {
                if let Some(outcome) = self.obey(action).await? {
                    return Ok(outcome);
                }
            }
            let converter = self.output.as_mut().map(|it| it.audio.advance());
            let event = tokio::select! {
                next = next_of(&mut self.main) => Event::Source(Line::Main, next),
                next = next_of(&mut self.probe) => Event::Source(Line::Probe, next),
                Some(()) = futures_util::future::OptionFuture::from(converter) => Event::Converted,
                _ = ticks.tick() => Event::Tick,
            };
            let now = Instant::now();
            match (event, &mut self.output) {
                (Event::Source(line, Some(Ok(frame))), _) => pull.handle_frame(line, frame, now),
                (Event::Source(line, end), _) => {
                    pull.handle_end(line, end.and_then(Result::err), now);
                }
                (Event::Converted, Some(output)) => output.drain(self.job).await?,
                (Event::Tick, _) | (Event::Converted, None) => pull.handle_tick(now),
            }
        }
    }

    /// Returns the outcome if the attempt is over.
    async fn obey(&mut self, action: Action) -> Result<Option<Outcome>, Failure> {
        let job = self.job;
        match action {
            Action::Forward(frame) => {
                if let Some(output) = &mut self.output {
                    output.audio.push(frame);
                    output.drain(job).await?;
                }
            }
            Action::Open(Line::Main, url) => {
                job.set_url(url);
                job.enter(match job.rule.endpoints[url].is_listener() {
                    true => State::Idle,
                    false => State::Connecting,
                });
                self.main = Some(self.connect(url));
            }
            Action::Open(Line::Probe, url) => {
                (self.probe, self.connection_permit) = (None, None);
                let mut probe = self.connect(url);
                match job.connection_permit() {
                    Ok(permit) => self.connection_permit = Some(permit),
                    Err(refusal) => probe.frames = stream::iter([Err(refusal)]).boxed(),
                }
                self.probe = Some(probe);
            }
            Action::CloseProbe => (self.probe, self.connection_permit) = (None, None),
            Action::Promote(url) => {
                job.set_url(url);
                (self.main, self.connection_permit) = (self.probe.take(), None);
            }
            Action::Publish => self.publish().await?,
            Action::Report(failure) => job.report(failure),
            Action::Unpublish => {
                if let Some(mut output) = self.output.take() {
                    timeout(LAST_AUDIO, output.finish(job))
                        .await
                        .unwrap_or(Ok(()))?;
                    output.ingest.close().await;
                }
            }
            Action::End(outcome) => return Ok(Some(outcome)),
        }
        Ok(None)
    }

    /// The connection is made when its frames are first read.
    fn connect(&self, url: usize) -> Connection<'a> {
        let (job, endpoint) = (self.job, &self.job.rule.endpoints[url]);
        job.losses.begin_connection();
        let frames = stream::once(node::task::boxed(super::open(job, endpoint))).try_flatten();
        // The job would otherwise keep its last state for ever.
        let frames = AssertUnwindSafe(frames).catch_unwind().map(move |caught| {
            caught.unwrap_or_else(|_| {
                let why = format!("{endpoint} has sent something that its reader cannot handle");
                Err(Failure::new("broken", &why))
            })
        });
        Connection {
            url,
            frames: frames.boxed(),
            lost_audio: None,
        }
    }

    /// Viewers stay connected when one publish replaces another.
    async fn publish(&mut self) -> Result<(), Failure> {
        let (job, Some(main)) = (self.job, &mut self.main) else {
            return Ok(());
        };
        if let Some(before) = self.output.take() {
            before.ingest.abandon().await;
        }
        let grant = Grant::publish_as_pull(&job.context.gate, job.stream.clone());
        job.set_publish(grant.trace().place());
        let ingests = &job.context.ingests;
        grant
            .trace()
            .session()
            .inspect(|it| job.losses.set_session(it));
        let is_rtmp = job.rule.endpoints[main.url].scheme.is_rtmp();
        let options = ingest::Options {
            is_retimed: !is_rtmp,
            priority: job
                .rule
                .definition
                .priority
                .map(relay::Priority::of_encoder),
            ..ingest::Options::default()
        };
        let ingest = ingests.open(grant, options).await?;
        let treatment = Treatment::of(&job.rule.definition, is_rtmp);
        self.output = Some(Output {
            ingest,
            audio: AudioConverter::new(treatment),
        });
        job.set_lost_audio(main.lost_audio.take());
        job.enter(State::Running);
        Ok(())
    }
}

impl Output {
    async fn drain(&mut self, job: &Job) -> Result<(), Failure> {
        while let Some(frame) = self.audio.poll(job) {
            job.count(frame.payload.len());
            self.ingest.push(frame).await?;
        }
        Ok(())
    }

    /// Publishes the audio that FFmpeg still has.
    async fn finish(&mut self, job: &Job) -> Result<(), Failure> {
        self.audio.finish().await;
        self.drain(job).await
    }
}

/// The next item of a connection, if there is one. Cancel safe.
async fn next_of(connection: &mut Option<Connection<'_>>) -> Option<Result<Frame, Failure>> {
    let Some(connection) = connection else {
        return pending().await;
    };
    loop {
        match connection.frames.next().await {
            Some(Err(why)) if why.code == WITHOUT_AUDIO => connection.lost_audio = Some(why),
            next => return next,
        }
    }
}
