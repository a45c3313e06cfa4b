//! RTMPE: deciphers what a client sends, and enciphers what it gets.
//!
//! The client's connection ends here. A pipe carries plain RTMP to the rest of the edge, with a handshake of its own.

use std::io;
use std::time::Duration;

use rtmp::handshake::BLOCK_LEN;
use rtmpe::{Cipher, Ciphers};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};

use super::Connection;
use edge_config::limits::WRITE_STALL;
use edge_runtime::random::SystemRandom;

/// Bytes that wait in the pipe, in each direction.
const PIPE: usize = 64 * 1024;

/// Bytes that are read at a time.
const READ: usize = 16 * 1024;

/// C0 and S0 of plain RTMP.
const VERSION: u8 = 3;

/// Does the handshake with a client, whose C0 was read if `has_c0` is set. Returns its messages in plain RTMP.
pub(super) async fn open(
    mut client: Box<dyn Connection>,
    has_c0: bool,
) -> io::Result<DuplexStream> {
    if !has_c0 {
        client.read_u8().await?;
    }
    let mut c1 = [0; BLOCK_LEN];
    client.read_exact(&mut c1).await?;
    let answer = rtmpe::answer(&c1, &mut SystemRandom);
    let (answer, ciphers) =
        answer.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    client.write_all(&answer).await?;
    // C2 is not verified: real clients differ.
    client.read_exact(&mut c1).await?;
    let (pipe, mut ours) = tokio::io::duplex(PIPE);
    ours.write_u8(VERSION).await?;
    ours.write_all(&[0; BLOCK_LEN]).await?;
    node::task::spawn(carry(client, ours, ciphers));
    Ok(pipe)
}

/// Passes bytes on in both directions, until one side ends.
async fn carry(
    client: Box<dyn Connection>,
    mut pipe: DuplexStream,
    ciphers: Ciphers,
) -> io::Result<()> {
    let mut answer = [0; 1 + 2 * BLOCK_LEN];
    pipe.read_exact(&mut answer).await?;
    pipe.write_all(&answer[1..=BLOCK_LEN]).await?;
    let Ciphers {
        from_client,
        to_client,
    } = ciphers;
    let (client_read, client_write) = tokio::io::split(client);
    let (read, write) = tokio::io::split(pipe);
    // The edge takes its time when no origin is there. A client that takes nothing is gone.
    let up = pass((client_read, write), from_client, Duration::MAX);
    let down = pass((read, client_write), to_client, WRITE_STALL);
    tokio::pin!(down);
    tokio::select! {
        // What the edge said last is on its way.
        _ = up => tokio::time::timeout(WRITE_STALL, down).await?,
        done = &mut down => done,
    }
}

/// Passes bytes on until one side ends, or takes none for as long as `patience`.
async fn pass(
    (mut from, mut to): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin),
    mut cipher: Cipher,
    patience: Duration,
) -> io::Result<()> {
    let mut buffer = vec![0; READ];
    loop {
        let count = from.read(&mut buffer).await?;
        if count == 0 {
            return to.shutdown().await;
        }
        cipher.apply(&mut buffer[..count]);
        tokio::time::timeout(patience, to.write_all(&buffer[..count])).await??;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_client_that_still_sends_gets_what_the_edge_said_last() {
        let (mut client, theirs) = tokio::io::duplex(PIPE);
        let greeting = rtmp::Carrier::client(1).poll_transmit().unwrap();
        // Without C0.
        client.write_all(&greeting[1..]).await.unwrap();
        client.write_all(&[0; BLOCK_LEN]).await.unwrap();
        let mut edge = open(Box::new(theirs), true).await.unwrap();
        let mut answer = [0; 1 + 2 * BLOCK_LEN];
        client.read_exact(&mut answer).await.unwrap();

        edge.read_exact(&mut answer[..=BLOCK_LEN]).await.unwrap();
        edge.write_all(&answer).await.unwrap();
        edge.read_exact(&mut answer[..BLOCK_LEN]).await.unwrap();
        edge.write_all(b"bye").await.unwrap();
        drop(edge);
        client.write_all(&[0; 1000]).await.unwrap();
        let mut last = Vec::new();
        client.read_to_end(&mut last).await.unwrap();
        assert_eq!(last.len(), 3);
    }
}
