//! `XMLSocket`: texts over TCP, each of which ends with a zero byte, or a stream of text.

use std::io;

use bytes::{Buf as _, BytesMut};
use script::Event;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tracing::debug;

use super::relay::PATIENCE;
use super::reporter::Reporter;
use crate::room::Held;

/// Bytes of one text. A server that sends more without a zero byte is left.
const TEXT_MAX: usize = 1 << 20;

/// Bytes that the server must take within the timeout.
const WRITE: usize = 64 << 10;

/// Connects, and stays connected until the other side closes, or this is dropped.
pub(super) async fn run(
    socket: u32,
    (host, port, is_stream): (String, u16, bool),
    mut texts: mpsc::UnboundedReceiver<(String, Held)>,
    reporter: Reporter,
) {
    let opened = timeout(PATIENCE, TcpStream::connect((host.as_str(), port))).await;
    let Ok(Ok(mut stream)) = opened else {
        let is_open = false;
        return reporter.say(Event::SocketOpened { socket, is_open });
    };
    let is_open = true;
    reporter.say(Event::SocketOpened { socket, is_open });
    let kind = (socket, is_stream);
    match exchange(kind, &mut stream, &mut texts, &reporter).await {
        // The script has closed it.
        Ok(()) => drop(stream.shutdown().await),
        Err(error) => {
            debug!(%error, host, port, "an XMLSocket is closed");
            reporter.say(Event::SocketClosed { socket });
        }
    }
}

async fn exchange(
    (socket, is_stream): (u32, bool),
    stream: &mut TcpStream,
    texts: &mut mpsc::UnboundedReceiver<(String, Held)>,
    reporter: &Reporter,
) -> io::Result<()> {
    let mut received = BytesMut::new();
    loop {
        tokio::select! {
            text = texts.recv() => {
                let Some((text, _held)) = text else {
                    return Ok(());
                };
                let mut bytes = text.into_bytes();
                if !is_stream {
                    bytes.push(0);
                }
                // A server that stops reading is left.
                for part in bytes.chunks(WRITE) {
                    timeout(PATIENCE, stream.write_all(part)).await??;
                }
            }
            read = stream.read_buf(&mut received) => {
                if read? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
                if is_stream {
                    // The rest of the last character follows.
                    let whole = match std::str::from_utf8(&received) {
                        Err(error) if error.error_len().is_none() => error.valid_up_to(),
                        Ok(_) | Err(_) => received.len(),
                    };
                    let text = received.split_to(whole);
                    let text = String::from_utf8_lossy(&text).into_owned();
                    reporter.say_in_turn(Event::SocketData { socket, text }).await;
                    continue;
                }
                while let Some(end) = received.iter().position(|byte| *byte == 0) {
                    let text = received.split_to(end);
                    received.advance(1);
                    let text = String::from_utf8_lossy(&text).into_owned();
                    // What the script has not taken yet is not read from the server either.
                    reporter.say_in_turn(Event::SocketData { socket, text }).await;
                }
                if received.len() > TEXT_MAX {
                    return Err(io::Error::other("a text is too long"));
                }
            }
        }
    }
}
