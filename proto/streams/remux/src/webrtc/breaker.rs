//! Stops the media for a viewer whose line cannot carry it. Packets would otherwise crowd out all other traffic there (RFC 8083).

/// A report is bad if more than one packet of so many is lost. Retransmissions repair less than that.
const LOST_ONE_IN: u64 = 5;

/// So many bad reports in a row end a session. A viewer with renditions has stepped down long before.
const BAD_REPORTS_MAX: u8 = 3;

/// Fewer packets say nothing about a line.
const PACKETS_MIN: u64 = 50;

/// The circuit breaker of one viewer.
#[derive(Debug, Default)]
pub struct Breaker {
    before: Option<(u64, u64)>,
    bad_reports: u8,
}

impl Breaker {
    /// Takes the totals of the viewer's last reception report, which may be the same as before. Returns whether the session must end.
    pub fn trips(&mut self, expected: u64, lost: u64) -> bool {
        let before = *self.before.get_or_insert((expected, lost));
        let more = expected.wrapping_sub(before.0);
        if more >= PACKETS_MIN {
            let is_bad = lost.saturating_sub(before.1) > more / LOST_ONE_IN;
            self.bad_reports = if is_bad {
                self.bad_reports.saturating_add(1)
            } else {
                0
            };
            self.before = Some((expected, lost));
        }
        self.bad_reports >= BAD_REPORTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The index of the report that trips. Each has 1,000 further packets, of which so many are lost, and is seen twice.
    fn trips_at(losses: &[u64]) -> Option<usize> {
        let (mut breaker, mut totals) = (Breaker::default(), (u64::MAX - 1_500, 7));
        breaker.trips(totals.0, totals.1);
        losses.iter().position(|lost| {
            totals = (totals.0.wrapping_add(1_000), totals.1 + lost);
            breaker.trips(totals.0, totals.1) | breaker.trips(totals.0, totals.1)
        })
    }

    #[test]
    fn only_lasting_heavy_loss_ends_a_session() {
        assert_eq!(trips_at(&[0, 500, 210, 500]), Some(3));
        assert_eq!(trips_at(&[900, 900, 0, 900, 900, 200]), None);
        assert_eq!(trips_at(&[150; 20]), None);
    }
}
