//! Pushes, pulls and transcodes.

use jobs::wire::{Failure, State, Status};
use jobs::{Listed, Scheduler};
use serde_json::{Value, json};

use crate::some;

/// All rules, each with its jobs. Of a URL it has only scheme and host.
#[must_use]
pub fn list(scheduler: &Scheduler) -> Value {
    let listed = scheduler.list();
    let mut jobs = listed.iter().peekable();
    let rules = scheduler.rules().iter().map(|it| {
        let own = std::iter::from_fn(|| jobs.next_if(|job| job.id.rule == it.name));
        json!({
            "name": it.name,
            "kind": it.kind.name(),
            "streams": it.streams.as_str(),
            "target": some(&it.target),
            "on_demand": it.on_demand,
            "configured": scheduler.is_configured(&it.name),
            "jobs": own.map(job).collect::<Vec<_>>(),
        })
    });
    json!({"rules": rules.collect::<Vec<_>>()})
}

fn job(listed: &Listed<'_>) -> Value {
    let mut status = listed.status.cloned().unwrap_or_else(|| Status {
        id: listed.id.clone(),
        ..Status::default()
    });
    if let Err(why) = listed.worker {
        (status.state, status.error) = (State::Waiting, Some(Failure::new("no_worker", why)));
    }
    let mut shown = status.show();
    shown["edge"] = json!(listed.worker.ok());
    shown
}
