//! Resources of the operating system: the lab's number, namespaces, interfaces.

use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::net::{Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::ThreadId;

use rustix::process::{Pid, Signal, kill_process};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tappers::{Interface, Tap};

use crate::error::Error;
use crate::ethernet::{Port, mac};
use crate::limits::LABS_MAX;

/// The folder of the lock files for labs' numbers.
const LOCKS: &str = "/run/selvage-netlab";

/// The folder of named namespaces, as used by `ip netns`.
const NAMESPACES: &str = "/run/netns";

/// A lab's number, unique on this machine. All of its resources contain the number in their
/// names. The kernel releases the lock of a dead process, so remains of dead labs can be
/// recognised.
#[derive(Debug)]
pub(crate) struct Number {
    number: usize,
    _lock: File,
}

impl Number {
    /// Takes a free number, and removes remains of dead labs.
    pub(crate) fn take() -> Result<Self, Error> {
        fs::create_dir_all(LOCKS).map_err(|e| Error::system(format!("making {LOCKS}"), e))?;
        let mut mine = None;
        let left = remains();
        for number in 0..LABS_MAX {
            let prefix = prefix(number);
            let left: Vec<_> = left
                .iter()
                .filter(|name| name.starts_with(&prefix))
                .collect();
            if mine.is_some() && left.is_empty() {
                continue;
            }
            let Some(lock) = lock(number)? else {
                continue;
            };
            for name in left {
                remove_namespace(name);
            }
            mine.get_or_insert(Self {
                number,
                _lock: lock,
            });
        }
        mine.ok_or(Error::Full {
            what: "labs on one machine",
            max: LABS_MAX,
        })
    }

    pub(crate) fn get(&self) -> usize {
        self.number
    }

    /// The name of a host's namespace.
    pub(crate) fn namespace(&self, host: &str) -> String {
        format!("{}{host}", prefix(self.number))
    }

    pub(crate) fn addr(&self, port: Port) -> Ipv4Addr {
        let [high, low] = self.octets();
        // .0 is the network address.
        Ipv4Addr::new(198, 18 + high, low, port + 1)
    }

    pub(crate) fn addr6(&self, port: Port) -> Ipv6Addr {
        let [high, low] = self.octets();
        let network = u16::from_be_bytes([high, low]);
        // A unique local prefix (RFC 4193).
        Ipv6Addr::new(0xfd73, 0x6c76, network, 0, 0, 0, 0, u16::from(port) + 1)
    }

    fn octets(&self) -> [u8; 2] {
        u16::try_from(self.number).unwrap_or(u16::MAX).to_be_bytes()
    }
}

fn prefix(number: usize) -> String {
    format!("selvage-{number}-")
}

/// Returns the lock of a number, if it is free.
fn lock(number: usize) -> Result<Option<File>, Error> {
    let path = PathBuf::from(LOCKS).join(number.to_string());
    let what = |error| Error::system(format!("locking {}", path.display()), error);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(what)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(what(error)),
    }
}

/// The namespaces of all labs, including dead ones.
fn remains() -> Vec<String> {
    let Ok(entries) = fs::read_dir(NAMESPACES) else {
        return Vec::new();
    };
    let names = entries.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    names.filter(|name| name.starts_with("selvage-")).collect()
}

/// The path of a namespace.
pub(crate) fn path_of(namespace: &str) -> PathBuf {
    Path::new(NAMESPACES).join(namespace)
}

/// Creates a namespace.
pub(crate) fn add_namespace(namespace: &str) -> Result<(), Error> {
    ip(&["netns", "add", namespace], None).map(drop)
}

/// Kills the processes in a namespace and removes its name. Errors are ignored: the next lab
/// removes what remains.
pub(crate) fn remove_namespace(namespace: &str) {
    if let Ok(pids) = ip(&["netns", "pids", namespace], None) {
        let pids = pids
            .split_whitespace()
            .filter_map(|pid| pid.parse::<u32>().ok());
        for pid in pids.filter(|pid| *pid != std::process::id()) {
            if let Some(pid) = i32::try_from(pid).ok().and_then(Pid::from_raw) {
                // It may have ended already.
                let _gone = kill_process(pid, Signal::KILL);
            }
        }
    }
    let _left = ip(&["netns", "del", namespace], None);
}

/// Creates a TAP interface in a namespace. It exists as long as the value.
pub(crate) fn open_tap(namespace: &Path, name: &str) -> Result<Tap, Error> {
    let what = || format!("making the interface {name} in {}", namespace.display());
    let open = || -> io::Result<Tap> {
        let mut tap = Tap::new_named(Interface::new(name)?)?;
        tap.set_nonblocking(true)?;
        Ok(tap)
    };
    inside(namespace, open)?.map_err(|error| Error::system(what(), error))
}

/// Sets the addresses of an interface, and enables it.
pub(crate) fn configure(
    namespace: &str,
    interface: &str,
    port: Port,
    addr: Ipv4Addr,
    addr6: Option<Ipv6Addr>,
) -> Result<(), Error> {
    let mac = mac(port).map(|byte| format!("{byte:02x}")).join(":");
    let mut lines = format!("link set dev {interface} address {mac}\n");
    lines += &format!("addr add {addr}/24 broadcast + dev {interface}\n");
    if let Some(addr6) = addr6 {
        // The address is unique, so duplicate address detection is not needed.
        lines += &format!("addr add {addr6}/64 dev {interface} nodad\n");
    }
    lines += &format!("link set dev {interface} up\n");
    lines += "link set dev lo up\n";
    // For multicast and for 255.255.255.255.
    lines += &format!("route add default dev {interface}\n");
    ip(&["-n", namespace, "-batch", "-"], Some(&lines)).map(drop)
}

/// Whether the kernel supports IPv6.
pub(crate) fn has_ipv6() -> bool {
    Path::new("/proc/net/if_inet6").exists()
}

/// Runs `work` on a thread in a namespace.
pub(crate) fn inside<T: Send>(
    namespace: &Path,
    work: impl FnOnce() -> T + Send,
) -> Result<T, Error> {
    let what = || format!("entering {}", namespace.display());
    let entered = || -> io::Result<T> {
        enter(&File::open(namespace)?)?;
        Ok(work())
    };
    let done = std::thread::scope(|scope| scope.spawn(entered).join());
    match done {
        Ok(done) => done.map_err(|error| Error::system(what(), error)),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

/// The stay of a thread in a namespace. The thread returns when it drops this value.
#[derive(Debug)]
pub(crate) struct Visit {
    thread: ThreadId,
    before: File,
}

impl Visit {
    /// Moves the calling thread into a namespace.
    pub(crate) fn begin(namespace: &Path) -> Result<Self, Error> {
        let begin = || -> io::Result<Self> {
            let before = File::open("/proc/thread-self/ns/net")?;
            enter(&File::open(namespace)?)?;
            let thread = std::thread::current().id();
            Ok(Self { thread, before })
        };
        begin().map_err(|error| Error::system(format!("entering {}", namespace.display()), error))
    }
}

impl Drop for Visit {
    fn drop(&mut self) {
        if self.thread == std::thread::current().id() {
            // The thread could enter a namespace before, so it can now.
            let _ = enter(&self.before);
        }
    }
}

fn enter(namespace: &File) -> io::Result<()> {
    let network = Some(LinkNameSpaceType::Network);
    Ok(move_into_link_name_space(namespace.as_fd(), network)?)
}

/// The command that starts programs in a namespace. Unlike `ip netns exec`, it does not mount
/// another /sys, which would hide the control groups.
pub(crate) fn launcher(namespace: &Path) -> Command {
    let mut option = OsString::from("--net=");
    option.push(namespace);
    let mut launcher = Command::new("nsenter");
    launcher.arg(option).arg("--");
    launcher
}

/// Runs `ip` with these lines as its input. Returns its output.
fn ip(args: &[&str], input: Option<&str>) -> Result<String, Error> {
    let command = || format!("ip {}", args.join(" "));
    let mut child = Command::new("ip")
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                let (program, package) = ("ip", "iproute2");
                return Error::Missing { program, package };
            }
            Error::system(command(), error)
        })?;
    if let (Some(mut stdin), Some(input)) = (child.stdin.take(), input) {
        // If it stopped reading, its exit status is reported below.
        let _stopped = stdin.write_all(input.as_bytes());
    }
    let output = child
        .wait_with_output()
        .map_err(|error| Error::system(command(), error))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let said = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    if said.contains("Operation not permitted") || said.contains("Permission denied") {
        return Err(Error::NotPermitted { what: command() });
    }
    Err(Error::Failed {
        command: command(),
        said,
    })
}
