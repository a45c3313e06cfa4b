//! The status of the cluster for operators.

use std::net::SocketAddr;
use std::sync::Arc;

use api::response::{EdgeLoad, Member, NodeDetails, OriginStatus, StreamPlacement, UncarriedTrack};
use fabric::v1::ClusterStatus;
use node::link::Admission;
use reports::View;

use hub::Hub;
use origin_raft::RaftHandle;

/// Listed streams. For more, there are the metrics.
const STREAMS_MAX: usize = 1000;

/// How well the gRPC port is protected.
#[derive(Clone)]
pub(crate) struct Exposure {
    admission: Admission,
    /// Set if peers can connect without authentication.
    pub(crate) warning: Option<&'static str>,
}

impl Exposure {
    /// `addr` is the TCP address of the listener, if it has one.
    pub(crate) fn new(admission: Admission, addr: Option<SocketAddr>) -> Self {
        let warning = addr.and(admission.policy().warning());
        Self { admission, warning }
    }
}

/// The cluster as this origin sees it.
pub(crate) async fn describe(
    raft: &RaftHandle,
    hub: &Arc<Hub>,
    view: &View,
    exposure: &Exposure,
) -> Result<NodeDetails, String> {
    let status = raft.status(false).await;
    let status = status.map_err(|why| why.message().to_owned())?;
    let streams = raft.streams(STREAMS_MAX).await.unwrap_or_default();
    let streams = streams.iter().map(|(key, state)| StreamPlacement {
        stream: key.to_string(),
        epoch: state.epoch.0,
        edge: state.holder.as_ref().map(|it| it.edge.as_str().to_owned()),
        origin: state.origin.as_ref().map(|it| it.as_str().to_owned()),
    });
    let edges = view.edges().map(|(name, edge)| {
        let load = edge.summary.load.unwrap_or_default();
        EdgeLoad {
            edge: name.to_owned(),
            connections: load.connections,
            viewers: load.viewers,
            published: load.published,
            watched: load.watched,
        }
    });
    Ok(NodeDetails::Origin(OriginStatus {
        term: status.term,
        committed: status.committed,
        applied: status.applied,
        origins: members(&status),
        edges: edges.collect(),
        streams: streams.collect(),
        tracks_not_in_hls: uncarried_tracks(hub),
        links_without_secret: exposure.admission.without_secret(),
        warning: exposure.warning,
    }))
}

fn uncarried_tracks(hub: &Hub) -> Vec<UncarriedTrack> {
    let tracks = hub.uncarried_tracks().into_iter().take(STREAMS_MAX);
    let rows = tracks.map(|(key, track)| UncarriedTrack {
        stream: key.to_string(),
        kind: track.kind_name(),
        track: track.id,
        codec: flv::codec_name(track.codec),
    });
    rows.collect()
}

fn members(status: &ClusterStatus) -> Vec<Member> {
    // Only the leader knows the progress of the others.
    let leads = status.leader == status.node;
    let members = status.members.iter().map(|member| Member {
        name: member.name.clone(),
        number: member.node,
        address: member.address.clone(),
        role: api::cluster::role(status, member).into(),
        active: leads.then_some(member.active),
        lag: leads.then(|| status.last.saturating_sub(member.matched)),
    });
    members.collect()
}
