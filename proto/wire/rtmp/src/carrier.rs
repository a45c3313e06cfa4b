//! The carrier of one connection: handshake, chunks, messages.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::aggregate::Aggregate;
use crate::chunk::{RawMessage, Reader, Writer};
use crate::handshake::{self, Handshake, Scheme};
use crate::message::{Message, MessageKind, StreamId};
use crate::window::Window;
use crate::{Error, limits};

const SET_CHUNK_SIZE: u8 = 1;
const ABORT: u8 = 2;
const ACKNOWLEDGEMENT: u8 = 3;
const WINDOW_ACKNOWLEDGEMENT_SIZE: u8 = 5;
const SET_PEER_BANDWIDTH: u8 = 6;
const AGGREGATE: u8 = 22;

/// The limit type in Set Peer Bandwidth: 2, dynamic, like Flash Media Server.
const DYNAMIC: u8 = 2;

/// One end of an RTMP connection over a byte stream. See the crate's documentation for how to
/// drive it.
#[derive(Debug)]
pub struct Carrier {
    /// `None` once the connection is open.
    handshake: Option<Handshake>,
    kind: Option<handshake::Kind>,
    /// Output of the handshake, sent before that of `writer`.
    greeting: BytesMut,
    reader: Reader,
    writer: Writer,
    window: Window,
    incoming: VecDeque<Incoming>,
    received: u64,
    sent: u64,
    acknowledged: Option<u32>,
    ignored: u64,
    unwritable: u64,
    /// The stamp of the last polled message.
    polled_stamp: u64,
    /// The first error, which is final.
    failed: Option<Error>,
}

/// A complete message.
#[derive(Debug)]
enum Incoming {
    /// A message with its stamp.
    One(Message, u64),
    Row(Aggregate),
}

impl Carrier {
    /// Creates the end that accepted the connection. `seed` determines the random parts of the
    /// handshake; it should differ between connections, but need not be secret.
    #[must_use]
    pub fn server(seed: u64) -> Self {
        Self::new(Some(Handshake::server(seed)), BytesMut::new())
    }

    /// Creates the end that opened the connection. It has data to transmit at once.
    #[must_use]
    pub fn client(seed: u64) -> Self {
        // The scheme that FFmpeg uses, which every server supports.
        Self::client_with(seed, Scheme::DigestFirst)
    }

    pub(crate) fn client_with(seed: u64, scheme: Scheme) -> Self {
        let mut greeting = BytesMut::with_capacity(limits::HANDSHAKE_BYTES);
        let handshake = Handshake::client(seed, scheme, &mut greeting);
        Self::new(Some(handshake), greeting)
    }

    /// Frees incomplete messages. No further bytes may be handled afterwards.
    pub fn drop_input(&mut self) {
        self.reader = Reader::new();
    }

    /// An open connection without a handshake, for tests.
    #[cfg(feature = "fuzzing")]
    pub(crate) fn opened() -> Self {
        Self::new(None, BytesMut::new())
    }

    fn new(handshake: Option<Handshake>, greeting: BytesMut) -> Self {
        Self {
            handshake,
            kind: None,
            greeting,
            reader: Reader::new(),
            writer: Writer::new(limits::CHUNK_SIZE_DEFAULT),
            window: Window::new(),
            incoming: VecDeque::new(),
            received: 0,
            sent: 0,
            acknowledged: None,
            ignored: 0,
            unwritable: 0,
            polled_stamp: 0,
            failed: None,
        }
    }

    /// Reads received data from the front of `input`. The next call's input must start with the
    /// bytes that remain there: less than a handshake block or a chunk header.
    ///
    /// Then drain [`Self::poll_message`] and [`Self::poll_transmit`].
    ///
    /// # Errors
    /// The peer violated the protocol or a limit. Errors are final: every later call returns
    /// the same one. Messages that were completed before can still be polled.
    pub fn handle_bytes(&mut self, input: &mut BytesMut) -> Result<(), Error> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let before = input.len();
        let result = self.read(input);
        self.received += (before - input.len()) as u64;
        self.failed = result.err();
        if result.is_ok()
            && self.is_open()
            && let Some(sequence) = self.window.acknowledge(self.received)
        {
            self.writer
                .control(ACKNOWLEDGEMENT, &sequence.to_be_bytes());
        }
        result
    }

    /// Calls `add` with the address and the length of the heap memory that reading a video frame and its audio touches.
    pub fn footprint(&self, mut add: impl FnMut(usize, usize)) {
        let first = self.incoming.as_slices().0.as_ptr();
        add(
            first.addr(),
            self.incoming.capacity().min(3) * size_of::<Incoming>(),
        );
        self.reader.footprint(add);
    }

    /// Sets the stamp of messages that start in later input, such as a time. 0 means none.
    pub const fn stamp(&mut self, stamp: u64) {
        self.reader.set_stamp(stamp);
    }

    /// The stamp of the last polled message: the one set when its first chunk was read. Parts
    /// of an aggregate have none.
    #[must_use]
    pub const fn polled_stamp(&self) -> u64 {
        self.polled_stamp
    }

    /// Returns the next message of the peer. Protocol control messages are handled by the
    /// carrier, and aggregates are split.
    pub fn poll_message(&mut self) -> Option<Message> {
        loop {
            match self.incoming.front_mut() {
                None => {
                    // The next messages use the same slots, which `footprint` names.
                    self.incoming.clear();
                    self.incoming.shrink_to(limits::QUEUE_KEPT);
                    return None;
                }
                Some(Incoming::Row(row)) => {
                    if let Some(message) = row.next(&mut self.ignored) {
                        self.polled_stamp = 0;
                        return Some(message);
                    }
                    self.incoming.pop_front();
                }
                Some(Incoming::One(..)) => {
                    if let Some(Incoming::One(message, stamp)) = self.incoming.pop_front() {
                        self.polled_stamp = stamp;
                        return Some(message);
                    }
                }
            }
        }
    }

    /// Queues a message. It is sent once the connection is open.
    ///
    /// A payload longer than [`limits::MESSAGE_LENGTH_MAX`] cannot be encoded; it is dropped
    /// and counted in [`Self::unwritable`].
    pub fn write_message(&mut self, message: &Message) {
        if !self.writer.message(message) {
            self.unwritable += 1;
        }
    }

    /// Queues an [`image`](crate::chunk::image) that was built for [`Self::send_chunk_size`]. A
    /// long one is not copied.
    pub fn write_image(&mut self, image: Bytes) {
        self.writer.bytes(image);
    }

    /// Returns the next bytes to send to the peer.
    pub fn poll_transmit(&mut self) -> Option<Bytes> {
        let bytes = if self.greeting.is_empty() {
            if !self.is_open() {
                return None;
            }
            self.writer.poll_transmit()?
        } else {
            std::mem::take(&mut self.greeting).freeze()
        };
        self.sent += bytes.len() as u64;
        Some(bytes)
    }

    /// Queued bytes for [`Self::poll_transmit`], including those that wait for the connection
    /// to open.
    #[must_use]
    pub fn transmit_len(&self) -> usize {
        self.greeting.len() + self.writer.len()
    }

    /// Whether the handshake is complete.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        self.handshake.is_none()
    }

    /// The kind of handshake, once the connection is open.
    #[must_use]
    pub const fn handshake(&self) -> Option<handshake::Kind> {
        self.kind
    }

    /// Queues a Set Chunk Size, and uses the new size for later messages. It is clamped to 1 to
    /// [`limits::CHUNK_SIZE_MAX`]. Does nothing if the size does not change.
    pub fn set_chunk_size(&mut self, size: u32) {
        let size = size.clamp(1, limits::CHUNK_SIZE_MAX);
        if size != self.writer.chunk_size() {
            self.writer.control(SET_CHUNK_SIZE, &size.to_be_bytes());
            self.writer.set_chunk_size(size);
        }
    }

    /// The chunk size of sent messages.
    #[must_use]
    pub const fn send_chunk_size(&self) -> u32 {
        self.writer.chunk_size()
    }

    /// Queues a Window Acknowledgement Size and a Set Peer Bandwidth (dynamic): how often this
    /// end wants acknowledgements, and how often the peer should expect them, in bytes. A
    /// server sends both before it responds to `connect`.
    pub fn announce_window(&mut self, window_ack: u32, peer_bandwidth: u32) {
        self.announce_window_size(window_ack);
        let [a, b, c, d] = peer_bandwidth.to_be_bytes();
        self.writer
            .control(SET_PEER_BANDWIDTH, &[a, b, c, d, DYNAMIC]);
    }

    /// Adapts to the client that has connected with this `flashVer`.
    ///
    /// A publishing FFmpeg gets no acknowledgements, unless it announces a window. It ignores them, and closes its socket right
    /// after its last write. Input at a closed socket causes a TCP reset, which discards the frames in the send buffer.
    pub fn adapt_to(&mut self, flash_ver: &str) {
        if flash_ver.contains("(compatible; Lavf") {
            self.window.acknowledge_only_on_request();
        }
    }

    /// Bytes received in total, including the handshake.
    #[must_use]
    pub const fn bytes_received(&self) -> u64 {
        self.received
    }

    /// Bytes returned by [`Self::poll_transmit`] in total.
    #[must_use]
    pub const fn bytes_sent(&self) -> u64 {
        self.sent
    }

    /// The sequence number of the peer's last Acknowledgement: the bytes that it received,
    /// modulo 2^32. Some peers include the handshake, others do not.
    #[must_use]
    pub const fn acknowledged(&self) -> Option<u32> {
        self.acknowledged
    }

    /// The number of messages with an unknown type.
    #[must_use]
    pub const fn ignored(&self) -> u64 {
        self.ignored
    }

    /// The number of messages that were too long to be sent.
    #[must_use]
    pub const fn unwritable(&self) -> u64 {
        self.unwritable
    }

    /// Bytes of incomplete messages.
    #[must_use]
    pub const fn bytes_held(&self) -> usize {
        self.reader.held()
    }

    fn read(&mut self, input: &mut BytesMut) -> Result<(), Error> {
        if let Some(handshake) = &mut self.handshake {
            if !handshake.handle_bytes(input, &mut self.greeting)? {
                return Ok(());
            }
            self.kind = Some(handshake.kind());
            self.handshake = None;
        }
        while let Some(message) = self.reader.next(input)? {
            self.sort(message)?;
        }
        Ok(())
    }

    /// Handles protocol control messages (§5.4), and queues others. Control messages are
    /// accepted on any chunk stream and message stream, not only on 2 and 0.
    fn sort(&mut self, raw: RawMessage) -> Result<(), Error> {
        match raw.type_id {
            SET_CHUNK_SIZE => {
                let size = word(&raw)?;
                if size == 0 || size > limits::CHUNK_SIZE_MAX {
                    return Err(Error::ChunkSize { size });
                }
                self.reader.set_chunk_size(size);
            }
            ABORT => self.reader.abort(word(&raw)?),
            ACKNOWLEDGEMENT => self.acknowledged = Some(word(&raw)?),
            WINDOW_ACKNOWLEDGEMENT_SIZE => self.window.handle_size(word(&raw)?),
            SET_PEER_BANDWIDTH => {
                if let Some(size) = self.window.handle_peer_bandwidth(word(&raw)?) {
                    self.announce_window_size(size);
                }
            }
            AGGREGATE => self.incoming.push_back(Incoming::Row(Aggregate::new(raw)?)),
            other => match MessageKind::from_type_id(other) {
                Some(kind) => {
                    let message = Message {
                        kind,
                        stream: StreamId(raw.stream),
                        time: raw.time,
                        payload: raw.payload,
                    };
                    self.incoming.push_back(Incoming::One(message, raw.stamp));
                }
                None => self.ignored += 1,
            },
        }
        Ok(())
    }

    fn announce_window_size(&mut self, size: u32) {
        self.window.announce(size);
        self.writer
            .control(WINDOW_ACKNOWLEDGEMENT_SIZE, &size.to_be_bytes());
    }
}

/// The number at the start of every protocol control message.
fn word(raw: &RawMessage) -> Result<u32, Error> {
    raw.payload
        .first_chunk::<4>()
        .map(|bytes| u32::from_be_bytes(*bytes))
        .ok_or(Error::ControlTooShort {
            type_id: raw.type_id,
            len: raw.payload.len(),
        })
}
