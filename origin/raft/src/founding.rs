//! How an origin with an empty data folder finds or founds its cluster.
//!
//! ```text
//!   no peers, none to join ──────────────────────────────▶ found a cluster of one, unless a cluster calls
//!   else ask all of them repeatedly:
//!     one is a member of a cluster that knows this folder ─▶ wait for its leader
//!     one is a member of a cluster that does not ──────────▶ be added, under a new number
//!     this origin is not one of the peers ─────────────────▶ ask again
//!     all have answered, and all have empty folders ───────▶ the peers found a cluster together
//! ```
//!
//! An origin that has lost its folder has lost its votes with it. So it never returns under its old
//! number: the step that adds it removes that number. It founds no cluster while a configured
//! origin is silent, which may be a member of an existing one.

mod rules;

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::time::Duration;

use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::{AddRequest, ClusterStatus, StatusRequest};
use member::{Restored, about};
use model::NodeId;
use node::failure::Failure;
use node::link::Address;
use node::resolve::Entry;
use tonic::Code;

use super::handle::{RaftHandle, Stage};
use super::{Error, record};
use crate::log::{self, Log, RESTORE};
use rules::{Answer, Me, Step, Why};

/// Pauses between rounds of questions that get the same answer.
const BACKOFF: model::Backoff = model::Backoff {
    first: Duration::from_millis(200),
    longest: Duration::from_secs(2),
};

/// Timeout for an answer, and for the lookup of a name.
const ANSWER: Duration = Duration::from_secs(2);

/// Timeout for being added.
const ADDED: Duration = Duration::from_secs(10);

/// How long a single origin with an advertised address waits for the call of an existing cluster. A leader dials an absent
/// member twice a second.
const CALLED: Duration = Duration::from_secs(2);

/// Addresses that are asked for each name: more than a cluster has origins.
const ASKED_PER_NAME: usize = 64;

/// Where other origins may be found.
#[derive(Clone, Debug, Default)]
pub struct Discovery {
    /// The founders.
    pub founders: BTreeMap<NodeId, Address>,
    /// Origins of an existing cluster.
    pub join: Vec<Entry>,
    /// `cluster.advertise` is set, so this origin is meant to have others, even if it knows none.
    pub is_advertised: bool,
}

impl Discovery {
    /// For an origin that joins the cluster of these origins.
    pub(super) fn through(origins: impl IntoIterator<Item = Address>) -> Self {
        Self {
            join: origins.into_iter().map(Entry::Fixed).collect(),
            ..Self::default()
        }
    }

    /// The same addresses, for an origin that must not found a cluster.
    pub(super) fn joining(mut self) -> Self {
        let founders = std::mem::take(&mut self.founders).into_values();
        for founder in founders.map(Entry::Fixed) {
            if !self.join.contains(&founder) {
                self.join.push(founder);
            }
        }
        self
    }

    /// Whether only this origin, reached at `address`, is configured, and may found a cluster.
    fn alone(&self, me: NodeId, address: &str) -> bool {
        let itself = |entry: &Entry| entry.to_string() == address;
        let founds = self.founders.contains_key(&me) || self.join.is_empty();
        founds && self.founders.keys().all(|id| *id == me) && self.join.iter().all(itself)
    }
}

/// Asks all known origins for their status.
pub(super) async fn ask_all_known(
    discovery: &Discovery,
    me: NodeId,
    raft: &RaftHandle,
) -> Vec<(Address, ClusterStatus)> {
    let mut discovery = discovery.clone();
    let members = raft.addresses().all().into_iter();
    let members = members.filter(|address| address.to_string() != raft.address());
    discovery.join.extend(members.map(Entry::Fixed));
    let answers = ask_all(&discovery, me, raft).await;
    answers
        .into_iter()
        .filter_map(|answer| answer.reply)
        .collect()
}

/// Finds or founds the cluster, and writes the result to the log.
pub(super) async fn find_or_found(
    discovery: &Discovery,
    log: &mut Log,
    raft: &RaftHandle,
) -> Result<Restored, Error> {
    // The file would take this origin out of its cluster at the next start.
    if log.is_marked(RESTORE).map_err(Error::Log)? {
        return Err(Error::Log(log::Error::NothingToRestore));
    }
    let me = Me {
        node: number(log.node()).ok_or(Error::Number)?,
        stamp: log.instance(),
        name: raft.name(),
        address: raft.address(),
    };
    let mut discovery = discovery.clone();
    if discovery.alone(me.node, me.address) {
        let callers = match discovery.is_advertised {
            true => tokio::time::timeout(CALLED, raft.rivals().suspects())
                .await
                .ok(),
            false => None,
        };
        let Some(callers) = callers else {
            tracing::info!(node = %me.node, "founding a cluster of one");
            let about = about::write(me.stamp, me.name, me.address);
            return found([(me.node, about)], log);
        };
        tracing::info!("an existing cluster calls this origin, which has an empty folder");
        discovery = Discovery::through(callers);
    }
    let discovery = &discovery;
    let report = |waiting: String| {
        raft.enter(Stage::Blank {
            node: me.node.0.get(),
            stamp: me.stamp,
            founders: rules::listed(&discovery.founders),
            waiting,
        });
    };
    report(String::new());
    let mut last = String::new();
    let mut rounds = 0;
    // A repeated reason is logged once, and lengthens the pause.
    let mut wait = |why: Why| {
        let text = why.to_string();
        if last == text {
            rounds += 1;
        } else {
            rounds = 1;
            match why {
                Why::NotYet(_) => tracing::info!(why = text, "waiting for the cluster"),
                Why::Never(_) => tracing::error!(why = text, "cannot take part in a cluster"),
            }
            report(text.clone());
            last = text;
        }
        BACKOFF.after(rounds)
    };
    loop {
        let answers = ask_all(discovery, me.node, raft).await;
        let pause = match rules::next_step(&me, &discovery.founders, &answers) {
            Step::Join(address, status) => match join(status, address, log, raft).await {
                Ok(()) => return Ok(Restored::default()),
                Err(why @ Why::NotYet(_)) => wait(why),
                Err(why @ Why::Never(_)) => {
                    wait(why);
                    // Asking again would replace the origin of the same name as soon as it
                    // restarts.
                    return std::future::pending().await;
                }
            },
            Step::Found(founders) => {
                tracing::info!(node = %me.node, founders = founders.len(), "founding a cluster");
                return found(founders, log);
            }
            Step::Wait(why) => wait(why),
        };
        tokio::time::sleep(pause).await;
    }
}

fn found(
    founders: impl IntoIterator<Item = (NodeId, consensus::About)>,
    log: &mut Log,
) -> Result<Restored, Error> {
    let restored = Restored::founding(founders);
    log.append(&[record::founding(&restored)])
        .map_err(Error::Log)?;
    Ok(restored)
}

/// Continues with the data of the folder, in a cluster of its own if the file [`RESTORE`] or
/// [`COPIED`](log::COPIED) exists. The file is then removed.
pub(super) fn resume(
    mut restored: Restored,
    log: &mut Log,
    raft: &RaftHandle,
) -> Result<Restored, Error> {
    let Some(mark) = super::restore::prepare(log, &mut restored).map_err(Error::Log)? else {
        return Ok(restored);
    };
    let node = number(log.node()).ok_or(Error::Number)?;
    let about = about::write(log.instance(), raft.name(), raft.address());
    let restored = restored.found_again((node, about), node::random::nonzero());
    log.append(&[record::founding(&restored)])
        .and_then(|_| log.unmark(log::COPIED))
        .and_then(|()| log.unmark(RESTORE))
        .map_err(Error::Log)?;
    tracing::warn!(
        %node,
        entry = %restored.hard_state.commit,
        "the file {mark} exists: this origin founds a new cluster with its data, which others \
         can join with empty folders"
    );
    Ok(restored)
}

/// Asks the other founders and all origins to join, concurrently.
async fn ask_all(discovery: &Discovery, me: NodeId, raft: &RaftHandle) -> Vec<Answer> {
    let mut asked: Vec<(Option<NodeId>, String, Option<Address>)> = Vec::new();
    for (id, address) in discovery.founders.iter().filter(|(id, _)| **id != me) {
        asked.push((Some(*id), address.to_string(), Some(address.clone())));
    }
    for entry in &discovery.join {
        match entry {
            Entry::Fixed(address) if discovery.founders.values().any(|known| known == address) => {}
            Entry::Fixed(address) => {
                asked.push((None, address.to_string(), Some(address.clone())));
            }
            Entry::Name { host, port } => {
                // A Kubernetes service has no addresses before its first pod runs.
                let found = node::resolve::look_up(host, *port, ANSWER).await;
                let found = found.unwrap_or_default();
                if found.is_empty() {
                    asked.push((None, entry.to_string(), None));
                }
                for address in found.into_iter().take(ASKED_PER_NAME) {
                    asked.push((None, address.to_string(), Some(address)));
                }
            }
        }
    }
    let answers = asked.into_iter().map(|(founder, at, address)| async move {
        let reply = match address {
            Some(address) => ask(&address, raft).await.map(|status| (address, status)),
            None => None,
        };
        Answer { at, founder, reply }
    });
    futures_util::future::join_all(answers).await
}

/// The status of the origin at this address, if it answers, is compatible, and is configured for the same cluster.
pub async fn ask(address: &Address, raft: &RaftHandle) -> Option<ClusterStatus> {
    let asked = async {
        let mut client = ClusterClient::new(raft.client().dial(address).await?);
        Ok::<_, Failure>(client.status(StatusRequest::default()).await?)
    };
    let answer = tokio::time::timeout(ANSWER, asked).await.ok()?;
    let answer = answer.inspect_err(|error| node::link::warn_if_refused(address, &**error));
    let status = answer.ok()?.into_inner();
    let ours = status.cluster == raft.cluster();
    if !ours {
        tracing::warn!(%address, "an origin belongs to another cluster");
    }
    ours.then_some(status)
}

/// Joins an existing cluster, unless this origin is a member already.
async fn join(
    status: &ClusterStatus,
    address: &Address,
    log: &mut Log,
    raft: &RaftHandle,
) -> Result<(), Why> {
    let stamp = log.instance();
    if let Some(at) = number(status.node) {
        raft.addresses().set_reachable(at, address.clone());
    }
    let known = status
        .members
        .iter()
        .find(|member| member.name == raft.name() && member.stamp == stamp);
    let node = match known {
        Some(member) => member.node,
        None => {
            tracing::info!(%address, "asking to be added to the cluster");
            let request = AddRequest {
                node: 0,
                address: raft.address().to_owned(),
                name: raft.name().to_owned(),
                stamp,
            };
            let mut client = ClusterClient::new(raft.client().origin(address));
            let added = tokio::time::timeout(ADDED, client.add(request)).await;
            let reply = added
                .map_err(|_| Why::NotYet("timed out waiting to be added".into()))?
                .map_err(|status| {
                    let why = format!("cannot be added: {}", status.message());
                    if status.code() == Code::AlreadyExists {
                        Why::Never(why)
                    } else {
                        Why::NotYet(why)
                    }
                })?
                .into_inner();
            for member in &reply.members {
                if let Some(id) = number(member.node) {
                    raft.addresses().set_reported(id, &member.address);
                }
            }
            reply.node
        }
    };
    for member in &status.members {
        if let Some(id) = number(member.node) {
            raft.addresses().set_reported(id, &member.address);
        }
    }
    log.renumber(node)
        .map_err(|error| Why::NotYet(error.to_string()))?;
    tracing::info!(node, "joined the cluster");
    Ok(())
}

pub(super) fn number(number: u64) -> Option<NodeId> {
    NonZeroU64::new(number).map(NodeId)
}
