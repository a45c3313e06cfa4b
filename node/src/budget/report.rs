//! Shows the budget to operators, as metrics and as a problem.

use std::fmt::Write as _;
use std::net::IpAddr;
use std::time::Duration;

use problems::Code;

use super::Budget;
use crate::metrics::{Metrics, catch_up, level};
use crate::problems::Problems;

/// Refusals count as one problem if they are at most this many times `problems.stall` apart.
const STALLS_REMEMBERED: u32 = 2;

/// If refusals continue for this long after a peak, the report uses current values instead of that peak.
const PEAK_REMEMBERED: Duration = Duration::from_secs(30);

/// A period in which the budget refuses charges. The report uses peak values, because the responsible clients are soon disconnected.
#[derive(Default)]
struct Shortage {
    /// The process's uptime when the shortage last occurred.
    last: Duration,
    measured: Peak,
    viewers: Peak,
    /// The address that held most at the peak of `viewers`, and its bytes.
    largest: Option<(IpAddr, u64)>,
}

#[derive(Default)]
struct Peak {
    bytes: u64,
    at: Duration,
}

impl Peak {
    /// Returns whether `bytes` replace the peak.
    fn note(&mut self, bytes: u64, has_refused: bool, now: Duration) -> bool {
        let is_new = bytes >= self.bytes || has_refused && now > self.at + PEAK_REMEMBERED;
        if is_new {
            *self = Self { bytes, at: now };
        }
        is_new
    }
}

impl Budget {
    /// Adds the budget to the metrics and problems of a node.
    pub fn report(&self, metrics: &Metrics, problems: &Problems) {
        let bytes = metrics.gauges(
            "selvage_memory_bytes",
            "The memory budget. `limit`: what the process may use; `measured`: what it uses; \
             `for_viewers`: what viewers may hold; `viewers`: what they hold.",
            &["part"],
        );
        let refusals = metrics.counter(
            "selvage_memory_refusals_total",
            "Requests of clients for memory that the budget has refused.",
        );
        let budget = self.clone();
        metrics.on_scrape(move || {
            let figures = budget.figures();
            for (part, value) in [
                ("limit", figures.limit),
                ("measured", figures.measured),
                ("for_viewers", figures.for_viewers),
                ("viewers", figures.viewers),
            ] {
                bytes.with_label_values(&[part]).set(level(value));
            }
            catch_up(&refusals, figures.refusals);
            std::future::ready(())
        });

        let (budget, mut counted) = (self.clone(), 0);
        let mut shortage: Option<Shortage> = None;
        problems.watch(move |inspection| {
            let (now, figures) = (inspection.now.uptime, budget.figures());
            let has_refused = std::mem::replace(&mut counted, figures.refusals) != figures.refusals;
            if has_refused || *budget.0.is_short.borrow() {
                let shortage = shortage.get_or_insert_default();
                shortage.last = now;
                shortage.measured.note(figures.measured, has_refused, now);
                if shortage.viewers.note(figures.viewers, has_refused, now) {
                    shortage.largest = budget.state().accounts.largest();
                }
            }
            shortage.take_if(|it| now > it.last + inspection.settings.stall * STALLS_REMEMBERED);
            if let Some(shortage) = &shortage {
                inspection.find_here(Code::MemoryShort, "", &budget.cause(shortage));
            }
        });
    }

    fn cause(&self, shortage: &Shortage) -> String {
        let state = self.state();
        let figures = state.accounts.figures();
        let mut cause = format!(
            "Memory is short, so viewers are refused. At the peak, the process used {} of the {} MiB that {} allows, and viewers held {} of their {} MiB.",
            shortage.measured.bytes >> 20,
            figures.limit >> 20,
            state.source,
            shortage.viewers.bytes >> 20,
            figures.for_viewers >> 20,
        );
        if let Some((address, bytes)) = shortage
            .largest
            .filter(|(_, bytes)| *bytes > figures.for_viewers / 8)
        {
            let _ = write!(cause, " Clients at {address} held {} MiB.", bytes >> 20);
        }
        cause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_value_replaces_a_peak_only_if_refusals_go_on_much_later() {
        let mut peak = Peak::default();
        for (bytes, has_refused, seconds, expected) in [
            (30, true, 0, 30),
            (90, false, 1, 90),
            (10, true, 20, 90),
            (10, false, 40, 90),
            (10, true, 41, 10),
        ] {
            peak.note(bytes, has_refused, Duration::from_secs(seconds));
            assert_eq!(peak.bytes, expected, "after {seconds} s");
        }
    }
}
