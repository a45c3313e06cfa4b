//! A stream as it was published, with its stamps and its past, for jobs that make renditions of it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use media::Backlog;
use model::{Frame, Position};
use relay::{Event, Output, Reach, SubscriptionId};
use tokio::sync::Notify;

use super::reader::take;
use crate::access::{Grant, Play};
use crate::cluster::streams::{self, Subscription};
use crate::observe::trace::Spans;

/// Receives a stream until it is dropped. Only one task reads it.
pub(crate) struct Tap {
    shared: Arc<Shared>,
    _subscription: Subscription,
}

/// What a tap has at a position.
pub(crate) enum Tapped {
    Frame(Frame),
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

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    backlog: Backlog,
    /// The past has arrived up to the frame before this one.
    behind: Option<Position>,
    is_concluded: bool,
    /// Viewers were told the end. The frames stay until others come, because FFmpeg may be behind.
    is_over: bool,
}

impl Tap {
    pub(crate) fn open(streams: &streams::Handle, grant: &Grant<Play>) -> Self {
        let shared = Arc::new(Shared::default());
        let wanted = (grant.stream().clone(), Reach::Past);
        let _subscription = streams.subscribe_with(wanted, shared.clone(), None);
        Self {
            shared,
            _subscription,
        }
    }

    /// Waits until the stream is live, its past has arrived, and `look` finds something in it. Cancel safe.
    pub(crate) async fn wait<T>(&self, look: impl Fn(&Backlog) -> Option<T>) -> T {
        loop {
            {
                let state = self.shared.state();
                let next = state.backlog.head().map(|head| Position {
                    seq: head.seq + 1,
                    ..head
                });
                if let Some(found) = (!state.is_concluded && next >= state.behind)
                    .then(|| look(&state.backlog))
                    .flatten()
                {
                    return found;
                }
            }
            self.changed().await;
        }
    }

    /// The frame at a position, which then moves to the next one.
    pub(crate) fn read(&self, at: &mut Position) -> Tapped {
        self.shared.state().read(at)
    }

    /// Resolves when [`Self::read`] may find something new. Cancel safe.
    pub(crate) async fn changed(&self) {
        self.shared.changed.notified().await;
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Output<Spans> for Shared {
    fn handle(&self, _: SubscriptionId, event: Event<Spans>) {
        self.state().handle(event);
        self.changed.notify_one();
    }
}

impl State {
    fn read(&self, at: &mut Position) -> Tapped {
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

    fn handle(&mut self, event: Event<Spans>) {
        match event {
            Event::Attached { backlog, .. } => {
                (self.is_concluded, self.is_over) = (!backlog.is_joinable(), false);
                self.backlog = *backlog;
            }
            Event::Media { items, .. } => {
                if std::mem::take(&mut self.is_over) {
                    self.backlog.end();
                }
                take(&mut self.backlog, &items);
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
    use bytes::Bytes;
    use model::{Epoch, Kind, MediaTime, Sequenced};
    use relay::stream::Item;

    use super::*;

    const fn at(epoch: u64, seq: u64) -> Position {
        Position {
            epoch: Epoch(epoch),
            seq,
        }
    }

    fn key_frame(at: Position) -> Event<Spans> {
        let payload = Bytes::from_static(&[0x12, 0, 0]);
        let frame = flv::frame(Kind::Video, MediaTime(at.seq * 40), payload);
        let frame = frame.unwrap().unwrap();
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
        let (mut state, mut next) = (State::default(), at(1, 0));
        (0..3).for_each(|seq| state.handle(key_frame(at(1, seq))));
        state.handle(Event::Concluded);
        state.handle(Event::Unpublished);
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
