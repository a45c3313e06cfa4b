//! Reads recorded streams and cuts them into segments, in a thread of its own.
//!
//! Streams keep some seconds. So they are read twice a second, and not whenever a frame arrives.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fabric::v1::recorded::State as Told;
use fabric::v1::source::State;
use model::{Epoch, Frame, Position, RecordMode, Sequenced};
use node::telemetry::SpanPlace;
use recording::{Finished, Writer};
use tracing::{info, warn};

use crate::capture::storing::{Ending, Storing, Work};
use crate::capture::traces::Trace;
use crate::{Shared, SubscriptionNumber};
use hub::Hub;
use hub::stream::{SharedStream, Sink, SubscriberId, Turn};

/// How often streams are read.
const READ_EVERY: Duration = Duration::from_millis(500);

/// Bytes that are read while a stream is locked.
const QUANTUM: usize = 1 << 20;

/// How long a new subscription keeps the past at least. A file may be published faster than it plays.
const PAST_TIME: Duration = Duration::from_secs(5);

/// A stream that is recorded.
struct Recorded {
    stream: Arc<SharedStream>,
    /// The publish that is recorded.
    writer: Option<(Epoch, Writer)>,
    /// `None` while nobody wants that publish recorded. It may be read before the recorder has learned of it.
    mode: Option<RecordMode>,
    /// The first frame of that publish that may be recorded.
    from: u64,
    /// The span of that publish, until its recording begins.
    publish: Option<SpanPlace>,
    trace: Trace,
    /// From when on the past is released.
    past_until: Instant,
    /// Reading has waited for the disk since the stream was last read.
    has_waited: bool,
}

/// What was read of a stream.
#[derive(Default)]
struct Heard(Vec<Item>);

enum Item {
    Published(Epoch, Option<SpanPlace>),
    /// The publish is over; `false`: it goes on at another origin.
    Over(bool),
    InForce(Frame),
    Frame(Sequenced),
    /// The backlog dropped this many frames before they were read.
    Skipped(u64),
    /// This many frames never arrived at this origin.
    Gap(u64),
}

impl Sink for Heard {
    fn published(&mut self, _: u32, next: Position, trace: Option<SpanPlace>) {
        self.0.push(Item::Published(next.epoch, trace));
    }

    fn source(&mut self, _: u32, state: State, _: Epoch, _: bool) {
        self.0.push(Item::Over(state != State::Moved));
    }

    fn in_force(&mut self, _: u32, _: u64, frame: &Frame) {
        self.0.push(Item::InForce(frame.clone()));
    }

    fn frame(&mut self, _: u32, frame: &Sequenced, _: u64) {
        self.0.push(Item::Frame(frame.clone()));
    }

    fn skipped(&mut self, _: u32, frames: u64) {
        self.0.push(Item::Skipped(frames));
    }

    fn gap(&mut self, _: u32, frames: u64) {
        self.0.push(Item::Gap(frames));
    }

    /// A new writer begins at a segment boundary, so it needs the frames from the last one on.
    fn rereads(&self) -> bool {
        true
    }
}

/// Reads until the recorder ends.
pub(crate) struct Reader {
    pub(crate) shared: Arc<Shared>,
    pub(crate) hub: Arc<Hub>,
    pub(crate) storing: Storing,
}

impl Reader {
    pub(crate) fn run(self) {
        let mut streams = HashMap::new();
        let mut has_waited = false;
        loop {
            let is_last = self.shared.is_over();
            // Tails are taken before the streams are read, so that the end of each tail's publish is read in this round.
            let tails = std::mem::take(&mut *self.shared.tails.lock());
            if self.storing.has_room() || is_last {
                for (id, stream) in self.shared.take_ready() {
                    let recorded = streams.entry(id).or_insert_with(|| Recorded {
                        stream,
                        writer: None,
                        mode: None,
                        from: 0,
                        publish: None,
                        trace: Trace::default(),
                        past_until: Instant::now() + PAST_TIME,
                        has_waited,
                    });
                    recorded.has_waited = has_waited;
                    if self.read(id, recorded) {
                        streams.remove(&id);
                    }
                }
                streams.values_mut().for_each(|it| self.flush(it));
                for tail in tails {
                    for _ in tail.segments.iter().flatten() {
                        self.shared.note_complete(&tail.of.key);
                    }
                    self.storing.push(Work::Tail(tail));
                }
                has_waited = false;
            } else {
                for tail in tails {
                    self.hub.links().answer_tail(tail.by, false);
                }
                has_waited = true;
            }
            if is_last {
                for (_, mut recorded) in streams {
                    self.finish(&mut recorded, true);
                }
                return;
            }
            self.hub.release_credit(node::clock::now());
            if streams.is_empty() && !has_waited {
                std::thread::park();
            } else {
                std::thread::park_timeout(READ_EVERY);
            }
        }
    }

    /// Reads a stream. Returns whether its recording is over.
    fn read(&self, id: SubscriptionNumber, recorded: &mut Recorded) -> bool {
        let by = SubscriberId {
            output: self.shared.output,
            id,
        };
        let mut turn = Turn::More;
        let mut is_over = false;
        while turn == Turn::More {
            // The frames of a fast publisher may never run out.
            let must_wait = !self.storing.has_room() || self.shared.is_held(recorded.stream.key());
            if must_wait && !self.shared.is_over() {
                self.shared.ready.lock().ids.push(id);
                return false;
            }
            if self.shared.drops_unread(recorded.stream.key(), id) {
                break;
            }
            let mut heard = Heard::default();
            turn = self.hub.read(&recorded.stream, by, QUANTUM, &mut heard);
            for item in heard.0 {
                is_over = matches!(item, Item::Over(_));
                self.handle(item, recorded);
            }
        }
        if recorded.past_until <= Instant::now() {
            self.hub.release_past(&recorded.stream, by);
        }
        let mode = self.mode(recorded);
        let key = recorded.stream.key();
        if let (Some((_, writer)), Some(mode)) = (&recorded.writer, mode)
            && self.shared.is_followed(key)
            && let Some(mut newest) = writer.so_far()
        {
            newest.segment.mode = mode;
            newest.segment = self.shared.broadcasts.labelled(key, newest.segment);
            self.shared.show(key, newest);
        }
        is_over |= self.shared.is_stopped(recorded.stream.key(), id);
        if !is_over {
            return false;
        }
        // The open segment counts as unwritten from before the recording is gone.
        self.shared.note_complete(recorded.stream.key());
        let has_left = self.shared.leave(&self.hub, &recorded.stream, by);
        if has_left {
            self.finish(recorded, true);
        }
        self.shared.note_handled(recorded.stream.key());
        has_left
    }

    fn handle(&self, item: Item, recorded: &mut Recorded) {
        match item {
            Item::Published(epoch, publish) => {
                let is_new = recorded.writer.as_ref().is_none_or(|(of, _)| *of != epoch);
                self.finish(recorded, is_new);
                recorded.writer = Some((epoch, Writer::new(RecordMode::Append)));
                (recorded.mode, recorded.publish) = (None, publish);
                let key = recorded.stream.key();
                recorded.from = self.shared.broadcasts.recorded_from(key, epoch);
                self.mode(recorded);
            }
            Item::Over(is_final) => self.finish(recorded, is_final),
            Item::InForce(frame) => {
                if let Some((_, writer)) = &mut recorded.writer {
                    writer.prime(&frame);
                }
            }
            Item::Frame(item) if item.at.seq < recorded.from => {
                self.handle(Item::InForce(item.frame), recorded);
            }
            Item::Frame(item) => {
                let now = node::clock::now_ms();
                if let Some((epoch, writer)) = &mut recorded.writer
                    && item.frame.is_boundary()
                {
                    writer.set_border(self.shared.broadcasts.border(recorded.stream.key(), *epoch));
                }
                let writer = recorded.writer.as_mut();
                if let Some(finished) = writer.and_then(|(_, writer)| writer.push(&item, now)) {
                    self.store(recorded, finished, Ending::Boundary);
                }
            }
            Item::Skipped(frames) => {
                self.end_segment(recorded);
                let stream = recorded.stream.key();
                if !recorded.has_waited {
                    warn!(
                        %stream,
                        frames,
                        "frames arrived faster than the backlog could keep them: the recording may lack them"
                    );
                } else if self.storing.note_lost() {
                    warn!(%stream, frames, "the disk is too slow: recordings lack frames");
                }
                let why = format_args!(
                    "The recording lacks {frames} frames: the disk or the recorder was too slow."
                );
                recorded.trace.fail("frames_lost", why);
                let why =
                    "The recording lacks frames, because the disk or the recorder is too slow.";
                self.shared
                    .tell(&self.hub, stream, Told::Failed, Some(why.to_owned()));
            }
            Item::Gap(frames) => {
                self.end_segment(recorded);
                let stream = recorded.stream.key();
                info!(%stream, frames, "the recording resumes after frames that were not sent to this origin");
            }
        }
    }

    /// Stores data messages that no further frame has followed.
    fn flush(&self, recorded: &mut Recorded) {
        let writer = recorded.writer.as_mut();
        if let Some(finished) = writer.and_then(|(_, writer)| writer.flush(node::clock::now_ms())) {
            self.store(recorded, finished, Ending::Boundary);
        }
    }

    /// Stores the open segment before missing frames, so that the configuration after them applies.
    fn end_segment(&self, recorded: &mut Recorded) {
        let writer = recorded.writer.as_mut();
        if let Some(finished) = writer.and_then(|(_, writer)| writer.end()) {
            self.store(recorded, finished, Ending::Early);
        }
    }

    /// Stores what there is of the last segment. `is_final`: no other origin goes on with the publish.
    fn finish(&self, recorded: &mut Recorded, is_final: bool) {
        self.end_segment(recorded);
        let is_recorded = self.mode(recorded).is_some();
        if let Some((epoch, writer)) = recorded.writer.take().filter(|_| is_final && is_recorded) {
            let end = writer.position().unwrap_or(Position { epoch, seq: 0 });
            self.storing
                .push(Work::End(recorded.stream.key().clone(), end));
        }
        recorded.trace = Trace::default();
    }

    fn mode(&self, recorded: &mut Recorded) -> Option<RecordMode> {
        let (epoch, _) = recorded.writer.as_ref()?;
        let asked = || self.shared.mode(recorded.stream.key(), *epoch);
        recorded.mode = recorded.mode.or_else(asked);
        if let Some(publish) = recorded.publish.take_if(|_| recorded.mode.is_some()) {
            recorded.trace = Trace::begin(recorded.stream.key(), *epoch, Some(publish));
        }
        recorded.mode
    }

    fn store(&self, recorded: &mut Recorded, mut finished: Finished, ending: Ending) {
        if let Some(mode) = self.mode(recorded) {
            finished.segment.mode = mode;
            let key = recorded.stream.key();
            finished.segment = self.shared.broadcasts.labelled(key, finished.segment);
            self.shared.note_complete(key);
            let trace = recorded.trace.segment(&finished.segment);
            self.storing
                .push(Work::Segment(key.clone(), finished, ending, trace));
        }
    }
}
