//! Judges the network path of a connection that repairs lost packets, as SRT does.

use crate::code::Code;
use crate::inspection::{Counted, Inspection};
use crate::problem::Subject;

/// What a connection has measured since it began.
#[derive(Clone, Copy, Debug, Default)]
pub struct Figures {
    /// How long a lost packet is waited for.
    pub latency_ms: u32,
    /// 0 until it is measured.
    pub round_trip_ms: u32,
    /// Packets that were given up.
    pub dropped_packets: u64,
}

/// Follows one connection.
#[derive(Debug, Default)]
pub struct Watch {
    dropped: Counted,
}

/// With fewer round trips in the latency, a repair that is lost cannot be repeated in time.
const ROUND_TRIPS_MIN: u32 = 3;

impl Watch {
    /// `subject` returns the stream or the job that has the connection.
    pub fn inspect(
        &mut self,
        figures: Figures,
        subject: &dyn Fn() -> Subject,
        inspection: &mut Inspection,
    ) {
        let Figures {
            latency_ms,
            round_trip_ms,
            dropped_packets,
        } = figures;
        let stall = inspection.settings.stall;
        let whole_for = self.dropped.still_for(dropped_packets, inspection);
        if dropped_packets > 0 && whole_for < stall {
            let cause = format!(
                "Packets are lost for good, {dropped_packets} so far, so frames are missing. \
                 The latency is {latency_ms} ms, and the round trip {round_trip_ms} ms."
            );
            inspection.find(Code::PacketsLost, subject(), &cause);
        }
        if latency_ms < round_trip_ms.saturating_mul(ROUND_TRIPS_MIN) {
            let cause = format!(
                "The SRT latency of {latency_ms} ms is less than three round trips of {round_trip_ms} ms, \
                 so lost packets may not be repaired in time."
            );
            inspection.find(Code::SrtLatency, subject(), &cause).confirm = stall;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::{Now, Settings};

    fn codes(
        watch: &mut Watch,
        seconds: u64,
        round_trip_ms: u32,
        dropped_packets: u64,
    ) -> Vec<Code> {
        let mut inspection = Inspection {
            node: "edge".to_owned(),
            settings: Settings::default(),
            now: Now {
                uptime: Duration::from_secs(seconds),
                wall_ms: 0,
            },
            findings: Vec::new(),
        };
        let figures = Figures {
            latency_ms: 120,
            round_trip_ms,
            dropped_packets,
        };
        watch.inspect(figures, &|| Subject::stream("live/a"), &mut inspection);
        inspection.findings.iter().map(|it| it.code).collect()
    }

    #[test]
    fn dropped_packets_are_a_finding_until_none_follows_for_a_while() {
        let mut watch = Watch::default();
        assert_eq!(codes(&mut watch, 0, 10, 0), []);
        assert_eq!(codes(&mut watch, 20, 10, 3), [Code::PacketsLost]);
        assert_eq!(codes(&mut watch, 27, 10, 3), [Code::PacketsLost]);
        assert_eq!(codes(&mut watch, 28, 10, 3), []);
        assert_eq!(codes(&mut watch, 29, 10, 4), [Code::PacketsLost]);
    }

    #[test]
    fn the_latency_must_hold_three_round_trips() {
        let mut watch = Watch::default();
        assert_eq!(codes(&mut watch, 0, 0, 0), []);
        assert_eq!(codes(&mut watch, 1, 40, 0), []);
        assert_eq!(codes(&mut watch, 2, 41, 0), [Code::SrtLatency]);
    }
}
