//! The thread of an instance: takes events to the script, and carries out what it wants.

mod acting;
mod changes;
mod clients;
mod ending;
mod pages;
mod priority;
mod roster;
mod saving;
mod voice;
mod watch;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use model::{AppInstance, InstanceName};
use node::telemetry::Phase;
use script::limits::{STACK, STACK_REST};
use script::{Event, Isolate, ObjectChange, Setup};
use tokio::runtime::Handle;
use tracing::{error, info};

use self::changes::changes;
use self::clients::{first_events, returning};
use self::ending::SHUTDOWN;
use self::roster::Roster;
use self::voice::Voice;
use self::watch::Seen;
pub(super) use self::watch::{Watched, watch};
use super::durable::Durable;
use super::homes::{Tenure, until_usable};
use super::host::{AppHost, Used};
use super::idle::IdleEntry;
use super::memory::Charge;
use super::outside::Outside;
use super::recordings::Recordings;
use super::seconds::Seconds;
use super::traffic::Traffic;
use super::writer::LOG_TIMEOUT;
use super::{Apps, ClientRef, Inbox, ToInstance};

/// An instance that runs here.
pub(super) struct Running {
    apps: Apps,
    at: AppInstance,
    tenure: Tenure,
    /// Its requests to the log carry the epoch of its lease.
    is_fenced: bool,
    inbox: Inbox,
    charge: Charge,
    seen: Arc<Seen>,
    since: Instant,
    roster: Roster,
    /// Events that were taken from the inbox, and come before the rest of it.
    early: VecDeque<ToInstance>,
    /// Who publishes what.
    published: BTreeMap<String, ClientRef>,
    recordings: Recordings,
    seconds: Seconds,
    durable: Durable,
    /// A commit has failed, so the script's actions may tell of state that does not exist.
    is_unsaved: bool,
    /// The script has had `onAppStop`.
    is_stopped: bool,
    /// The origin waits until this is dropped.
    stopping: Option<tokio::sync::watch::Receiver<()>>,
    /// A reload waits until this is dropped.
    reloading: Option<std::sync::mpsc::Sender<()>>,
    /// The script calls `onBWDone` itself.
    calls_bandwidth_done: bool,
    /// `Application.xml` keeps clients from shared objects.
    forbids_objects: bool,
    outside: Outside,
    traffic: Traffic,
    voice: Voice,
    /// Warnings have their own rate, so that a script that traces too much does not hide the limit it has reached.
    warnings: Voice,
    /// The span of the call that the script works on.
    phase: Phase,
    /// The script has accepted a client.
    has_accepted: bool,
    /// Set while it has no clients.
    idle: Option<IdleEntry<Inbox>>,
    /// It ends without waiting for `apps.idle`.
    is_evicted: bool,
    /// Why it ends.
    end: Option<End>,
}

/// How an instance ends.
enum End {
    /// Its clients are presented again, to the origin of this name or to any.
    Moved(String),
    /// It has used up its memory. It begins again here.
    Full,
    /// Its clients are closed.
    Closed,
}

impl Running {
    /// Must be called in a tokio runtime.
    pub(super) fn new(
        apps: Apps,
        at: AppInstance,
        tenure: Tenure,
        inbox: Inbox,
        charge: Charge,
    ) -> Self {
        let outside = Outside::new(
            Handle::current(),
            at.clone(),
            inbox.clone(),
            apps.0.pipes.clone(),
            &apps.0.settings,
        );
        Self {
            recordings: Recordings::new(apps.0.raft.clone(), at.clone()),
            durable: Durable::new(&apps, &at),
            is_unsaved: false,
            is_stopped: false,
            stopping: None,
            reloading: None,
            apps,
            at,
            tenure,
            is_fenced: false,
            inbox,
            charge,
            seen: Arc::default(),
            since: Instant::now(),
            roster: Roster::new(node::random::nonzero()),
            early: VecDeque::new(),
            published: BTreeMap::new(),
            seconds: Seconds::default(),
            calls_bandwidth_done: false,
            forbids_objects: false,
            outside,
            traffic: Traffic::default(),
            voice: Voice::new(Instant::now()),
            warnings: Voice::new(Instant::now()),
            phase: Phase::default(),
            has_accepted: false,
            idle: None,
            is_evicted: false,
            end: None,
        }
    }

    /// Starts the thread.
    pub(super) fn spawn(self, events: Receiver<ToInstance>) -> io::Result<()> {
        let watched = Watched {
            at: self.at.clone(),
            since: self.since,
            seen: Arc::downgrade(&self.seen),
            inbox: self.inbox.clone(),
        };
        let apps = self.apps.clone();
        let name: String = format!("app {}", self.at).chars().take(15).collect();
        let thread = std::thread::Builder::new()
            .name(name)
            .stack_size(STACK + STACK_REST);
        pages::use_small_ones();
        thread.spawn(move || self.run(&events))?;
        // Without a watch, the origin has ended, and so does the thread.
        let _ = apps.0.watch.send(watched);
        Ok(())
    }

    fn now(&self) -> u64 {
        u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn run(mut self, events: &Receiver<ToInstance>) {
        priority::go_behind_streams();
        self.early = first_events(events);
        let is_takeover = self.early.front().and_then(returning).is_some();
        let clearing = self.apps.clearing(&self.at);
        let clearing = async {
            tokio::time::timeout(LOG_TIMEOUT, clearing.clear_leftovers(is_takeover)).await
        };
        if !matches!(self.outside.runtime().block_on(clearing), Ok(Ok(()))) {
            self.warn("temporary objects may still have slots of the instance before".to_owned());
        }
        if let Ok(state) = self.outside.runtime().block_on(self.apps.0.raft.state()) {
            self.seconds.restore(state.ledger(), &self.at);
        }
        // An instance has durable objects at its start only if it was in use before.
        self.has_accepted = self.durable.store().has_changes();
        if !self.commit() {
            return self.finish(events);
        }
        let (mut isolate, host) = match self.start() {
            Ok(started) => started,
            Err(failure) => {
                error!(instance = %self.at, error = %failure, "the application does not work");
                let journal = &self.apps.0.journal;
                journal.fail();
                journal.note(&self.at, failure.to_string(), true);
                return self.refuse_all(events);
            }
        };
        info!(instance = %self.at, "application started");
        self.calls_bandwidth_done = isolate.calls_bandwidth_done();
        self.forbids_objects = isolate.settings().forbids_objects;
        let stays = isolate.settings().loads_on_startup
            && self.at.instance == InstanceName::default_instance();
        self.busy(true);
        isolate.handle(Event::Start, self.now());
        self.charge.follow(|| isolate.memory());
        self.carry_out(&mut isolate, &host);
        let idle_after = self.apps.0.settings.idle;
        let mut idle_since = Instant::now();
        while self.end.is_none() {
            self.busy(false);
            let timer = isolate.deadline().map(|at| {
                let due = self.since + Duration::from_millis(at);
                due.saturating_duration_since(Instant::now())
            });
            let timer = timer.into_iter().chain(self.roster_wait()).min();
            let idle = (self.roster.is_empty() && !stays).then(|| match self.is_evicted {
                true => Duration::ZERO,
                false => (idle_since + idle_after).saturating_duration_since(Instant::now()),
            });
            let wait = timer.into_iter().chain(idle).min();
            let event = match (self.early.pop_front(), wait) {
                (Some(event), _) => Ok(event),
                (None, Some(wait)) => events.recv_timeout(wait),
                (None, None) => events.recv().map_err(|_| RecvTimeoutError::Disconnected),
            };
            // It need not wait for its lease in order to end.
            let ends = matches!(
                event,
                Ok(ToInstance::Lost(_) | ToInstance::End | ToInstance::Stop(_))
            );
            if !ends && !self.may_act(&host) {
                if let Ok(ToInstance::Enter { client, .. }) = event {
                    client.moved("");
                }
                break;
            }
            self.busy(true);
            let began = event.is_ok().then(Instant::now);
            match event {
                Ok(event) => self.handle(&mut isolate, &host, event),
                Err(RecvTimeoutError::Timeout)
                    if !self.is_evicted && (timer == Some(Duration::ZERO) || timer == wait) =>
                {
                    isolate.handle(Event::Timer, self.now());
                }
                Err(RecvTimeoutError::Timeout) => {
                    let agrees = isolate.handle(Event::Stop("Application.GC"), self.now());
                    // Otherwise strangers could fill the origin with instances of a script that never agrees.
                    let must_end = self.is_evicted && !self.has_accepted;
                    if !agrees && !must_end {
                        (idle_since, self.is_evicted) = (Instant::now(), false);
                    } else if let Some(event) = self.apps.end_if_idle(&self.at, events) {
                        self.handle(&mut isolate, &host, event);
                    } else {
                        info!(instance = %self.at, "application ended without clients");
                        self.carry_out(&mut isolate, &host);
                        return self.discard_durable();
                    }
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
            self.fill_batch(&mut isolate, &host, events);
            if !self.roster.is_empty() {
                idle_since = Instant::now();
            }
            self.carry_out(&mut isolate, &host);
            self.charge.follow(|| isolate.memory());
            if !stays {
                self.note_idle();
            }
            // It ends the span, too.
            self.phase = Phase::default();
            if let Some(began) = began {
                self.inbox.load.finish(began.elapsed());
            }
            if self.seen.is_given_up() {
                return;
            }
        }
        if matches!(self.end, Some(End::Closed)) && !self.is_stopped {
            self.shut_down(&mut isolate, &host);
        }
        if self.is_stopped {
            self.wait_for_writes(&mut isolate, &host);
        }
        if matches!(self.end, Some(End::Closed)) {
            self.discard_durable();
        }
        self.finish(events);
    }

    /// Like [`Self::has_lease`], and lets the script's writes to shared objects carry the epoch of the lease.
    fn may_act(&mut self, host: &AppHost) -> bool {
        let has_lease = self.has_lease();
        self.is_fenced = self.is_fenced || has_lease && host.member.fence(&self.tenure.lease);
        has_lease
    }

    /// Waits while its lease is not confirmed. Returns false if the instance must end: another origin may run it.
    fn has_lease(&mut self) -> bool {
        let lease = &self.tenure.lease;
        if !lease.validity().is_usable() {
            if self.end.is_some() {
                return false;
            }
            self.busy(false);
            if let Err(origin) = self.outside.runtime().block_on(until_usable(lease)) {
                self.end = Some(End::Moved(origin));
                return false;
            }
            self.busy(true);
        }
        true
    }

    /// Keeps the instance on the origin's list of idle ones while it has no clients.
    fn note_idle(&mut self) {
        if !self.roster.is_empty() {
            (self.idle, self.is_evicted) = (None, false);
        } else if self.idle.is_none() {
            let (entry, evicted) = self.apps.0.idle.add(self.inbox.clone(), self.has_accepted);
            self.idle = Some(entry);
            if let Some(evicted) = evicted {
                evicted.send(ToInstance::Evict);
            }
        }
    }

    fn busy(&self, is_busy: bool) {
        let since = if is_busy { self.now() + 1 } else { 0 };
        self.seen.busy.store(since, Ordering::Relaxed);
    }

    fn start(&self) -> Result<(Isolate, AppHost), script::Failure> {
        let settings = &self.apps.0.settings;
        let scripts = self.apps.library().scripts(&self.at.app)?;
        let used = Arc::<Used>::default();
        let (noted, inbox) = (used.clone(), self.inbox.clone());
        let objects = &self.apps.0.objects;
        let member = objects.join(move |news| noted.note(&news, &inbox));
        let (seen, since) = (self.seen.clone(), self.since);
        let host = AppHost {
            at: self.at.clone(),
            used,
            member: Arc::new(member),
            allowed: self.outside.allowed(),
            pending: self.inbox.rooms.pending.clone(),
            recordings: self.recordings.clone(),
            seconds: self.seconds.clone(),
            durable: self.durable.clone(),
            progress: Arc::new(move || seen.note_progress(since)),
            clearing: self.apps.clearing(&self.at),
            times: self.outside.times(),
            members: self.outside.members(),
            traffic: self.traffic.clone(),
            runtime: self.outside.runtime(),
            reporter: self.outside.reporter(),
        };
        let library = self.apps.library();
        let folder = library.folder(&self.at.app);
        let quota = if self.apps.has_other_origins() && !settings.local_files {
            Some(script::Quota::read_only(
                "a file would be missing when another origin continues the instance: use a shared object, or set apps.local_files",
            ))
        } else {
            folder.as_deref().map(|folder| library.quota(folder))
        };
        let setup = Setup {
            folder,
            quota: quota.unwrap_or_default(),
            memory: usize::try_from(settings.memory).unwrap_or(usize::MAX),
            event_time: settings.event_time,
            ..Setup::new(&self.at.to_string(), scripts)
        };
        let isolate = Isolate::start(setup, Box::new(host.clone()))?;
        Ok((isolate, host))
    }

    // ----- events

    fn handle(&mut self, isolate: &mut Isolate, host: &AppHost, event: ToInstance) {
        let now = self.now();
        match event {
            ToInstance::Enter {
                client, entered, ..
            } => self.enter(isolate, client, &entered),
            ToInstance::Client(client, event, _room) => self.handle_client(isolate, &client, event),
            ToInstance::Object {
                object,
                update,
                is_answer,
                ..
            } => {
                let changes = changes(&update, is_answer);
                let version = update.version.0;
                let event = Event::Object {
                    object,
                    version,
                    changes,
                };
                isolate.handle(event, now);
            }
            ToInstance::Missed(object) => {
                if let Some((version, slots)) = host.catch_up(object) {
                    let changes = vec![ObjectChange::All(slots)];
                    isolate.handle(
                        Event::Object {
                            object,
                            version,
                            changes,
                        },
                        now,
                    );
                }
            }
            ToInstance::Warn(text, _held) => self.warn(text),
            ToInstance::Evict => self.is_evicted = true,
            ToInstance::Event(event, _account) => drop(isolate.handle(event, now)),
            ToInstance::EdgeLost(link) => self.lose_edge(isolate, link),
            ToInstance::Lost(origin) => self.end = Some(End::Moved(origin)),
            ToInstance::Again(reloading) => {
                self.reloading = Some(reloading);
                self.stop(
                    isolate,
                    Event::Restart,
                    End::Moved(self.apps.origin().to_owned()),
                );
            }
            ToInstance::Unload => self.stop(isolate, Event::Stop(SHUTDOWN), End::Closed),
            ToInstance::Stop(stopping) => {
                self.stopping = Some(stopping);
                self.stop(isolate, Event::Restart, End::Moved(String::new()));
            }
            ToInstance::End => self.end = Some(End::Moved(String::new())),
        }
    }
}
