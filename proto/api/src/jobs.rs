//! Pushes, pulls and transcodes.

use ::problems::{Problem, Severity};
use jobs::wire::{Failure, State, Status};
use jobs::{Kind, Listed, Scheduler};
use serde_json::{Value, json};

use crate::problems::Known;
use crate::some;

/// All rules, each with its jobs. Of a URL it has only scheme and host.
#[must_use]
pub fn list(scheduler: &Scheduler, known: &Known) -> Value {
    let problems = known.by_stream();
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
            "paused": scheduler.is_paused(&it.name),
            "jobs": own.map(|listed| job(listed, it.kind, problems.get(listed.id.stream.as_str()))).collect::<Vec<_>>(),
        })
    });
    // The operator has not added the default fallback, so it is listed only while it acts.
    let acts = |job: &Value| job["state"] != State::Idle.name();
    let is_shown = |rule: &Value| {
        rule["name"] != jobs::fallback::DEFAULT_RULE
            || rule["jobs"]
                .as_array()
                .is_some_and(|jobs| jobs.iter().any(acts))
    };
    json!({"rules": rules.filter(is_shown).collect::<Vec<_>>()})
}

/// The body of the refusal of a rule that would be accepted with `confirm_host`.
#[must_use]
pub fn unconfirmed(host: &str) -> Value {
    let message = format!(
        "{host} is not in jobs.hosts. If this server shall connect to it, confirm the host: \
         add --confirm-host to the command, or \"confirm_host\": true to the request"
    );
    json!({"error": {"code": "refused", "message": message, "confirm_host": host}})
}

/// `problems` are those of the job's stream.
fn job(listed: &Listed<'_>, kind: Kind, problems: Option<&Vec<&Problem>>) -> Value {
    let mut status = listed.status.cloned().unwrap_or_else(|| Status {
        id: listed.id.clone(),
        ..Status::default()
    });
    if let (Err(why), false) = (listed.worker, listed.is_held) {
        (status.state, status.error) = (State::Waiting, Some(Failure::new("no_worker", why)));
    }
    // A fallback covers only an encoder that its worker has seen. The default fallback stays idle here, because any
    // other state would add it to the list at the start of each stream.
    let is_unready = kind == Kind::Fallback
        && status.memo.is_none()
        && listed.id.rule != jobs::fallback::DEFAULT_RULE;
    if is_unready && status.state == State::Idle {
        status.state = State::Connecting;
    }
    let mut shown = status.show();
    shown["edge"] = json!(listed.worker.ok());
    // The result of a running pull is the publish of its stream.
    let publishes = kind == Kind::Pull && status.state == State::Running;
    let is_own = |it: &&&Problem| match it.subject.kind.as_str() {
        "job" => it.subject.name == listed.id.rule,
        kind => publishes && kind == "stream",
    };
    let own: Vec<_> = problems.into_iter().flatten().filter(is_own).collect();
    // After a failure, a job runs again for a while before its problem ends.
    let stands = |it: &&&Problem| {
        it.severity == Severity::Critical && it.code != ::problems::Code::JobFailed.name()
    };
    if status.state == State::Running && (status.is_stalled || own.iter().any(stands)) {
        shown["state"] = "stalled".into();
    }
    shown["problems"] = own.iter().map(|it| it.show()).collect();
    shown
}

#[cfg(test)]
mod tests {
    use jobs::fallback::Memo;
    use jobs::wire::JobId;

    use super::*;

    #[test]
    fn a_fallback_is_idle_only_after_its_worker_has_seen_the_encoder() {
        let id = JobId {
            rule: "slate".to_owned(),
            stream: "live/a".to_owned(),
        };
        let state = |status: Option<&Status>| {
            let listed = Listed {
                id: &id,
                worker: Ok("edge-0"),
                status,
                is_held: false,
            };
            job(&listed, Kind::Fallback, None)["state"].clone()
        };
        let watching = Status {
            memo: Some(Memo::default()),
            ..Status::default()
        };
        assert_eq!(state(None), "connecting");
        assert_eq!(state(Some(&Status::default())), "connecting");
        assert_eq!(state(Some(&watching)), "idle");
    }
}
