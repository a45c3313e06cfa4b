//! One job at one worker. Each step of a test is followed by the actions and the events that it causes.
#![allow(
    clippy::disallowed_methods,
    reason = "a test needs one instant to count from"
)]

use std::sync::Arc;
use std::time::{Duration, Instant};

use ledger::lease::Standing;
use model::{Epoch, StreamKey, VhostName};
use problems::{Code, Inspection, Settings};
use selvage_jobs::endpoint::Host;
use selvage_jobs::runner::{Action, Event};
use selvage_jobs::wire::{Failure, Offer, Role, State};
use selvage_jobs::{BUSY, Definition, Kind, Rule, Runner, is_busy};

const SECOND: Duration = Duration::from_secs(1);

/// A worker whose Raft log answers when the test says so.
struct Worker {
    runner: Runner,
    lease: Standing,
    zero: Instant,
    elapsed: Duration,
}

fn rule(kind: Kind, streams: &str, url: &str) -> Rule {
    let definition = Definition {
        kind,
        on_demand: streams.ends_with('*'),
        streams: streams.to_owned(),
        urls: vec![url.into()],
        ..Definition::default()
    };
    Rule::new(definition).unwrap()
}

fn push() -> Rule {
    rule(Kind::Push, "live/a", "rtmp://a/b/c")
}

fn exchange() -> Rule {
    let stream = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
    Rule::exchange(&stream, "hall", "into-group", "a")
}

fn offer(role: Role) -> Offer {
    Offer {
        role,
        ..Offer::default()
    }
}

impl Worker {
    fn new(rule: &Rule, offer: Offer) -> Self {
        let zero = Instant::now();
        Self {
            runner: Runner::new(rule, offer, Arc::default(), 7, zero),
            lease: Standing::Undecided,
            zero,
            elapsed: Duration::ZERO,
        }
    }

    /// A worker whose first attempt has begun under the epoch 5.
    fn begun(rule: &Rule, offer: Offer) -> Self {
        let mut worker = Self::new(rule, offer);
        assert_eq!(worker.poll(), "acquire");
        assert_eq!(worker.grant(5), "begin, report");
        worker
    }

    fn now(&self) -> Instant {
        self.zero + self.elapsed
    }

    /// The actions that are due, and then the events.
    fn poll(&mut self) -> String {
        let (now, mut all) = (self.now(), Vec::new());
        while let Some(action) = self.runner.poll_action(&self.lease, now) {
            if action == Action::Release {
                self.lease = Standing::Undecided;
            }
            all.push(match action {
                Action::Begin { resumes: true } => "resume".to_owned(),
                Action::Begin { resumes: false } => "begin".to_owned(),
                Action::Acquire | Action::Release | Action::Abort => format!("{action:?}"),
            });
        }
        let again = |is_repeated| if is_repeated { " again" } else { "" };
        while let Some(event) = self.runner.poll_event() {
            all.push(match event {
                Event::Entered(state) => state.name().to_owned(),
                Event::Changed => "report".to_owned(),
                Event::Began { is_repeated } => format!("began{}", again(is_repeated)),
                Event::Ended => "ended".to_owned(),
                Event::Failed {
                    failure,
                    is_repeated,
                } => {
                    format!("failed{} ({})", again(is_repeated), failure.code)
                }
                Event::Fault {
                    failure,
                    is_repeated,
                } => {
                    format!("fault{} ({})", again(is_repeated), failure.code)
                }
            });
        }
        all.join(", ").to_lowercase()
    }

    fn after(&mut self, call: impl FnOnce(&mut Runner, Instant)) -> String {
        let now = self.now();
        call(&mut self.runner, now);
        self.poll()
    }

    fn wait(&mut self, time: Duration) -> String {
        self.elapsed += time;
        self.poll()
    }

    fn pause(&self) -> Duration {
        self.runner.deadline().unwrap() - self.now()
    }

    fn learn(&mut self, lease: Standing) -> String {
        self.lease = lease;
        self.poll()
    }

    /// The Raft log confirms the lease for 2 s.
    fn grant(&mut self, epoch: u64) -> String {
        let (epoch, until) = (Epoch(epoch), self.now() + 2 * SECOND);
        self.learn(Standing::Held { epoch, until })
    }

    fn enter(&mut self, state: State) -> String {
        self.after(|it, now| it.handle_state(state, now))
    }

    fn fail(&mut self, code: &str) -> String {
        self.after(|it, now| it.handle_end(Err(Failure::new(code, "why")), now))
    }

    fn assign(&mut self, role: Role) -> String {
        assert!(self.runner.handle_offer(&offer(role), Arc::default()));
        self.poll()
    }

    /// Waits for the end of the back-off, and confirms the lease.
    fn retry(&mut self) {
        self.elapsed += self.pause();
        assert!(matches!(&self.grant(5)[..], "begin" | "resume"));
    }

    fn findings(&mut self) -> Vec<Code> {
        let mut inspection = Inspection {
            node: "edge-0".to_owned(),
            settings: Settings::default(),
            now: problems::Now {
                uptime: self.elapsed,
                wall_ms: 0,
            },
            findings: Vec::new(),
        };
        self.runner.inspect(0, &mut inspection);
        inspection.findings.iter().map(|it| it.code).collect()
    }
}

#[test]
fn an_attempt_begins_only_under_a_confirmed_lease() {
    let mut worker = Worker::new(&push(), Offer::default());
    assert_eq!(worker.poll(), "acquire");
    assert_eq!(worker.learn(Standing::Occupied), "");
    let (epoch, until) = (Epoch(5), worker.now());
    assert_eq!(worker.learn(Standing::Held { epoch, until }), "report");
    assert!(worker.runner.awaits_confirmation());
    assert_eq!(worker.wait(SECOND), "");
    assert_eq!(worker.grant(5), "resume");
    assert!(!worker.runner.awaits_confirmation());
}

#[test]
fn an_attempt_outlasts_its_lease_and_ends_for_a_successor() {
    let mut worker = Worker::begun(&push(), Offer::default());
    assert_eq!(worker.enter(State::Running), "running, began");
    assert_eq!(worker.wait(600 * SECOND), "");
    assert_eq!(worker.after(|it, _| it.handle_successor(4)), "");
    // The lease has expired, and is granted again.
    assert_eq!(worker.learn(Standing::Undecided), "");
    assert_eq!(worker.grant(9), "report");
    assert_eq!(worker.after(|it, _| it.handle_successor(8)), "");
    assert_eq!(
        worker.learn(Standing::Occupied),
        "abort, release, acquire, failed (lease), waiting, ended, report"
    );
    assert_eq!(worker.grant(12), "resume, report");
    assert_eq!(
        worker.after(|it, _| it.handle_successor(13)),
        "abort, release, acquire, failed again (lease), report"
    );
    assert_eq!(worker.runner.status().epoch, 0);
}

#[test]
fn pauses_double_up_to_the_longest_and_begin_again_after_a_minute_of_work() {
    let mut worker = Worker::begun(&push(), Offer::default());
    let seconds = [0, 0, 0, 0, 0, 0, 0, 59, 60];
    for (worked, most) in seconds
        .into_iter()
        .zip([0.05, 1., 2., 4., 8., 16., 30., 30., 0.05])
    {
        worker.wait(worked * SECOND);
        worker.fail("refused");
        let pause = worker.pause().as_secs_f64();
        assert!((0.75 * most..=most).contains(&pause), "{pause} for {most}");
        assert_eq!(worker.grant(5), "");
        worker.retry();
    }
}

#[test]
fn a_job_that_somebody_waits_for_pauses_4_s_at_most() {
    let on_demand = rule(Kind::Pull, "cams/*", "rtmp://a/b/{name}");
    let listener = rule(Kind::Pull, "live/a", "srt://0.0.0.0:9000?mode=listener");
    for rule in [on_demand, listener, exchange()] {
        assert_eq!(selvage_jobs::runner::longest_pause(&rule), 4 * SECOND);
    }
}

#[test]
fn a_busy_destination_is_tried_every_2_s() {
    let mut worker = Worker::begun(&push(), Offer::default());
    for _ in 0..10 {
        worker.fail(BUSY);
        assert_eq!(worker.pause(), 2 * SECOND);
        worker.retry();
    }
    assert!(is_busy("NetStream.Publish.BadName", "Already publishing"));
    assert!(!is_busy("NetStream.Publish.BadName", "Invalid stream key"));
}

#[test]
fn a_failed_trial_waits_until_the_scheduler_has_withdrawn_it() {
    let trial = Offer {
        is_trial: true,
        ..Offer::default()
    };
    let mut worker = Worker::begun(&rule(Kind::Pull, "cams/*", "rtmp://a/b/{name}"), trial);
    assert_eq!(worker.fail("absent"), "failed (absent), waiting");
    assert_eq!(worker.pause(), 4 * SECOND);
    worker.retry();
    assert_eq!(worker.after(|it, now| it.handle_end(Ok(()), now)), "idle");
    assert!(worker.pause() < SECOND);
}

#[test]
fn a_restart_ends_the_attempt_or_the_back_off_and_keeps_the_lease() {
    let mut worker = Worker::begun(&push(), Offer::default());
    assert_eq!(worker.after(|it, _| it.restart()), "abort");
    assert_eq!(worker.wait(SECOND / 20), "begin");
    worker.fail(BUSY);
    assert_eq!(worker.after(|it, _| it.restart()), "");
    assert_eq!(worker.wait(SECOND / 20), "begin");
    assert_eq!(worker.runner.status().failures, 1);
}

#[test]
fn a_failed_job_says_when_its_next_attempt_lacks_a_majority() {
    let mut worker = Worker::begun(&push(), Offer::default());
    worker.wait(60 * SECOND);
    assert_eq!(worker.fail("refused"), "failed (refused), waiting");
    assert_eq!(worker.wait(SECOND), "");
    assert_eq!(worker.pause(), 5 * SECOND);
    assert_eq!(worker.wait(5 * SECOND), "fault (lease), report");
    assert_eq!(worker.wait(5 * SECOND), "fault again (lease)");
    assert_eq!(worker.grant(5), "resume");

    let mut new = Worker::new(&push(), Offer::default());
    assert_eq!(new.poll(), "acquire");
    assert_eq!(new.wait(5 * SECOND), "");
}

#[test]
fn a_failure_is_news_after_another_reason_or_a_recovery() {
    let mut worker = Worker::begun(&push(), Offer::default());
    assert_eq!(worker.enter(State::Connecting), "connecting");
    assert_eq!(worker.fail("refused"), "failed (refused), waiting");
    worker.retry();
    assert_eq!(worker.enter(State::Running), "running, began");
    assert_eq!(
        worker.fail("refused"),
        "failed again (refused), waiting, ended"
    );
    worker.retry();
    assert_eq!(worker.enter(State::Running), "running, began again");
    worker.wait(5 * SECOND);
    assert_eq!(worker.fail("refused"), "failed (refused), waiting, ended");
    worker.retry();
    assert_eq!(worker.fail("closed"), "failed (closed)");
    worker.retry();
    assert_eq!(worker.enter(State::Running), "running, began");
    assert_eq!(worker.enter(State::Running), "");
    assert_eq!(worker.runner.entered(), worker.now());
    assert_eq!(worker.after(Runner::stop), "idle, ended");
}

#[test]
fn an_exchange_wants_the_lease_only_as_the_worker_and_outside_its_back_off() {
    let mut worker = Worker::new(&exchange(), offer(Role::Standby));
    assert_eq!(worker.wait(SECOND), "");
    assert_eq!(worker.runner.deadline(), None);
    assert_eq!(worker.assign(Role::Worker), "acquire");
    assert_eq!(worker.grant(5), "resume, report");
    assert_eq!(
        worker.fail("port"),
        "release, failed (port), waiting, report"
    );
    assert_eq!(worker.wait(SECOND), "acquire, idle");
    assert_eq!(worker.grant(6), "resume, report");
    assert_eq!(worker.enter(State::Running), "running, began");
    assert_eq!(
        worker.assign(Role::Reserve),
        "abort, release, report, idle, ended"
    );
}

#[test]
fn an_exchange_that_has_moved_reports_its_back_off_until_the_end() {
    let mut worker = Worker::begun(&exchange(), Offer::default());
    worker.fail(BUSY);
    assert_eq!(worker.assign(Role::Reserve), "");
    assert_eq!(worker.wait(SECOND), "");
    assert_eq!(worker.wait(SECOND), "idle");
}

#[test]
fn the_list_of_hosts_restricts_only_rules_from_the_api() {
    let host = |name: &str| Host {
        name: name.to_owned(),
        port: 443,
    };
    let (mut runner, listed) = (
        Worker::new(&push(), Offer::default()).runner,
        ["a".to_owned()],
    );
    assert!(runner.may_reach(&host("b")) && !runner.is_listed(&host("b")));
    let stored = Offer {
        stored: Some(push().definition),
        ..Offer::default()
    };
    assert!(!runner.handle_offer(&stored, listed.into()));
    assert!(runner.may_reach(&host("a")) && !runner.may_reach(&host("b")));
}

#[test]
fn a_job_without_a_lease_is_stalled_unless_it_stands_by() {
    for (role, expected) in [
        (Role::Worker, vec![Code::JobStalled]),
        (Role::Standby, vec![]),
    ] {
        let mut worker = Worker::new(&push(), offer(role));
        assert_eq!(worker.findings(), []);
        worker.wait(8 * SECOND);
        assert_eq!(worker.findings(), expected);
    }
}

#[test]
fn a_timeout_is_a_finding_at_once_and_another_failure_is_not() {
    for (has_stalled, expected) in [(true, vec![Code::JobFailed]), (false, vec![])] {
        let mut worker = Worker::begun(&push(), Offer::default());
        if has_stalled {
            worker.runner.handle_stall();
        }
        worker.fail("ffmpeg");
        assert_eq!(worker.findings(), expected);
    }
}
