//! The administration API of Flash Media Server, for tools that were written for it.
//!
//! ```text
//!   tool ──HTTP, RTMP──▶ listener ─▶ methods ─▶ statistics ─▶ reports ══▶ all edges and origins
//!                          users      figures
//! ```
//!
//! Any origin answers for the whole cluster. [`info`] is the form of every answer.

mod arguments;
mod figures;
mod http;
mod info;
mod listener;
mod logs;
mod methods;
mod rtmp;
mod statistics;
mod users;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use tokio::net::TcpListener;
use tracing::warn;

use self::methods::Methods;
pub use self::statistics::Cluster;
use self::users::Users;
use origin_config as config;

/// The bound port.
pub struct Port {
    listener: TcpListener,
    users: Users,
    /// The address that it got.
    pub addr: SocketAddr,
}

/// Why the administration API cannot be served.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The file of the users cannot be used.
    #[error("fms_admin.users_file {}", .path.display())]
    Users {
        /// The file.
        path: PathBuf,
        /// Why it is refused.
        source: io::Error,
    },
    /// The system refuses the address.
    #[error("cannot listen on {addr} for the administration API")]
    Listen {
        /// The address.
        addr: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
}

fn users(path: &Path) -> Result<Users, Error> {
    Users::load(path).map_err(|source| Error::Users {
        path: node::config::nameable(path),
        source,
    })
}

/// Reads the file of the users, if one is configured.
pub fn check_users(settings: &config::FmsAdmin) -> Result<(), Error> {
    settings
        .users_file
        .as_deref()
        .map(users)
        .transpose()
        .map(drop)
}

impl Port {
    /// Binds the port, if one is configured.
    pub async fn bind(settings: &config::FmsAdmin) -> Result<Option<Self>, Error> {
        // They are set together, which is validated.
        let (Some(addr), Some(path)) = (settings.listen, &settings.users_file) else {
            return Ok(None);
        };
        let users = users(path)?;
        if !addr.ip().is_loopback() {
            warn!(%addr, "passwords of the administration API are not encrypted on the network");
        }
        let bind = async {
            let listener = TcpListener::bind(addr).await?;
            let addr = listener.local_addr()?;
            Ok((listener, addr))
        };
        let bound: io::Result<_> = bind.await;
        let (listener, addr) = bound.map_err(|source| Error::Listen { addr, source })?;
        Ok(Some(Self {
            listener,
            users,
            addr,
        }))
    }

    /// Serves until it is dropped.
    pub async fn serve(self, cluster: Cluster) {
        listener::serve(self.listener, self.users, Methods::new(cluster)).await;
    }
}
