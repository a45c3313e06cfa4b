//! Connects the parts of an origin to its problems.

mod backups;
mod disks;

use std::sync::Arc;
use std::time::Duration;

use member::disk::Writes;
use model::VhostName;
use node::health::Health;
use node::problems::Problems;
use node::task::boxed;
use node::tls::Identity;
use problems::{Code, Inspection, Lead, Published};
use tokio::sync::watch;
use tokio::task::JoinSet;

use hub::Hub;
use origin_config::Config;
use origin_raft::{DiskFault, Leadership, MemberState, RaftHandle, Shortage};
use origin_recorder::Recorder;
use origin_service as service;
use origin_service::reports::Reports;

/// The parts that are inspected.
pub(crate) struct Watched {
    pub(crate) raft: RaftHandle,
    pub(crate) lead: watch::Receiver<Leadership>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) recorder: Recorder,
    pub(crate) jobs: service::jobs::Service,
    pub(crate) reports: Reports,
    pub(crate) certificate: Option<Arc<Identity>>,
    /// The probes of this origin, if it has its own.
    pub(crate) health: Option<Health>,
}

impl Watched {
    /// Starts the inspections. They end with `tasks`.
    pub(crate) fn watch(self, config: &Config, problems: &Problems, tasks: &mut JoinSet<()>) {
        disks::watch(
            config,
            &self.hub,
            self.recorder.repair(),
            self.health.as_ref(),
            problems,
            tasks,
        );
        tasks.spawn(boxed(config.admin.watch_tokens(problems)));
        tasks.spawn(boxed(backups::watch(
            self.raft.clone(),
            self.lead.clone(),
            self.reports.clone(),
            problems.clone(),
        )));
        tasks.spawn(boxed(follow_lead(
            self.raft.clone(),
            self.lead.clone(),
            self.jobs,
            self.reports,
            problems.clone(),
        )));
        let Self {
            raft,
            lead,
            hub,
            recorder,
            certificate,
            ..
        } = self;
        let (folder, disk_fault) = (config.folder().display().to_string(), raft.disk_fault());
        problems.watch(move |inspection| {
            let fault = disk_fault.borrow().clone();
            if let Some(fault) = &fault {
                inspect_log(fault, &folder, inspection);
            }
            let shortage = *raft.shortage().borrow();
            if matches!(shortage, Shortage::Memory | Shortage::Objects) {
                let cause = format!(
                    "Clients cannot add to chats and shared objects: {}.",
                    shortage.why()
                );
                inspection.find_here(Code::MemoryShort, "shared objects", &cause);
            }
            let leadership = *lead.borrow();
            // An origin that cannot write may lose its leader for that reason alone.
            if fault.is_none_or(|fault| fault.writes != Writes::None) {
                inspect_membership(leadership, &raft, inspection);
            }
            if leadership.here && raft.is_closed() {
                let cause = "The server is closed, because its data is from a backup, a copy or a lost data folder. It admits only operators and deletes nothing.";
                inspection.find_here(Code::ServerClosed, "", cause).confirm = Duration::ZERO;
            }
            raft.rivals().inspect(inspection);
            recorder.inspect(&hub, inspection);
            if let Some(certificate) = &certificate {
                certificate.inspect(inspection);
            }
        });
        tasks.spawn(boxed(problems.clone().run()));
    }
}

fn inspect_log(fault: &DiskFault, folder: &str, inspection: &mut Inspection) {
    let effect = match (fault.writes, fault.is_alone) {
        (Writes::All | Writes::Essential, true) => {
            "Broadcasts can still begin and recordings be deleted, but chats, shared objects and applications cannot be changed"
        }
        (Writes::All | Writes::Essential, false) => {
            "Unless most origins have room, chats, shared objects and applications cannot be changed"
        }
        (Writes::None, true) => "Running streams go on, but no broadcast can begin",
        (Writes::None, false) => "This origin ends if the others have a majority without it",
    };
    let cause = format!(
        "The Raft log in {folder} does not take new entries: {}. {effect}.",
        fault.why
    );
    inspection.find_here(Code::LogUnwritable, folder, &cause);
}

fn inspect_membership(lead: Leadership, raft: &RaftHandle, inspection: &mut Inspection) {
    let (stall, long_stall) = (inspection.settings.stall, inspection.settings.long_stall());
    let (code, what, confirm) = match (lead.state, lead.leader) {
        (MemberState::Removed, _) => (
            Code::OriginBehind,
            "This origin was removed from the cluster",
            stall,
        ),
        (MemberState::NotJoined, _) => (
            Code::NoMajority,
            "This origin has not joined a cluster",
            stall,
        ),
        (_, None) => (
            Code::NoMajority,
            "The origins have no leader, so nothing new can start",
            stall,
        ),
        (MemberState::Behind, Some(_)) => (
            Code::OriginBehind,
            "This origin lacks the newest entries of the Raft log",
            stall,
        ),
        (MemberState::Learner, Some(_)) => (
            Code::OriginBehind,
            "This origin has not caught up enough to vote",
            long_stall,
        ),
        (MemberState::UpToDate, Some(_)) => return,
    };
    let cause = match raft.problem() {
        why if why.is_empty() => format!("{what}."),
        why => format!("{what}: {why}."),
    };
    inspection.find_here(code, "", &cause).confirm = confirm;
}

/// Tells `problems` what the Raft log says, while this origin leads.
async fn follow_lead(
    raft: RaftHandle,
    mut lead: watch::Receiver<Leadership>,
    jobs: service::jobs::Service,
    reports: Reports,
    problems: Problems,
) {
    loop {
        let leads = lead.borrow_and_update().here;
        problems.set_lead(if leads {
            read_lead(&raft, &jobs, &reports, problems.settings().remember).await
        } else {
            None
        });
        tokio::select! {
            () = tokio::time::sleep(problems.settings().report_every()), if leads => {}
            changed = lead.changed() => if changed.is_err() {
                return;
            },
        }
    }
}

async fn read_lead(
    raft: &RaftHandle,
    jobs: &service::jobs::Service,
    reports: &Reports,
    remember: Duration,
) -> Option<Lead> {
    let (status, streams) = (
        raft.status(false).await.ok()?,
        raft.streams(usize::MAX).await.ok()?,
    );
    let is_alone = status.members.len() == 1;
    let others = status
        .members
        .into_iter()
        .filter(|it| it.node != status.node);
    // Renditions are in another virtual host.
    let public = VhostName::default_vhost();
    let published = streams
        .into_iter()
        .filter(|(key, _)| key.at.vhost == public)
        .map(|(key, state)| {
            let edge = state
                .holder
                .map(|it| it.edge.to_string())
                .unwrap_or_default();
            (
                key.canonical().path(),
                Published {
                    epoch: state.epoch.0,
                    edge,
                },
            )
        });
    let unserved = reports.view_now().await.jobs_without_worker();
    let (published, mut held) = (published.collect(), jobs.held_back());
    // Beside other origins, the edges outlast a restart and report their lost publishers.
    if is_alone {
        held.extend(jobs.interrupted(&published));
    }
    Some(Lead {
        origins: others.map(|it| (it.name, it.active)).collect(),
        published,
        unserved: [unserved, jobs.orphans(remember)].concat(),
        held,
    })
}
