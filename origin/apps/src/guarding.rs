//! Records in the Raft log which applications have a script, so that edges keep an application closed after it has lost its script.

use std::collections::BTreeSet;
use std::time::Duration;

use settings::{Draft, guard};
use tracing::debug;

use super::WeakApps;

/// The pause after the Raft log has not taken the names.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// Runs until the applications are dropped.
pub(super) async fn record_scripts(apps: WeakApps) {
    let Some(apps) = apps.upgrade() else { return };
    let (raft, mut names) = (apps.0.raft.clone(), apps.library().names());
    drop(apps);
    let mut changes = raft.settings_changes();
    // A script may be gone again before there is a majority.
    let mut unrecorded = BTreeSet::new();
    while names.has_changed().is_ok() {
        unrecorded.extend(names.borrow_and_update().iter().cloned());
        let tables = raft.tables();
        unrecorded.retain(|app| !guard::is_scripted(&tables, app));
        drop(tables);
        if unrecorded.is_empty() {
            // An operator may forget a script that only this origin has, while this origin does not answer.
            tokio::select! {
                () = changes.next() => {}
                _ = names.changed() => {}
            }
            continue;
        }
        let record = |draft: &mut Draft<'_>| {
            for app in &unrecorded {
                guard::note_script(draft, app);
            }
            Ok(())
        };
        match raft.transact(record).await {
            Ok(()) => unrecorded.clear(),
            Err(error) => {
                debug!(%error, "the applications with scripts are not recorded yet");
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}
