//! Reads the file of a segment.

use std::time::Duration;

use bytes::BytesMut;
use fabric::v1::{SegmentData, SegmentQuery};
use model::StreamKey;
use node::origins::{Origin, ask_any};
use node::task::{Boxed, boxed};
use recording::limits::FILE_BYTES_MAX;
use recording::{Content, Damage, Segment};
use tonic::{Code, Status, Streaming};
use tracing::{debug, warn};

use super::{Reader, client};

/// How long an origin may take to begin sending a segment, and again to send all of it.
const SEGMENT_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a segment cannot be read. A later variant is the worse reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Unreadable {
    /// No origin has the segment, or its file is damaged.
    #[error("no origin has this segment")]
    Gone,
    /// An origin that may have the segment does not answer.
    #[error("an origin that may have this segment does not answer")]
    Origin,
    /// The object store fails.
    #[error("the object store is unavailable")]
    Store,
}

impl Reader {
    /// The frames of a segment.
    ///
    /// # Errors
    /// No origin has sent a whole file.
    pub async fn content(&self, key: &StreamKey, segment: &Segment) -> Result<Content, Unreadable> {
        self.read(key, segment, &|file| Content::read(segment, file))
            .await
    }

    /// Takes the file of a segment from the first origin whose copy `parse` accepts.
    pub fn read<'a, T: Send + 'a>(
        &'a self,
        key: &'a StreamKey,
        segment: &'a Segment,
        parse: &'a (dyn Fn(BytesMut) -> Result<T, Damage> + Sync),
    ) -> Boxed<'a, Result<T, Unreadable>> {
        boxed(async move {
            let mut worst = Unreadable::Gone;
            if segment.bytes > FILE_BYTES_MAX {
                return Err(worst);
            }
            // Origins compete only until one responds, because a viewer has paid for one copy.
            let ask = |origin| boxed(open(origin, key, segment, self.generation.0));
            let mut responses = ask_any(self.origins.clone(), SEGMENT_TIMEOUT, ask);
            while let Some(response) = responses.next().await {
                let file = async { receive(response?, segment).await };
                let file = tokio::time::timeout(SEGMENT_TIMEOUT, file).await;
                let file = file.unwrap_or_else(|_| Err(Status::deadline_exceeded("too slow")));
                match file.map(parse) {
                    Ok(Ok(parsed)) => return Ok(parsed),
                    Ok(Err(damage)) => {
                        warn!(stream = %key, %segment, %damage, "a segment of a recording is damaged");
                    }
                    Err(status) if status.code() == Code::NotFound => {}
                    Err(status) => {
                        debug!(stream = %key, %segment, why = status.message(), "an origin does not send a segment");
                        worst = worst.max(if status.code() == Code::FailedPrecondition {
                            Unreadable::Store
                        } else {
                            Unreadable::Origin
                        });
                    }
                }
            }
            Err(worst)
        })
    }
}

/// One origin's copy of a segment, unchecked.
///
/// # Errors
/// The origin does not send the file.
pub async fn read_from(
    origin: Origin,
    key: &StreamKey,
    segment: &Segment,
) -> Result<BytesMut, Status> {
    receive(open(origin, key, segment, 0).await?, segment).await
}

async fn open(
    origin: Origin,
    key: &StreamKey,
    segment: &Segment,
    generation: u64,
) -> Result<Streaming<SegmentData>, Status> {
    let query = SegmentQuery {
        key: Some(key.into()),
        segment: segment.to_string(),
        generation,
        ..SegmentQuery::default()
    };
    Ok(client(origin).read(query).await?.into_inner())
}

async fn receive(
    mut messages: Streaming<SegmentData>,
    segment: &Segment,
) -> Result<BytesMut, Status> {
    let len = segment.bytes.min(FILE_BYTES_MAX);
    let mut file = BytesMut::with_capacity(usize::try_from(len).unwrap_or_default());
    while let Some(message) = messages.message().await? {
        if (file.len() + message.data.len()) as u64 > len {
            let why = "the segment is longer than its name says";
            return Err(Status::data_loss(why));
        }
        file.extend_from_slice(&message.data);
    }
    Ok(file)
}
