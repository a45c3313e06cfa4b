//! Media that arrive before their publish is decided.
//!
//! Many encoders send metadata and codec configuration right after `publish`, without waiting
//! for the response, and never again. They are buffered until the shell has decided.

use bytes::Bytes;
use model::{Frame, Kind, Unwrapper};

use crate::limits::{EARLY_FRAME_COST, EARLY_MEDIA_BYTES, EARLY_MEDIA_SLACK};

/// Memory for early media, shared by all message streams of a session.
#[derive(Debug)]
pub(crate) struct EarlyBudget {
    held: usize,
}

impl EarlyBudget {
    pub(crate) const fn new() -> Self {
        Self { held: 0 }
    }

    /// Whether to stop reading from the peer until a publish is decided.
    pub(crate) const fn is_full(&self) -> bool {
        self.held >= EARLY_MEDIA_BYTES
    }

    fn reserve(&mut self, cost: usize) -> bool {
        let fits = self.held < EARLY_MEDIA_BYTES + EARLY_MEDIA_SLACK;
        if fits {
            self.held += cost;
        }
        fits
    }
}

/// The early media of one publish, in order.
#[derive(Debug, Default)]
pub(crate) struct EarlyMedia {
    clock: Unwrapper,
    frames: Vec<Frame>,
    cost: usize,
}

impl EarlyMedia {
    /// Buffers a message. Returns false if it cannot be decoded or the limit is reached.
    pub(crate) fn push(
        &mut self,
        budget: &mut EarlyBudget,
        kind: Kind,
        time: u32,
        payload: &[u8],
    ) -> bool {
        let time = self.clock.unwrap(time);
        let cost = payload.len() + EARLY_FRAME_COST;
        // Copied, because a slice would keep the whole read buffer alive.
        match flv::frame(kind, time, Bytes::copy_from_slice(payload)) {
            Ok(Some(frame)) => {
                let fits = budget.reserve(cost);
                if fits {
                    self.cost += cost;
                    self.frames.push(frame);
                }
                fits
            }
            Ok(None) => true,
            Err(_) => false,
        }
    }

    /// Called when the publish is decided or withdrawn. Returns the frames, and the clock for
    /// the following ones.
    pub(crate) fn release(self, budget: &mut EarlyBudget) -> (Vec<Frame>, Unwrapper) {
        budget.held = budget.held.saturating_sub(self.cost);
        (self.frames, self.clock)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: &[u8] = &[0x17, 1, 0, 0, 0];

    fn picture(len: usize) -> Vec<u8> {
        let mut body = KEY.to_vec();
        body.resize(len.max(KEY.len()), 0);
        body
    }

    #[test]
    fn buffered_media_are_limited_for_all_streams_together() {
        let mut budget = EarlyBudget::new();
        let mut streams = [EarlyMedia::default(), EarlyMedia::default()];
        let mut kept = 0;
        while streams[kept % 2].push(&mut budget, Kind::Video, 0, &picture(100_000)) {
            kept += 1;
        }
        assert!(budget.is_full());
        assert!(budget.held < EARLY_MEDIA_BYTES + EARLY_MEDIA_SLACK + 101_000);
        let [first, second] = streams;
        assert_eq!(first.release(&mut budget).0.len(), kept.div_ceil(2));
        assert!(!budget.is_full());
        second.release(&mut budget);
        assert_eq!(budget.held, 0);
    }

    #[test]
    fn empty_frames_count_towards_the_limit() {
        let (mut budget, mut early) = (EarlyBudget::new(), EarlyMedia::default());
        let mut kept = 0;
        while early.push(&mut budget, Kind::Video, 0, &picture(0)) {
            kept += 1;
        }
        assert!(kept < 50_000, "{kept} frames are held");
    }
}
