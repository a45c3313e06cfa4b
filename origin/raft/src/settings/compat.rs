//! An origin of 0.4.0 skips transactions, and would then have other settings than the rest. So the migration waits for such origins,
//! and changes use their entries until then.
//!
//! Last needed for release 0.4.0.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use fabric::v1::StatusRequest;
use fabric::v1::cluster_client::ClusterClient;
use ledger::access::{Change, Outcome};
use node::link::Version;
use node::origins::{Origin, ask_all};
use node::task::boxed;
use settings::Draft;
use settings::follow::FOLLOWED;
use tonic::Status;
use tracing::info;

use super::not_migrated;
use crate::RaftHandle;
use crate::tables::{Answer, Question};

/// The value of `ledger::command::KNOWN` from which an origin knows transactions, and the release that introduced them.
const KNOWS_TRANSACTIONS: u32 = 4;
const FIRST_RELEASE: Version = Version::new(0, 5, 0);

/// How long an origin may take to say what it knows.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the migration waits for an origin that does not answer. An origin that returns with 0.4.0 later is [refused](refuse_old).
const SILENT_FOR: Duration = Duration::from_secs(30);

/// The members that hold back the migration.
#[derive(Default)]
pub(super) struct OldOrigins {
    silent_since: BTreeMap<String, Instant>,
    logged: Vec<String>,
}

impl OldOrigins {
    /// Whether a member runs 0.4.0, or may do so.
    pub(super) async fn remain(&mut self, raft: &RaftHandle) -> bool {
        let (answers, now) = (ask_members(raft).await, node::clock::now());
        let (mut before, mut awaited) = (std::mem::take(&mut self.silent_since), Vec::new());
        for (origin, is_old) in answers {
            let name = origin.name().to_owned();
            let is_awaited = is_old.unwrap_or_else(|| {
                let since = before.remove(&name).unwrap_or(now);
                self.silent_since.insert(name.clone(), since);
                now < since + SILENT_FOR
            });
            awaited.extend(is_awaited.then_some(name));
        }
        awaited.sort();
        if awaited != self.logged && !awaited.is_empty() {
            let origins = awaited.join(", ");
            info!(
                origins,
                "the settings keep their format until these origins are updated"
            );
        }
        self.logged = awaited;
        !self.logged.is_empty()
    }
}

/// Each other member, and whether it runs 0.4.0; `None` if it does not answer.
async fn ask_members(raft: &RaftHandle) -> Vec<(Origin, Option<bool>)> {
    let others = raft.others().await;
    let answers = ask_all(others.clone(), STATUS_TIMEOUT, |origin| {
        boxed(async {
            ClusterClient::new(origin)
                .status(StatusRequest::default())
                .await
        })
    });
    let answers = answers.await.into_iter();
    let are_old = answers.map(|(_, it)| Some(it.ok()?.get_ref().known < KNOWS_TRANSACTIONS));
    others.into_iter().zip(are_old).collect()
}

/// A member of 0.4.0, which can still change channels and deployments in the old format. `None` after the migration.
pub async fn old_origin(raft: &RaftHandle) -> Option<Origin> {
    if raft.is_migrated() {
        return None;
    }
    let mut members = ask_members(raft).await.into_iter();
    members.find_map(|(origin, is_old)| is_old?.then_some(origin))
}

/// Refuses the Raft messages of an origin of 0.4.0 after the migration. That origin then stays behind, so edges do not trust it.
pub fn refuse_old(raft: &RaftHandle, caller: Option<Version>) -> Result<(), Status> {
    match caller.is_some_and(|it| it < FIRST_RELEASE) && raft.is_migrated() {
        true => Err(Status::failed_precondition(format!(
            "the cluster has converted its settings: update this origin to release {FIRST_RELEASE}"
        ))),
        false => Ok(()),
    }
}

/// Commits a draft row by row, if 0.4.0 knows its tables.
pub(super) async fn write_each(raft: &RaftHandle, draft: Draft<'_>) -> Result<bool, Status> {
    if draft.changed().any(|it| FOLLOWED.contains(&it.table())) {
        return Err(not_migrated());
    }
    for write in draft.into_writes() {
        if !raft.write(write).await? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Changes a key or a ban in the old format. Returns false if the migration has begun, so that the change needs a transaction.
pub async fn change_old_keys(raft: &RaftHandle, change: Change) -> Result<bool, Status> {
    if raft.is_migrated() {
        return Ok(false);
    }
    let name = match &change {
        Change::Issue { name, .. } | Change::Rotate { name, .. } | Change::Revoke { name } => {
            name.clone()
        }
        Change::Ban { .. } | Change::Clear => String::new(),
    };
    let Answer::OldKeys(outcome) = raft.ask_log(Question::OldKeys(change)).await? else {
        return Err(Status::internal("the answer belongs to another change"));
    };
    Err(super::refused(match outcome {
        Outcome::Done => return Ok(true),
        Outcome::Frozen => return Ok(false),
        Outcome::Exists => settings::key::taken(&name),
        Outcome::Unknown => settings::key::unknown(&name),
        Outcome::Full => settings::key::too_many(),
    }))
}
