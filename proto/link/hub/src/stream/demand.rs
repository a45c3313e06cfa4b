//! What an origin with many streams still needs of a publish.
//!
//! Edges confirm each segment boundary that they receive. The backlog here and the replay at the publisher's edge then keep only
//! the frames from the oldest unconfirmed segment on. If a link hangs, confirmations stop, and both grow to their limits.

use model::Position;

use super::subscriber::Subscriber;
use super::{HolderState, OnLink, Stream, SubscriberId};

/// What the origin still needs of a publish. It is sent to the publisher's edge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    /// All subscribers have the frames before this position.
    pub from: Position,
    /// No edge subscribes to the stream.
    pub is_unwatched: bool,
    /// The stream's only subscription for viewers, if it is on the publisher's link.
    pub only_subscription: Option<u32>,
}

impl Stream {
    /// Notes that the subscriber's edge has received all frames earlier than `before`.
    pub fn confirm(&mut self, by: SubscriberId, before: Position) {
        if let Some(subscriber) = self.subscribers.get_mut(&by) {
            subscriber.received = Some(before);
        }
    }

    /// Releases the frames that nobody needs, if the origin `has_many` streams. Returns the publication and its demand, if
    /// that has changed. Takes time for each subscriber.
    pub fn review_demand(&mut self, has_many: bool) -> Option<(OnLink, Demand)> {
        let serial = self.serial_behind().saturating_sub(1);
        let holder = self.holder.as_mut();
        let holder = holder.filter(|it| it.state == HolderState::Live)?;
        let last = self.incarnations.back_mut()?;
        let (epoch, tail) = (last.epoch, last.backlog.tail()?);
        if has_many && tail.seq >= last.awaited_before {
            let lacking = |it: &Subscriber| match (it.output.is_link(), it.past_ms) {
                (true, 0) => it.received.filter(|at| at.epoch == epoch).map(|at| at.seq),
                (false, _) if it.has_past => it.needs(serial),
                (true | false, _) => None,
            };
            let boundary = last.backlog.boundary().map(|it| it.seq);
            let needed =
                (self.subscribers.values().map(|it| lacking(it))).fold(boundary, Option::min);
            last.needed_from = last.needed_from.max(needed.unwrap_or(0));
        }
        let seq = last.needed_from;
        let mut edges = self
            .subscribers
            .iter()
            .filter(|(_, it)| it.output.is_link());
        let first = edges.next().map(|(by, _)| by);
        let only = first
            .filter(|by| has_many && by.output == holder.by.link.into() && edges.next().is_none());
        let demand = Demand {
            from: Position { epoch, seq },
            is_unwatched: has_many && first.is_none(),
            only_subscription: only.map(|by| by.id),
        };
        last.backlog.release(demand.from);
        if only.is_some() {
            // With local delivery, the next push is half a second away.
            last.backlog.evict();
        }
        let is_news = match holder.demand {
            Some(told) => told != demand,
            None => seq > 0 || demand.is_unwatched || only.is_some(),
        };
        is_news.then(|| (holder.by, *holder.demand.insert(demand)))
    }
}
