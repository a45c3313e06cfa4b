//! Leases for edges.

use fabric::v1::LeaseMessage;
use fabric::v1::leases_server::{Leases, LeasesServer};
use ledger::lease::Keep;
use tonic::{Request, Response, Status};

use origin_raft::RaftHandle;

/// The lease service.
pub struct Service(RaftHandle);

impl Service {
    pub fn server(raft: RaftHandle) -> LeasesServer<Self> {
        LeasesServer::new(Self(raft))
    }
}

#[tonic::async_trait]
impl Leases for Service {
    async fn keep(&self, request: Request<LeaseMessage>) -> Result<Response<LeaseMessage>, Status> {
        let keep = Keep::decode(&request.get_ref().data);
        let keep = keep.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let reply = self.0.keep_leases(keep).await;
        let reply = reply.ok_or_else(|| Status::unavailable("the log does not answer"))?;
        Ok(Response::new(LeaseMessage {
            data: reply.encode(),
        }))
    }
}
