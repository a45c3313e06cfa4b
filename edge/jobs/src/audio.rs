//! Publishes a rendition with converted audio: Opus alone for WebRTC viewers, or AAC with the video for HLS in browsers.

use std::time::Duration;

use futures_util::future::OptionFuture;
use jobs::conversion::{Conversion, FOR_BROWSERS};
use jobs::ladder::CONVERTED;
use jobs::limits::PUSH_LINGER;
use jobs::pull::Treatment;
use jobs::wire::State;
use model::{Frame, Kind};
use tokio::time::{Instant, sleep_until};

use super::audience::Derived;
use super::converter::AudioConverter;
use super::job::{Attempt, Job};
use super::transcode::open;
use edge_egress::{Next, Readers};

/// Converts until the stream is over.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let derived = Derived::begin(job, &job.stream);
        let mut outdated = std::pin::pin!(derived.until_outdated());
        let (grant, is_for_hls) = (
            job.grant_within(&job.stream),
            job.rule.about.name == FOR_BROWSERS,
        );
        let mut reader = match is_for_hls {
            true => job.context.readers.join(&grant).on_timeline(),
            false => Readers::with_publish_times(&job.context.streams, Duration::ZERO).join(&grant),
        };
        reader.begin().await;
        job.set_publish(reader.publish());
        job.enter(State::Connecting);
        let (name, treatment) = match is_for_hls {
            true => (CONVERTED, Treatment::Convert),
            false => (Conversion::Audio.name(), Treatment::MakeOpus),
        };
        // As the only variant of its stream, the rendition for HLS needs no common segment boundaries.
        let mut rendition = open(job, &job.stream, name, !is_for_hls).await?;
        if derived.is_outdated() {
            rendition.abandon().await;
            return Ok(());
        }
        let mut converter = AudioConverter::new(treatment);
        // HLS players keep their variant when an encoder stops and the next one starts.
        let (linger, mut ends) = (
            if is_for_hls {
                PUSH_LINGER
            } else {
                Duration::ZERO
            },
            None,
        );
        loop {
            tokio::select! {
                next = reader.next() => match next {
                    Next::Frame { frame, time } if is_for_hls || frame.kind == Kind::Audio => {
                        ends = None;
                        converter.push(Frame { time, ..frame });
                    }
                    Next::Frame { .. } | Next::Skipped => {}
                    Next::Unpublished if linger.is_zero() => break,
                    Next::Unpublished => ends = Some(Instant::now() + linger),
                },
                () = converter.advance() => {}
                () = &mut outdated => {
                    rendition.abandon().await;
                    return Ok(());
                }
                Some(()) = OptionFuture::from(ends.map(sleep_until)) => break,
            }
            while let Some(frame) = converter.poll(job) {
                job.enter(State::Running);
                job.count(frame.payload.len());
                rendition.push(frame).await?;
            }
            if let Some(failure) = converter.failure() {
                // The whole job fails, and the next attempt knows nothing of this one.
                job.set_lost_audio(None);
                rendition.abandon().await;
                return Err(failure.clone());
            }
        }
        rendition.close().await;
        Ok(())
    })
}
