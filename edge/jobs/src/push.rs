//! Sends a stream to another server, over RTMP or SRT.

mod rtmp;
mod srt;

use std::time::{Duration, Instant};

use jobs::endpoint::Scheme;
use jobs::push::Feed;
use jobs::wire::{Failure, State};
use model::{Epoch, Frame, MediaTime};
use problems::job::Unsent;
use settings::channel::{Channel, ChannelName};
use tokio::time::timeout;

use super::job::{Attempt, Job};
use super::srt::Link;
use edge_access::{Grant, Outlet, Play};

/// How long a push waits for a rendition of a stream that is live.
const RENDITION_TIMEOUT: Duration = Duration::from_secs(15);

/// How long a push waits for the next key frame. With its defaults, x264 sends one every 10 s at 25 frames per second.
const KEY_FRAME_TIMEOUT: Duration = Duration::from_secs(12);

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

async fn push(job: &Job, grant: &Grant<Play>) -> Result<(), Failure> {
    let Some(endpoint) = job.rule.endpoints.first() else {
        return Ok(());
    };
    let rendition = Some(job.rule.definition.rendition.as_str()).filter(|it| !it.is_empty());
    let rendition = rendition.map(|name| job.stream.rendition(name)).transpose();
    let rendition = rendition.map_err(|why| Failure::new("cluster", &why.to_string()))?;
    let grant = grant.of_rendition(rendition);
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
    // The newest key frame may be from before an operator added the destination or turned it on. If the channel's last change opened
    // the stream, the floor already excludes that key frame.
    let changed = ChannelName::of(&job.stream).map(|name| {
        job.context
            .gate
            .settings()
            .get::<Channel>(name.as_str())
            .version
    });
    let changed = changed.map(|version| Epoch(version.0));
    if let Some(entry) = changed.filter(|entry| *entry != grant.past().floor().opening) {
        let _lacks_key_frames =
            timeout(KEY_FRAME_TIMEOUT, waiting.until_key_frame_after(entry)).await;
    }
    job.confirm().await?;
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
