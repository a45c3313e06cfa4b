//! Leases for edges.

use fabric::v1::LeaseMessage;
use fabric::v1::leases_server::{Leases, LeasesServer};
use ledger::lease::Keep;
use node::lease::NoReply;
use tonic::{Request, Response, Status};

use crate::raft::{RaftHandle, not_enabled};

/// The lease service.
pub(crate) struct Service(RaftHandle);

impl Service {
    pub(crate) fn server(raft: RaftHandle) -> LeasesServer<Self> {
        LeasesServer::new(Self(raft))
    }
}

#[tonic::async_trait]
impl Leases for Service {
    async fn keep(&self, request: Request<LeaseMessage>) -> Result<Response<LeaseMessage>, Status> {
        let keep = Keep::decode(&request.get_ref().data);
        let keep = keep.map_err(|error| Status::invalid_argument(error.to_string()))?;
        match self.0.keep_leases(keep).await {
            Ok(reply) => Ok(Response::new(LeaseMessage {
                data: reply.encode(),
            })),
            Err(NoReply::Unsupported) => Err(not_enabled()),
            Err(NoReply::Failed) => Err(Status::unavailable("the log does not answer")),
        }
    }
}
