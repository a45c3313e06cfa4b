//! Holds the frames of a source that cannot be slowed down, while its publish is undecided or its origin is behind.

use std::collections::VecDeque;

use model::{Class, Frame};

/// A bounded queue of frames. When it is full, it drops new frames whole, and then video up to the next key frame.
#[derive(Debug, Default)]
pub struct Overflow {
    frames: VecDeque<Frame>,
    bytes: usize,
    /// Bytes of the configurations that have arrived since the queue is full.
    beyond: usize,
    awaits_key: bool,
    dropped: u64,
}

/// A source has sent more configurations than an [`Overflow`] holds. None may be dropped, since later frames depend on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyConfigs;

/// Bytes that wait for an origin, from a publisher that cannot be slowed down, as with SRT: several seconds of a 6 Mbit/s stream.
/// Further frames are dropped up to a key frame.
const MEDIA_BYTES: usize = 4 << 20;

/// Bytes of further configurations.
const CONFIG_BYTES: usize = 1 << 20;

/// The memory of a queued frame beside its payload, with the spare room of the queue.
const FRAME_COST: usize = 2 * size_of::<Frame>();

impl Overflow {
    /// Queues a frame, or drops it.
    ///
    /// # Errors
    /// The publish cannot go on.
    pub fn push(&mut self, frame: Frame) -> Result<(), TooManyConfigs> {
        let is_full = self.bytes >= MEDIA_BYTES;
        let is_dropped = match frame.class {
            Class::Key => {
                self.awaits_key = is_full;
                is_full
            }
            Class::Delta => {
                self.awaits_key |= is_full;
                self.awaits_key
            }
            Class::Audio | Class::Data => is_full,
            Class::Config | Class::Clear | Class::Cut => {
                self.beyond = if is_full {
                    self.beyond + cost(&frame)
                } else {
                    0
                };
                if self.beyond > CONFIG_BYTES {
                    return Err(TooManyConfigs);
                }
                false
            }
        };
        if is_dropped {
            self.dropped += 1;
        } else {
            self.bytes += cost(&frame);
            self.frames.push_back(frame);
        }
        Ok(())
    }

    /// The oldest frame.
    pub fn pop(&mut self) -> Option<Frame> {
        let frame = self.frames.pop_front()?;
        self.bytes -= cost(&frame);
        Some(frame)
    }

    /// The memory of the queued frames.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// How many frames were dropped.
    #[must_use]
    pub const fn dropped(&self) -> u64 {
        self.dropped
    }
}

const fn cost(frame: &Frame) -> usize {
    frame.payload.len() + FRAME_COST
}

#[cfg(test)]
mod tests {
    use model::{FourCc, Kind, MediaTime, Slot};

    use super::*;

    fn frame(class: Class, bytes: usize) -> Frame {
        Frame {
            kind: if class == Class::Audio {
                Kind::Audio
            } else {
                Kind::Video
            },
            class,
            codec: FourCc::NONE,
            slot: Slot(0),
            time: MediaTime(0),
            payload: vec![0; bytes].into(),
        }
    }

    #[test]
    fn a_full_queue_keeps_configurations_and_continues_video_at_a_key_frame() {
        use Class::{Audio, Config, Delta, Key};
        let mut queue = Overflow::default();
        queue.push(frame(Key, MEDIA_BYTES)).unwrap();
        for class in [Delta, Audio, Config, Key] {
            queue.push(frame(class, 10)).unwrap();
        }
        assert_eq!(queue.pop().unwrap().class, Key);
        for class in [Delta, Audio, Key, Delta] {
            queue.push(frame(class, 10)).unwrap();
        }
        let rest: Vec<_> = std::iter::from_fn(|| queue.pop())
            .map(|it| it.class)
            .collect();
        assert_eq!(rest, [Config, Audio, Key, Delta]);
        assert_eq!((queue.dropped(), queue.bytes()), (4, 0));
    }

    #[test]
    fn configurations_are_bounded() {
        let mut queue = Overflow::default();
        let refused = (0..100).find(|_| queue.push(frame(Class::Config, 100_000)).is_err());
        assert!(refused.is_some() && queue.bytes() < MEDIA_BYTES + 2 * CONFIG_BYTES);
    }
}
