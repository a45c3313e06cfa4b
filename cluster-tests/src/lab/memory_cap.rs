//! A limit on the memory of a process and its children, as a container has it.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use super::tier;

/// The folder of control groups for memory.
const GROUPS: &str = "/sys/fs/cgroup/memory";

/// A control group of version 1, below that of this process.
#[derive(Debug)]
pub struct MemoryCap(PathBuf);

impl MemoryCap {
    /// A group in which the kernel kills a process when all of them need more than `bytes`.
    ///
    /// # Panics
    /// The machine has no such groups.
    #[must_use]
    #[track_caller]
    pub fn new(bytes: u64) -> Self {
        tier::needs_system("the cgroup controller memory");
        let groups = fs::read_to_string("/proc/self/cgroup").expect("the groups of this process");
        let own = groups
            .lines()
            .find_map(|line| Some(line.split_once(":memory:")?.1));
        let own = own.expect("this process is in a group of the cgroup controller memory");
        let cap = Self(format!("{GROUPS}{own}/selvage-{}", std::process::id()).into());
        let made = fs::create_dir_all(&cap.0)
            .and_then(|()| fs::write(cap.0.join("memory.limit_in_bytes"), bytes.to_string()));
        made.unwrap_or_else(|error| panic!("{}: {error}", cap.0.display()));
        fs::write(cap.0.join("memory.swappiness"), "0").expect("a group without swap");
        cap
    }

    /// The same command, in the group from its start.
    #[must_use]
    pub fn around(&self, command: &Command) -> Command {
        let mut shell = Command::new("sh");
        shell
            .args(["-c", r#"echo $$ >"$0" && exec "$@""#])
            .arg(self.0.join("cgroup.procs"));
        shell.arg(command.get_program()).args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => shell.env(name, value),
                None => shell.env_remove(name),
            };
        }
        shell.current_dir(command.get_current_dir().unwrap_or(".".as_ref()));
        shell
    }

    /// How many processes of the group the kernel has killed.
    ///
    /// # Panics
    /// The kernel does not say.
    #[must_use]
    pub fn kills(&self) -> u64 {
        let text =
            fs::read_to_string(self.0.join("memory.oom_control")).expect("the state of the group");
        let count = text
            .lines()
            .find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok());
        count.expect("a count of kills")
    }
}

impl Drop for MemoryCap {
    fn drop(&mut self) {
        let _left = fs::remove_dir(&self.0);
    }
}
