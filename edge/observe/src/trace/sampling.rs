//! The publisher's edge: which frames are traced, and how they leave.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Instant;

use model::{EdgeId, OriginId, Position, StreamKey};
use node::telemetry::frames::{KeyValue, Outcome, Passing, Root, figure, hop};
use node::telemetry::{SpanPlace, is_traced};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use edge_config::limits::{TRACE_INTERVAL, TRACE_REQUESTS_MAX};

/// How an edge traces frames.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The edge's name, an attribute of its spans.
    pub edge: EdgeId,
    /// Every how many key frames one is traced; 0 for none.
    pub every: u32,
}

/// A request of an operator to trace the next key frames of a stream.
#[derive(Clone, Debug)]
pub struct Request {
    /// How many.
    pub frames: u32,
    /// Receives the ID of each trace.
    pub reply: mpsc::UnboundedSender<String>,
}

/// Samples the key frames of one publish.
#[derive(Debug)]
pub struct Sampler {
    settings: Settings,
    /// Key frames up to and including the next one that is due.
    left: u32,
    /// When a key frame was last sampled without a request.
    last_regular: Option<Instant>,
    requests: VecDeque<Request>,
    /// The newest trace.
    last: Option<SpanPlace>,
    /// The newest trace from before the origin changed, until the next trace links to it.
    before: Option<SpanPlace>,
}

impl Sampler {
    /// `seed` shifts the sampled frames, so that streams that begin together are not traced together.
    pub fn new(settings: Settings, seed: u64) -> Self {
        let phase = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let phase = u32::try_from(phase).unwrap_or_default();
        Self {
            left: phase
                .checked_rem(settings.every)
                .map_or(0, |phase| phase + 1),
            settings,
            last_regular: None,
            requests: VecDeque::new(),
            last: None,
            before: None,
        }
    }

    /// Adds a request. Returns false if there are too many.
    pub fn request(&mut self, request: Request) -> bool {
        self.drop_abandoned();
        let accepted = self.requests.len() < TRACE_REQUESTS_MAX && request.frames > 0;
        if accepted {
            self.requests.push_back(request);
        }
        accepted
    }

    /// Whether frames may be sampled, so that the time of each read must be known.
    pub fn is_active(&self) -> bool {
        (self.settings.every > 0 || !self.requests.is_empty()) && is_traced()
    }

    /// Whether the next key frame is traced. To be called once for each.
    pub fn sample(&mut self) -> bool {
        let regular = self.settings.every > 0 && {
            self.left = self.left.saturating_sub(1);
            self.left == 0
        };
        if regular {
            self.left = self.settings.every;
        }
        // The publisher decides how many key frames there are; it must not decide how many traces.
        let regular = regular && {
            let now = Instant::now();
            let early = |last: Instant| now.saturating_duration_since(last) < TRACE_INTERVAL;
            let due = !self.last_regular.is_some_and(early);
            if due {
                self.last_regular = Some(now);
            }
            due
        };
        if !self.requests.is_empty() {
            self.drop_abandoned();
        }
        (regular || !self.requests.is_empty()) && is_traced()
    }

    fn drop_abandoned(&mut self) {
        self.requests.retain(|request| !request.reply.is_closed());
    }

    /// Another origin carries the publish: the next trace links to the last one.
    pub fn change_origin(&mut self) {
        self.before = self.last.take().or_else(|| self.before.take());
    }

    /// Begins the trace of an accepted frame. `publish` is the span of the publish.
    pub fn begin(
        &mut self,
        frame: &PublishedFrame<'_>,
        publish: Option<SpanPlace>,
    ) -> Option<Sample> {
        let PublishedFrame {
            key,
            at,
            bytes,
            read_micros,
            accepted_micros,
        } = *frame;
        let edge = self.settings.edge.to_string();
        let mut attributes = vec![
            KeyValue::new("selvage.stream.key", key.to_string()),
            KeyValue::new("selvage.stream.path", key.path()),
            KeyValue::new("selvage.edge", edge.clone()),
            figure("selvage.epoch", at.epoch.0),
            figure("selvage.frame.seq", at.seq),
            figure("selvage.frame.bytes", bytes),
        ];
        let before = self.before.take();
        if before.is_some() {
            attributes.push(KeyValue::new("selvage.publish.reattached", true));
        }
        let links = before.into_iter().chain(publish);
        let read_micros = read_micros.min(accepted_micros);
        let root = Root::begin(read_micros, attributes, links)?;
        let place = root.place();
        self.last = Some(place);
        if let Some(request) = self.requests.front_mut() {
            // The operator may have gone.
            let _ = request.reply.send(place.trace_id());
            request.frames -= 1;
            if request.frames == 0 {
                self.requests.pop_front();
            }
        }
        let times = (read_micros, accepted_micros);
        let attributes = vec![KeyValue::new("selvage.edge", edge.clone())];
        let read = hop(place, "frame.read", times, attributes, Outcome::Done)?;
        Some(Sample {
            edge,
            read,
            read_micros,
            progress: Mutex::new(Progress {
                until_micros: accepted_micros,
                sent: None,
                root: Some(root),
            }),
        })
    }
}

/// A frame that was accepted from its publisher. Times are microseconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct PublishedFrame<'a> {
    pub key: &'a StreamKey,
    pub at: Position,
    pub bytes: usize,
    /// When its first byte was read.
    pub read_micros: u64,
    /// When it was complete.
    pub accepted_micros: u64,
}

/// A traced frame in its publisher's replay. It may be sent more than once.
#[derive(Debug)]
pub struct Sample {
    edge: String,
    /// The span of its first hop.
    read: SpanPlace,
    read_micros: u64,
    progress: Mutex<Progress>,
}

#[derive(Debug)]
struct Progress {
    /// When the frame was accepted, or last sent.
    until_micros: u64,
    /// The span of the last time it was sent.
    sent: Option<SpanPlace>,
    root: Option<Root>,
}

impl Sample {
    /// The frame is sent to an origin, with `waiting` commands queued behind it.
    pub fn send(&self, now: u64, origin: &OriginId, waiting: usize) -> Passing {
        let mut progress = self.progress.lock();
        let (from, to) = (progress.until_micros, now.max(progress.until_micros));
        let attributes = vec![
            KeyValue::new("selvage.edge", self.edge.clone()),
            KeyValue::new("selvage.owner", origin.to_string()),
            figure("selvage.queue.commands", waiting),
        ];
        let (name, outcome) = match progress.sent {
            None => ("frame.edge.queue", Outcome::Done),
            // The origin was lost or has changed, and may not have passed the frame on.
            Some(before) => ("frame.edge.resend", Outcome::Again(before)),
        };
        let parent = progress.sent.unwrap_or(self.read);
        let sent = hop(parent, name, (from, to), attributes, outcome);
        progress.until_micros = to;
        progress.sent = sent;
        if let Some(root) = progress.root.take() {
            root.end(to);
        }
        Passing {
            parent: sent.unwrap_or(parent),
            read_micros: self.read_micros,
            until_micros: to,
        }
    }
}

/// A traced frame in a command to an origin.
#[derive(Clone, Debug)]
pub struct SentSample {
    /// The publish's number on the link.
    pub id: u32,
    /// The frame's number.
    pub seq: u64,
    /// Its trace.
    pub sample: Arc<Sample>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sampler(every: u32, seed: u64) -> Sampler {
        let edge = EdgeId::new("edge-0").unwrap();
        Sampler::new(Settings { edge, every }, seed)
    }

    #[test]
    fn nothing_is_sampled_where_no_traces_are_exported() {
        let mut sampler = sampler(1, 1);
        let (reply, _replies) = mpsc::unbounded_channel();
        assert!(sampler.request(Request { frames: 1, reply }));
        assert!(!sampler.is_active() && !sampler.sample());
    }

    #[test]
    fn one_in_so_many_is_due_and_streams_differ_in_which() {
        let due = |seed| {
            let mut sampler = sampler(10, seed);
            let regular = |_: &u32| {
                sampler.sample();
                sampler.left == 10
            };
            (0..40).filter(regular).collect::<Vec<_>>()
        };
        let mut first = Vec::new();
        for seed in 1..20 {
            let due = due(seed);
            assert_eq!(due.len(), 4);
            assert!(due.windows(2).all(|pair| pair[1] == pair[0] + 10));
            first.push(due[0]);
        }
        first.sort_unstable();
        first.dedup();
        assert!(first.len() > 5, "{first:?}");
    }

    #[test]
    fn requests_are_bounded_and_dropped_when_the_operator_leaves() {
        let mut sampler = sampler(0, 1);
        let request = |reply: &mpsc::UnboundedSender<String>| Request {
            frames: 3,
            reply: reply.clone(),
        };
        let (reply, replies) = mpsc::unbounded_channel();
        for _ in 0..TRACE_REQUESTS_MAX {
            assert!(sampler.request(request(&reply)));
        }
        assert!(!sampler.request(request(&reply)));
        drop(replies);
        let (reply, _replies) = mpsc::unbounded_channel();
        assert!(sampler.request(request(&reply)));
        assert_eq!(sampler.requests.len(), 1);
    }
}
