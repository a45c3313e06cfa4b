//! Limits of what a peer can make a carrier store, with their reasons.

/// Bytes of one audio, video or data message. A key frame of 4K video at 100 Mbit/s has about 2 MiB; the format allows 16 MiB. A
/// client that sends a longer message gets `NetConnection.Connect.Closed` and is closed.
pub const MESSAGE_MAX: usize = 8 << 20;

/// Bytes of the longest message that can be encoded: the length field has 24 bits.
pub const MESSAGE_LENGTH_MAX: usize = 0xff_ffff;

/// Chunk streams that a peer may use. The format allows 65597, and the last header of each is
/// stored as long as the connection lasts. Players use about five per NetStream, encoders five
/// in total.
pub const CHUNK_STREAMS_MAX: usize = 64;

/// Incomplete messages at a time. Encoders interleave a few priorities: control, commands,
/// audio, video, data.
pub const OPEN_ASSEMBLIES_MAX: usize = 16;

/// Bytes of all incomplete messages of a connection: the longest message, and as much again for
/// those interleaved with it.
pub const ASSEMBLY_BYTES_MAX: usize = 2 * MESSAGE_MAX;

/// Bytes allocated for an incomplete message before they arrive. Beyond this, memory is at most
/// twice the received part, whatever length the header announces. One message of a connection may also reserve
/// the size of the read in which it begins.
pub const ASSEMBLY_START: usize = 4096;

/// Shorter bodies are copied out of the read buffer, because a slice would keep the whole
/// buffer (64 KiB) alive.
pub const COPY_BELOW: usize = 512;

/// From this length on, parts of a body are queued by reference. Below it, a copy is cheaper
/// than another element of the vectored write. It is the chunk size of encoders and pushes.
pub const REFERENCE_FROM: usize = 4096;

/// The chunk size of both directions until the first Set Chunk Size (§5.4.1).
pub const CHUNK_SIZE_DEFAULT: u32 = 128;

/// The largest value of Set Chunk Size (§5.4.1). It needs no memory, because a chunk is never
/// longer than its message.
pub const CHUNK_SIZE_MAX: u32 = 0x7fff_ffff;

/// Bytes between two acknowledgements until the peer announces its window: the value of Flash
/// Media Server. Some peers never announce one, but expect acknowledgements.
pub const WINDOW_DEFAULT: u32 = 2_500_000;

/// Bytes that a peer sends before the first chunk: the version and two blocks (§5.2).
pub const HANDSHAKE_BYTES: usize = 1 + 2 * 1536;

/// Capacity that the queue of complete messages keeps when it is empty. A read buffer full of
/// empty messages makes it far larger for a moment.
pub const QUEUE_KEPT: usize = 256;

const _: () = assert!(MESSAGE_MAX <= MESSAGE_LENGTH_MAX);
const _: () = assert!(MESSAGE_MAX <= ASSEMBLY_BYTES_MAX);
const _: () = assert!(OPEN_ASSEMBLIES_MAX <= CHUNK_STREAMS_MAX);
const _: () = assert!(OPEN_ASSEMBLIES_MAX * ASSEMBLY_START <= ASSEMBLY_BYTES_MAX);
