//! Bounds of a backlog, each with its reason.

use model::{Class, Frame};

/// Bytes charged for every frame beside its payload: its place in the ring, the ring's spare
/// places, and unused memory between payloads. Without it a stream of empty messages would cost
/// nothing.
pub const FRAME_COST: usize = 128;

/// The bounds of one [`Backlog`](crate::Backlog).
///
/// The defaults are a budget for one stream: some 16 MiB, and a join burst that players can
/// buffer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bytes in memory: payloads, [`FRAME_COST`] for each frame, and the configuration sets
    /// pinned to key frames. 16 MiB hold 13 s of a 10 Mbit/s stream, so the usual group of
    /// pictures of 2 to 10 s fits. Beyond it even the join point is dropped: readers then begin at
    /// the head. The newest frame is always kept.
    pub bytes: usize,
    /// Frames. 8192 frames are 76 s of 60 pictures and 47 AAC frames a second, far more than
    /// the times below keep; it stops a publisher whose clock stands still.
    pub frames: usize,
    /// Milliseconds of media kept behind the head, unless [released](crate::Backlog::release). 8 s bridge a reader's stall or the change to
    /// another origin. A gap in the timestamps counts as at most 2 s.
    pub time_ms: u64,
    /// Milliseconds for which the newest key frame, and all behind it, is kept in any case, for
    /// readers that join: the greatest useful value of [`Cursor::join_within`]. The usual 250
    /// pictures between key frames are 10 s at 25 pictures a second.
    ///
    /// [`Cursor::join_within`]: crate::Cursor::join_within
    pub join_ms: u64,
    /// Milliseconds without a key frame after which players do not wait for one: they get pictures
    /// from the head on, since a stream with intra-refresh has no key frames. If the last two key
    /// frames were further apart than half of this, it is twice their distance.
    pub keyless_ms: u64,
    /// Configurations in force at once. A stream has one for each codec track and each data
    /// name; 32 are enough for a ladder of tracks and stop a publisher that invents names.
    /// Further ones are delivered, but not kept for readers that join later.
    pub configs: usize,
    /// Bytes of payload of the configurations in force. They are sent to every reader that joins.
    /// Usual ones have some hundred bytes; XMP or a cover picture in a data frame has some hundred
    /// thousand.
    pub config_bytes: usize,
}

impl Limits {
    /// The defaults.
    pub const DEFAULT: Self = Self {
        bytes: 16 * 1024 * 1024,
        frames: 8192,
        time_ms: 8_000,
        join_ms: 10_000,
        keyless_ms: 10_000,
        configs: 32,
        config_bytes: 1024 * 1024,
    };
}

/// The cost of a frame, as [`Limits::bytes`] counts.
pub(crate) fn cost(frame: &Frame) -> usize {
    // A configuration makes a new set, which key frames will pin.
    let set = match frame.class {
        Class::Config => Limits::DEFAULT.configs * size_of::<Frame>(),
        Class::Clear | Class::Key | Class::Delta | Class::Audio | Class::Data | Class::Cut => 0,
    };
    FRAME_COST + frame.payload.len() + set
}

impl Default for Limits {
    fn default() -> Self {
        Self::DEFAULT
    }
}

/// Bytes by which [pinned](crate::Backlog::pin) frames may exceed [`Limits::bytes`]. They cover the frames that are in flight when a
/// publisher is slowed down, and those that it sends at its end.
pub const OVERDRAFT_BYTES: usize = 32 << 20;

/// Bytes of one frame's payload, at most: the largest message that an edge accepts from a publisher.
pub const FRAME_PAYLOAD_MAX: usize = 8 << 20;

/// The default age up to which readers join at a key frame, milliseconds. Encoders with default
/// settings send a key frame every 250 pictures: 10 s at 25 a second. Players that get only audio
/// for longer than their queues hold never start.
pub const JOIN_MS: u32 = 10_000;

/// Milliseconds without a key frame that a run is assumed to have behind it if it begins in
/// mid-stream: its sender would have begun at a newer key frame. Half of [`Limits::keyless_ms`],
/// because some readers accept only newer key frames than others.
pub const UNSEEN_MS: u64 = 5_000;

/// Bytes of a block, which holds small payloads of one stream. The oldest and the newest block are
/// half used on average, so a block is small compared with the 150 kB of 8 s of the smallest usual
/// stream.
pub const BLOCK: usize = 8 * 1024;

/// A payload up to this size begins a new block if the old one has no room for it. A larger one gets
/// memory of its own then, so that little of a block remains unused.
pub const BLOCK_REST: usize = BLOCK / 16;

/// How many of a stream's newest blocks are reused: a GOP of 2 s at 750 kbit/s. Older blocks are freed with their last payload.
pub const REUSED_BLOCKS_MAX: usize = 24;

/// How many unused blocks a process keeps for each stream: those of a GOP of 2 s at 500 kbit/s.
pub const FREE_BLOCKS_MAX: usize = 10;

// A full set of configurations leaves room for media.
const _: () = assert!(Limits::DEFAULT.config_bytes * 4 <= Limits::DEFAULT.bytes);
// The bookkeeping of a full ring fits as well.
const _: () = assert!(Limits::DEFAULT.frames * FRAME_COST * 4 <= Limits::DEFAULT.bytes);
// A frame's place in the ring is covered by what is charged for it.
const _: () = assert!(size_of::<Frame>() + 40 <= FRAME_COST);
// The usual join point is kept for as long as readers may ask for it.
const _: () = assert!(JOIN_MS as u64 <= Limits::DEFAULT.join_ms);

/// Notes about frames of one stream at a time ([`Marks`](crate::Marks)). They concern traced key
/// frames, and a path from a publisher to a viewer holds less than four groups of pictures, unless
/// the viewer is about to skip.
pub const MARKS_MAX: usize = 4;
