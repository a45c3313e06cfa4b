//! Gives each stored channel a recording setting of its own.
//!
//! Releases up to 0.5.0 left the setting to the configuration, unless an operator had changed it. Such a channel gets the value that
//! applied to it then, once. New channels get their setting when they are created.

use std::time::Duration;

use origin_config::Rules;
use origin_raft::{RaftHandle, Update};
use settings::channel::{Channel, ChannelName};
use settings::record;
use tracing::info;

/// The pause after the Raft log has refused a decision, for example without a majority.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Runs until it is dropped: an origin of the previous release may still create channels.
pub(crate) async fn decide_all(raft: RaftHandle, rules: Rules) {
    let mut updates = raft.updates();
    loop {
        while let Some(name) = first_undecided(&raft) {
            let stream = name.stream();
            let is_on = rules.of(&stream).is_recorded;
            let decide = |draft: &mut settings::Draft<'_>| {
                if draft.get::<Channel>(name.as_str()).is_some() {
                    record::decide(draft, &stream, is_on);
                }
                Ok(())
            };
            match raft.transact(decide).await {
                Ok(()) => {
                    info!(channel = %name, record = is_on, "stored a channel's recording setting");
                }
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
        while let Update::Row(path) = updates.next().await {
            let is_undecided = |name| {
                let row = raft.tables().get::<Channel>(name).row;
                row.is_some_and(|row| row.record.is_none())
            };
            if path.key::<Channel>().is_some_and(is_undecided) {
                break;
            }
        }
    }
}

fn first_undecided(raft: &RaftHandle) -> Option<ChannelName> {
    let tables = raft.tables();
    let found = Channel::all(&tables).find(|(_, row)| row.record.is_none());
    found.map(|(name, _)| name)
}
