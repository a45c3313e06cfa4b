//! The cluster service: the status of the cluster, and changes of its membership.
//!
//! The leader makes changes; another origin forwards them.

use std::collections::BTreeSet;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::cluster_server::{Cluster, ClusterServer};
use fabric::v1::{
    AddReply, AddRequest, ClusterStatus, Member, MemberAddress, Members, RemoveReply,
    RemoveRequest, StatusRequest, TransferReply, TransferRequest,
};
use model::{NodeId, OriginId};
use node::link::Address;
use tonic::{Request, Response, Status};

use super::forward::{forwarded, leader};
use hub::Hub;
use origin_raft::{Change, Changed, RaftHandle, ask};
use origin_recorder::Repair;

/// The cluster service.
#[derive(Clone)]
pub struct Service {
    raft: RaftHandle,
    repair: Repair,
    chat_pages: super::chat_pages::Service,
}

/// How often the members are compared with those that edges know.
const MEMBERS_EVERY: Duration = Duration::from_millis(500);

impl Service {
    pub fn server(
        raft: RaftHandle,
        repair: Repair,
        chat_pages: super::chat_pages::Service,
    ) -> ClusterServer<Self> {
        ClusterServer::new(Self {
            raft,
            repair,
            chat_pages,
        })
    }

    /// An origin with the name of a member and another data folder replaces that member, which has
    /// lost its folder. If the member is running, the new origin has the same name by mistake, and
    /// must not replace it.
    async fn refuse_name_in_use(&self, newcomer: &AddRequest) -> Result<(), Status> {
        let status = self.raft.status(false).await?;
        let same = |one: &&Member| one.name == newcomer.name && one.stamp != newcomer.stamp;
        let Some(member) = status.members.iter().find(same) else {
            return Ok(());
        };
        let taken = |at: &str| {
            Err(Status::already_exists(format!(
                "the name {} is taken by an origin that is running at {at}: give this one an id \
                 of its own (--id), or stop the other one and start this one again",
                newcomer.name
            )))
        };
        if member.node == status.node {
            return taken(self.raft.address());
        }
        let known = NonZeroU64::new(member.node).map(NodeId);
        let known = known.and_then(|node| self.raft.addresses().find(node));
        let listed = member.address.parse().ok();
        let places: BTreeSet<Address> = known.into_iter().chain(listed).collect();
        for address in places {
            // The new origin itself, or an unrelated one, may have that address.
            let is_running = |status: &ClusterStatus| {
                status.node == member.node
                    && status.name == member.name
                    && status.stamp != newcomer.stamp
                    && !status.blank
                    && !status.removed
            };
            if ask(&address, &self.raft)
                .await
                .as_ref()
                .is_some_and(is_running)
            {
                return taken(&address.to_string());
            }
        }
        Ok(())
    }
}

/// Keeps the linked edges informed of the members, until the future is dropped.
pub async fn report_members(raft: RaftHandle, hub: Arc<Hub>) {
    let mut stages = raft.problem_changes();
    loop {
        if let Ok(status) = raft.status(false).await
            && !status.blank
            && !status.removed
        {
            let members = status.members.into_iter();
            let members =
                members.map(|Member { name, address, .. }| MemberAddress { name, address });
            hub.links().set_members(Members {
                cluster: status.cluster,
                index: status.applied,
                members: members.collect(),
                log: status.log,
                removed: status.departed.into_iter().map(|it| it.name).collect(),
            });
        }
        // Edges must learn at once which log this origin has begun with.
        let _ = tokio::time::timeout(MEMBERS_EVERY, raft.problem_changed(&mut stages)).await;
    }
}

/// The error for an answer to another kind of change, which does not occur.
fn unexpected_answer() -> Status {
    Status::internal("the answer belongs to another change")
}

#[tonic::async_trait]
impl Cluster for Service {
    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<ClusterStatus>, Status> {
        let StatusRequest {
            digest,
            fresh_copies,
            audit,
        } = request.into_inner();
        let mut copies = self.repair.report.copies(fresh_copies, audit).await;
        if fresh_copies
            && copies.unsettled.is_empty()
            && let Err(status) = self.chat_pages.spread().await
        {
            status.message().clone_into(&mut copies.unsettled);
        }
        let mut status = self.raft.status(digest).await?;
        status.copies = Some(copies);
        node::admin::VERSION.clone_into(&mut status.version);
        Ok(Response::new(status))
    }

    async fn add(&self, request: Request<AddRequest>) -> Result<Response<AddReply>, Status> {
        let (came, _, add) = request.into_parts();
        OriginId::new(&add.name)
            .map_err(|error| Status::invalid_argument(format!("AddRequest.name: {error}")))?;
        if add.address.len() > 512 || add.address.chars().any(char::is_control) {
            return Err(Status::invalid_argument("AddRequest.address is no address"));
        }
        if add.stamp == 0 {
            return Err(Status::invalid_argument("AddRequest.stamp is 0"));
        }
        // The caller may be a command, so its own release says nothing about the new origin.
        if let Ok(address) = add.address.parse()
            && let Some(mismatch) = self.raft.client().mismatch(&address).await
        {
            return Err(Status::failed_precondition(mismatch.to_string()));
        }
        self.refuse_name_in_use(&add).await?;
        match self.raft.change(Change::Add(add.clone())).await {
            Ok(Changed::Added(reply)) => Ok(Response::new(reply)),
            Ok(_) => Err(unexpected_answer()),
            Err(refused) => {
                ClusterClient::new(leader(&self.raft, refused, &came)?)
                    .add(forwarded(add))
                    .await
            }
        }
    }

    async fn remove(
        &self,
        request: Request<RemoveRequest>,
    ) -> Result<Response<RemoveReply>, Status> {
        let (came, _, remove) = request.into_parts();
        if !remove.force {
            self.chat_pages.spread().await?;
            self.repair.removal.prepare_removal(&remove.origins).await?;
        }
        match self.raft.change(Change::Remove(remove.clone())).await {
            Ok(Changed::Removed(reply)) => Ok(Response::new(reply)),
            Ok(_) => Err(unexpected_answer()),
            Err(refused) => {
                ClusterClient::new(leader(&self.raft, refused, &came)?)
                    .remove(forwarded(remove))
                    .await
            }
        }
    }

    async fn transfer(
        &self,
        request: Request<TransferRequest>,
    ) -> Result<Response<TransferReply>, Status> {
        let (came, _, transfer) = request.into_parts();
        let to = NonZeroU64::new(transfer.to).map(NodeId);
        match self.raft.change(Change::Transfer(to)).await {
            Ok(_) => Ok(Response::new(TransferReply {})),
            Err(refused) => {
                let mut leader = ClusterClient::new(leader(&self.raft, refused, &came)?);
                leader.transfer(forwarded(transfer)).await
            }
        }
    }
}
