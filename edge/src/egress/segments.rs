//! Streams that are packed into segments: each once, for all players.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use media::Backlog;
use model::{Position, StreamKey};
use relay::stream::Item;
use relay::{Event, Output, Reach, SubscriptionId};
use segment::Packager;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster::streams::{self, Subscription};
use crate::observe::trace::Spans;

/// All of them. Clones are the same.
#[derive(Clone)]
pub(crate) struct Lives {
    streams: streams::Handle,
    by_key: Arc<Mutex<HashMap<StreamKey, Arc<Live>>>>,
}

/// One stream. It is received while players ask for it.
pub(crate) struct Live {
    packed: Arc<Packed>,
    asked: Mutex<Instant>,
    _subscription: Subscription,
}

/// Written by the stream, read by requests.
struct Packed {
    packager: Mutex<Packager>,
    /// Parts that were finished. Changes when a request may find something new.
    parts: watch::Sender<u64>,
}

/// An edge stops receiving a stream after this time without requests. Players send one every few seconds, and may pause.
const IDLE: Duration = Duration::from_secs(30);

/// As [`IDLE`], for streams that have no segments: nobody publishes them.
const IDLE_ABSENT: Duration = Duration::from_secs(1);

/// Streams at a time. If there are so many, those without segments are forgotten, and then requests for others refused.
const STREAMS_MAX: usize = 4_096;

impl Lives {
    pub(crate) fn new(streams: streams::Handle) -> Self {
        Self {
            streams,
            by_key: Arc::default(),
        }
    }

    /// The stream, which is received from now on; `None` if there are too many.
    pub(crate) fn get(&self, key: &StreamKey) -> Option<Arc<Live>> {
        let mut by_key = lock(&self.by_key);
        if let Some(live) = by_key.get(key) {
            *lock(&live.asked) = Instant::now();
            return Some(live.clone());
        }
        if by_key.len() >= STREAMS_MAX {
            // Requests that wait for them go on.
            by_key.retain(|_, live| live.has_segments());
            if by_key.len() >= STREAMS_MAX {
                return None;
            }
        }
        let packed = Arc::new(Packed {
            packager: Mutex::default(),
            parts: watch::Sender::default(),
        });
        let wanted = (key.clone(), Reach::Past);
        let live = Arc::new(Live {
            _subscription: self.streams.subscribe_with(wanted, packed.clone(), None),
            packed,
            asked: Mutex::new(Instant::now()),
        });
        by_key.insert(key.clone(), live.clone());
        drop(by_key);
        node::task::spawn(forget(self.clone(), key.clone(), live.clone()));
        Some(live)
    }
}

/// Unsubscribes from a stream without requests.
async fn forget(lives: Lives, key: StreamKey, live: Arc<Live>) {
    loop {
        let idle = match live.has_segments() {
            true => IDLE,
            false => IDLE_ABSENT,
        };
        let asked = *lock(&live.asked);
        tokio::time::sleep_until(asked + idle).await;
        let mut by_key = lock(&lives.by_key);
        let is_listed = by_key.get(&key).is_some_and(|it| Arc::ptr_eq(it, &live));
        if !is_listed {
            return;
        }
        // Requests hold the stream while they wait, beside the list and this task.
        let is_awaited = Arc::strong_count(&live) > 2;
        if is_awaited {
            *lock(&live.asked) = Instant::now();
        } else if *lock(&live.asked) == asked {
            by_key.remove(&key);
            return;
        }
    }
}

impl Live {
    fn has_segments(&self) -> bool {
        self.look(Packager::newest).is_some()
    }

    /// Looks at the segments.
    pub(crate) fn look<R>(&self, look: impl Fn(&Packager) -> R) -> R {
        look(&lock(&self.packed.packager))
    }

    /// Waits until `look` finds something; `None` if it does not in time.
    pub(crate) async fn wait<R>(
        &self,
        patience: Duration,
        look: impl Fn(&Packager) -> Option<R>,
    ) -> Option<R> {
        let mut parts = self.packed.parts.subscribe();
        let found = async {
            loop {
                parts.mark_unchanged();
                if let Some(found) = self.look(&look) {
                    return Some(found);
                }
                parts.changed().await.ok()?;
            }
        };
        tokio::time::timeout(patience, found).await.ok().flatten()
    }
}

impl Output<Spans> for Packed {
    /// Packs frames at once, which returns their credit.
    fn handle(&self, _: SubscriptionId, event: Event<Spans>) {
        let mut packager = lock(&self.packager);
        match event {
            Event::Attached { backlog, .. } => read_past(&mut packager, &backlog),
            Event::Media { items, .. } => {
                for item in items.iter() {
                    match item {
                        Item::InForce(_, frame) => packager.prime(frame),
                        Item::Frame(frame) => packager.push(frame.at, &frame.frame),
                    }
                }
            }
            Event::Concluded | Event::Unpublished => packager.end(),
            Event::Behind { next } => packager.wait_for(next),
            Event::Published | Event::Traced { .. } => {}
        }
        let parts = packager.parts();
        drop(packager);
        self.parts.send_if_modified(|before| {
            let has_new = *before != parts;
            *before = parts;
            has_new
        });
    }
}

/// Packs what the stream has already.
fn read_past(packager: &mut Packager, backlog: &Backlog) {
    for frame in backlog.in_force_at_tail() {
        packager.prime(frame);
    }
    let (Some(tail), Some(head)) = (backlog.tail(), backlog.head()) else {
        return;
    };
    for seq in tail.seq..=head.seq {
        let at = Position { seq, ..tail };
        if let Some(frame) = backlog.get(at) {
            packager.push(at, &frame.frame);
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
