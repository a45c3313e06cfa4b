//! Commands for operators: reports and changes of a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::cadence::Cadence;
use super::cluster::Node;
use super::process::{Finished, Process};
use super::until::{SOON, until_costly};

/// The timeout for a command.
const COMMAND: Duration = Duration::from_secs(40);

/// An origin's report of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Its number.
    pub node: u64,
    /// The number of the leader; 0 if unknown.
    pub leader: u64,
    /// The last applied log index.
    pub applied: u64,
    /// The checksum of its ledger.
    pub digest: String,
    /// The members by number, with their roles.
    pub members: BTreeMap<u64, String>,
}

/// Runs `selvage cluster …` at an origin.
///
/// # Panics
/// It does not end in time.
#[track_caller]
pub fn command(origin: SocketAddr, words: &[&str]) -> Finished {
    let at = origin.to_string();
    let (first, rest) = words.split_first().expect("a command");
    let args = ["cluster", first, "--origin", &at];
    let name = format!("cluster {words:?}");
    Process::selvage(&name, args.iter().chain(rest)).wait(COMMAND)
}

/// The report of an origin, if it responds and belongs to a cluster.
#[track_caller]
pub fn standing(origin: SocketAddr) -> Option<Standing> {
    let said = command(origin, &["status"]);
    if !said.status.success() {
        return None;
    }
    let mut standing = Standing::default();
    for line in said.stdout.lines() {
        let fields: BTreeMap<&str, &str> = line
            .split_whitespace()
            .filter_map(|field| field.split_once('='))
            .collect();
        let number = |key| fields.get(key).and_then(|value| value.parse().ok());
        if let Some(member) = number("member") {
            let role = fields.get("role").copied().unwrap_or_default();
            standing.members.insert(member, role.to_owned());
        } else if fields.contains_key("origin") {
            standing.node = number("node").unwrap_or_default();
            standing.leader = number("leader").unwrap_or_default();
            standing.applied = number("applied").unwrap_or_default();
            standing.digest = fields.get("digest").copied().unwrap_or_default().to_owned();
        }
    }
    (!standing.members.is_empty()).then_some(standing)
}

/// The index of the origin that reports itself as leader.
///
/// # Panics
/// There is none in time.
#[track_caller]
pub fn leader_of(origins: &[Node]) -> usize {
    until_costly("an origin leads", SOON, || {
        origins.iter().position(|origin| {
            standing(origin.addr).is_some_and(|s| s.node != 0 && s.leader == s.node)
        })
    })
}

/// Waits until the leader reports this many voters and no learners.
///
/// # Panics
/// It does not within `patience`. The message contains its last report.
#[track_caller]
pub fn until_voters(origins: &[Node], voters: usize, patience: Duration) -> Standing {
    let mut last = None;
    let started = std::time::Instant::now();
    let mut looks = Cadence::every(Duration::from_millis(200));
    loop {
        looks.tick();
        for origin in origins {
            let Some(standing) = standing(origin.addr) else {
                continue;
            };
            let learners = standing.members.values().any(|role| role == "learner");
            if standing.leader == standing.node && standing.members.len() == voters && !learners {
                return standing;
            }
            last = Some(standing);
        }
        assert!(
            started.elapsed() < patience,
            "the cluster has not got {voters} voters: {last:?}"
        );
    }
}
