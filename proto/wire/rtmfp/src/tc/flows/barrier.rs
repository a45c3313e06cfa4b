//! Flow Synchronization (RFC 7425 §5.2): flows that wait for each other.
//!
//! A flow that reaches a barrier is suspended until as many flows as the barrier requires have
//! reached it. Messages that it has already delivered are buffered here. A barrier that can no
//! longer be reached, because a flow has ended, opens at once. Others open after a timeout,
//! because the far end may count flows that never arrive.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::flow::ReceiveId;

/// The maximum time that flows wait for each other. The flows of a stream are sent at the same
/// time, and a lost packet is retransmitted within this.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// A message, and when its first fragment arrived.
type Kept = (Bytes, Instant);

#[derive(Debug)]
struct Barrier {
    count: usize,
    come: BTreeSet<ReceiveId>,
    until: Instant,
}

/// The barriers of one connection. There are at most as many as flows, because each has a
/// waiting flow.
#[derive(Debug, Default)]
pub(super) struct Barriers {
    open_after: BTreeMap<u32, Barrier>,
    /// Waiting flows, and the messages that they have delivered since.
    kept: BTreeMap<ReceiveId, VecDeque<Kept>>,
}

impl Barriers {
    /// Whether a flow is waiting.
    pub(super) fn holds(&self, flow: ReceiveId) -> bool {
        self.kept.contains_key(&flow)
    }

    /// Buffers a message of a waiting flow, with the arrival of its first fragment.
    pub(super) fn keep(&mut self, flow: ReceiveId, message: Bytes, began: Instant) {
        if let Some(kept) = self.kept.get_mut(&flow) {
            kept.push_back((message, began));
        }
    }

    /// Handles a flow that reached the barrier `id` of `count` flows. It waits, unless it was
    /// the last: see [`Self::poll_opened`].
    pub(super) fn come(&mut self, flow: ReceiveId, id: u32, count: u32, now: Instant) {
        let barrier = self.open_after.entry(id).or_insert(Barrier {
            count: 0,
            come: BTreeSet::new(),
            until: now + WAIT_MAX,
        });
        barrier.count = usize::try_from(count).unwrap_or(usize::MAX);
        barrier.come.insert(flow);
        self.kept.entry(flow).or_default();
    }

    /// Returns the flows of a barrier that opens, with their buffered messages. `flows` are all
    /// open flows.
    pub(super) fn poll_opened<'a>(
        &mut self,
        flows: impl Iterator<Item = &'a ReceiveId> + Clone,
        now: Instant,
    ) -> Option<Vec<(ReceiveId, VecDeque<Kept>)>> {
        let opens = |barrier: &Barrier| {
            let others = flows.clone().filter(|flow| !barrier.come.contains(flow));
            barrier.come.len() >= barrier.count
                || barrier.come.len() + others.count() < barrier.count
                || barrier.until <= now
        };
        let id = self.open_after.iter().find(|(_, barrier)| opens(barrier));
        let id = id.map(|(id, _)| *id)?;
        let barrier = self.open_after.remove(&id)?;
        let freed = barrier.come.into_iter();
        Some(
            freed
                .filter_map(|flow| Some((flow, self.kept.remove(&flow)?)))
                .collect(),
        )
    }
}
