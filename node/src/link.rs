//! gRPC connections between edges and origins, and between origins.
//!
//! ```text
//!   Address ── connect(&address, &settings) ──> tonic Channel
//!      │  tcp host:port (TCP_NODELAY, optionally TLS with certificates on both sides)
//!      │  unix:/path
//!      └  duplex: in this process, over tokio::io::duplex
//!   Listener ── incoming() ──> Incoming: a stream of Io ──> server(&settings)…serve_with_incoming
//! ```
//!
//! Both ends get the windows of [`crate::limits`] and pings that notice a dead peer. Services
//! do not depend on the transport.
//!
//! TLS is done here rather than by tonic, so that certificates are replaced without a restart.
//!
//! A [`Listener`] passes a connection to the server only after its [`Admission`] has accepted the
//! peer: by the shared secret, which both ends prove, or by the [`Policy`] for peers without one.
//!
//! Nodes whose [releases](Release) do not work together refuse each other.

mod address;
mod admission;
mod detour;
mod direct;
mod handshake;
mod io;
mod listen;
mod negotiation;
mod pending;
mod policy;
mod reconnect;
mod refusals;
mod release;
mod secret;
mod tls;

use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};
use tower::layer::util::{Identity, Stack};
use tower::service_fn;

use self::detour::Path;
use crate::limits;

pub use address::{Address, Addresses, BadAddress, Duplex, DuplexListener, duplex};
pub use admission::Admission;
pub use detour::Detour;
pub use direct::Call;
pub use io::{Io, Peer};
pub use listen::{Incoming, Listener};
pub use model::Backoff;
pub use negotiation::{Negotiate, Negotiating};
pub use policy::Policy;
pub use reconnect::{PerAddress, Reconnect};
pub use refusals::{refusal, warn_if_refused, warn_unreachable};
pub use release::{BadVersion, Mismatch, Release, Version};
pub use secret::{SecretError, SecretFile};
pub use tls::{Mutual, Tls};

/// How links behave. One value serves clients and servers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The time limit for connecting to another node, including TLS and the proof of the secret.
    #[serde(with = "crate::config::duration")]
    pub connect_timeout: Duration,
    /// The interval of pings on an idle connection.
    #[serde(with = "crate::config::duration")]
    pub ping_interval: Duration,
    /// How long the answer to a ping may take before the connection counts as lost.
    #[serde(with = "crate::config::duration")]
    pub ping_timeout: Duration,
    /// The HTTP/2 window of a stream.
    #[serde(with = "crate::config::bytes")]
    pub stream_window: u32,
    /// The HTTP/2 window of a connection.
    #[serde(with = "crate::config::bytes")]
    pub connection_window: u32,
    /// The size of the largest HTTP/2 frame, from 16 KiB to 16 MiB.
    #[serde(with = "crate::config::bytes")]
    pub frame_size: u32,
    /// [Mutual TLS](docs/clustering.md#mutual-tls) between nodes. Set all three files, or none for unencrypted connections.
    pub tls: Tls,
    /// A file with the [secret](docs/clustering.md#the-link-secret) that all edges and origins share. The file has up to four secrets
    /// of at least 16 characters, one in each line; `#` begins a comment. Two nodes connect if they have a line in common. Changes
    /// apply to new connections within a second. Without this key and without `link.tls`, a node uses `selvage-data/link.secret` or
    /// `/etc/selvage/link.secret`, and generates the first file if it can read neither.
    pub secret_file: Option<SecretFile>,
    /// Whether this node also connects with nodes in private networks that have no secret. Use this key only while you [introduce the
    /// secret](docs/clustering.md#introduce-the-link-secret) into a running cluster.
    pub secret_optional: bool,
    /// Whether `link.secret_optional` also applies to nodes at public IP addresses.
    pub open: bool,
    /// Used if a TCP connection cannot be made directly. The process sets it, not the configuration.
    #[serde(skip)]
    pub detour: Option<Detour>,
}

impl Settings {
    /// Reads the secret's file, if there is one.
    ///
    /// # Errors
    /// The file is unusable.
    pub fn check_secret(&self) -> Result<(), SecretError> {
        self.secret_file.as_ref().map_or(Ok(()), SecretFile::check)
    }

    /// Whether nothing is set by which nodes could authenticate each other.
    pub(crate) const fn lacks_secret(&self) -> bool {
        self.secret_file.is_none() && self.tls.ca.is_none()
    }

    /// Only `secret_optional` admits a peer that proves nothing.
    const fn policy(&self) -> Policy {
        if self.tls.ca.is_some() && (self.secret_file.is_none() || self.secret_optional) {
            Policy::Certified
        } else if !self.secret_optional {
            Policy::Nobody
        } else if self.open {
            Policy::Everybody
        } else {
            Policy::Private
        }
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(3),
            ping_interval: Duration::from_secs(2),
            ping_timeout: Duration::from_secs(3),
            stream_window: limits::STREAM_WINDOW,
            connection_window: limits::CONNECTION_WINDOW,
            frame_size: limits::FRAME_SIZE,
            tls: Tls::default(),
            secret_file: None,
            secret_optional: false,
            open: false,
            detour: None,
        }
    }
}

impl crate::config::Validate for Settings {
    fn validate(&self) -> Result<(), crate::config::Invalid> {
        use crate::config::{Invalid, format_bytes, format_duration};
        self.tls
            .validate()
            .map_err(|invalid| invalid.within("tls"))?;
        if self.secret_optional && self.secret_file.is_none() {
            let expected = "false, unless link.secret_file is set";
            return Err(Invalid::new("secret_optional", true, expected));
        }
        if self.open && self.policy() == Policy::Nobody {
            let expected = "false, unless link.secret_optional is set";
            return Err(Invalid::new("open", true, expected));
        }
        // RFC 9113, 6.5.2: SETTINGS_MAX_FRAME_SIZE and SETTINGS_INITIAL_WINDOW_SIZE.
        if !(16_384..=16_777_215).contains(&self.frame_size) {
            let value = format_bytes(self.frame_size.into());
            return Err(Invalid::new("frame_size", value, "16KiB up to 16777215"));
        }
        for (key, window) in [
            ("stream_window", self.stream_window),
            ("connection_window", self.connection_window),
        ] {
            if !(65_535..=0x7fff_ffff).contains(&window) {
                let value = format_bytes(window.into());
                return Err(Invalid::new(key, value, "65535 up to 2147483647"));
            }
        }
        if self.connection_window < self.stream_window {
            let value = format_bytes(self.connection_window.into());
            return Err(Invalid::new(
                "connection_window",
                value,
                "at least stream_window",
            ));
        }
        for (key, time) in [
            ("connect_timeout", self.connect_timeout),
            ("ping_interval", self.ping_interval),
            ("ping_timeout", self.ping_timeout),
        ] {
            if time.is_zero() {
                return Err(Invalid::new(key, format_duration(time), "more than 0"));
            }
        }
        Ok(())
    }
}

/// The TLS configuration of clients.
#[derive(Clone, derive_more::Debug)]
#[debug("ClientTls({server_name:?})")]
pub struct ClientTls {
    /// Trusted roots and, for servers that request it, this process's certificate; see
    /// [`crate::tls::client_config`].
    pub config: Arc<rustls::ClientConfig>,
    /// The name that the server's certificate must have. `None` takes the host of the address,
    /// which does not work for addresses that were resolved from a name.
    pub server_name: Option<String>,
}

/// Why no channel can be made. A peer that does not answer is not among the reasons: a channel
/// connects when it is first used, and again after a failure.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The name in the certificate cannot be a DNS name or IP address.
    #[error("{name:?} cannot be the name of a TLS server")]
    ServerName {
        /// The name as configured or taken from the address.
        name: String,
    },
    /// The connection was tried and failed.
    #[error("cannot connect to {address}")]
    Unreachable {
        /// The address of the peer.
        address: Address,
        /// The reason.
        source: tonic::transport::Error,
    },
    /// The peer has refused the connection, or has not said which release it runs.
    #[error("cannot connect to {address}")]
    Probe {
        /// The address of the peer.
        address: Address,
        /// The reason.
        source: tonic::Status,
    },
    /// The peer's release does not work with this one.
    #[error("cannot connect to {address}")]
    Incompatible {
        /// The address of the peer.
        address: Address,
        /// The reason.
        source: Mismatch,
    },
}

impl Error {
    /// The reason, if the peer has answered and its release does not work with this one.
    pub const fn mismatch(&self) -> Option<Mismatch> {
        match self {
            Self::Incompatible { source, .. } => Some(*source),
            Self::ServerName { .. } | Self::Unreachable { .. } | Self::Probe { .. } => None,
        }
    }
}

/// A channel to `address` in the clear, which connects when it is first used. Must be called
/// within a tokio runtime.
///
/// # Errors
/// None for addresses that were parsed; see [`connect_tls`].
pub fn connect(address: &Address, settings: &Settings) -> Result<Channel, Error> {
    connect_tls(address, settings, None)
}

/// [`connect`], with TLS if `tls` is given and the address is TCP. Unix sockets and in-process
/// links are never encrypted.
///
/// # Errors
/// The server name from `tls` or the address is invalid.
pub fn connect_tls(
    address: &Address,
    settings: &Settings,
    tls: Option<&ClientTls>,
) -> Result<Channel, Error> {
    let dialler = Dialler::new(address, settings, tls)?;
    Ok(endpoint(settings).connect_with_connector_lazy(dialler.into_service()))
}

/// Like [`connect_tls`], but connects and checks the peer's release before it returns. Every link that lasts begins with this.
///
/// # Errors
/// Those of [`connect_tls`], the connection cannot be established, or the peer's release does not work with this one.
pub async fn dial(
    address: &Address,
    settings: &Settings,
    tls: Option<&ClientTls>,
) -> Result<Channel, Error> {
    let dialler = Dialler::new(address, settings, tls)?;
    let connected = connect_now(endpoint(settings), dialler).await;
    let channel = connected.map_err(|source| Error::Unreachable {
        address: address.clone(),
        source,
    })?;
    if matches!(address, Address::Duplex(_)) {
        return Ok(channel);
    }
    let probe = crate::task::boxed(negotiation::probe(channel.clone()));
    let peer = tokio::time::timeout(settings.connect_timeout, probe).await;
    let peer = peer.unwrap_or_else(|_| Err(tonic::Status::deadline_exceeded("no answer in time")));
    let peer = peer.map_err(|source| Error::Probe {
        address: address.clone(),
        source,
    })?;
    Release::THIS.check(peer).map_err(|source| {
        warn_unreachable(address, &source.to_string());
        let address = address.clone();
        Error::Incompatible { address, source }
    })?;
    Ok(channel)
}

fn connect_now(
    endpoint: Endpoint,
    dialler: Dialler,
) -> crate::task::Boxed<'static, Result<Channel, tonic::transport::Error>> {
    Box::pin(async move {
        endpoint
            .connect_with_connector(dialler.into_service())
            .await
    })
}

/// A server with the windows and pings of a link, which refuses incompatible releases. TLS, if any, is the [`Listener`]'s.
pub fn server(settings: &Settings) -> tonic::transport::Server<Stack<Negotiate, Identity>> {
    tonic::transport::Server::builder()
        .initial_stream_window_size(settings.stream_window)
        .initial_connection_window_size(settings.connection_window)
        .max_frame_size(settings.frame_size)
        .max_concurrent_streams(limits::STREAMS_PER_CONNECTION)
        .http2_keepalive_interval(Some(settings.ping_interval))
        .http2_keepalive_timeout(Some(settings.ping_timeout))
        .layer(Negotiate)
}

fn endpoint(settings: &Settings) -> Endpoint {
    // The connector knows the address. The URI is only the authority of requests.
    Endpoint::from_static("http://link.selvage.internal")
        .user_agent(negotiation::announcement())
        .unwrap_or_else(|_| unreachable!("the announcement is a header value"))
        .connect_timeout(settings.connect_timeout)
        .initial_stream_window_size(settings.stream_window)
        .initial_connection_window_size(settings.connection_window)
        .max_frame_size(settings.frame_size)
        .http2_keep_alive_interval(settings.ping_interval)
        .keep_alive_timeout(settings.ping_timeout)
        .keep_alive_while_idle(true)
}

#[derive(Clone)]
struct Dialler {
    address: Address,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    secret: Option<SecretFile>,
    is_secret_optional: bool,
    detour: Option<Detour>,
}

impl Dialler {
    fn new(address: &Address, settings: &Settings, tls: Option<&ClientTls>) -> Result<Self, Error> {
        let tls = match (address, tls) {
            (Address::Tcp(_), Some(tls)) => {
                let name = tls.server_name.as_deref().unwrap_or_else(|| address.host());
                let server_name =
                    ServerName::try_from(name.to_owned()).map_err(|_| Error::ServerName {
                        name: name.to_owned(),
                    })?;
                Some((TlsConnector::from(Arc::clone(&tls.config)), server_name))
            }
            (Address::Tcp(_) | Address::Unix(_) | Address::Duplex(_), _) => None,
        };
        Ok(Self {
            address: address.clone(),
            tls,
            secret: settings.secret_file.clone(),
            is_secret_optional: settings.secret_optional,
            detour: settings.detour.clone(),
        })
    }

    /// Opens a connection, and proves the secret if there is one.
    async fn dial(self) -> std::io::Result<Io> {
        let secrets = match (&self.secret, &self.address) {
            (None, _) | (_, Address::Duplex(_)) => return self.open().await,
            (Some(file), Address::Tcp(_) | Address::Unix(_)) => file.current().await?,
        };
        let mut io = self.open().await?;
        match handshake::as_client(&mut io, &secrets).await {
            Ok(()) => Ok(io),
            Err(handshake::Error::NoSecret) if self.is_secret_optional => self.open().await,
            Err(handshake::Error::Io(error)) => Err(error),
            Err(error) => Err(std::io::Error::other(error)),
        }
    }

    async fn open(&self) -> std::io::Result<Io> {
        match &self.address {
            Address::Tcp(host_port) => {
                let path = match &self.detour {
                    Some(detour) => detour.connect(host_port).await?,
                    None => Path::Direct(TcpStream::connect(host_port.as_str()).await?),
                };
                if let Path::Direct(tcp) = &path {
                    tcp.set_nodelay(true)?;
                }
                Ok(match (path, self.tls.clone()) {
                    (Path::Direct(tcp), None) => Io::tcp(tcp),
                    (Path::Direct(tcp), Some((tls, name))) => {
                        Io::tls_client(tls.connect(name, tcp).await?)
                    }
                    (Path::Detour(stream), None) => Io::duplex(stream),
                    (Path::Detour(stream), Some((tls, name))) => {
                        Io::tls_detour(tls.connect(name, stream).await?)
                    }
                })
            }
            Address::Unix(path) => Ok(Io::unix(UnixStream::connect(path).await?)),
            Address::Duplex(duplex) => Ok(Io::duplex(duplex.dial().await?)),
        }
    }

    fn into_service(
        self,
    ) -> impl tower::Service<
        http::Uri,
        Response = TokioIo<Io>,
        Error = std::io::Error,
        Future: Send + 'static,
    > + Send
    + 'static {
        service_fn(move |_: http::Uri| {
            let dialler = self.clone();
            crate::task::boxed(async move { dialler.dial().await.map(TokioIo::new) })
        })
    }
}

#[cfg(test)]
mod tests;
