//! Looks for another Raft log in this origin's cluster, and follows the verdict of [`member::rivals`].
//!
//! A cluster keeps calling each of its members. So an origin that has founded a second cluster is called by origins that it
//! does not know, and asks them for their status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use fabric::v1::{self, ClusterStatus};
use ledger::LogName;
use member::rivals::{Origin, Verdict, View};
use node::link::Address;
use node::metrics::Calls;
use parking_lot::{Mutex, MutexGuard};
use problems::{Code, Inspection};
use tokio::sync::watch;
use tonic::{Request, Status};

use super::founding;
use super::handle::RaftHandle;

/// The pause before the origins of another log are asked again.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Addresses that are kept: more than a cluster has origins.
const SUSPECTS_MAX: usize = 16;

/// What this origin knows of its own log and of others.
#[derive(Default)]
pub struct Rivals {
    /// The name of this origin's log; 0 while it has none.
    log: AtomicU64,
    /// Origins that may have another log.
    suspects: watch::Sender<BTreeSet<Address>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The strictest verdict about a running rival.
    conflict: Option<Conflict>,
    /// When this origin set its log aside, and why.
    joined: Option<(Instant, Conflict)>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Conflict {
    verdict: Verdict,
    /// The name and the address of the other origin.
    with: String,
}

impl Conflict {
    fn cause(&self) -> String {
        let with = &self.with;
        match self.verdict {
            Verdict::Stay => format!("{with} has another Raft log than this origin"),
            Verdict::Refuse => format!(
                "this origin refuses all requests, because {with} knows it as a member of a cluster with another Raft log"
            ),
            Verdict::Join => format!(
                "this origin had founded a second cluster. It has set that Raft log aside, and joins the cluster of {with}"
            ),
        }
    }
}

impl Rivals {
    pub(super) fn set_log(&self, log: LogName) {
        self.log.store(log.0, Ordering::Relaxed);
    }

    /// The origin at this address may have another log.
    pub fn suspect(&self, address: Address) {
        self.suspects
            .send_if_modified(|all| all.len() < SUSPECTS_MAX && all.insert(address));
    }

    /// Resolves with the suspects, once there are any.
    pub(super) async fn suspects(&self) -> BTreeSet<Address> {
        let mut suspects = self.suspects.subscribe();
        let found = suspects.wait_for(|all| !all.is_empty()).await;
        found.map(|all| all.clone()).unwrap_or_default()
    }

    /// Why this origin must answer no request.
    pub(super) fn refusal(&self) -> Option<String> {
        let state = self.state();
        let conflict = state.conflict.as_ref()?;
        (conflict.verdict >= Verdict::Refuse).then(|| conflict.cause())
    }

    /// Refuses the call of an edge that follows another log.
    pub fn admit(&self, call: Request<()>) -> Result<Request<()>, Status> {
        let header = call.metadata().get(Calls::LOG_HEADER);
        let theirs = header.and_then(|it| it.to_str().ok()?.parse::<u64>().ok());
        match (self.log.load(Ordering::Relaxed), theirs) {
            (ours @ 1.., Some(theirs)) if ours != theirs => Err(Status::unavailable(
                "this origin has another Raft log than the edge follows",
            )),
            _ => Ok(call),
        }
    }

    pub fn inspect(&self, inspection: &mut Inspection) {
        let (state, remember) = (self.state(), inspection.settings.remember);
        let joined = state.joined.as_ref();
        let joined = joined.filter(|(at, _)| at.elapsed() < remember);
        if let Some(conflict) = state.conflict.as_ref().or(joined.map(|(_, it)| it)) {
            let cause = format!("There are two clusters: {}.", conflict.cause());
            inspection.find_here(Code::SecondCluster, "", &cause);
        }
    }

    /// The member has ended, and its log is set aside.
    pub(super) fn forget_log(&self) {
        self.set_log(LogName::default());
        self.suspects.send_replace(BTreeSet::new());
        let mut state = self.state();
        let joined = state.conflict.take_if(|it| it.verdict == Verdict::Join);
        state.conflict = None;
        if let Some(joined) = joined {
            state.joined = Some((Instant::now(), joined));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Judges the suspects. Resolves when this origin must join their cluster.
pub(super) async fn until_outvoted(raft: &RaftHandle) {
    let rivals = raft.rivals();
    let mut conflicts: BTreeMap<Address, Conflict> = BTreeMap::new();
    loop {
        let suspects = rivals.suspects().await;
        let asked = suspects.iter().map(|address| founding::ask(address, raft));
        let answers = futures_util::future::join_all(asked).await;
        if let Ok(own) = raft.status(false).await {
            let own = view(&own, raft.address());
            for (address, answer) in suspects.into_iter().zip(answers) {
                let conflict = match answer {
                    Some(other) => judge(&own, &other, &address),
                    // Silence does not show that the other cluster is gone.
                    None => conflicts
                        .remove(&address)
                        .filter(|it| it.verdict == Verdict::Refuse),
                };
                if let Some(conflict) = conflict {
                    conflicts.insert(address, conflict);
                } else {
                    conflicts.remove(&address);
                    rivals.suspects.send_if_modified(|all| all.remove(&address));
                }
            }
        }
        let strictest = conflicts.values().max();
        let before = std::mem::replace(&mut rivals.state().conflict, strictest.cloned());
        if let Some(conflict) = strictest {
            if before.as_ref() != strictest {
                tracing::error!(why = conflict.cause(), "there are two clusters");
            }
            if conflict.verdict == Verdict::Join {
                return;
            }
            tokio::time::sleep(ASK_EVERY).await;
        } else if !rivals.suspects.borrow().is_empty() {
            tokio::time::sleep(ASK_EVERY).await;
        }
    }
}

fn judge(own: &View, other: &ClusterStatus, address: &Address) -> Option<Conflict> {
    let verdict = own.judge(&view(other, &address.to_string()))?;
    let with = format!("{} at {address}", other.name);
    Some(Conflict { verdict, with })
}

/// The cluster of the origin with this status, which is reached at `address`.
pub(super) fn view(status: &ClusterStatus, address: &str) -> View {
    let origins = |members: &[v1::Member]| {
        let origin = |it: &v1::Member| Origin {
            node: it.node,
            name: it.name.clone(),
            address: it.address.clone(),
            stamp: it.stamp,
        };
        // A blank origin lists the configured initial members.
        let members = members.iter().filter(|_| !status.blank);
        members.map(origin).collect()
    };
    View {
        origin: Origin {
            node: status.node,
            name: status.name.clone(),
            address: address.to_owned(),
            stamp: status.stamp,
        },
        log: LogName(status.log),
        has_leader: status.leader != 0,
        members: origins(&status.members),
        removed: origins(&status.departed),
    }
}
