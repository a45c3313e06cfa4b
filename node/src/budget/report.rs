//! Shows the budget to operators, as metrics and as a problem.

use std::fmt::Write as _;
use std::time::Duration;

use problems::Code;

use super::Budget;
use crate::metrics::{Metrics, catch_up, level};
use crate::problems::Problems;

/// Refusals count as one problem if they are at most this many times `problems.stall` apart.
const STALLS_REMEMBERED: u32 = 2;

/// A shortage that outlasts the peak of its viewers by this time has another cause.
const PEAK_REMEMBERED: Duration = Duration::from_secs(30);

/// A time in which charges are refused.
#[derive(Default)]
struct Shortage {
    /// The process's uptime when the shortage last occurred.
    last: Duration,
    /// The most that viewers have held. The cause describes that moment, because closed clients soon hide who has caused it.
    peak: u64,
    peak_at: Duration,
    cause: String,
}

impl Budget {
    /// Adds the budget to the metrics and problems of a node.
    pub fn report(&self, metrics: &Metrics, problems: &Problems) {
        let bytes = metrics.gauges("selvage_memory_bytes", "Memory of the process: its limit, what was measured, what viewers may hold, and what they hold.", &["part"]);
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
                if figures.viewers >= shortage.peak || now > shortage.peak_at + PEAK_REMEMBERED {
                    shortage.peak_at = now;
                    (shortage.peak, shortage.cause) = (figures.viewers, budget.cause());
                }
            }
            shortage.take_if(|it| now > it.last + inspection.settings.stall * STALLS_REMEMBERED);
            if let Some(shortage) = &shortage {
                inspection.find_here(Code::MemoryShort, "", &shortage.cause);
            }
        });
    }

    fn cause(&self) -> String {
        let state = self.state();
        let figures = state.accounts.figures();
        let mut cause = format!(
            "Memory is short, so viewers are refused. At the viewers' recent peak, the process used {} of the {} MiB that {} allows, and viewers held {} of their {} MiB.",
            figures.measured >> 20,
            figures.limit >> 20,
            state.source,
            figures.viewers >> 20,
            figures.for_viewers >> 20,
        );
        let largest = state.accounts.largest();
        if let Some((address, bytes)) =
            largest.filter(|(_, bytes)| *bytes > figures.for_viewers / 8)
        {
            let _ = write!(cause, " Clients at {address} held {} MiB.", bytes >> 20);
        }
        cause
    }
}
