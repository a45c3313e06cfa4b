//! Sends a stream to another server, over RTMP or SRT.

mod srt;

use std::time::Duration;

use bytes::Bytes;
use client::{Error, MessageKind, Options, PublishMode, Publisher};
use futures_util::FutureExt as _;
use jobs::endpoint::{Endpoint, Scheme};
use jobs::limits::{PUSH_LINGER, STALL};
use jobs::wire::{Failure, State};
use model::{Class, Frame, Kind, MediaTime};
use node::telemetry::frames::KeyValue;
use tokio::time::{Instant, interval, timeout};

use super::job::{Attempt, Job};
use super::remote;
use super::srt::Link;
use crate::access::Grant;
use crate::egress::reader::Found;
use crate::egress::{Next, Reader, frame_traces};

/// How often a destination is pinged while there is no media. Servers close silent connections.
const PING_EVERY: Duration = Duration::from_secs(2);

/// A destination that closes the connection within this time has refused the stream. MediaMTX decides after 4 s.
const EARLY: Duration = Duration::from_secs(6);

/// How long a push waits for a rendition of a stream that is live.
const RENDITION_TIMEOUT: Duration = Duration::from_secs(15);

/// `@setDataFrame` in AMF0, which makes a server keep what follows for its viewers.
const SET_DATA_FRAME: &[u8] = b"\x02\x00\x0d@setDataFrame";

/// Waits for the stream, and pushes it until it has ended.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let Some(endpoint) = job.rule.endpoints.first() else {
            return Ok(());
        };
        let rendition = Some(job.rule.definition.rendition.as_str()).filter(|it| !it.is_empty());
        let rendition = rendition.map(|name| job.stream.rendition(name)).transpose();
        let rendition = rendition.map_err(|why| Failure::new("cluster", &why.to_string()))?;
        let grant = Grant::play_as_server(job.stream.clone()).of_rendition(rendition);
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
        if endpoint.scheme == Scheme::Srt {
            let link = Link::open(job, endpoint).await?;
            let reader = join();
            drop(waiting);
            return srt::send(job, reader, link).await;
        }
        let publish = async {
            let (connection, name) = remote::connect(job, endpoint, Options::publisher()).await?;
            connection.publish(&name, PublishMode::Live).await
        };
        let mut publisher = publish
            .await
            .map_err(|error| remote::failure(&error, endpoint, true))?;
        // Destinations expect real time, so it begins at the newest key frame.
        let reader = join();
        drop(waiting);
        job.enter(State::Running);
        send(job, endpoint, reader, &mut publisher).await?;
        // The stream is over, whether the destination confirms that or not.
        let _ = publisher.close().await;
        Ok(())
    })
}

async fn send(
    job: &Job,
    endpoint: &Endpoint,
    mut reader: Reader,
    to: &mut Publisher,
) -> Result<(), Failure> {
    let (began, mut newest) = (Instant::now(), MediaTime(0));
    let failure = |error: Error| remote::failure(&error, endpoint, began.elapsed() < EARLY);
    let stalled = |_| remote::deaf(endpoint);
    let mut is_behind = false;
    // Nothing is known of a stream that has ended before this reader joined.
    let (mut ticks, mut is_flowing, mut ends) =
        (interval(PING_EVERY), true, Some(began + PUSH_LINGER));
    loop {
        let found = tokio::select! {
            biased;
            found = reader.next_found() => found,
            // It writes what is queued.
            Err(error) = to.idle() => return Err(failure(error)),
            now = ticks.tick() => {
                if ends.is_some_and(|ends| now >= ends) {
                    return Ok(());
                } else if !std::mem::take(&mut is_flowing) {
                    to.connection().ping(newest.wire());
                }
                continue;
            }
        };
        let (frames, time) = match &found {
            Found::Run(run) => (run.frames(), None),
            Found::Single(Next::Frame { frame, time }) => {
                (std::slice::from_ref(frame), Some(*time))
            }
            Found::Single(Next::Skipped) => {
                job.count_skip();
                continue;
            }
            Found::Single(Next::Unpublished) => {
                ends = Some(Instant::now() + PUSH_LINGER);
                continue;
            }
        };
        (is_flowing, ends) = (true, None);
        for frame in frames {
            job.count(frame.payload.len());
            let time = time.unwrap_or(frame.time);
            newest = newest.max(time);
            let (kind, time, payload) = message(frame, time.wire());
            let mut sending = std::pin::pin!(to.send(kind, time, payload));
            // Nearly every frame is queued at once, and needs no timer.
            let sent = match sending.as_mut().now_or_never() {
                Some(sent) => sent,
                None => {
                    job.set_behind(true);
                    is_behind = true;
                    timeout(STALL, sending).await.map_err(stalled)?
                }
            };
            sent.map_err(failure)?;
        }
        let keys = frames.iter().filter(|it| it.class == Class::Key);
        for passing in keys
            .filter_map(|it| reader.trace_of(it))
            .collect::<Vec<_>>()
        {
            let flushed = timeout(STALL, to.flush()).await.map_err(stalled)?;
            flushed.map_err(failure)?;
            let name = KeyValue::new("selvage.job.name", job.rule.about.name.clone());
            frame_traces::pass(passing, "frame.push.write", vec![name]);
        }
        if is_behind && reader.is_current() {
            job.set_behind(false);
            is_behind = false;
        }
    }
}

fn message(frame: &Frame, time: u32) -> (MessageKind, u32, Bytes) {
    match (frame.kind, frame.class) {
        (Kind::Audio, _) => (MessageKind::Audio, time, frame.payload.clone()),
        (Kind::Video, _) => (MessageKind::Video, time, frame.payload.clone()),
        (Kind::Data, Class::Config) => (
            MessageKind::DataAmf0,
            time,
            [SET_DATA_FRAME, &frame.payload].concat().into(),
        ),
        (Kind::Data, _) => (MessageKind::DataAmf0, time, frame.payload.clone()),
    }
}
