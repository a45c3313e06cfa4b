//! What clients have done at each instance of an application, also those that have left.

use std::cell::Cell;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;

use fabric::v1;
use model::AppInstance;
use parking_lot::{Mutex, MutexGuard};

use edge_config::limits::TALLIED_MAX;

/// Counts of all instances. Clones are the same.
#[derive(Clone, Debug, Default)]
pub struct Tally(Arc<Mutex<ByInstance>>);

/// The counts are boxed because a large table has thousands of empty slots.
type ByInstance = HashMap<AppInstance, Box<Counts>>;

/// The counts of one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counts {
    /// When counting began.
    pub since: Instant,
    /// Clients that were accepted.
    pub accepted: u64,
    /// Clients that were rejected.
    pub rejected: u64,
    /// Accepted clients that have disconnected.
    pub left: u64,
    /// What they have sent and received.
    pub traffic: Traffic,
}

/// What clients have sent and received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, derive_more::AddAssign)]
pub struct Traffic {
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub messages_in: u64,
    pub messages_out: u64,
    pub messages_dropped: u64,
    pub reads: u64,
    pub writes: u64,
}

/// The messages for one client.
#[derive(Clone, Copy, Debug, Default)]
pub struct Messages {
    pub sent: u64,
    /// Frames that it has skipped because it was too slow.
    pub dropped: u64,
}

impl From<Traffic> for v1::Traffic {
    fn from(traffic: Traffic) -> Self {
        Self {
            bytes_in: traffic.bytes_in,
            bytes_out: traffic.bytes_out,
            messages_in: traffic.messages_in,
            messages_out: traffic.messages_out,
            messages_dropped: traffic.messages_dropped,
            reads: traffic.reads,
            writes: traffic.writes,
        }
    }
}

/// The traffic of one client, which only its shard counts.
#[derive(Debug, Default)]
pub struct Meter(Cell<Traffic>);

impl Meter {
    pub fn add(&self, traffic: Traffic) {
        let mut sum = self.0.get();
        sum += traffic;
        self.0.set(sum);
    }

    pub fn read(&self) -> Traffic {
        self.0.get()
    }
}

impl Tally {
    fn lock(&self) -> MutexGuard<'_, ByInstance> {
        self.0.lock()
    }

    fn change(&self, at: &AppInstance, change: impl FnOnce(&mut Counts)) {
        let mut all = self.lock();
        if let Some(counts) = all.get_mut(at) {
            return change(counts);
        }
        if all.len() >= TALLIED_MAX {
            // Clients choose the names of instances.
            all.retain(|_, counts| counts.accepted > counts.left);
        }
        let mut counts = Counts {
            since: Instant::now(),
            accepted: 0,
            rejected: 0,
            left: 0,
            traffic: Traffic::default(),
        };
        change(&mut counts);
        all.insert(at.clone(), Box::new(counts));
    }

    /// A client was accepted.
    pub fn accept(&self, at: &AppInstance) {
        self.change(at, |counts| counts.accepted += 1);
    }

    /// A client was rejected.
    pub fn reject(&self, at: &AppInstance) {
        self.change(at, |counts| counts.rejected += 1);
    }

    /// An accepted client has disconnected.
    pub fn leave(&self, at: &AppInstance, traffic: Traffic) {
        self.change(at, |counts| {
            counts.left += 1;
            counts.traffic += traffic;
        });
    }

    /// All counts.
    pub fn read(&self) -> HashMap<AppInstance, Counts> {
        let all = self.lock();
        all.iter()
            .map(|(at, counts)| (at.clone(), **counts))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use model::VhostName;

    use super::*;

    #[test]
    fn only_instances_with_clients_survive_many_names() {
        let tally = Tally::default();
        let at = |name: &str| AppInstance::at_path(VhostName::default_vhost(), name).unwrap();
        let traffic = Traffic {
            bytes_in: 7,
            ..Traffic::default()
        };
        tally.accept(&at("live"));
        tally.accept(&at("live"));
        tally.leave(&at("live"), traffic);
        for number in 0..TALLIED_MAX {
            tally.reject(&at(&format!("live/{number}")));
        }
        let all = tally.read();
        assert!(all.len() <= TALLIED_MAX);
        let live = all[&at("live")];
        assert_eq!((live.accepted, live.left, live.traffic), (2, 1, traffic));
    }
}
