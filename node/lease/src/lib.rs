//! Drives the [`Holder`] of a process's leases. Edges and origins differ only in how a request reaches the log.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use ledger::lease::{Fence, Holder, Keep, Reply, Standing, TERM};
use model::{Epoch, LogIndex};
use node::clock::now;
use node::task::Boxed;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

/// Sends a request to the log. A request without a reply may or may not be applied.
pub type Sender = Box<dyn Fn(Keep) -> Boxed<'static, Option<Reply>> + Send + Sync>;

/// The leases of this process. Clones are the same.
#[derive(Clone, Debug)]
pub struct Leases(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    holder: Mutex<Holder>,
    /// The holder has a new deadline, or the last handle is gone.
    wake: Arc<Notify>,
    answered: watch::Sender<()>,
}

/// A lease that is wanted. It is given back when this is dropped.
#[derive(Debug)]
pub struct Lease {
    leases: Leases,
    name: String,
    /// Set by the first grant. A lease does not come back once it is lost.
    epoch: OnceLock<Epoch>,
}

/// Whether the job of a lease may be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Validity {
    /// It is not granted yet.
    Undecided,
    /// It may be done until then.
    Until(Instant),
    /// The lease could not be confirmed in time. It may be confirmed later.
    Suspended,
    /// Another node has the lease, or may have had it. The text is its name, or empty.
    Lost(String),
}

impl Leases {
    /// Must be called in a tokio runtime. `id` is random, and `node` is the name of this node.
    #[must_use]
    pub fn start(id: u64, node: String, send: Sender) -> Self {
        let wake = Arc::new(Notify::new());
        let shared = Arc::new(Shared {
            holder: Mutex::new(Holder::new(id, node)),
            wake: wake.clone(),
            answered: watch::Sender::default(),
        });
        let weak = Arc::downgrade(&shared);
        node::task::spawn(async move {
            let mut requests = JoinSet::new();
            let mut newest = 0;
            while let Some(shared) = weak.upgrade() {
                if let Some(keep) = shared.holder().poll_request(now()) {
                    let (seq, sent) = (keep.seq, send(keep));
                    newest = seq;
                    requests.spawn(async move { (seq, tokio::time::timeout(TERM, sent).await) });
                }
                let deadline = shared.holder().deadline();
                drop(shared);
                let answered = tokio::select! {
                    Some(Ok((seq, Ok(answer)))) = requests.join_next() => Some((seq, answer)),
                    () = node::clock::sleep_until(deadline) => None,
                    () = wake.notified() => None,
                };
                if let (Some((seq, answer)), Some(shared)) = (answered, weak.upgrade()) {
                    match answer {
                        Some(reply) => shared.holder().handle_reply(seq, reply, now()),
                        None if seq == newest => shared.holder().handle_failed(),
                        None => {}
                    }
                    shared.answered.send_replace(());
                }
            }
        });
        Self(shared)
    }

    /// Requests a lease. Several users in one process share it.
    #[must_use]
    pub fn acquire(&self, name: String) -> Lease {
        self.0.holder().acquire(&name, now());
        self.0.wake.notify_one();
        Lease {
            leases: self.clone(),
            name,
            epoch: OnceLock::new(),
        }
    }

    /// See [`Holder::since`].
    #[must_use]
    pub fn since(&self) -> LogIndex {
        self.0.holder().since()
    }

    /// See [`Holder::rest_until`].
    pub fn rest_for(&self, time: Duration) {
        self.0.holder().rest_until(now() + time);
    }

    /// What is known of a lease.
    #[must_use]
    pub fn standing(&self, name: &str) -> Standing {
        self.0.holder().standing(name)
    }

    /// Resolves when an answer has changed the standing of a lease to one that is `wanted`, or at once if it is.
    pub async fn until(&self, name: &str, wanted: impl Fn(Standing) -> bool) {
        let mut answered = self.0.answered.subscribe();
        while !wanted(self.standing(name)) {
            let _ = answered.changed().await;
        }
    }

    /// Resolves when a requested lease may be used. It is renewed for that, even while the holder rests.
    pub async fn until_confirmed(&self, name: &str) {
        self.until(name, |standing| {
            let is_usable = matches!(standing, Standing::Held { until, .. } if now() < until);
            if !is_usable {
                self.0.holder().confirm();
                self.0.wake.notify_one();
            }
            is_usable
        })
        .await;
    }

    /// Resolves when all leases are given back, or after a term: then they have expired.
    pub async fn until_released(&self) {
        let mut answered = self.0.answered.subscribe();
        let released = async {
            while !self.0.holder().is_idle() {
                let _ = answered.changed().await;
            }
        };
        let _ = tokio::time::timeout(TERM, released).await;
    }
}

impl Shared {
    fn holder(&self) -> MutexGuard<'_, Holder> {
        self.holder.lock()
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.wake.notify_one();
    }
}

impl Lease {
    /// Whether its job may be done now.
    #[must_use]
    pub fn validity(&self) -> Validity {
        let standing = self.leases.0.holder().standing(&self.name);
        match standing {
            Standing::Held { epoch, .. } if *self.epoch.get_or_init(|| epoch) != epoch => {
                Validity::Lost(String::new())
            }
            Standing::Held { until, .. } if now() < until => Validity::Until(until),
            Standing::Held { .. } => Validity::Suspended,
            Standing::Taken { node } => Validity::Lost(node),
            Standing::Undecided | Standing::Occupied => match self.epoch.get() {
                Some(_) => Validity::Lost(String::new()),
                None => Validity::Undecided,
            },
        }
    }

    /// Resolves with the first validity that is `wanted`.
    pub async fn until(&self, wanted: fn(&Validity) -> bool) -> Validity {
        let mut answered = self.leases.0.answered.subscribe();
        loop {
            let validity = self.validity();
            if wanted(&validity) {
                return validity;
            }
            let ends = match validity {
                Validity::Until(ends) => Some(ends),
                Validity::Undecided | Validity::Suspended | Validity::Lost(_) => None,
            };
            tokio::select! {
                _ = answered.changed() => {}
                () = node::clock::sleep_until(ends) => {}
            }
        }
    }

    /// What requests under this lease carry, once it is granted.
    #[must_use]
    pub fn fence(&self) -> Option<Fence> {
        let (name, epoch) = (self.name.clone(), *self.epoch.get()?);
        Some(Fence { name, epoch })
    }
}

impl Validity {
    /// Whether the job may be done.
    #[must_use]
    pub const fn is_usable(&self) -> bool {
        matches!(self, Self::Until(_))
    }

    /// Whether the job may be done, or never again.
    #[must_use]
    pub const fn is_decided(&self) -> bool {
        !matches!(self, Self::Undecided | Self::Suspended)
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.leases.0.holder().release(&self.name, now());
        self.leases.0.wake.notify_one();
    }
}
