//! One job at its worker: its lease, its attempts, and what operators see of it.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use jobs::endpoint::Host;
use jobs::limits::TRIAL_PAUSE;
use jobs::memory::Price;
use jobs::via::Via;
use jobs::wire::{Failure, Offer, Role, State, Status};
use jobs::{BUSY, Kind, Rule, Runner, Step};
use model::{StreamKey, VhostName};
use node::budget::Permit;
use node::problems::Problems;
use node::task::Boxed;
use node::telemetry::{self, Phase, SpanPlace};
use node_lease::Leases;
use parking_lot::{Mutex, MutexGuard};
use problems::job::{Activity, Watch};
use problems::{Happening, Inspection, Subject, Tracing};
use tokio::sync::Notify;
use tracing::{debug, info, warn};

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
use edge_runtime::timer::sleep_until;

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
}

/// See the [module](self).
pub(super) struct Job {
    pub(super) rule: Rule,
    pub(super) stream: StreamKey,
    pub(super) context: Arc<Context>,
    progress: Mutex<Progress>,
    bytes: AtomicU64,
    /// See [`problems::job::Progress::is_behind`].
    is_behind: AtomicBool,
    /// See [`problems::job::Progress::is_on_fallback`].
    pub(super) is_on_fallback: AtomicBool,
    /// See [`problems::job::Progress::wrong_passphrases`].
    pub(super) wrong_passphrases: Arc<AtomicU64>,
    /// See [`Offer::is_for_viewers`].
    is_for_viewers: AtomicBool,
    /// See [`Offer::is_trial`].
    is_trial: AtomicBool,
    pub(super) losses: Losses,
    /// How often a camera has numbered its packets in a way that only FFmpeg tolerates.
    pub(super) disorders: AtomicU64,
    lease: JobLease,
    /// The newest epoch of a successor that the runner does not know yet, or 0.
    successor: AtomicU64,
    restarted: Notify,
    /// The role or the successor has changed.
    changed: Notify,
}

struct Progress {
    status: Status,
    via: Via,
    /// The worker's `jobs.hosts`; `None` for a rule of the configuration, to which they do not apply.
    hosts: Option<Arc<[String]>>,
    /// The same for any rule.
    listed: Arc<[String]>,
    /// From the beginning of a connection to its first media.
    span: Option<Phase>,
    /// The last failure is in the log, and no media has flowed since.
    is_logged: bool,
    /// The span of its stream's publish.
    publish: Option<SpanPlace>,
    /// Whether the event `job.began` has no end yet.
    has_begun: bool,
    /// The number of the last failure that was a timeout, although its code does not say so.
    timeout: Option<u64>,
    /// See [`problems::job::Progress::lost_audio`].
    lost_audio: Option<String>,
    /// See [`problems::job::Progress::audio_hangs`].
    audio_hangs: u64,
}

/// One attempt. It is dropped when the job may not go on, which closes its connections and ends its processes.
pub(super) type Attempt<'a> = Boxed<'a, Result<(), Failure>>;

/// What a job does with its lease, and without it.
pub(super) trait Work<'a>: Send {
    /// Begins an attempt. `resumes` is [`Runner::resumes`].
    fn attempt(&mut self, resumes: bool) -> Attempt<'a>;

    /// Prepares the next attempt while there is none. The future is dropped whenever the lease or the role changes.
    fn wait(&mut self, _role: Role) -> Boxed<'_, Infallible> {
        Box::pin(pending())
    }
}

/// Attempts that need no preparation.
impl<'a, F: FnMut() -> Attempt<'a> + Send> Work<'a> for F {
    fn attempt(&mut self, _resumes: bool) -> Attempt<'a> {
        self()
    }
}

/// The longest pause between attempts, and the same while viewers, members or an encoder wait for this edge.
const PAUSE_MAX: Duration = Duration::from_secs(30);
const AWAITED_PAUSE_MAX: Duration = Duration::from_secs(4);

impl Job {
    /// `hosts` are the worker's `jobs.hosts`. Returns `None` if the offer names no stream.
    pub(super) fn new(
        offer: Offer,
        rule: Rule,
        hosts: &Arc<[String]>,
        context: Arc<Context>,
    ) -> Option<Self> {
        let listed = hosts.clone();
        let hosts = offer.stored.is_some().then(|| hosts.clone());
        let Offer {
            id,
            role,
            via,
            memo,
            rungs,
            ..
        } = offer;
        let stream = StreamKey::at_path(VhostName::default_vhost(), &id.stream).ok()?;
        Some(Self {
            is_for_viewers: offer.is_for_viewers.into(),
            is_trial: offer.is_trial.into(),
            lease: JobLease {
                leases: context.leases.clone(),
                name: rule.about.lease(&stream.path()),
            },
            successor: AtomicU64::new(0),
            stream,
            rule,
            context,
            progress: Mutex::new(Progress {
                status: Status {
                    id,
                    role,
                    memo,
                    rungs,
                    since: node::clock::since_1970().as_secs(),
                    ..Status::default()
                },
                via,
                hosts,
                listed,
                span: None,
                is_logged: false,
                publish: None,
                has_begun: false,
                timeout: None,
                lost_audio: None,
                audio_hangs: 0,
            }),
            bytes: AtomicU64::new(0),
            is_behind: AtomicBool::new(false),
            is_on_fallback: AtomicBool::new(false),
            wrong_passphrases: Arc::default(),
            losses: Losses::default(),
            disorders: AtomicU64::new(0),
            restarted: Notify::new(),
            changed: Notify::new(),
        })
    }

    /// Runs attempts for ever, except while another worker has the job.
    pub(super) async fn run<'a>(&'a self, work: &mut dyn Work<'a>) {
        let about = &self.rule.about;
        let seed = u64::from_be_bytes(client::random_bytes());
        let mut runner = Runner::new(about.kind, self.longest_pause(), seed);
        let mut request = None;
        // After the request, so that its connections are closed before the lease is given back.
        let mut attempt = None;
        loop {
            let (role, now) = (self.progress().status.role, Instant::now());
            runner.set_role(role);
            runner.handle_successor(self.successor.swap(0, Ordering::Relaxed));
            let standing = self.lease.standing(now);
            let step = runner.poll(standing, now);
            if step == Step::Work && attempt.is_none() {
                attempt = Some(match self.context.permits.attempt(self.is_for_viewers()) {
                    Ok(permit) => begin(work, runner.resumes(), permit),
                    Err(refusal) => Box::pin(std::future::ready(Err(refusal))),
                });
            }
            if matches!(step, Step::Reacquire | Step::Yield(_)) {
                if attempt.take().is_some() && step == Step::Reacquire {
                    let why = "another worker has taken the job over while this edge was paused or cut off";
                    self.fail(Failure::new("lease", why));
                }
                request = None;
            }
            if request.is_none() && !matches!(step, Step::Yield(_)) {
                request = self.lease.request();
            }
            self.set_epoch(runner.epoch());
            // The scheduler passes over an edge that reports `Waiting`, so that state ends with the back-off.
            if about.kind == Kind::Exchange && matches!(step, Step::Yield(None) | Step::Confirm) {
                self.enter(State::Idle);
            }
            let is_idle = attempt.is_none();
            let waited = async {
                match (step, &mut attempt) {
                    (Step::Work, Some(attempt)) => return Some(attempt.await),
                    (Step::Confirm, _) => self.await_lease().await,
                    (Step::Rest(until), _) => sleep_until(Some(until.into())).await,
                    (Step::Yield(until), _) => sleep_until(until.map(Into::into)).await,
                    (Step::Work | Step::Reacquire, _) => {}
                }
                None
            };
            tokio::select! {
                biased;
                () = self.restarted.notified() => {
                    attempt = None;
                    runner.restart(Instant::now());
                }
                () = self.changed.notified() => {}
                () = self.lease.changed(standing) => {}
                ended = waited => if let Some(ended) = ended {
                    attempt = None;
                    self.conclude(ended, &mut runner);
                },
                never = work.wait(role), if is_idle => match never {},
            }
        }
    }

    /// An attempt has ended by itself.
    fn conclude(&self, ended: Result<(), Failure>, runner: &mut Runner) {
        let now = Instant::now();
        match &ended {
            Err(failure) if failure.code == BUSY => runner.handle_busy(now),
            Ok(()) | Err(_) => runner.handle_end(ended.is_err(), now),
        }
        // The scheduler is about to end the job, and its source must not be asked again meanwhile.
        if ended.is_err() && self.is_trial.load(Ordering::Relaxed) {
            runner.postpone(now + TRIAL_PAUSE);
        }
        ended.map_or_else(|failure| self.fail(failure), |()| self.enter(State::Idle));
    }

    /// Must precede every new connection of an attempt to a source or a destination.
    ///
    /// # Errors
    /// The Raft log does not confirm the lease, so another worker may have the job.
    pub(super) async fn confirm(&self) -> Result<(), Failure> {
        let why = "the job opens no connection, because this edge reaches no majority of the origins to confirm its lease";
        let is_confirmed = self.lease.confirm().await;
        (is_confirmed.then_some(())).ok_or_else(|| Failure::new("lease", why))
    }

    /// Waits until the lease is confirmed. A job that has failed shows why its next attempt does not begin.
    async fn await_lease(&self) {
        while let Err(failure) = self.confirm().await {
            let status = self.status();
            if status.state == State::Waiting && status.epoch > 0 {
                self.report(failure);
            }
        }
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

    /// Whether the job may connect to a host that a redirect or a playlist names.
    pub(super) fn may_reach(&self, host: &Host) -> bool {
        let hosts = &self.progress().hosts;
        hosts.as_ref().is_none_or(|hosts| host.is_in(hosts))
    }

    /// Whether a host is in `jobs.hosts`.
    pub(super) fn is_listed(&self, host: &Host) -> bool {
        host.is_in(&self.progress().listed)
    }

    /// Whether `jobs.hosts` applies to the job.
    pub(super) fn has_host_list(&self) -> bool {
        self.progress().hosts.is_some()
    }

    /// The permit for a second connection of an attempt.
    pub(super) fn probe_permit(&self) -> Result<Permit, Failure> {
        self.context.permits.attempt(self.is_for_viewers())
    }

    fn is_for_viewers(&self) -> bool {
        self.is_for_viewers.load(Ordering::Relaxed)
    }

    pub(super) fn longest_pause(&self) -> Duration {
        let Rule {
            about, endpoints, ..
        } = &self.rule;
        let is_awaited = about.on_demand
            || about.kind == Kind::Exchange
            || endpoints.iter().any(|it| it.is_listener());
        if is_awaited {
            AWAITED_PAUSE_MAX
        } else {
            PAUSE_MAX
        }
    }

    /// Ends the attempt, and begins the next one at once.
    pub(super) fn restart(&self) {
        self.restarted.notify_one();
    }

    /// An origin says that another worker has the job in this epoch.
    pub(super) fn supersede(&self, epoch: u64) {
        self.successor.fetch_max(epoch, Ordering::Relaxed);
        self.changed.notify_one();
    }

    pub(super) fn status(&self) -> Status {
        Status {
            bytes: self.bytes.load(Ordering::Relaxed),
            ..self.progress().status.clone()
        }
    }

    /// The job is offered again.
    pub(super) fn update(&self, offer: Offer, hosts: &Arc<[String]>) {
        let mut progress = self.progress();
        progress.hosts = offer.stored.is_some().then(|| hosts.clone());
        progress.listed = hosts.clone();
        progress.via = offer.via;
        self.is_for_viewers
            .store(offer.is_for_viewers, Ordering::Relaxed);
        self.is_trial.store(offer.is_trial, Ordering::Relaxed);
        if std::mem::replace(&mut progress.status.role, offer.role) != offer.role {
            self.changed.notify_one();
        }
    }

    fn set_epoch(&self, epoch: u64) {
        if std::mem::replace(&mut self.progress().status.epoch, epoch) != epoch {
            self.context.streams.jobs().notify();
        }
    }

    /// The `flashVer` of its connections.
    pub(super) fn flash_ver(&self, usual: &str) -> String {
        let cluster = self.context.streams.jobs().catalog().cluster;
        self.progress()
            .via
            .flash_ver(usual, cluster, &self.rule.about.name)
    }

    /// Counts media that it has sent or published.
    pub(super) fn count(&self, bytes: usize) {
        self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// A part of the stream is left out.
    pub(super) fn note_skipped(&self, notice: remux::Notice) {
        let (name, stream) = (&self.rule.about.name, self.stream.path());
        warn!(name, stream, %notice, "a job leaves out a part of its stream");
        self.losses.note_skipped(notice);
    }

    pub(super) fn count_skip(&self) {
        self.progress().status.skips += 1;
    }

    /// The present attempt is about to fail for lack of progress.
    pub(super) fn note_timeout(&self) {
        let mut progress = self.progress();
        progress.timeout = Some(progress.status.failures + 1);
    }

    pub(super) fn set_behind(&self, is_behind: bool) {
        self.is_behind.store(is_behind, Ordering::Relaxed);
    }

    /// The job's next spans belong to the trace of this publish.
    pub(super) fn set_publish(&self, publish: Option<SpanPlace>) {
        self.progress().publish = publish.and_then(SpanPlace::sampled);
    }

    /// Compares the job's progress with the clock.
    pub(super) fn inspect(&self, watch: &mut Watch, inspection: &mut Inspection) {
        let (mut progress, about) = (self.progress(), &self.rule.about);
        let (status, error) = (&progress.status, progress.status.error.as_ref());
        let activity = match status.state {
            State::Waiting => Activity::BackingOff,
            State::Connecting => Activity::Connecting,
            State::Running => Activity::Running,
            State::Idle if status.role != Role::Worker => Activity::Idle,
            State::Idle if status.epoch == 0 => Activity::AwaitingLease,
            State::Idle if self.rule.endpoints.iter().any(|it| it.is_listener()) => {
                Activity::Listening
            }
            State::Idle => Activity::Idle,
        };
        let counted = problems::job::Progress {
            activity,
            awaits_key_frame: matches!(about.kind, Kind::Renditions | Kind::Conversion),
            // A group without members, or without a publisher, keeps an exchange connecting.
            may_wait: about.kind == Kind::Exchange,
            bytes: self.bytes.load(Ordering::Relaxed),
            is_behind: self.is_behind.load(Ordering::Relaxed),
            is_destination_busy: error.is_some_and(|it| it.code == BUSY),
            is_on_fallback: self.is_on_fallback.load(Ordering::Relaxed),
            lost_audio: progress.lost_audio.as_deref(),
            audio_hangs: progress.audio_hangs,
            is_unproven: about.is_pulled_by_name(),
            skips: status.skips,
            failures: status.failures,
            error: error.map_or("", |it| &it.message),
            has_timed_out: progress.timeout == Some(status.failures)
                || error.is_some_and(|it| ["stalled", "absent"].contains(&it.code.as_str())),
            wrong_passphrases: self.wrong_passphrases.load(Ordering::Relaxed),
        };
        let before = inspection.findings.len();
        watch.inspect(
            &counted,
            &|| Subject::job(&about.name, &status.id.stream),
            inspection,
        );
        if let Some(it) = status.srt {
            let figures = problems::link::Figures {
                latency_ms: it.latency_ms,
                round_trip_ms: it.round_trip_ms.unwrap_or(0),
                dropped_packets: it.dropped_packets,
            };
            watch.link.inspect(
                figures,
                &|| Subject::job(&about.name, &status.id.stream),
                inspection,
            );
        }
        for finding in &mut inspection.findings[before..] {
            finding.tracing = Some(self.tracing(&progress));
        }
        progress.status.is_stalled = watch.is_stalled();
    }

    fn tracing(&self, progress: &Progress) -> Tracing {
        Tracing {
            parent: progress.publish.map(|it| it.text()).unwrap_or_default(),
            is_concealed: self.context.gate.has_key_in(&self.stream),
        }
    }

    /// Records `job.began` or `job.ended`, if the job has not begun or has.
    fn announce(&self, progress: &mut Progress, is_running: bool) {
        if std::mem::replace(&mut progress.has_begun, is_running) == is_running {
            return;
        }
        let about = &self.rule.about;
        let (name, kind, stream) = (
            about.name.clone(),
            about.kind.name().to_owned(),
            progress.status.id.stream.clone(),
        );
        let happening = match is_running {
            true => Happening::JobBegan { name, kind, stream },
            false => Happening::JobEnded { name, kind, stream },
        };
        self.context.problems.record(&happening, Tracing::default());
    }

    pub(super) fn set_link(&self, link: Option<srt::Stats>) {
        self.progress().status.srt = link.as_ref().map(jobs::wire::Link::from);
    }

    pub(super) fn set_memo(&self, memo: Option<jobs::fallback::Memo>) {
        if std::mem::replace(&mut self.progress().status.memo, memo) != memo {
            self.context.streams.jobs().notify();
        }
    }

    /// See [`Status::rungs`].
    pub(super) fn set_rungs(&self, rungs: Vec<String>) {
        self.progress().status.rungs = rungs;
    }

    pub(super) fn set_lag(&self, ms: u64) {
        self.progress().status.lag_ms = ms;
    }

    pub(super) fn enter(&self, state: State) {
        let (mut progress, about) = (self.progress(), &self.rule.about);
        if progress.status.state == state {
            return;
        }
        (progress.status.state, progress.status.since) =
            (state, node::clock::since_1970().as_secs());
        progress.span = (state == State::Connecting).then(|| self.span("job.start", &progress));
        self.set_behind(false);
        self.announce(&mut progress, state == State::Running);
        if state == State::Running && !progress.is_logged {
            info!(
                name = about.name,
                stream = progress.status.id.stream,
                target = about.target,
                kind = about.kind.name(),
                "a job runs"
            );
        }
        self.context.streams.jobs().notify();
    }

    /// An attempt has failed. The log gets the first failure, and each other reason.
    pub(super) fn fail(&self, failure: Failure) {
        let (mut progress, about) = (self.progress(), &self.rule.about);
        let begun = progress.span.take();
        let mut span = begun.unwrap_or_else(|| self.span("job.error", &progress));
        span.set("error.type", failure.code.clone());
        span.fail(failure.message.clone());
        self.context.failures.count(about, &failure.code);
        let lasted = node::clock::since_1970()
            .as_secs()
            .saturating_sub(progress.status.since);
        let has_run =
            progress.status.state == State::Running && lasted > AWAITED_PAUSE_MAX.as_secs();
        let (name, stream, error) = (&about.name, &progress.status.id.stream, &failure.message);
        if has_run || progress.status.error.as_ref() != Some(&failure) {
            warn!(
                name,
                stream,
                target = about.target,
                error,
                kind = about.kind.name(),
                "a job has failed, and is tried again"
            );
            let failed = Happening::JobFailed {
                name: name.clone(),
                kind: about.kind.name().to_owned(),
                stream: stream.clone(),
                code: failure.code.clone(),
                message: error.clone(),
            };
            self.context.problems.record(&failed, Tracing::default());
            progress.is_logged = false;
        } else {
            debug!(name, stream, error, "a job has failed again");
            progress.is_logged = true;
        }
        progress.status.failures += 1;
        progress.status.error = Some(failure);
        drop(progress);
        self.enter(State::Waiting);
    }

    /// Something has failed, and the attempt goes on. The failure becomes the job's last error.
    pub(super) fn report(&self, failure: Failure) {
        let (mut progress, about) = (self.progress(), &self.rule.about);
        let mut span = self.span("job.error", &progress);
        span.set("error.type", failure.code.clone());
        span.fail(failure.message.clone());
        if progress.status.error.as_ref() != Some(&failure) {
            let (name, stream, error) = (&about.name, &progress.status.id.stream, &failure.message);
            warn!(
                name,
                stream,
                target = about.target,
                error,
                "a job goes on after a fault"
            );
            progress.status.error = Some(failure);
            self.context.streams.jobs().notify();
        }
    }

    /// A pull publishes its stream without the source's audio for this reason, or no longer does.
    pub(super) fn set_lost_audio(&self, why: Option<Failure>) {
        self.progress().lost_audio = why.as_ref().map(|it| it.message.clone());
        if let Some(why) = why {
            self.report(why);
        }
    }

    /// The FFmpeg that converts the audio has hung, and is replaced.
    pub(super) fn note_audio_hang(&self) {
        self.progress().audio_hangs += 1;
    }

    /// Whether it aligns another publish with its source, and needs no FFmpeg.
    pub(super) fn aligns(&self) -> bool {
        self.rule.about.kind == Kind::Renditions
            && self
                .context
                .streams
                .jobs()
                .catalog()
                .source_of(&self.stream.path())
                .is_some()
    }

    fn span(&self, name: &'static str, progress: &Progress) -> Phase {
        let (about, is_concealed) = (&self.rule.about, self.context.gate.has_key_in(&self.stream));
        let mut span = Phase::always(name, telemetry::Kind::Client, progress.publish, None);
        span.set("selvage.job.name", about.name.clone());
        span.set("selvage.job.kind", about.kind.name());
        span.set("selvage.job.target", about.target.clone());
        if !is_concealed {
            span.show("selvage.stream.key", &self.stream);
            span.show("selvage.stream.path", &progress.status.id.stream);
        }
        span
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.announce(&mut self.progress(), false);
    }
}

/// Begins an attempt, which holds its permit.
fn begin<'a>(work: &mut dyn Work<'a>, resumes: bool, permit: Permit) -> Attempt<'a> {
    let attempt = work.attempt(resumes);
    Box::pin(async move {
        let _permit = permit;
        attempt.await
    })
}
