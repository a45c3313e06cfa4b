//! The status of the cluster for operators, as JSON.

use std::net::SocketAddr;
use std::sync::Arc;

use fabric::v1::ClusterStatus;
use node::link::Admission;
use serde_json::{Value, json};

use hub::Hub;
use origin_raft::RaftHandle;

/// Listed streams. For more, there are the metrics.
const STREAMS_MAX: usize = 1000;

/// How well the gRPC port is protected.
#[derive(Clone)]
pub(crate) struct Exposure {
    admission: Admission,
    /// Set if other machines can connect without authentication.
    pub(crate) warning: Option<&'static str>,
}

impl Exposure {
    /// `addr` is the TCP address of the listener, if it has one.
    pub(crate) fn new(admission: Admission, addr: Option<SocketAddr>) -> Self {
        let is_reachable = addr.is_some_and(|addr| !addr.ip().to_canonical().is_loopback());
        let warning = admission.policy().warning().filter(|_| is_reachable);
        Self { admission, warning }
    }
}

/// The cluster as this origin sees it.
pub(crate) async fn json(raft: &RaftHandle, hub: &Arc<Hub>, exposure: &Exposure) -> Value {
    let status = match raft.status(false).await {
        Ok(status) => status,
        Err(status) => return json!({"error": status.message()}),
    };
    let streams = raft.streams(STREAMS_MAX).await.unwrap_or_default();
    let streams: Vec<Value> = streams
        .iter()
        .map(|(key, state)| {
            json!({
                "stream": key.to_string(),
                "epoch": state.epoch.0,
                "edge": state.holder.as_ref().map(|holder| holder.edge.as_str()),
                "origin": state.origin.as_ref().map(|origin| origin.as_str()),
            })
        })
        .collect();
    let edges: Vec<Value> = hub
        .links()
        .edges()
        .iter()
        .map(|(edge, load)| {
            json!({
                "edge": edge.as_str(),
                "connections": load.connections,
                "viewers": load.viewers,
                "published": load.published,
                "watched": load.watched,
            })
        })
        .collect();
    let mut status = json!({
        "node": status.name,
        "role": "origin",
        "term": status.term,
        "committed": status.committed,
        "applied": status.applied,
        "origins": members(&status),
        "edges": edges,
        "streams": streams,
        "tracks_not_in_hls": uncarried_tracks(hub),
        "links_without_secret": exposure.admission.without_secret(),
    });
    if let Some(warning) = exposure.warning {
        status["warning"] = warning.into();
    }
    status
}

fn uncarried_tracks(hub: &Hub) -> Vec<Value> {
    let tracks = hub.uncarried_tracks().into_iter().take(STREAMS_MAX);
    let rows = tracks.map(|(key, track)| {
        json!({
            "stream": key.to_string(),
            "kind": track.kind_name(),
            "track": track.id,
            "codec": flv::codec_name(track.codec),
        })
    });
    rows.collect()
}

fn members(status: &ClusterStatus) -> Vec<Value> {
    let leads = status.leader == status.node;
    let members = status.members.iter();
    members
        .map(|member| {
            let role = match (member.node == status.leader, member.voter) {
                (true, _) => "leader",
                (false, true) => "voter",
                (false, false) => "learner",
            };
            // Only the leader knows the progress of the others.
            let lag = leads.then(|| status.last.saturating_sub(member.matched));
            json!({
                "name": member.name,
                "number": member.node,
                "address": member.address,
                "role": role,
                "active": leads.then_some(member.active),
                "lag": lag,
            })
        })
        .collect()
}
