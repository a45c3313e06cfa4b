//! Keeps the edge away from origins with another Raft log than it follows. [`relay::logs`] decides which log that is.
//!
//! Origins name their log on the media link. All other calls name the followed log, so an origin with another one refuses
//! them, also before the edge has heard from that origin.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use fabric::v1;
use ledger::LogName;
use model::OriginId;
use node::failure::Failure;
use node::link::Address;
use parking_lot::Mutex;
use problems::{Code, Inspection};
use relay::logs::{Log, Logs};
use tokio::sync::watch;
use tracing::warn;

/// Why a link is closed.
pub(super) const FOREIGN: &str = "the origin has another Raft log than this edge follows";

/// See the [module](self). Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Following(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    logs: Mutex<Logs<Address>>,
    decision: watch::Sender<Decision>,
    /// [`Decision::log`], for the header of calls.
    header: Arc<AtomicU64>,
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Decision {
    log: LogName,
    foreign: BTreeMap<Address, OriginId>,
}

impl Following {
    /// The value for [`node::metrics::Calls::naming`].
    pub fn header(&self) -> Arc<AtomicU64> {
        self.0.header.clone()
    }

    pub(super) fn is_foreign(&self, address: &Address) -> bool {
        self.0.decision.borrow().foreign.contains_key(address)
    }

    /// Resolves when a link to this address, made from now on, must be closed.
    pub fn until_foreign(&self, address: &Address) -> impl Future<Output = Failure> + use<> {
        let (this, address) = (self.clone(), address.clone());
        let began = self.0.decision.borrow().log;
        async move {
            let is_over = |now: &Decision| {
                now.foreign.contains_key(&address) || began.is_known() && now.log != began
            };
            // `this` holds the sender.
            let _ = this.0.decision.subscribe().wait_for(is_over).await;
            FOREIGN.into()
        }
    }

    /// Changes the machine. Returns whether the edge has left the log that it followed.
    pub(super) fn change(&self, change: impl FnOnce(&mut Logs<Address>)) -> bool {
        let mut logs = self.0.logs.lock();
        let before = logs.followed();
        change(&mut logs);
        let foreign = logs.foreign().map(|(at, name)| (at.clone(), name.clone()));
        let new = Decision {
            log: logs.followed(),
            foreign: foreign.collect(),
        };
        let has_left = before.is_known() && before != new.log;
        if has_left {
            let [from, to] = [before, new.log].map(|it| format!("{:016x}", it.0));
            warn!(from, to, "this edge follows another Raft log");
        }
        self.0.header.store(new.log.0, Ordering::Relaxed);
        self.0.decision.send_if_modified(|decision| {
            let is_changed = *decision != new;
            *decision = new;
            is_changed
        });
        has_left
    }

    pub fn inspect(&self, inspection: &mut Inspection) {
        let decision = self.0.decision.borrow();
        let foreign = decision.foreign.iter();
        let foreign: Vec<_> = foreign
            .map(|(at, name)| format!("{name} at {at}"))
            .collect();
        if !foreign.is_empty() {
            let cause = format!(
                "There are two clusters. This edge refuses {}, whose Raft log is not the one that it follows.",
                foreign.join(", ")
            );
            inspection.find_here(Code::SecondCluster, "", &cause);
        }
    }
}

/// The log that an origin reports.
pub(super) fn read(report: &v1::Members) -> Log<Address> {
    let members = report.members.iter().filter_map(|member| {
        // The path of a Unix socket means nothing on another machine.
        let address = member.address.parse().ok();
        let address = address.filter(|it| matches!(it, Address::Tcp(_)));
        Some((OriginId::new(&member.name).ok()?, address))
    });
    let removed = report
        .removed
        .iter()
        .filter_map(|it| OriginId::new(it).ok());
    Log {
        name: LogName(report.log),
        index: report.index,
        members: members.take(node::limits::ADDRESSES_PER_NAME).collect(),
        removed: removed.collect(),
    }
}
