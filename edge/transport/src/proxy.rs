//! PROXY headers of load balancers (`listen.proxy_protocol`): who may send them, and how they are read.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};

pub use ::proxy::Source;
use ::proxy::{Fault, Parsed, parse};
pub use access::Network;

/// How long a header may take. Load balancers send it at once; the protocol asks for at least three seconds
/// (§2).
pub(crate) const HEADER_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a connection is refused.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It begins with something else.
    #[error(transparent)]
    Header(#[from] Fault),
    /// It was closed, or failed.
    #[error("the connection was lost before its PROXY header")]
    Lost(#[from] std::io::Error),
    /// The header was not complete after [`HEADER_TIMEOUT`].
    #[error("no PROXY header came in time")]
    Late,
}

/// Reads the header and nothing after it.
///
/// # Errors
/// There is no valid header.
pub async fn read(socket: &mut (impl AsyncRead + Unpin)) -> Result<Source, Error> {
    let mut bytes = Vec::new();
    let reading = async {
        loop {
            match parse(&bytes)? {
                Parsed::Whole(source) => return Ok(source),
                Parsed::Wants(len) => {
                    let have = bytes.len();
                    bytes.resize(len, 0);
                    socket.read_exact(&mut bytes[have..]).await?;
                }
            }
        }
    };
    let read = tokio::time::timeout(HEADER_TIMEOUT, reading).await;
    read.unwrap_or(Err(Error::Late))
}

#[cfg(test)]
mod tests;
