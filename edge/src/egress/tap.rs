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
        let state = self.shared.state();
        match (state.backlog.get(*at), state.backlog.head()) {
            (Some(item), _) => {
                at.seq += 1;
                Tapped::Frame(item.frame.clone())
            }
            (None, None) => Tapped::Over,
            (None, Some(head)) if head.epoch != at.epoch => Tapped::Replaced,
            (None, Some(head)) if head > *at => Tapped::Dropped,
            (None, Some(_)) if state.is_concluded => Tapped::Concluded,
            (None, Some(_)) => Tapped::Pending,
        }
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
        let mut state = self.state();
        match event {
            Event::Attached { backlog, .. } => {
                state.is_concluded = !backlog.is_joinable();
                state.backlog = *backlog;
            }
            Event::Media { items, .. } => {
                take(&mut state.backlog, &items);
                state.is_concluded &= !state.backlog.is_joinable();
            }
            Event::Behind { next } => state.behind = Some(next),
            Event::Concluded => {
                state.backlog.conclude();
                state.is_concluded = true;
            }
            Event::Unpublished => state.backlog.end(),
            Event::Published | Event::Traced { .. } => {}
        }
        self.changed.notify_one();
    }
}
