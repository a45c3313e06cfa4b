//! Publishes the audio of a stream as Opus, for WebRTC viewers.

use std::time::Duration;

use jobs::conversion::Conversion;
use jobs::pull::Treatment;
use jobs::wire::State;
use model::{Frame, Kind};

use super::converter::AudioConverter;
use super::job::{Attempt, Job};
use super::transcode::publish;
use edge_access::Grant;
use edge_egress::{Next, Readers};

/// Converts from the live point on, until the stream is over.
pub(super) fn attempt(job: &Job) -> Attempt<'_> {
    Box::pin(async move {
        let readers = Readers::with_publish_times(&job.context.streams, Duration::ZERO);
        let mut reader = readers.join(&Grant::play_as_server(job.stream.clone()));
        reader.begin().await;
        job.set_publish(reader.publish());
        job.enter(State::Connecting);
        let mut rendition = publish(job, &job.stream, Conversion::Audio.name()).await?;
        let mut converter = AudioConverter::new(Treatment::MakeOpus);
        loop {
            tokio::select! {
                next = reader.next() => match next {
                    Next::Frame { frame, time } if frame.kind == Kind::Audio => converter.push(Frame { time, ..frame }),
                    Next::Frame { .. } | Next::Skipped => {}
                    Next::Unpublished => break,
                },
                () = converter.advance() => {}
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
