//! The memory budget of a process: what a client causes is made only with a [`Permit`].
//!
//! [`budget::Accounts`] decides. This module shares it between threads, and returns the bytes of a permit when it is dropped.

mod memory;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use budget::Accounts;
pub use budget::{Figures, Need, Payer, Short};

use self::memory::Limit;

/// How often the used memory is measured.
const MEASURE_EVERY: Duration = Duration::from_millis(250);

/// Measurements between two searches for the limit, which an orchestrator can change.
const MEASUREMENTS_PER_LIMIT: usize = 20;

/// The budget. Clones are the same.
#[derive(Clone)]
pub struct Budget(Arc<Mutex<Accounts>>);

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

impl Budget {
    /// The budget of a process that may use `limit` bytes.
    #[must_use]
    pub fn new(limit: u64) -> Self {
        Self(Arc::new(Mutex::new(Accounts::new(limit))))
    }

    /// The budget of this process, which follows its limit and its use of memory. A `configured` limit other than zero replaces
    /// that of the system. Must be called within a tokio runtime.
    #[must_use]
    pub fn of_process(configured: u64) -> Self {
        let mut limit = Limit::find(configured);
        tracing::debug!(bytes = limit.bytes, set_by = limit.source, "memory limit");
        let budget = Self::new(limit.bytes);
        let alive = Arc::downgrade(&budget.0);
        crate::task::spawn(async move {
            loop {
                for _ in 0..MEASUREMENTS_PER_LIMIT {
                    let used = limit.used();
                    let Some(budget) = alive.upgrade().map(Self) else {
                        return;
                    };
                    budget.accounts().measure(limit.bytes, used);
                    drop(budget);
                    tokio::time::sleep(MEASURE_EVERY).await;
                }
                limit = Limit::find(configured);
            }
        });
        budget
    }

    /// The account of a payer.
    #[must_use]
    pub fn account(&self, payer: Payer) -> Account {
        let budget = self.clone();
        Account { budget, payer }
    }

    fn accounts(&self) -> MutexGuard<'_, Accounts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Budget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget").finish_non_exhaustive()
    }
}

impl Account {
    /// Takes a permit for `bytes`.
    ///
    /// # Errors
    /// The process cannot afford them.
    pub fn take(&self, bytes: u64, need: Need) -> Result<Permit, Short> {
        self.budget.accounts().charge(self.payer, bytes, need)?;
        let account = self.clone();
        Ok(Permit { account, bytes })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let Account { budget, payer } = &self.account;
        budget.accounts().refund(*payer, self.bytes);
    }
}
