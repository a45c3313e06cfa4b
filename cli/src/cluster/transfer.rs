//! `selvage cluster transfer`: makes another origin the leader.

use fabric::v1::{ClusterStatus, StatusRequest, TransferRequest};
use serde_json::json;
use tonic::Status;

use super::{OriginArgs, Outcome, POLL_EVERY, POLLS};

/// Returns when the new leader is known. `refused` is the error for the caller's timeout.
///
/// Raft silently aborts a transfer after an election timeout, so the request is repeated. The leader accepts no proposals
/// during an attempt, so attempts are seconds apart.
pub(super) async fn run(
    at: &OriginArgs,
    to: Option<&str>,
    refused: &mut Option<Status>,
) -> Result<Outcome, Status> {
    let mut client = at.client_with_leader().await?;
    let before = client.status(StatusRequest::default()).await?.into_inner();
    let to = to.map_or(Ok(0), |to| number_of(to, &before))?;
    let is_wanted = |leader: u64| leader == to || (to == 0 && leader != before.leader);
    let wanted = name_of(to, &before).unwrap_or("another origin");
    client.transfer(TransferRequest { to }).await?;
    *refused = Some(Status::unavailable(format!(
        "{wanted} has not become the leader; it may be down, or far behind"
    )));
    loop {
        for _ in 0..POLLS {
            tokio::time::sleep(POLL_EVERY).await;
            let status = client.status(StatusRequest::default()).await?.into_inner();
            if let Some(name) = name_of(status.leader, &status)
                && is_wanted(status.leader)
            {
                let value = json!({ "to": status.leader, "name": name });
                return Ok(Outcome::new(value, format!("{name} is the leader\n")));
            }
        }
        // This request fails during an election, which the wanted origin may still win.
        let _ = client.transfer(TransferRequest { to }).await;
    }
}

fn name_of(node: u64, status: &ClusterStatus) -> Option<&str> {
    let member = status.members.iter().find(|it| it.node == node)?;
    Some(&member.name)
}

/// The number of the origin with this name or number.
fn number_of(origin: &str, status: &ClusterStatus) -> Result<u64, Status> {
    let members = &status.members;
    let named = members.iter().find(|member| member.name == origin);
    let numbered = || {
        members
            .iter()
            .find(|member| origin.parse() == Ok(member.node))
    };
    if let Some(member) = named.or_else(numbered) {
        return Ok(member.node);
    }
    let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
    let names = names.join(", ");
    Err(Status::not_found(format!(
        "there is no origin {origin}; the cluster has {names}"
    )))
}
