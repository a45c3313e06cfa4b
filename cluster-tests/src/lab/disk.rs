//! Disks that a test can fill up, slow down or freeze.
//!
//! * In memory: a small file system (`tmpfs`). A ballast file fills it, and the kernel reports
//!   "no space left" for it, as for any disk.
//! * On the machine's disk: a folder. The kernel limits the requests per second of one control
//!   group (`blkio.throttle`), so every fsync of its processes is really slow.
//! * In a file of the machine's disk: a file system of its own, which can be both full and slow.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{FallocateFlags, fallocate, statvfs};
use rustix::mount::{MountFlags, UnmountFlags, mount, unmount};
use rustix::process::{Pid, test_kill_process};
use tempfile::TempDir;

use super::peer::program;
use super::process::{Finished, Process};
use super::until::{SOON, until};

/// The size of a disk in memory: the log of a minute of heavy writing, and two snapshots.
const MEMORY_MIB: usize = 96;

/// Requests per second of a slow disk. An fsync needs two or three.
const SLOW_REQUESTS: u32 = 15;

/// The folder of control groups for block devices.
const GROUPS: &str = "/sys/fs/cgroup/blkio";

/// The disk of one process.
#[derive(Debug)]
pub struct Disk {
    folder: TempDir,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    Memory,
    Machine(Option<Group>),
    Image(Option<Group>),
}

/// A control group, and the device that it limits.
#[derive(Debug)]
struct Group {
    folder: PathBuf,
    device: String,
}

impl Disk {
    /// Creates a disk in memory.
    ///
    /// # Panics
    /// It cannot be mounted: that needs the same permissions as netlab.
    #[track_caller]
    pub fn memory() -> Self {
        super::tier::needs_system("root, to mount a file system");
        let folder = folder();
        let flags = MountFlags::NOSUID | MountFlags::NODEV;
        let options = format!("size={MEMORY_MIB}m");
        let options = std::ffi::CString::new(options).expect("no zero in it");
        mount(
            "tmpfs",
            folder.path(),
            "tmpfs",
            flags,
            Some(options.as_c_str()),
        )
        .unwrap_or_else(|error| {
            panic!(
                "a disk in memory cannot be mounted at {}: {error}; run the test as root or \
                     with cluster-tests/netlab/rootless",
                folder.path().display()
            )
        });
        let kind = Kind::Memory;
        Self { folder, kind }
    }

    /// Creates a folder on the machine's disk.
    ///
    /// # Panics
    /// There is no space.
    #[track_caller]
    pub fn machine() -> Self {
        super::tier::needs_system("root, to create a control group");
        let folder = folder();
        let kind = Kind::Machine(Group::of(folder.path()));
        Self { folder, kind }
    }

    /// Creates a disk with its own file system, in a file. It can be both full and slow.
    ///
    /// # Panics
    /// The machine has no loop devices, or cannot limit their rate.
    #[track_caller]
    pub fn image(mib: u64) -> Self {
        let mut format = program("mkfs.ext4", "e2fsprogs");
        format.args(["-q", "-m", "0"]);
        let folder = mount_image(mib, format, "ext4");
        let kind = Kind::Image(Group::of(folder.path()));
        let disk = Self { folder, kind };
        assert!(
            disk.can_be_slow(),
            "no disk can be slowed down: that needs the cgroup controller blkio at {GROUPS}"
        );
        disk
    }

    /// Creates a disk that ignores the letter case of names, as those of macOS and Windows do.
    ///
    /// # Panics
    /// The machine has no loop devices, or no FUSE.
    #[track_caller]
    pub fn ignoring_case(mib: u64) -> Self {
        let folder = mount_image(mib, program("mkfs.exfat", "exfatprogs"), "exfat-fuse");
        let kind = Kind::Image(None);
        Self { folder, kind }
    }

    /// Its folder.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.folder.path()
    }

    /// Whether it can be filled.
    #[must_use]
    pub fn can_be_full(&self) -> bool {
        matches!(self.kind, Kind::Memory | Kind::Image(_))
    }

    /// Whether it can be slowed down: it is on the machine's disk, and the kernel supports the
    /// control group.
    #[must_use]
    pub fn can_be_slow(&self) -> bool {
        self.group().is_some()
    }

    fn group(&self) -> Option<&Group> {
        match &self.kind {
            Kind::Memory => None,
            Kind::Machine(group) | Kind::Image(group) => group.as_ref(),
        }
    }

    /// Fills it.
    ///
    /// # Panics
    /// An error other than a full disk occurs.
    #[track_caller]
    pub fn fill(&self) {
        let mut ballast = File::create(self.ballast()).expect("a ballast file");
        // The last pages need small writes.
        for piece in [vec![0; 1 << 20], vec![0; 4096]] {
            let full = loop {
                if let Err(error) = ballast.write_all(&piece) {
                    break error;
                }
            };
            assert_eq!(full.kind(), io::ErrorKind::StorageFull, "{full}");
        }
    }

    /// Fills it at once, except for this many bytes.
    ///
    /// # Panics
    /// There is less room.
    #[track_caller]
    pub fn fill_but(&self, room: u64) {
        let found = statvfs(self.path()).expect("a mounted disk");
        let len = (found.f_bavail * found.f_frsize).checked_sub(room);
        let len = len.expect("there is more room");
        let ballast = File::create(self.ballast()).expect("a ballast file");
        fallocate(&ballast, FallocateFlags::empty(), 0, len).expect("there is room");
    }

    /// Removes the ballast, and waits until the disk takes files again: the kernel may free memory a
    /// moment later.
    ///
    /// # Panics
    /// It remains full.
    #[track_caller]
    pub fn empty(&self) {
        let _there_is_none = fs::remove_file(self.ballast());
        until("the disk has room", SOON, || {
            fs::write(self.ballast(), [0; 64 << 10]).is_ok()
        });
        let _removed = fs::remove_file(self.ballast());
    }

    /// Makes every write to an [image](Self::image) hang, until the result is dropped. A process that waits for the disk
    /// cannot be killed, so drop the result first.
    ///
    /// # Panics
    /// The kernel refuses.
    #[track_caller]
    pub fn freeze(&self) -> Frozen<'_> {
        assert!(
            matches!(self.kind, Kind::Image(_)),
            "the test does not own this file system"
        );
        self.fsfreeze("--freeze").well("fsfreeze");
        Frozen(self)
    }

    #[track_caller]
    fn fsfreeze(&self, flag: &str) -> Finished {
        let mut command = program("fsfreeze", "util-linux");
        Process::spawn("fsfreeze", command.arg(flag).arg(self.path())).wait(SOON)
    }

    /// Applies the disk's limit to a process.
    ///
    /// # Panics
    /// The kernel refuses.
    #[track_caller]
    pub fn serve(&self, pid: u32) {
        if let Some(group) = self.group() {
            group.write("cgroup.procs", &pid.to_string());
        }
    }

    /// Slows it down, or removes the limit.
    ///
    /// # Panics
    /// The kernel refuses.
    #[track_caller]
    pub fn slow(&self, slow: bool) {
        // 0 removes the limit.
        self.limit("iops", if slow { SLOW_REQUESTS.into() } else { 0 });
    }

    /// Limits the bytes per second that are written; 0 removes the limit.
    ///
    /// # Panics
    /// The kernel refuses.
    #[track_caller]
    pub fn slow_to(&self, bytes: u64) {
        self.limit("bps", bytes);
    }

    #[track_caller]
    fn limit(&self, unit: &str, rate: u64) {
        if let Some(group) = self.group() {
            let rule = format!("{} {rate}", group.device);
            group.write(&format!("blkio.throttle.write_{unit}_device"), &rule);
        }
    }

    fn ballast(&self) -> PathBuf {
        self.folder.path().join("ballast")
    }
}

/// See [`Disk::freeze`].
#[derive(Debug)]
#[must_use = "the disk works again when this is dropped"]
pub struct Frozen<'a>(&'a Disk);

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        let _thawed = self.0.fsfreeze("--unfreeze");
    }
}

/// Mounts a new file system in a file. `format` makes it, and gets the file as its last argument.
#[track_caller]
fn mount_image(mib: u64, mut format: std::process::Command, file_system: &str) -> TempDir {
    super::tier::needs_system("root, to mount a file system");
    let folder = folder();
    // The file is removed on return; the loop device keeps its content.
    let image = tempfile::NamedTempFile::new().expect("a temporary file");
    image.as_file().set_len(mib << 20).expect("a sparse file");
    format.arg(image.path());
    let mut attach = program("mount", "mount");
    attach.args(["-t", file_system, "-o", "loop"]);
    attach.arg(image.path()).arg(folder.path());
    for (name, command) in [("mkfs", format), ("mount -o loop", attach)] {
        Process::spawn(name, &command).wait(SOON).well(name);
    }
    folder
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Kind::Memory | Kind::Image(_) = self.kind {
            // Open files remain usable.
            let _left = unmount(self.folder.path(), UnmountFlags::DETACH);
        }
        if let Some(group) = self.group() {
            let _left = fs::remove_dir(&group.folder);
        }
    }
}

impl Group {
    /// Creates a group, if the kernel supports it and the folder is on a device.
    fn of(folder: &Path) -> Option<Self> {
        let device = device_of(folder)?;
        let name = folder.file_name()?;
        let group = Path::new(GROUPS).join(name);
        fs::create_dir(&group).ok()?;
        Some(Self {
            folder: group,
            device,
        })
    }

    #[track_caller]
    fn write(&self, file: &str, text: &str) {
        let path = self.folder.join(file);
        fs::write(&path, text).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    }
}

/// `major:minor` of the whole device of a folder, because limits do not apply to partitions.
fn device_of(folder: &Path) -> Option<String> {
    let device = fs::metadata(folder).ok()?.dev();
    let name = format!(
        "{}:{}",
        rustix::fs::major(device),
        rustix::fs::minor(device)
    );
    let known = PathBuf::from(format!("/sys/dev/block/{name}"));
    if !known.exists() {
        return None;
    }
    if known.join("partition").exists() {
        let whole = known.canonicalize().ok()?.parent()?.join("dev");
        return Some(fs::read_to_string(whole).ok()?.trim().to_owned());
    }
    Some(name)
}

const PREFIX: &str = "selvage-disk-";

/// Creates a folder with this process's number in its name, and removes those of killed
/// processes.
#[track_caller]
fn folder() -> TempDir {
    let entries = fs::read_dir(std::env::temp_dir()).into_iter().flatten();
    for entry in entries.flatten() {
        let name = entry.file_name();
        let of = name.to_str().and_then(|name| {
            let (pid, _) = name.strip_prefix(PREFIX)?.split_once('-')?;
            Pid::from_raw(pid.parse().ok()?)
        });
        if of.is_some_and(|pid| test_kill_process(pid).is_err()) {
            let _nothing_mounted = unmount(entry.path(), UnmountFlags::DETACH);
            let _no_group = fs::remove_dir(Path::new(GROUPS).join(&name));
            let _left = fs::remove_dir_all(entry.path());
        }
    }
    let prefix = format!("{PREFIX}{}-", std::process::id());
    tempfile::Builder::new()
        .prefix(&prefix)
        .tempdir()
        .expect("a temporary folder")
}

#[cfg(test)]
mod needs_system {
    use super::*;

    #[test]
    fn a_full_disk_refuses_writes_until_it_is_emptied() {
        let disk = Disk::memory();
        let file = disk.path().join("file");
        let write = || fs::write(&file, vec![1; 64 << 10]).map_err(|error| error.kind());
        assert_eq!(write(), Ok(()));
        fs::remove_file(&file).unwrap();
        disk.fill();
        assert_eq!(write(), Err(io::ErrorKind::StorageFull));
        disk.empty();
        assert_eq!(write(), Ok(()));
        let path = disk.path().to_owned();
        drop(disk);
        assert!(!path.exists());
    }
}
