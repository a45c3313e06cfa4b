//! The one client with which edges and origins call origins.
//!
//! | to | use |
//! |---|---|
//! | make single calls to one origin | [`Client::origin`] |
//! | get an answer that any origin may have | [`ask_any`] |
//! | ask or tell all origins | [`ask_all`] |
//! | ask all origins, and stop when the answers are enough | [`gather`] |
//! | keep a stream to any one origin | [`OriginList::follow_one`] |
//! | keep a stream to each origin | [`Client::dial`], with [`PerAddress`](crate::link::PerAddress) |
//!
//! An origin that answers nothing is *silent* for the whole process ([`problems::silence`]): calls to it fail quickly, and it is
//! chosen last.

mod asking;
mod list;
mod origin;
mod silence;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use problems::silence::SLOW_CALL;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tonic::transport::Channel;

pub use self::asking::{Answers, Call, Gathering, ask_all, ask_any, gather};
pub use self::list::OriginList;
use self::origin::Connection;
pub use self::origin::Origin;
use self::silence::Silence;
use crate::link::{self, Address, ClientTls, Mismatch, Settings};
use crate::metrics::{Calls, Timed};
use crate::task::{Boxed, boxed};

/// A connection leaves the pool when it has not been used for this long. Addresses change as pods are replaced.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long an origin may take to show that its release is incompatible.
const MISMATCH_TIMEOUT: Duration = Duration::from_secs(2);

/// See the [module](self). Clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    shared: Arc<Shared>,
    /// Each connection with the time of its last look-up.
    pool: Arc<Mutex<Pool>>,
    /// Drives the pool's connections. With `None`, the runtime of a connection's first call drives it.
    runtime: Option<Handle>,
}

type Pool = BTreeMap<Address, (Arc<Connection>, Instant)>;

/// What all pools of a process share.
#[derive(Debug)]
struct Shared {
    settings: Settings,
    tls: Option<ClientTls>,
    calls: Calls,
    /// Runs the probes. A caller's own runtime may be blocked by a disk.
    runtime: Option<Handle>,
    silences: Mutex<BTreeMap<Address, Weak<Silence>>>,
}

impl Client {
    /// The current tokio runtime drives the connections. `calls` measures all calls.
    #[must_use]
    pub fn new(settings: Settings, tls: Option<ClientTls>, calls: Calls) -> Self {
        let runtime = Handle::try_current().ok();
        let shared = Shared {
            settings,
            tls,
            calls,
            runtime: runtime.clone(),
            silences: Mutex::default(),
        };
        Self {
            shared: Arc::new(shared),
            pool: Arc::default(),
            runtime,
        }
    }

    /// A client with a pool of its own, so that large transfers and urgent calls do not share a connection. The caller's runtime
    /// drives the new pool.
    #[must_use]
    pub fn with_own_connections(&self) -> Self {
        Self {
            shared: self.shared.clone(),
            pool: Arc::default(),
            runtime: None,
        }
    }

    /// The settings of all connections.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.shared.settings
    }

    /// The origin at this address, on the pool's connection. The first call connects.
    #[must_use]
    pub fn origin(&self, address: &Address) -> Origin {
        self.member(&address.to_string(), Some(address))
    }

    /// Like [`Self::origin`], for an origin whose name is known. Without an address, all calls fail.
    #[must_use]
    pub fn member(&self, name: &str, address: Option<&Address>) -> Origin {
        Origin::new(name, address.map(|address| self.connection(address)))
    }

    fn connection(&self, address: &Address) -> Arc<Connection> {
        let (mut pool, now) = (self.pool.lock(), Instant::now());
        pool.retain(|_, (it, used)| Arc::strong_count(it) > 1 || now < *used + IDLE_TIMEOUT);
        let (connection, used) = pool.entry(address.clone()).or_insert_with(|| {
            let silence = self.shared.silence(address);
            (Connection::new(silence, self.runtime.clone()), now)
        });
        *used = now;
        connection.clone()
    }

    /// Counts an origin as silent without waiting for a probe, because other origins say that it is absent.
    pub fn presume_silent(&self, address: &Address) {
        // The pool keeps the knowledge until the first call.
        let _pooled = self.connection(address);
        self.shared.silence(address).handle_absence();
    }

    /// Opens a connection for a long-lived stream, also to a silent origin.
    ///
    /// # Errors
    /// Those of [`link::dial`].
    pub async fn dial(&self, address: &Address) -> Result<Timed<Channel>, link::Error> {
        self.dial_with(address, self.settings()).await
    }

    /// Like [`Self::dial`], for a stream that needs other timeouts.
    ///
    /// # Errors
    /// Those of [`link::dial`].
    pub fn dial_with<'a>(
        &'a self,
        address: &'a Address,
        settings: &'a Settings,
    ) -> Boxed<'a, Result<Timed<Channel>, link::Error>> {
        boxed(async move {
            let channel = link::dial(address, settings, self.shared.tls.as_ref()).await?;
            self.shared.silence(address).handle_answer();
            Ok(self.shared.calls.timed(channel))
        })
    }

    /// Why the origin at this address is incompatible. `None` if it is compatible, or does not answer in time.
    pub async fn mismatch(&self, address: &Address) -> Option<Mismatch> {
        let connected = tokio::time::timeout(MISMATCH_TIMEOUT, self.dial(address)).await;
        connected.ok()?.err()?.mismatch()
    }
}

impl Shared {
    fn silence(self: &Arc<Self>, address: &Address) -> Arc<Silence> {
        let mut all = self.silences.lock();
        all.retain(|_, it| it.strong_count() > 0);
        all.get(address).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::new(Silence::new(self.clone(), address.clone()));
            all.insert(address.clone(), Arc::downgrade(&new));
            new
        })
    }
}

#[cfg(test)]
mod tests;
