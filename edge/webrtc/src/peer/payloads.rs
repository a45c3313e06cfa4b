//! Cuts H.264 into the payloads of RTP packets, once for all viewers on a thread. They then also share what they keep for repairs.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use str0m::unversioned::{H264Packetizer, Packetizer as _};

/// With its headers and its tag, a packet then has at most the 1,150 bytes that pass every VPN.
const PAYLOAD_MAX: usize = 1_104;

/// The viewers of a stream get a frame one after the other, so few frames suffice. The newest one is kept whatever its size.
const FRAMES_MAX: usize = 32;
const BYTES_MAX: usize = 1 << 20;

type Payloads = Rc<[Arc<[u8]>]>;

thread_local! {
    /// Frames with their payloads, the newest first.
    static RECENT: RefCell<VecDeque<(Vec<u8>, Payloads)>> = RefCell::default();
}

/// The payloads of a frame with start codes.
pub(super) fn of_h264(frame: Vec<u8>) -> Payloads {
    RECENT.with_borrow_mut(|recent| {
        if let Some((_, payloads)) = recent.iter().find(|it| it.0 == frame) {
            return payloads.clone();
        }
        let cut = H264Packetizer::default().packetize(PAYLOAD_MAX, &frame);
        let payloads: Payloads = cut.into_iter().flatten().map(Arc::from).collect();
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
    fn equal_frames_share_their_payloads_until_others_have_displaced_them() {
        let frame = |byte, len| [&[0, 0, 1, 0x41], &vec![byte; len][..]].concat();
        let first = of_h264(frame(2, 3_000));
        assert_eq!(first.len(), 3);
        assert!(!Rc::ptr_eq(&first, &of_h264(frame(3, 3_000))));
        assert!(Rc::ptr_eq(&first, &of_h264(frame(2, 3_000))));
        of_h264(frame(4, BYTES_MAX));
        assert!(!Rc::ptr_eq(&first, &of_h264(frame(2, 3_000))));
    }
}
