//! How much memory the process may use, and how much it uses, from Linux's `/proc` and control groups.

use std::fs;
use std::path::{Path, PathBuf};

use rustix::process::{Resource, getrlimit};

/// The memory limit that is assumed if neither a control group nor `/proc/meminfo` has one.
const ASSUMED: u64 = 4 << 30;

/// The files with a control group's limits, of versions 2 and 1.
const LIMIT_FILES: [&str; 3] = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/// The lines of `memory.stat` with memory that the kernel cannot reclaim, of versions 2 and 1. No name is in both.
const UNRECLAIMABLE: [&[&str]; 2] = [&["anon", "shmem", "sock"], &["total_rss", "total_shmem"]];

/// The lowest limit on the memory of this process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Limit {
    pub(super) bytes: u64,
    /// What sets the limit, for operators.
    pub(super) source: &'static str,
    /// The process's own control group, if that sets the limit. Its child processes and sockets count against it, too.
    group: Option<PathBuf>,
}

impl Limit {
    /// The configured limit, or if that is zero, the lowest one that the system sets.
    pub(super) fn find(configured: u64) -> Self {
        let of = |bytes, source| Self {
            bytes,
            source,
            group: None,
        };
        if configured > 0 {
            return of(configured, "limits.memory");
        }
        let machine = number(&read("/proc/meminfo"), "MemTotal:").map(|kib| kib * 1024);
        let ulimits = [Resource::Data, Resource::As].map(|it| getrlimit(it).current);
        let ulimits = ulimits.into_iter().flatten().map(|it| of(it, "ulimit"));
        let groups = groups(&read("/proc/self/cgroup"), &read("/proc/self/mountinfo"));
        (machine.map(|bytes| of(bytes, "the machine")).into_iter())
            .chain(ulimits)
            .chain(groups.iter().filter_map(Group::limit))
            .min_by_key(|limit| limit.bytes)
            .unwrap_or_else(|| of(ASSUMED, "a default"))
    }

    /// The bytes that count against the limit and cannot be reclaimed. Pages of files, such as the program, can.
    pub(super) fn used(&self) -> u64 {
        let statm = read("/proc/self/statm");
        let mut pages = statm
            .split(' ')
            .skip(1)
            .map(|it| it.parse().unwrap_or(0_u64));
        let (resident, of_files) = (pages.next().unwrap_or(0), pages.next().unwrap_or(0));
        let own = resident.saturating_sub(of_files) * rustix::param::page_size() as u64;
        let stat = self.group.as_ref().map(|it| read(it.join("memory.stat")));
        own.max(stat.map_or(0, |stat| unreclaimable(&stat)))
    }
}

/// A control group of this process.
#[derive(Debug, PartialEq, Eq)]
struct Group {
    mount: PathBuf,
    folder: PathBuf,
}

impl Group {
    /// The lowest limit of the group and of those above it.
    fn limit(&self) -> Option<Limit> {
        let folders = self.folder.ancestors();
        let folders = folders.take_while(|folder| folder.starts_with(&self.mount));
        let files = folders.flat_map(|folder| LIMIT_FILES.map(|name| (folder, name)));
        let limits = files.filter_map(|(folder, name)| {
            Some(Limit {
                bytes: read(folder.join(name)).trim().parse().ok()?,
                source: "the control group",
                group: (folder == self.folder).then(|| folder.to_owned()),
            })
        });
        limits.min_by_key(|limit| limit.bytes)
    }
}

/// The groups that may limit memory, from `/proc/self/cgroup` and `/proc/self/mountinfo`.
fn groups(memberships: &str, mounts: &str) -> Vec<Group> {
    let has_memory = |list: &str| list.split(',').any(|name| name == "memory");
    let group = |line: &str| {
        let (place, kind) = line.split_once(" - ")?;
        let mut place = place.split(' ').skip(3);
        let (root, mount) = (place.next()?, Path::new(place.next()?));
        let is_ours: &dyn Fn(&str) -> bool = match kind.split(' ').collect::<Vec<_>>()[..] {
            ["cgroup2", ..] => &str::is_empty,
            ["cgroup", _, options] if has_memory(options) => &has_memory,
            _ => return None,
        };
        let path = memberships.lines().find_map(|line| {
            let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
            is_ours(controllers).then_some(path)
        })?;
        // A container sees only its own part of the hierarchy.
        let below = Path::new(path).strip_prefix(root).ok()?;
        Some(Group {
            mount: mount.to_owned(),
            folder: mount.join(below).components().collect(),
        })
    };
    mounts.lines().filter_map(group).collect()
}

fn unreclaimable(stat: &str) -> u64 {
    let sum = |names: &[&str]| names.iter().filter_map(|name| number(stat, name)).sum();
    UNRECLAIMABLE.map(sum).into_iter().max().unwrap_or(0)
}

/// The number after the word that begins a line.
fn number(text: &str, name: &str) -> Option<u64> {
    text.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        (words.next()? == name).then(|| words.next()?.parse().ok())?
    })
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders(memberships: &str, mounts: &str) -> Vec<PathBuf> {
        let groups = groups(memberships, mounts).into_iter();
        groups.map(|group| group.folder).collect()
    }

    #[test]
    fn the_group_is_found_under_systemd_and_in_containers_of_both_versions() {
        let v2 = "30 24 0:26 / /sys/fs/cgroup rw shared:4 - cgroup2 cgroup2 rw,nsdelegate";
        assert_eq!(
            folders("0::/system.slice/a:b.service", v2),
            [Path::new("/sys/fs/cgroup/system.slice/a:b.service")]
        );
        assert_eq!(folders("0::/", v2), [Path::new("/sys/fs/cgroup")]);
        let v1 = "37 36 0:33 /docker/1 /sys/fs/cgroup/cpu ro - cgroup cgroup rw,cpu\n\
                  40 36 0:36 /docker/1 /sys/fs/cgroup/memory ro - cgroup cgroup rw,memory";
        assert_eq!(
            folders("5:cpu:/docker/1\n4:memory:/docker/1", v1),
            [Path::new("/sys/fs/cgroup/memory")]
        );
        assert!(folders("4:memory:/other", v1).is_empty());
    }

    #[test]
    fn the_lowest_limit_of_a_group_and_its_parents_counts() {
        let mount = tempfile::tempdir().unwrap();
        let group = Group {
            mount: mount.path().to_owned(),
            folder: mount.path().join("pod/container"),
        };
        fs::create_dir_all(&group.folder).unwrap();
        let write = |name, text| fs::write(mount.path().join(name), text).unwrap();
        write("pod/container/memory.max", "max\n");
        assert_eq!(group.limit(), None);
        write("pod/memory.max", "900\n");
        let limit = group.limit().unwrap();
        assert_eq!((limit.bytes, limit.group), (900, None));

        write("pod/container/memory.high", "800\n");
        let stat = "anon 1000000000000\nfile 50\nsock 20\nshmem 3\nanon_thp 400\n";
        write("pod/container/memory.stat", stat);
        let limit = group.limit().unwrap();
        assert_eq!((limit.bytes, limit.used()), (800, 1_000_000_000_023));
    }

    #[test]
    fn this_process_has_a_limit_and_uses_a_part_of_it() {
        let limit = Limit::find(0);
        assert!((1..limit.bytes).contains(&limit.used()), "{limit:?}");
        assert_eq!(Limit::find(5).bytes, 5);
    }
}
