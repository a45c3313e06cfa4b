//! Connections to an origin that this node cannot reach directly.
//!
//! A [`Detour`] only carries bytes. TLS and the proof of the secret run between the two ends, as on a
//! direct connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tonic::Streaming;

use super::Address;
use crate::task::Boxed;

/// How long a direct connection is tried alone. Networks that drop packets report no error.
const HEAD_START: Duration = Duration::from_millis(500);

/// Bytes in one message of a detour, at most.
const CHUNK_BYTES: usize = 64 * 1024;

/// Opens a byte stream to an address through another node.
#[derive(Clone, derive_more::Debug)]
#[debug("Detour")]
pub struct Detour(Arc<Open>);

type Open = dyn Fn(Address) -> Boxed<'static, Option<DuplexStream>> + Send + Sync;

/// How a connection is carried.
pub(super) enum Path {
    Direct(TcpStream),
    Detour(DuplexStream),
}

impl Detour {
    /// Messages of a detour that are queued in front of HTTP/2, whose windows bound the rest.
    pub const QUEUE: usize = 4;

    /// `open` returns `None` if there is no way.
    pub fn new(
        open: impl Fn(Address) -> Boxed<'static, Option<DuplexStream>> + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(open))
    }

    /// Copies between a connection and the messages of a gRPC call, until either ends.
    pub async fn carry<M: From<Bytes> + AsRef<[u8]>>(
        connection: impl AsyncRead + AsyncWrite,
        out: mpsc::Sender<M>,
        mut incoming: Streaming<M>,
    ) {
        let (mut read, mut write) = tokio::io::split(connection);
        let send = async {
            let mut buffer = vec![0; CHUNK_BYTES];
            while let Ok(len @ 1..) = read.read(&mut buffer).await
                && out
                    .send(Bytes::copy_from_slice(&buffer[..len]).into())
                    .await
                    .is_ok()
            {}
        };
        let receive = async {
            while let Ok(Some(message)) = incoming.message().await
                && write.write_all(message.as_ref()).await.is_ok()
            {}
        };
        tokio::select! {
            () = send => {}
            () = receive => {}
            () = out.closed() => {}
        }
    }

    /// Connects directly if that works, and by the detour otherwise. The error is the direct one.
    pub(super) async fn connect(&self, host_port: &str) -> io::Result<Path> {
        let detour = || self.0(Address::Tcp(host_port.to_owned()));
        let mut direct = std::pin::pin!(TcpStream::connect(host_port));
        let late = async {
            tokio::time::sleep(HEAD_START).await;
            detour().await
        };
        let error = tokio::select! {
            biased;
            connected = &mut direct => match connected {
                Ok(tcp) => return Ok(Path::Direct(tcp)),
                Err(error) => error,
            },
            Some(stream) = late => return Ok(Path::Detour(stream)),
        };
        let stream = detour().await.ok_or(error)?;
        // The origin may have started between the two attempts.
        match tokio::time::timeout(HEAD_START, TcpStream::connect(host_port)).await {
            Ok(Ok(tcp)) => Ok(Path::Direct(tcp)),
            Ok(Err(_)) | Err(_) => Ok(Path::Detour(stream)),
        }
    }
}

impl PartialEq for Detour {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Detour {}
