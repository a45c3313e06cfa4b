//! The connection of one client of the room.

use std::io::{self, Read as _, Write as _};
use std::time::Duration;

use bytes::BytesMut;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};

/// The pause between the reads of a client that is not measured.
pub(super) const RARELY: Duration = Duration::from_secs(2);

const READ_SIZE: usize = 4096;

pub(super) enum Socket {
    /// Is read as soon as data arrives.
    Prompt(TcpStream),
    /// Is read at this time. The reactor does not have the socket, so data wakes nobody.
    Rare(std::net::TcpStream, Instant),
}

impl Socket {
    pub(super) fn into_rare(self, first: Instant) -> io::Result<Self> {
        match self {
            Self::Prompt(socket) => Ok(Self::Rare(socket.into_std()?, first)),
            Self::Rare(..) => Ok(self),
        }
    }

    pub(super) const fn is_prompt(&self) -> bool {
        matches!(self, Self::Prompt(_))
    }

    /// Appends what has arrived, and returns false at the end of the connection. Cancel-safe.
    pub(super) async fn read(&mut self, input: &mut BytesMut) -> io::Result<bool> {
        match self {
            Self::Prompt(socket) => {
                input.reserve(READ_SIZE);
                Ok(socket.read_buf(input).await? > 0)
            }
            Self::Rare(socket, due) => {
                sleep_until(*due).await;
                *due += RARELY;
                let mut chunk = [0; 4 * READ_SIZE];
                loop {
                    match socket.read(&mut chunk) {
                        Ok(length) => {
                            input.extend_from_slice(&chunk[..length]);
                            if length < chunk.len() {
                                return Ok(length > 0);
                            }
                        }
                        Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(true),
                        Err(error) => return Err(error),
                    }
                }
            }
        }
    }

    /// Fails if a rarely read socket has no room. A client writes a few bytes every few seconds.
    pub(super) async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Prompt(socket) => socket.write_all(bytes).await,
            Self::Rare(socket, _) => socket.write_all(bytes),
        }
    }
}
