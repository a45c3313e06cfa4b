//! Path MTU discovery (RFC 7016 §3.5.4.3, like RFC 8899).
//!
//! A tunnel drops datagrams that are too long for it without a message. So a session starts
//! with a length that every path supports. When data would fill longer packets, it sends a
//! probe of the maximum length: padding followed by a ping. If the ping is answered, that
//! length is used after one round trip. Otherwise, a binary search finds the longest one that
//! arrives. Some peers never answer a padded ping; for them the maximum length is used.

use std::time::{Duration, Instant};

/// Bytes of the longest plain packet that is assumed to arrive. With authentication and
/// headers, it fits the 576 bytes that every IPv4 host and path supports.
const LEAST: usize = 500;

/// The search ends at this precision, in bytes.
const CLOSE: usize = 32;

/// Sealing pads packets to whole blocks of this size, and adds a number whose length grows. So
/// later packets may be one block longer than the probe.
const BLOCK: usize = 16;

/// How often an unanswered probe is sent.
const TRIES: u8 = 3;

/// The shortest time to wait for an answer.
const PATIENCE: Duration = Duration::from_millis(300);

/// A shorter length than the maximum is probed again after this time (RFC 8899 §5.1.1).
const RAISE_AFTER: Duration = Duration::from_secs(600);

/// After this many consecutive timeouts, the path may have changed.
const TIMEOUTS: u8 = 3;

/// Bytes of the message in a probe's ping: a mark, and the length of the packet.
pub(super) const MESSAGE_LEN: usize = 3;

const MARK: u8 = b'P';

/// The length of packets to the far end.
#[derive(Debug)]
pub(super) struct PathLength {
    most: usize,
    /// The longest length that is known to arrive.
    good: usize,
    /// The shortest length that seems to be lost.
    bad: usize,
    /// Whether the far end answers probes, if known.
    answers: Option<bool>,
    search: Search,
    timeouts: u8,
}

#[derive(Clone, Copy, Debug)]
enum Search {
    /// No data needs longer packets.
    Unneeded,
    /// A probe of this length is due or in flight.
    Asking {
        len: usize,
        left: u8,
        due: Instant,
        /// When it was first sent.
        since: Option<Instant>,
    },
    /// The search is complete for now.
    Over { again: Instant },
}

impl PathLength {
    pub(super) fn new(most: usize) -> Self {
        Self {
            most,
            good: most.min(LEAST),
            bad: most + 1,
            answers: None,
            search: Search::Unneeded,
            timeouts: 0,
        }
    }

    /// Bytes of the longest plain packet that can be sent.
    pub(super) const fn good(&self) -> usize {
        self.good
    }

    /// Whether packets of the maximum length are known to be lost. Then the far end answers
    /// probes, and all such peers support fragmented packets.
    pub(super) const fn is_narrow(&self) -> bool {
        matches!(self.answers, Some(true)) && self.bad <= self.most
    }

    /// Called when there is more data than fits a packet.
    pub(super) fn want_more(&mut self, now: Instant) {
        let begins = match self.search {
            Search::Unneeded => true,
            Search::Asking { .. } => false,
            Search::Over { again } => again <= now,
        };
        if begins && self.good < self.most {
            self.bad = self.most + 1;
            self.ask(self.most, now);
        }
    }

    /// When to call [`Self::poll_probe`].
    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self.search {
            Search::Asking { due, .. } => Some(due),
            Search::Unneeded | Search::Over { .. } => None,
        }
    }

    /// Returns the length of the packet that is due as a probe, and its ping's message. `last_received`
    /// is when the last packet arrived: while none arrive at all, a missing answer says nothing
    /// about the length.
    pub(super) fn poll_probe(
        &mut self,
        round_trip: Duration,
        last_received: Instant,
        now: Instant,
    ) -> Option<(usize, [u8; MESSAGE_LEN])> {
        loop {
            let Search::Asking {
                len,
                left,
                due,
                since,
            } = &mut self.search
            else {
                return None;
            };
            if *due > now {
                return None;
            }
            let is_unheard = since.is_some_and(|since| last_received <= since);
            if *left == 0 && *len <= self.good && is_unheard {
                (*left, *since) = (TRIES, None);
            }
            if *left > 0 {
                *left -= 1;
                since.get_or_insert(now);
                *due = now + PATIENCE.max(round_trip * 2);
                let [.., high, low] = len.to_be_bytes();
                let sent = if *len <= LEAST {
                    *len
                } else {
                    self.most.min(*len + BLOCK)
                };
                return Some((sent, [MARK, high, low]));
            }
            let len = *len;
            self.handle_silence(len, now);
        }
    }

    fn handle_silence(&mut self, len: usize, now: Instant) {
        if self.answers == Some(true) {
            self.bad = self.bad.min(len);
            self.halve(now);
        } else if len > self.good {
            self.bad = len;
            // Tests whether the length is the cause, or the far end never answers.
            self.ask(self.good, now);
        } else {
            self.answers = Some(false);
            self.good = self.most;
            self.end(now);
        }
    }

    /// Handles a ping reply. Returns whether it answers a probe.
    pub(super) fn handle_reply(&mut self, message: &[u8], now: Instant) -> bool {
        let &[MARK, high, low] = message else {
            return false;
        };
        let len = usize::from(u16::from_be_bytes([high, low]));
        // A late answer to an abandoned probe is valid as well.
        if len <= self.most {
            self.answers = Some(true);
            self.good = self.good.max(len);
            self.bad = self.bad.max(self.good + 1);
            if let Search::Asking { len: asked, .. } = self.search
                && asked <= len
            {
                self.halve(now);
            }
        }
        true
    }

    /// Handles a retransmission timeout, which a reduced path MTU may have caused.
    pub(super) fn handle_timeout(&mut self) {
        self.timeouts = self.timeouts.saturating_add(1);
        if self.timeouts >= TIMEOUTS && !matches!(self.search, Search::Asking { .. }) {
            *self = Self::new(self.most);
        }
    }

    /// Called when data was acknowledged.
    pub(super) const fn handle_progress(&mut self) {
        self.timeouts = 0;
    }

    fn halve(&mut self, now: Instant) {
        if self.good < self.most && self.bad - self.good > CLOSE {
            self.ask(usize::midpoint(self.good, self.bad), now);
        } else {
            self.end(now);
        }
    }

    const fn ask(&mut self, len: usize, now: Instant) {
        self.search = Search::Asking {
            len,
            left: TRIES,
            due: now,
            since: None,
        };
    }

    fn end(&mut self, now: Instant) {
        self.search = Search::Over {
            again: now + RAISE_AFTER,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOST: usize = 1140;

    /// Searches a path with this MTU. Returns the length found, and the time in milliseconds.
    fn found(takes: usize, answers: bool) -> (usize, u128) {
        #[allow(clippy::disallowed_methods, reason = "any instant will do")]
        let start = Instant::now();
        let (mut path, mut now) = (PathLength::new(MOST), start);
        path.want_more(now);
        while let Some(due) = path.deadline() {
            now = now.max(due);
            let round_trip = Duration::from_millis(50);
            while let Some((len, message)) = path.poll_probe(round_trip, now, now) {
                if len <= takes && answers {
                    now += Duration::from_millis(50);
                    assert!(path.handle_reply(&message, now));
                }
            }
            assert!(path.good() <= takes.max(LEAST) || !answers);
        }
        (path.good(), (now - start).as_millis())
    }

    #[test]
    fn a_path_without_a_small_mtu_is_known_after_one_round_trip() {
        assert_eq!(found(MOST, true), (MOST, 50));
    }

    #[test]
    fn a_small_mtu_is_used_almost_completely() {
        for takes in LEAST..MOST {
            let (good, took) = found(takes, true);
            assert!(
                good <= takes && good + CLOSE + BLOCK >= takes,
                "{good} of {takes}"
            );
            assert!(took < 6000, "{took} ms for {takes}");
        }
    }

    #[test]
    fn a_peer_that_answers_no_probes_gets_packets_of_maximum_length() {
        assert_eq!(found(MOST, false).0, MOST);
    }

    #[test]
    fn silence_is_not_taken_for_a_peer_without_probes() {
        #[allow(clippy::disallowed_methods, reason = "any instant will do")]
        let start = Instant::now();
        let mut path = PathLength::new(MOST);
        path.want_more(start);
        for second in 0..100 {
            let now = start + Duration::from_secs(second);
            path.poll_probe(Duration::ZERO, start, now).unwrap();
        }
        assert_eq!(path.good(), LEAST);
    }

    #[test]
    fn three_consecutive_timeouts_reset_the_length() {
        #[allow(clippy::disallowed_methods, reason = "any instant will do")]
        let now = Instant::now();
        let mut path = PathLength::new(MOST);
        path.want_more(now);
        let (_, message) = path.poll_probe(Duration::ZERO, now, now).unwrap();
        path.handle_reply(&message, now);
        path.handle_timeout();
        path.handle_progress();
        path.handle_timeout();
        path.handle_timeout();
        assert_eq!(path.good(), MOST);
        path.handle_timeout();
        assert_eq!(path.good(), LEAST);
        assert!(!path.handle_reply(b"M", now));
    }
}
