//! The addresses of the origins: from a fixed list, or from DNS.
//!
//! An entry is an address (`host:port`, `unix:/path`), or `dns:NAME:PORT` for all addresses of a
//! name, which is looked up periodically. If a lookup fails or finds nothing, the last known
//! addresses stay, and it is repeated soon.

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::limits;
use crate::link::{Address, BadAddress};

pub use crate::link::Addresses;

/// One entry of the list of origins.
#[derive(Debug, Clone, PartialEq, Eq, derive_more::Display, derive_more::From)]
pub enum Entry {
    /// A fixed address.
    #[display("{_0}")]
    #[from]
    Fixed(Address),
    /// Every address of a DNS name.
    #[display("dns:{host}:{port}")]
    Name {
        /// The name.
        host: String,
        /// The port at each address.
        port: u16,
    },
}

impl FromStr for Entry {
    type Err = BadAddress;

    fn from_str(text: &str) -> Result<Self, BadAddress> {
        let Some(name) = text.strip_prefix("dns:") else {
            return text.parse().map(Self::Fixed);
        };
        let bad = || BadAddress { text: text.into() };
        let (host, port) = name.rsplit_once(':').ok_or_else(bad)?;
        // The same rules as for a host in an address.
        match name.parse::<Address>().map_err(|_| bad())? {
            Address::Tcp(_) if !host.starts_with('[') => Ok(Self::Name {
                host: host.into(),
                port: port.parse().map_err(|_| bad())?,
            }),
            Address::Tcp(_) | Address::Unix(_) | Address::Duplex(_) => Err(bad()),
        }
    }
}

/// How often names are looked up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The time from one answer to the next lookup.
    #[serde(with = "crate::config::duration")]
    pub every: Duration,
    /// The time from a failure or an empty answer to the next lookup.
    #[serde(with = "crate::config::duration")]
    pub retry: Duration,
    /// How long a lookup may take before it counts as failed.
    #[serde(with = "crate::config::duration")]
    pub timeout: Duration,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            every: Duration::from_secs(5),
            retry: Duration::from_secs(1),
            timeout: Duration::from_secs(5),
        }
    }
}

/// Follows `entries` until the receiver and its clones are dropped. Must be called within a tokio
/// runtime.
///
/// The value has fixed addresses from the start, and those of names once they are resolved.
/// Receivers are notified only if the set changes. `report` is called after each lookup of a name,
/// with the error if it failed.
pub fn follow(
    entries: impl IntoIterator<Item = Entry>,
    settings: &Settings,
    report: impl Fn(&Entry, Option<&io::Error>) + Send + Sync + 'static,
) -> watch::Receiver<Addresses> {
    follow_with(entries, settings, Arc::new(ask_system), Box::new(report))
}

/// Looks up a name once. Returns at most [`limits::ADDRESSES_PER_NAME`] addresses, the same ones
/// each time.
///
/// # Errors
/// The lookup failed, took longer than `timeout`, or found no address.
pub async fn look_up(host: &str, port: u16, timeout: Duration) -> io::Result<BTreeSet<Address>> {
    find(&ask_system, host, port, timeout).await
}

type Answer = Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;
type LookUp = Arc<dyn Fn(String, u16) -> Answer + Send + Sync>;
type Report = Box<dyn Fn(&Entry, Option<&io::Error>) + Send + Sync>;

fn ask_system(host: String, port: u16) -> Answer {
    Box::pin(async move { Ok(tokio::net::lookup_host((host, port)).await?.collect()) })
}

async fn find(
    look_up: &(dyn Fn(String, u16) -> Answer + Send + Sync),
    host: &str,
    port: u16,
    timeout: Duration,
) -> io::Result<BTreeSet<Address>> {
    let found = tokio::time::timeout(timeout, look_up(host.to_owned(), port))
        .await
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "no answer in time"))??;
    // Sorted before the cut, so that the same addresses stay each time.
    let found: BTreeSet<SocketAddr> = found.into_iter().collect();
    if found.is_empty() {
        return Err(io::Error::new(io::ErrorKind::NotFound, "no address"));
    }
    let found = found.into_iter().take(limits::ADDRESSES_PER_NAME);
    Ok(found.map(|addr| Address::Tcp(addr.to_string())).collect())
}

fn follow_with(
    entries: impl IntoIterator<Item = Entry>,
    settings: &Settings,
    look_up: LookUp,
    report: Report,
) -> watch::Receiver<Addresses> {
    let mut fixed = BTreeSet::new();
    let mut names = Vec::new();
    for entry in entries {
        match entry {
            Entry::Fixed(address) => {
                fixed.insert(address);
            }
            Entry::Name { host, port } => names.push((host, port)),
        }
    }
    let (known, receiver) = watch::channel(Arc::new(fixed.clone()));
    let parts = vec![BTreeSet::new(); names.len()];
    let known_origins = Arc::new(KnownOrigins {
        fixed,
        parts: Mutex::new(parts),
        known,
        report,
    });
    for (part, (host, port)) in names.into_iter().enumerate() {
        let follower = Follower {
            part,
            host,
            port,
            settings: settings.clone(),
        };
        crate::task::spawn(follower.run(Arc::clone(&known_origins), Arc::clone(&look_up)));
    }
    // Keeps the sender alive: dropping it would wake the receivers.
    crate::task::spawn(async move { known_origins.known.closed().await });
    receiver
}

struct KnownOrigins {
    fixed: BTreeSet<Address>,
    /// The last result for each name.
    parts: Mutex<Vec<BTreeSet<Address>>>,
    known: watch::Sender<Addresses>,
    report: Report,
}

impl KnownOrigins {
    fn learn(&self, part: usize, addresses: BTreeSet<Address>) {
        let mut parts = self.parts.lock();
        parts[part] = addresses;
        let union: BTreeSet<_> = parts.iter().flatten().chain(&self.fixed).cloned().collect();
        self.known.send_if_modified(|known| {
            let changed = **known != union;
            if changed {
                let text: Vec<_> = union.iter().map(ToString::to_string).collect();
                tracing::info!(origins = text.join(" "), "origins");
                *known = Arc::new(union);
            }
            changed
        });
    }
}

struct Follower {
    part: usize,
    host: String,
    port: u16,
    settings: Settings,
}

impl Follower {
    async fn run(self, known_origins: Arc<KnownOrigins>, look_up: LookUp) {
        loop {
            let answer = tokio::select! {
                answer = find(&*look_up, &self.host, self.port, self.settings.timeout) => answer,
                () = known_origins.known.closed() => return,
            };
            let (host, port) = (self.host.clone(), self.port);
            (known_origins.report)(&Entry::Name { host, port }, answer.as_ref().err());
            let pause = match answer {
                Ok(addresses) => {
                    known_origins.learn(self.part, addresses);
                    self.settings.every
                }
                Err(error) => {
                    tracing::warn!(
                        name = self.host,
                        why = %error,
                        "cannot resolve the name, the last known origins stay"
                    );
                    self.settings.retry
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                () = known_origins.known.closed() => return,
            }
        }
    }
}

#[cfg(test)]
mod tests;
