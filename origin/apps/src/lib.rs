//! Applications with scripts. Each instance runs at one origin, its home, on a thread of its own.
//!
//! ```text
//!   edge ══ Apps.Serve ══▶ service::apps ──▶ Apps ──▶ instance: thread with the script
//!        ◀════════════════ edges ◀────────────────────┘   │ shared objects
//!                                              objects ◀──┘ the log, like an edge
//! ```
//!
//! * [`library`] knows which applications there are; [`deployments`] has those that operators have put into the log.
//! * [`homes`] decides who runs an instance: the origin that holds its lease.
//! * [`instance`] drives a [`script::Isolate`]; [`host`] answers it.
//! * [`durable`] keeps what scripts need after a restart.
//! * [`outside`] has what a script does with streams and with other servers. Streams of this cluster it publishes and plays
//!   as any client does, through [`pipes`] to an edge.
#![allow(
    missing_docs,
    reason = "only the other crates of the origin use these items"
)]

mod check;
mod clearing;
mod deployments;
mod durable;
mod edges;
mod guarding;
mod homes;
mod host;
mod idle;
mod import;
mod inbox;
mod instance;
mod journal;
mod library;
mod load;
mod memory;
mod objects;
mod outside;
mod pipes;
mod recordings;
mod room;
mod seconds;
mod startup;
mod traffic;
mod writer;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use fabric::v1::{self, AppState, AppsReport, InstanceState};
use model::{AppInstance, AppName, InstanceName, VhostName};
use node::budget::Budget;
use parking_lot::{Mutex, MutexGuard};
use settings::deployment;
use settings::upload::Upload;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::watch;
use tonic::Status;
use tracing::{info, warn};

pub use self::check::{Checked, StoredObject, check_application, stored_objects};
use self::clearing::Clearing;
pub use self::edges::{ClientRef, EdgeLink};
use self::homes::{Home, Homes};
use self::idle::IdleList;
pub use self::inbox::{Inbox, ToInstance};
use self::instance::{Running, Watched};
use self::journal::Journal;
pub use self::library::Library;
use self::memory::{Charge, Prices};
use self::objects::Objects;
pub use self::objects::REPLICA_PREFIX;
use self::pipes::Pipes;
use self::room::SharedRoom;
use self::startup::Startup;
use origin_config as config;
use origin_raft::{Leadership, MemberState, RaftHandle};

/// The applications of this origin. Clones are the same.
#[derive(Clone)]
pub struct Apps(Arc<Inner>);

struct Inner {
    settings: config::Apps,
    raft: RaftHandle,
    library: Library,
    objects: Objects,
    homes: Homes,
    pipes: Pipes,
    instances: Mutex<HashMap<AppInstance, Inbox>>,
    idle: IdleList<Inbox>,
    room: SharedRoom,
    prices: Prices,
    durable_usage: durable::Usage,
    journal: Journal,
    /// Takes the threads of instances.
    watch: UnboundedSender<Watched>,
    /// This origin ends, and begins no instance any more.
    is_ending: watch::Sender<bool>,
    /// It cannot get a lease, since it has had no majority for some seconds.
    is_cut_off: watch::Sender<bool>,
    /// Its list of applications is complete; see [`startup`].
    is_known: watch::Sender<bool>,
}

/// How often the log is looked at as long as this origin has not read it.
const AT_FIRST: Duration = Duration::from_millis(50);

/// Does not keep the applications.
pub struct WeakApps(Weak<Inner>);

impl WeakApps {
    fn upgrade(&self) -> Option<Apps> {
        self.0.upgrade().map(Apps)
    }
}

/// Follows what is deployed.
async fn follow(apps: WeakApps, mut lead: watch::Receiver<Leadership>) {
    let mut startup = Some(Startup::default());
    let Some(mut changes) = apps.upgrade().map(|apps| apps.0.raft.settings_changes()) else {
        return;
    };
    while let Some(apps) = apps.upgrade() {
        let leadership = *lead.borrow_and_update();
        let (mut is_complete, mut is_blank) = (false, false);
        if let Some(startup) = &mut startup {
            let status = apps.0.raft.status(false).await.ok();
            is_complete = startup.is_complete(status.as_ref(), leadership, node::clock::now());
            is_blank = status.is_some_and(|status| status.blank);
        }
        // The state is read after the status, so it is at least as new. An origin without data has none.
        let has_looked = apps.look();
        if is_complete && (has_looked || is_blank) {
            startup = None;
            info!("the list of applications is complete");
            apps.0.is_known.send_replace(true);
        }
        let is_cut_off = leadership.state == MemberState::Behind && leadership.leader.is_none();
        let set = |known: &mut bool| std::mem::replace(known, is_cut_off) != is_cut_off;
        apps.0.is_cut_off.send_if_modified(set);
        drop(apps);
        tokio::select! {
            () = tokio::time::sleep(AT_FIRST), if !has_looked || startup.is_some() => {}
            () = changes.next() => {}
            changed = lead.changed() => if changed.is_err() { return },
        }
    }
}

/// The pause before the objects of earlier deployments are cleared again.
const CLEAR_AGAIN: Duration = Duration::from_secs(5);

/// The leader frees the memory of the deployments that the migration has copied.
async fn clear_old_deployments(apps: WeakApps, mut lead: watch::Receiver<Leadership>) {
    while lead.wait_for(|it| it.here).await.is_ok() {
        let Some(apps) = apps.upgrade() else { return };
        let Inner { raft, objects, .. } = &*apps.0;
        if raft.is_migrated() && deployments::clear_old(raft, objects).await.is_ok() {
            return;
        }
        drop(apps);
        tokio::time::sleep(CLEAR_AGAIN).await;
    }
}

/// How often an origin tries to begin the instances that always run. The lease decides which origin does.
const STARTUP_EVERY: Duration = Duration::from_secs(3);

/// Begins the default instances of applications with `LoadOnStartup`, also after their origin was lost.
async fn load_on_startup(apps: WeakApps) {
    loop {
        tokio::time::sleep(STARTUP_EVERY).await;
        let Some(apps) = apps.upgrade() else { return };
        if !*apps.0.is_known.borrow() || apps.library().names().borrow().is_empty() {
            continue;
        }
        // A script may send streams to other servers, and delete recordings.
        if apps.0.raft.is_closed() {
            continue;
        }
        let library = apps.library().clone();
        let wanted = node::task::spawn_blocking(move || library.always_running()).await;
        for app in wanted.unwrap_or_default() {
            let (vhost, instance) = (VhostName::default_vhost(), InstanceName::default_instance());
            let at = AppInstance {
                vhost,
                app,
                instance,
            };
            apps.begin_without_client(at, None);
        }
    }
}

/// How long a stopping origin waits for `onAppStop`, besides the time for an event: for the Raft log, and for HTTP requests.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a reload waits for `onAppStop`. The operator's request has 5 s.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(3);

impl Apps {
    /// Must be called in a tokio runtime.
    pub fn new(
        settings: config::Apps,
        data: PathBuf,
        raft: RaftHandle,
        lead: watch::Receiver<Leadership>,
        budget: Budget,
    ) -> Self {
        let objects = Objects::new(raft.clone());
        let (watch, begun) = unbounded_channel();
        let apps = Self(Arc::new(Inner {
            library: Library::start(&settings, data),
            idle: IdleList::new(settings.idle_instances),
            room: SharedRoom::default(),
            prices: Prices::new(budget),
            durable_usage: durable::Usage::default(),
            homes: Homes::new(raft.clone()),
            pipes: Pipes::default(),
            settings,
            raft,
            objects,
            instances: Mutex::default(),
            journal: Journal::default(),
            watch,
            is_ending: watch::Sender::default(),
            is_cut_off: watch::Sender::default(),
            is_known: watch::Sender::default(),
        }));
        let weak = WeakApps(Arc::downgrade(&apps.0));
        node::task::spawn(clear_old_deployments(weak, lead.clone()));
        node::task::spawn(durable::survey(
            WeakApps(Arc::downgrade(&apps.0)),
            lead.clone(),
        ));
        node::task::spawn(follow(WeakApps(Arc::downgrade(&apps.0)), lead));
        let weak = WeakApps(Arc::downgrade(&apps.0));
        node::task::spawn(guarding::record_scripts(weak));
        node::task::spawn(load_on_startup(WeakApps(Arc::downgrade(&apps.0))));
        node::task::spawn(instance::watch(WeakApps(Arc::downgrade(&apps.0)), begun));
        apps
    }

    /// Resolves when this origin knows all its applications: the deployed ones, and those in its folder.
    pub async fn until_known(&self) {
        let _ = self.0.is_known.subscribe().wait_for(|it| *it).await;
        self.library().until_listed().await;
    }

    /// Keeps a new version of an application in the log, or goes back one version if there are no files. Returns its number.
    ///
    /// # Errors
    /// The files do not work, there is nothing to go back to, or the log does not answer.
    pub async fn deploy(&self, app: &AppName, files: &str) -> Result<String, Status> {
        if files.len() > deployments::TEXT_MAX {
            let why = format!("an application has at most {} bytes", deployments::TEXT_MAX);
            return Err(Status::invalid_argument(why));
        }
        if !files.is_empty() {
            let files = deployments::unpack(files).map_err(Status::invalid_argument)?;
            let name = app.clone();
            let checking = node::task::spawn_blocking(move || library::load(&name, files));
            let checked = checking
                .await
                .map_err(|error| Status::internal(error.to_string()))?;
            checked.map_err(|failure| Status::failed_precondition(failure.to_string()))?;
        }
        let raft = &self.0.raft;
        raft.until_migrated().await?;
        let number = match files.is_empty() {
            true => raft.transact(|it| deployment::roll_back(it, app)).await?,
            false => {
                deployment::check_room(&raft.tables(), app, files.len())
                    .map_err(origin_raft::settings::refused)?;
                let now = origin_raft::unix_seconds();
                let upload = Upload::new(files.len(), now, node::random::nonzero() >> 32);
                raft.store_chunks(&upload, &files.to_owned().into()).await?;
                Some(
                    raft.transact(|it| deployment::deploy(it, app, &upload))
                        .await?,
                )
            }
        };
        let version = number.map(|it| it.to_string()).unwrap_or_default();
        info!(%app, version, "an application was deployed");
        self.look();
        Ok(version)
    }

    /// Takes over what is deployed. Returns false if this origin does not know the settings yet.
    fn look(&self) -> bool {
        let tables = self.0.raft.tables();
        let is_read = self.0.raft.running().is_ok() && settings::position(&tables).is_some();
        if is_read {
            self.library()
                .deploy(|known| deployments::read(&tables, known));
        }
        is_read
    }

    pub fn library(&self) -> &Library {
        &self.0.library
    }

    fn has_other_origins(&self) -> bool {
        self.0.raft.addresses().members().len() > 1
    }

    fn clearing(&self, at: &AppInstance) -> Clearing {
        Clearing {
            raft: self.0.raft.clone(),
            objects: self.0.objects.clone(),
            at: at.clone(),
        }
    }

    /// The ways to clients' ports.
    pub fn pipes(&self) -> &Pipes {
        &self.0.pipes
    }

    /// This origin's name.
    pub fn origin(&self) -> &str {
        self.0.raft.name()
    }

    /// Whether this origin begins no instance any more.
    pub fn ending(&self) -> watch::Receiver<bool> {
        self.0.is_ending.subscribe()
    }

    /// Whether it cannot begin an instance for lack of a majority.
    pub fn cut_off(&self) -> watch::Receiver<bool> {
        self.0.is_cut_off.subscribe()
    }

    /// After [`Self::stop`]: resolves when other origins can begin the instances.
    pub async fn until_released(&self) {
        self.0.homes.leases.until_released().await;
    }

    fn instances(&self) -> MutexGuard<'_, HashMap<AppInstance, Inbox>> {
        self.0.instances.lock()
    }

    /// Passes a client to its instance, which begins if it does not run anywhere.
    pub fn enter(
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
        if let Some(inbox) = instances.get(at) {
            // Otherwise its thread has failed.
            if inbox.send_entered(&client, &entered) {
                return Some(inbox.clone());
            }
        } else if instances.len() >= self.0.settings.instances {
            warn!(instance = %at, "a client is rejected: apps.instances is reached");
            client.reject("The server runs as many applications as it may.");
            return None;
        }
        let charge = match self.0.prices.charge(&at.app, Some(&entered)) {
            Ok(charge) => charge,
            Err(short) => {
                client.reject(&short.to_string());
                return None;
            }
        };
        let (inbox, receiver) = Inbox::new(&self.0.room);
        inbox.send_entered(&client, &entered);
        instances.insert(at.clone(), inbox.clone());
        drop(instances);
        node::task::spawn(
            self.clone()
                .begin(at.clone(), inbox.clone(), receiver, charge),
        );
        Some(inbox)
    }

    /// Begins an instance unless it runs somewhere. Only an instance that begins gets the event.
    fn begin_without_client(&self, at: AppInstance, first: Option<ToInstance>) {
        let mut instances = self.instances();
        if !instances.contains_key(&at)
            && !*self.0.is_ending.borrow()
            && let Ok(charge) = self.0.prices.charge(&at.app, None)
        {
            let (inbox, events) = Inbox::new(&self.0.room);
            if let Some(event) = first {
                inbox.send(event);
            }
            instances.insert(at.clone(), inbox.clone());
            node::task::spawn(self.clone().begin(at, inbox, events, charge));
        }
    }

    /// Runs an instance here, unless another origin does.
    async fn begin(
        self,
        at: AppInstance,
        inbox: Inbox,
        events: mpsc::Receiver<ToInstance>,
        charge: Charge,
    ) {
        let moved = match self.0.homes.claim(&at, inbox.clone()).await {
            Ok(Home::Here(lease)) => {
                let running = Running::new(self.clone(), at.clone(), lease, inbox, charge);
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
    pub fn counts(&self) -> (usize, u64, u64) {
        let instances = self.instances();
        let clients = instances
            .values()
            .map(|it| it.clients.load(Ordering::Relaxed));
        let clients = clients.map(u64::from).sum();
        (instances.len(), clients, self.0.journal.failures())
    }

    /// What operators want to know.
    pub fn report(&self, after: u64) -> AppsReport {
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
        }
    }

    /// Begins all instances of an application again, with its newest files. Returns how many. Blocks until they have saved
    /// their state.
    ///
    /// # Errors
    /// These files do not work. Nothing has changed then.
    pub fn reload(&self, app: &AppName) -> Result<u32, script::Failure> {
        self.library().scripts(app)?;
        if let Some(failure) = self.library().failure(app.as_str()) {
            return Err(script::Failure {
                message: failure,
                ..script::Failure::default()
            });
        }
        let (mut count, (reloading, all_ended)) = (0, mpsc::channel());
        for (at, inbox) in &*self.instances() {
            if at.app == *app {
                inbox.send(ToInstance::Again(reloading.clone()));
                count += 1;
            }
        }
        drop(reloading);
        if all_ended.recv_timeout(RELOAD_TIMEOUT) == Err(mpsc::RecvTimeoutError::Timeout) {
            warn!(%app, "instances are still busy, and begin again when they have finished");
        }
        Ok(count)
    }

    /// Ends the instances of an application, or one of them. Returns how many.
    pub fn unload(&self, app: &str, instance: &str) -> u32 {
        let mut count = 0;
        for (at, inbox) in &*self.instances() {
            let is_meant = instance.is_empty() || at.instance.as_str() == instance;
            if at.app.as_str() == app && is_meant {
                inbox.send(ToInstance::Unload);
                count += 1;
            }
        }
        count
    }

    /// Ends all instances, and resolves when they have saved their state. Their clients are presented to other origins.
    pub async fn stop(&self) {
        self.0.is_ending.send_replace(true);
        let running = watch::Sender::new(());
        for inbox in self.instances().values() {
            inbox.send(ToInstance::Stop(running.subscribe()));
        }
        let limit = STOP_TIMEOUT + self.0.settings.event_time.min(STOP_TIMEOUT);
        if tokio::time::timeout(limit, running.closed()).await.is_err() {
            let instances = running.receiver_count();
            warn!(
                instances,
                "applications have not finished onAppStop in time"
            );
        }
    }
}
