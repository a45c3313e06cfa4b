//! Applications with scripts. Each instance runs at one origin, its home, on a thread of its own.
//!
//! ```text
//!   edge ══ Apps.Serve ══▶ service::apps ──▶ Apps ──▶ instance: thread with the script
//!        ◀════════════════ edges ◀────────────────────┘   │ shared objects
//!                                              objects ◀──┘ the log, like an edge
//! ```
//!
//! * [`library`] knows which applications there are; [`deployments`] has those that operators have put into the log.
//! * [`homes`] decides who runs an instance: a slot of a shared object in the log says so, and the origin that writes it
//!   first has it.
//! * [`instance`] drives a [`script::Isolate`]; [`host`] answers it.
//! * [`outside`] has what a script does with streams and with other servers. Streams of this cluster it publishes and plays
//!   as any client does, through [`pipes`] to an edge.

mod clearing;
mod deployments;
mod edges;
mod homes;
mod host;
mod instance;
mod journal;
mod library;
mod load;
mod objects;
mod outside;
mod pipes;
mod recordings;
mod traffic;
mod writer;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak, mpsc};
use std::time::Duration;

use fabric::v1::{self, AppState, AppsReport, InstanceState};
use model::{AppInstance, AppName};
use script::Scripts;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::{Semaphore, watch};
use tonic::Status;
use tracing::{info, warn};

use self::clearing::Clearing;
use self::deployments::Deployer;
pub(crate) use self::edges::{ClientRef, EdgeLink};
use self::homes::{Home, Homes};
pub(crate) use self::instance::ToInstance;
use self::instance::{Running, Watched};
use self::journal::Journal;
pub(crate) use self::library::Library;
use self::load::Load;
use self::objects::Objects;
use self::pipes::Pipes;
use crate::config;
use crate::limits::{APP_WAITING, APPS_MESSAGE};
use crate::raft::RaftHandle;

/// The applications of this origin. Clones are the same.
#[derive(Clone)]
pub(crate) struct Apps(Arc<Inner>);

struct Inner {
    settings: config::Apps,
    raft: RaftHandle,
    library: Library,
    objects: Objects,
    homes: Homes,
    pipes: Pipes,
    instances: Mutex<HashMap<AppInstance, Inbox>>,
    journal: Journal,
    /// Takes the threads of instances.
    watch: UnboundedSender<Watched>,
    /// This origin ends, and begins no instance any more.
    is_ending: watch::Sender<bool>,
    /// It knows which applications are deployed.
    is_known: watch::Sender<bool>,
}

/// How often the log is looked at for new versions, and how often as long as this origin has not read it.
const EVERY: Duration = Duration::from_secs(2);
const AT_FIRST: Duration = Duration::from_millis(50);

/// How long edges wait for an origin that has not read its log.
const KNOWN_PATIENCE: Duration = Duration::from_secs(2);

/// Does not keep the applications.
pub(crate) struct WeakApps(Weak<Inner>);

impl WeakApps {
    fn upgrade(&self) -> Option<Apps> {
        self.0.upgrade().map(Apps)
    }
}

/// Follows what is deployed.
async fn follow(apps: WeakApps) {
    while let Some(apps) = apps.upgrade() {
        let pause = match apps.look().await {
            Ok(()) => EVERY,
            Err(_) => AT_FIRST,
        };
        drop(apps);
        tokio::time::sleep(pause).await;
    }
}

/// Where an instance takes events.
#[derive(Clone)]
pub(crate) struct Inbox {
    events: mpsc::Sender<ToInstance>,
    /// Bytes of calls that can still wait for the script.
    room: Arc<Semaphore>,
    clients: Arc<AtomicU32>,
    load: Arc<Load>,
}

impl Inbox {
    fn new() -> (Self, mpsc::Receiver<ToInstance>) {
        let (events, receiver) = mpsc::channel();
        let inbox = Self {
            events,
            room: Arc::new(Semaphore::new(APP_WAITING)),
            clients: Arc::default(),
            load: Arc::default(),
        };
        (inbox, receiver)
    }

    /// Returns the event if the instance has ended.
    pub(crate) fn send(&self, event: ToInstance) -> Result<(), Box<ToInstance>> {
        self.load.queue();
        let sent = self.events.send(event);
        sent.map_err(|mpsc::SendError(event)| Box::new(event))
    }

    /// Passes on what a client does. Calls fail while the script does not keep up. Returns false if the instance has ended.
    pub(crate) fn send_client(&self, client: ClientRef, event: v1::to_app::Event) -> bool {
        let mut room = None;
        if let v1::to_app::Event::Call(call) = &event {
            let size = APPS_MESSAGE + call.method.len() + call.args.len();
            let size = u32::try_from(size).unwrap_or(u32::MAX);
            room = self.room.clone().try_acquire_many_owned(size).ok();
            if room.is_none() {
                client.fail(call, "The application is overloaded. Try again later.");
                return true;
            }
        }
        self.send(ToInstance::Client(client, event, room)).is_ok()
    }
}

impl Apps {
    /// Must be called in a tokio runtime.
    pub(crate) fn new(settings: config::Apps, data: PathBuf, raft: RaftHandle) -> Self {
        let objects = Objects::new(raft.clone());
        let (watch, begun) = unbounded_channel();
        let apps = Self(Arc::new(Inner {
            library: Library::start(settings.folder.clone(), data),
            homes: Homes::new(raft.clone(), objects.clone()),
            pipes: Pipes::default(),
            settings,
            raft,
            objects,
            instances: Mutex::default(),
            journal: Journal::default(),
            watch,
            is_ending: watch::Sender::default(),
            is_known: watch::Sender::default(),
        }));
        node::task::spawn(follow(WeakApps(Arc::downgrade(&apps.0))));
        node::task::spawn(instance::watch(WeakApps(Arc::downgrade(&apps.0)), begun));
        apps
    }

    /// Resolves when this origin knows which applications are deployed, or does not find out for some time.
    pub(crate) async fn until_known(&self) {
        let mut is_known = self.0.is_known.subscribe();
        let known = is_known.wait_for(|is_known| *is_known);
        let _ = tokio::time::timeout(KNOWN_PATIENCE, known).await;
    }

    /// Keeps a new version of an application in the log, or goes back one version if there are no files. Returns its number.
    ///
    /// # Errors
    /// The files do not work, there is nothing to go back to, or the log does not answer.
    pub(crate) async fn deploy(&self, app: &AppName, files: &str) -> Result<String, Status> {
        if files.len() > deployments::TEXT_MAX {
            let why = format!("an application has at most {} bytes", deployments::TEXT_MAX);
            return Err(Status::invalid_argument(why));
        }
        if !files.is_empty() {
            let scripts =
                Scripts::files(deployments::unpack(files).map_err(Status::invalid_argument)?);
            let name = app.clone();
            let checking = node::task::spawn_blocking(move || library::check(&name, &scripts));
            let checked = checking
                .await
                .map_err(|error| Status::internal(error.to_string()))?;
            checked.map_err(|failure| Status::failed_precondition(failure.to_string()))?;
        }
        let state = self.0.raft.state().await?;
        let deployer = Deployer::new(&self.0.objects);
        let version = match files.is_empty() {
            true => deployer.go_back(state.ledger(), app).await?,
            false => deployer.deploy(state.ledger(), app, files).await?,
        };
        info!(%app, version, "an application was deployed");
        self.look().await?;
        Ok(version)
    }

    /// Takes over what is deployed.
    async fn look(&self) -> Result<(), Status> {
        let state = self.0.raft.state().await?;
        let library = self.library();
        library.deploy(|known| deployments::read(state.ledger(), known));
        self.0.is_known.send_replace(true);
        Ok(())
    }

    pub(crate) fn library(&self) -> &Library {
        &self.0.library
    }

    fn clearing(&self, at: &AppInstance) -> Clearing {
        Clearing {
            raft: self.0.raft.clone(),
            objects: self.0.objects.clone(),
            at: at.clone(),
        }
    }

    /// The ways to clients' ports.
    pub(crate) fn pipes(&self) -> &Pipes {
        &self.0.pipes
    }

    /// This origin's name.
    pub(crate) fn origin(&self) -> &str {
        self.0.raft.name()
    }

    /// Whether this origin begins no instance any more.
    pub(crate) fn ending(&self) -> watch::Receiver<bool> {
        self.0.is_ending.subscribe()
    }

    fn instances(&self) -> MutexGuard<'_, HashMap<AppInstance, Inbox>> {
        let instances = self.0.instances.lock();
        instances.unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether an instance runs here.
    pub(crate) fn runs(&self, at: &AppInstance) -> bool {
        self.instances().contains_key(at)
    }

    /// Passes a client to its instance, which begins if it does not run anywhere.
    pub(crate) fn enter(
        &self,
        at: &AppInstance,
        client: ClientRef,
        entered: v1::to_app::Entered,
    ) -> Option<Inbox> {
        let mut instances = self.instances();
        if *self.0.is_ending.borrow() {
            client.moved("");
            return None;
        }
        let mut event = ToInstance::Enter { client, entered };
        if let Some(inbox) = instances.get(at) {
            match inbox.send(event) {
                Ok(()) => return Some(inbox.clone()),
                // Its thread has failed.
                Err(returned) => event = *returned,
            }
        } else if instances.len() >= self.0.settings.instances {
            if let ToInstance::Enter { client, .. } = event {
                warn!(instance = %at, "a client is rejected: apps.instances is reached");
                client.reject("The server runs as many applications as it may.");
            }
            return None;
        }
        let (inbox, receiver) = Inbox::new();
        let _ = inbox.send(event);
        instances.insert(at.clone(), inbox.clone());
        drop(instances);
        node::task::spawn(self.clone().begin(at.clone(), inbox.clone(), receiver));
        Some(inbox)
    }

    /// Runs an instance here, unless another origin does.
    async fn begin(self, at: AppInstance, inbox: Inbox, events: mpsc::Receiver<ToInstance>) {
        let moved = match self.0.homes.claim(&at, inbox.clone()).await {
            Ok(Home::Here(lease)) => {
                let running = Running::new(self.clone(), at.clone(), lease, inbox);
                match running.spawn(events) {
                    Ok(()) => return,
                    Err(error) => {
                        warn!(instance = %at, %error, "cannot start the thread of an application");
                        return self.end(&at);
                    }
                }
            }
            Ok(Home::At(origin)) => origin,
            Err(why) => {
                info!(instance = %at, why, "an application cannot run here now");
                String::new()
            }
        };
        // Whoever has come meanwhile is sent to the other origin.
        let mut instances = self.instances();
        instances.remove(&at);
        for event in events.try_iter() {
            if let ToInstance::Enter { client, .. } = event {
                client.moved(&moved);
            }
        }
    }

    /// Forgets an instance.
    fn end(&self, at: &AppInstance) {
        self.instances().remove(at);
    }

    /// Forgets an instance if no event waits for it. Clients enter under the same lock.
    fn end_if_idle(
        &self,
        at: &AppInstance,
        events: &mpsc::Receiver<ToInstance>,
    ) -> Option<ToInstance> {
        let mut instances = self.instances();
        match events.try_recv() {
            Ok(event) => Some(event),
            Err(_) => {
                instances.remove(at);
                None
            }
        }
    }

    /// The instances that run here, with their clients, and how often scripts have failed.
    pub(crate) fn counts(&self) -> (usize, u64, u64) {
        let instances = self.instances();
        let clients = instances
            .values()
            .map(|it| it.clients.load(Ordering::Relaxed));
        let clients = clients.map(u64::from).sum();
        (instances.len(), clients, self.0.journal.failures())
    }

    /// What operators want to know.
    pub(crate) fn report(&self, after: u64) -> AppsReport {
        let mut by_app: BTreeMap<String, Vec<InstanceState>> = BTreeMap::new();
        for name in &*self.library().names().borrow() {
            by_app.entry(name.clone()).or_default();
        }
        for (at, inbox) in &*self.instances() {
            let instance = InstanceState {
                name: at.instance.to_string(),
                clients: inbox.clients.load(Ordering::Relaxed),
                script: Some(inbox.load.figures()),
            };
            by_app.entry(at.app.to_string()).or_default().push(instance);
        }
        let (lines, last) = self.0.journal.since(after);
        let apps = by_app.into_iter().map(|(name, mut instances)| {
            instances.sort_by(|a, b| a.name.cmp(&b.name));
            let failure = self.library().failure(&name).unwrap_or_default();
            AppState {
                version: self.library().version(&name),
                name,
                failure,
                instances,
            }
        });
        AppsReport {
            origin: self.origin().to_owned(),
            apps: apps.collect(),
            lines,
            last,
            ..AppsReport::default()
        }
    }

    /// Begins all instances of an application again, with its newest files. Returns how many.
    ///
    /// # Errors
    /// These files do not work. Nothing has changed then.
    pub(crate) fn reload(&self, app: &AppName) -> Result<u32, script::Failure> {
        self.library().scripts(app)?;
        if let Some(failure) = self.library().failure(app.as_str()) {
            return Err(script::Failure {
                message: failure,
                ..script::Failure::default()
            });
        }
        let mut count = 0;
        for (at, inbox) in &*self.instances() {
            if at.app == *app {
                let _ = inbox.send(ToInstance::Again);
                count += 1;
            }
        }
        Ok(count)
    }

    /// Ends the instances of an application, or one of them. Returns how many.
    pub(crate) fn unload(&self, app: &str, instance: &str) -> u32 {
        let mut count = 0;
        for (at, inbox) in &*self.instances() {
            let is_meant = instance.is_empty() || at.instance.as_str() == instance;
            if at.app.as_str() == app && is_meant {
                let _ = inbox.send(ToInstance::Unload);
                count += 1;
            }
        }
        count
    }

    /// Ends all instances. Their clients are presented to other origins.
    pub(crate) fn stop(&self) {
        self.0.is_ending.send_replace(true);
        for inbox in self.instances().values() {
            let _ = inbox.send(ToInstance::End);
        }
    }
}
