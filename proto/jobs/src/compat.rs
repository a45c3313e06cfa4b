//! Exchanges under a leader that does not schedule them.
//!
//! Last needed for release 0.3.0.
//!
//! An origin of 0.3.0 ignores [`Report::exchanges`], so its plans offer no exchange. Every edge then acts as the worker
//! of its own exchanges, and their leases decide which edge runs each. Edges of 0.3.0 use the same leases.

use crate::wire::{JobId, Offer, Plan, Report, Role};

/// Adds an offer for each exchange of an edge's report that the edge's plan lacks.
pub fn offer_exchanges(plan: &mut Plan, report: &Report) {
    for (rule, stream) in &report.exchanges {
        if plan.offers.iter().all(|it| it.id.rule != *rule) {
            plan.offers.push(Offer {
                id: JobId {
                    rule: rule.clone(),
                    stream: stream.clone(),
                },
                role: Role::Worker,
                ..Offer::default()
            });
        }
    }
}
