//! Origins of 0.4.0 have no overview, so the edge joins the statuses of all origins.
//!
//! Last needed for release 0.4.0.

use std::time::Duration;

use fabric::v1::cluster_client::ClusterClient;
use fabric::v1::{ClusterOverview, StatusRequest};
use node::origins::{OriginList, ask_all};

pub(super) async fn overview(origins: &OriginList, timeout: Duration) -> ClusterOverview {
    let answers = ask_all(origins.all(), timeout, |origin| {
        let mut client =
            ClusterClient::new(origin).max_decoding_message_size(fabric::GRPC_MESSAGE_MAX);
        let request = StatusRequest {
            live: true,
            ..StatusRequest::default()
        };
        node::task::boxed(async move { Ok(client.status(request).await?.into_inner()) })
    });
    reports::compat::overview(answers.await.into_iter().flat_map(|(_, it)| it).collect())
}
