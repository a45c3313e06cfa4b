//! The frames of HTTP/2 (RFC 9113), for the players and the floor.

use std::io;

use bytes::{Buf as _, BufMut as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// What a client begins with.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

pub(super) const DATA: u8 = 0;
pub(super) const HEADERS: u8 = 1;
pub(super) const RST_STREAM: u8 = 3;
pub(super) const SETTINGS: u8 = 4;
pub(super) const PING: u8 = 6;
pub(super) const GOAWAY: u8 = 7;
pub(super) const WINDOW_UPDATE: u8 = 8;

/// The flag of the last frame of a stream, and of an acknowledgement.
pub(super) const END: u8 = 1;
pub(super) const END_HEADERS: u8 = 4;

/// `:status: 200` in the static table of HPACK (RFC 7541). Players read no other header.
pub(super) const OK: u8 = 0x88;

/// One end of a connection.
pub(super) struct Frames {
    io: TlsStream<TcpStream>,
    input: BytesMut,
    output: Vec<u8>,
}

impl Frames {
    pub(super) fn new(io: TlsStream<TcpStream>, preface: &[u8]) -> Self {
        Self {
            io,
            input: BytesMut::new(),
            output: preface.to_vec(),
        }
    }

    pub(super) fn queue(&mut self, (kind, flags, stream): (u8, u8, u32), payload: &[u8]) {
        self.output.put_uint(payload.len() as u64, 3);
        self.output.put_slice(&[kind, flags]);
        self.output.put_u32(stream);
        self.output.put_slice(payload);
    }

    /// The next frame, without its length. What is queued is written before it waits.
    pub(super) async fn next(&mut self) -> io::Result<BytesMut> {
        loop {
            if let [high, middle, low, ..] = self.input[..]
                && let len = 9 + u32::from_be_bytes([0, high, middle, low]) as usize
                && len <= self.input.len()
            {
                self.input.advance(3);
                return Ok(self.input.split_to(len - 3));
            }
            if !self.output.is_empty() {
                self.io.write_all(&self.output).await?;
                self.io.flush().await?;
                self.output.clear();
            }
            self.input.reserve(8 * 1024);
            if self.io.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }
}
