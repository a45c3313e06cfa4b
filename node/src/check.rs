//! Tries the folders and ports that a configuration names, without changing anything.

use std::io;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::Path;

use rustix::fs::Access;

/// The result of `--check`.
#[derive(Debug, Default)]
pub struct Findings {
    /// What would keep the node from starting or from doing its work.
    pub errors: Vec<String>,
    /// What may be meant, or may differ when the node runs as its own user.
    pub warnings: Vec<String>,
    /// The TCP addresses that were tried, each with its key.
    pub(crate) tried: Vec<(&'static str, SocketAddr)>,
}

/// Checks that a folder exists and can be listed.
///
/// # Errors
/// The reason of the system.
pub fn readable(folder: &Path) -> io::Result<()> {
    std::fs::read_dir(folder).map(drop)
}

/// Checks that files can be created in a folder, or that it can be created. Returns the bytes that are free there.
///
/// # Errors
/// The reason of the system.
pub fn writable(folder: &Path) -> io::Result<u64> {
    let exists = |it: &&Path| it.symlink_metadata().is_ok();
    let existing = folder.ancestors().find(exists).unwrap_or(Path::new("."));
    if !existing.metadata()?.is_dir() {
        return Err(io::Error::other(format!(
            "{} is no folder",
            existing.display()
        )));
    }
    rustix::fs::access(existing, Access::WRITE_OK | Access::EXEC_OK)?;
    let disk = rustix::fs::statvfs(existing)?;
    // Root has the permission in /proc and /sys, which still take no files.
    if disk.f_blocks == 0 && ["/proc", "/sys"].iter().any(|it| existing.starts_with(it)) {
        return Err(io::Error::other(format!(
            "{} is on no disk",
            existing.display()
        )));
    }
    if disk.f_files > 0 && disk.f_favail == 0 {
        return Err(io::Error::other("the disk has no free inodes"));
    }
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}

impl Findings {
    /// Notes the result of [`readable`] or [`writable`] for the folder of a key.
    pub fn folder<T>(&mut self, key: &str, folder: &Path, result: io::Result<T>) {
        if let Err(why) = result {
            self.errors.push(format!(
                "`{key}` is {}, which cannot be used: {why}",
                folder.display()
            ));
        }
    }

    /// Tries to listen at these TCP addresses, each with its key.
    pub fn tcp_ports(&mut self, all: &[(&'static str, Option<SocketAddr>)]) {
        for (key, address) in all.iter().filter_map(|(key, it)| Some((*key, (*it)?))) {
            let overlaps = |other: &SocketAddr| {
                let ips = [address.ip(), other.ip()];
                let is_any = ips.iter().any(|it| it.is_unspecified())
                    && address.is_ipv4() == other.is_ipv4();
                address.port() != 0
                    && address.port() == other.port()
                    && (is_any || ips[0] == ips[1])
            };
            match self.tried.iter().find(|(_, other)| overlaps(other)) {
                Some((other, _)) => self.errors.push(format!(
                    "`{key}` and `{other}` both have port {}",
                    address.port()
                )),
                None => self.port(key, address, TcpListener::bind(address).map(drop)),
            }
            self.tried.push((key, address));
        }
    }

    /// Tries to listen at a UDP address.
    pub fn udp_port(&mut self, key: &str, address: SocketAddr) {
        self.port(key, address, UdpSocket::bind(address).map(drop));
    }

    fn port(&mut self, key: &str, address: SocketAddr, bound: io::Result<()>) {
        let Err(why) = bound else {
            return;
        };
        let is_local = why.kind() != io::ErrorKind::AddrNotAvailable;
        match (why.kind() == io::ErrorKind::AddrInUse, is_local) {
            (true, _) => self.warnings.push(format!(
                "`{key}` is {address}, which is in use; that is right only if this server runs"
            )),
            (false, true) => self.warnings.push(format!(
                "`{key}` is {address}, where this user cannot listen: {why}"
            )),
            (false, false) => self.errors.push(format!(
                "`{key}` is {address}, but this machine has no such address"
            )),
        }
    }
}
