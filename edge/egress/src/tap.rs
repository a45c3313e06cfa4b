//! Drives a [`relay::tap::Tap`].

use std::sync::Arc;

use media::Backlog;
use model::{Epoch, Frame, Position};
use node::telemetry::SpanPlace;
use node::telemetry::frames::Passing;
use parking_lot::{Mutex, MutexGuard};
use relay::tap::{Tap as State, Tapped};
use relay::{Event, Output, Reach, SubscriptionId};
use tokio::sync::Notify;

use super::frame_traces::Arrived;
use edge_access::{Grant, Play};
use edge_cluster::streams::{self, Subscription};
use edge_observe::trace::Spans;

/// Receives a stream until it is dropped. Only one task reads it.
pub struct Tap {
    shared: Arc<Shared>,
    _subscription: Subscription,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Notify,
    /// The span of the publish, and the traced frames.
    traces: Mutex<(Option<SpanPlace>, Arrived)>,
}

impl Tap {
    pub fn open(streams: &streams::Handle, grant: &Grant<Play>) -> Self {
        let shared = Arc::new(Shared::default());
        let wanted = (grant.live_stream().clone(), Reach::Past);
        let _subscription = streams.subscribe_with(wanted, shared.clone(), None);
        Self {
            shared,
            _subscription,
        }
    }

    /// Waits until the stream is live, its past has arrived, and `look` finds something in it. Cancel safe.
    pub async fn wait<T>(&self, look: impl Fn(&Backlog) -> Option<T>) -> T {
        loop {
            if let Some(found) = self.shared.state().live().and_then(&look) {
                return found;
            }
            self.changed().await;
        }
    }

    /// Whether this publish is still on air.
    pub fn is_live(&self, epoch: Epoch) -> bool {
        let state = self.shared.state();
        state.live().is_some_and(|backlog| backlog.epoch() == epoch)
    }

    /// The frame at a position, which then moves to the next one.
    pub fn read(&self, at: &mut Position) -> Tapped {
        self.shared.state().read(at)
    }

    /// The span of the publish.
    pub fn publish(&self) -> Option<SpanPlace> {
        self.shared.traces().0
    }

    /// The trace of a key frame that it has read, if the frame has one.
    pub fn trace_of(&self, frame: &Frame) -> Option<Passing> {
        self.shared.traces().1.of(frame)
    }

    /// Resolves when [`Self::read`] may find something new. Cancel safe.
    pub async fn changed(&self) {
        self.shared.changed.notified().await;
    }
}

impl Shared {
    fn traces(&self) -> MutexGuard<'_, (Option<SpanPlace>, Arrived)> {
        self.traces.lock()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

impl Output<Spans> for Shared {
    fn handle(&self, _: SubscriptionId, event: Event<Spans>) {
        if let Event::Attached { publish, .. } | Event::Traced { publish, .. } = &event {
            self.traces().0 = *publish;
        } else if let Event::Media { items, traced, .. } = &event {
            self.traces().1.note(items, traced);
        }
        self.state().handle(event);
        self.changed.notify_one();
    }
}
