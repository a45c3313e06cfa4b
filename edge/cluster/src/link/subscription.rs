//! Frames of subscriptions: from a link's batches to their streams, and the credit for them.

use std::sync::Arc;

use fabric::limits::BATCH_TRACES_MAX;
use fabric::v1;
use fabric::{Arrival, Owed};
use model::{Epoch, Position, Sequenced, prefetch};
use node::failure::Failure;
use node::moderation;
use node::telemetry::SpanPlace;
use node::telemetry::frames::{self, KeyValue, Passing, figure, wall_micros};
use parking_lot::{Mutex, MutexGuard};
use relay::stream::Item;

use super::traffic::{Ends, Routes};
use super::{Command, LinkHandle, Stream};

/// A subscription on this link.
pub(super) struct Subscription {
    pub(super) stream: Arc<Stream>,
    /// The span of the request.
    pub(super) span: Option<SpanPlace>,
    /// What the origin reported last. The frames that follow have this epoch.
    pub(super) epoch: Epoch,
    pub(super) debt: Arc<Debt>,
}

/// Splits a batch by subscription, and pushes each part into its stream.
pub(super) fn deliver(batch: v1::Frames, routes: &Routes, ends: &Ends) -> Result<(), Failure> {
    let v1::Frames {
        frames,
        ingest_micros,
        traces,
    } = batch;
    moderation::count(frames.len());
    let arrived = arrived(traces, frames.len(), ends);
    let now = tokio::time::Instant::now().into();
    // Origins send the frames of one subscription together.
    for run in frames.chunk_by(|one, next| one.id == next.id) {
        if let Some(route) = routes.subscriptions.get(&run[0].id) {
            prefetch::value(&*route.stream);
            prefetch::value(&*route.debt);
        }
    }
    let (mut frames, mut items) = (frames.into_iter(), Vec::new());
    while let Some(id) = frames.as_slice().first().map(|frame| frame.id) {
        let route = routes
            .subscriptions
            .get(&id)
            .map(|it| (&it.stream, it.epoch, it.debt.clone()));
        items.clear();
        let mut bytes = 0;
        let run = frames
            .as_slice()
            .iter()
            .take_while(|it| it.id == id)
            .count();
        items.reserve(run);
        for wire in frames.by_ref().take(run) {
            bytes += wire.payload.len();
            let epoch = route
                .as_ref()
                .map_or(Epoch::default(), |(_, epoch, _)| *epoch);
            items.push(match fabric::convert::arrival(wire)? {
                Arrival::InForce { seq, frame } => Item::InForce(Position { epoch, seq }, frame),
                Arrival::Numbered { seq, frame } => Item::Frame(Sequenced {
                    at: Position { epoch, seq },
                    frame,
                }),
            });
        }
        // Frames of an ended subscription are dropped.
        if let Some((stream, epoch, debt)) = route {
            debt.receive(bytes)?;
            if let Some(boundary) = items.iter().rev().find_map(Item::boundary) {
                let confirmation = v1::Credit::confirming(id, boundary);
                debt.link.send(Command::Credit(confirmation));
            }
            let credit: Arc<dyn Send + Sync> = Arc::new(Returned { bytes, debt });
            let traced = arrived.iter().filter(|(to, ..)| *to == id);
            let traced = traced.map(|(_, seq, passing)| {
                let at = Position { epoch, seq: *seq };
                (at, *passing)
            });
            stream.push(
                items.drain(..),
                traced.collect(),
                ingest_micros,
                &credit,
                now,
            );
        }
    }
    Ok(())
}

/// The traced frames of a batch: subscription, frame number and trace.
fn arrived(traces: Vec<v1::FrameTrace>, batch: usize, ends: &Ends) -> Vec<(u32, u64, Passing)> {
    if traces.is_empty() {
        return Vec::new();
    }
    let now = wall_micros();
    let arrived = traces.into_iter().take(BATCH_TRACES_MAX);
    let arrived = arrived.filter_map(|trace| {
        let times = (trace.read_micros, trace.until_micros);
        let mut passing = Passing::received(&trace.traceparent, times, now)?;
        frames::pass(
            &mut passing,
            "frame.hop.edge",
            now,
            vec![
                KeyValue::new("selvage.owner", ends.origin.to_string()),
                KeyValue::new("selvage.edge", ends.edge.to_string()),
                figure("selvage.batch.frames", batch),
            ],
        );
        Some((trace.id, trace.seq, passing))
    });
    arrived.collect()
}

/// Bytes of a subscription that have arrived and whose credit has not been returned.
pub(super) struct Debt {
    id: u32,
    link: LinkHandle,
    state: Mutex<Balance>,
}

struct Balance {
    /// Bytes that an output has not taken.
    waiting: u64,
    owed: Owed,
}

impl Debt {
    pub(super) fn new(id: u32, link: LinkHandle) -> Self {
        let balance = Balance {
            waiting: 0,
            owed: Owed::new(fabric::LINK_CREDIT),
        };
        Self {
            id,
            link,
            state: Mutex::new(balance),
        }
    }

    fn state(&self) -> MutexGuard<'_, Balance> {
        self.state.lock()
    }

    /// Counts bytes that have arrived, and limits what waits for the outputs.
    fn receive(&self, bytes: usize) -> Result<(), Failure> {
        let mut state = self.state();
        state.waiting += bytes as u64;
        if state.waiting > OUTSTANDING_MAX {
            return Err("the origin sends more than it has credit for".into());
        }
        Ok(())
    }

    /// All outputs have taken bytes.
    fn release(&self, bytes: usize) {
        let mut state = self.state();
        state.waiting -= bytes as u64;
        // It fails if more is returned than may arrive, which `receive` has checked.
        let _ = state.owed.receive(bytes);
        if let Some(bytes) = state.owed.take_due() {
            self.link
                .send(Command::Credit(v1::Credit::of(self.id, bytes)));
        }
    }
}

/// What a correct origin can have in flight: its credit, the frame that crosses it, and the quarter of
/// the credit that is returned late.
const OUTSTANDING_MAX: u64 = 2 * fabric::LINK_CREDIT + fabric::limits::FRAME_PAYLOAD_MAX as u64;

/// Returns credit when the last output has dropped it.
struct Returned {
    bytes: usize,
    debt: Arc<Debt>,
}

impl Drop for Returned {
    fn drop(&mut self) {
        self.debt.release(self.bytes);
    }
}
