//! Sends a stream to another server, over RTMP or SRT.

mod rtmp;
mod srt;

use std::time::{Duration, Instant};

use jobs::endpoint::Scheme;
use jobs::push::Feed;
use jobs::wire::{Failure, State};
use model::{Class, Frame, Kind, MediaTime};
use problems::job::Unsent;
use settings::past;
use tokio::time::timeout;

use super::job::{Attempt, Job};
use super::srt::Link;
use edge_access::{Grant, Outlet, Play};
use edge_egress::{Next, Reader};

/// How long a push waits for a rendition of a stream that is live.
const RENDITION_TIMEOUT: Duration = Duration::from_secs(15);

/// The [`Feed`] of one attempt, with its clock.
struct Frames {
    feed: Feed,
    began: Instant,
}

impl Frames {
    fn new(job: &Job) -> Self {
        Self {
            feed: Feed::new(!job.rule.definition.omits_silence),
            began: Instant::now(),
        }
    }

    fn push(&mut self, job: &Job, frame: &Frame, time: MediaTime) {
        let now_ms = u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.feed.push(frame, time, now_ms);
        if self.feed.take_displaced() {
            job.note_unsent(Unsent::Displaced);
        }
    }
}

/// Waits for the stream, and pushes it until it has ended or is closed to the destination.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let about = &job.rule.about;
        let outlet = match about.streams.only() {
            Some(_) => Outlet::Destination(about.name.clone()),
            None => Outlet::Public,
        };
        let grant = job.grant_for(outlet).await;
        tokio::select! {
            biased;
            () = job.until_ended(&grant) => Ok(()),
            pushed = push(job, &grant) => pushed,
        }
    })
}

async fn push(job: &Job, source: &Grant<Play>) -> Result<(), Failure> {
    let Some(endpoint) = job.rule.endpoints.first() else {
        return Ok(());
    };
    let rendition = Some(job.rule.definition.rendition.as_str()).filter(|it| !it.is_empty());
    let rendition = rendition.map(|name| job.stream.rendition(name)).transpose();
    let rendition = rendition.map_err(|why| Failure::new("cluster", &why.to_string()))?;
    let grant = source.of_rendition(rendition);
    let join = || job.context.readers.join(&grant).on_timeline();
    let mut waiting = join();
    match job.rule.definition.rendition.as_str() {
        "" => waiting.begin().await,
        name => timeout(RENDITION_TIMEOUT, waiting.begin()).await.map_err(|_| {
            Failure::new("absent", &format!("the stream has no rendition {name}: check that a rule makes it for a source of this height"))
        })?,
    }
    job.set_publish(waiting.publish());
    job.enter(State::Connecting);
    job.confirm().await?;
    // The plan with this job may have overtaken the entry that has turned the destination on.
    let copy = job.context.gate.leased_settings();
    if past::may_open(&copy.tables(), &job.stream) {
        copy.until_current().await;
    }
    let has_own_floor = |tables: &settings::Tables| {
        past::destinations_floor(tables, &job.stream) > past::floor(tables, &job.stream)
    };
    if grant.stream().is_rendition() && has_own_floor(&copy.tables()) {
        until_open(&mut job.context.readers.join(source), &mut waiting).await;
    }
    if endpoint.scheme == Scheme::Srt {
        let link = Link::open(job, endpoint).await?;
        let reader = join();
        drop(waiting);
        return srt::send(job, reader, link).await;
    }
    let destination = rtmp::Destination::open(job, endpoint).await?;
    // Destinations expect real time, so it begins at the newest key frame.
    let reader = join();
    drop(waiting);
    destination.send(reader).await
}

/// Waits until a rendition has a key frame that is no older than its source's first open frame. Both have the encoder's timestamps.
async fn until_open(source: &mut Reader, rendition: &mut Reader) {
    let (mut open_from, mut has_video) = (None::<MediaTime>, false);
    loop {
        let (next, is_source) = tokio::select! {
            biased;
            next = source.next() => (next, true),
            next = rendition.next(), if open_from.is_some() => (next, false),
        };
        let Next::Frame { frame, .. } = next else {
            continue;
        };
        has_video |= frame.kind == Kind::Video;
        if frame.class != if has_video { Class::Key } else { Class::Audio } {
            continue;
        }
        if is_source {
            // A later publish may begin with smaller timestamps.
            open_from = Some(open_from.map_or(frame.time, |time| time.min(frame.time)));
        } else if Some(frame.time) >= open_from {
            return;
        }
    }
}

/// Whether an operator has ended the stream's broadcast, so that no encoder is expected back.
fn is_ended(job: &Job) -> bool {
    settings::stage::is_over(&job.context.gate.settings(), &job.stream)
}
