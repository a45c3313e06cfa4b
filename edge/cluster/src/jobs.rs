//! What every part of an edge knows about the jobs of the cluster, and what the scheduler learns from them.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use jobs::demand::{self, Wanted};
use jobs::via::Via;
use jobs::wire::{JobId, Report};
use jobs::{Catalog, Kind};
use model::StreamKey;
use node::budget::Payer;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// See the [module](self). Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Directory(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// The next report has something new.
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    catalog: Arc<Catalog>,
    /// The streams with subscriptions of viewers.
    watched: HashMap<StreamKey, Watched>,
    /// The history of jobs that have asked for a stream on demand, and when the last one did.
    asked: BTreeMap<String, (Via, Instant)>,
    /// The conversions that viewers need, each with their number.
    conversions: BTreeMap<JobId, usize>,
    /// The history of jobs that publish here.
    routes: BTreeMap<String, Weak<Via>>,
}

#[derive(Debug)]
struct Watched {
    subscriptions: usize,
    /// See [`Wanted::viewers`].
    viewers: Vec<IpAddr>,
    /// See [`Wanted::asked`].
    asked: Instant,
}

/// The addresses that are kept for each stream.
const VIEWERS_MAX: usize = 4;

/// How long it may take from a subscription to [`Directory::note_viewer`]. A stream that is reported in between would not be
/// charged to its viewer's address.
const NOTED_WITHIN: Duration = Duration::from_millis(500);

/// Counts as demand for a stream until it is dropped.
#[derive(Debug)]
pub struct Demand(Directory, StreamKey);

/// Counts as demand for a conversion until it is dropped.
#[derive(Debug)]
pub struct ConversionDemand(Directory, JobId);

/// How long it may take from a request for a stream to its subscription.
const SUBSCRIBES_WITHIN: Duration = Duration::from_secs(2);

impl Directory {
    /// The rules of the cluster.
    pub fn catalog(&self) -> Arc<Catalog> {
        self.state().catalog.clone()
    }

    pub fn set_catalog(&self, catalog: Catalog) {
        self.state().catalog = Arc::new(catalog);
    }

    /// Viewers want a stream, or one of its renditions.
    pub fn demand(&self, key: &StreamKey) -> Demand {
        let (key, mut state) = (key.source(), self.state());
        let watched = state.watched.entry(key.clone()).or_insert_with(|| Watched {
            subscriptions: 0,
            viewers: Vec::new(),
            asked: Instant::now(),
        });
        watched.subscriptions += 1;
        if state.catalog.is_on_demand(&key.path()) {
            self.notify();
        }
        Demand(self.clone(), key)
    }

    /// A viewer or a publish needs a conversion.
    pub fn convert(&self, job: JobId) -> ConversionDemand {
        let mut state = self.state();
        let viewers = state.conversions.entry(job.clone()).or_default();
        *viewers += 1;
        if *viewers == 1 {
            self.notify();
        }
        ConversionDemand(self.clone(), job)
    }

    /// A viewer has joined a subscription. The scheduler shares the pulls on demand between the viewers' addresses.
    pub fn note_viewer(&self, key: &StreamKey, address: IpAddr) {
        let (Payer::Address(address), mut state) = (Payer::viewer(address), self.state()) else {
            return;
        };
        let watched = state.watched.get_mut(&key.source());
        if let Some(it) = watched.filter(|it| !it.viewers.contains(&address)) {
            it.viewers.truncate(VIEWERS_MAX - 1);
            it.viewers.insert(0, address);
            it.asked = Instant::now();
            if state.catalog.is_on_demand(&key.path()) {
                self.notify();
            }
        }
    }

    /// The rendition that a query names with `rendition=`, if the rules give the stream one of that name.
    pub fn rendition(&self, key: &StreamKey, query: &str) -> Option<StreamKey> {
        let name = model::url::values(query, "rendition").next()?;
        let is_known = self.catalog().has_rendition(&key.path(), name);
        key.rendition(name).ok().filter(|_| is_known)
    }

    /// A client with this `flashVer` begins to publish ([`Kind::Push`]) or to play ([`Kind::Pull`]). A publisher keeps the
    /// result, so that pushes of its stream pass on its history.
    ///
    /// # Errors
    /// The client is a job in a loop. The text is for that job's operator.
    pub fn admit(
        &self,
        kind: Kind,
        key: &StreamKey,
        flash_ver: &str,
    ) -> Result<Option<Arc<Via>>, String> {
        let via = Arc::new(Via::parse(flash_ver));
        if via.is_empty() {
            return Ok(None);
        }
        let (path, mut state) = (key.path(), self.state());
        if state.catalog.closes_loop(kind, &path, &via).is_some() {
            return Err(format!(
                "This is a loop: the stream has passed the {} that it would start here.",
                kind.name()
            ));
        }
        if kind == Kind::Push {
            state.routes.retain(|_, it| it.strong_count() > 0);
            state.routes.insert(path, Arc::downgrade(&via));
        } else if state.catalog.is_on_demand(&path) {
            let (known, at) = state
                .asked
                .entry(path)
                .or_insert((Via::default(), Instant::now()));
            known.merge(&via);
            *at = Instant::now();
        }
        self.notify();
        Ok(Some(via))
    }

    /// Fills in [`Report::demand`], [`Report::viewers`], [`Report::conversions`] and [`Report::routes`].
    pub fn report(&self, report: &mut Report) {
        let State {
            catalog,
            watched,
            asked,
            conversions,
            routes,
        } = &mut *self.state();
        report.conversions = conversions.keys().cloned().collect();
        let has_pulls = catalog.rules.iter().any(|it| it.on_demand);
        let wanted = watched.iter().take_while(|_| has_pulls);
        let wanted =
            wanted.filter(|(_, it)| !it.viewers.is_empty() || it.asked.elapsed() >= NOTED_WITHIN);
        let wanted = wanted.filter_map(|(key, it)| {
            Some(Wanted {
                path: Some(key.path()).filter(|path| catalog.is_on_demand(path))?,
                viewers: it.viewers.clone(),
                asked: it.asked,
            })
        });
        let wanted: Vec<_> = wanted.collect();
        if !asked.is_empty() {
            let paths: HashSet<_> = wanted.iter().map(|it| &it.path).collect();
            asked.retain(|path, (_, at)| paths.contains(path) || at.elapsed() < SUBSCRIBES_WITHIN);
        }
        let served = &catalog.served;
        for Wanted { path, viewers, .. } in demand::select(wanted, served) {
            if !served.contains(&path) {
                report.viewers.insert(path.clone(), viewers);
            }
            let via = asked.get(&path).map(|(via, _)| via.clone());
            report.demand.insert(path, via.unwrap_or_default());
        }
        let routes = routes
            .iter()
            .filter_map(|(path, via)| Some((path.clone(), (*via.upgrade()?).clone())));
        report.routes = routes.collect();
    }

    /// The next report should be sent soon.
    pub fn notify(&self) {
        self.0.changed.notify_one();
    }

    /// Resolves after [`Self::notify`]. Only one task waits.
    pub async fn notified(&self) {
        self.0.changed.notified().await;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

impl Drop for Demand {
    fn drop(&mut self) {
        let watched = &mut self.0.state().watched;
        match watched.get_mut(&self.1) {
            Some(it) if it.subscriptions > 1 => it.subscriptions -= 1,
            Some(_) | None => drop(watched.remove(&self.1)),
        }
    }
}

impl Drop for ConversionDemand {
    fn drop(&mut self) {
        let conversions = &mut self.0.state().conversions;
        match conversions.get_mut(&self.1) {
            Some(viewers @ 2..) => *viewers -= 1,
            Some(_) | None => drop(conversions.remove(&self.1)),
        }
    }
}
