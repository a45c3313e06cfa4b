//! Decides which URL a pull reads, and when it gives a connection up.
//!
//! ```text
//!  main connection ──▶ Pull ──▶ Audio ──▶ publish
//!  probe ────────────▶  │ at a key frame, a probe may become the main connection
//! ```
//!
//! | what happens | decision |
//! |---|---|
//! | a URL fails before its first frame | the next URL is opened |
//! | the time of no track advances | the attempt ends, and the next one begins with the next URL |
//! | the time of one track stands | a probe opens the same URL, and takes over if the track runs there |
//! | a fallback is read | a probe opens the first URL, and takes over once it has been healthy for a while |
//!
//! So audio that pauses at the source never interrupts the video. The machine changes no timestamp: each connection is a
//! publish of its own.

mod audio;
mod camera;
mod connection;
mod matroska;
mod messages;
pub(crate) mod opus;
mod pauses;
mod proxy;
mod readers;
mod srt_deadlines;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use model::{Backoff, Frame, Kind};

pub use self::audio::{Audio, AudioAction, Treatment};
pub use self::camera::{CameraSession, Obstacle, check_redirect};
use self::connection::{Connection, PATIENCE_MAX};
pub use self::messages::Messages;
pub use self::opus::OpusReader;
pub use self::pauses::Pauses;
pub use self::proxy::{Proxy, Stop};
pub use self::readers::{Delivery, End, Reader, Readers, is_busy, refuses_any_reader};
pub use self::srt_deadlines::SrtDeadlines;
use crate::endpoint::Endpoint;
use crate::limits::STALL;
use crate::memory::NO_MEMORY;
use crate::wire::Failure;

/// How often [`Pull::handle_tick`] and [`Audio::handle_tick`] are called.
pub const TICK: Duration = Duration::from_secs(1);

/// How long a source may take for its first frame.
const FIRST_FRAME: Duration = Duration::from_secs(15);

/// A source that has sent media for this long is tried again at once when it ends.
const WORKED: Duration = Duration::from_secs(5);

/// The first and the longest pause before a probe of the first URL.
const RETURN_PAUSES: Doubling = Doubling::new(2, 30);

/// How long the first URL must be healthy before the pull returns. The time doubles whenever a return does not last.
const TRIAL_PERIODS: Doubling = Doubling::new(10, 300);

/// The least time between two repairs of a standing track. A repair may interrupt the other track.
const REPAIR_PAUSES: Doubling = Doubling::new(20, 600);

/// After this long without trouble, a doubled time is reset.
const CALM: Duration = Duration::from_secs(600);

/// One of the two connections of a pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Line {
    /// The connection that is published, or will be.
    Main,
    /// A second connection, whose frames are only judged.
    Probe,
}

/// What the driver must do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Closes the connection of this line, and opens the URL with this index.
    Open(Line, usize),
    /// Closes the probe.
    CloseProbe,
    /// Closes the main connection. The probe, which reads the URL with this index, takes its place.
    Promote(usize),
    /// Begins a publish. If there is one, the new one replaces it.
    Publish,
    /// Passes a frame on to the publish.
    Forward(Frame),
    /// Tells operators of a fault that has not ended the attempt.
    Report(Failure),
    /// Tells viewers that the stream has ended. [`Self::End`] follows.
    Unpublish,
    /// Closes all connections, and ends the attempt.
    End(Outcome),
}

/// How an attempt has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The source has ended the stream.
    Ended,
    /// The source had worked, so the next attempt begins at once.
    Interrupted(Failure),
    /// The next attempt follows after a back-off.
    Failed(Failure),
}

/// See the [module](self). It outlasts attempts. Drain [`Self::poll`] after every other call.
#[derive(Debug)]
pub struct Pull {
    urls: Vec<Url>,
    /// The time for which the driver has been reading. Pauses of the driver are no fault of the source.
    now: Duration,
    called: Option<Instant>,
    /// The URL with which the next attempt begins.
    start: usize,
    /// The URLs that this attempt has opened as its main connection.
    tried: usize,
    main: Option<Connection>,
    /// When the main connection was published.
    published: Option<Duration>,
    probe: Option<(Connection, Purpose)>,
    return_at: Duration,
    return_pause: Doubling,
    returned: Option<Duration>,
    trial_period: Doubling,
    repair_at: Duration,
    repair_pause: Doubling,
    actions: VecDeque<Action>,
}

/// What is known of one URL.
#[derive(Debug)]
struct Url {
    /// Scheme and host.
    name: String,
    is_listener: bool,
    /// How long the source may send nothing. It grows for a source that sends frames rarely.
    patience: Duration,
    /// The source has sent only old frames, or frames whose time stands. It is not published before its time advances.
    is_suspect: bool,
    has_had_video: bool,
    /// Its last stream has ended soon after its beginning.
    has_ended_early: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// To return to the first URL.
    Return,
    /// To find a connection on which this track runs.
    Repair(Kind),
}

/// A time that doubles up to a limit.
#[derive(Clone, Copy, Debug)]
struct Doubling {
    backoff: Backoff,
    doublings: usize,
}

impl Url {
    fn learn_from_timeout(&mut self, connection: &Connection) {
        if connection.first.is_some() {
            let is_sparse = !connection.is_frozen() && !connection.is_dense();
            self.is_suspect = !is_sparse && (connection.is_frozen() || !connection.is_live());
            self.patience = match is_sparse {
                true => (2 * self.patience).min(PATIENCE_MAX),
                false => STALL,
            };
        }
    }
}

impl Doubling {
    const fn new(first_seconds: u64, most_seconds: u64) -> Self {
        Self {
            backoff: Backoff {
                first: Duration::from_secs(first_seconds),
                longest: Duration::from_secs(most_seconds),
            },
            doublings: 0,
        }
    }

    fn value(&self) -> Duration {
        self.backoff.after(self.doublings + 1)
    }

    /// Returns the value before it has doubled.
    fn double(&mut self) -> Duration {
        let value = self.value();
        self.doublings += 1;
        value
    }
}

impl Pull {
    /// A pull of at least one URL, in order of priority.
    #[must_use]
    pub fn new(endpoints: &[Endpoint]) -> Self {
        let urls = endpoints.iter().map(|it| Url {
            name: it.to_string(),
            is_listener: it.is_listener(),
            patience: STALL,
            is_suspect: false,
            has_had_video: false,
            has_ended_early: false,
        });
        Self {
            urls: urls.collect(),
            now: Duration::ZERO,
            called: None,
            start: 0,
            tried: 0,
            main: None,
            published: None,
            probe: None,
            return_at: Duration::ZERO,
            return_pause: RETURN_PAUSES,
            returned: None,
            trial_period: TRIAL_PERIODS,
            repair_at: Duration::ZERO,
            repair_pause: REPAIR_PAUSES,
            actions: VecDeque::new(),
        }
    }

    /// An attempt begins. After an attempt that was cancelled, it begins with the first URL.
    pub fn begin(&mut self, now: Instant) {
        self.advance(now);
        self.actions.clear();
        (self.probe, self.published, self.tried) = (None, None, 0);
        let url = std::mem::take(&mut self.start);
        self.open_main(url);
    }

    /// A connection has delivered a frame. Video without a payload says that the source waits for its first key frame.
    pub fn handle_frame(&mut self, line: Line, frame: Frame, now: Instant) {
        self.advance(now);
        match line {
            Line::Main => self.handle_main_frame(frame),
            Line::Probe => self.handle_probe_frame(frame),
        }
    }

    /// A connection has failed, or its source has ended the stream.
    pub fn handle_end(&mut self, line: Line, failure: Option<Failure>, now: Instant) {
        self.advance(now);
        match (line, failure) {
            (Line::Main, Some(failure)) => self.lose_main(failure),
            (Line::Main, None) => self.end_main(),
            (Line::Probe, failure) => {
                self.lose_probe(failure.is_none_or(|it| it.code != NO_MEMORY));
            }
        }
    }

    /// Compares the progress of the connections with the clock.
    pub fn handle_tick(&mut self, now: Instant) {
        self.advance(now);
        let Some(main) = &self.main else { return };
        if let Some(failure) = self.timeout(main) {
            self.urls[main.url].learn_from_timeout(main);
            return self.lose_main(failure);
        }
        self.check_probe();
        self.begin_probe();
    }

    /// The next thing to do.
    pub fn poll(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    fn advance(&mut self, now: Instant) {
        let before = self.called.replace(now).unwrap_or(now);
        self.now += now.saturating_duration_since(before).min(2 * TICK);
    }

    fn after(&self, url: usize) -> usize {
        (url + 1) % self.urls.len()
    }

    /// The failure of a connection that has delivered nothing new for too long.
    fn timeout(&self, connection: &Connection) -> Option<Failure> {
        let url = &self.urls[connection.url];
        let name = &url.name;
        if connection.first.is_none() {
            let (limit, why) = match connection.awaits_key_frame {
                true => (PATIENCE_MAX, "no key frame with parameter sets"),
                false => (FIRST_FRAME.max(url.patience), "no media"),
            };
            let seconds = limit.as_secs();
            return (!url.is_listener && self.now >= connection.opened + limit).then(|| {
                let why =
                    format!("{name} has sent {why} within {seconds} s: is the stream live there?");
                Failure::new("absent", &why)
            });
        }
        let seconds = connection.stall(url.patience, self.now)?.as_secs();
        let why = match connection.is_frozen() {
            true => format!("the timestamps of {name} have not advanced for {seconds} s"),
            false => format!("{name} has sent nothing for {seconds} s"),
        };
        Some(Failure::new("stalled", &why))
    }

    // ----- the main connection

    fn open_main(&mut self, url: usize) {
        self.close_probe();
        self.tried += 1;
        self.main = Some(Connection::new(url, self.now));
        self.return_pause = RETURN_PAUSES;
        self.return_at = self.now + self.return_pause.double();
        self.actions.push_back(Action::Open(Line::Main, url));
    }

    fn handle_main_frame(&mut self, frame: Frame) {
        let Some(main) = &mut self.main else { return };
        let is_media = main.note(&frame, self.now);
        let url = &mut self.urls[main.url];
        url.has_had_video |= main.has_run(Kind::Video);
        if self.published.is_some() {
            if !frame.payload.is_empty() {
                self.actions.push_back(Action::Forward(frame));
            }
            return;
        }
        main.keep_config(&frame);
        let has_waited = main.age(self.now) >= PATIENCE_MAX;
        let is_proven = main.is_live() && (main.may_begin_at(&frame) || has_waited);
        if is_media && (!url.is_suspect || is_proven) {
            self.publish(frame);
        }
    }

    /// Publishes the main connection from this frame on.
    fn publish(&mut self, first: Frame) {
        let Some(main) = &mut self.main else { return };
        self.urls[main.url].is_suspect = false;
        self.published = Some(self.now);
        self.actions.push_back(Action::Publish);
        let time = first.time;
        let configs = main.take_configs().into_iter();
        let frames = configs.map(|it| Frame { time, ..it }).chain([first]);
        self.actions.extend(frames.map(Action::Forward));
    }

    fn has_worked(&self, main: &Connection) -> bool {
        self.published
            .is_some_and(|since| main.advanced() >= since + WORKED)
    }

    /// The source has ended the stream.
    fn end_main(&mut self) {
        let Some(main) = &self.main else { return };
        let has_worked = self.has_worked(main);
        let url = &mut self.urls[main.url];
        if self.published.is_none() {
            let why = format!("{} has ended the stream before its first frame", url.name);
            return self.lose_main(Failure::new("absent", &why));
        }
        self.actions.push_back(Action::Unpublish);
        let is_early = !has_worked && !url.is_listener;
        // Without a back-off, a short file would be read many times a second.
        if std::mem::replace(&mut url.has_ended_early, is_early) && is_early {
            let why = format!("{} ends the stream as soon as it has begun", url.name);
            return self.lose_main(Failure::new("broken", &why));
        }
        self.end(Outcome::Ended);
    }

    fn lose_main(&mut self, failure: Failure) {
        let Some(main) = &self.main else { return };
        let (url, has_worked) = (main.url, self.has_worked(main));
        if self.published.is_none() {
            return match self.tried < self.urls.len() {
                true => self.open_main(self.after(url)),
                false => self.end(Outcome::Failed(failure)),
            };
        }
        if url == 0 {
            match self.returned.take().is_some_and(|at| self.now < at + CALM) {
                true => drop(self.trial_period.double()),
                false => self.trial_period = TRIAL_PERIODS,
            }
        }
        let is_stale = failure.code == "stalled" || !has_worked;
        self.start = if is_stale { self.after(url) } else { url };
        self.end(match has_worked {
            true => Outcome::Interrupted(failure),
            false => Outcome::Failed(failure),
        });
    }

    fn end(&mut self, outcome: Outcome) {
        (self.main, self.probe, self.published) = (None, None, None);
        self.actions.push_back(Action::End(outcome));
    }

    // ----- the probe

    /// The track of the published connection whose time stands.
    fn standing(&self) -> Option<Kind> {
        let main = self.main.as_ref().filter(|_| self.published.is_some())?;
        let has_lost_video = self.urls[main.url].has_had_video
            && !main.has_run(Kind::Video)
            && main.age(self.now) >= PATIENCE_MAX;
        if has_lost_video || main.stands(Kind::Video, self.now) {
            return Some(Kind::Video);
        }
        main.stands(Kind::Audio, self.now).then_some(Kind::Audio)
    }

    fn begin_probe(&mut self) {
        let Some(main) = &self.main else { return };
        let (url, is_listener) = (main.url, self.urls[main.url].is_listener);
        let is_repairing = matches!(self.probe, Some((_, Purpose::Repair(_))));
        // If all tracks stand, the attempt is about to end.
        let may_repair = !is_repairing && self.now >= self.repair_at && main.flows(self.now);
        // Few encoders would call a listener again, and a pause of audio is not worth that risk.
        let standing = (self.standing()).filter(|it| !is_listener || *it == Kind::Video);
        if let Some(kind) = standing.filter(|_| may_repair) {
            if self.now >= self.repair_at + CALM {
                self.repair_pause = REPAIR_PAUSES;
            }
            self.repair_at = self.now + self.repair_pause.double();
            match is_listener {
                true => self.reconnect(kind),
                false => self.open_probe(url, Purpose::Repair(kind)),
            }
        } else if url > 0
            && self.probe.is_none()
            && self.now >= self.return_at
            && (is_listener || self.published.is_some())
        {
            self.open_probe(0, Purpose::Return);
        }
    }

    fn open_probe(&mut self, url: usize, purpose: Purpose) {
        self.probe = Some((Connection::new(url, self.now), purpose));
        self.actions.push_back(Action::Open(Line::Probe, url));
    }

    fn close_probe(&mut self) {
        if self.probe.take().is_some() {
            self.actions.push_back(Action::CloseProbe);
        }
    }

    fn check_probe(&mut self) {
        let Some((probe, purpose)) = &self.probe else {
            return;
        };
        let (is_needed, limit) = match *purpose {
            Purpose::Return => (true, self.trial_period.value() + PATIENCE_MAX),
            Purpose::Repair(kind) => (
                self.standing() == Some(kind),
                match probe.runs(kind, self.now) {
                    true => PATIENCE_MAX,
                    false => STALL,
                },
            ),
        };
        if !is_needed {
            self.close_probe();
        } else if self.timeout(probe).is_some() {
            self.urls[probe.url].learn_from_timeout(probe);
            self.lose_probe(true);
        } else if probe.age(self.now) >= limit {
            self.lose_probe(true);
        }
    }

    /// The probe is of no use. `is_tested` is false if the worker could not afford it.
    fn lose_probe(&mut self, is_tested: bool) {
        let (Some((probe, purpose)), Some(main)) = (&self.probe, &self.main) else {
            return;
        };
        let (url, purpose, own) = (probe.url, *purpose, main.url);
        let is_refused = is_tested && url == own && probe.first.is_none();
        self.close_probe();
        match purpose {
            Purpose::Return => self.return_at = self.now + self.return_pause.double(),
            // Some cameras allow only one connection.
            Purpose::Repair(kind) if is_refused => self.reconnect(kind),
            Purpose::Repair(Kind::Video) => {
                let count = self.urls.len();
                let next = (url + 1..url + count).map(|it| it % count);
                let mut next = next.take_while(|it| *it != own);
                if let Some(next) = next.find(|it| !self.urls[*it].is_listener) {
                    self.open_probe(next, purpose);
                }
            }
            Purpose::Repair(Kind::Audio | Kind::Data) => {}
        }
    }

    /// Gives the main connection up for a track that has run on it, and stands.
    fn reconnect(&mut self, kind: Kind) {
        let main = self.main.as_ref();
        if let Some(main) = main.filter(|it| it.stands(kind, self.now)) {
            let failure = self.standstill(main.url, kind);
            self.start = main.url;
            self.end(Outcome::Interrupted(failure));
        }
    }

    fn standstill(&self, url: usize, kind: Kind) -> Failure {
        let track = if kind == Kind::Video {
            "video"
        } else {
            "audio"
        };
        let name = &self.urls[url].name;
        let why = format!("the {track} of {name} has stopped, so the pull connects again");
        Failure::new("stalled", &why)
    }

    fn handle_probe_frame(&mut self, frame: Frame) {
        let (now, standing) = (self.now, self.standing());
        let (Some((probe, purpose)), Some(main)) = (&mut self.probe, &self.main) else {
            return;
        };
        let is_media = probe.note(&frame, now);
        probe.keep_config(&frame);
        let is_better = match *purpose {
            Purpose::Return => {
                self.published.is_none() || probe.age(now) >= self.trial_period.value()
            }
            Purpose::Repair(kind) => standing == Some(kind) && probe.runs(kind, now),
        };
        let keeps_video = frame.kind == Kind::Video || !main.has_run(Kind::Video);
        let is_entry = is_media && probe.may_begin_at(&frame) && probe.runs(frame.kind, now);
        if !(is_better && keeps_video && is_entry) {
            return;
        }
        match *purpose {
            Purpose::Return => self.returned = Some(now),
            Purpose::Repair(kind) => {
                let failure = self.standstill(main.url, kind);
                self.actions.push_back(Action::Report(failure));
            }
        }
        self.main = self.probe.take().map(|(probe, _)| probe);
        let promoted = self.main.as_ref().map(|it| Action::Promote(it.url));
        self.actions.extend(promoted);
        self.publish(frame);
    }
}
