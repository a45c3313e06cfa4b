//! What a WHEP viewer reads: its stream, the conversions of the tracks that it cannot play, and a lower quality.

use std::time::{Duration, Instant};

use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use jobs::conversion::{Conversion, Needs};
use model::{Frame, Kind, MediaTime};
use node::budget::Short;
use remux::webrtc::{Playout, Queue, Verdict};
use segment::inventory::Inventory;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use webrtc::Media;

use super::Shared;
use super::ladder::Ladder;
use super::state::{Ending, State};
use edge_access::offers::Rejection;
use edge_access::{Grant, Play};
use edge_cluster::jobs::{ConversionDemand, Directory};
use edge_egress::{Next, Reader};
use edge_observe::trace::Fault;

/// How long an offer waits for the first frame, and the same for a stream that is pulled on demand.
const FIRST_FRAME_WITHIN: Duration = Duration::from_secs(2);
const PULLED_WITHIN: Duration = Duration::from_secs(6);

/// How long an offer waits for enough frames to tell whether there are B-frames.
const JUDGED_WITHIN: Duration = Duration::from_millis(400);

/// How long an offer waits for the first converted frame.
const CONVERTED_WITHIN: Duration = Duration::from_secs(8);

/// Idle workers report only after the scheduler has got its first rule, so an earlier refusal may be premature.
const SCHEDULED_WITHIN: Duration = Duration::from_millis(1_500);

/// A viewer whose main track is not converted for this long is sent away, so that its player can use another protocol. A job
/// that only fails, or moves to another worker, is back sooner.
const USELESS_AFTER: Duration = Duration::from_secs(8);

pub(super) struct Viewing {
    shared: Shared,
    jobs: Directory,
    grant: Grant<Play>,
    source: Reader,
    /// The conversions that the viewer reads, indexed by [`Conversion`].
    converted: [Option<Converted>; 2],
    ladder: Ladder,
    needs: Needs,
    queue: Queue,
    playout: Playout,
    has_sent: bool,
    /// For video and for audio, whether this viewer has reported the track as lacking.
    has_complained: [bool; 2],
    /// Since when the main track has been lacking.
    useless_since: Option<Instant>,
    _slot: OwnedSemaphorePermit,
}

struct Converted {
    reader: Reader,
    since: Instant,
    _demand: ConversionDemand,
}

/// What a reader reads.
#[derive(Clone, Copy)]
pub(super) enum Input {
    Stream,
    Conversion(Conversion),
    /// A level of the [`Ladder`].
    Rendition(usize),
}

pub(super) type Found = (Input, Next);

fn no_memory(short: Short) -> Rejection {
    Rejection::Unavailable(short.into())
}

impl Viewing {
    /// Waits until there is something that the viewer can play.
    pub(super) async fn open(
        shared: Shared,
        jobs: Directory,
        grant: Grant<Play>,
        needs: Needs,
    ) -> Result<Self, Rejection> {
        let slot = shared.0.viewers.clone().try_acquire_owned().map_err(|_| {
            let why = "This edge has as many WebRTC viewers as webrtc.viewers allows.";
            Rejection::Unavailable(Fault::new("limit", why))
        })?;
        let mut this = Self {
            source: shared.0.readers.watch(&grant).map_err(no_memory)?,
            shared,
            jobs,
            grant,
            converted: [None, None],
            ladder: Ladder::new(Vec::new()),
            needs,
            queue: Queue::default(),
            playout: Playout::default(),
            has_sent: false,
            has_complained: [false; 2],
            useless_since: None,
            _slot: slot,
        };
        this.judge().await?;
        this.adjust().map_err(no_memory)?;
        let Some(track) = this.needs.main_track() else {
            let why = "The stream has none of the tracks that the offer asks for.";
            return Err(Rejection::Unplayable(Fault::new("no_media", why)));
        };
        let converted = timeout(CONVERTED_WITHIN, this.until_converted(track)).await;
        let late = |_| {
            let why = "The stream is being converted for WebRTC. Try again.";
            Rejection::Unavailable(Fault::new("unavailable", why))
        };
        converted.map_err(late)??;
        Ok(this)
    }

    /// Reads the stream until its needs are known.
    async fn judge(&mut self) -> Result<(), Rejection> {
        let is_pulled = (self.jobs.catalog()).is_on_demand(&self.grant.stream().source().path());
        let wait = if is_pulled {
            PULLED_WITHIN
        } else {
            FIRST_FRAME_WITHIN
        };
        if timeout(wait, self.source.begin()).await.is_err() {
            return Err(match self.shared.0.readers.why_absent(&self.grant) {
                fault if fault == Fault::CUT_OFF => Rejection::Unavailable(fault),
                fault => Rejection::Conflict(fault),
            });
        }
        let mut tracks = Inventory::default();
        let read = async {
            while !self.needs.is_settled() || !self.source.is_current() {
                if let Next::Frame { frame, time } = self.source.next().await {
                    self.needs.note(&frame, time);
                    tracks.note(&frame);
                }
            }
        };
        let _is_audio_or_slides = timeout(JUDGED_WITHIN, read).await;
        let (catalog, stream) = (self.jobs.catalog(), self.grant.stream());
        let rule = catalog.renditions(&stream.path());
        if let Some(rule) = rule.filter(|_| !stream.is_rendition() && self.needs.takes_h264()) {
            self.ladder = Ladder::new(rule.rungs_for(&tracks));
        }
        Ok(())
    }

    async fn until_converted(&mut self, track: Conversion) -> Result<(), Rejection> {
        loop {
            if self.why_lacking(track).is_some() {
                self.report();
                let why = self.needs.explain(track);
                return Err(Rejection::Unplayable(Fault::new("no_media", why)));
            }
            let Some(converted) = &mut self.converted[track as usize] else {
                return Ok(());
            };
            let begun = timeout(SCHEDULED_WITHIN / 10, converted.reader.begin());
            if begun.await.is_ok() {
                return Ok(());
            }
        }
    }

    /// The viewer has connected, and begins at the newest key frames.
    pub(super) fn rejoin(&mut self) -> Result<(), Short> {
        self.source = self.shared.0.readers.watch(&self.grant)?;
        for track in Conversion::ALL {
            let is_read = self.converted[track as usize].is_some();
            let reader = if is_read { self.watch(track)? } else { None };
            if let Some((converted, reader)) = self.converted[track as usize].as_mut().zip(reader) {
                converted.reader = reader;
            }
        }
        Ok(())
    }

    /// Opens a reader for each conversion that the viewer needs, and closes the other ones.
    fn adjust(&mut self) -> Result<(), Short> {
        for track in Conversion::ALL {
            let is_wanted = self.needs.lacks(track) && self.obstacle(track).is_none();
            if is_wanted == self.converted[track as usize].is_some() {
                continue;
            }
            self.restart(0, track.kind());
            let reader = if is_wanted { self.watch(track)? } else { None };
            self.converted[track as usize] = reader.map(|reader| Converted {
                reader,
                since: Instant::now(),
                _demand: self.jobs.convert(track.job(self.grant.stream())),
            });
        }
        Ok(())
    }

    fn watch(&self, track: Conversion) -> Result<Option<Reader>, Short> {
        let grant = self.grant.beside(track.name());
        (grant.map(|it| self.shared.0.side_readers.watch(&it))).transpose()
    }

    fn obstacle(&self, track: Conversion) -> Option<&'static str> {
        if !self.shared.0.convert.allows(track) {
            return Some("webrtc.convert forbids it");
        }
        let is_named = self.grant.beside(track.name()).is_some();
        (self.needs.obstacle(track)).or((!is_named).then_some("the stream's name is too long"))
    }

    /// Why the viewer gets neither a track nor its conversion.
    fn why_lacking(&self, track: Conversion) -> Option<String> {
        self.needs.lacks(track).then_some(())?;
        let Some(converted) = &self.converted[track as usize] else {
            return self.obstacle(track).map(str::to_owned);
        };
        let (catalog, job) = (self.jobs.catalog(), track.job(self.grant.stream()));
        let (_, why) = catalog.unconverted.iter().find(|it| it.0 == job)?;
        (converted.since.elapsed() >= SCHEDULED_WITHIN).then(|| why.clone())
    }

    /// Tells the operator which tracks the viewer lacks.
    pub(super) fn report(&mut self) {
        for track in Conversion::ALL {
            let why = self
                .why_lacking(track)
                .filter(|_| !self.needs.is_viewers_fault(track));
            let cause = why.map(|why| {
                let explained = self.needs.explain(track);
                format!("{explained} The track is not converted for WebRTC viewers: {why}.")
            });
            let has_complained = &mut self.has_complained[track as usize];
            if std::mem::replace(has_complained, cause.is_some()) || cause.is_some() {
                let stream = self.grant.stream().source().path();
                self.shared
                    .0
                    .shortcomings
                    .set_lacking(stream, track.name(), cause);
            }
        }
    }

    /// Why the session must end, if the viewer has long been without its main track.
    pub(super) fn why_useless(&mut self, now: Instant) -> Option<Fault> {
        let track = (self.needs.main_track()).filter(|it| self.why_lacking(*it).is_some());
        self.useless_since = track.map(|_| self.useless_since.unwrap_or(now));
        let is_over = now >= self.useless_since? + USELESS_AFTER;
        let track = track.filter(|_| is_over)?;
        Some(Fault::new("no_media", self.needs.explain(track)))
    }

    /// Whether the viewer takes further frames of its inputs.
    pub(super) fn has_room(&self) -> bool {
        !self.queue.is_full()
    }

    /// When [`Self::send_video`] has a frame to send.
    pub(super) fn video_due(&self, state: &State) -> Option<Instant> {
        let has_frame = !self.queue.is_empty() && !state.wire.is_blocked();
        state.peer.takes_video_at().filter(|_| has_frame)
    }

    /// Sends the next video frame if the pacer allows that.
    pub(super) fn send_video(&mut self, state: &mut State, now: Instant) {
        while self.video_due(state).is_some_and(|at| at <= now)
            && let Some((frame, time)) = self.queue.pop()
        {
            state.peer.pace(self.queue.bitrate(), now);
            self.send_frame(&frame, time, state, now);
        }
    }

    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Found {
        let [video, audio] = (self.converted.each_mut())
            .map(|it| OptionFuture::from(it.as_mut().map(|it| it.reader.next())));
        tokio::select! {
            biased;
            Some(next) = audio => (Input::Conversion(Conversion::Audio), next),
            next = self.source.next() => (Input::Stream, next),
            Some(next) = video => (Input::Conversion(Conversion::Video), next),
            (level, next) = self.ladder.next() => (Input::Rendition(level), next),
        }
    }

    /// Chooses the quality by the estimate of the connection.
    pub(super) fn adapt(&mut self, state: &mut State, now: Instant) {
        let Some(estimate) = state.estimate else {
            return;
        };
        let quality = &mut self.ladder.quality;
        quality.set_estimate(estimate);
        let since_begin = now.saturating_duration_since(state.began);
        quality.handle_tick(since_begin);
        if quality.asks_for_new_estimate(since_begin) {
            state.peer.estimate_anew(estimate);
        }
        state.peer.probe_for(quality.wanted_bitrate());
        if let Err(short) = self.ladder.follow(&self.grant, &self.shared.0.side_readers) {
            state.end(Ending::Expelled(short.into()));
        }
    }

    /// Takes what was found, and what else is there. Audio leaves at once, and video when the pacer allows.
    pub(super) fn send(&mut self, first: Found, state: &mut State, now: Instant) {
        model::prefetch::value(self);
        let (since_begin, mut found) = (now.saturating_duration_since(state.began), Some(first));
        while let Some((from, next)) = found {
            match (from, next) {
                (_, Next::Frame { frame, time }) => {
                    if matches!(from, Input::Stream) {
                        self.needs.note(&frame, time);
                        if let Err(short) = self.adjust() {
                            return state.end(Ending::Expelled(short.into()));
                        }
                    }
                    match (self.is_chosen(from, &frame, time, since_begin), frame.kind) {
                        (true, Kind::Video) => self.queue.push(frame, time),
                        (true, Kind::Audio | Kind::Data) => {
                            self.send_frame(&frame, time, state, now);
                        }
                        (false, _) => {}
                    }
                }
                (Input::Conversion(track), Next::Skipped | Next::Unpublished) => {
                    self.restart(0, track.kind());
                }
                (Input::Rendition(level), Next::Skipped | Next::Unpublished) => {
                    self.restart(level, Kind::Video);
                }
                (Input::Stream, Next::Skipped) => {
                    state.trace.fail(Fault::SKIPPED);
                    for kind in [Kind::Video, Kind::Audio] {
                        if self.needs.passes(kind) {
                            self.restart(0, kind);
                        }
                    }
                }
                (Input::Stream, Next::Unpublished) => {
                    let why = self.shared.0.readers.why_absent(&self.grant);
                    state.trace.end_stream(why == Fault::CUT_OFF);
                    return state.end(Ending::ByServer);
                }
            }
            found = (self.has_room().then(|| self.next().now_or_never())).flatten();
        }
        self.send_video(state, now);
    }

    /// Handles a gap in a track of one quality level. A gap in video that the viewer does not get is ignored.
    fn restart(&mut self, level: usize, kind: Kind) {
        if kind == Kind::Audio {
            self.playout.restart(kind);
        } else if level == self.ladder.quality.current() {
            self.restart_video();
        }
    }

    fn restart_video(&mut self) {
        self.queue.skip();
        self.playout.restart(Kind::Video);
    }

    /// Whether the viewer gets this frame of an input.
    fn is_chosen(&mut self, from: Input, frame: &Frame, time: MediaTime, now: Duration) -> bool {
        let (level, is_own) = match from {
            Input::Stream => (0, self.needs.passes(frame.kind)),
            Input::Conversion(track) => (0, track.kind() == frame.kind),
            Input::Rendition(level) => (level, frame.kind == Kind::Video),
        };
        if !is_own || frame.kind != Kind::Video {
            return is_own;
        }
        let verdict = self.ladder.quality.push(level, frame, time, now);
        if let Verdict::Change(config) = &verdict {
            self.restart_video();
            if let Some(config) = config {
                self.queue.push(config.clone(), time);
            }
        }
        verdict != Verdict::Drop
    }

    fn send_frame(&mut self, frame: &Frame, time: MediaTime, state: &mut State, now: Instant) {
        let (since_begin, peer) = (now.saturating_duration_since(state.began), &mut state.peer);
        let Some(sample) = self.playout.push(frame, time, since_begin) else {
            return;
        };
        if !std::mem::replace(&mut self.has_sent, true) {
            self.grant.trace().start_playing(|| self.source.publish());
        }
        self.grant.trace().count(sample.data.len() as u64);
        let media = Media {
            kind: frame.kind,
            codec: frame.codec,
            ticks: sample.ticks,
            data: sample.data,
        };
        peer.send(
            media,
            |data| self.playout.for_rtp(frame, data),
            self.playout.profile(),
            now.checked_sub(sample.age).unwrap_or(now),
        );
        if let Some(codecs) = peer.remaining_codecs() {
            self.needs.keep_to(codecs);
        }
    }
}
