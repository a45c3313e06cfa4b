//! What every part of an edge knows about the jobs of the cluster, and what the scheduler learns from them.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use jobs::via::Via;
use jobs::{Catalog, Kind};
use model::StreamKey;
use tokio::sync::Notify;

/// See the [module](self). Clones are the same.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// The next report has something new.
    changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    catalog: Arc<Catalog>,
    /// How many subscriptions of viewers each stream has.
    watched: HashMap<StreamKey, usize>,
    /// The history of jobs that have asked for a stream on demand, and when the last one did.
    asked: BTreeMap<String, (Via, Instant)>,
    /// The history of jobs that publish here.
    routes: BTreeMap<String, Weak<Via>>,
}

/// Counts as demand for a stream until it is dropped.
#[derive(Debug)]
pub(crate) struct Demand(Directory, StreamKey);

/// How long it may take from a request for a stream to its subscription.
const SUBSCRIBES_WITHIN: Duration = Duration::from_secs(2);

impl Directory {
    /// The rules of the cluster.
    pub(crate) fn catalog(&self) -> Arc<Catalog> {
        self.state().catalog.clone()
    }

    pub(crate) fn set_catalog(&self, catalog: Catalog) {
        self.state().catalog = Arc::new(catalog);
    }

    /// Viewers want a stream, or one of its renditions.
    pub(crate) fn demand(&self, key: &StreamKey) -> Demand {
        let (key, mut state) = (key.source(), self.state());
        *state.watched.entry(key.clone()).or_default() += 1;
        if state.catalog.is_on_demand(&key.path()) {
            self.notify();
        }
        Demand(self.clone(), key)
    }

    /// The rendition that a query names with `rendition=`, if the rules give the stream one of that name.
    pub(crate) fn rendition(&self, key: &StreamKey, query: &str) -> Option<StreamKey> {
        let name = model::url::values(query, "rendition").next()?;
        let is_known = self.catalog().renditions(&key.path())?.has(name);
        key.rendition(name).ok().filter(|_| is_known)
    }

    /// A client with this `flashVer` begins to publish ([`Kind::Push`]) or to play ([`Kind::Pull`]). A publisher keeps the
    /// result, so that pushes of its stream pass on its history.
    ///
    /// # Errors
    /// The client is a job in a loop. The text is for that job's operator.
    pub(crate) fn admit(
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

    /// [`jobs::wire::Report::demand`] and [`jobs::wire::Report::routes`].
    pub(crate) fn report(&self) -> (BTreeMap<String, Via>, BTreeMap<String, Via>) {
        let State {
            catalog,
            watched,
            asked,
            routes,
        } = &mut *self.state();
        let has_pulls = catalog.rules.iter().any(|it| it.on_demand);
        let paths = watched
            .keys()
            .take_while(|_| has_pulls)
            .map(StreamKey::path);
        let demand: BTreeMap<_, _> = paths
            .filter(|path| catalog.is_on_demand(path))
            .map(|path| {
                let via = asked.get(&path).map(|(via, _)| via.clone());
                (path, via.unwrap_or_default())
            })
            .collect();
        asked.retain(|path, (_, at)| demand.contains_key(path) || at.elapsed() < SUBSCRIBES_WITHIN);
        let routes = routes
            .iter()
            .filter_map(|(path, via)| Some((path.clone(), (*via.upgrade()?).clone())));
        (demand, routes.collect())
    }

    /// The next report should be sent soon.
    pub(crate) fn notify(&self) {
        self.0.changed.notify_one();
    }

    /// Resolves after [`Self::notify`]. Only one task waits.
    pub(crate) async fn notified(&self) {
        self.0.changed.notified().await;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Demand {
    fn drop(&mut self) {
        let watched = &mut self.0.state().watched;
        match watched.get_mut(&self.1) {
            Some(count @ 2..) => *count -= 1,
            Some(_) | None => drop(watched.remove(&self.1)),
        }
    }
}
