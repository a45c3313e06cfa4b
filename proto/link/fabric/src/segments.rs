//! Segments of recordings on their way to an origin.

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use model::StreamKey;
use tonic::Status;

use crate::limits::SEGMENT_DATA_BYTES;
use crate::v1::{SegmentData, SegmentQuery};

/// Origins from which on each segment has two copies.
const ORIGINS_FOR_COPIES: usize = 3;

/// The metadata key of a refusal to remove origins that ends by itself, because their recordings are being moved.
pub const MOVING: &str = "selvage-moving";

/// How many of so many origins keep a segment, unless it is configured.
#[must_use]
pub const fn copies(origins: usize) -> usize {
    if origins >= ORIGINS_FOR_COPIES { 2 } else { 1 }
}

/// The same, with the setting `record.copies`.
#[must_use]
pub fn copies_of(configured: Option<NonZeroU64>, origins: usize) -> usize {
    let configured = configured.map(|it| usize::try_from(it.get()).unwrap_or(usize::MAX));
    configured.unwrap_or(copies(origins))
}

/// Stores an imported segment at the first of `origins` that take it within `timeout`, until it has its [`copies`]. Returns how
/// many have it.
///
/// # Errors
/// None has it; the last reason.
pub async fn store_copies<C, T, F: Future<Output = Result<T, Status>>>(
    origins: Vec<C>,
    timeout: Duration,
    store: impl Fn(C) -> F,
) -> Result<usize, Status> {
    let wanted = copies(origins.len());
    let (mut stored, mut why) = (0, Status::unavailable("there is no origin"));
    for origin in origins {
        match tokio::time::timeout(timeout, store(origin)).await {
            Ok(Ok(_)) => stored += 1,
            Ok(Err(status)) => why = status,
            Err(_) => why = Status::deadline_exceeded("an origin takes too long"),
        }
        if stored == wanted {
            break;
        }
    }
    if stored == 0 { Err(why) } else { Ok(stored) }
}

/// The messages of `Recordings.Store`: the name of a segment, and its file in messages of a useful size. `details` has the other
/// fields of the first message.
pub fn store(
    key: &StreamKey,
    segment: String,
    parts: &[Bytes],
    details: SegmentQuery,
) -> impl Iterator<Item = SegmentData> + Send + use<> {
    let first = SegmentData {
        segment: Some(SegmentQuery {
            key: Some(key.into()),
            segment,
            ..details
        }),
        data: Bytes::new(),
    };
    let mut parts = Vec::from(parts).into_iter();
    let mut left = Bytes::new();
    let rest = std::iter::from_fn(move || {
        let mut data = BytesMut::with_capacity(SEGMENT_DATA_BYTES);
        while data.len() < SEGMENT_DATA_BYTES {
            if left.is_empty() {
                let Some(next) = parts.next() else { break };
                left = next;
            }
            let taken = left.len().min(SEGMENT_DATA_BYTES - data.len());
            data.extend_from_slice(&left.split_to(taken));
        }
        (!data.is_empty()).then(|| SegmentData {
            segment: None,
            data: data.freeze(),
        })
    });
    std::iter::once(first).chain(rest)
}
