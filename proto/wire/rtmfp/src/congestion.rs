//! Congestion control (RFC 7016 §3.5.2 and appendix A).
//!
//! [`Congestion`] is the window of one session. It is plain arithmetic and knows nothing of
//! packets.
//!
//! The window follows appendix A, with two additions. First, losses of data that was sent
//! before the last decrease belong to the same event and do not decrease the window again. A
//! session that sends time-critical data decreases it by an eighth where others halve it, and
//! grows a quarter as fast.
//!
//! Second, for time-critical data only, a loss without a queue is not congestion. Radio links
//! and bad lines lose one packet in a hundred at any rate; a window that shrinks with each loss
//! is too small for video once the round trip takes 100 ms. A full buffer shows as delay. So a
//! loss counts as noise while round trips are as short as they ever were on this path
//! ([`Circumstances::has_queue`]) and at most [`NOISE_PERCENT`] of recent data is lost. The
//! latter also limits the rate against a policer, which has no buffer.

mod burst;

use std::time::{Duration, Instant};

use self::burst::BurstLimit;

/// The sender's maximum segment size in bytes: the size of a full packet.
pub const SEGMENT: u64 = 1200;

/// The initial window in bytes: three segments (RFC 5681 §3.1, for segments of 1095 to 2190
/// bytes).
pub const WINDOW_INITIAL: u64 = 3 * SEGMENT;

/// The window after a timeout with loss, in bytes.
pub const WINDOW_TIMED_OUT: u64 = SEGMENT;

/// Packets with user data that may be sent between two acknowledgements (§3.5.2.3), until the
/// path has shown that it takes more.
///
/// A receiver that reads many packets at a time answers them with one acknowledgement, which
/// would limit the rate to six packets per round trip. So the rest of the window is paced
/// evenly over the round trip: see [`Congestion::pace`].
pub const BURST: u8 = 6;

/// [`BURST`] for a peer whose round trips are shorter than [`NEAR`](crate::round_trip::NEAR): as
/// many packets as one system call sends. §3.5.2.3 protects congested links and buffers, which
/// show as delay.
pub const BURST_NEAR: u8 = 48;

/// How long a time-critical notification is valid (§3.5.2.1).
pub const TIME_CRITICAL_FOR: Duration = Duration::from_millis(800);

/// Above this share of recent data, losses are congestion, with or without a queue.
pub const NOISE_PERCENT: u64 = 3;

/// The amount of recent data in bytes: 250 packets, so that chance rarely turns 1 % into 3 %.
const LATELY: u64 = 250 * SEGMENT;

/// Above this many bytes in flight, the window grows and shrinks in proportion: 7/8 of the
/// 76,800 bytes of which one per cent is 768 bytes, the growth per round trip.
const SCALABLE_FROM: u64 = 67_200;

/// Step by which the window grows, in bytes: a sixteenth of 768.
const STEP: u64 = 48;

/// What a received packet says about data in flight.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct News {
    /// Bytes in flight before the packet.
    pub outstanding_before: u64,
    /// Bytes that the packet acknowledges.
    pub acknowledged: u64,
    /// Whether the packet contains an acknowledgement.
    pub any_acknowledgement: bool,
    /// Whether earlier data than the acknowledged is still missing.
    pub any_negative: bool,
    /// The newest transmission that is now known to be lost.
    pub lost: Option<u64>,
    /// Bytes that are now known to be lost.
    pub lost_bytes: u64,
}

/// Other conditions that affect the window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Circumstances {
    /// The session sent time-critical data within [`TIME_CRITICAL_FOR`].
    pub sends_time_critical: bool,
    /// Within the same time, the far end requested priority for its time-critical data, or
    /// another session had some.
    pub must_yield: bool,
    /// Packets are delayed by a queue.
    pub has_queue: bool,
}

/// The congestion window of one session.
#[derive(Clone, Debug)]
pub struct Congestion {
    window: u64,
    threshold: u64,
    accumulated: u64,
    burst: u8,
    burst_limit: BurstLimit,
    /// The last decrease covers losses of transmissions below this number.
    recovered_at: u64,
    /// Lost bytes of the [`LATELY`] most recent ones.
    lost_lately: u64,
}

impl Default for Congestion {
    fn default() -> Self {
        Self {
            window: WINDOW_INITIAL,
            threshold: u64::MAX,
            accumulated: 0,
            burst: 0,
            burst_limit: BurstLimit::new(),
            recovered_at: 0,
            lost_lately: 0,
        }
    }
}

impl Congestion {
    /// The window in bytes.
    #[must_use]
    pub const fn window(&self) -> u64 {
        self.window
    }

    /// Whether user data may be sent with `outstanding` bytes in flight. `near`: the peer is
    /// [`NEAR`](crate::round_trip::NEAR).
    #[must_use]
    pub const fn allows(&self, outstanding: u64, near: bool) -> bool {
        let limit = if near {
            BURST_NEAR
        } else {
            self.burst_limit.packets()
        };
        outstanding < self.window && self.burst < limit
    }

    /// Whether the window has room with `outstanding` bytes in flight, regardless of bursts.
    #[must_use]
    pub const fn has_room(&self, outstanding: u64) -> bool {
        outstanding < self.window
    }

    /// The interval between packets after a burst, to spread a window evenly over a round trip.
    #[must_use]
    pub fn pace(&self, round_trip: Duration) -> Duration {
        let window = u32::try_from(self.window / SEGMENT).unwrap_or(u32::MAX);
        round_trip / window.max(1)
    }

    /// Allows this many packets after a burst.
    pub const fn handle_pace(&mut self, packets: u8) {
        self.burst = self.burst.saturating_sub(packets);
    }

    /// Records that a packet with user data was sent.
    pub const fn handle_sent(&mut self) {
        self.burst = self.burst.saturating_add(1);
        self.burst_limit.handle_sent(self.burst);
    }

    /// Handles the result of a received packet, after all its chunks. `next` is the number of
    /// the next transmission.
    pub fn handle_news(&mut self, news: News, around: Circumstances, next: u64) {
        if news.any_acknowledgement {
            self.burst = 0;
        }
        if news.lost.is_some() {
            self.burst_limit.handle_loss();
        } else if !around.has_queue {
            self.burst_limit.handle_delivered(news.acknowledged);
        }
        let known = (news.acknowledged + news.lost_bytes).min(LATELY);
        self.lost_lately -= self.lost_lately * known / LATELY;
        self.lost_lately += news.lost_bytes;
        if let Some(lost) = news.lost {
            if lost >= self.recovered_at && !self.is_noise(around) {
                self.recovered_at = next;
                self.shrink(news.outstanding_before, around);
            }
        } else if news.any_acknowledgement
            && !news.any_negative
            && news.outstanding_before >= self.window
        {
            let increase = self.increase(news.acknowledged, around);
            self.window = (self.window + increase.min(SEGMENT)).max(WINDOW_INITIAL);
        }
    }

    /// Handles a retransmission timeout. `lost`: whether anything was in flight. `next` is the
    /// number of the next transmission.
    pub fn handle_timeout(&mut self, lost: bool, next: u64) {
        self.threshold = self.threshold.max(self.window / 4 * 3);
        self.accumulated = 0;
        self.burst = 0;
        self.recovered_at = next;
        self.window = if lost {
            self.burst_limit.handle_loss();
            WINDOW_TIMED_OUT
        } else {
            WINDOW_INITIAL
        };
    }

    /// Starts again after a change of the path.
    pub fn reset(&mut self, next: u64) {
        *self = Self {
            recovered_at: next,
            ..Self::default()
        };
    }

    /// Whether losses are noise, not congestion.
    const fn is_noise(&self, around: Circumstances) -> bool {
        let is_little = self.lost_lately * 100 <= NOISE_PERCENT * LATELY;
        around.sends_time_critical && !around.has_queue && is_little
    }

    fn shrink(&mut self, outstanding: u64, around: Circumstances) {
        let gentle =
            around.sends_time_critical || (outstanding > SCALABLE_FROM && !around.must_yield);
        let rest = if gentle {
            outstanding / 8 * 7
        } else {
            outstanding / 2
        };
        self.threshold = rest.max(WINDOW_INITIAL);
        self.window = self.threshold;
        self.accumulated = 0;
    }

    fn increase(&mut self, acknowledged: u64, around: Circumstances) -> u64 {
        let slow_start = self.window < self.threshold;
        let (step, cap) = match (around.must_yield, around.sends_time_critical) {
            (false, _) if slow_start => return acknowledged,
            (true, true) if slow_start => return acknowledged.div_ceil(4),
            (false, _) => (STEP, 4800),
            (true, true) => (STEP / 2, 2400),
            (true, false) => (STEP / 2, 4800),
        };
        self.accumulated += acknowledged;
        let every = (self.window / 16).max(64).min(cap);
        let steps = self.accumulated / every;
        self.accumulated %= every;
        steps * step
    }
}

/// Whether `at` is within [`TIME_CRITICAL_FOR`] of `now`.
#[must_use]
pub fn is_recent(at: Option<Instant>, now: Instant) -> bool {
    at.is_some_and(|at| now.saturating_duration_since(at) < TIME_CRITICAL_FOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acknowledged(congestion: &Congestion, bytes: u64) -> News {
        News {
            outstanding_before: congestion.window(),
            acknowledged: bytes,
            any_acknowledgement: true,
            ..News::default()
        }
    }

    fn lost(outstanding_before: u64, lost: u64) -> News {
        News {
            outstanding_before,
            lost: Some(lost),
            any_acknowledgement: true,
            any_negative: true,
            ..News::default()
        }
    }

    const ALONE: Circumstances = Circumstances {
        sends_time_critical: false,
        must_yield: false,
        has_queue: true,
    };
    const CRITICAL: Circumstances = Circumstances {
        sends_time_critical: true,
        must_yield: true,
        has_queue: true,
    };
    const CLEAR: Circumstances = Circumstances {
        has_queue: false,
        ..CRITICAL
    };
    const YIELDING: Circumstances = Circumstances {
        sends_time_critical: false,
        must_yield: true,
        has_queue: true,
    };

    #[test]
    fn slow_start_adds_what_was_acknowledged_but_no_more_than_a_segment() {
        let mut congestion = Congestion::default();
        assert_eq!(congestion.window(), 3600);
        congestion.handle_news(acknowledged(&congestion, 700), ALONE, 1);
        assert_eq!(congestion.window(), 4300);
        congestion.handle_news(acknowledged(&congestion, 2400), ALONE, 1);
        assert_eq!(congestion.window(), 5500);
    }

    #[test]
    fn time_critical_slow_start_adds_a_quarter_and_yielding_has_none() {
        let mut congestion = Congestion::default();
        congestion.handle_news(acknowledged(&congestion, 801), CLEAR, 1);
        assert_eq!(congestion.window(), 3801);
        let mut congestion = Congestion::default();
        congestion.handle_news(acknowledged(&congestion, 3600), YIELDING, 1);
        // 3600 / 225 = 16 steps of 24 bytes: 384 a round trip.
        assert_eq!(congestion.window(), 3984);
    }

    #[test]
    fn a_window_that_is_not_full_does_not_grow() {
        let mut congestion = Congestion::default();
        let news = News {
            outstanding_before: 3599,
            ..acknowledged(&congestion, 3599)
        };
        congestion.handle_news(news, ALONE, 1);
        assert_eq!(congestion.window(), WINDOW_INITIAL);
    }

    #[test]
    fn avoidance_adds_768_bytes_a_round_trip() {
        let mut congestion = Congestion::default();
        congestion.handle_news(lost(40_000, 5), ALONE, 50);
        assert_eq!(congestion.window(), 20_000);
        let mut left = 20_000;
        while left > 0 {
            congestion.handle_news(acknowledged(&congestion, 1250), ALONE, 50);
            left -= 1250;
        }
        assert_eq!(
            congestion.window(),
            20_000 + 16 * 48 - 48,
            "within one step"
        );
    }

    #[test]
    fn loss_halves_or_takes_an_eighth() {
        for (outstanding, around, rest) in [
            (40_000, ALONE, 20_000),
            (40_000, CRITICAL, 35_000),
            (80_000, ALONE, 70_000),
            (80_000, YIELDING, 40_000),
            (4_000, ALONE, WINDOW_INITIAL),
        ] {
            let mut congestion = Congestion::default();
            congestion.handle_news(lost(outstanding, 7), around, 50);
            assert_eq!(congestion.window(), rest, "{outstanding} {around:?}");
            assert_eq!(congestion.threshold, rest);
        }
    }

    #[test]
    fn a_loss_without_a_queue_is_noise_unless_there_are_many() {
        let mut congestion = Congestion::default();
        for _ in 0..200 {
            congestion.handle_news(acknowledged(&congestion, 4800), CLEAR, 1);
        }
        let window = congestion.window();
        let one = |number| News {
            lost_bytes: 1200,
            ..lost(window, number)
        };
        // For other data, every loss is congestion.
        let mut bulk = congestion.clone();
        bulk.handle_news(one(7), YIELDING, 50);
        assert_eq!(bulk.window(), window / 2);
        // One in a hundred, and then four.
        let mut number = 10;
        for often in [100, 25] {
            for _ in 0..25 {
                congestion.handle_news(one(number), CLEAR, number + 1);
                number += 1;
                let rest = News {
                    outstanding_before: 0,
                    acknowledged: 1200 * (often - 1),
                    any_acknowledgement: true,
                    ..News::default()
                };
                congestion.handle_news(rest, CLEAR, number);
            }
            assert_eq!(congestion.window() == window, often == 100, "{often}");
        }
    }

    #[test]
    fn losses_of_one_window_count_once() {
        let mut congestion = Congestion::default();
        congestion.handle_news(lost(40_000, 7), ALONE, 50);
        congestion.handle_news(lost(30_000, 49), ALONE, 60);
        assert_eq!(congestion.window(), 20_000);
        congestion.handle_news(lost(20_000, 50), ALONE, 70);
        assert_eq!(congestion.window(), 10_000);
    }

    #[test]
    fn a_timeout_leaves_one_segment() {
        let mut congestion = Congestion::default();
        congestion.handle_timeout(true, 9);
        assert_eq!(congestion.window(), WINDOW_TIMED_OUT);
        congestion.handle_news(acknowledged(&congestion, 1200), ALONE, 9);
        assert_eq!(congestion.window(), WINDOW_INITIAL);
        congestion.handle_timeout(false, 9);
        assert_eq!(congestion.window(), WINDOW_INITIAL);
    }

    #[test]
    fn six_packets_go_out_between_acknowledgements() {
        let mut congestion = Congestion::default();
        for _ in 0..6 {
            assert!(congestion.allows(0, false));
            congestion.handle_sent();
        }
        assert!(!congestion.allows(0, false));
        assert!(congestion.allows(0, true));
        congestion.handle_news(acknowledged(&congestion, 0), ALONE, 7);
        assert!(congestion.allows(0, false));
    }

    #[test]
    fn bursts_grow_on_a_clear_path_and_more_slowly_after_a_loss() {
        let burst_after = |congestion: &mut Congestion, packets, has_queue| {
            let (around, mut sent) = (Circumstances { has_queue, ..ALONE }, 0);
            for _ in 0..packets {
                congestion.handle_news(acknowledged(congestion, SEGMENT), around, 7);
                sent = 0;
                while congestion.allows(0, false) {
                    congestion.handle_sent();
                    sent += 1;
                }
            }
            sent
        };
        let mut it = Congestion::default();
        assert_eq!(burst_after(&mut it, 320, true), BURST);
        assert_eq!(burst_after(&mut it, 320, false), BURST + 10);
        assert_eq!(burst_after(&mut it, 9999, false), BURST_NEAR);
        it.handle_news(
            News {
                lost: Some(3),
                ..News::default()
            },
            ALONE,
            7,
        );
        assert_eq!(burst_after(&mut it, 320, false), BURST + 5);
        // Single packets show nothing about bursts.
        let (mut it, clear) = (Congestion::default(), Circumstances::default());
        for _ in 0..9999 {
            it.handle_sent();
            it.handle_news(acknowledged(&it, SEGMENT), clear, 7);
        }
        assert_eq!(burst_after(&mut it, 1, false), BURST);
    }

    #[test]
    fn a_window_follows_its_burst_evenly_over_the_round_trip() {
        let mut congestion = Congestion::default();
        let second = Duration::from_secs(1);
        assert_eq!(congestion.pace(second), second / 3);
        for _ in 0..BURST {
            congestion.handle_sent();
        }
        assert!(!congestion.allows(3599, false));
        assert!(congestion.has_room(3599));
        assert!(!congestion.has_room(3600));
        congestion.handle_pace(2);
        for _ in 0..2 {
            assert!(congestion.allows(0, false));
            congestion.handle_sent();
        }
        assert!(!congestion.allows(0, false));
    }
}
