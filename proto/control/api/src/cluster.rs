//! The nodes of a cluster.

use messages::v1::{ClusterStatus, Member};
use model::url::Url;
use reports::View;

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

/// All nodes, as the origin with this status sees them. `view` has the activity of the nodes that have answered.
#[must_use]
pub fn nodes(status: &ClusterStatus, view: &View) -> Nodes {
    let draining = view.draining();
    let origin = |member: &Member| {
        let answered = view
            .nodes
            .get(&member.name)
            .filter(|it| it.activity.is_some());
        Origin {
            name: member.name.clone(),
            address: owned(&member.address),
            role: role(status, member).into(),
            up: answered.is_some(),
            draining: draining.contains(&member.name),
            version: answered.map(|it| it.summary.version.clone()),
        }
    };
    let edges = view.edges().map(|(name, edge)| {
        let answer = edge.activity.as_deref();
        let site = answer.and_then(|it| it.site.as_ref());
        let port = |port: u32| (port > 0).then_some(port);
        Edge {
            name: name.to_owned(),
            up: answer.is_some(),
            draining: draining.contains(name),
            waits_for: owned(&edge.summary.waits_for),
            version: site.map(|it| it.version.clone()),
            publishers: answer.map(|it| it.publishes.len()),
            viewers: answer.map(reports::viewers::at_edge),
            rtmp_port: site.and_then(|it| port(it.rtmp_port)),
            rtmps_port: site.and_then(|it| port(it.rtmps_port)),
            srt_port: site.and_then(|it| port(it.srt_port)),
            public_url: site.and_then(|it| owned(&it.public_url)),
            address: site.and_then(|it| owned(&it.address)),
        }
    });
    let configured = view.edges().filter_map(|(name, edge)| {
        let urls = &edge.activity.as_deref()?.site.as_ref()?.publish_urls;
        // A draining edge may have an earlier configuration.
        let rank = (has_placeholder(urls.first()?), draining.contains(name));
        Some((rank, urls))
    });
    let best = configured.min_by_key(|(rank, _)| *rank);
    let urls = best.into_iter().flat_map(|(_, urls)| urls);
    Nodes {
        origins: status.members.iter().map(origin).collect(),
        edges: edges.collect(),
        publish_urls: urls.map(|it| it.trim_end_matches('/').to_owned()).collect(),
    }
}

/// Whether the host of a URL is `HOST`, which stands for an address that the edges do not know.
#[must_use]
pub fn has_placeholder(url: &str) -> bool {
    Url::parse(url).is_some_and(|it| it.host() == "HOST")
}
