//! Forwards a change to the leader, once.
//!
//! A forwarded request is marked in its metadata, so that two origins that take each other for the leader do not
//! forward in a loop.

use node::origins::Origin;
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::{Request, Status};

use origin_raft::{RaftHandle, Refused};

const FORWARDED: &str = "selvage-handed-on";

/// The leader, for a change that was refused here.
///
/// # Errors
/// The change was refused for another reason, or was forwarded before.
pub(super) fn leader(
    raft: &RaftHandle,
    refused: Refused,
    came: &MetadataMap,
) -> Result<Origin, Status> {
    match refused {
        Refused::Status(status) => Err(status),
        Refused::Leads(leader) if came.contains_key(FORWARDED) => {
            Err(Status::unavailable(format!("node {leader} leads")))
        }
        Refused::Leads(leader) => {
            let address = raft.addresses().find(leader).ok_or_else(|| {
                Status::unavailable(format!("node {leader} leads, but its address is unknown"))
            })?;
            Ok(raft.client().origin(&address))
        }
    }
}

/// The message, marked as forwarded.
pub(super) fn forwarded<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request
        .metadata_mut()
        .insert(FORWARDED, MetadataValue::from_static("1"));
    request
}
