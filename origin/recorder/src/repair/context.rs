//! What all parts of the repair share: the stores, the members, and the schedule.

use std::sync::Arc;
use std::time::{Duration, Instant};

use model::StreamKey;
use node::problems::LastError;
use parking_lot::Mutex;
use recording::quota::Level;
use recording::repair::pass::Work;
use recording::repair::schedule::{Due, Settings};
use recording::repair::{Fault, Members, Schedule};
use settings::channel::Channel;
use tokio::sync::watch;
use tonic::{Code, Status};

use super::findings::Findings;
use crate::store::bucket::{Bucket, Logs};
use crate::store::folder::Folder;
use crate::store::peers::{Peer, Stores};
use origin_config::{Record, Rules};
use origin_raft::{Leadership, RaftHandle};

/// The code of errors that are a [`Fault::Folder`].
const FOLDER_ERROR: Code = Code::DataLoss;

/// What the repair works with.
pub(crate) struct Setup {
    pub(crate) raft: RaftHandle,
    pub(crate) lead: watch::Receiver<Leadership>,
    pub(crate) stores: Stores,
    pub(crate) folder: Folder,
    pub(crate) bucket: Option<Arc<Bucket>>,
    pub(crate) rules: Arc<Rules>,
    pub(crate) settings: Record,
    /// Why the folder of this origin cannot be compared with the catalog.
    pub(crate) error: LastError,
    /// Why old recordings cannot be removed.
    pub(crate) retention_error: LastError,
}

pub struct Context {
    pub(super) setup: Setup,
    /// See [`recording::repair::Health::incarnation`].
    incarnation: u64,
    pub(super) schedule: Mutex<Schedule>,
    /// Wakes the lanes of the schedule.
    changed: watch::Sender<()>,
    pub(super) findings: Mutex<Findings>,
}

impl Context {
    pub(super) fn new(setup: Setup) -> Arc<Self> {
        let settings = Settings {
            incarnation: node::random::nonzero(),
            has_bucket: setup.bucket.is_some(),
            keep_trash: setup.settings.keep_trash,
        };
        Arc::new(Self {
            setup,
            incarnation: settings.incarnation,
            schedule: Mutex::new(Schedule::new(settings, Instant::now())),
            changed: watch::Sender::default(),
            findings: Mutex::default(),
        })
    }

    /// Calls the schedule, and has its lanes poll again.
    pub(super) fn change<T>(&self, call: impl FnOnce(&mut Schedule) -> T) -> T {
        let result = call(&mut self.schedule.lock());
        self.changed.send_replace(());
        result
    }

    /// Waits until a lane of the schedule has work.
    pub(super) async fn next<T>(&self, poll: fn(&mut Schedule, Instant) -> Due<T>) -> T {
        let mut changed = self.changed.subscribe();
        loop {
            let due = poll(&mut self.schedule.lock(), Instant::now());
            match due {
                Due::Now(work) => return work,
                Due::At(at) => drop(tokio::time::timeout_at(at.into(), changed.changed()).await),
                Due::Idle => drop(changed.changed().await),
            }
        }
    }

    pub(super) fn members(&self, peers: &[Peer]) -> Members {
        let setup = &self.setup;
        Members {
            name: setup.raft.name().to_owned(),
            node: self.node(),
            incarnation: self.incarnation,
            now_ms: node::clock::now_ms(),
            leads: setup.lead.borrow().here,
            copies: self.copies_of(peers.len() + 1),
            repair_after: setup.settings.repair_after,
            others: peers.iter().map(Peer::member).collect(),
        }
    }

    pub(super) fn node(&self) -> u64 {
        self.setup.raft.running().map_or(0, |it| it.0.0.get())
    }

    /// How many of so many origins keep each segment. Segments leave the folders once the object store has them.
    pub(super) fn copies_of(&self, origins: usize) -> usize {
        match self.setup.bucket {
            Some(_) => 1,
            None => fabric::segments::copies_of(self.setup.settings.copies, origins),
        }
    }

    /// Works with the folder. The next sweep reports an error as a problem.
    pub(super) async fn with_folder<T: Send + 'static>(
        &self,
        act: impl FnOnce(&Folder) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        if self.setup.folder.log() == 0 {
            self.learn_log().await?;
        }
        let done = self.setup.folder.in_thread(act).await;
        done.map_err(|error| {
            self.change(|it| it.handle_folder_error(error.to_string()));
            Status::new(FOLDER_ERROR, error.to_string())
        })
    }

    /// The catalog or the copies of a recording may be incomplete.
    pub fn check(&self, key: &StreamKey) {
        self.change(|it| it.queue(key, Work::Count));
    }

    /// Whether `record.max_size` refuses new segments.
    pub fn is_at_max_size(&self) -> bool {
        self.setup.folder.quota().level() == Level::Full
    }

    /// See [`Schedule::set_unwritable`].
    pub fn set_unwritable(&self, is_unwritable: bool) {
        self.change(|it| it.set_unwritable(is_unwritable));
    }

    /// Tells the folder the name of the Raft log, which a restore changes. Returns that name.
    pub(crate) async fn learn_log(&self) -> Result<u64, Status> {
        let raft = &self.setup.raft;
        raft.running()?;
        let name = raft.read(|ledger| ledger.name().0).await?;
        // Logs of the first release have no name.
        let name = if name == 0 { raft.cluster() } else { name };
        if self.setup.folder.set_log(name) {
            self.change(Schedule::handle_new_log);
        }
        Ok(name)
    }

    /// The age at which a stream's segments are removed; 0 keeps them. Its channel takes precedence over the configuration.
    pub fn max_age(&self, key: &StreamKey) -> Duration {
        let setup = &self.setup;
        // Before the migration, a channel that keeps its recording longer is not known.
        if !setup.raft.is_migrated() {
            return Duration::ZERO;
        }
        let of_channel =
            Channel::of(&setup.raft.tables(), key).and_then(|it| it.settings.keep_seconds);
        of_channel.map_or(setup.rules.of(key).max_age, Duration::from_secs)
    }

    pub(super) async fn time_of_cluster(&self) -> Option<u64> {
        self.members(&self.setup.stores.poll().await?).trusted_now()
    }

    /// Reads the markers of the bucket, and remembers the neighbours for the problems.
    pub(super) async fn bucket_logs(&self, bucket: &Bucket) -> Result<Logs, Status> {
        let logs = bucket
            .logs(self.learn_log().await?)
            .await
            .map_err(bucket_error)?;
        let markers = logs
            .neighbours
            .iter()
            .map(|log| bucket.marker(*log).to_string());
        self.findings.lock().other_markers = markers.collect();
        Ok(logs)
    }
}

pub(super) fn fault(why: &Status) -> Fault {
    match why.code() == FOLDER_ERROR {
        true => Fault::Folder,
        false => Fault::Cluster,
    }
}

pub(super) fn no_member() -> Status {
    Status::unavailable("this origin is no member")
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn bucket_error(error: std::io::Error) -> Status {
    Status::unavailable(error.to_string())
}
