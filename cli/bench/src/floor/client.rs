//! Clients of a floor: accepted by the real server session, and then used as bare sockets.

use std::io::{self, IoSlice, Write as _};
use std::net::TcpStream;
use std::time::Instant;

use crate::stream::none_if_full;
use bytes::BytesMut;
use model::StreamKey;
use rtmp::{Carrier, StreamId};
use session::{Event, Output, Reply, ServerSession, ServerSetup};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The message stream of the first createStream in a session.
pub(super) const STREAM: StreamId = StreamId(1);

/// A client whose request was accepted.
pub(super) enum Admitted {
    Player(Socket),
    Publisher(tokio::net::TcpStream, Box<Carrier>),
}

/// Serves a client until it plays or publishes a stream; `None` if it disconnects before.
pub(super) async fn admit(
    mut tcp: tokio::net::TcpStream,
) -> io::Result<Option<(StreamKey, Admitted)>> {
    tcp.set_nodelay(true)?;
    let now = Instant::now();
    let mut carrier = Carrier::server(1);
    let mut session = ServerSession::new(ServerSetup::new(1), now);
    let mut input = BytesMut::new();
    let (mut plays, mut publishes) = (None, None);
    loop {
        if tcp.read_buf(&mut input).await? == 0 {
            return Ok(None);
        }
        carrier.handle_bytes(&mut input).map_err(io::Error::other)?;
        while let Some(message) = carrier.poll_message() {
            session
                .handle_message(message, now)
                .map_err(io::Error::other)?;
        }
        while let Some(output) = session.poll_output() {
            match output {
                Output::Message(message) => carrier.write_message(&message),
                Output::Event(Event::Connect { request, .. }) => {
                    carrier.set_chunk_size(chunk_size());
                    session
                        .handle_reply(request, Reply::Accept, now)
                        .map_err(io::Error::other)?;
                }
                Output::Event(Event::Publish { request, key, .. }) => {
                    publishes = Some(key);
                    session
                        .handle_reply(request, Reply::Accept, now)
                        .map_err(io::Error::other)?;
                }
                Output::Event(Event::Play { request, key, .. }) => {
                    plays = Some(key);
                    session
                        .handle_reply(request, Reply::Accept, now)
                        .map_err(io::Error::other)?;
                }
                Output::Event(_) => {}
            }
        }
        while let Some(bytes) = carrier.poll_transmit() {
            tcp.write_all(&bytes).await?;
        }
        if let Some(key) = publishes {
            return Ok(Some((key, Admitted::Publisher(tcp, Box::new(carrier)))));
        }
        if let Some(key) = plays {
            let (tcp, rest) = (tcp.into_std()?, Vec::new());
            return Ok(Some((key, Admitted::Player(Socket { tcp, rest }))));
        }
    }
}

/// The default chunk size of an edge, so that the floor writes the same bytes.
pub(super) fn chunk_size() -> u32 {
    edge_config::Config::default().play.chunk_size
}

/// A player's socket, with the rest of an incomplete write.
pub(super) struct Socket {
    tcp: TcpStream,
    rest: Vec<u8>,
}

/// Unsent bytes at which a socket begins to miss messages.
const REST_MAX: usize = 4 * 1024 * 1024;

impl Socket {
    /// Writes once. The rest is kept and sent first the next time, because messages must stay
    /// intact.
    pub(super) fn write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<()> {
        if !self.rest.is_empty() {
            if self.rest.len() < REST_MAX {
                self.keep(slices, 0);
            }
            let written = none_if_full(self.tcp.write(&self.rest))?;
            self.rest.drain(..written);
            return Ok(());
        }
        let written = none_if_full(match slices {
            [one] => self.tcp.write(one),
            many => self.tcp.write_vectored(many),
        })?;
        self.keep(slices, written);
        Ok(())
    }

    /// Keeps all but the first `written` bytes.
    fn keep(&mut self, slices: &[IoSlice<'_>], mut written: usize) {
        for slice in slices {
            let taken = written.min(slice.len());
            written -= taken;
            self.rest
                .extend_from_slice(slice.get(taken..).unwrap_or_default());
        }
    }
}
