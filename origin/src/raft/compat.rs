//! Enables operations on shared objects once no origin of 0.3.0 is left, which would skip their entries. This happens at
//! their first use, because origins cannot return to 0.3.0 afterwards.
//!
//! Last needed for release 0.3.0.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use model::NodeId;
use tracing::{info, warn};

use super::tables::Question;
use super::{RaftHandle, ask};

/// What origins must [know](ledger::command::KNOWN).
const KNOWS_ROOMS: u32 = 3;

/// How often members are asked until each has answered with this release.
const ASK_EVERY: Duration = Duration::from_millis(500);

/// Runs until operations are enabled.
///
/// Members are also asked before any client waits, so that one that is down at the first use does not hold it back.
pub(crate) async fn enable_rooms(raft: RaftHandle) {
    let mut is_updated: BTreeMap<NodeId, bool> = BTreeMap::new();
    let mut logged = None;
    while !raft.has_rooms() {
        let wanted = tokio::time::timeout(ASK_EVERY, raft.rooms_wanted().notified()).await;
        let is_wanted = wanted.is_ok();
        let mut others = raft.addresses().members();
        let is_member = others.iter().any(|(_, name, _)| name == raft.name());
        others.retain(|(_, name, _)| name != raft.name());
        let unsure = others
            .iter()
            .filter(|(node, ..)| is_wanted || is_updated.get(node) != Some(&true));
        let asked = unsure.map(async |(node, _, address)| {
            let status = ask(address.as_ref()?, &raft).await?;
            Some((*node, status.known >= KNOWS_ROOMS))
        });
        let answers = join_all(asked).await;
        is_updated.extend(answers.into_iter().flatten());
        if !is_wanted || !is_member || raft.has_rooms() {
            continue;
        }
        let blocker = others
            .iter()
            .find(|(node, ..)| is_updated.get(node) != Some(&true));
        match blocker {
            None => raft.tell_log(Question::EnableRooms),
            Some((node, origin, _)) if logged.replace(*node) != Some(*node) => warn!(
                origin,
                "clients cannot increment, append or be present yet: this origin runs an earlier release, or does not answer"
            ),
            Some(_) => {}
        }
        tokio::time::sleep(ASK_EVERY / 5).await;
    }
    info!("increments, appends and presence are enabled");
}
