//! The nodes of a cluster.

use std::collections::{BTreeMap, BTreeSet};

use messages::v1::{ClusterStatus, Member};
use serde_json::{Value, json};

use crate::live::Edges;
use crate::some;

/// Adds the origins to an overview.
pub fn add_origins(overview: &mut Value, status: &ClusterStatus) {
    let leader = status.members.iter().find(|it| it.node == status.leader);
    overview["origins"] = status.members.len().into();
    overview["leader"] = json!(leader.map(|it| &it.name));
}

/// `leader`, `voter` or `learner`.
#[must_use]
pub const fn role(status: &ClusterStatus, member: &Member) -> &'static str {
    match (member.node == status.leader, member.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
}

/// All nodes, as the origin with this status sees them. `versions` has those of the origins that have answered, by name.
#[must_use]
pub fn nodes(
    status: &ClusterStatus,
    versions: &BTreeMap<String, String>,
    edges: &Edges,
    draining: &BTreeSet<String>,
) -> Value {
    let origin = |member: &Member| {
        json!({
            "name": member.name,
            "address": some(&member.address),
            "role": role(status, member),
            "up": versions.contains_key(&member.name),
            "draining": draining.contains(&member.name),
            "version": versions.get(&member.name),
        })
    };
    let answered = edges.answers.iter().map(|(name, it)| (name, Some(it)));
    let mut all: Vec<_> = answered
        .chain(edges.silent.iter().map(|name| (name, None)))
        .collect();
    all.sort_by_key(|(name, _)| *name);
    let edges = all.into_iter().map(|(name, answer)| {
        let site = answer.and_then(|it| it.site.as_ref());
        let port = |port: u32| (port > 0).then_some(port);
        json!({
            "name": name,
            "up": answer.is_some(),
            "draining": draining.contains(name),
            "version": site.map(|it| &it.version),
            "publishers": answer.map(|it| it.sessions.len()),
            "viewers": answer.map(crate::viewers::at_edge),
            "rtmp_port": site.and_then(|it| port(it.rtmp_port)),
            "rtmps_port": site.and_then(|it| port(it.rtmps_port)),
            "srt_port": site.and_then(|it| port(it.srt_port)),
            "public_url": site.and_then(|it| some(&it.public_url)),
            "address": site.and_then(|it| some(&it.address)),
        })
    });
    let origins: Vec<_> = status.members.iter().map(origin).collect();
    json!({"origins": origins, "edges": edges.collect::<Vec<_>>()})
}
