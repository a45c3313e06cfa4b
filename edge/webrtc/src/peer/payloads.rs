//! Cuts H.264 and AV1 into the payloads of RTP packets, once for all viewers on a thread. They then also share what they keep for repairs.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use str0m::unversioned::{H264Packetizer, Packetizer as _};

/// With its headers and its tag, a packet then has at most 1,200 bytes, as those of browsers have. They fit the least MTU of IPv6.
pub(super) const PAYLOAD_MAX: usize = 1_154;

/// The viewers of a stream get a frame one after the other, so few frames suffice. The newest one is kept whatever its size.
const FRAMES_MAX: usize = 32;
const BYTES_MAX: usize = 1 << 20;

/// The payloads of the packets of one frame.
pub(super) type Payloads = Arc<[Arc<[u8]>]>;

thread_local! {
    /// Frames with their payloads, the newest first. The key is a frame's address, which cannot be reused while the cache holds the frame.
    static RECENT: RefCell<VecDeque<(Bytes, Payloads)>> = RefCell::default();
}

/// Returns the RTP payloads of a frame. `for_rtp` adds start codes to the frame, and is called only if the frame is not cached.
pub(super) fn of_h264(frame: Bytes, for_rtp: impl FnOnce(&[u8]) -> Vec<u8>) -> Payloads {
    shared(frame, |frame| {
        let cut = H264Packetizer::default().packetize(PAYLOAD_MAX, &for_rtp(frame));
        cut.unwrap_or_default()
    })
}

/// Returns the RTP payloads of a temporal unit.
pub(super) fn of_av1(frame: Bytes) -> Payloads {
    shared(frame, |frame| crate::av1::packetize(frame, PAYLOAD_MAX))
}

fn shared(frame: Bytes, cut: impl FnOnce(&[u8]) -> Vec<Vec<u8>>) -> Payloads {
    RECENT.with_borrow_mut(|recent| {
        let is_same = |known: &Bytes| known.as_ptr_range() == frame.as_ptr_range();
        if let Some((_, payloads)) = recent.iter().find(|it| is_same(&it.0)) {
            return payloads.clone();
        }
        let payloads: Payloads = cut(&frame).into_iter().map(Arc::from).collect();
        let mut bytes = frame.len();
        let fitting = recent.iter().take(FRAMES_MAX - 1).take_while(|it| {
            bytes += it.0.len();
            bytes <= BYTES_MAX
        });
        recent.truncate(fitting.count());
        recent.push_front((frame, payloads.clone()));
        payloads
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn viewers_of_one_frame_share_its_payloads_until_other_frames_have_displaced_them() {
        let frame = |len| Bytes::from([&[0, 0, 1, 0x41], &vec![2; len][..]].concat());
        let cut = |frame: &Bytes| of_h264(frame.clone(), <[u8]>::to_vec);
        let own = frame(3_000);
        let first = cut(&own);
        assert_eq!(first.len(), 3);
        // An equal frame in another buffer is not shared, because its stream may have other parameter sets.
        assert!(!Arc::ptr_eq(&first, &cut(&frame(3_000))));
        let again = of_h264(own.clone(), |_| unreachable!("the frame is known"));
        assert!(Arc::ptr_eq(&first, &again));
        cut(&frame(BYTES_MAX));
        assert!(!Arc::ptr_eq(&first, &cut(&own)));
    }
}
