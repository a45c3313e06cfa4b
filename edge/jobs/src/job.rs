//! Drives the [`Runner`] of one job: holds its lease and its attempt, and passes the attempt's progress to it.

mod events;

use std::future::{pending, ready};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use jobs::endpoint::Host;
use jobs::limits::CONFIRMED_WITHIN;
use jobs::memory::Price;
use jobs::runner::{Action, unconfirmed_lease};
use jobs::wire::{Failure, Link, Offer, Role, State, Status};
use jobs::{Kind, Rule, Runner};
use model::{StreamKey, VhostName};
use node::budget::Permit;
use node::problems::Problems;
use node::task::Boxed;
use node::telemetry::SpanPlace;
use node_lease::Leases;
use parking_lot::Mutex;
use problems::{Inspection, Tracing};
use tokio::sync::Notify;
use tracing::warn;

use self::events::Spans;
use super::exchange::Exchanges;
use super::failures::Failures;
use super::lease::JobLease;
use super::losses::Losses;
use super::permits::{BufferPermit, ChildPermit, Permits};
use edge_access::Gate;
use edge_cluster::streams;
use edge_config::Jobs;
use edge_egress::Readers;
use edge_ingest::Ingests;
use node::clock::sleep_until;

/// What jobs need of their edge.
pub struct Context {
    pub settings: Jobs,
    pub streams: streams::Handle,
    pub readers: Readers,
    pub ingests: Ingests,
    /// See [`JobLease::leases`].
    pub leases: Option<Leases>,
    pub gate: Gate,
    pub exchanges: Exchanges,
    pub failures: Failures,
    pub problems: Problems,
    pub permits: Permits,
    pub cursors: super::Cursors,
    pub recordings: edge_egress::Recordings,
    pub clips: super::Clips,
    pub posters: Arc<edge_cluster::posters::Posters>,
}

/// See the [module](self).
pub(super) struct Job {
    pub(super) rule: Rule,
    pub(super) stream: StreamKey,
    pub(super) context: Arc<Context>,
    /// See [`problems::job::Progress::wrong_passphrases`]. The task that reads FFmpeg's messages counts here, too.
    pub(super) wrong_passphrases: Arc<AtomicU64>,
    pub(super) losses: Losses,
    /// For each URL of the rule, who reads it if it is a camera's.
    pub(super) readers: Vec<Mutex<jobs::pull::Readers>>,
    lease: JobLease,
    runner: Mutex<Runner>,
    /// Locked after `runner`.
    spans: Mutex<Spans>,
    /// The worker has told the runner something that may cause an action.
    changed: Notify,
}

/// One attempt. Dropping it closes its connections and ends its processes.
pub(super) type Attempt<'a> = Boxed<'a, Result<(), Failure>>;

/// What one kind of job does during its attempts and between them.
pub(super) trait Work<'a>: Send {
    /// Begins an attempt. See [`Action::Begin`] for `resumes`.
    fn attempt(&mut self, resumes: bool) -> Attempt<'a>;

    /// Prepares the next attempt while there is none. The future is dropped whenever the lease or the role changes.
    fn wait(&mut self, _role: Role) -> Boxed<'_, !> {
        Box::pin(pending())
    }
}

/// Attempts that need no preparation.
impl<'a, F: FnMut() -> Attempt<'a> + Send> Work<'a> for F {
    fn attempt(&mut self, _resumes: bool) -> Attempt<'a> {
        self()
    }
}

impl Job {
    /// `hosts` is the worker's `jobs.hosts`. Returns `None` if the offer names no stream.
    pub(super) fn new(
        offer: Offer,
        rule: Rule,
        hosts: &Arc<[String]>,
        context: Arc<Context>,
    ) -> Option<Self> {
        let stream = StreamKey::at_path(VhostName::default_vhost(), &offer.id.stream).ok()?;
        let seed = u64::from_be_bytes(client::random_bytes());
        Some(Self {
            lease: JobLease {
                leases: context.leases.clone(),
                name: rule.about.lease(&stream.path()),
            },
            runner: Mutex::new(Runner::new(
                &rule,
                offer,
                hosts.clone(),
                seed,
                Instant::now(),
            )),
            readers: rule.endpoints.iter().map(|_| Mutex::default()).collect(),
            stream,
            rule,
            context,
            wrong_passphrases: Arc::default(),
            losses: Losses::default(),
            spans: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Carries out the runner's actions until the future is dropped.
    pub(super) async fn run<'a>(&'a self, work: &mut dyn Work<'a>) {
        let mut _request = None;
        // Declared after the request, so that dropping the future closes the connections before it gives the lease back.
        let mut attempt = None;
        loop {
            let polled = Instant::now();
            let standing = self.lease.standing(polled);
            let (action, role, awaits_confirmation, deadline) = self.change(|it| {
                let action = it.poll_action(&standing, polled);
                (
                    action,
                    it.status().role,
                    it.awaits_confirmation(),
                    it.deadline(),
                )
            });
            if let Some(action) = action {
                match action {
                    Action::Acquire => _request = self.lease.request(),
                    Action::Release => _request = None,
                    Action::Begin { resumes } => attempt = Some(self.begin(work, resumes)),
                    Action::Abort => attempt = None,
                }
                continue;
            }
            let is_idle = attempt.is_none();
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                () = self.lease.changed(&standing) => {}
                () = self.lease.confirmed(), if awaits_confirmation => {}
                () = sleep_until(deadline) => {}
                Some(result) = async { Some(attempt.as_mut()?.await) } => {
                    attempt = None;
                    self.change(|it| it.handle_end(result, Instant::now()));
                }
                never = work.wait(role), if is_idle => match never {},
            }
        }
    }

    /// An attempt holds a permit, and fails at once without one.
    fn begin<'a>(&self, work: &mut dyn Work<'a>, resumes: bool) -> Attempt<'a> {
        let permit = match self.connection_permit() {
            Ok(permit) => permit,
            Err(refusal) => return Box::pin(ready(Err(refusal))),
        };
        let attempt = work.attempt(resumes);
        Box::pin(async move {
            let _permit = permit;
            attempt.await
        })
    }

    /// Calls the runner, and passes on its events.
    fn change<T>(&self, call: impl FnOnce(&mut Runner) -> T) -> T {
        let mut runner = self.runner.lock();
        let result = call(&mut runner);
        while let Some(event) = runner.poll_event() {
            self.announce(&runner.status().id.stream, event);
        }
        result
    }

    /// The job is offered again.
    pub(super) fn update(&self, offer: &Offer, hosts: &Arc<[String]>) {
        if self.change(|it| it.handle_offer(offer, hosts.clone())) {
            self.changed.notify_one();
        }
    }

    /// See [`Runner::restart`].
    pub(super) fn restart(&self) {
        self.change(Runner::restart);
        self.changed.notify_one();
    }

    /// See [`Runner::handle_successor`].
    pub(super) fn supersede(&self, epoch: u64) {
        self.change(|it| it.handle_successor(epoch));
        self.changed.notify_one();
    }

    pub(super) fn status(&self) -> Status {
        let runner = self.runner.lock();
        Status {
            since: node::clock::date_ms(runner.entered()) / 1_000,
            ..runner.status().clone()
        }
    }

    /// Compares the job's progress with the clock.
    pub(super) fn inspect(&self, inspection: &mut Inspection) {
        let before = inspection.findings.len();
        let wrong_passphrases = self.wrong_passphrases.load(Ordering::Relaxed);
        self.change(|it| it.inspect(wrong_passphrases, inspection));
        for finding in &mut inspection.findings[before..] {
            let publish = self.spans.lock().publish;
            finding.tracing = Some(Tracing {
                parent: publish.map(|it| it.text()).unwrap_or_default(),
                is_concealed: self.context.gate.has_key_in(&self.stream),
            });
        }
    }

    /// Whether the job aligns another publish with its source, and needs no FFmpeg.
    pub(super) fn aligns(&self) -> bool {
        let catalog = || self.context.streams.jobs().catalog();
        self.rule.about.kind == Kind::Renditions
            && catalog().source_of(&self.stream.path()).is_some()
    }
}

/// What an attempt asks for.
impl Job {
    /// Must precede every new connection to a source or a destination.
    ///
    /// # Errors
    /// The Raft log does not confirm the lease, so another worker may have the job.
    pub(super) async fn confirm(&self) -> Result<(), Failure> {
        let confirmed = tokio::time::timeout(CONFIRMED_WITHIN, self.lease.confirmed());
        confirmed.await.map_err(|_| unconfirmed_lease())
    }

    /// The permit for one connection. An attempt already has the permit for its first.
    pub(super) fn connection_permit(&self) -> Result<Permit, Failure> {
        self.context.permits.attempt(self.is_for_viewers())
    }

    /// A permit for buffers that can outgrow the price of an attempt.
    pub(super) fn buffer_permit(&self) -> BufferPermit {
        self.context.permits.buffers(self.is_for_viewers())
    }

    /// The permit for a child process of this job. `what` names the child in a refusal.
    pub(super) fn child_permit(&self, what: String, price: Price) -> Result<ChildPermit, Failure> {
        let permits = &self.context.permits;
        permits.child(what, price, self.is_for_viewers())
    }

    fn is_for_viewers(&self) -> bool {
        self.runner.lock().is_for_viewers()
    }

    pub(super) fn may_reach(&self, host: &Host) -> bool {
        self.runner.lock().may_reach(host)
    }

    pub(super) fn is_listed(&self, host: &Host) -> bool {
        self.runner.lock().is_listed(host)
    }

    pub(super) fn has_host_list(&self) -> bool {
        self.runner.lock().is_restricted()
    }

    /// The `flashVer` of the job's connections.
    pub(super) fn flash_ver(&self, usual: &str) -> String {
        let cluster = self.context.streams.jobs().catalog().cluster;
        let runner = self.runner.lock();
        runner
            .via()
            .flash_ver(usual, cluster, &self.rule.about.name)
    }
}

/// What an attempt reports. The methods of [`Runner`] describe each call.
impl Job {
    pub(super) fn enter(&self, state: State) {
        // Attempts call this for each frame, which must not read the clock.
        if self.runner.lock().status().state != state {
            self.change(|it| it.handle_state(state, Instant::now()));
        }
    }

    pub(super) fn fail(&self, failure: Failure) {
        self.change(|it| it.handle_failure(failure, Instant::now()));
    }

    pub(super) fn report(&self, failure: Failure) {
        self.change(|it| it.handle_fault(failure));
    }

    pub(super) fn count(&self, bytes: usize) {
        self.change(|it| it.handle_media(bytes));
    }

    pub(super) fn count_skip(&self) {
        self.change(Runner::handle_skip);
    }

    pub(super) fn note_timeout(&self) {
        self.change(Runner::handle_stall);
    }

    pub(super) fn note_audio_hang(&self) {
        self.change(Runner::handle_audio_hang);
    }

    pub(super) fn set_lost_audio(&self, why: Option<Failure>) {
        self.change(|it| it.set_lost_audio(why));
    }

    pub(super) fn set_audio_late(&self, is_late: bool) {
        self.change(|it| it.set_audio_late(is_late));
    }

    pub(super) fn note_unsent(&self, why: problems::job::Unsent) {
        self.change(|it| it.handle_unsent(why));
    }

    pub(super) fn set_behind(&self, is_behind: bool) {
        self.change(|it| it.set_behind(is_behind));
    }

    pub(super) fn set_url(&self, index: usize) {
        self.change(|it| it.set_url(index));
    }

    pub(super) fn set_link(&self, link: Option<srt::Stats>) {
        self.change(|it| it.set_link(link.as_ref().map(Link::from)));
    }

    pub(super) fn set_memo(&self, memo: Option<jobs::fallback::Memo>) {
        self.change(|it| it.set_memo(memo));
    }

    pub(super) fn set_rungs(&self, rungs: Vec<String>) {
        self.change(|it| it.set_rungs(rungs));
    }

    pub(super) fn set_lag(&self, ms: u64) {
        self.change(|it| it.set_lag(ms));
    }

    /// The job's next spans belong to the trace of this publish.
    pub(super) fn set_publish(&self, publish: Option<SpanPlace>) {
        self.spans.lock().publish = publish.and_then(SpanPlace::sampled);
    }

    /// A part of the stream is left out.
    pub(super) fn note_skipped(&self, notice: remux::Notice) {
        let (name, stream) = (&self.rule.about.name, self.stream.path());
        warn!(name, stream, %notice, "a job leaves out a part of its stream");
        self.losses.note_skipped(notice);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.change(|it| it.stop(Instant::now()));
    }
}
