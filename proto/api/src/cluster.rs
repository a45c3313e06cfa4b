//! The nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use messages::v1::{ClusterStatus, Member};

use crate::live::Edges;
use crate::owned;
use crate::response::{Edge, Nodes, Origin, Overview, RaftRole};

/// Adds the origins to an overview.
pub fn add_origins(overview: &mut Overview, status: &ClusterStatus) {
    let leader = status.members.iter().find(|it| it.node == status.leader);
    overview.origins = status.members.len();
    overview.leader = leader.map(|it| it.name.clone());
}

/// The role of a member in the Raft cluster.
#[must_use]
pub const fn role(status: &ClusterStatus, member: &Member) -> RaftRole {
    match (member.node == status.leader, member.voter) {
        (true, _) => RaftRole::Leader,
        (false, true) => RaftRole::Voter,
        (false, false) => RaftRole::Learner,
    }
}

/// All nodes, as the origin with this status sees them. `versions` has those of the origins that have answered, by name.
#[must_use]
pub fn nodes(
    status: &ClusterStatus,
    versions: &BTreeMap<String, String>,
    edges: &Edges,
    draining: &BTreeSet<String>,
) -> Nodes {
    let origin = |member: &Member| Origin {
        name: member.name.clone(),
        address: owned(&member.address),
        role: role(status, member).into(),
        up: versions.contains_key(&member.name),
        draining: draining.contains(&member.name),
        version: versions.get(&member.name).cloned(),
    };
    let answered = edges.answers.iter().map(|(name, it)| (name, Some(it)));
    let mut all: Vec<_> = answered
        .chain(edges.silent.iter().map(|name| (name, None)))
        .collect();
    all.sort_by_key(|(name, _)| *name);
    let edges = all.into_iter().map(|(name, answer)| {
        let site = answer.and_then(|it| it.site.as_ref());
        let port = |port: u32| (port > 0).then_some(port);
        Edge {
            name: name.clone(),
            up: answer.is_some(),
            draining: draining.contains(name),
            version: site.map(|it| it.version.clone()),
            publishers: answer.map(|it| it.sessions.len()),
            viewers: answer.map(crate::viewers::at_edge),
            rtmp_port: site.and_then(|it| port(it.rtmp_port)),
            rtmps_port: site.and_then(|it| port(it.rtmps_port)),
            srt_port: site.and_then(|it| port(it.srt_port)),
            public_url: site.and_then(|it| owned(&it.public_url)),
            address: site.and_then(|it| owned(&it.address)),
        }
    });
    Nodes {
        origins: status.members.iter().map(origin).collect(),
        edges: edges.collect(),
    }
}
