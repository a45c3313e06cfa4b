//! The viewers' edge: when a traced frame is written to the viewers that are watched for it.

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;

use media::limits::MARKS_MAX;
use model::Position;
use node::telemetry::frames::{KeyValue, Outcome, Passing, figure, hop, wall_micros};
use node::telemetry::has_client_addresses;
use rtmp::StreamId;

use crate::metrics::Protocol;

/// A traced frame that arrived at a shard.
#[derive(Debug)]
pub struct Arrival {
    pub at: Position,
    /// When it arrived at the edge.
    pub passing: Passing,
    /// When the shard began to write it to its viewers. Viewers whose clients send something
    /// or whose sockets have room again are written to earlier.
    pub flushed: Cell<Option<Passing>>,
    /// The edge's name.
    pub edge: String,
    /// The shard's index.
    pub shard: usize,
}

impl Arrival {
    /// The hop before, for a viewer that reads the frame now.
    fn last_hop(&self) -> Passing {
        self.flushed.get().unwrap_or(self.passing)
    }
}

/// The traced frames that one client is watched for: none for nearly all clients.
#[derive(Debug, Default)]
pub struct Watch(Vec<Entry>);

#[derive(Debug)]
struct Entry {
    arrival: Rc<Arrival>,
    /// The client's number, protocol and address.
    client: (u64, Protocol, IpAddr),
    stream: StreamId,
    /// Once the frame is queued: bytes up to its last one that the socket has not taken.
    left: Option<usize>,
    /// When the frame was queued: frames that the viewer had still to read, and queued bytes.
    lag: (u64, usize),
    /// The hop before the write, once the frame is queued.
    from: Option<Passing>,
    is_over: bool,
}

impl Watch {
    /// Whether the client is watched for no frame.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Watches a client for a frame of what it plays on a message stream.
    pub fn add(&mut self, arrival: Rc<Arrival>, client: (u64, Protocol, IpAddr), stream: StreamId) {
        if self.0.len() == MARKS_MAX {
            let mut oldest = self.0.remove(0);
            oldest.end(Outcome::Failed("the viewer is too far behind"));
        }
        self.0.push(Entry {
            arrival,
            client,
            stream,
            left: None,
            lag: (0, 0),
            from: None,
            is_over: false,
        });
    }

    /// The viewer on `stream` has read up to `next` and lags `lag` frames. What it read is queued
    /// behind `queued` bytes; `end` finds where in it a frame ends.
    pub fn read(
        &mut self,
        stream: StreamId,
        next: Option<Position>,
        (lag, queued): (u64, usize),
        end: impl Fn(Position) -> Option<usize>,
    ) {
        let is_passed = |at: Position| next.is_some_and(|next| next > at);
        self.0.retain_mut(|entry| {
            if entry.stream != stream || entry.left.is_some() || !is_passed(entry.arrival.at) {
                return true;
            }
            entry.lag = (lag, queued);
            entry.from = Some(entry.arrival.last_hop());
            match end(entry.arrival.at) {
                Some(end) => {
                    entry.left = Some(queued + end);
                    true
                }
                None => {
                    entry.end(Outcome::Failed("the viewer skipped the frame"));
                    false
                }
            }
        });
    }

    /// The client has taken queued bytes.
    pub fn written(&mut self, bytes: usize) {
        self.0.retain_mut(|entry| match entry.left {
            Some(left) if left <= bytes => {
                entry.end(Outcome::Done);
                false
            }
            Some(left) => {
                entry.left = Some(left - bytes);
                true
            }
            None => true,
        });
    }

    /// The play on `stream` is over: frames that it has not read fail.
    pub fn end_play(&mut self, stream: StreamId) {
        self.0
            .retain(|entry| entry.stream != stream || entry.left.is_some());
    }

    /// The client pauses, or changes what it receives of `stream`: frames that it has not read are
    /// no longer expected.
    pub fn forget_unread(&mut self, stream: StreamId) {
        self.0.retain_mut(|entry| {
            let stays = entry.stream != stream || entry.left.is_some();
            entry.is_over |= !stays;
            stays
        });
    }
}

impl Entry {
    fn end(&mut self, outcome: Outcome) {
        self.is_over = true;
        let Arrival {
            passing,
            edge,
            shard,
            ..
        } = &*self.arrival;
        let now = wall_micros();
        let mut attributes = vec![
            KeyValue::new("selvage.edge", edge.clone()),
            figure("selvage.shard", *shard),
            figure("selvage.viewer.client", self.client.0),
            KeyValue::new("network.protocol.name", self.client.1.name()),
            figure("selvage.viewer.lag.frames", self.lag.0),
            figure("selvage.viewer.waiting.bytes", self.lag.1),
            figure(
                "selvage.frame.delay_us",
                now.saturating_sub(passing.read_micros),
            ),
        ];
        if has_client_addresses() {
            attributes.push(KeyValue::new("client.address", self.client.2.to_string()));
        }
        if let Outcome::Failed(_) = outcome {
            attributes.push(KeyValue::new("error.type", "not_delivered"));
        }
        let from = self.from.unwrap_or_else(|| self.arrival.last_hop());
        let times = (from.until_micros, now);
        hop(
            from.parent,
            "frame.viewer.write",
            times,
            attributes,
            outcome,
        );
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        if !self.is_over {
            self.end(Outcome::Failed("the viewer left"));
        }
    }
}

#[cfg(test)]
mod tests {
    use model::Epoch;
    use node::telemetry::SpanPlace;

    use super::*;

    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn at(seq: u64) -> Position {
        let epoch = Epoch(1);
        Position { epoch, seq }
    }

    fn add(watch: &mut Watch, seq: u64) {
        let passing = Passing {
            parent: SpanPlace::parse(TRACE.as_bytes()).unwrap(),
            read_micros: 1,
            until_micros: 2,
        };
        let arrival = Rc::new(Arrival {
            at: at(seq),
            passing,
            flushed: Cell::new(None),
            edge: "edge-0".into(),
            shard: 0,
        });
        watch.add(
            arrival,
            (7, Protocol::Rtmp, [192, 0, 2, 7].into()),
            StreamId(1),
        );
    }

    fn left(watch: &Watch) -> Vec<Option<usize>> {
        watch.0.iter().map(|entry| entry.left).collect()
    }

    #[test]
    fn a_frame_is_written_with_its_own_last_byte() {
        let mut watch = Watch::default();
        add(&mut watch, 5);
        watch.read(StreamId(1), Some(at(5)), (0, 100), |_| None);
        assert_eq!(left(&watch), [None], "it is not read yet");
        watch.read(StreamId(2), Some(at(9)), (0, 100), |_| None);
        assert_eq!(left(&watch), [None], "another stream");
        watch.read(StreamId(1), Some(at(8)), (0, 100), |_| Some(50));
        assert_eq!(left(&watch), [Some(150)]);
        watch.written(149);
        assert_eq!(left(&watch), [Some(1)]);
        watch.written(1);
        assert!(watch.is_empty());
    }

    #[test]
    fn a_viewer_that_skips_a_frame_or_lags_too_far_is_watched_no_more() {
        let mut watch = Watch::default();
        add(&mut watch, 5);
        watch.read(StreamId(1), Some(at(60)), (0, 0), |_| None);
        assert!(watch.is_empty());
        for seq in 0..10 {
            add(&mut watch, seq);
        }
        assert_eq!(watch.0.len(), MARKS_MAX);
        watch.forget_unread(StreamId(1));
        assert!(watch.is_empty());
        add(&mut watch, 5);
        watch.end_play(StreamId(2));
        assert!(!watch.is_empty(), "another stream");
        watch.end_play(StreamId(1));
        assert!(watch.is_empty());
    }
}
