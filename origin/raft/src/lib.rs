//! This origin's membership in the cluster: the shell around [`member::Member`].
//!
//! ```text
//!   other origins ══ Raft.Exchange ══▶ handle ─▶ driver ─▶ log's thread ─▶ disk
//!   edges ══════════ Shared.Attach ══▶    (owns the        │ written
//!   operators ══════ Cluster.* ══════▶     Member)  ◀──────┘
//!                                            │ └─▶ peers ══ Raft.Exchange ══▶ other origins
//!                                            └──▶ queues ══ Shared.Attach ══▶ edges
//!                                            └──▶ hub: who may publish
//! ```
//!
//! The addresses of other origins have three sources, the most reliable first: the configuration
//! (`cluster.peers`), what an origin says of itself in its hello, and the membership, which holds
//! the address with which each member was added.
#![allow(
    missing_docs,
    reason = "only the other crates of the origin use these items"
)]

mod changes;
mod commits;
pub mod copies;
mod driver;
mod expulsion;
mod founding;
mod handle;
mod leadership;
pub mod log;
pub mod metrics;
mod peers;
mod queue;
mod record;
mod removal;
mod report;
pub mod restore;
mod rivals;
pub mod settings;
mod space;
mod storage;
mod tables;
mod traces;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use member::Member;
use model::{LogIndex, NodeId};
use tokio::sync::{mpsc, watch};

use crate::log::worker::{Timing, Worker};
use crate::log::{Log, Recovered};
use hub::Hub;

pub use leadership::{Leadership, MemberState};

pub use changes::unix_seconds;
pub use commits::Commits;
pub use founding::{Discovery, ask};
pub use handle::{Change, Changed, Input, RaftHandle, Refused, Stage};
pub use ledger::Shortage;
pub use peers::AddressBook;
pub use queue::{Queue, QueueEnd};
pub use storage::DiskFault;
pub use tables::{Update, enable, enable_rooms, not_enabled};

/// Election timeouts for which a member with a [copied](copies) folder waits before it takes part.
const ELECTIONS_AWAITED: u32 = 6;

/// Inputs queued for the driver. Each is a batch, and senders wait for room.
const INPUTS: usize = 256;

/// How long an origin with an outdated folder waits before it rejoins: the others must have noticed
/// that it is silent.
const OUTDATED_PAUSE: Duration = Duration::from_secs(2);

/// Why this origin cannot take part in the cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The log on disk failed.
    #[error(transparent)]
    Log(crate::log::Error),
    /// The log is complete but contradicts itself.
    #[error("the log is inconsistent: {0}")]
    Restore(member::RestoreError),
    /// The log holds entries that this version never writes.
    #[error("the log holds entries of an unknown kind")]
    Unknown,
    /// A write to the disk hangs.
    #[error("a write to the disk has not returned for {} s", .0.as_secs_f32())]
    Hung(Duration),
    /// The number of a node is 0.
    #[error("0 is not a valid node number")]
    Number,
}

/// The timing of a member.
#[derive(Clone, Copy, Debug)]
pub struct Times {
    pub heartbeat: Duration,
    pub election: Duration,
    pub edge_lease: Duration,
    /// How long a write to the log may hang before the origin leaves its cluster.
    pub disk: Duration,
    pub snapshot_entries: u64,
    /// How long a removed origin waits before it rejoins.
    pub rejoin: Duration,
}

/// Joins the cluster and takes part in it.
pub struct RaftTask {
    pub discovery: Discovery,
    pub times: Times,
    pub raft: RaftHandle,
    pub hub: Arc<Hub>,
    pub lead: watch::Sender<Leadership>,
    pub timing: Timing,
    pub commits: Commits,
}

/// How one membership ended.
struct Left {
    ended: driver::Ended,
    /// The log, unless it failed.
    log: Option<Log>,
    /// Whether the member was up to date at some time in this process.
    was_up_to_date: bool,
}

impl RaftTask {
    /// Runs until `stop`. A removed origin may rejoin as a new member. Once `leaving` resolves, the
    /// origin joins no cluster: it would be a member that never answers.
    pub async fn run(
        mut self,
        (mut log, mut recovered): (Log, Recovered),
        leaving: impl Future<Output = ()>,
        stop: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        tokio::pin!(leaving, stop);
        let configured = log.node();
        loop {
            let was_blank = recovered.is_blank();
            let restored = tokio::select! {
                biased;
                restored = self.enter_cluster(&mut log, std::mem::take(&mut recovered)) => restored?,
                () = &mut leaving => {
                    stop.await;
                    return Ok(());
                }
                () = &mut stop => return Ok(()),
            };
            let node = founding::number(log.node()).ok_or(Error::Number)?;
            let stamp = log.instance();
            let left = self.take_part(log, restored, was_blank, &mut stop);
            let Left {
                ended,
                log: old,
                was_up_to_date,
            } = left.await?;
            let (is_outdated, why) = match ended {
                driver::Ended::Stopped | driver::Ended::Replaceable => return Ok(()),
                driver::Ended::Outvoted => {
                    let Some(old) = old else {
                        return Ok(());
                    };
                    self.discovery = Discovery::through(self.raft.rivals().suspects().await);
                    self.raft.enter(Stage::Starting);
                    log = self.set_aside(old, configured)?;
                    // Their publishes belong to the log that was given up.
                    self.hub.links().close();
                    continue;
                }
                driver::Ended::Removed => (false, expulsion::REMOVED.to_owned()),
                driver::Ended::Outdated(lost) => (true, lost.to_string()),
            };
            let Some(old) = old else {
                return Ok(());
            };
            let report =
                |next| expulsion::report(&self.raft, &self.lead, (node, stamp), (&why, next));
            let pause = match self.rejoin_pause(is_outdated, was_up_to_date) {
                Ok(pause) => pause,
                Err(advice) => {
                    report(advice.to_owned());
                    stop.await;
                    return Ok(());
                }
            };
            let pause_text = node::config::format_duration(pause);
            report(format!(
                "it rejoins after {pause_text} and sets its old files aside"
            ));
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = &mut leaving => {
                    stop.await;
                    return Ok(());
                }
                () = &mut stop => return Ok(()),
            }
            // It must not found a cluster under a founder's number.
            self.discovery = self.discovery.joining();
            log = self.set_aside(old, configured)?;
        }
    }

    /// Renames the files of a member that has ended, and begins an empty log with the configured number.
    fn set_aside(&self, old: Log, configured: u64) -> Result<Log, Error> {
        let (node, stamp) = (old.node(), old.instance());
        let log = old.set_aside(configured, node::random::nonzero());
        let log = log.map_err(Error::Log)?;
        self.raft.rivals().forget_log();
        self.hub.links().forget_members();
        self.lead.send_replace(Leadership::default());
        tracing::warn!(
            was = %node,
            "the files of the earlier member are set aside, with the ending .removed-{node}-{stamp:016x}"
        );
        Ok(log)
    }

    /// Continues with what the log holds; with an empty log, finds or founds the cluster.
    async fn enter_cluster(
        &self,
        log: &mut Log,
        recovered: Recovered,
    ) -> Result<member::Restored, Error> {
        if recovered.is_blank() {
            founding::find_or_found(&self.discovery, log, &self.raft).await
        } else {
            if self.raft.is_copy() {
                // Members with their original folders elect a leader meanwhile, so that the data stays open.
                tokio::time::sleep(self.times.election * ELECTIONS_AWAITED).await;
            }
            let restored = record::restored(log, recovered)?;
            founding::resume(restored, log, &self.raft)
        }
    }

    /// Runs the member until `stop`, or until it is removed.
    async fn take_part(
        &self,
        log: Log,
        restored: member::Restored,
        was_blank: bool,
        stop: impl Future<Output = ()>,
    ) -> Result<Left, Error> {
        let node = founding::number(log.node()).ok_or(Error::Number)?;
        let stamp = log.instance();
        if !self.discovery.founders.contains_key(&node) {
            self.raft.addresses().forget_configured();
        }
        let driver = self.driver(node, log, restored)?;
        let until = async {
            tokio::select! {
                () = stop => driver::Ended::Stopped,
                () = expulsion::until_removed(
                    &self.discovery,
                    &self.raft,
                    (node, stamp),
                    self.lead.subscribe(),
                ) => driver::Ended::Removed,
                () = rivals::until_outvoted(&self.raft) => driver::Ended::Outvoted,
                () = storage::until_replaceable(&self.raft) => driver::Ended::Replaceable,
            }
        };
        let mut was_up_to_date = was_blank;
        let mut lead = self.lead.subscribe();
        let watch = async {
            let is_up_to_date = |lead: &Leadership| lead.state == MemberState::UpToDate;
            if lead.wait_for(is_up_to_date).await.is_ok() {
                was_up_to_date = true;
            }
            std::future::pending::<!>().await
        };
        let (ended, log) = tokio::select! {
            ended = driver.run(until) => ended?,
            never = watch => match never {},
        };
        Ok(Left {
            ended,
            log,
            was_up_to_date,
        })
    }

    /// How long an origin that no longer takes part waits before it rejoins, or why it does not.
    fn rejoin_pause(
        &self,
        is_outdated: bool,
        was_up_to_date: bool,
    ) -> Result<Duration, &'static str> {
        // No operator has removed an origin with an outdated folder, and its founders are members.
        let known = if is_outdated {
            self.discovery.clone().joining().join
        } else {
            self.discovery.join.clone()
        };
        if known.is_empty() {
            return Err("it stays out: to let it rejoin, empty its folder or set cluster.join");
        }
        if is_outdated {
            return Ok(OUTDATED_PAUSE);
        }
        if was_up_to_date {
            return Err("it stays out until it is restarted, and then rejoins");
        }
        Ok(self.times.rejoin)
    }

    fn driver(
        &self,
        node: NodeId,
        log: Log,
        restored: member::Restored,
    ) -> Result<driver::Driver, Error> {
        let (stamp, last) = (log.instance(), log.last());
        let saved = restored.saved.as_ref().map(|saved| saved.index().0);
        tracing::info!(%node, last, saved, "log replayed");
        // The seed must differ between nodes and between restarts.
        let mut setup = member::Setup::new(node, stamp, node::random::nonzero());
        setup.consensus.heartbeat = self.times.heartbeat;
        setup.consensus.election = self.times.election;
        setup.consensus.tick = self.times.heartbeat / 2;
        setup.edge_lease = self.times.edge_lease;
        setup.snapshot_entries = self.times.snapshot_entries;
        setup.memory = node::budget::Budget::of_process(0).figures().limit;
        let member = Member::new(setup, restored, node::clock::now()).map_err(Error::Restore)?;

        let (inputs, inputs_in) = mpsc::channel(INPUTS);
        let (done, done_in) = mpsc::unbounded_channel();
        let (sent, sent_in) = mpsc::unbounded_channel();
        let worker = Worker::start(log, done, self.timing.clone()).map_err(Error::Log)?;
        let raft = &self.raft;
        raft.rivals().set_log(member.ledger().name());
        let local = peers::LocalOrigin {
            node,
            cluster: raft.cluster(),
            name: raft.name().to_owned(),
            address: raft.address().to_owned(),
        };
        // The log has the address with which it became a member, which may be none.
        raft.addresses().set_reported(node, raft.address());
        let (client, addresses) = (raft.client().clone(), raft.addresses().clone());
        let peers = peers::Peers::new(
            local,
            client,
            addresses,
            raft.spaces().to_send.subscribe(),
            sent,
        );
        raft.enter(Stage::Running {
            node,
            stamp,
            inputs,
        });
        Ok(driver::Driver {
            membership: member.status().log.membership,
            member,
            node,
            raft: raft.clone(),
            inputs: inputs_in,
            worker,
            done: done_in,
            peers,
            sent: sent_in,
            hub: Arc::clone(&self.hub),
            lead: self.lead.clone(),
            edges: BTreeMap::new(),
            changes: changes::Changes::new(node, raft.cluster()),
            questions: tables::Questions::default(),
            foreign_folder_logged: false,
            lost: None,
            outdated_leader: None,
            traces: traces::Traces::new(node, last),
            commits: self.commits.of(LogIndex(last)),
            fault: None,
            storage: storage::Storage::new(self.times.disk),
        })
    }
}

/// Frees the names whose grace period is over, and logs them.
pub fn expire_publishes(hub: &Hub, now: std::time::Instant) {
    for stream in hub.expire(now) {
        tracing::info!(%stream, "publisher did not return");
    }
}
