//! What this origin reports, and to whom.

use std::sync::Arc;
use std::time::Duration;

use fabric::v1::NodeStatistics;
use futures_util::stream::{self, BoxStream};
use node::metrics::Metrics;
use node::origins::Origin;
use node::task::{Boxed, boxed};
use node_reporter::{Parts, process_statistics};
use tokio::sync::watch;

use hub::Hub;
use origin_apps::Apps;
use origin_raft::{Leadership, RaftHandle};

/// How often the members are read while the leadership stays the same.
const MEMBERS_EVERY: Duration = Duration::from_secs(1);

/// The parts of an origin that its report describes.
#[derive(Clone)]
pub struct OwnParts {
    pub hub: Arc<Hub>,
    pub apps: Apps,
    pub metrics: Metrics,
}

impl Parts for OwnParts {
    fn statistics(&self) -> Boxed<'_, NodeStatistics> {
        boxed(async move {
            NodeStatistics {
                apps: self.apps.report(u64::MAX).apps,
                ..process_statistics(&self.metrics).await
            }
        })
    }
}

/// The other members, again and again.
pub(super) fn others(
    raft: RaftHandle,
    mut lead: watch::Receiver<Leadership>,
) -> BoxStream<'static, Vec<Origin>> {
    lead.mark_changed();
    Box::pin(stream::unfold((raft, lead), async |(raft, mut lead)| {
        tokio::select! {
            Ok(()) = lead.changed() => {}
            () = tokio::time::sleep(MEMBERS_EVERY) => {}
        }
        Some((raft.others().await, (raft, lead)))
    }))
}
