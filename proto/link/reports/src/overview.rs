//! The digest of a view for the page of `selvage dev`.

use messages::v1::{ClusterOverview, ClusterStatus, LiveEdge, LiveStream, OriginOverview};
use model::StreamKey;

use crate::view::View;
use crate::viewers;

/// `view` is that of [`Survey::OVERVIEW`](crate::Survey::OVERVIEW), and `status` has the roles of the origins.
#[must_use]
pub fn overview(view: &View, status: &ClusterStatus) -> ClusterOverview {
    let edges = view.edges();
    let viewers =
        viewers::by_stream(edges.filter_map(|(name, it)| Some((name, it.activity.as_deref()?))));
    let mut origins = members(status);
    for origin in &mut origins {
        let node = view.nodes.get(&origin.name);
        if let Some(activity) = node.and_then(|it| it.activity.as_ref()) {
            (origin.answers, origin.streams) = (true, activity.carried.clone());
        }
        for stream in &mut origin.streams {
            let reports = path(stream).and_then(|path| viewers.get(path.as_str()));
            let shares = reports.into_iter().flatten().map(|it| it.thousandths);
            stream.viewers = viewers::rounded(shares.fold(0, u64::saturating_add));
        }
    }
    let edges = view.edges().map(|(name, it)| LiveEdge {
        name: name.to_owned(),
        load: it.summary.load,
    });
    ClusterOverview {
        origins,
        edges: edges.collect(),
    }
}

/// The members in the order of their names, as if none had answered.
fn members(status: &ClusterStatus) -> Vec<OriginOverview> {
    let members = status.members.iter().map(|member| OriginOverview {
        name: member.name.clone(),
        role: match (member.node == status.leader, member.voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        }
        .to_owned(),
        ..OriginOverview::default()
    });
    let mut members: Vec<_> = members.collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    members
}

fn path(stream: &LiveStream) -> Option<String> {
    let key = StreamKey::try_from(stream.key.clone()?).ok()?;
    Some(key.canonical().path())
}
