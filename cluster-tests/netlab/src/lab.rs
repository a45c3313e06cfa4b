//! The lab: its hosts, and the links between them.

use std::net::Ipv4Addr;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, MutexGuard};

use crate::error::Error;
use crate::ethernet::Port;
use crate::host::{Host, Identity};
use crate::impairment::Impairment;
use crate::limits::{HOSTS_MAX, NAME_BYTES_MAX};
use crate::link::Link;
use crate::nat::Nat;
use crate::switch::Switch;
use crate::system::{self, Number, Visit};
use crate::wires::Wires;

/// The name of the test's host.
const HERE: &str = "here";

/// A virtual network. Dropping it kills the processes on its hosts and removes namespaces and
/// interfaces.
#[derive(Debug)]
pub struct Netlab {
    seed: u64,
    wires: Arc<Mutex<Wires>>,
    hosts: Mutex<Vec<Host>>,
    /// The number of translators. They use the last addresses.
    translators: Mutex<usize>,
    /// The stay of the test's thread on the host [`HERE`].
    visit: OnceLock<Visit>,
    /// Dropped before the number, so that no other lab takes that while the switch still runs.
    switch: Option<Switch>,
    number: Number,
}

impl Netlab {
    /// Creates a lab without hosts. `seed` determines the random behaviour of its links.
    ///
    /// # Errors
    /// This process may not create networks, or something is not installed.
    pub fn new(seed: u64) -> Result<Self, Error> {
        let number = Number::take()?;
        let wires = Arc::new(Mutex::new(Wires::new(seed)));
        let switch = Some(Switch::start(Arc::clone(&wires))?);
        Ok(Self {
            seed,
            wires,
            hosts: Mutex::new(Vec::new()),
            translators: Mutex::new(0),
            visit: OnceLock::new(),
            switch,
            number,
        })
    }

    /// The seed.
    #[must_use]
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Creates a host. Names consist of `a-z`, `0-9` and `-`.
    ///
    /// # Errors
    /// The name is invalid or in use, there are too many hosts, or the system fails.
    pub fn host(&self, name: &str) -> Result<Host, Error> {
        let wrong = |why| {
            let name = name.to_owned();
            Err(Error::Name { name, why })
        };
        let good = |byte: u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
        if name.is_empty() || name.len() > NAME_BYTES_MAX || !name.bytes().all(good) {
            return wrong("a name is a short word of a-z, 0-9 and -");
        }
        if name == HERE {
            return wrong("that is the host of the test");
        }
        let mut hosts = self.hosts();
        if hosts.iter().any(|host| host.name() == name) {
            return wrong("it is taken");
        }
        self.add(&mut hosts, name)
    }

    /// Creates several hosts.
    ///
    /// # Errors
    /// As [`Self::host`].
    pub fn hosts_named<const N: usize>(&self, names: [&str; N]) -> Result<[Host; N], Error> {
        let mut made = Vec::with_capacity(N);
        for name in names {
            made.push(self.host(name)?);
        }
        <[Host; N]>::try_from(made).map_err(|_| Error::Full {
            what: "hosts",
            max: HOSTS_MAX,
        })
    }

    /// Returns the host of the test. The first call creates it, and moves the calling thread there
    /// until the lab is dropped. Threads and programs that this thread starts afterwards are on
    /// that host, too.
    ///
    /// The machine's own network is never changed: Chromium aborts its requests whenever an
    /// address appears or disappears there, so browser tests would fail beside a lab.
    ///
    /// # Errors
    /// The system fails.
    pub fn here(&self) -> Result<Host, Error> {
        let mut hosts = self.hosts();
        if let Some(host) = hosts.iter().find(|host| host.name() == HERE) {
            return Ok(host.clone());
        }
        let host = self.add(&mut hosts, HERE)?;
        let _ = self.visit.set(Visit::begin(host.namespace().as_ref())?);
        Ok(host)
    }

    /// Puts some hosts behind a NAT, and returns its address. Other hosts reach them only
    /// there. Hosts behind it reach each other directly.
    ///
    /// # Errors
    /// There are too many hosts.
    ///
    /// # Panics
    /// A host belongs to another lab, or is already behind a NAT.
    pub fn translate(&self, kind: Nat, hosts: &[&Host]) -> Result<Ipv4Addr, Error> {
        let ports: Vec<Port> = hosts.iter().map(|host| self.port(host)).collect();
        let known = self.hosts();
        let mut count = self.translators.lock();
        let (what, max) = ("hosts", HOSTS_MAX);
        let last = HOSTS_MAX.checked_sub(*count + 1);
        let number = last
            .filter(|last| known.len() <= *last)
            .and_then(|last| Port::try_from(last).ok())
            .ok_or(Error::Full { what, max })?;
        let mut wires = self.wires();
        for port in &ports {
            assert!(!wires.is_translated(*port), "a translator before another");
        }
        *count += 1;
        let addr = self.number.addr(number);
        wires.translate(kind, number, addr, &ports);
        Ok(addr)
    }

    /// Restarts the NAT of a host: old mappings are lost, and new ones use other ports.
    ///
    /// # Panics
    /// The host belongs to another lab.
    pub fn forget_ports(&self, host: &Host) {
        let port = self.port(host);
        self.wires().forget(port);
    }

    /// The link from one host to another.
    ///
    /// # Panics
    /// A host belongs to another lab.
    #[must_use]
    pub fn link(&self, from: &Host, to: &Host) -> Link<'_> {
        Link::new(&self.wires, self.port(from), self.port(to))
    }

    /// Sets both links between two hosts.
    ///
    /// # Panics
    /// A host belongs to another lab.
    pub fn set_between(&self, one: &Host, other: &Host, rule: &Impairment) {
        self.link(one, other).set(rule.clone());
        self.link(other, one).set(rule.clone());
    }

    /// Sets all links, including those of later hosts.
    pub fn set_everywhere(&self, rule: &Impairment) {
        self.wires().set_everywhere(rule);
    }

    /// Cuts the link from one host to another, in this direction only.
    ///
    /// # Panics
    /// A host belongs to another lab.
    pub fn cut(&self, from: &Host, to: &Host) {
        self.link(from, to).cut();
    }

    /// Cuts both directions.
    ///
    /// # Panics
    /// A host belongs to another lab.
    pub fn cut_between(&self, one: &Host, other: &Host) {
        self.cut(one, other);
        self.cut(other, one);
    }

    /// Restores both directions.
    ///
    /// # Panics
    /// A host belongs to another lab.
    pub fn mend_between(&self, one: &Host, other: &Host) {
        self.link(one, other).mend();
        self.link(other, one).mend();
    }

    /// Partitions the named hosts: two of them are connected if, and only if, a group contains
    /// both. A host in two groups is a bridge. Links of other hosts do not change.
    ///
    /// # Panics
    /// A host belongs to another lab.
    pub fn partition(&self, groups: &[&[&Host]]) {
        let ports = |group: &&[&Host]| group.iter().map(|host| self.port(host)).collect();
        let groups: Vec<Vec<Port>> = groups.iter().map(ports).collect();
        let mut wires = self.wires();
        for from in groups.iter().flatten() {
            for to in groups.iter().flatten() {
                let together = |group: &Vec<Port>| group.contains(from) && group.contains(to);
                wires.cut(*from, *to, !groups.iter().any(together));
            }
        }
    }

    /// Cuts a host off from all others, in both directions.
    ///
    /// # Panics
    /// It belongs to another lab.
    pub fn isolate(&self, host: &Host) {
        self.cut_all(host, true);
    }

    /// Undoes [`Self::isolate`], and every other cut of the host's links.
    ///
    /// # Panics
    /// It belongs to another lab.
    pub fn rejoin(&self, host: &Host) {
        self.cut_all(host, false);
    }

    /// Restores all links. Impairments remain.
    pub fn heal(&self) {
        self.wires().heal();
    }

    fn cut_all(&self, host: &Host, cut: bool) {
        let port = self.port(host);
        let others: Vec<Port> = self.hosts().iter().map(|other| self.port(other)).collect();
        let mut wires = self.wires();
        for other in others {
            wires.cut(port, other, cut);
            wires.cut(other, port, cut);
        }
    }

    fn add(&self, hosts: &mut Vec<Host>, name: &str) -> Result<Host, Error> {
        let namespace = self.number.namespace(name);
        system::add_namespace(&namespace)?;
        let made = self.make(hosts, name, namespace.clone());
        if made.is_err() {
            system::remove_namespace(&namespace);
        }
        made
    }

    fn make(&self, hosts: &mut Vec<Host>, name: &str, namespace: String) -> Result<Host, Error> {
        let full = Error::Full {
            what: "hosts",
            max: HOSTS_MAX,
        };
        let port = Port::try_from(hosts.len())
            .ok()
            .filter(|port| usize::from(*port) < HOSTS_MAX - self.translators())
            .ok_or(full)?;
        let addr = self.number.addr(port);
        let addr6 = system::has_ipv6().then(|| self.number.addr6(port));
        let interface = "eth0".to_owned();
        let tap = system::open_tap(&system::path_of(&namespace), &interface)?;
        system::configure(&namespace, &interface, port, addr, addr6)?;
        let host = Host::new(Identity {
            name: name.to_owned(),
            lab: self.number.get(),
            port,
            addr,
            addr6,
            interface,
            namespace,
        });
        self.wires().add(name);
        if let Some(switch) = &self.switch {
            switch.plug(tap);
        }
        hosts.push(host.clone());
        Ok(host)
    }

    fn port(&self, host: &Host) -> Port {
        let identity = host.identity();
        assert!(
            identity.lab == self.number.get(),
            "{} is a host of another lab",
            identity.name
        );
        identity.port
    }

    fn wires(&self) -> MutexGuard<'_, Wires> {
        self.wires.lock()
    }

    fn translators(&self) -> usize {
        *self.translators.lock()
    }

    fn hosts(&self) -> MutexGuard<'_, Vec<Host>> {
        self.hosts.lock()
    }
}

impl Drop for Netlab {
    fn drop(&mut self) {
        let hosts = std::mem::take(&mut *self.hosts());
        // The interfaces are removed with the switch.
        self.switch = None;
        drop(self.visit.take());
        for host in hosts {
            system::remove_namespace(&host.identity().namespace);
        }
    }
}
