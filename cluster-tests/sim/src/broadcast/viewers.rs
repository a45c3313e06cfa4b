//! Viewers, and the rules for the frames that they get.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use model::{Class, Epoch, Frame, Position, StreamKey};
use relay::stream::{Event, Item, Output, SubscriptionId};
use relay::{OutputId, PublicationId, Reach};

use super::{BroadcastSimulation, Outcome};

/// Origins and publishers' edges keep 8 s of media. A viewer that was cut off for about as long may
/// miss frames.
const KEPT: Duration = Duration::from_millis(7_500);

/// Bytes of an H.264 header, before the number of a picture.
const HEADER: usize = 5;

/// A picture that contains its publisher and its number there.
pub(super) fn picture(publication: PublicationId, number: u64, class: Class) -> Bytes {
    let mut payload = BytesMut::with_capacity(HEADER + 16);
    let head: [u8; HEADER] = match class {
        Class::Key => [0x17, 1, 0, 0, 0],
        _ => [0x27, 1, 0, 0, 0],
    };
    payload.put_slice(&head);
    payload.put_u64(publication.0);
    payload.put_u64(number);
    payload.freeze()
}

/// The publisher and the number of a picture; `None` for a configuration.
fn numbers(payload: &Bytes) -> Option<(u64, u64)> {
    let (publication, rest) = payload.get(HEADER..)?.split_first_chunk()?;
    let number = rest.first_chunk()?;
    Some((
        u64::from_be_bytes(*publication),
        u64::from_be_bytes(*number),
    ))
}

/// All frames that viewers got.
#[derive(Default)]
pub(super) struct Shown {
    by_position: BTreeMap<(StreamKey, Epoch), BTreeMap<u64, Bytes>>,
    /// The position of each video frame, by its publisher and its number there.
    positions: BTreeMap<(u64, u64), Position>,
}

impl Shown {
    /// A position has one frame, a frame has one position, and the frames of an epoch are its publisher's, without a gap.
    fn check(&mut self, key: &StreamKey, at: Position, frame: &Frame) -> Outcome {
        if let Some(this) = numbers(&frame.payload) {
            let first = *self.positions.entry(this).or_insert(at);
            if first != at {
                return Err(format!("{key}: frame {this:?} is at {first:?} and {at:?}"));
            }
        }
        let frames = self.by_position.entry((key.clone(), at.epoch)).or_default();
        let first = frames
            .entry(at.seq)
            .or_insert_with(|| frame.payload.clone());
        if *first != frame.payload {
            return Err(format!("{key} has two frames at {at:?}"));
        }
        let frame_before = |distance| frames.get(&at.seq.checked_sub(distance)?);
        // A segment boundary has no payload here.
        let before = frame_before(1).and_then(|it| match it.is_empty() {
            true => frame_before(2),
            false => Some(it),
        });
        if let (Some(before), Some(this)) = (before.and_then(numbers), numbers(&frame.payload))
            && (before.0, before.1 + 1) != this
        {
            return Err(format!(
                "{key}: picture {this:?} at {at:?} follows {before:?}"
            ));
        }
        Ok(())
    }
}

/// Events of a stream that a viewer has not handled.
#[derive(Default)]
pub(super) struct Inbox(Mutex<Vec<Event<()>>>);

impl Output<()> for Inbox {
    fn handle(&self, _: SubscriptionId, event: Event<()>) {
        self.0.lock().unwrap().push(event);
    }
}

/// A viewer of one stream at one edge.
pub(super) struct Viewer {
    pub(super) edge: usize,
    pub(super) key: StreamKey,
    pub(super) reach: Reach,
    /// Its number while it is there.
    output: Option<OutputId>,
    inbox: Arc<Inbox>,
    /// The last frame that it got, and when.
    pub(super) last: Option<Position>,
    pub(super) last_at: Duration,
    /// The viewer was told that the stream has ended, and no publish has begun since.
    has_end: bool,
    /// It was told that the stream is published, and not that it is over.
    pub(super) is_live: bool,
    pub(super) frames: u64,
}

impl Viewer {
    pub(super) fn new(edge: usize, key: StreamKey, reach: Reach) -> Self {
        Self {
            reach,
            edge,
            key,
            output: None,
            inbox: Arc::default(),
            last: None,
            last_at: Duration::ZERO,
            has_end: false,
            is_live: false,
            frames: 0,
        }
    }

    /// Handles the events in its inbox.
    pub(super) fn watch(&mut self, shown: &mut Shown, now: Duration) -> Outcome {
        let events = std::mem::take(&mut *self.inbox.0.lock().unwrap());
        for event in events {
            match event {
                Event::Attached { backlog, .. } => {
                    (self.last, self.has_end) = (backlog.head(), false);
                    self.is_live = backlog.head().is_some();
                    self.last_at = now;
                }
                Event::Published => (self.is_live, self.has_end) = (true, false),
                Event::Unpublished => (self.is_live, self.has_end) = (false, true),
                Event::Media { items, .. } => {
                    for item in items.iter() {
                        if let Item::Frame(item) = item {
                            self.check(item.at, now)?;
                            shown.check(&self.key, item.at, &item.frame)?;
                        }
                    }
                }
                Event::Concluded | Event::Behind { .. } | Event::Traced { .. } => {}
            }
        }
        Ok(())
    }

    /// Each frame comes once and in order, and none is missing that was kept.
    fn check(&mut self, at: Position, now: Duration) -> Outcome {
        let silence = now - std::mem::replace(&mut self.last_at, now);
        self.frames += 1;
        if let Some(last) = self.last.replace(at) {
            let (edge, key) = (self.edge, &self.key);
            if self.has_end {
                return Err(format!(
                    "a viewer at e{edge} gets {at:?} of {key} after the notice of its end"
                ));
            }
            if at <= last {
                return Err(format!(
                    "a viewer at e{edge} gets {at:?} of {key} after {last:?}"
                ));
            }
            if at.epoch == last.epoch && at.seq > last.seq + 1 && silence < KEPT {
                return Err(format!(
                    "a viewer at e{edge} gets {at:?} of {key} after {last:?} and {silence:?}"
                ));
            }
        }
        Ok(())
    }
}

impl BroadcastSimulation {
    /// A viewer joins, unless it is there.
    pub(super) fn subscribe(&mut self, viewer: usize) -> Outcome {
        let (output, now) = (OutputId(self.number()), self.instant());
        let viewer = &mut self.viewers[viewer];
        if viewer.output.is_some() {
            return Ok(());
        }
        viewer.output = Some(output);
        viewer.inbox = Arc::default();
        let (edge, key, inbox) = (viewer.edge, viewer.key.clone(), viewer.inbox.clone());
        let placement = &mut self.edges[edge].placement;
        placement.subscribe_with((key, viewer.reach), (output, inbox), None, now);
        self.drain(edge)
    }

    pub(super) fn unsubscribe(&mut self, viewer: usize) -> Outcome {
        let now = self.instant();
        let viewer = &mut self.viewers[viewer];
        let edge = viewer.edge;
        if let Some(output) = viewer.output.take() {
            let placement = &mut self.edges[edge].placement;
            placement.unsubscribe(&viewer.key, output, now);
            viewer.is_live = false;
        }
        self.drain(edge)
    }
}
