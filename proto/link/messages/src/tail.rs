//! The tail of a recorded publish in wire form: split into messages by the edge, and joined by the origin.

use media::{Backlog, Cursor, Read, TailOf};
use model::Epoch;

use crate::limits::TAIL_BYTES_MAX;
use crate::{Arrival, BATCH_BYTES, BATCH_FRAMES_MAX, Invalid, LinkError, convert, v1};

/// A tail whose messages have all arrived.
#[derive(Debug)]
pub struct Received {
    /// The number for the answer.
    pub id: u32,
    /// The publish.
    pub of: TailOf,
    /// Empty if the edge only asks whether the tail is stored.
    pub frames: Vec<Arrival>,
}

/// Joins the messages of the tails on one link.
#[derive(Debug, Default)]
pub struct Receiver {
    frames: Vec<Arrival>,
    bytes: usize,
}

/// The messages that carry `frames`. Without frames, the one message that asks whether the tail is stored.
#[must_use]
pub fn messages(id: u32, of: &TailOf, frames: Option<&Backlog>) -> Vec<v1::Tail> {
    let message = |frames, has_more| v1::Tail {
        id,
        key: Some((&of.key).into()),
        end: Some(v1::Resume {
            epoch: of.end.epoch.0,
            next: of.end.seq,
        }),
        read_micros: of.read_micros,
        began: of.began.0,
        resumed_in: of.resumed_in.map_or(0, |it| it.0),
        requested: convert::record(of.record).into(),
        frames,
        has_more,
    };
    let (mut messages, mut batch, mut bytes) = (Vec::new(), Vec::new(), 0);
    let mut cursor = Cursor::from_tail();
    loop {
        let frame = match frames.map(|it| it.read(&mut cursor)) {
            Some(Read::InForce { frame, at, .. }) => convert::in_force(id, at.seq, frame),
            Some(Read::Frame(frame)) => convert::sequenced(id, frame),
            Some(Read::Skipped { .. }) => continue,
            Some(Read::Pending) | None => break,
        };
        bytes += frame.payload.len();
        batch.push(frame);
        if bytes >= BATCH_BYTES || batch.len() >= BATCH_FRAMES_MAX {
            messages.push(message(std::mem::take(&mut batch), true));
            bytes = 0;
        }
    }
    messages.push(message(batch, false));
    messages
}

impl Receiver {
    /// Takes a message. Returns the tail after its last message.
    ///
    /// # Errors
    /// The message is invalid, or the tail is larger than a replay can be. The link must end.
    pub fn push(&mut self, message: v1::Tail) -> Result<Option<Received>, LinkError> {
        let record = convert::record_mode(message.requested());
        for frame in message.frames {
            self.bytes += frame.payload.len() + size_of::<Arrival>();
            if self.bytes > TAIL_BYTES_MAX {
                let limit = format!("{TAIL_BYTES_MAX} bytes of a tail");
                return Err(LinkError::LimitExceeded(limit));
            }
            self.frames.push(convert::arrival(frame)?);
        }
        if message.has_more {
            return Ok(None);
        }
        let end = message.end.ok_or(Invalid::Missing { field: "Tail.end" })?;
        let of = TailOf {
            key: convert::key(message.key, "Tail.key")?,
            end: end.into(),
            read_micros: message.read_micros,
            began: Epoch(message.began),
            record,
            resumed_in: (message.resumed_in != 0).then_some(Epoch(message.resumed_in)),
        };
        let (id, frames) = (message.id, std::mem::take(self).frames);
        Ok(Some(Received { id, of, frames }))
    }
}

#[cfg(test)]
mod tests {
    use model::{Class, FourCc, Frame, Kind, MediaTime, RecordMode, Slot, StreamKey, VhostName};

    use super::*;

    fn publish(frames: u64) -> (TailOf, Backlog) {
        let mut replay = Backlog::default();
        for seq in 0..frames {
            let frame = Frame {
                kind: Kind::Audio,
                class: if seq == 0 {
                    Class::Config
                } else {
                    Class::Audio
                },
                slot: Slot(0),
                codec: FourCc(*b"mp4a"),
                time: MediaTime(seq * 100),
                payload: vec![0xaf; 4_000].into(),
            };
            replay.append(Epoch(7), frame);
        }
        let of = TailOf {
            key: StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap(),
            end: v1::Resume {
                epoch: 7,
                next: frames,
            }
            .into(),
            read_micros: 9,
            began: Epoch(5),
            record: Some(RecordMode::Replace),
            resumed_in: Some(Epoch(9)),
        };
        (of, replay)
    }

    #[test]
    fn a_tail_arrives_whole_and_with_the_configuration_that_its_replay_has_dropped() {
        let (of, replay) = publish(200);
        let sent = [Some(&replay), None].map(|frames| messages(3, &of, frames));
        assert!(sent[0].len() > 2 && replay.len() < 199);
        let mut receiver = Receiver::default();
        let received = sent.into_iter().flatten().map(|it| receiver.push(it));
        let received: Vec<_> = received.filter_map(Result::unwrap).collect();
        let [tail, question] = &received[..] else {
            panic!("{} tails", received.len())
        };
        assert_eq!((tail.id, &tail.of, &question.of), (3, &of, &of));
        assert!(matches!(tail.frames[0], Arrival::InForce { .. }));
        assert_eq!(tail.frames.len(), 1 + replay.len());
        assert_eq!(question.frames, []);
    }

    #[test]
    fn a_tail_without_an_end_is_refused_at_its_limit() {
        let (of, replay) = publish(200);
        let first = messages(3, &of, Some(&replay)).remove(0);
        let mut receiver = Receiver::default();
        let mut pushed = (0..=TAIL_BYTES_MAX / BATCH_BYTES).map(|_| receiver.push(first.clone()));
        assert!(pushed.any(|it| matches!(it, Err(LinkError::LimitExceeded(_)))));
    }
}
