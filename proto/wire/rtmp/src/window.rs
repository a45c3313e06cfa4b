//! Acknowledgements and windows (RTMP 1.0 §5.4.3 to §5.4.5).
//!
//! This end sends acknowledgements for peers that stop sending without them. Those of the peer
//! are only informative: TCP and the shell's high-water mark limit what is sent.

use crate::limits;

/// The windows of both directions.
#[derive(Debug)]
pub(crate) struct Window {
    /// Bytes after which the peer expects an acknowledgement, if it has said so.
    asked: Option<u32>,
    /// The window of a peer that has not announced one. `None` if that peer needs no acknowledgements.
    assumed: Option<u32>,
    /// The last acknowledged total.
    acknowledged: u64,
    /// The last announced Window Acknowledgement Size.
    announced: Option<u32>,
}

impl Window {
    pub(crate) const fn new() -> Self {
        Self {
            asked: None,
            assumed: Some(limits::WINDOW_DEFAULT),
            acknowledged: 0,
            announced: None,
        }
    }

    /// Handles a Window Acknowledgement Size. 0 is invalid and ignored.
    pub(crate) const fn handle_size(&mut self, size: u32) {
        if size > 0 {
            self.asked = Some(size);
        }
    }

    pub(crate) const fn acknowledge_only_on_request(&mut self) {
        self.assumed = None;
    }

    /// Handles a Set Peer Bandwidth of any limit type. Returns the Window Acknowledgement Size
    /// to respond with, if it differs from the last one (§5.4.5).
    pub(crate) fn handle_peer_bandwidth(&mut self, size: u32) -> Option<u32> {
        if size == 0 || self.announced == Some(size) {
            return None;
        }
        self.announce(size);
        Some(size)
    }

    pub(crate) const fn announce(&mut self, size: u32) {
        self.announced = Some(size);
    }

    /// Returns the sequence number to acknowledge after `received` bytes, if an acknowledgement
    /// is due. It is sent after half a window, like other servers do, so that a peer never has
    /// to wait for it.
    pub(crate) fn acknowledge(&mut self, received: u64) -> Option<u32> {
        let due = u64::from((self.asked.or(self.assumed)? / 2).max(1));
        if received - self.acknowledged < due {
            return None;
        }
        self.acknowledged = received;
        Some((received & 0xffff_ffff) as u32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_needs_no_acknowledgements_gets_them_once_it_announces_a_window() {
        let mut window = Window::new();
        assert_eq!(window.acknowledge(2_000_000), Some(2_000_000));
        window.acknowledge_only_on_request();
        assert_eq!(window.acknowledge(9_000_000), None);
        window.handle_size(1000);
        assert_eq!(window.acknowledge(9_000_001), Some(9_000_001));
    }

    #[test]
    fn half_a_window_is_acknowledged_with_the_total() {
        let mut window = Window::new();
        window.handle_size(1000);
        assert_eq!(window.acknowledge(499), None);
        assert_eq!(window.acknowledge(500), Some(500));
        assert_eq!(window.acknowledge(999), None);
        assert_eq!(window.acknowledge(5000), Some(5000));
    }

    #[test]
    fn the_sequence_number_wraps_with_32_bits() {
        let mut window = Window::new();
        assert_eq!(window.acknowledge(0xffff_ffff), Some(0xffff_ffff));
        assert_eq!(window.acknowledge(0x1_0000_0005), None);
        assert_eq!(window.acknowledge(0x1_0020_0000), Some(0x20_0000));
    }

    #[test]
    fn a_window_of_zero_changes_nothing_and_of_one_acknowledges_each_byte() {
        let mut window = Window::new();
        window.handle_size(0);
        assert_eq!(window.acknowledge(1), None);
        window.handle_size(1);
        assert_eq!(window.acknowledge(1), Some(1));
        assert_eq!(window.acknowledge(1), None);
    }

    #[test]
    fn peer_bandwidth_is_answered_once_for_each_size() {
        let mut window = Window::new();
        window.announce(2_500_000);
        assert_eq!(window.handle_peer_bandwidth(2_500_000), None);
        assert_eq!(window.handle_peer_bandwidth(5_000_000), Some(5_000_000));
        assert_eq!(window.handle_peer_bandwidth(5_000_000), None);
        assert_eq!(window.handle_peer_bandwidth(0), None);
    }
}
