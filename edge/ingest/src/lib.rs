//! The one way of a stream into the cluster.
//!
//! An [`Ingest`] is opened with a grant, takes frames, and reports [`Event`]s. It owns the claim of the name, the numbers
//! of frames and segments, the bit rate limit, the traces and the recording events. It knows no protocol.
//!
//! An RTMP session drives its ingests on its shard. Other sources use [`Ingests`], which runs each in a task.
#![allow(
    missing_docs,
    reason = "only the other crates of the edge use these items"
)]

mod events;
mod figures;
mod meter;
pub mod scripts;
mod tasks;
mod uncarried;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use bytes::Bytes;
use model::prefetch::Footprint;
use model::{Class, Frame, MediaTime, Position, RecordMode, StreamKey};
use node::problems::Problems;
use node::telemetry::frames::wall_micros;
use problems::End;
use relay::Recording as Recorded;
use relay::placement::Request;
use relay::publisher::{Action, Cause, Input, Notice, Publisher};
use relay::{Parting, Priority, PublicationId, Reason, ToPublisher};
use segment::timeline::Line;
use segment::{Cut, Cutter};
use tracing::{debug, info};

use self::events::Events;
use self::figures::Figures;
use self::meter::Meter;
pub use self::tasks::{Ingests, Over, Source};
use self::uncarried::TrackWatch;
pub use self::uncarried::UncarriedTracks;
use edge_access::{Grant, Publish};
use edge_cluster::jobs::ConversionDemand;
use edge_cluster::link::{PublishEvent, Uplink, reason_name};
use edge_cluster::streams;
use edge_observe::trace::{self, Fault, PublishedFrame, Sampler};

/// What all ingests of an edge have in common.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Knows which broadcasts an operator has ended, and which encoders must wait.
    pub gate: edge_access::Gate,
    pub streams: streams::Handle,
    /// How long publishers wait, and are waited for.
    pub publisher: relay::publisher::Settings,
    /// Which frames are traced.
    pub trace: trace::Settings,
    pub uncarried: UncarriedTracks,
    pub problems: Problems,
}

/// What a source asks for besides the stream.
#[derive(Default)]
pub struct Options {
    /// A publisher with the same token stands by instead of being refused.
    pub token: Bytes,
    /// See [`Publisher::keep_standby_frames`].
    pub keeps_standby_frames: bool,
    pub record: Option<RecordMode>,
    /// It sends the segment boundaries of another stream, as a rendition does.
    pub has_stamps: bool,
    /// See [`Cutter::of_replay`].
    pub is_replay: bool,
    /// Its frames get the times of the timeline, also for viewers of RTMP and FLV. The clocks of other protocols wrap and
    /// jump where those players expect none to.
    pub is_retimed: bool,
    /// A source with a priority stands by while another source of the stream is on air.
    pub priority: Option<Priority>,
    /// Where the publish stores its epoch, before it sends any frame of that epoch.
    pub epoch: Option<Arc<AtomicU64>>,
}

/// One publish, from its request to its end. Each read prefetches the whole struct, so large fields that few frames use are boxed.
pub struct Ingest {
    id: PublicationId,
    grant: Grant<Publish>,
    gate: edge_access::Gate,
    streams: streams::Handle,
    publisher: Publisher<Uplink>,
    /// The request has no answer yet.
    is_requested: bool,
    /// The source waits for the operator. Its media is dropped, so it neither takes a turn nor keeps frames for later.
    is_held: bool,
    /// What origins have said about the recording, and the source does not know yet.
    recorded: VecDeque<Recorded>,
    sampler: Box<Sampler>,
    /// The time of the last frame.
    time: MediaTime,
    /// See [`Options::is_retimed`].
    line: Option<Box<Line>>,
    /// Where HLS segments begin, unless the source says so.
    cutter: Option<Cutter>,
    /// The last segment boundary of the publish before.
    last_cut: Option<Box<Cut>>,
    /// See [`Options::epoch`].
    reported_epoch: Option<Arc<AtomicU64>>,
    /// Set if the source may send only so much.
    meter: Option<Meter>,
    /// The log has a hint about the interval of key frames.
    is_hinted: bool,
    tracks: TrackWatch,
    figures: Figures,
    /// Held while the publish is on air with audio that browsers cannot play.
    conversion: Option<Box<ConversionDemand>>,
    events: Events,
}

/// What the source of an ingest must know.
#[derive(Clone, Copy, Debug)]
pub enum Event {
    /// It may send frames.
    Accepted,
    /// The request is refused. Drop the ingest.
    Refused(Cause),
    /// The publish is over. Drop the ingest.
    Ended(Cause),
    /// Another publisher wants the name. Call [`Ingest::handle_traffic`] if this one is alive.
    Challenged,
    /// Whether the origin records the publish.
    Recording(Recorded),
}

/// The longest interval between key frames without a hint in the log, in milliseconds.
const KEY_FRAMES_APART_MS: u64 = 5_000;

/// The timeout of an SRT connection, in milliseconds. No other source that has no successor is given up sooner.
const SHORTEST_TIMEOUT_MS: u64 = 5_000;

impl Ingest {
    /// Claims the stream of a grant. The [`PublishEvent`]s of `id` must be passed to [`Self::handle`].
    pub fn open(
        setup: &Setup,
        id: PublicationId,
        grant: Grant<Publish>,
        options: Options,
        now: Instant,
    ) -> Self {
        let is_encoder =
            options.priority != Some(Priority::FALLBACK) && !grant.stream().is_rendition();
        let is_held = is_encoder && setup.gate.holds_encoders(grant.stream());
        let request = Request {
            must_wait: is_held,
            key: grant.stream().clone(),
            token: options.token,
            client: grant.address(),
            span: grant.trace().place(),
            record: options.record,
            priority: options.priority,
        };
        setup.streams.publish(id, request);
        let priority = options.priority.unwrap_or(Priority::MAIN);
        if let Some(session) = grant.trace().session() {
            session.set_priority(priority);
        }
        let mut publisher = Publisher::new(setup.publisher, now);
        if options.keeps_standby_frames {
            publisher.keep_standby_frames();
        }
        let cutter = if options.is_replay {
            Cutter::of_replay()
        } else {
            Cutter::default()
        };
        Self {
            id,
            gate: setup.gate.clone(),
            streams: setup.streams.clone(),
            publisher,
            is_requested: true,
            is_held,
            recorded: VecDeque::new(),
            sampler: Box::new(Sampler::new(setup.trace.clone(), id.0)),
            time: MediaTime::default(),
            cutter: (!options.has_stamps).then_some(cutter),
            line: options.is_retimed.then(Box::default),
            last_cut: None,
            reported_epoch: options.epoch,
            meter: grant.bitrate().map(Meter::new),
            is_hinted: false,
            tracks: setup.uncarried.watch(id),
            figures: Figures::default(),
            conversion: None,
            events: Events::new(setup.problems.clone(), priority),
            grant,
        }
    }

    // ----- from the source

    /// Takes a frame. Call [`Self::send`] after the last one that is ready. `read_micros` returns when the frame was
    /// read, or 0; it is asked only for frames that may be traced.
    ///
    /// # Errors
    /// The source sends more than it may. The text is for people.
    pub fn push(
        &mut self,
        mut frame: Frame,
        read_micros: impl FnOnce() -> u64,
    ) -> Result<(), String> {
        let (class, bytes) = (frame.class, frame.payload.len());
        self.time = frame.time;
        self.tracks.note(self.grant.stream(), &frame);
        if let Some(session) = self.grant.trace().session() {
            session.note(&frame);
        }
        let (now_micros, monotonic_ms) = (wall_micros(), node::clock::monotonic_ms());
        if let Some(line) = &mut self.line {
            frame.time = line.place(&frame, Some(monotonic_ms));
        }
        if self.figures.note(&frame, monotonic_ms) {
            self.report_figures();
            self.demand_conversion();
        }
        if let Some(meter) = &mut self.meter {
            meter.count(bytes, monotonic_ms)?;
        }
        self.is_held = self.is_held && self.gate.holds_encoders(self.grant.stream());
        if self.is_held && !matches!(class, Class::Config | Class::Clear) {
            return Ok(());
        }
        if let Some(cutter) = &mut self.cutter
            && let stamps = stamp(cutter, &mut frame, now_micros / 1000)
            && !stamps.is_empty()
        {
            for stamp in stamps {
                self.publisher.push(stamp, now_micros);
            }
        }
        if let Some(at) = self.publisher.push(frame, now_micros)
            && class == Class::Key
        {
            self.trace_frame(at, bytes, read_micros());
        }
        if !self.is_hinted {
            self.hint_at_key_frames();
        }
        Ok(())
    }

    /// Sends the frames that were pushed. They may wait a moment for others.
    pub fn send(&mut self, now: Instant) {
        self.publisher.send(now);
    }

    /// As [`Self::send`], but nothing waits.
    pub fn flush(&mut self) {
        self.publisher.pump();
    }

    /// The source has given a sign of life.
    pub fn handle_traffic(&mut self, now: Instant) {
        self.publisher.handle_traffic(now);
    }

    /// See [`Publisher::pause_reading`].
    pub fn pause_reading(&mut self, may_pause: bool, now: Instant) -> Option<Instant> {
        self.publisher.pause_reading(may_pause, now)
    }

    /// See [`Publisher::is_unwatched`].
    pub const fn is_unwatched(&self) -> bool {
        self.publisher.is_unwatched()
    }

    /// A timeout has found the source lost, so its stream has been off the air for at least that long. Call [`Self::end`] next.
    pub fn note_timeout(&mut self) {
        self.events.end_late(End::Lost, SHORTEST_TIMEOUT_MS);
    }

    /// The source ends the publish, is lost, or is disconnected. `word` is the reason in the span.
    pub fn end(mut self, reason: End, word: &'static str) {
        self.report_figures();
        self.events.end(reason);
        let is_orderly = matches!(reason, End::Unpublished | End::Expired)
            || reason == End::Closed && self.gate.has_ended(self.stream(), self.epoch());
        self.publisher.end(match is_orderly {
            true => Parting::Ended,
            false => Parting::Lost,
        });
        self.pass_tails();
        while let Some(action) = self.publisher.poll_output() {
            if let Action::ToPlacement(message) = action {
                self.streams.tell(self.id, message);
            }
        }
        if self.is_requested {
            let why = "the client left before the response";
            return self.grant.trace().close(Fault::new("cancelled", why));
        }
        let fault = match reason {
            End::Lost => {
                let why = "the publisher's connection has ended, but the publisher has not ended the stream";
                Some(Fault::new("publisher_lost", why))
            }
            End::Drained => Some(Fault::new(
                "drained",
                "the edge has shut down, and has disconnected the publisher",
            )),
            End::Unpublished | End::Expired | End::Closed | End::NoOrigin | End::EdgeLost => None,
        };
        self.end_span(word, fault);
    }

    // ----- from the cluster, the clock and operators

    /// Takes an event of the links or the placement.
    pub fn handle(&mut self, event: PublishEvent, now: Instant) {
        match event {
            PublishEvent::Granted(uplink, grant, last_cut) => {
                if self.publisher.expects(grant.epoch) {
                    self.begin_epoch(grant.epoch, Cut::read(&last_cut));
                }
                if !self.is_requested() {
                    self.sampler.change_origin();
                }
                self.publisher.handle_grant(uplink, grant, now);
            }
            PublishEvent::Credit { link, bytes } => self.publisher.handle_credit(link, bytes),
            PublishEvent::Demand(link, demand, local) => {
                self.publisher.handle_demand(link, demand);
                self.publisher
                    .handle_local_stream(link, local.map(|it| it as _));
            }
            PublishEvent::Count(count) => count.answer(self.publisher.position()),
            PublishEvent::Recorded(recorded) => {
                if let Some(session) = self.grant.trace().session() {
                    session.set_recorded(recorded == Recorded::On);
                }
                if recorded == Recorded::On {
                    self.publisher.handle_recording();
                    self.grant.note_recording();
                }
                // The origin's span is in another service, where the documented search does not look.
                if matches!(recorded, Recorded::Full | Recorded::Failed) {
                    let why = "The origin cannot record the stream: its disk is full, fails or is too slow.";
                    self.grant.trace().event("publish.error", |phase| {
                        phase.set("error.type", "not_recorded");
                        phase.fail(why);
                    });
                }
                if self.is_requested() {
                    self.recorded.clear();
                }
                self.recorded.push_back(recorded);
            }
            PublishEvent::Placement(message) => {
                if let ToPublisher::Restart { .. } = message {
                    self.sampler.change_origin();
                }
                if let ToPublisher::Standby = message {
                    info!(stream = %self.stream(), "publish is on standby");
                    if let Some(cutter) = &mut self.cutter {
                        cutter.pause();
                    }
                }
                self.publisher.handle_placement(message, now);
            }
        }
    }

    /// See [`Publisher::handle_timeout`].
    pub fn handle_timeout(&mut self, input: Input, now: Instant) {
        self.publisher.handle_timeout(input, now);
    }

    /// Traces the next key frames, if this is the stream that an operator names. Returns whether it does.
    pub fn trace(&mut self, stream: &str, request: &trace::Request) -> bool {
        // Frames of a publisher that stands by are not sent.
        self.stream().is_called(stream)
            && !self.is_standing_by()
            && self.sampler.request(request.clone())
    }

    // ----- output

    /// The next event. Drain them after every other call.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.pass_tails();
        while let Some(action) = self.publisher.poll_output() {
            let stream = self.grant.stream();
            match action {
                Action::Accept => return Some(self.accept()),
                Action::Refuse(cause) => return Some(self.refuse(cause)),
                Action::End(cause) => {
                    self.report_figures();
                    let (word, kind) = match cause {
                        Cause::Decided(reason) => (reason_name(reason), reason_name(reason)),
                        Cause::NoOrigin => ("lost", Fault::CUT_OFF.kind),
                        Cause::Silent => ("silent", "publisher_lost"),
                    };
                    self.end_span(word, Some(Fault::new(kind, why_ended(cause))));
                    self.events.end(match cause {
                        Cause::NoOrigin => End::NoOrigin,
                        Cause::Decided(_) | Cause::Silent => End::Closed,
                    });
                    return Some(Event::Ended(cause));
                }
                Action::Ping => return Some(Event::Challenged),
                Action::ToPlacement(message) => self.streams.tell(self.id, message),
                Action::Notice(Notice::Resumed { pause }) => {
                    info!(%stream, pause_ms = pause.as_millis(), "publish resumed at an origin");
                }
                Action::Notice(Notice::Skipped { frames }) => {
                    debug!(%stream, frames, "the replay did not reach back far enough");
                }
            }
        }
        if self.is_requested() {
            return None;
        }
        self.report_state();
        self.recorded.pop_front().map(Event::Recording)
    }

    // ----- state

    pub const fn id(&self) -> PublicationId {
        self.id
    }

    /// Adds the memory that [`Self::push`] touches.
    pub fn footprint(&self, into: &mut Footprint) {
        into.add(self);
        into.add(self.tracks.all());
        into.add(self.grant.stream());
        into.add(self.grant.trace());
        if let Some(session) = self.grant.trace().session() {
            session.footprint(into);
        }
    }

    /// See [`Grant::announce`].
    pub fn announce(&self) {
        self.grant.announce();
    }

    /// The public name.
    pub fn stream(&self) -> &StreamKey {
        self.grant.stream()
    }

    /// The epoch of the publish; 0 while it stands by.
    pub fn epoch(&self) -> model::Epoch {
        self.publisher.position().epoch
    }

    /// Whether another source of the stream has the turn.
    pub fn is_standing_by(&self) -> bool {
        self.epoch().0 == 0
    }

    /// Whether the request has no answer yet.
    pub const fn is_requested(&self) -> bool {
        self.is_requested
    }

    /// Whether more frames may be pushed.
    pub const fn wants_frames(&self) -> bool {
        self.publisher.wants_frames()
    }

    /// Whether frames may be traced, so that the source should note when it reads them.
    pub fn is_traced(&self) -> bool {
        self.sampler.is_active()
    }

    /// The time of the last frame, in milliseconds.
    pub const fn media_time(&self) -> u32 {
        self.time.wire()
    }

    /// When [`Self::handle_timeout`] is due.
    pub fn deadline(&self) -> Option<Instant> {
        self.publisher.deadline()
    }

    /// An origin carries the publish, and knows this segment boundary of the publish before.
    fn begin_epoch(&mut self, epoch: model::Epoch, last_cut: Option<Cut>) {
        self.last_cut = last_cut.map(Box::new);
        if let Some(reported) = &self.reported_epoch {
            reported.store(epoch.0, Ordering::Relaxed);
        }
        let Some(cutter) = &mut self.cutter else {
            return;
        };
        let has_stood_by = cutter.is_paused();
        cutter.begin(epoch, last_cut);
        if has_stood_by {
            let now_ms = wall_micros() / 1000;
            self.publisher.restamp(epoch, |frame, age_ms| {
                stamp(cutter, frame, now_ms.saturating_sub(age_ms))
            });
        }
    }

    fn pass_tails(&mut self) {
        while let Some(tail) = self.publisher.poll_tail() {
            self.streams.keep_tail(self.id, tail);
        }
    }

    fn report_state(&mut self) {
        self.events.set_epoch(self.epoch(), &self.grant);
        if let Some(session) = self.grant.trace().session() {
            session.set_flow(self.is_standing_by(), !self.wants_frames());
        }
    }

    fn report_figures(&mut self) {
        let trace = self.grant.trace();
        trace.count(self.figures.take_bytes());
        if let Some(session) = trace.session() {
            let mut encoder = self.figures.report(self.tracks.all());
            let place = trace.place().filter(|place| place.is_sampled());
            encoder.trace_id = place.map_or_else(String::new, |it| it.trace_id().to_string());
            session.set_encoder(encoder, &self.figures.verdict);
        }
    }

    fn demand_conversion(&mut self) {
        let (stream, directory) = (self.grant.stream(), self.streams.jobs());
        let is_needed = self.figures.verdict.needs_conversion()
            && !stream.is_rendition()
            && !self.is_standing_by()
            && directory.catalog().may_convert(&stream.path());
        if is_needed != self.conversion.is_some() {
            let job = jobs::wire::JobId {
                rule: jobs::conversion::FOR_BROWSERS.to_owned(),
                stream: stream.path(),
            };
            self.conversion = is_needed.then(|| Box::new(directory.convert(job)));
        }
    }

    fn accept(&mut self) -> Event {
        self.is_requested = false;
        if let Some(session) = self
            .grant
            .trace()
            .session()
            .filter(|_| !self.is_standing_by())
        {
            session.set_epoch(self.epoch());
        }
        self.grant
            .trace()
            .answer(|phase| match self.is_standing_by() {
                true => phase.set("selvage.standby", true),
                false => phase.count("selvage.epoch", self.epoch().0),
            });
        self.report_state();
        Event::Accepted
    }

    fn refuse(&mut self, cause: Cause) -> Event {
        self.is_requested = false;
        self.grant.trace().close(match cause {
            Cause::Decided(reason) => Fault::new(reason_name(reason), explain(reason)),
            Cause::NoOrigin if self.streams.is_cut_off() => {
                Fault::new("timeout", Fault::CUT_OFF.text)
            }
            Cause::NoOrigin | Cause::Silent => Fault::new("timeout", why_refused(cause)),
        });
        Event::Refused(cause)
    }

    /// Begins the trace of a frame, if it is sampled.
    fn trace_frame(&mut self, at: Position, bytes: usize, read_micros: u64) {
        if !self.sampler.sample() || self.grant.trace().is_concealed() {
            return;
        }
        let accepted_micros = wall_micros();
        let frame = PublishedFrame {
            key: self.grant.stream(),
            at,
            bytes,
            read_micros: if read_micros == 0 {
                accepted_micros
            } else {
                read_micros
            },
            accepted_micros,
        };
        if let Some(sample) = self.sampler.begin(&frame, self.grant.trace().place()) {
            self.publisher.trace(at, Arc::new(sample));
        }
    }

    fn hint_at_key_frames(&mut self) {
        self.is_hinted = self.publisher.key_frames_apart() > Some(KEY_FRAMES_APART_MS);
        if self.is_hinted {
            info!(
                stream = %self.stream(),
                "key frames are more than {} s apart: viewers who join wait for their first picture; \
                 set the encoder's keyframe interval to 2 s",
                KEY_FRAMES_APART_MS / 1000
            );
        }
    }

    /// The span of the whole publish. `fault` says why it has ended, unless its source wanted that.
    fn end_span(&self, word: &'static str, fault: Option<Fault>) {
        let totals = self.publisher.totals();
        self.grant.trace().event("unpublish", |phase| {
            phase.count("selvage.epoch", self.epoch().0);
            phase.count("selvage.frames", totals.frames);
            phase.count("selvage.bytes", totals.bytes);
            phase.set("selvage.duration", totals.since.elapsed().as_secs_f64());
            phase.set("selvage.reason", word);
            if let Some(fault) = fault {
                phase.set("error.type", fault.kind);
                phase.fail(fault.text);
            }
        });
    }
}

/// The stamps before a frame. A key frame also gets the parameter sets that HLS players may not have read.
fn stamp(cutter: &mut Cutter, frame: &mut Frame, now_ms: u64) -> Vec<Frame> {
    let stamps = cutter.note(frame, now_ms);
    if frame.class == Class::Key
        && let Some(config) = cutter.unannounced_config()
        && let Some(whole) = segment::with_parameter_sets(&config.payload, &frame.payload)
    {
        frame.payload = whole;
    }
    stamps
}

/// Explains [`Event::Refused`].
pub const fn why_refused(cause: Cause) -> &'static str {
    match cause {
        Cause::Decided(reason) => explain(reason),
        Cause::NoOrigin | Cause::Silent => {
            "no origin answered, or the edge of the current publisher does not"
        }
    }
}

/// Explains [`Event::Ended`].
pub const fn why_ended(cause: Cause) -> &'static str {
    match cause {
        Cause::Decided(reason) => explain(reason),
        Cause::NoOrigin => "no origin has taken it for publish.keep",
        Cause::Silent => "another client wants the name, and the publisher does not answer",
    }
}

const fn explain(reason: Reason) -> &'static str {
    match reason {
        Reason::InUse => "another publisher holds the name, and is alive",
        Reason::Superseded => "another publisher has taken the name",
        Reason::Limit => "the cluster holds as many streams as it may",
        Reason::Draining => "the origin is shutting down",
        Reason::Invalid => "the origin cannot take it",
        Reason::Unspecified => "the origin gave no reason",
    }
}
