//! Samples the folders of an origin. Each has a task of its own, because a disk may hang.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use node::check;
use node::health::Health;
use node::problems::{LastError, Problems};
use node::task::{boxed, spawn_blocking};
use problems::Code;
use problems::disk::{FolderId, Room, Sample, Watch};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use tokio::sync::watch;
use tokio::task::JoinSet;

use hub::Hub;
use origin_config::Config;
use origin_recorder::Repair;

/// Space that the Raft log needs for its next segment and a snapshot.
const LOG_RESERVE: u64 = 128 << 20;

/// Recording stops one segment before `record.keep_free` is reached. These bound the size that is assumed for it.
const SEGMENT_MIN: u64 = 256 << 10;
const SEGMENT_MAX: u64 = 16 << 20;

struct Disk {
    folder: PathBuf,
    reserve: u64,
    /// Whether the folder is needed although it does not exist yet.
    is_needed: bool,
    is_log: bool,
    /// Returns [`Sample::kept`].
    kept: Box<dyn Fn() -> u64 + Send>,
    on_sample: OnSample,
}

/// Called after each sample with the free bytes, or with the reason why the folder is not writable.
type OnSample = Box<dyn FnMut(Result<u64, &str>) + Send>;

pub(super) fn watch(
    config: &Config,
    hub: &Arc<Hub>,
    repair: &Repair,
    health: Option<&Health>,
    problems: &Problems,
    tasks: &mut JoinSet<()>,
) {
    let (record, hub, repair) = (&config.record, hub.clone(), repair.clone());
    let rules = record.rules().unwrap_or_default();
    let keeps_all =
        record.max_size == 0 && record.store.is_none() && !rules.any(|it| !it.max_age.is_zero());
    let condition = health.map(|it| it.condition("its folder for recordings takes files"));
    condition.iter().for_each(node::health::Condition::hold);
    let segment = (record.keep_free / 8).clamp(SEGMENT_MIN, SEGMENT_MAX);
    let reserve = record.keep_free.saturating_add(segment);
    let (mut room, edges) = (Room::new(reserve, segment), hub.clone());
    let recordings = Disk {
        folder: config.recordings(),
        reserve,
        is_needed: record.folder.is_some() || rules.any(|it| it.is_recorded),
        is_log: false,
        kept: Box::new(move || hub.counters().recorded_bytes.get() * u64::from(keeps_all)),
        on_sample: Box::new(move |free| {
            let has_room = room.takes_segments(free.ok()) && !repair.context.is_at_max_size();
            edges.links().set_writable(has_room);
            let error = free.err();
            repair.context.set_unwritable(error.is_some());
            match (&condition, error) {
                (Some(condition), Some(error)) => condition.break_with(error),
                (Some(condition), None) => condition.hold(),
                (None, _) => {}
            }
        }),
    };
    let log = Disk {
        folder: config.folder(),
        reserve: LOG_RESERVE,
        is_needed: false,
        is_log: true,
        kept: Box::new(|| 0),
        on_sample: Box::new(|_| {}),
    };
    for disk in [recordings, log] {
        tasks.spawn(boxed(disk.sample(problems.clone())));
    }
    for (key, folder, check) in config.other_folders() {
        let (error, every) = (LastError::default(), problems.settings().report_every());
        problems.watch_error(
            Code::FolderUnusable,
            folder.display().to_string(),
            error.clone(),
        );
        tasks.spawn(boxed(async move {
            loop {
                let path = folder.clone();
                let why = spawn_blocking(move || check(&path))
                    .await
                    .ok()
                    .and_then(Result::err);
                error.set(why.map(|why| {
                    format!(
                        "{key} is {}, which cannot be used: {why}.",
                        folder.display()
                    )
                }));
                tokio::time::sleep(every).await;
            }
        }));
    }
}

impl Disk {
    async fn sample(mut self, problems: Problems) {
        let (samples, newest) = watch::channel(Sample::default());
        let mut watch = Watch::new(self.folder.display().to_string(), self.reserve, self.is_log);
        problems.watch(move |inspection| watch.inspect(&newest.borrow(), inspection));
        for number in 1.. {
            let (folder, is_needed) = (self.folder.clone(), self.is_needed);
            let look = move || {
                let id = folder_id(&folder);
                match is_needed || folder.exists() {
                    true => (probe(&folder).map_err(|why| why.to_string()), id),
                    false => (Ok(u64::MAX), id),
                }
            };
            let Ok((free, folder)) = spawn_blocking(look).await else {
                return;
            };
            (self.on_sample)(free.as_ref().copied().map_err(String::as_str));
            samples.send_replace(Sample {
                number,
                folder,
                kept: (self.kept)(),
                error: free.clone().err(),
                free: free.unwrap_or_default(),
            });
            tokio::time::sleep(problems.settings().report_every()).await;
        }
    }
}

/// As [`check::writable`], and creates a file without a name. A frozen or aborted file system shows only to a writer.
fn probe(folder: &Path) -> io::Result<u64> {
    let free = check::writable(folder)?;
    let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::CLOEXEC;
    match rustix::fs::open(folder, flags, Mode::WUSR) {
        Err(why @ (Errno::ROFS | Errno::IO | Errno::UCLEAN)) => Err(why.into()),
        // The folder may not exist yet, the disk may be full, or it may not support such files.
        Ok(_) | Err(_) => Ok(free),
    }
}

fn folder_id(folder: &Path) -> Option<FolderId> {
    let about = folder.metadata().ok()?;
    let created = about
        .created()
        .ok()
        .and_then(|it| it.duration_since(UNIX_EPOCH).ok());
    Some(FolderId {
        device: about.dev(),
        inode: about.ino(),
        created: created.unwrap_or_default(),
    })
}
