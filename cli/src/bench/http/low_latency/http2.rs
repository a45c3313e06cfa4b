//! The least of HTTP/2 (RFC 9113) that a player needs. A full client would take more CPU time than the server.

use std::io;
use std::net::SocketAddr;

use bytes::{Buf as _, BufMut as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::player::Part;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// The flag of the last frame of a stream, and of an acknowledgement.
const END: u8 = 1;
const END_HEADERS: u8 = 4;

/// The flow-control window of the connection and of each stream.
const WINDOW: u32 = 1 << 30;

/// `:status: 200` in the static table of HPACK (RFC 7541). No other header is read.
const OK: u8 = 0x88;

/// One connection, with up to two requests at a time.
pub(super) struct Client {
    io: TlsStream<TcpStream>,
    input: BytesMut,
    output: Vec<u8>,
    next_stream: u32,
    /// Bytes of the connection's window that were not given back.
    received: usize,
}

impl Client {
    pub(super) async fn connect(server: SocketAddr, tls: &TlsConnector) -> io::Result<Self> {
        let tcp = TcpStream::connect(server).await?;
        tcp.set_nodelay(true)?;
        let mut client = Self {
            io: tls.connect(server.ip().into(), tcp).await?,
            input: BytesMut::new(),
            output: b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
            next_stream: 1,
            received: 0,
        };
        // `SETTINGS_INITIAL_WINDOW_SIZE`.
        client.queue(
            (SETTINGS, 0, 0),
            &[&[0, 4][..], &WINDOW.to_be_bytes()].concat(),
        );
        client.queue((WINDOW_UPDATE, 0, 0), &WINDOW.to_be_bytes());
        Ok(client)
    }

    pub(super) async fn load(&mut self, playlist: &str, part: Part<'_>) -> io::Result<Vec<u8>> {
        let of_playlist = self.ask(playlist);
        if let Some((path, _)) = part {
            self.ask(path);
        }
        let (mut bodies, mut open) = ([Vec::new(), Vec::new()], 1 + usize::from(part.is_some()));
        while open > 0 {
            let mut frame = self.frame().await?;
            let (kind, flags, stream) = (frame.get_u8(), frame.get_u8(), frame.get_u32());
            let index = usize::from(stream != of_playlist);
            match kind {
                DATA => {
                    self.received += frame.len();
                    bodies[index].extend_from_slice(&frame);
                    if let Some((_, arrived)) = part.filter(|_| flags & END != 0 && index == 1) {
                        arrived(&bodies[1]);
                    }
                    open -= usize::from(flags & END);
                }
                HEADERS if frame.first() != Some(&OK) => {
                    return Err(io::Error::other("the status is not 200"));
                }
                RST_STREAM | GOAWAY => return Err(io::ErrorKind::ConnectionAborted.into()),
                SETTINGS if flags & END == 0 => self.queue((SETTINGS, END, 0), &[]),
                PING if flags & END == 0 => self.queue((PING, END, 0), &frame),
                _ => {}
            }
        }
        if let Some(rest) = self.received.checked_sub(WINDOW as usize / 2) {
            self.received = rest;
            self.queue((WINDOW_UPDATE, 0, 0), &(WINDOW / 2).to_be_bytes());
        }
        let [playlist, _] = bodies;
        Ok(playlist)
    }

    /// Queues a request, and returns its stream.
    fn ask(&mut self, path: &str) -> u32 {
        // `GET`, `https`, the authority `a`, and the name `:path`. Its length continues after seven bits.
        let (mut block, mut len) = (b"\x82\x87\x01\x01a\x04".to_vec(), path.len());
        if len >= 0x7f {
            block.push(0x7f);
            len -= 0x7f;
            while len >= 0x80 {
                block.push(len.to_le_bytes()[0] | 0x80);
                len >>= 7;
            }
        }
        block.push(len.to_le_bytes()[0]);
        block.extend_from_slice(path.as_bytes());
        // `accept-encoding: gzip, deflate`.
        block.push(0x90);
        let stream = self.next_stream;
        self.next_stream += 2;
        self.queue((HEADERS, END | END_HEADERS, stream), &block);
        stream
    }

    fn queue(&mut self, (kind, flags, stream): (u8, u8, u32), payload: &[u8]) {
        self.output.put_uint(payload.len() as u64, 3);
        self.output.put_slice(&[kind, flags]);
        self.output.put_u32(stream);
        self.output.put_slice(payload);
    }

    /// The next frame, without its length. What is queued is written before it waits.
    async fn frame(&mut self) -> io::Result<BytesMut> {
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
