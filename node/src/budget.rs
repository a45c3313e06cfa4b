//! The memory budget of a process: what a client causes is made only with a [`Permit`].
//!
//! [`budget::Accounts`] decides. This module shares it between threads, measures the process, and returns the bytes of a permit
//! when it is dropped.
//!
//! # For operators
//!
//! Whatever a viewer makes a process hold is charged to one budget: connections, requests, plays, watched streams, segments of
//! recordings, instances of scripts, and jobs that start on demand. The budget follows the memory that the process may use: the lowest
//! of its control group's limit, `ulimit -v` or `-d`, and the machine's memory. `limits.memory` replaces that limit. Set it if other
//! programs share the machine or the container.
//!
//! | who | gets | with 512 MiB |
//! |---|---|---|
//! | all viewers | half of the limit; new viewers leave an eighth of that half to those who are playing | 256 MiB |
//! | one address, or one /64 of IPv6 | twice the free part of that half for new viewers, four times for playing ones | 149 and 205 MiB |
//! | the program, caches, publishers, operators, and jobs that always run | the other half | 256 MiB |
//!
//! So a school or a node of a CDN can use most of the budget, and several busy addresses still leave room for the next one. Behind a
//! proxy, set `listen.trusted_proxies`, or all viewers count as one address. Memory that viewers share is charged once.
//!
//! The charges are estimates, so the process also measures its memory. Above 86 % of the limit it admits no new viewer, and above 90 %
//! playing viewers get no more memory either. A busy address is refused earlier, when it holds twice what is left below 76 %.
//!
//! While a process uses more than a quarter of its limit, it returns freed memory to the system within seconds. A server that the
//! system allows 2 GiB or less returns most freed memory at once, which costs some CPU time. `MIMALLOC_PURGE_DELAY=1000` turns that off.
//!
//! When memory is short, for one address or for all:
//!
//! * New viewers get 503 with `Retry-After`, or `NetStream.Play.Failed`.
//! * A stream that the edge has received for less than 30 s is given up if its media does not fit, unless all watched streams together
//!   take less than an eighth of the limit.
//! * A client is closed if data waits for it and it takes less than 32 KiB in 2 s. That includes a paused download.
//! * A new connection has 3 s to begin publishing. Publishers are not closed, and new ones get in until the measured memory reaches 95 %.
//! * The problem `memory_short` names the address that holds most. The metric `selvage_memory_bytes` shows the budget.
//!
//! Shared objects and uploads have shares of their own (`SHARE_PARTS`). The budget does not limit what publishers cause. Nor does it
//! limit what a running script allocates up to `apps.memory`, or CPU time. Use `limits.connections_per_second` against floods of
//! connections.

mod heaps;
mod memory;
mod report;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, OnceLock, Weak};
use std::time::{Duration, Instant};

use budget::Accounts;
pub use budget::{CHECK_EVERY, Figures, Need, Payer, Short, Uptake};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

pub use self::heaps::{collect_heap_on_demand, set_collector};
use self::memory::Limit;

/// The memory limit is read again after this time, because an orchestrator can change it.
const LIMIT_EVERY: Duration = Duration::from_secs(5);

/// Freed memory is returned to the system while the process uses more than one part in so many of its limit.
const RELEASED_ABOVE: u64 = 4;

/// The budget. Clones are the same.
#[derive(Clone, derive_more::Debug)]
#[debug("Budget")]
pub struct Budget(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// `limits.memory`, or zero.
    configured: AtomicU64,
    /// See [`Accounts::is_short`].
    is_short: watch::Sender<bool>,
}

struct State {
    accounts: Accounts,
    /// What sets the limit.
    source: &'static str,
}

/// The budget as one payer uses it.
#[derive(Clone, Debug)]
pub struct Account {
    budget: Budget,
    payer: Payer,
}

/// Proof that the process can afford some bytes. Whatever holds the memory holds its permit.
#[derive(Debug)]
#[must_use]
pub struct Permit {
    account: Account,
    bytes: u64,
}

/// The permit for something in a cache, while clients use it. The first of them pays, and the others share its permit.
#[derive(Debug, Default)]
pub struct SharedPermit(Mutex<Weak<Permit>>);

impl Budget {
    /// A budget for `limit` bytes that measures nothing.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        Self(Arc::new(Shared {
            state: Mutex::new(State {
                accounts: Accounts::new(limit),
                source: "",
            }),
            configured: AtomicU64::new(0),
            is_short: watch::Sender::new(false),
        }))
    }

    /// A budget that refuses nothing.
    #[must_use]
    pub fn unlimited() -> Self {
        static UNLIMITED: LazyLock<Budget> = LazyLock::new(|| Budget::new(1 << 60));
        UNLIMITED.clone()
    }

    /// The budget of this process, which all its nodes share. It follows the process's limit and its use of memory. A
    /// `configured` limit other than zero replaces that of the system.
    #[must_use]
    pub fn of_process(configured: u64) -> Self {
        static PROCESS: OnceLock<Budget> = OnceLock::new();
        let budget = PROCESS.get_or_init(|| {
            let budget = Self::new(0);
            let measured = budget.clone();
            // A thread measures in time also when the runtimes are flooded.
            let thread = std::thread::Builder::new().name("memory".to_owned());
            if let Err(error) = thread.spawn(move || measured.keep_measuring()) {
                tracing::warn!(%error, "cannot measure the memory of this process");
            }
            budget
        });
        if configured > 0 {
            budget.0.configured.store(configured, Ordering::Relaxed);
        }
        budget.measure(&budget.find_limit());
        budget.clone()
    }

    /// The memory that the system allows this process, in bytes. Unlike [`Self::of_process`], this starts no thread.
    #[must_use]
    pub fn system_limit() -> u64 {
        Limit::find(0).bytes
    }

    fn keep_measuring(&self) {
        let pause = || {
            let interval = self.state().accounts.measure_interval();
            std::thread::sleep(interval);
        };
        let configured = || self.0.configured.load(Ordering::Relaxed);
        pause();
        loop {
            let (setting, since) = (configured(), Instant::now());
            let limit = Limit::find(setting);
            while setting == configured() && since.elapsed() < LIMIT_EVERY {
                if self.figures().measured > limit.bytes / RELEASED_ABOVE {
                    heaps::release_freed();
                }
                self.measure(&limit);
                pause();
            }
        }
    }

    fn find_limit(&self) -> Limit {
        Limit::find(self.0.configured.load(Ordering::Relaxed))
    }

    fn measure(&self, limit: &Limit) {
        let used = limit.used();
        let mut state = self.state();
        state.accounts.measure(limit.bytes, used);
        state.source = limit.source;
        let is_short = state.accounts.is_short();
        drop(state);
        self.0
            .is_short
            .send_if_modified(|was| std::mem::replace(was, is_short) != is_short);
    }

    /// The account of a payer.
    #[must_use]
    pub fn account(&self, payer: Payer) -> Account {
        let budget = self.clone();
        Account { budget, payer }
    }

    /// Returns the budget's current totals.
    #[must_use]
    pub fn figures(&self) -> Figures {
        self.state().accounts.figures()
    }

    /// The capacity of a cache: one `part` of the limit, and at most `max` bytes.
    #[must_use]
    pub fn cache(&self, part: u64, max: u64) -> u64 {
        (self.figures().limit / part).min(max)
    }

    /// Resolves when some clients must make room. See [`Account::is_pressed`].
    pub async fn until_short(&self) {
        // This budget keeps the sender.
        let _ = self.0.is_short.subscribe().wait_for(|it| *it).await;
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

impl Account {
    /// Takes a permit for `bytes`.
    ///
    /// # Errors
    /// The process cannot afford them.
    pub fn take(&self, bytes: u64, need: Need) -> Result<Permit, Short> {
        self.budget
            .state()
            .accounts
            .charge(self.payer, bytes, need)?;
        let account = self.clone();
        Ok(Permit { account, bytes })
    }

    /// A permit for nothing, which can grow.
    pub fn empty(&self) -> Permit {
        let account = self.clone();
        Permit { account, bytes: 0 }
    }

    /// Who pays.
    #[must_use]
    pub const fn payer(&self) -> Payer {
        self.payer
    }

    /// The memory that the process may use.
    #[must_use]
    pub fn limit(&self) -> u64 {
        self.budget.figures().limit
    }

    /// The account of another payer of the same budget.
    #[must_use]
    pub fn of(&self, payer: Payer) -> Self {
        self.budget.account(payer)
    }

    /// See [`Accounts::is_pressed`].
    #[must_use]
    pub fn is_pressed(&self) -> bool {
        self.budget.state().accounts.is_pressed(self.payer)
    }
}

impl Permit {
    /// The account that this permit is charged to.
    #[must_use]
    pub const fn account(&self) -> &Account {
        &self.account
    }

    /// The bytes that this permit was issued for.
    #[must_use]
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Makes it a permit for `bytes`.
    ///
    /// # Errors
    /// The process cannot afford the growth. The permit stays as it was.
    pub fn resize(&mut self, bytes: u64, need: Need) -> Result<(), Short> {
        if bytes <= self.bytes {
            self.force(bytes);
            return Ok(());
        }
        let Account { budget, payer } = &self.account;
        budget
            .state()
            .accounts
            .charge(*payer, bytes - self.bytes, need)?;
        self.bytes = bytes;
        Ok(())
    }

    /// Makes it a permit for `bytes` that are in use already, also beyond the limits.
    pub fn force(&mut self, bytes: u64) {
        if bytes != self.bytes {
            self.move_to(self.account.payer, bytes);
        }
    }

    /// Charges it to another payer, also beyond the limits.
    pub fn transfer(&mut self, payer: Payer) {
        self.move_to(payer, self.bytes);
    }

    fn move_to(&mut self, payer: Payer, bytes: u64) {
        let mut state = self.account.budget.state();
        state.accounts.refund(self.account.payer, self.bytes);
        state.accounts.force(payer, bytes);
        drop(state);
        (self.account.payer, self.bytes) = (payer, bytes);
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if self.bytes > 0 {
            let Account { budget, payer } = &self.account;
            budget.state().accounts.refund(*payer, self.bytes);
        }
    }
}

impl SharedPermit {
    /// The permit that another client has taken, or a new one for `bytes`.
    ///
    /// # Errors
    /// The process cannot afford them.
    pub fn take(&self, account: &Account, bytes: u64) -> Result<Arc<Permit>, Short> {
        let mut shared = self.0.lock();
        if let Some(permit) = shared.upgrade() {
            return Ok(permit);
        }
        let permit = Arc::new(account.take(bytes, Need::Running)?);
        *shared = Arc::downgrade(&permit);
        Ok(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_return_their_bytes_to_the_payer_that_has_them_last() {
        let budget = Budget::new(1600);
        let account = budget.account(Payer::viewer([192, 0, 2, 1].into()));
        let held = || (budget.figures().viewers, budget.figures().operator);
        let mut permit = account.take(100, Need::New).unwrap();
        assert!(permit.resize(700, Need::Running).is_err());
        assert_eq!(held(), (100, 0));
        permit.force(700);
        permit.resize(600, Need::New).unwrap();
        permit.transfer(Payer::Operator);
        assert_eq!(held(), (0, 600));

        let shared = SharedPermit::default();
        let users = [(); 2].map(|()| shared.take(&account, 50).unwrap());
        assert_eq!(held(), (50, 600));
        drop((permit, users));
        assert_eq!(held(), (0, 0));
    }
}
