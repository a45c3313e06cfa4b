//! Decides from a client's packets whether its session has failed, and whether another edge may take the session over.

use std::time::Duration;

/// How long a client may take from the answer to its first check, and twice that to the end of its handshake.
const CHECKED_WITHIN: Duration = Duration::from_secs(10);

/// A viewer who ends its session after so long without a check has tried in vain.
const TRIED_FOR: Duration = Duration::from_secs(3);

/// A client that sends nothing for this long is gone. Browsers report every few seconds.
const SILENT_AFTER: Duration = Duration::from_secs(15);

/// What a session has received from its client.
#[derive(Clone, Copy, Debug)]
pub struct Contact {
    /// A signed check (STUN) has arrived.
    pub is_reached: bool,
    /// The DTLS handshake is complete.
    pub is_connected: bool,
    /// The time since the answer was sent.
    pub since_answer: Duration,
    /// The time since the client's last packet, or else since the answer.
    pub since_packet: Duration,
}

/// A timeout that ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lapse {
    /// No check has arrived, so the announced addresses may be wrong.
    Unreached,
    /// The DTLS handshake has not finished.
    Unconnected,
    /// The client has stopped sending.
    Silent,
}

impl Contact {
    /// The timeout that has passed.
    #[must_use]
    pub fn lapse(&self) -> Option<Lapse> {
        if !self.is_reached && self.since_answer >= CHECKED_WITHIN {
            Some(Lapse::Unreached)
        } else if !self.is_connected && self.since_answer >= 2 * CHECKED_WITHIN {
            Some(Lapse::Unconnected)
        } else {
            (self.since_packet >= SILENT_AFTER).then_some(Lapse::Silent)
        }
    }

    /// Whether a client that ends its session now could not reach the server. A viewer may only have left the page, but FFmpeg
    /// as a publisher gives up at once.
    #[must_use]
    pub fn has_tried_in_vain(&self, is_publisher: bool) -> bool {
        !self.is_reached && (is_publisher || self.since_answer >= TRIED_FOR)
    }

    /// Whether an edge that has received a signed check may take the session over. The first check decides where a session runs.
    #[must_use]
    pub const fn may_hand_over(&self) -> bool {
        !self.is_reached
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn contact(stages: u8, since_answer: u64, since_packet: u64) -> Contact {
        Contact {
            is_reached: stages >= 1,
            is_connected: stages >= 2,
            since_answer: Duration::from_secs(since_answer),
            since_packet: Duration::from_secs(since_packet),
        }
    }

    #[test]
    fn each_stage_has_its_timeout() {
        for (contact, lapse) in [
            (contact(0, 9, 9), None),
            (contact(0, 10, 10), Some(Lapse::Unreached)),
            (contact(0, 30, 30), Some(Lapse::Unreached)),
            (contact(1, 19, 0), None),
            (contact(1, 20, 0), Some(Lapse::Unconnected)),
            (contact(2, 3_600, 14), None),
            (contact(2, 3_600, 15), Some(Lapse::Silent)),
        ] {
            assert_eq!(contact.lapse(), lapse, "{contact:?}");
        }
    }

    #[test]
    fn a_viewer_who_leaves_at_once_has_not_failed() {
        assert!(!contact(0, 2, 2).has_tried_in_vain(false));
        assert!(contact(0, 3, 3).has_tried_in_vain(false));
        assert!(contact(0, 0, 0).has_tried_in_vain(true));
        assert!(!contact(1, 5, 0).has_tried_in_vain(true));
    }
}
