//! A small RTMP client over a blocking socket, independent of the product's code. It checks
//! what the server sends, and can send invalid data.

pub mod amf;
pub(super) mod commands;
pub mod object;

use std::collections::BTreeMap;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

use amf::Amf;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with};

use super::ports;
use super::until::SOON;

/// Message type ids (RTMP 1.0 §5.4, §7.1).
pub mod kind {
    /// Set Chunk Size.
    pub const SET_CHUNK_SIZE: u8 = 1;
    /// Abort Message.
    pub const ABORT: u8 = 2;
    /// Acknowledgement.
    pub const ACKNOWLEDGEMENT: u8 = 3;
    /// User Control.
    pub const USER_CONTROL: u8 = 4;
    /// Window Acknowledgement Size.
    pub const WINDOW: u8 = 5;
    /// Set Peer Bandwidth.
    pub const PEER_BANDWIDTH: u8 = 6;
    /// Audio.
    pub const AUDIO: u8 = 8;
    /// Video.
    pub const VIDEO: u8 = 9;
    /// Command with AMF3.
    pub const COMMAND_AMF3: u8 = 17;
    /// Data.
    pub const DATA: u8 = 18;
    /// Shared object.
    pub const SHARED_OBJECT: u8 = 19;
    /// Command.
    pub const COMMAND: u8 = 20;
    /// Aggregate.
    pub const AGGREGATE: u8 = 22;
}

/// A complete message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// Its type id, see [`kind`].
    pub kind: u8,
    /// Its message stream.
    pub stream: u32,
    /// Its timestamp.
    pub time: u32,
    /// Its body.
    pub body: Vec<u8>,
}

impl Message {
    /// Whether it is audio, video or data.
    pub fn is_media(&self) -> bool {
        matches!(self.kind, kind::AUDIO | kind::VIDEO | kind::DATA)
    }

    /// The values of an AMF0 command.
    pub fn command(&self) -> Option<Vec<Amf>> {
        match self.kind {
            kind::COMMAND => amf::values(&self.body),
            kind::COMMAND_AMF3 => amf::values(self.body.get(1..)?),
            _ => None,
        }
    }

    /// `code` of an `onStatus`.
    pub fn status(&self) -> Option<String> {
        let values = self.command()?;
        if values.first()?.as_text()? != "onStatus" {
            return None;
        }
        Some(values.get(3)?.get("code")?.as_text()?.to_owned())
    }
}

/// A connection.
#[derive(Debug)]
pub struct Raw {
    socket: TcpStream,
    chunks_in: BTreeMap<u32, Incoming>,
    chunk_in: usize,
    chunk_out: usize,
    window: u32,
    received: u32,
    acknowledged: u32,
    transaction: f64,
}

/// The state of an incoming chunk stream.
#[derive(Debug, Default)]
struct Incoming {
    time: u32,
    step: u32,
    extended: bool,
    length: usize,
    kind: u8,
    stream: u32,
    body: Vec<u8>,
}

/// Opens a TCP connection with the timeouts of tests.
///
/// # Errors
/// It is refused.
pub fn dial(addr: SocketAddr) -> io::Result<TcpStream> {
    with_timeouts(TcpStream::connect_timeout(&addr, SOON)?)
}

/// As [`dial`], from the test's own loopback address instead of 127.0.0.1.
///
/// # Errors
/// It is refused.
pub fn dial_from_elsewhere(addr: SocketAddr) -> io::Result<TcpStream> {
    let flags = SocketFlags::CLOEXEC;
    let socket = socket_with(AddressFamily::INET, SocketType::STREAM, flags, None)?;
    bind(&socket, &SocketAddr::from((ports::host(), 0)))?;
    connect(&socket, &addr)?;
    with_timeouts(socket.into())
}

fn with_timeouts(socket: TcpStream) -> io::Result<TcpStream> {
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(SOON))?;
    socket.set_write_timeout(Some(SOON))?;
    Ok(socket)
}

/// Waits until the other end closes the connection, and ignores data before that.
///
/// # Panics
/// It is still open after `patience`.
#[track_caller]
pub fn until_closed(socket: &mut TcpStream, patience: Duration) {
    let started = Instant::now();
    let mut sink = vec![0; 65536];
    loop {
        let left = patience.saturating_sub(started.elapsed());
        assert!(
            !left.is_zero(),
            "the connection is still open after {patience:?}"
        );
        let _bad_socket_shows_below = socket.set_read_timeout(Some(left));
        match socket.read(&mut sink) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if is_timeout(&error) => {}
            // A reset: the other end closed the connection while data was in flight.
            Err(_) => return,
        }
    }
}

/// Whether a read or write timed out.
pub fn is_timeout(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut
    )
}

impl Raw {
    /// Connects and completes the plain handshake (RTMP 1.0 §5.2).
    ///
    /// # Errors
    /// The connection breaks.
    pub fn open(addr: SocketAddr) -> io::Result<Self> {
        Self::open_behind(addr, b"")
    }

    /// Like [`Self::open`], after the header of a load balancer.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn open_behind(addr: SocketAddr, said: &[u8]) -> io::Result<Self> {
        let mut socket = dial(addr)?;
        socket.write_all(said)?;
        Self::shake_hands(socket)
    }

    /// Like [`Self::connect`], from another IP address than the test's other clients. A publisher
    /// that this client challenges has all of `publish.timeout` to answer, not just half a second.
    ///
    /// # Errors
    /// The connection breaks, or the application is refused.
    pub fn connect_from_elsewhere(addr: SocketAddr, app: &str) -> io::Result<Self> {
        let mut raw = Self::shake_hands(dial_from_elsewhere(addr)?)?;
        raw.connect_app(addr, app)?;
        Ok(raw)
    }

    /// Makes the handshake on a connected socket.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn shake_hands(mut socket: TcpStream) -> io::Result<Self> {
        let mut hello = vec![0_u8; 1537];
        hello[0] = 3;
        hello[9..]
            .iter_mut()
            .zip((0..251).cycle())
            .for_each(|(byte, value)| *byte = value);
        socket.write_all(&hello)?;
        let mut answer = vec![0_u8; 1 + 1536 + 1536];
        socket.read_exact(&mut answer)?;
        if answer[0] != 3 {
            return Err(io::Error::other(
                "the server speaks another version of RTMP",
            ));
        }
        socket.write_all(&answer[1..1537])?;
        Ok(Self::over(socket))
    }

    /// Makes the handshake as a server.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn accept(mut socket: TcpStream) -> io::Result<Self> {
        let mut hello = [0_u8; 1537];
        socket.read_exact(&mut hello)?;
        socket.write_all(&[&[3], &[0; 1536][..], &hello[1..]].concat())?;
        socket.read_exact(&mut hello[1..])?;
        Ok(Self::over(socket))
    }

    const fn over(socket: TcpStream) -> Self {
        Self {
            socket,
            chunks_in: BTreeMap::new(),
            chunk_in: 128,
            chunk_out: 128,
            window: 2_500_000,
            received: 0,
            acknowledged: 0,
            transaction: 0.0,
        }
    }

    /// Connects to an application.
    ///
    /// # Errors
    /// The connection breaks, or the application is refused.
    pub fn connect(addr: SocketAddr, app: &str) -> io::Result<Self> {
        let mut raw = Self::open(addr)?;
        raw.connect_app(addr, app)?;
        Ok(raw)
    }

    /// `connect`.
    ///
    /// # Errors
    /// The connection breaks, or the application is refused.
    pub fn connect_app(&mut self, addr: SocketAddr, app: &str) -> io::Result<()> {
        let object = Amf::Object(vec![
            ("app".into(), Amf::text(app)),
            ("type".into(), Amf::text("nonprivate")),
            ("flashVer".into(), Amf::text("LNX 9,0,124,2")),
            ("tcUrl".into(), Amf::text(&format!("rtmp://{addr}/{app}"))),
            ("fpad".into(), Amf::Boolean(false)),
            ("objectEncoding".into(), Amf::Number(0.0)),
        ]);
        self.call(0, "connect", &[object]).map(drop)
    }

    /// `createStream`.
    ///
    /// # Errors
    /// The connection breaks, or the server refuses.
    pub fn create_stream(&mut self) -> io::Result<u32> {
        let result = self.call(0, "createStream", &[Amf::Null])?;
        commands::stream_number(&result)
    }

    /// `publish`. Returns the code of the resulting status.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn publish(&mut self, stream: u32, name: &str) -> io::Result<String> {
        let args = [Amf::Null, Amf::text(name), Amf::text("live")];
        self.command(stream, "publish", 0.0, &args)?;
        self.next_status()
    }

    /// `play` of a live or recorded stream. Returns the code of the first status after
    /// `NetStream.Play.Reset`.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn play(&mut self, stream: u32, name: &str) -> io::Result<String> {
        self.play_from(stream, name, -2000.0)
    }

    /// As [`Self::play`], with the argument `start` in milliseconds.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn play_from(&mut self, stream: u32, name: &str, start: f64) -> io::Result<String> {
        self.command(
            stream,
            "play",
            0.0,
            &[Amf::Null, Amf::text(name), Amf::Number(start)],
        )?;
        loop {
            let code = self.next_status()?;
            if code != "NetStream.Play.Reset" {
                return Ok(code);
            }
        }
    }

    /// Returns the code of the next `onStatus`. Drops media before it.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn next_status(&mut self) -> io::Result<String> {
        loop {
            if let Some(code) = self.read()?.status() {
                return Ok(code);
            }
        }
    }

    /// Makes a remote call. Returns the four or more values of its `_result`.
    ///
    /// # Errors
    /// The connection breaks, or the text of an `_error`.
    pub fn call(&mut self, stream: u32, name: &str, args: &[Amf]) -> io::Result<Vec<Amf>> {
        self.transaction += 1.0;
        let transaction = self.transaction;
        self.command(stream, name, transaction, args)?;
        commands::result(transaction, || self.read())
    }

    /// Sends a command without waiting for a response.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn command(
        &mut self,
        stream: u32,
        name: &str,
        transaction: f64,
        args: &[Amf],
    ) -> io::Result<()> {
        let body = commands::body(name, transaction, args);
        self.send(kind::COMMAND, stream, 0, &body)
    }

    /// Sends a message on the usual chunk stream of its type.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn send(&mut self, kind: u8, stream: u32, time: u32, body: &[u8]) -> io::Result<()> {
        let chunk_stream = match kind {
            kind::AUDIO => 4,
            kind::VIDEO => 6,
            kind::DATA => 5,
            kind::COMMAND | kind::COMMAND_AMF3 => 3,
            _ => 2,
        };
        let mut out = header(chunk_stream, kind, stream, time, body.len());
        for (number, part) in body.chunks(self.chunk_out).enumerate() {
            if number > 0 {
                out.push(0xc0 | chunk_stream);
                if time >= 0xff_ffff {
                    out.extend(time.to_be_bytes());
                }
            }
            out.extend(part);
        }
        self.socket.write_all(&out)
    }

    /// Announces and uses larger chunks.
    ///
    /// # Errors
    /// The connection breaks.
    pub fn set_chunk_size(&mut self, size: u32) -> io::Result<()> {
        self.send(kind::SET_CHUNK_SIZE, 0, 0, &size.to_be_bytes())?;
        self.chunk_out = usize::try_from(size).map_err(io::Error::other)?;
        Ok(())
    }

    /// The socket, to send invalid data.
    pub fn socket(&mut self) -> &mut TcpStream {
        &mut self.socket
    }

    /// Returns the next message. Handles chunk sizes, acknowledgements and pings.
    ///
    /// # Errors
    /// The connection breaks, or no message arrives in time.
    pub fn read(&mut self) -> io::Result<Message> {
        loop {
            let message = self.read_message()?;
            let number = message
                .body
                .first_chunk()
                .map(|bytes| u32::from_be_bytes(*bytes));
            match (message.kind, number) {
                (kind::SET_CHUNK_SIZE, Some(size @ 1..)) => {
                    self.chunk_in = usize::try_from(size).map_err(io::Error::other)?;
                }
                (kind::WINDOW, Some(window)) => self.window = window,
                (kind::USER_CONTROL, _) if message.body.starts_with(&[0, 6]) => {
                    let mut pong = message.body;
                    pong[1] = 7;
                    self.send(kind::USER_CONTROL, 0, 0, &pong)?;
                }
                (kind::ABORT | kind::ACKNOWLEDGEMENT | kind::PEER_BANDWIDTH, _) => {}
                _ => return Ok(message),
            }
        }
    }

    /// Returns the next audio, video or data message.
    ///
    /// # Errors
    /// The connection breaks, or no message arrives in time.
    pub fn read_media(&mut self) -> io::Result<Message> {
        loop {
            let message = self.read()?;
            if message.is_media() {
                return Ok(message);
            }
        }
    }

    fn take<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    fn fill(&mut self, bytes: &mut [u8]) -> io::Result<()> {
        self.socket.read_exact(bytes)?;
        let count = u32::try_from(bytes.len()).map_err(io::Error::other)?;
        self.received = self.received.wrapping_add(count);
        Ok(())
    }

    /// Reads chunks until a message is complete (RTMP 1.0 §5.3.1).
    fn read_message(&mut self) -> io::Result<Message> {
        loop {
            if self.received.wrapping_sub(self.acknowledged) >= self.window {
                self.acknowledged = self.received;
                self.send(kind::ACKNOWLEDGEMENT, 0, 0, &self.received.to_be_bytes())?;
            }
            let [first] = self.take()?;
            let id = match first & 0x3f {
                0 => 64 + u32::from(self.take::<1>()?[0]),
                1 => 64 + u32::from(u16::from_le_bytes(self.take()?)),
                id => u32::from(id),
            };
            let format = first >> 6;
            let mut incoming = self.chunks_in.remove(&id).unwrap_or_default();
            let fresh = incoming.body.is_empty();
            if !fresh && format != 3 {
                return Err(io::Error::other("a new header inside a message"));
            }
            if format < 3 {
                let [a, b, c] = self.take()?;
                incoming.step = u32::from_be_bytes([0, a, b, c]);
                incoming.extended = incoming.step == 0xff_ffff;
            }
            if format < 2 {
                let [a, b, c, kind] = self.take()?;
                incoming.length = usize::from(a) << 16 | usize::from(b) << 8 | usize::from(c);
                incoming.kind = kind;
            }
            if format == 0 {
                incoming.stream = u32::from_le_bytes(self.take()?);
            }
            if incoming.extended {
                let time = u32::from_be_bytes(self.take()?);
                if format < 3 {
                    incoming.step = time;
                }
            }
            if fresh {
                let base = if format == 0 { 0 } else { incoming.time };
                incoming.time = base.wrapping_add(incoming.step);
            }
            let part = (incoming.length - incoming.body.len()).min(self.chunk_in);
            let start = incoming.body.len();
            incoming.body.resize(start + part, 0);
            self.fill(&mut incoming.body[start..])?;
            let done = incoming.body.len() == incoming.length;
            let message = done.then(|| Message {
                kind: incoming.kind,
                stream: incoming.stream,
                time: incoming.time,
                body: std::mem::take(&mut incoming.body),
            });
            self.chunks_in.insert(id, incoming);
            if let Some(message) = message {
                return Ok(message);
            }
        }
    }
}

/// Encodes a chunk header of format 0 on a chunk stream below 64. `length` is the announced
/// length.
pub fn header(chunk_stream: u8, kind: u8, stream: u32, time: u32, length: usize) -> Vec<u8> {
    let mut out = vec![chunk_stream];
    let [_, a, b, c] = time.min(0xff_ffff).to_be_bytes();
    out.extend([a, b, c]);
    let [.., a, b, c] = length.to_be_bytes();
    out.extend([a, b, c, kind]);
    out.extend(stream.to_le_bytes());
    if time >= 0xff_ffff {
        out.extend(time.to_be_bytes());
    }
    out
}
