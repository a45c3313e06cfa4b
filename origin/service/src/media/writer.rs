//! The writing half of a link: control messages first, then batches of frames from all
//! subscriptions.
//!
//! The transport pulls it. While an edge's flow control window is closed, nothing is read from the
//! backlogs.

use std::collections::VecDeque;
use std::sync::Arc;

use fabric::v1::source::State;
use fabric::v1::{self, ToEdge, to_edge::Body};
use fabric::{BATCH_BYTES, BATCH_FRAMES_MAX, convert};
use model::{Epoch, Frame, OriginId, Position, Sequenced};
use node::telemetry::SpanPlace;
use node::telemetry::frames::{self, KeyValue, Passing, figure, wall_micros};
use tokio_stream::Stream;
use tonic::Status;

use hub::Hub;
use hub::limits::{FRAME_OVERHEAD, QUANTUM};
use hub::outbox::{LinkEnd, Next, Outbox};
use hub::stream::{LinkId, Output as _, SharedStream, Sink, SubscriberId, Turn};

/// Traced frames that a link remembers. All subscriptions of a stream are read at about the same time.
const BRANCHES_KEPT: usize = 16;

/// See the [module](self).
pub(super) struct Writer {
    id: OriginId,
    hub: Arc<Hub>,
    link: LinkId,
    outbox: Arc<Outbox>,
    assembly: Assembly,
    /// For the last traced frames, the hop to this origin and the branch below it. An edge with viewers of both RTMP
    /// and HLS subscribes twice for a moment.
    branches: VecDeque<(SpanPlace, SpanPlace)>,
    done: bool,
}

impl Writer {
    pub(super) fn new(id: OriginId, hub: Arc<Hub>, link: LinkId, outbox: Arc<Outbox>) -> Self {
        Self {
            id,
            hub,
            link,
            outbox,
            assembly: Assembly::default(),
            branches: VecDeque::new(),
            done: false,
        }
    }

    pub(super) fn into_stream(self) -> impl Stream<Item = Result<ToEdge, Status>> + Send {
        futures_util::stream::unfold(self, |mut writer| async move {
            let next = writer.next().await?;
            Some((next, writer))
        })
    }

    /// The next message, or `None` at the end.
    async fn next(&mut self) -> Option<Result<ToEdge, Status>> {
        while !self.done {
            if let Some(mut body) = self.assembly.out.pop_front() {
                if let Body::Frames(batch) = &mut body
                    && !batch.traces.is_empty()
                {
                    self.record_departure(batch);
                }
                return Some(Ok(ToEdge { body: Some(body) }));
            }
            match self.outbox.next() {
                Next::Control(body) => return Some(Ok(ToEdge { body: Some(body) })),
                Next::Read(id, stream) => self.assemble(id, stream),
                Next::Nothing => self.outbox.filled().await,
                Next::End(LinkEnd::Closed) => self.done = true,
                Next::End(LinkEnd::Error(error)) => {
                    self.done = true;
                    return Some(Err(fabric::status::of(&error)));
                }
                Next::End(LinkEnd::Broken { code, message }) => {
                    self.done = true;
                    return Some(Err(Status::new(code.into(), message)));
                }
            }
        }
        None
    }

    /// Records that traced frames leave the backlog for the transport.
    fn record_departure(&mut self, batch: &mut v1::Frames) {
        let now = wall_micros();
        let edge = self.hub.links().edge_of(self.link);
        let edge = edge.map_or_else(String::new, |edge| edge.to_string());
        for trace in &mut batch.traces {
            let Some((mut passing, behind)) = self.assembly.traced.pop_front() else {
                return;
            };
            passing.parent = self.branch(&passing, &edge, now);
            frames::pass(
                &mut passing,
                "frame.origin.backlog",
                now,
                vec![
                    KeyValue::new("selvage.owner", self.id.to_string()),
                    KeyValue::new("selvage.edge", edge.clone()),
                    figure("selvage.queue.frames", behind),
                    figure("selvage.queue.batches", self.assembly.out.len()),
                ],
            );
            trace.traceparent = passing.parent.text();
            trace.until_micros = passing.until_micros;
        }
    }

    /// The span above the way of a frame to this edge.
    fn branch(&mut self, passing: &Passing, edge: &str, now: u64) -> SpanPlace {
        if let Some((_, known)) = self.branches.iter().find(|(of, _)| *of == passing.parent) {
            return *known;
        }
        let branch = frames::branch(passing, edge, now);
        self.branches.truncate(BRANCHES_KEPT - 1);
        self.branches.push_front((passing.parent, branch));
        branch
    }

    /// Reads from the ready subscriptions in turn until a batch is full or none is left. A
    /// subscription that has more goes to the end of the queue.
    fn assemble(&mut self, id: u32, stream: Arc<SharedStream>) {
        let mut next = Some((id, stream));
        while let Some((id, stream)) = next {
            let by = SubscriberId {
                output: self.link.into(),
                id,
            };
            match self.hub.read(&stream, by, QUANTUM, &mut self.assembly) {
                Turn::More => self.outbox.ready(id),
                Turn::Done => {}
            }
            next = if self.assembly.is_full() {
                None
            } else {
                self.outbox.next_ready()
            };
        }
        self.assembly.finish();
        let counters = self.hub.counters();
        let counted = std::mem::take(&mut self.assembly.counted);
        counters.frames_out.add(counted.frames);
        counters.bytes_out.add(counted.bytes);
        counters.frames_skipped.add(counted.skipped);
        counters.batches_out.add(counted.batches);
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.outbox.end(LinkEnd::Closed);
    }
}

/// Assembles messages from what is read.
#[derive(Default)]
struct Assembly {
    /// Complete messages, in order.
    out: VecDeque<Body>,
    /// The open batch.
    frames: Vec<v1::Frame>,
    /// The traced frames in it.
    traces: Vec<v1::FrameTrace>,
    /// All traced frames that are not sent, each with the number of frames behind it.
    traced: VecDeque<(Passing, u64)>,
    /// The oldest time of receipt in the open batch, or 0 if unknown.
    ingest_micros: u64,
    /// Bytes that were read since the transport asked, about as they are on the wire.
    size: usize,
    counted: Counted,
}

#[derive(Default)]
struct Counted {
    frames: u64,
    bytes: u64,
    skipped: u64,
    batches: u64,
}

/// Messages assembled before the transport is asked again, so that they do not pile up here when
/// the sources of a thousand subscriptions change at once.
const MESSAGES_MAX: usize = 64;

impl Assembly {
    fn is_full(&self) -> bool {
        self.size >= BATCH_BYTES
            || self.frames.len() >= BATCH_FRAMES_MAX
            || self.out.len() >= MESSAGES_MAX
    }

    fn push(&mut self, frame: v1::Frame) {
        self.counted.frames += 1;
        self.counted.bytes += frame.payload.len() as u64;
        self.size += frame.payload.len() + FRAME_OVERHEAD;
        self.frames.push(frame);
    }

    fn close_batch(&mut self) {
        if !self.frames.is_empty() {
            #[expect(clippy::drain_collect, reason = "the open batch keeps its memory")]
            let frames = self.frames.drain(..).collect();
            let ingest_micros = std::mem::take(&mut self.ingest_micros);
            self.counted.batches += 1;
            self.out.push_back(Body::Frames(v1::Frames {
                frames,
                ingest_micros,
                traces: std::mem::take(&mut self.traces),
            }));
        }
    }

    fn push_source(&mut self, source: v1::Source) {
        // Frames that were read before it are sent before it.
        self.close_batch();
        self.out.push_back(Body::Source(source));
    }

    fn finish(&mut self) {
        self.close_batch();
        self.size = 0;
    }
}

impl Sink for Assembly {
    fn published(&mut self, id: u32, next: Position, trace: Option<SpanPlace>) {
        self.push_source(v1::Source {
            id,
            state: State::Published.into(),
            epoch: next.epoch.0,
            traceparent: trace.map_or_else(String::new, |place| place.text()),
            lost: false,
            frames: next.seq,
            granted: 0,
        });
    }

    fn completes(&mut self, _id: u32, granted: Epoch) {
        if let Some(Body::Source(source)) = self.out.back_mut() {
            source.granted = granted.0;
        }
    }

    fn source(&mut self, id: u32, state: State, epoch: Epoch, lost: bool) {
        self.push_source(v1::Source {
            id,
            state: state.into(),
            epoch: epoch.0,
            lost,
            ..v1::Source::default()
        });
    }

    fn in_force(&mut self, id: u32, seq: u64, frame: &Frame) {
        self.push(convert::in_force(id, seq, frame));
    }

    fn frame(&mut self, id: u32, frame: &Sequenced, ingest_micros: u64) {
        self.ingest_micros = match (self.ingest_micros, ingest_micros) {
            (0, known) | (known, 0) => known,
            (one, other) => one.min(other),
        };
        self.push(convert::sequenced(id, frame));
    }

    fn traced(&mut self, id: u32, frame: &Sequenced, passing: &Passing, behind: u64) {
        self.traces.push(v1::FrameTrace {
            id,
            seq: frame.at.seq,
            // Set at its departure.
            traceparent: String::new(),
            read_micros: passing.read_micros,
            until_micros: passing.until_micros,
        });
        self.traced.push_back((*passing, behind));
    }

    fn skipped(&mut self, _id: u32, frames: u64) {
        self.counted.skipped += frames;
    }
}
