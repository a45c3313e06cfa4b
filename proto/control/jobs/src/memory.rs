//! What jobs and their child processes cost, and how much of a worker's memory the children may have.
//!
//! The prices are the anonymous resident memory of FFmpeg 5.1 and 9, rounded up:
//!
//! | work | measured | price |
//! |---|---|---|
//! | a pull of a source that only FFmpeg reads | 9 to 13 MiB | 14 MiB |
//! | the audio of a pull | 8 to 13 MiB | 13 MiB |
//! | 1080p to 720p, 480p and 240p | 77 to 101 MiB | 98 MiB |
//! | 4K to the same | 144 MiB | 164 MiB |
//! | 4K to these and 1080p | 209 to 229 MiB | 245 MiB |
//!
//! Video with many reference frames or more than 8 bits takes more. So a child's permit grows with its measured memory, and the
//! kernel enforces a [ceiling](Price::ceiling) between two measurements.

use crate::ladder::Rung;
use crate::wire::Failure;

const MIB: u64 = 1 << 20;

/// An estimate of the buffers of an attempt, without its child process. The probe of a pull is charged the same.
pub const ATTEMPT: u64 = MIB;

/// The stack of each thread of a child that has a ceiling. Stacks count against the ceiling, even if they are never used.
pub const STACK: u64 = 2 * MIB;

/// The [`Failure::code`] of a job for which the worker has no memory.
pub const NO_MEMORY: &str = "memory";

/// The [`Failure::code`] of video that no worker decodes.
pub const TOO_LARGE: &str = "too_large";

/// Pixels of the largest frame that is transcoded: that of H.264 and HEVC at level 6.2. A stream with larger frames plays without
/// further qualities.
const LARGEST: Size = Size(8_192, 4_352);

/// Every transcoder may decode frames of this size. Some codecs have no sequence header that names one.
const SMALLEST: Size = Size(1_280, 720);

/// Width and height of video frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{_0}x{_1}")]
pub struct Size(pub u16, pub u16);

/// The memory of one child process, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Price {
    /// What the child is charged when it starts.
    pub usual: u64,
    /// The most that such a child has a reason to allocate.
    most: u64,
    threads: u64,
}

/// The bytes that the children of one worker hold.
#[derive(Debug, Default)]
pub struct Children {
    all: u64,
    for_viewers: u64,
}

impl Size {
    /// The size that a transcoder is prepared for, if the sequence header names `declared`.
    #[must_use]
    pub fn for_source(declared: Option<(u16, u16)>) -> Self {
        declared.map_or(SMALLEST, |(width, height)| {
            SMALLEST.or_larger(Self(width, height))
        })
    }

    /// The size with more pixels.
    #[must_use]
    pub fn or_larger(self, other: Self) -> Self {
        if other.pixels() > self.pixels() {
            other
        } else {
            self
        }
    }

    /// The pixels of a decoder's frame, which is padded to whole blocks.
    #[must_use]
    pub fn pixels(self) -> u64 {
        u64::from(self.0).next_multiple_of(64) * u64::from(self.1).next_multiple_of(64)
    }
}

impl Price {
    /// An FFmpeg that pulls. It decodes some video while it probes its source.
    pub const PULL: Self = Self {
        usual: 14 * MIB,
        most: 512 * MIB,
        threads: 32,
    };

    /// An FFmpeg that converts the audio of a pull.
    pub const AUDIO: Self = Self {
        usual: 13 * MIB,
        most: 96 * MIB,
        threads: 12,
    };

    /// An FFmpeg that makes `rungs` of frames up to `size`, each with `threads` for its encoder. Without rungs it only
    /// converts audio.
    ///
    /// # Errors
    /// The frames are too large for any worker.
    pub fn of_transcoder(size: Size, rungs: &[Rung], threads: usize) -> Result<Self, Failure> {
        let decoded = if rungs.is_empty() { 0 } else { size.pixels() };
        if decoded > LARGEST.pixels() {
            let why = format!(
                "the sequence header or the frames of the video have {size} pixels, and at most {LARGEST} are transcoded"
            );
            return Err(Failure::new(TOO_LARGE, &why));
        }
        let encoder = |rung: &Rung| {
            let (width, height) = rung.size((size.0, size.1));
            2 * MIB + 40 * u64::from(width) * u64::from(height)
        };
        let usual = 16 * MIB + 11 * decoded + rungs.iter().map(encoder).sum::<u64>();
        Ok(Self {
            usual,
            most: 4 * usual + 32 * MIB,
            // The encoder and its lookahead have `threads` each. The others filter, decode and write.
            threads: 10 + rungs.len() as u64 * (2 * threads as u64 + 8),
        })
    }

    /// An FFmpeg that encodes a fallback of the size `output` from frames of the size `input`.
    ///
    /// # Errors
    /// The frames are too large for any worker.
    pub fn of_fallback(input: Size, output: Size) -> Result<Self, Failure> {
        let size = input.or_larger(output);
        if size.pixels() > LARGEST.pixels() {
            let why = format!("the video has {size} pixels, and at most {LARGEST} are encoded");
            return Err(Failure::new(TOO_LARGE, &why));
        }
        let usual = 16 * MIB + 11 * input.pixels() + 50 * output.pixels();
        // The size of an image is not known before it is decoded.
        Ok(Self {
            usual,
            most: 4 * usual + 384 * MIB,
            threads: 32,
        })
    }

    /// The most that the child may allocate at a worker whose memory is limited to `limit`. FFmpeg allocates up to twice as
    /// much as it uses.
    #[must_use]
    pub fn ceiling(&self, limit: u64) -> u64 {
        self.most.min(limit / 2).max(2 * self.usual) + self.threads * STACK
    }
}

impl Children {
    /// Adds `bytes` if the children then hold at most three quarters of `limit`, and those for viewers at most a third. The
    /// budget alone would not do: it sees the memory of children only in a control group, and only once they use it.
    pub const fn take(&mut self, bytes: u64, is_for_viewers: bool, limit: u64) -> bool {
        let for_viewers = if is_for_viewers { bytes } else { 0 };
        let fits = self.all + bytes <= limit / 4 * 3
            && (!is_for_viewers || self.for_viewers + bytes <= limit / 3);
        if fits {
            self.all += bytes;
            self.for_viewers += for_viewers;
        }
        fits
    }

    /// Returns bytes that were taken.
    pub const fn give_back(&mut self, bytes: u64, is_for_viewers: bool) {
        self.all -= bytes;
        if is_for_viewers {
            self.for_viewers -= bytes;
        }
    }
}

/// The failure of a job whose worker cannot afford `bytes` for `what`.
#[must_use]
pub fn refusal(what: &str, bytes: u64, is_for_viewers: bool, limit: u64) -> Failure {
    let share = match is_for_viewers {
        true => "the viewers' share of ",
        false => "",
    };
    let (needed, limit) = (bytes.div_ceil(MIB), limit / MIB);
    let why = format!(
        "{what} needs {needed} MiB of memory, and {share}the worker's {limit} MiB has no room for that"
    );
    Failure::new(NO_MEMORY, &why)
}
