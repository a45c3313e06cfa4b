//! One stream inside a shard, and its viewers.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use bytes::Bytes;
use media::limits::MARKS_MAX;
use media::{Backlog, Bookmark, Bookmarks, Marks};
use model::{Position, StreamKey, prefetch};
use node::telemetry::SpanPlace;
use node::telemetry::frames::{self, KeyValue, Passing, figure, wall_micros};
use relay::stream::Item;
use tokio::time::Instant;

use super::image::{Burst, Images};
use super::{Viewer, WatchId};
use edge_cluster::streams::{OutputCharge, Subscription};
use edge_config::limits::TRACED_VIEWERS_MAX;
use edge_observe::trace::Arrival;
use edge_transport::PageFile;

/// A stream that viewers of this shard play.
pub struct WatchedStream {
    key: StreamKey,
    watch: WatchId,
    _subscription: Subscription,
    pub(super) charge: OutputCharge,
    /// Before the stream has sent its backlog, a cursor must not read: it would join an empty one.
    is_attached: Cell<bool>,
    /// Whether a publisher is known.
    pub(super) has_publisher: Cell<bool>,
    /// When viewers are written to; `None` if nothing waits.
    pub(super) flush_at: Cell<Option<Instant>>,
    /// Span context of the publish.
    pub publish: Cell<Option<SpanPlace>>,
    /// When the oldest frame that viewers have not been written was read from its publisher:
    /// microseconds since 1970, or 0.
    ingest_micros: Cell<u64>,
    /// Traced frames that the next flush writes.
    arrivals: RefCell<Vec<Rc<Arrival>>>,
    /// Frames that were traced here.
    traced: Cell<usize>,
    pub(super) store: RefCell<Store>,
    viewers: RefCell<Vec<Rc<dyn Viewer>>>,
}

/// The backlog, and encoded parts of it.
pub(super) struct Store {
    pub(super) backlog: Backlog,
    pub(super) bookmarks: Bookmarks,
    pub(super) images: Images,
    pub(super) bursts: Vec<Burst>,
    /// Takes bursts for many viewers. It exists during a flush, so a shard has one at most.
    pub(super) file: Option<PageFile>,
    /// Frames that viewers are watched for.
    pub(super) traced: Marks<()>,
}

impl Store {
    fn new(backlog: Backlog, bookmarks: Bookmarks) -> Self {
        Self {
            backlog,
            bookmarks,
            images: Images::default(),
            bursts: Vec::with_capacity(1),
            file: None,
            traced: Marks::new(),
        }
    }
}

impl WatchedStream {
    pub(super) fn new(
        key: StreamKey,
        watch: WatchId,
        subscription: Subscription,
        charge: OutputCharge,
    ) -> Self {
        Self {
            key,
            watch,
            _subscription: subscription,
            charge,
            is_attached: Cell::new(false),
            has_publisher: Cell::new(false),
            flush_at: Cell::new(None),
            publish: Cell::new(None),
            ingest_micros: Cell::new(0),
            arrivals: RefCell::default(),
            traced: Cell::new(0),
            store: RefCell::new(Store::new(Backlog::default(), Bookmarks::default())),
            viewers: RefCell::default(),
        }
    }

    /// The stream's name.
    pub const fn key(&self) -> &StreamKey {
        &self.key
    }

    pub(super) const fn watch(&self) -> WatchId {
        self.watch
    }

    pub(super) fn is_attached(&self) -> bool {
        self.is_attached.get()
    }

    /// Whether new viewers get media now. Otherwise they wait for a publisher.
    pub fn is_joinable(&self) -> bool {
        self.store.borrow().backlog.is_joinable()
    }

    /// Whether it has a publisher, who may have sent nothing yet.
    pub fn is_published(&self) -> bool {
        self.has_publisher.get() || self.is_joinable()
    }

    /// Keeps frames for a client that reads the backlog.
    pub(super) fn bookmark(&self) -> Bookmark {
        self.store.borrow().bookmarks.open()
    }

    // ----- events

    /// Takes over the stream's backlog, which holds only what joiners need. Viewers that lag need the
    /// past too.
    pub(super) fn attach(&self, mut backlog: Backlog, publish: Option<SpanPlace>) {
        backlog.set_limits(media::Limits::DEFAULT);
        self.is_attached.set(true);
        self.publish.set(publish);
        let mut store = self.store.borrow_mut();
        *store = Store::new(backlog, std::mem::take(&mut store.bookmarks));
    }

    /// Takes frames. Viewers are written them at the next flush.
    pub(super) fn push(&self, items: &[Item], ingest_micros: u64) {
        if self.ingest_micros.get() == 0 {
            self.ingest_micros.set(ingest_micros);
        }
        let store = &mut *self.store.borrow_mut();
        store.backlog.prefetch();
        self.charge.prefetch();
        prefetch::array(store.bursts.as_ptr(), store.bursts.capacity().min(1));
        self.viewers
            .borrow()
            .last()
            .inspect(|it| prefetch::value(*it));
        store.bookmarks.release(&mut store.backlog);
        for item in items {
            item.add_to(&mut store.backlog);
        }
        store.bursts.clear();
        let tail = store.backlog.tail();
        if self.is_shared() {
            store.images.forget_before(tail);
        } else {
            store.images = Images::default();
        }
        store.traced.forget_before(tail);
    }

    /// The publisher left, and viewers were notified: new ones do not join at what is left.
    pub(super) fn end(&self) {
        self.has_publisher.set(false);
        let mut store = self.store.borrow_mut();
        store.backlog.end();
        store.images = Images::default();
        store.bursts.clear();
        store.traced = Marks::new();
    }

    /// The publisher left, and another may follow: viewers read on to the end, and new ones wait.
    pub(super) fn conclude(&self) {
        self.has_publisher.set(false);
        let mut store = self.store.borrow_mut();
        store.backlog.conclude();
        // A burst may begin where a new viewer would join.
        store.bursts.clear();
    }

    /// Writes to all viewers what their plays find.
    pub(super) fn flush(&self) {
        self.begin_flush();
        self.store.borrow_mut().file = Some(PageFile::default());
        self.visit(Viewer::flush);
        self.store.borrow_mut().file = None;
    }

    // ----- traces

    /// Watches some viewers for traced frames that have arrived.
    pub(super) fn trace(&self, traced: Vec<(Position, Passing)>, edge: &str, shard: usize) {
        let viewers = self.viewers.borrow();
        let mut arrivals = self.arrivals.borrow_mut();
        for (at, passing) in traced.into_iter().take(MARKS_MAX) {
            self.store.borrow_mut().traced.note(at, ());
            let arrival = Rc::new(Arrival {
                at,
                passing,
                flushed: Cell::new(None),
                edge: edge.to_owned(),
                shard,
            });
            // If there are more viewers than can be watched, take others each time.
            let turn = self.traced.replace(self.traced.get().wrapping_add(1));
            let step = viewers.len().div_ceil(TRACED_VIEWERS_MAX).max(1);
            for viewer in viewers.iter().skip(turn % step).step_by(step) {
                viewer.watch(self, &arrival);
            }
            if arrivals.len() == MARKS_MAX {
                arrivals.remove(0);
            }
            arrivals.push(arrival);
        }
    }

    /// Viewers are about to be written to: ends the wait of traced frames.
    fn begin_flush(&self) {
        if self.arrivals.borrow().is_empty() {
            return;
        }
        let now = wall_micros();
        for arrival in self.arrivals.take() {
            let mut passing = arrival.passing;
            frames::pass(
                &mut passing,
                "frame.edge.backlog",
                now,
                vec![
                    KeyValue::new("selvage.edge", arrival.edge.clone()),
                    figure("selvage.shard", arrival.shard),
                    figure("selvage.viewers", self.viewers()),
                    figure("selvage.queue.frames", self.frames_from(arrival.at)),
                ],
            );
            arrival.flushed.set(Some(passing));
        }
    }

    fn frames_from(&self, at: Position) -> u64 {
        let head = self.store.borrow().backlog.head();
        head.map_or(0, |head| (head.seq + 1).saturating_sub(at.seq))
    }

    /// Where a traced frame ends in `written`, if that is one of the current bursts.
    pub(super) fn end_in_burst(&self, at: Position, written: &Bytes) -> Option<usize> {
        let store = self.store.borrow();
        let mut bursts = store.bursts.iter();
        let burst = bursts.find(|burst| burst.is(written))?;
        burst.end_of(at)
    }

    /// Seconds since the publisher's edge read the oldest frame of this flush. The clocks of two edges
    /// may differ; a time in the future counts as now.
    pub(super) fn take_delay(&self) -> Option<f64> {
        let since = self.ingest_micros.replace(0);
        let micros = wall_micros().saturating_sub(since);
        // Fractions of a microsecond are not measured, and a float holds centuries of them.
        #[allow(clippy::cast_precision_loss, reason = "see above")]
        let seconds = micros as f64 / 1e6;
        (since != 0).then_some(seconds)
    }

    // ----- viewers

    /// How many clients play the stream here.
    pub(super) fn viewers(&self) -> usize {
        self.viewers.borrow().len()
    }

    /// Bytes in the backlog.
    pub(super) fn bytes(&self) -> usize {
        self.store.borrow().backlog.bytes()
    }

    /// Adds a client that plays the stream. A client with several plays of it is added once.
    pub fn add(&self, viewer: Rc<dyn Viewer>) {
        self.viewers.borrow_mut().push(viewer);
    }

    /// Removes a client. Returns whether it was the last.
    pub(super) fn remove(&self, viewer: &Rc<impl Viewer>) -> bool {
        let mut viewers = self.viewers.borrow_mut();
        let is_it =
            |other: &Rc<dyn Viewer>| std::ptr::addr_eq(Rc::as_ptr(other), Rc::as_ptr(viewer));
        let Some(at) = viewers.iter().position(is_it) else {
            return false;
        };
        viewers.swap_remove(at);
        viewers.is_empty()
    }

    /// Whether other viewers are likely to need the same bytes.
    pub(super) fn is_shared(&self) -> bool {
        self.viewers.borrow().len() > 1
    }

    /// Visits every viewer, from the last to the first: one that leaves during its visit is replaced by
    /// one that was visited before.
    pub(super) fn visit(&self, visit: impl Fn(Rc<dyn Viewer>)) {
        self.viewers.borrow().last().inspect(|it| it.prefetch());
        for index in (0..self.viewers()).rev() {
            // The state of the next viewer arrives while the kernel writes to this one.
            self.viewers
                .borrow()
                .get(index.wrapping_sub(1))
                .inspect(|it| it.prefetch());
            let viewer = self.viewers.borrow().get(index).cloned();
            if let Some(viewer) = viewer {
                visit(viewer);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::VhostName;
    use relay::{Event, Output, SubscriptionId};

    use super::*;
    use crate::viewers::SourceChange;
    use edge_observe::trace::Spans;

    struct Ignored;

    impl Output<Spans> for Ignored {
        fn handle(&self, _: SubscriptionId, _: Event<Spans>) {}
    }

    /// A viewer that leaves when it is visited, or stays.
    struct Visited {
        stream: Rc<WatchedStream>,
        leaves: bool,
        visits: Cell<usize>,
    }

    impl Viewer for Visited {
        fn flush(self: Rc<Self>) {
            self.visits.set(self.visits.get() + 1);
            if self.leaves {
                self.stream.remove(&self);
            }
        }

        fn handle_source(self: Rc<Self>, _: &WatchedStream, _: SourceChange) {}

        fn watch(&self, _: &WatchedStream, _: &Rc<Arrival>) {}
    }

    #[test]
    fn every_viewer_is_visited_once_though_others_leave_meanwhile() {
        let key = StreamKey::at_path(VhostName::default_vhost(), "live/a").unwrap();
        let (streams, _requests) = edge_cluster::streams::channel();
        let subscription = streams.subscribe(key.clone(), Arc::new(Ignored), None);
        let stream = Rc::new(WatchedStream::new(
            key,
            WatchId(1),
            subscription,
            OutputCharge::free(),
        ));
        let viewers: Vec<_> = [false, true, true, false, true, false, true]
            .into_iter()
            .map(|leaves| {
                Rc::new(Visited {
                    stream: stream.clone(),
                    leaves,
                    visits: Cell::new(0),
                })
            })
            .collect();
        for viewer in &viewers {
            stream.add(viewer.clone());
        }
        stream.visit(Viewer::flush);
        assert!(viewers.iter().all(|viewer| viewer.visits.get() == 1));
        assert_eq!(stream.viewers(), 3);
    }
}
