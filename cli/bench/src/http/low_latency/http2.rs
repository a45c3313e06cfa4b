//! The least of HTTP/2 (RFC 9113) that a player needs. A full client would take more CPU time than the server.

use std::io;
use std::net::SocketAddr;

use bytes::Buf as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::frames::{
    DATA, END, END_HEADERS, Frames, GOAWAY, HEADERS, OK, PING, PREFACE, RST_STREAM, SETTINGS,
    WINDOW_UPDATE,
};
use super::player::Part;

/// The flow-control window of the connection and of each stream.
const WINDOW: u32 = 1 << 30;

/// One connection, with up to two requests at a time.
pub(super) struct Client {
    frames: Frames,
    next_stream: u32,
    /// Bytes of the connection's window that were not given back.
    received: usize,
}

impl Client {
    pub(super) async fn connect(server: SocketAddr, tls: &TlsConnector) -> io::Result<Self> {
        let tcp = TcpStream::connect(server).await?;
        tcp.set_nodelay(true)?;
        let mut client = Self {
            frames: Frames::new(tls.connect(server.ip().into(), tcp).await?.into(), PREFACE),
            next_stream: 1,
            received: 0,
        };
        // `SETTINGS_INITIAL_WINDOW_SIZE`.
        client.frames.queue(
            (SETTINGS, 0, 0),
            &[&[0, 4][..], &WINDOW.to_be_bytes()].concat(),
        );
        client
            .frames
            .queue((WINDOW_UPDATE, 0, 0), &WINDOW.to_be_bytes());
        Ok(client)
    }

    pub(super) async fn load(&mut self, playlist: &str, part: Part<'_>) -> io::Result<Vec<u8>> {
        let of_playlist = self.ask(playlist);
        if let Some((path, _)) = part {
            self.ask(path);
        }
        let (mut bodies, mut open) = ([Vec::new(), Vec::new()], 1 + usize::from(part.is_some()));
        while open > 0 {
            let mut frame = self.frames.next().await?;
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
                SETTINGS if flags & END == 0 => self.frames.queue((SETTINGS, END, 0), &[]),
                PING if flags & END == 0 => self.frames.queue((PING, END, 0), &frame),
                _ => {}
            }
        }
        if let Some(rest) = self.received.checked_sub(WINDOW as usize / 2) {
            self.received = rest;
            self.frames
                .queue((WINDOW_UPDATE, 0, 0), &(WINDOW / 2).to_be_bytes());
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
        self.frames
            .queue((HEADERS, END | END_HEADERS, stream), &block);
        stream
    }
}
