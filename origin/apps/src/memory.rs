//! Charges instances of scripts to the budget.
//!
//! A script allocates without asking, so an instance is charged what its application has needed to start before, and then what it uses.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::v1::to_app::Entered;
use model::AppName;
use node::budget::{Budget, Need, Payer, Permit, Short};
use parking_lot::{Mutex, MutexGuard};

/// What an instance takes beside its heap: its thread, and its inbox.
const OVERHEAD: u64 = 256 << 10;

/// The price of an instance until one of its application has started.
const UNKNOWN: u64 = 8 << 20;

/// An instance is starting for this long. Its first client's `onConnect` is part of that.
const STARTING: Duration = Duration::from_secs(2);

/// A running instance is measured this often at most, because that walks its heap.
const MEASURE_EVERY: Duration = Duration::from_secs(5);

/// The price of a new instance of each application that has started here. Clones are the same.
#[derive(Clone)]
pub(super) struct Prices {
    budget: Budget,
    by_app: Arc<Mutex<HashMap<AppName, u64>>>,
}

/// The charge of one instance.
pub(super) struct Charge {
    prices: Prices,
    app: AppName,
    permit: Permit,
    /// When it was first measured, and last.
    measured: Option<(Instant, Instant)>,
    /// Measurements while it starts.
    early: u8,
}

impl Prices {
    pub(super) fn new(budget: Budget) -> Self {
        let by_app = Arc::default();
        Self { budget, by_app }
    }

    /// Charges a new instance to the client who starts it. Without a client, the operator has asked for it.
    ///
    /// # Errors
    /// The process cannot afford it.
    pub(super) fn charge(&self, app: &AppName, client: Option<&Entered>) -> Result<Charge, Short> {
        let address = |it: &Entered| {
            super::host::read(&it.about)
                .get("ip")?
                .as_str()?
                .parse()
                .ok()
        };
        let payer = client.map_or(Payer::Operator, |it| {
            address(it).map_or(Payer::Viewers, Payer::viewer)
        });
        let price = self.by_app().get(app).copied().unwrap_or(UNKNOWN);
        let mut permit = self.budget.account(payer).empty();
        match client {
            Some(client) if !client.continued => permit.resize(price, Need::New)?,
            // A room that another origin has run is on air already.
            Some(_) | None => permit.force(OVERHEAD),
        }
        Ok(Charge {
            prices: self.clone(),
            app: app.clone(),
            permit,
            measured: None,
            early: 0,
        })
    }

    fn by_app(&self) -> MutexGuard<'_, HashMap<AppName, u64>> {
        self.by_app.lock()
    }
}

impl Charge {
    /// Follows the heap of the instance. To be called after its start and after each event.
    pub(super) fn follow(&mut self, heap: impl FnOnce() -> usize) {
        let now = Instant::now();
        let (first, last) = *self.measured.get_or_insert((now, now));
        let is_starting = self.early < 2 && now < first + STARTING;
        if !is_starting && now < last + MEASURE_EVERY {
            return;
        }
        self.measured = Some((first, now));
        let bytes = OVERHEAD + heap() as u64;
        self.permit.force(bytes);
        if is_starting {
            self.early += 1;
            // One small instance does not lower the price at once: the size may depend on the name that a client chooses.
            let mut by_app = self.prices.by_app();
            let price = by_app.entry(self.app.clone()).or_default();
            *price = bytes.max(*price - *price / 16);
        }
    }
}
