//! Limits of what a peer can make an endpoint store or do, with their reasons.

use std::time::Duration;

/// Bytes of the longest datagram of an open session. It passes a path of 1280 bytes (the
/// minimum of IPv6) with tunnels on the way, and known peers accept nothing longer.
pub const DATAGRAM_MAX: usize = 1200;

/// Bytes of the longest startup datagram that is accepted. A certificate with three static keys
/// and a keying component with a 4096-bit key have about 2000.
pub const STARTUP_DATAGRAM_MAX: usize = 4096;

/// Bytes of the longest tag of a hello. Known clients send 16. A longer tag makes the response
/// longer, but never longer relative to the request.
pub const TAG_MAX: usize = 64;

/// Bytes of the longest endpoint discriminator: a fingerprint, or a URL.
pub const DISCRIMINATOR_MAX: usize = 1024;

/// Bytes of the longest certificate. Known servers with three static keys send 908.
pub const CERTIFICATE_MAX: usize = 2048;

/// Bytes of the longest session keying component: the key of the largest group, and options.
pub const COMPONENT_MAX: usize = 1024;

/// Bytes of each cookie that this end makes. Some clients expect exactly this length.
pub const COOKIE_LEN: usize = 64;

/// Lifetime of a cookie that this end makes (RFC 7016 §3.5.1.1.2: 95 seconds, after which an
/// initiator gives up).
pub const COOKIE_LIFETIME: Duration = Duration::from_secs(95);

/// Bytes of the longest cookie of another responder, which this end's keying returns.
pub const FAR_COOKIE_MAX: usize = 256;

/// How far a packet may be behind the newest one (RFC 7425 §4.7.3.3 requires at least 32).
/// Paths over several links reorder more during a burst.
pub const REPLAY_WINDOW: u64 = 128;

/// Bytes of a flow's metadata (RFC 7016 §2.3.11.1.1: at most 512).
pub const METADATA_MAX: usize = 512;

/// Bytes of the longest message: RTMP's 24-bit length, and the message's header in a flow.
pub const MESSAGE_MAX: usize = 0xff_ffff + 16;

/// Messages that wait in one sending flow. At 60 frames per second, this is over a minute.
pub const QUEUED_MESSAGES_MAX: usize = 4096;

/// Sending flows of a session. A client plays a few dozen streams with three flows each.
pub const SEND_FLOWS_MAX: usize = 1024;

/// Unfinished receiving flows of a session. Further flows are ignored.
pub const RECEIVE_FLOWS_MAX: usize = 512;

/// Finished receiving flows of a session, whose numbers are remembered for two minutes.
pub const RECEIVE_FLOWS_ENDED_MAX: usize = 1024;

/// Bytes buffered by all receiving flows of a session: one message of maximum length, and the
/// buffers of a few other flows.
pub const RECEIVED_MAX: usize = 32 << 20;

/// Queued replies to pings. A peer rarely has more than one ping in flight.
pub const CONTROL_MAX: usize = 8;

/// Queued chunks of the session's owner: hellos of about 80 bytes for a peer that many clients
/// want to reach at once. Clients repeat a dropped hello.
pub const OWNERS_CHUNKS_MAX: usize = 128;

/// Packets of an open session that are reassembled at a time. Normally there are none: only
/// startup packets need fragments (RFC 7016 §3.4).
pub const FRAGMENTED_PACKETS_MAX: usize = 4;

/// Bytes of the longest reassembled packet (as §3.4 suggests).
pub const FRAGMENTED_PACKET_MAX: usize = 65_536;

/// Fragments of one packet: a packet of maximum length in fragments of 512 bytes. Small
/// fragments cost far more memory than their payload.
pub const FRAGMENTS_MAX: usize = 128;

/// Startup packets that are reassembled at a time, for all unverified senders together. Known
/// endpoints do not fragment them.
pub const FRAGMENTED_STARTUPS_MAX: usize = 16;

const _: () = assert!(MESSAGE_MAX * 3 / 2 < RECEIVED_MAX);
const _: () = assert!(REPLAY_WINDOW >= 32);
const _: () = assert!(CERTIFICATE_MAX + COMPONENT_MAX + FAR_COOKIE_MAX < STARTUP_DATAGRAM_MAX);

/// Addresses that an attempt to open a session tries (RFC 7016 §3.5.1.1.1: at most 24). Every
/// redirect may add some.
pub const CANDIDATES_MAX: usize = 24;

/// Queued startup datagrams. During a larger burst, hellos are dropped, and clients repeat
/// them.
pub const STARTUP_QUEUE_MAX: usize = 256;

/// How long an accepted session may remain without a packet that proves that the initiator has
/// its keys. Initiators send one at once.
pub const HALF_OPEN_FOR: Duration = Duration::from_secs(20);

/// Sessions without such a packet. If there are more, the oldest is dropped.
pub const HALF_OPEN_MAX: usize = 4096;
