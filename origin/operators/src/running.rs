//! Makes the types that answer operators from the parts of a running origin.

use std::path::PathBuf;
use std::time::Duration;

use node::problems::Problems;
use tokio::sync::watch;

use super::access::Access;
use super::apps::Apps;
use super::audience::Audience;
use super::backup::Backups;
use super::backup::Snapshots;
use super::broadcasts::Broadcasts;
use super::channels::Channels;
use super::chats::Chats;
use super::cluster::Cluster;
use super::events::Events;
use super::log::Log;
use super::opening::Opening;
use super::recordings::Recordings;
use super::rules::Rules;
use super::segments::Segments;
use super::shows::Shows;
use origin_raft::{Leadership, RaftHandle};
use origin_recorder::ClusterReader;
use origin_service as service;
use origin_service::reports::Reports;

/// The parts of an origin that operators use.
pub struct Parts {
    pub raft: RaftHandle,
    pub lead: watch::Receiver<Leadership>,
    pub reports: Reports,
    pub access: service::access::Service,
    pub recordings: service::recordings::Service,
    pub apps: service::apps::Service,
    pub chat_pages: service::chat_pages::Service,
    pub jobs: service::jobs::Service,
    pub problems: Problems,
    /// The folder of the files that deployed applications write.
    pub app_files: PathBuf,
    /// `record.session_gap`.
    pub session_gap: Duration,
}

pub(super) struct Running {
    pub(super) raft: RaftHandle,
    pub(super) reports: Reports,
    pub(super) jobs: service::jobs::Service,
    pub(super) log: Log,
    pub(super) cluster: Cluster,
    pub(super) rules: Rules,
    pub(super) access: Access,
    pub(super) apps: Apps,
    pub(super) audience: Audience,
    pub(super) chats: Chats,
    pub(super) backups: Backups,
    pub(super) recordings: Recordings,
    pub(super) opening: Opening,
    pub(super) segments: Segments,
    pub(super) broadcasts: Broadcasts,
    pub(super) events: Events,
    pub(super) shows: Shows,
    pub(super) channels: Channels,
}

impl Running {
    pub(super) fn new(parts: Parts) -> Self {
        let (recorder, reader) = (
            parts.recordings.recorder(),
            ClusterReader::new(parts.raft.clone()),
        );
        let log = Log {
            raft: parts.raft.clone(),
            lead: parts.lead,
        };
        let cluster = Cluster {
            log: log.clone(),
            raft: parts.raft.clone(),
            reports: parts.reports.clone(),
            jobs: parts.jobs.clone(),
        };
        let rules = Rules {
            jobs: parts.jobs.clone(),
        };
        let access = Access {
            log: log.clone(),
            reports: parts.reports.clone(),
            service: parts.access.clone(),
        };
        let apps = Apps {
            log: log.clone(),
            raft: parts.raft.clone(),
            scripts: parts.apps.clone(),
        };
        let audience = Audience {
            log: log.clone(),
            raft: parts.raft.clone(),
            reports: parts.reports.clone(),
            recorder: recorder.clone(),
        };
        let chats = Chats {
            log: log.clone(),
            raft: parts.raft.clone(),
            recorder: recorder.clone(),
            scripts: parts.apps.clone(),
            pages: parts.chat_pages.clone(),
        };
        let backups = Backups {
            raft: parts.raft.clone(),
            recorder: recorder.clone(),
            reader: reader.clone(),
            files: parts.app_files.clone(),
            snapshots: Snapshots::default(),
        };
        let recordings = Recordings {
            log: log.clone(),
            cluster: cluster.clone(),
            chats: chats.clone(),
            raft: parts.raft.clone(),
            reports: parts.reports.clone(),
            recorder: recorder.clone(),
            reader: reader.clone(),
            store: parts.recordings.clone(),
        };
        let opening = Opening {
            log: log.clone(),
            recordings: recordings.clone(),
            reports: parts.reports.clone(),
            recorder: recorder.clone(),
        };
        let segments = Segments {
            recordings: recordings.clone(),
            raft: parts.raft.clone(),
            recorder: recorder.clone(),
            reader: reader.clone(),
            store: parts.recordings.clone(),
        };
        let broadcasts = Broadcasts {
            log: log.clone(),
            access: access.clone(),
            chats: chats.clone(),
            recordings: recordings.clone(),
            raft: parts.raft.clone(),
            reports: parts.reports.clone(),
            recorder: recorder.clone(),
            reader: reader.clone(),
        };
        let events = Events {
            log: log.clone(),
            broadcasts: broadcasts.clone(),
            raft: parts.raft.clone(),
            problems: parts.problems.clone(),
        };
        let shows = Shows {
            log: log.clone(),
            recordings: recordings.clone(),
            raft: parts.raft.clone(),
            reports: parts.reports.clone(),
            recorder: recorder.clone(),
        };
        let channels = Channels {
            log: log.clone(),
            cluster: cluster.clone(),
            rules: rules.clone(),
            chats: chats.clone(),
            recordings: recordings.clone(),
            broadcasts: broadcasts.clone(),
            raft: parts.raft.clone(),
            reports: parts.reports.clone(),
            jobs: parts.jobs.clone(),
            recorder: recorder.clone(),
        };
        Self {
            raft: parts.raft,
            reports: parts.reports,
            jobs: parts.jobs,
            log,
            cluster,
            rules,
            access,
            apps,
            audience,
            chats,
            backups,
            recordings,
            opening,
            segments,
            broadcasts,
            events,
            shows,
            channels,
        }
    }
}
