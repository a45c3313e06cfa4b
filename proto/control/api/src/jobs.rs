//! Pushes, pulls and transcodes.

use ::problems::{Problem, Severity};
use jobs::wire::{Failure, Link, State, Status};
use jobs::{Kind, Scheduler};

use crate::owned;
use crate::problems::Known;
use crate::response::{ErrorBody, ErrorCode, Job, JobError, JobState, Rule, Rules, SrtLink};

/// All rules, each with its jobs. Of a URL it has only scheme and host.
#[must_use]
pub fn list(scheduler: &Scheduler, known: &Known) -> Rules {
    let problems = known.by_stream();
    let rules = scheduler.rules().iter().map(|it| {
        let first = known.jobs.partition_point(|job| job.id.rule < it.name);
        let own = known.jobs[first..]
            .iter()
            .take_while(|job| job.id.rule == it.name);
        let show =
            |listed: &reports::Job| job(listed, it.kind, problems.get(listed.id.stream.as_str()));
        Rule {
            name: it.name.clone(),
            kind: it.kind.into(),
            streams: it.streams.as_str().to_owned(),
            target: owned(&it.target),
            on_demand: it.on_demand,
            configured: scheduler.is_configured(&it.name),
            paused: scheduler.is_paused(&it.name),
            off: scheduler.is_off(&it.name),
            jobs: own.map(show).collect(),
        }
    });
    // The operator has not added the default fallback, so it is listed only while it acts.
    let acts = |job: &Job| job.state != JobState::Idle;
    let is_shown =
        |rule: &Rule| rule.name != jobs::fallback::DEFAULT_RULE || rule.jobs.iter().any(acts);
    Rules {
        rules: rules.filter(is_shown).collect(),
    }
}

/// The body of the refusal of a rule that would be accepted with `confirm_host`.
#[must_use]
pub fn unconfirmed(host: &str) -> ErrorBody {
    let message = format!(
        "{host} is not in jobs.hosts. If this server shall connect to it, confirm the host: \
         add --confirm-host to the command, or \"confirm_host\": true to the request"
    );
    let mut body = ErrorBody::new(ErrorCode::Refused, message);
    body.error.confirm_host = Some(host.to_owned());
    body
}

/// `problems` are those of the job's stream.
fn job(listed: &reports::Job, kind: Kind, problems: Option<&Vec<&Problem>>) -> Job {
    let mut status = listed.status.clone().unwrap_or_else(|| Status {
        id: listed.id.clone(),
        ..Status::default()
    });
    if let (Err(why), false) = (&listed.worker, listed.is_held) {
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
    let is_stalled =
        status.state == State::Running && (status.is_stalled || own.iter().any(stands));
    let state = match is_stalled {
        true => JobState::Stalled,
        false => status.state.into(),
    };
    Job {
        stream: status.id.stream,
        edge: listed.worker.clone().ok(),
        state: state.into(),
        problems: own.into_iter().copied().collect(),
        since: status.since,
        failures: status.failures,
        bytes: status.bytes,
        skips: status.skips,
        lag_ms: status.lag_ms,
        srt: status.srt.map(SrtLink::from),
        error: (status.error).map(|Failure { code, message }| JobError { code, message }),
    }
}

impl From<State> for JobState {
    fn from(state: State) -> Self {
        match state {
            State::Idle => Self::Idle,
            State::Connecting => Self::Connecting,
            State::Running => Self::Running,
            State::Waiting => Self::Waiting,
        }
    }
}

impl From<Link> for SrtLink {
    fn from(link: Link) -> Self {
        Self {
            latency_ms: link.latency_ms,
            round_trip_ms: link.round_trip_ms,
            lost_packets: link.lost_packets,
            repaired_packets: link.repaired_packets,
            dropped_packets: link.dropped_packets,
            dropped_frames: None,
            encrypted: None,
        }
    }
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
            let listed = reports::Job {
                id: id.clone(),
                worker: Ok("edge-0".to_owned()),
                status: status.cloned(),
                is_held: false,
            };
            job(&listed, Kind::Fallback, None).state
        };
        let watching = Status {
            memo: Some(Memo::default()),
            ..Status::default()
        };
        assert_eq!(state(None), JobState::Connecting);
        assert_eq!(state(Some(&Status::default())), JobState::Connecting);
        assert_eq!(state(Some(&watching)), JobState::Idle);
    }
}
