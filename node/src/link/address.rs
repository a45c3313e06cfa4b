//! Addresses of links.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;

use super::direct::Desk;
use crate::limits;

/// The address of a link. Addresses are ordered and compared by their printed form, which is also
/// the input of the hash that selects an origin.
#[derive(Debug, Clone, derive_more::Display)]
pub enum Address {
    /// `host:port`; an IPv6 address is in brackets.
    #[display("{_0}")]
    Tcp(String),
    /// The path of a Unix socket.
    #[display("unix:{}", _0.display())]
    Unix(PathBuf),
    /// A server in this process.
    #[display("duplex:{}", _0.name)]
    Duplex(Duplex),
}

impl Address {
    /// The host of a TCP address without port and brackets; empty for others.
    pub fn host(&self) -> &str {
        match self {
            Self::Tcp(host_port) => {
                let host = host_port
                    .rsplit_once(':')
                    .map_or(host_port.as_str(), |(host, _)| host);
                host.trim_start_matches('[').trim_end_matches(']')
            }
            Self::Unix(_) | Self::Duplex(_) => "",
        }
    }
}

impl PartialEq for Address {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Address {}

impl PartialOrd for Address {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Address {
    fn cmp(&self, other: &Self) -> Ordering {
        self.to_string().cmp(&other.to_string())
    }
}

impl std::hash::Hash for Address {
    fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
        self.to_string().hash(state);
    }
}

/// The addresses of all known peers, in order.
pub type Addresses = Arc<BTreeSet<Address>>;

/// A text that is no address.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is no address; expected host:port, [ipv6]:port or unix:/path")]
pub struct BadAddress {
    /// The text.
    pub text: String,
}

impl FromStr for Address {
    type Err = BadAddress;

    fn from_str(text: &str) -> Result<Self, BadAddress> {
        let bad = || BadAddress { text: text.into() };
        if let Some(path) = text.strip_prefix("unix:") {
            return if path.is_empty() {
                Err(bad())
            } else {
                Ok(Self::Unix(path.into()))
            };
        }
        let (host, port) = text.rsplit_once(':').ok_or_else(bad)?;
        port.parse::<u16>().map_err(|_| bad())?;
        let bracketed = host.strip_circumfix('[', ']');
        let sound = match bracketed {
            Some(ip) => ip.parse::<std::net::Ipv6Addr>().is_ok(),
            None => {
                !host.is_empty()
                    && host
                        .chars()
                        .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.' | '_'))
            }
        };
        if sound {
            Ok(Self::Tcp(text.into()))
        } else {
            Err(bad())
        }
    }
}

/// The connecting side of an in-process link. It can be dialled any number of times; clones dial
/// the same server.
#[derive(Clone, derive_more::Debug)]
#[debug("Duplex({:?})", self.name)]
pub struct Duplex {
    name: String,
    /// A trait object, because addresses are keys in sets and maps, and a channel would be a part
    /// of the key that changes. Only the name is compared.
    dials: Arc<dyn Accept>,
}

impl Duplex {
    /// Listens again, after the listener of a server that has ended. Earlier ones get no connections any more.
    pub fn listen(&self) -> DuplexListener {
        self.dials.listen()
    }

    pub(super) fn desk(&self) -> &Desk {
        self.dials.desk()
    }

    /// Opens a further connection.
    ///
    /// # Errors
    /// The server's half was dropped: `ConnectionRefused`, as for a port without listener.
    pub async fn dial(&self) -> io::Result<DuplexStream> {
        let (ours, theirs) = tokio::io::duplex(limits::DUPLEX_BUFFER);
        if self.dials.accept(theirs).await {
            return Ok(ours);
        }
        let text = format!("no listener at duplex:{}", self.name);
        Err(io::Error::new(io::ErrorKind::ConnectionRefused, text))
    }
}

trait Accept: Send + Sync {
    /// Passes a connection to a server. Returns false if there is none.
    fn accept(&self, io: DuplexStream) -> Pin<Box<dyn Future<Output = bool> + Send + '_>>;

    /// Passes the next connections to a new server.
    fn listen(&self) -> DuplexListener;

    fn desk(&self) -> &Desk;
}

struct Server {
    dials: Mutex<mpsc::Sender<DuplexStream>>,
    desk: Desk,
}

impl Accept for Server {
    fn desk(&self) -> &Desk {
        &self.desk
    }

    fn accept(&self, io: DuplexStream) -> Pin<Box<dyn Future<Output = bool> + Send + '_>> {
        let server = self.dials.lock().clone();
        Box::pin(async move { server.send(io).await.is_ok() })
    }

    fn listen(&self) -> DuplexListener {
        let (sender, dials) = mpsc::channel(limits::ACCEPTED_WAITING);
        *self.dials.lock() = sender;
        DuplexListener {
            dials,
            desk: self.desk.clone(),
        }
    }
}

/// The serving side of an in-process link.
#[derive(Debug)]
pub struct DuplexListener {
    pub(super) dials: mpsc::Receiver<DuplexStream>,
    pub(super) desk: Desk,
}

/// An in-process link: an address to connect to, and a listener to serve. `name` identifies the
/// address.
pub fn duplex(name: impl Into<String>) -> (Address, DuplexListener) {
    let (sender, dials) = mpsc::channel(limits::ACCEPTED_WAITING);
    let desk = Desk::default();
    (
        Address::Duplex(Duplex {
            name: name.into(),
            dials: Arc::new(Server {
                dials: Mutex::new(sender),
                desk: desk.clone(),
            }),
        }),
        DuplexListener { dials, desk },
    )
}
