//! Makes a rendition of another publish of the same encoder: its video, within the segments of the source.

use flv::Tracks;
use jobs::ladder::name_of_suffix;
use jobs::transcoder::Start;
use jobs::wire::{Failure, State};
use model::{Class, Frame, Kind, StreamKey};
use relay::tap::Tapped;
use segment::aligner::{Aligner, Selection, Take};

use super::audience::Derived;
use super::job::{Attempt, Job};
use super::transcode::publish;
use edge_access::Outlet;
use edge_egress::tap::Tap;
use edge_ingest::Source;

/// Segment boundaries in a row without a matching key frame, after which the job fails.
const MISSES_MAX: u32 = 4;

/// Aligns the job's stream with its source, until either has another publisher or is over.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let (path, catalog) = (job.stream.path(), job.context.streams.jobs().catalog());
        let Some((_, source, suffix)) = catalog.source_of(&path) else {
            return Ok(());
        };
        let key = StreamKey::at_path(job.stream.at.vhost.clone(), source);
        let key = key.map_err(|why| Failure::new("cluster", &why.to_string()))?;
        let own = job.grant_for(Outlet::Rendition(key.clone())).await;
        let taps =
            [&job.grant_within(&key), &own].map(|grant| Tap::open(&job.context.streams, grant));
        for tap in &taps {
            tap.wait(media::Backlog::head).await;
        }
        job.set_publish(taps[0].publish());
        let derived = Derived::begin(job, &key);
        let mut rendition = publish(job, &key, name_of_suffix(suffix)).await?;
        let is_over = tokio::select! {
            biased;
            () = job.until_ended(&own) => Ok(false),
            () = derived.until_outdated() => Ok(false),
            is_over = align(job, &taps, &derived, &mut rendition) => is_over,
        };
        match is_over {
            Ok(true) => rendition.close().await,
            Ok(false) | Err(_) => rendition.abandon().await,
        }
        is_over.map(drop)
    })
}

/// Returns whether one of the streams is over.
async fn align(
    job: &Job,
    [source, other]: &[Tap; 2],
    derived: &Derived<'_>,
    to: &mut Source,
) -> Result<bool, Failure> {
    let last = to.last_cut();
    let past = job.grant_within(&job.stream).past();
    let floor = other
        .wait(|backlog| {
            let (floor, head) = (past.floor(), backlog.head()?);
            (!floor.covers(head)).then_some(floor)
        })
        .await;
    let start = source
        .wait(|backlog| Start::above(derived.floor(), backlog, last))
        .await;
    let (mut own, configs) = other
        .wait(|it| Some((it.tail()?, it.in_force_at_tail().to_vec())))
        .await;
    let mut aligner = Aligner::new(
        Selection {
            video: Take::Published,
            audio: Take::Main,
        },
        false,
    );
    let replace = |aligner: &mut Aligner, frame: &Frame| {
        if let Some(video) = Tracks::First
            .select(frame)
            .filter(|it| it.kind == Kind::Video)
        {
            aligner.push_replacement(video.into_owned());
        }
    };
    for config in &start.configs {
        aligner.push_source(0, config);
    }
    for config in &configs {
        replace(&mut aligner, config);
    }
    let (mut next, mut misses) = (start.at, 0);
    loop {
        // The other publish first: the source would not wait for what has arrived already.
        let is_closed = floor.covers(own);
        let (tapped, is_source) = match other.read(&mut own) {
            Tapped::Pending | Tapped::Concluded => (source.read(&mut next), true),
            tapped @ (Tapped::Frame(_) | Tapped::Replaced | Tapped::Dropped | Tapped::Over) => {
                (tapped, false)
            }
        };
        match tapped {
            Tapped::Frame(frame) if is_source => {
                if frame.is_boundary() {
                    job.set_lag(aligner.lag_ms());
                    misses = if aligner.is_misaligned() {
                        misses + 1
                    } else {
                        0
                    };
                }
                aligner.push_source(0, &frame);
            }
            Tapped::Frame(frame) if is_closed && frame.class != Class::Config => {}
            Tapped::Frame(frame) => replace(&mut aligner, &frame),
            Tapped::Pending | Tapped::Concluded => tokio::select! {
                () = source.changed() => {}
                () = other.changed() => {}
            },
            Tapped::Replaced | Tapped::Dropped => return Ok(false),
            Tapped::Over => return Ok(true),
        }
        while let Some((_, frame)) = aligner.poll() {
            if frame.is_boundary() {
                job.enter(State::Running);
            }
            job.count(frame.payload.len());
            to.push(frame).await?;
        }
        if aligner.is_misaligned() && misses >= MISSES_MAX {
            let why = "its key frames are not at the times of its source's: publish all renditions from one encoder, with one \
                       clock and one key frame interval";
            return Err(Failure::new("clock", why));
        }
    }
}
