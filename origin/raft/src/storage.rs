//! Follows the disk of the Raft log, and carries out what [`member::disk`] decides.

use std::time::Duration;

use futures_util::future::join_all;
use member::disk::{FAILING_FOR, Watch, Writes, can_be_replaced};
use model::NodeId;
use node::link::Address;
use tonic::Status;

use super::handle::RaftHandle;
use super::{Error, founding};
use crate::log;

/// How often an origin that cannot write asks whether the others can go on without it.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// How long the other origins have to say whether their disks are the reason for a timeout.
const REASON_TIMEOUT: Duration = Duration::from_millis(300);

/// The beginning of the message with which changes are refused.
const UNWRITABLE: &str = "the Raft log cannot be written";

/// Why the Raft log does not take every entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFault {
    /// The entries that it still takes.
    pub writes: Writes,
    /// The reason, for operators.
    pub why: String,
    /// This origin is the only voter, so the whole cluster is affected.
    pub is_alone: bool,
    /// See [`member::disk::Outage::is_overdue`].
    is_overdue: bool,
}

impl DiskFault {
    /// Whether this origin writes nothing.
    pub(crate) fn is_outage(&self) -> bool {
        self.writes == Writes::None
    }

    /// Whether the whole cluster writes nothing.
    pub fn is_read_only(&self) -> bool {
        self.is_outage() && self.is_alone
    }

    /// The answer to a change that was not proposed.
    pub(super) fn refusal(&self) -> Status {
        Status::unavailable(format!("{UNWRITABLE}: {}", self.why))
    }

    /// The answer to a change that waits for the disk.
    pub(super) fn undecided(&self) -> Status {
        Status::unavailable(format!(
            "{UNWRITABLE}: {}; the change may still be applied when the disk works again",
            self.why
        ))
    }

    /// Whether a message is one of these two answers.
    pub fn is_cause_of(message: &str) -> bool {
        message.starts_with(UNWRITABLE)
    }
}

/// What the driver knows about its disk.
pub(super) struct Storage {
    watch: Watch,
    /// `cluster.disk_patience`.
    pub(super) patience: Duration,
    /// Why the running write has failed.
    pub(super) failure: Option<log::Error>,
    pub(super) is_reserve_low: bool,
}

impl Storage {
    pub(super) fn new(patience: Duration) -> Self {
        Self {
            watch: Watch::new(patience, node::clock::now()),
            patience,
            failure: None,
            is_reserve_low: false,
        }
    }

    /// Takes the number of the running write, if any.
    pub(super) fn check(&mut self, write: Option<u64>, is_alone: bool) -> Option<DiskFault> {
        let outage = self
            .watch
            .check(write, self.failure.is_some(), node::clock::now());
        let (writes, why) = match (outage, &self.failure) {
            (Some(_), Some(error)) => (Writes::None, node::process::chain(error)),
            (Some(_), None) => (Writes::None, "the disk does not answer".to_owned()),
            (None, _) if self.is_reserve_low => (
                Writes::Essential,
                "the disk is full, and the log uses its reserve".to_owned(),
            ),
            (None, _) => return None,
        };
        Some(DiskFault {
            writes,
            why,
            is_alone,
            is_overdue: outage.is_some_and(|it| it.is_overdue),
        })
    }

    /// The error with which the origin leaves.
    pub(super) fn into_error(self) -> Error {
        self.failure.map_or(Error::Hung(self.patience), Error::Log)
    }
}

/// Resolves when this origin cannot write its log, and a majority of the voters can.
pub(super) async fn until_replaceable(raft: &RaftHandle) {
    let is_due =
        |it: &Option<DiskFault>| it.as_ref().is_some_and(|it| it.is_overdue && !it.is_alone);
    let mut fault = raft.disk_fault();
    loop {
        // The handle keeps the sender alive.
        let _ = fault.wait_for(is_due).await;
        if others_can_go_on(raft).await {
            // After an outage of all disks, the others may only have repeated their writes sooner than this origin.
            tokio::time::sleep(FAILING_FOR).await;
            if others_can_go_on(raft).await && is_due(&fault.borrow()) {
                return;
            }
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
}

/// The error for a question that the Raft log has not answered in time. Origins that cannot write seem to be absent, so it names their
/// disks if they are the reason.
pub(super) async fn why_undecided(raft: &RaftHandle) -> Status {
    if let Some(fault) = raft.outage().filter(|fault| !fault.is_alone) {
        return fault.refusal();
    }
    let ask = async |(_, name, address): (NodeId, String, Option<Address>)| {
        let address = address.filter(|_| name != raft.name())?;
        let status = tokio::time::timeout(REASON_TIMEOUT, founding::ask(&address, raft)).await;
        status.ok()??.unwritable.then_some(name)
    };
    let answers = join_all(raft.addresses().members().into_iter().map(ask)).await;
    let names = Vec::from_iter(answers.into_iter().flatten()).join(" and ");
    if names.is_empty() {
        return Status::unavailable("no majority of the origins answers");
    }
    Status::unavailable(format!(
        "{UNWRITABLE}: the disk is full or fails at {names}; the change may still be applied when it works again"
    ))
}

async fn others_can_go_on(raft: &RaftHandle) -> bool {
    let Ok(own) = raft.status(false).await else {
        return false;
    };
    let voters = own.members.iter().filter(|it| it.voter);
    let voters: Vec<u64> = voters.map(|it| it.node).collect();
    let ask = async |node: u64| {
        let address = raft.addresses().find(NodeId(node.try_into().ok()?))?;
        let status = founding::ask(&address, raft).await?;
        let takes_part = status.node == node && !status.blank && !status.removed;
        (takes_part && !status.unwritable).then_some(())
    };
    let others = voters.iter().copied().filter(|it| *it != own.node);
    let healthy = join_all(others.map(ask)).await.into_iter().flatten();
    can_be_replaced(voters.len(), healthy.count())
}
