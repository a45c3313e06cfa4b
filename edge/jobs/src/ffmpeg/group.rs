//! Kills the process group of each FFmpeg, because `jobs.ffmpeg` may be a script that has children.
//!
//! A killed edge cannot do that itself, and the kernel kills only its direct children. So while there are groups, the edge
//! has one more child, the keeper. The keeper reads the IDs of the groups from a pipe, and kills them when the pipe closes.

use std::collections::BTreeSet;
use std::io::{self, BufRead as _, PipeWriter, Write as _};
use std::process::{ExitCode, Stdio};

use parking_lot::Mutex;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::Child;
use tracing::debug;

/// The first argument with which this program becomes the keeper.
pub(super) const AS_KEEPER: &str = "--keep-children";

/// A process group, which is killed when this is dropped.
pub(super) struct Group(i32);

struct Groups {
    ids: BTreeSet<i32>,
    keeper: Option<PipeWriter>,
}

static GROUPS: Mutex<Groups> = Mutex::new(Groups {
    ids: BTreeSet::new(),
    keeper: None,
});

impl Group {
    /// The group that a child leads. The caller must not hold [`super::SPAWNING`].
    pub(super) fn of(child: &Child) -> Option<Self> {
        let id = child.id()?.try_into().ok()?;
        let mut groups = GROUPS.lock();
        groups.ids.insert(id);
        if !groups.tell(id)
            && let Err(error) = groups.start_keeper()
        {
            debug!(%error, "the keeper of FFmpeg's process groups cannot be started");
        }
        Some(Self(id))
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        kill(self.0);
        let mut groups = GROUPS.lock();
        groups.ids.remove(&self.0);
        groups.tell(-self.0);
        if groups.ids.is_empty() {
            groups.keeper = None;
        }
    }
}

impl Groups {
    /// Tells the keeper of a new group, or with a negative ID of one that has ended. Returns whether there is a keeper.
    fn tell(&mut self, id: i32) -> bool {
        let line = format!("{id}\n");
        let written = self.keeper.as_mut().map(|it| it.write_all(line.as_bytes()));
        // A keeper that is only stopped keeps its pipe: it would kill running groups if that closed.
        written.is_some_and(|it| !it.is_err_and(|it| it.kind() == io::ErrorKind::BrokenPipe))
    }

    fn start_keeper(&mut self) -> io::Result<()> {
        let (read, write) = io::pipe()?;
        rustix::io::ioctl_fionbio(&write, true)?;
        let mut command = super::own_command()?;
        command.arg(AS_KEEPER).env_clear().process_group(0);
        command
            .stdin(read)
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let mut keeper = {
            let _alone = super::SPAWNING.lock();
            command.spawn()?
        };
        node::task::spawn(async move { keeper.wait().await });
        self.keeper = Some(write);
        for id in self.ids.clone() {
            self.tell(id);
        }
        Ok(())
    }
}

/// The keeper's program.
pub(super) fn keep() -> ExitCode {
    let mut ids = BTreeSet::new();
    let lines = io::stdin().lock().lines().map_while(Result::ok);
    for id in lines.filter_map(|line| line.parse::<i32>().ok()) {
        match id > 0 {
            true => ids.insert(id),
            false => ids.remove(&id.saturating_neg()),
        };
    }
    ids.into_iter().for_each(kill);
    ExitCode::SUCCESS
}

fn kill(group: i32) {
    // For the kernel, group 1 means every process.
    if let Some(group) = Pid::from_raw(group).filter(|it| !it.is_init()) {
        let _has_ended = kill_process_group(group, Signal::KILL);
    }
}
