//! Drives a fallback: watches its stream, keeps a clip ready, and publishes that while no encoder does.

mod checks;
mod clips;
mod excerpt;
mod pictures;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jobs::fallback::{self, Format, Loop, Phase, Watch};
use jobs::wire::{Failure, State};
use media::{Cursor, Pulse, Read};
use model::{Epoch, Frame, StreamKey, VhostName};
use parking_lot::{Mutex, MutexGuard};
use problems::End;
use relay::limits::STALL;
use relay::stream::Item;
use relay::{Event, Output, Priority, SubscriptionId};
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval, sleep, sleep_until, timeout};

pub(super) use self::checks::Checks;
pub use self::clips::Clips;
use self::clips::{Content, Ready};
use self::excerpt::Review;
use super::audience::Derived;
use super::job::Job;
use edge_access::{Grant, Outlet, Play};
use edge_cluster::settings::Reviewer;
use edge_egress::{Next, Reader};
use edge_ingest::{Options, Over, Source};
use edge_observe::trace::Spans;

/// How often the stream's silence is compared with the clock.
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// How often the frames of a clip that are due are published.
const SEND_EVERY: Duration = Duration::from_millis(40);
/// A worker that was paused makes up for only this much of the clip.
const CATCH_UP: Duration = Duration::from_secs(1);
/// The pause after the cluster has refused or ended the publish.
const PUBLISH_AGAIN: Duration = Duration::from_secs(1);
/// How long another stream may take to deliver a frame before the neutral image stands in.
const ABSENT_AFTER: Duration = Duration::from_millis(600);

/// Receives the stream. It keeps no frames, and wakes no task.
struct Watcher {
    watch: Mutex<Watch>,
    /// The newest epoch of the fallback's own publish.
    own_epoch: Arc<AtomicU64>,
}

struct Fallback<'a> {
    job: &'a Job,
    watcher: Arc<Watcher>,
    phase: watch::Sender<Phase>,
    format: watch::Sender<Option<Format>>,
    /// The format for "starting soon", from its first request on.
    poster_format: watch::Sender<Option<Format>>,
}

/// Why the fallback has stopped publishing.
enum Stop {
    Kicked,
    /// The publish has frames that viewers may not get any more, so it ends at once.
    Withdrawn,
    Failed(Failure),
}

/// Runs for ever. The stream is watched without the lease, too, so that no end of a broadcast is missed.
pub(super) async fn run(job: &Job) {
    let watch = Watch::new(
        &job.rule.definition.slate,
        job.status().memo,
        Instant::now(),
    );
    let watcher = Arc::new(Watcher {
        watch: Mutex::new(watch),
        own_epoch: Arc::default(),
    });
    let _subscription = job
        .context
        .streams
        .subscribe(job.stream.clone(), watcher.clone(), None);
    let fallback = &Fallback {
        job,
        watcher,
        phase: watch::Sender::default(),
        format: watch::Sender::default(),
        poster_format: watch::Sender::default(),
    };
    let mut attempt = || {
        node::task::boxed(async move {
            let (clip, poster) = (Ready::default(), Ready::default());
            let keep = |content, format: &watch::Sender<_>, ready| {
                clips::keep_ready((job, content), format.subscribe(), ready)
            };
            tokio::select! {
                never = keep(Content::Fallback, &fallback.format, &clip) => match never {},
                never = keep(Content::StartingSoon, &fallback.poster_format, &poster) => match never {},
                never = fallback.cover(&clip, &poster) => match never {},
            }
        })
    };
    tokio::select! {
        () = job.run(&mut attempt) => {}
        never = fallback.look() => match never {},
    }
}

impl Fallback<'_> {
    async fn look(&self) -> ! {
        loop {
            self.update();
            sleep(LOOK_EVERY).await;
        }
    }

    fn update(&self) {
        let catalog = self.job.context.streams.jobs().catalog();
        let requested = catalog.starting_soon.get(&self.job.stream.path());
        let (phase, memo) = {
            let mut watch = self.watcher.watch();
            watch.handle_start(requested.copied().flatten());
            let mut phase = watch.poll(Instant::now(), node::clock::now_ms());
            let gate = &self.job.context.gate;
            if (watch.covered()).is_some_and(|it| gate.has_ended(&self.job.stream, it)) {
                watch.handle_end();
                phase = Phase::Off;
            }
            (phase, watch.memo())
        };
        self.job.set_memo(memo);
        self.phase
            .send_if_modified(|it| std::mem::replace(it, phase) != phase);
        if let Some(format) = memo.and_then(|it| it.format) {
            let needed = match phase {
                Phase::Announcing => &self.poster_format,
                Phase::Off | Phase::Watching | Phase::Covering => &self.format,
            };
            needed.send_if_modified(|it| it.replace(format) != Some(format));
        }
    }

    /// Offers the fallback whenever the stream needs it.
    async fn cover(&self, clip: &Ready, poster: &Ready) -> ! {
        let mut phase = self.phase.subscribe();
        loop {
            let offered = phase.wait_for(|it| matches!(it, Phase::Covering | Phase::Announcing));
            let offered = offered.await.map_or(Phase::Covering, |it| *it);
            let mut source = None;
            let reviewer = self.job.context.gate.leased_settings().add_reviewer();
            let play = async {
                match offered == Phase::Announcing {
                    true => self.repeat(poster, &mut source, &reviewer).await,
                    false => self.play(clip, &mut source, &reviewer).await,
                }
            };
            let derived = Derived::begin(self.job, &self.job.stream);
            let stop = tokio::select! {
                () = derived.until_outdated() => Some(Stop::Withdrawn),
                Err(stop) = node::task::boxed(play) => Some(stop),
                () = async { drop(phase.wait_for(|it| *it != offered).await) } => None,
            };
            let is_over = *phase.borrow() == Phase::Off;
            let has_expired = self.watcher.watch().has_expired();
            match source {
                Some(source) if is_over && has_expired => source.close_with(End::Expired).await,
                Some(source) if is_over => source.close().await,
                Some(source) => source.abandon().await,
                None => {}
            }
            drop(reviewer);
            match stop {
                Some(Stop::Failed(failure)) => {
                    self.job.fail(failure);
                    sleep(PUBLISH_AGAIN).await;
                }
                Some(Stop::Kicked) => {
                    self.watcher.watch().dismiss();
                    self.update();
                }
                Some(Stop::Withdrawn) | None => {}
            }
            self.job.enter(State::Idle);
        }
    }

    async fn play(
        &self,
        clip: &Ready,
        source: &mut Option<Source>,
        reviewer: &Reviewer,
    ) -> Result<!, Stop> {
        let Some(stream) = other_stream(self.job).map_err(Stop::Failed)? else {
            return self.repeat(clip, source, reviewer).await;
        };
        let gate = &self.job.context.gate;
        loop {
            let outlet = Outlet::Fallback(self.job.stream.clone());
            let other = Grant::play_for(gate, outlet, stream.clone());
            let mut reader = self.job.context.readers.join(&other).on_timeline();
            if timeout(ABSENT_AFTER, reader.begin()).await.is_ok() {
                self.forward((&other, &mut reader), source).await?;
            }
            let why = if other.is_withheld() {
                format!(
                    "the fallback stream {} is private, needs a key, or is in a rehearsal",
                    stream.path()
                )
            } else {
                format!("the fallback stream {} sends nothing", stream.path())
            };
            self.job.fail(Failure::new("absent", &why));
            leave(source).await;
            tokio::select! {
                Err(stop) = self.repeat(clip, source, reviewer) => return Err(stop),
                () = async { while !matches!(reader.next().await, Next::Frame { .. }) {} } => {}
                () = self.job.until_ended(&other) => {}
            }
            leave(source).await;
        }
    }

    async fn repeat(
        &self,
        clip: &Ready,
        source: &mut Option<Source>,
        reviewer: &Reviewer,
    ) -> Result<!, Stop> {
        let mut clips = clip.subscribe();
        let mut playing = loop {
            let first = clips
                .borrow_and_update()
                .clone()
                .filter(|it| !it.is_withdrawn());
            match first {
                Some(first) => break first,
                None => drop(clips.changed().await),
            }
        };
        let mut clip = Loop::new(playing.clip.clone());
        // A replaced clip finishes its round, so every clip of this publish stays under review.
        let mut reviews = Vec::from_iter(playing.excerpt.iter().map(Review::of));
        let earlier = self.watcher.own_epoch();
        let source = source.insert(self.open().await?);
        let (mut ticks, mut last, mut elapsed) =
            (interval(SEND_EVERY), Instant::now(), Duration::ZERO);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            ticks.tick().await;
            let now = Instant::now();
            elapsed += CATCH_UP.min(now - std::mem::replace(&mut last, now));
            if clips.has_changed().unwrap_or_default()
                && let Some(next) = clips.borrow_and_update().clone()
            {
                clip.replace(next.clip.clone());
                playing = next;
                reviews.extend(playing.excerpt.iter().map(Review::of));
            }
            if !excerpt::are_open(&mut reviews, self.job, reviewer).await {
                return Err(Stop::Withdrawn);
            }
            while let Some(frame) = clip.poll(elapsed.as_millis().try_into().unwrap_or(u64::MAX)) {
                self.push(source, frame, earlier).await?;
            }
        }
    }

    /// Passes on another stream until it stalls, ends, or is closed to this stream's viewers.
    async fn forward(
        &self,
        (grant, reader): (&Grant<Play>, &mut Reader),
        source: &mut Option<Source>,
    ) -> Result<(), Stop> {
        let earlier = self.watcher.own_epoch();
        let source = source.insert(self.open().await?);
        let mut pulse = Pulse::new(Instant::now());
        loop {
            tokio::select! {
                biased;
                next = reader.next() => if let Next::Frame { frame, time } = next {
                    if !grant.holds(&self.job.context.gate) {
                        return Ok(());
                    }
                    pulse.note(&frame);
                    self.push(source, Frame { time, ..frame }, earlier).await?;
                    pulse.update(Instant::now());
                },
                over = source.ended() => return Err(over.into()),
                () = sleep_until((pulse.overdue_from() + STALL).into()) => return Ok(()),
            }
        }
    }

    async fn open(&self) -> Result<Source, Over> {
        let (context, stream) = (&self.job.context, self.job.stream.clone());
        let options = Options {
            is_replay: true,
            priority: Some(Priority::FALLBACK),
            epoch: Some(self.watcher.own_epoch.clone()),
            ..Options::default()
        };
        context
            .ingests
            .open(Grant::publish_as_fallback(&context.gate, stream), options)
            .await
    }

    /// The job runs once its publish has a later epoch than `earlier`. Until then it is on standby.
    async fn push(&self, source: &mut Source, frame: Frame, earlier: Epoch) -> Result<(), Over> {
        if self.watcher.own_epoch() > earlier {
            self.job.enter(State::Running);
            self.job.count(frame.payload.len());
        }
        source.push(frame).await
    }
}

/// Frees the name. Viewers wait for the next publish.
async fn leave(source: &mut Option<Source>) {
    if let Some(source) = source.take() {
        source.abandon().await;
    }
}

/// The live stream that is the fallback, if it is one.
fn other_stream(job: &Job) -> Result<Option<StreamKey>, Failure> {
    if job
        .context
        .streams
        .jobs()
        .catalog()
        .has_fallback_loop(&job.stream.path())
    {
        return Err(Failure::new(
            "refused",
            "This is a loop: the fallback of the other stream leads back to this one",
        ));
    }
    Ok(named(&job.rule.definition.slate.stream))
}

/// The stream or the VOD file that a rule names.
fn named(name: &str) -> Option<StreamKey> {
    StreamKey::at_path(VhostName::default_vhost(), &fallback::only(name)?).ok()
}

impl From<Over> for Stop {
    fn from(over: Over) -> Self {
        match over.is_kick() {
            true => Self::Kicked,
            false => Self::Failed(over.into()),
        }
    }
}

impl Watcher {
    fn own_epoch(&self) -> Epoch {
        Epoch(self.own_epoch.load(Ordering::Relaxed))
    }

    fn watch(&self) -> MutexGuard<'_, Watch> {
        let mut watch = self.watch.lock();
        watch.handle_own_epoch(self.own_epoch());
        watch
    }
}

impl Output<Spans> for Watcher {
    fn handle(&self, _: SubscriptionId, event: Event<Spans>) {
        match event {
            Event::Attached { backlog, .. } => {
                let (mut cursor, epoch) = (Cursor::from_tail(), backlog.epoch());
                let frames = std::iter::from_fn(|| match backlog.read(&mut cursor) {
                    Read::InForce { frame, .. } => Some((epoch, frame)),
                    Read::Frame(item) => Some((epoch, &item.frame)),
                    Read::Skipped { .. } | Read::Pending => None,
                });
                // Another output may have subscribed first, and have the configurations of a frame that is still to come.
                let primed = backlog.primed().into_iter();
                let primed = primed.flat_map(|(at, all)| all.iter().map(move |it| (at.epoch, it)));
                self.watch()
                    .handle_frames(frames.chain(primed), Instant::now());
            }
            Event::Media { items, arrived, .. } => {
                let frames = items.iter().map(|item| match item {
                    Item::InForce(at, frame) => (at.epoch, frame),
                    Item::Frame(item) => (item.at.epoch, &item.frame),
                });
                self.watch().handle_frames(frames, arrived);
            }
            Event::Concluded => self.watch().handle_left(Instant::now()),
            Event::Published | Event::Unpublished | Event::Behind { .. } | Event::Traced { .. } => {
            }
        }
    }

    fn handle_orderly_end(&self, epoch: Epoch) {
        self.watch().handle_orderly_end(epoch);
    }
}
