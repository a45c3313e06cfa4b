//! A stream as it was published, with its stamps and its past, for jobs that make renditions of it.

use media::Backlog;
use model::{Frame, Position};

use crate::{Event, Traces};

/// What a tap has at a position.
#[derive(Debug)]
pub enum Tapped {
    /// The frame.
    Frame(Frame),
    /// It has not arrived yet.
    Pending,
    /// The publisher has left, and may return.
    Concluded,
    /// Another publish has begun.
    Replaced,
    /// The frame is no longer kept.
    Dropped,
    /// The publisher has left, and viewers no longer wait.
    Over,
}

/// Keeps what an [`Output`](crate::Output) gets.
#[derive(Default)]
pub struct Tap {
    backlog: Backlog,
    /// The past has arrived up to the frame before this one.
    behind: Option<Position>,
    is_concluded: bool,
    /// Viewers were told the end. The frames stay until others come, because FFmpeg may be behind.
    is_over: bool,
}

impl Tap {
    /// The stream, if it is live and its past has arrived.
    #[must_use]
    pub fn live(&self) -> Option<&Backlog> {
        let next = self.backlog.head().map(|head| Position {
            seq: head.seq + 1,
            ..head
        });
        (!self.is_concluded && next >= self.behind).then_some(&self.backlog)
    }

    /// The frame at a position, which then moves to the next one.
    pub fn read(&self, at: &mut Position) -> Tapped {
        match (self.backlog.get(*at), self.backlog.head()) {
            (Some(item), _) => {
                at.seq += 1;
                Tapped::Frame(item.frame.clone())
            }
            (None, None) => Tapped::Over,
            (None, Some(_)) if self.is_over => Tapped::Over,
            (None, Some(head)) if head.epoch != at.epoch => Tapped::Replaced,
            (None, Some(head)) if head > *at => Tapped::Dropped,
            (None, Some(_)) if self.is_concluded => Tapped::Concluded,
            (None, Some(_)) => Tapped::Pending,
        }
    }

    /// Takes the next event of the stream.
    pub fn handle<T: Traces>(&mut self, event: Event<T>) {
        match event {
            Event::Attached { backlog, .. } => {
                (self.is_concluded, self.is_over) = (!backlog.is_joinable(), false);
                self.backlog = *backlog;
            }
            Event::Media { items, .. } => {
                if std::mem::take(&mut self.is_over) {
                    self.backlog.end();
                }
                items.iter().for_each(|it| it.add_to(&mut self.backlog));
                self.is_concluded &= !self.backlog.is_joinable();
            }
            Event::Behind { next } => self.behind = Some(next),
            Event::Concluded | Event::Unpublished => {
                self.backlog.conclude();
                self.is_concluded = true;
                self.is_over |= matches!(event, Event::Unpublished);
            }
            Event::Published | Event::Traced { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use bytes::Bytes;
    use model::{Class, Epoch, FourCc, Kind, MediaTime, Sequenced, Slot};

    use super::*;
    use crate::stream::Item;

    const fn at(epoch: u64, seq: u64) -> Position {
        Position {
            epoch: Epoch(epoch),
            seq,
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a tap does not read the time")]
    fn key_frame(at: Position) -> Event<()> {
        let frame = Frame {
            kind: Kind::Video,
            class: Class::Key,
            codec: FourCc(*b"avc1"),
            slot: Slot(0),
            time: MediaTime(at.seq * 40),
            payload: Bytes::from_static(&[0x17, 1, 0, 0, 0]),
        };
        Event::Media {
            items: [Item::Frame(Sequenced { at, frame })].into(),
            traced: Vec::new(),
            ingest_micros: 0,
            arrived: std::time::Instant::now(),
            credit: Arc::new(()),
        }
    }

    #[test]
    fn a_reader_that_is_behind_gets_the_last_frames_of_a_stream_that_is_over() {
        let (mut state, mut next) = (Tap::default(), at(1, 0));
        (0..3).for_each(|seq| state.handle(key_frame(at(1, seq))));
        state.handle(Event::<()>::Concluded);
        state.handle(Event::<()>::Unpublished);
        for _ in 0..3 {
            assert!(matches!(state.read(&mut next), Tapped::Frame(_)));
        }
        assert!(matches!(state.read(&mut next), Tapped::Over));
        assert!(state.is_concluded, "no new reader begins");

        state.handle(key_frame(at(2, 0)));
        assert_eq!(state.backlog.tail(), Some(at(2, 0)));
        assert!(matches!(state.read(&mut next), Tapped::Replaced));
        assert!(!state.is_concluded);
    }
}
