//! Hosts of a lab.

use std::ffi::OsStr;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use crate::error::Error;
use crate::ethernet::Port;
use crate::system;

/// A host: a network namespace with one interface. Valid as long as its lab.
#[derive(Debug, Clone)]
pub struct Host(Arc<Identity>);

#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) name: String,
    pub(crate) lab: usize,
    pub(crate) port: Port,
    pub(crate) addr: Ipv4Addr,
    pub(crate) addr6: Option<Ipv6Addr>,
    pub(crate) interface: String,
    pub(crate) namespace: String,
}

impl Host {
    pub(crate) fn new(identity: Identity) -> Self {
        Self(Arc::new(identity))
    }

    /// The name given at its creation.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Its address, in 198.18.0.0/15. Servers may listen on it or on 0.0.0.0; each host has its
    /// own ports.
    #[must_use]
    pub fn addr(&self) -> Ipv4Addr {
        self.0.addr
    }

    /// Its IPv6 address, if the kernel supports IPv6.
    #[must_use]
    pub fn addr6(&self) -> Option<Ipv6Addr> {
        self.0.addr6
    }

    /// The name of its interface.
    #[must_use]
    pub fn interface(&self) -> &str {
        &self.0.interface
    }

    /// Creates a command that runs on this host.
    #[must_use]
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        self.place(&Command::new(program))
    }

    /// Moves a command, with its arguments, environment and folder, to this host.
    #[must_use]
    pub fn place(&self, command: &Command) -> Command {
        let mut placed = system::launcher(self.namespace().as_ref());
        placed.arg(command.get_program());
        placed.args(command.get_args());
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => placed.env(name, value),
                None => placed.env_remove(name),
            };
        }
        if let Some(folder) = command.get_current_dir() {
            placed.current_dir(folder);
        }
        placed
    }

    /// Runs `work` on a thread whose sockets belong to this host, and waits for it. The sockets
    /// can be used on any thread afterwards; threads that `work` starts are on this host, too.
    ///
    /// # Errors
    /// The thread cannot enter the namespace.
    ///
    /// # Panics
    /// `work` panics.
    pub fn inside<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Result<T, Error> {
        system::inside(self.namespace().as_ref(), work)
    }

    /// The path of the namespace (for `nsenter --net=…`).
    #[must_use]
    pub fn namespace(&self) -> impl AsRef<Path> + use<> {
        system::path_of(&self.0.namespace)
    }

    pub(crate) fn identity(&self) -> &Identity {
        &self.0
    }
}
