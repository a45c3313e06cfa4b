//! Shows the edges' publishes to [`Backups`], while this origin leads.

use std::sync::Arc;
use std::time::Duration;

use node::problems::Problems;
use parking_lot::Mutex;
use reports::{Backups, Survey};
use tokio::sync::watch;

use origin_raft::{Leadership, RaftHandle};
use origin_service::reports::Reports;

/// The audience is counted this often, so the answers of the edges serve both.
const SURVEY: Survey = Survey {
    max_age: Duration::from_secs(2),
    ..Survey::EDGES
};

pub(super) async fn watch(
    raft: RaftHandle,
    mut lead: watch::Receiver<Leadership>,
    reports: Reports,
    problems: Problems,
) {
    let backups = Arc::new(Mutex::new(Backups::default()));
    let inspected = backups.clone();
    problems.watch(move |inspection| inspected.lock().inspect(inspection));
    while lead.wait_for(|it| it.here).await.is_ok() {
        let has_streams = raft.streams(1).await.is_ok_and(|it| !it.is_empty());
        if has_streams {
            let view = reports.view(SURVEY).await;
            backups.lock().observe(&view, problems.now().uptime);
        }
        tokio::time::sleep(problems.settings().report_every()).await;
        if !has_streams || !lead.borrow().here {
            *backups.lock() = Backups::default();
        }
    }
}
