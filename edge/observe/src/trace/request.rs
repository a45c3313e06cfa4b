//! The trace of a client's request to connect, publish, play or delete, by any protocol.
//!
//! The gate begins it and puts it into the grant, so whatever the grant opens can report to it.
//!
//! ```text
//!  asked ─▶ granted ─▶ answered: first media, or the right to publish ─▶ later events
//!  └────────────── one span, which the first fault ends, too ─────────┘  └ a short span each
//! ```
//!
//! No span is made before the gate has decided, because granted and failed requests have separate [budgets](super::budget).

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use access::Peer;
use access::gate::{CONCEALED, Disclosure, Redaction};
use model::StreamKey;
use node::telemetry::{Kind, Phase, SpanPlace, has_client_addresses, is_traced};
use parking_lot::{Mutex, MutexGuard};

use super::budget::{FAULTS, GRANTS};
use super::fault::Fault;
use crate::sessions::Session;
use edge_config::limits::TRACED_TEXT_MAX;

/// A viewer that leaves sooner has not waited for anything: the origin may not have answered yet.
const WAITED: Duration = Duration::from_secs(1);

/// For how long the same fault of one request makes no further span.
const REPEATED: Duration = Duration::from_secs(10);

/// See the [module](self). Clones are the same.
#[derive(Clone, Default)]
pub struct RequestTrace {
    /// `None` if nothing is traced.
    state: Option<Arc<Mutex<State>>>,
    /// `hls` and the like over HTTP, and otherwise the protocol.
    protocol: &'static str,
    /// It begins when the request is answered.
    session: Option<Arc<Session>>,
}

/// What a listener knows about a request, besides what the gate does.
#[derive(Clone, Copy, Debug, Default)]
pub struct Source {
    /// `rtmp`, `http` and the like.
    pub protocol: &'static str,
    /// The number of the client in the log.
    pub client: Option<u64>,
    /// `hls`, `flv` or `file`, over HTTP.
    pub format: Option<&'static str>,
    /// The trace that the client has named.
    pub context: Option<SpanPlace>,
}

/// The HTTP response that has failed.
#[derive(Clone, Copy)]
pub struct Failed<'a> {
    pub status: u16,
    /// The playlist or segment, or an empty text.
    pub file: &'a str,
}

/// Explains the end of a request whose future is dropped. See [`RequestTrace::on_leave`].
pub struct OnLeave<'a, F: Fn() -> Fault>(&'a RequestTrace, F);

struct State {
    about: Disclosure,
    source: Source,
    is_recorded: bool,
    began: SystemTime,
    /// Whom the gate has asked, from when until when.
    steps: Vec<(&'static str, SystemTime, SystemTime)>,
    stage: Stage,
    /// The context of the request's span.
    place: Option<SpanPlace>,
    /// The last fault, its file, and its time.
    last: Option<(&'static str, String, Instant)>,
}

enum Stage {
    /// The gate has not decided.
    Asked,
    /// The span waits for the answer.
    Granted(Phase),
    /// The span has ended with a fault, and media may still come.
    Failed,
    Answered,
    /// Nothing more is reported.
    Closed,
}

impl RequestTrace {
    /// Begins the trace of a request. `about` is not called if nothing is traced.
    pub fn begin(source: Source, about: impl FnOnce() -> Disclosure) -> Self {
        // A process that exports nothing still passes on the context of its client.
        let is_wanted = is_traced() || source.context.is_some();
        let state = is_wanted.then(|| {
            Arc::new(Mutex::new(State {
                about: about(),
                source,
                is_recorded: false,
                began: SystemTime::now(),
                steps: Vec::new(),
                stage: Stage::Asked,
                place: None,
                last: None,
            }))
        });
        let protocol = source.format.unwrap_or(source.protocol);
        Self {
            state,
            protocol,
            session: None,
        }
    }

    pub const fn protocol(&self) -> &'static str {
        self.protocol
    }

    /// The same trace for a grant with this session.
    pub fn with_session(&self, session: Option<Arc<Session>>) -> Self {
        Self {
            session,
            ..self.clone()
        }
    }

    pub const fn session(&self) -> Option<&Arc<Session>> {
        self.session.as_ref()
    }

    /// Counts bytes of the session.
    pub fn count(&self, bytes: u64) {
        if let Some(session) = &self.session {
            session.count(bytes);
        }
    }

    /// Reports a client that is turned away before the gate learns what it wants.
    pub fn turn_away(peer: Peer, protocol: &'static str, fault: Fault) {
        let source = Source {
            protocol,
            ..Source::default()
        };
        let about = || Disclosure {
            action: "connect",
            peer: Some(peer),
            app: None,
            stream: None,
            redaction: Redaction::default(),
        };
        Self::begin(source, about).close(fault);
    }

    pub const fn is_on(&self) -> bool {
        self.state.is_some()
    }

    // ----- from the gate

    /// Since then the gate has waited for an external decision, which has arrived.
    pub fn note_step(&self, name: &'static str, since: SystemTime) {
        if let Some(mut state) = self.state() {
            state.steps.push((name, since, SystemTime::now()));
        }
    }

    /// A connection is accepted. It has a span only if it fails later.
    pub fn connect(&self) {
        if let Some(mut state) = self.state() {
            state.stage = Stage::Answered;
        }
    }

    /// A stream is granted under this name; `None` if the name contains a key.
    pub fn grant(&self, stream: Option<&StreamKey>) {
        let Some(mut state) = self.state() else {
            return;
        };
        state.about.stream = stream.cloned();
        if let Some(stream) = stream {
            state.about.app = Some(stream.at.app.clone());
        }
        // A publish costs a write to the Raft log, which limits them more than a budget would.
        let omitted = match state.about.action {
            "publish" => Some(0),
            _ => GRANTS.take(state.address(), Instant::now()),
        };
        let phase = omitted.map(|omitted| state.open(omitted, None));
        state.stage = Stage::Granted(phase.unwrap_or_default());
    }

    // ----- from what the grant has opened

    /// The parent for spans of the cluster. They name the stream, so there is none if the name is concealed.
    pub fn place(&self) -> Option<SpanPlace> {
        let state = self.state()?;
        state.place.filter(|_| state.about.stream.is_some())
    }

    /// Whether the name of the stream must not be in spans.
    pub fn is_concealed(&self) -> bool {
        self.state().is_some_and(|it| it.about.stream.is_none())
    }

    /// The client plays a recording or a VOD file, or no longer does.
    pub fn set_recorded(&self, is_recorded: bool) {
        if let Some(session) = &self.session {
            session.set_recorded(is_recorded);
        }
        if let Some(mut state) = self.state() {
            state.is_recorded = is_recorded;
        }
    }

    /// The request has succeeded. `describe` adds attributes.
    pub fn answer(&self, describe: impl FnOnce(&mut Phase)) {
        if let Some(session) = &self.session {
            session.begin();
        }
        let Some(mut state) = self.state() else {
            return;
        };
        let mut phase = match &mut state.stage {
            Stage::Granted(phase) => std::mem::take(phase),
            // Otherwise the trace would say that the viewer still has no video.
            Stage::Failed => state.event("play.start"),
            Stage::Asked | Stage::Answered | Stage::Closed => return,
        };
        state.stage = Stage::Answered;
        state.describe(&mut phase);
        describe(&mut phase);
    }

    /// The viewer gets media. Only the first call counts. `publish` returns the span of the publish.
    pub fn start_playing(&self, publish: impl FnOnce() -> Option<SpanPlace>) {
        self.answer(|phase| {
            phase.link(publish());
            phase.set("selvage.play.media", true);
        });
    }

    /// Makes a span without a duration below the request's span.
    pub fn event(&self, name: &'static str, describe: impl FnOnce(&mut Phase)) {
        if let Some(state) = self.state() {
            let mut phase = state.event(name);
            state.describe(&mut phase);
            describe(&mut phase);
        }
    }

    /// The viewer's stream has ended, or seems so to an edge without origins.
    pub fn end_stream(&self, is_cut_off: bool) {
        if is_cut_off {
            return self.fail(Fault::CUT_OFF);
        }
        // A publisher can end its stream again and again, for all viewers at once.
        if let Some(state) = self.state().filter(|state| state.place.is_some())
            && let Some(omitted) = GRANTS.take(state.address(), Instant::now())
        {
            let mut phase = state.event("play.end");
            state.describe(&mut phase);
            count_omitted(&mut phase, omitted);
            phase.set("selvage.reason", "unpublished");
        }
    }

    /// Something has failed, and the request may go on.
    pub fn fail(&self, fault: Fault) {
        if let Some(mut state) = self.state() {
            state.fail(&fault, None);
        }
    }

    /// As [`Self::fail`], for one of a viewer's HTTP requests.
    pub fn fail_response(&self, fault: &Fault, response: Failed<'_>) {
        if let Some(mut state) = self.state() {
            state.fail(fault, Some(response));
        }
    }

    /// The request is refused, or its grant has ended. What fails after that is only a consequence.
    pub fn close(&self, fault: Fault) {
        if let Some(mut state) = self.state() {
            state.fail(&fault, None);
            state.stage = Stage::Closed;
        }
    }

    /// The viewer leaves. If it has waited in vain, `why` explains that.
    pub fn leave(&self, why: impl FnOnce() -> Fault) {
        let has_waited = self.state().is_some_and(|state| {
            let waited = state.began.elapsed().unwrap_or_default();
            matches!(state.stage, Stage::Granted(_)) && waited >= WAITED
        });
        if has_waited {
            self.fail(why());
        }
    }

    /// Calls [`Self::leave`] when the result is dropped. The handler of an HTTP request is dropped when its client leaves.
    pub const fn on_leave<F: Fn() -> Fault>(&self, why: F) -> OnLeave<'_, F> {
        OnLeave(self, why)
    }

    fn state(&self) -> Option<MutexGuard<'_, State>> {
        let state = self.state.as_ref()?;
        Some(state.lock())
    }
}

impl State {
    fn address(&self) -> Option<std::net::IpAddr> {
        self.about.peer.map(|peer| peer.ip())
    }

    /// Makes the request's span, and those of the gate's steps. `refusal` is the answer of the last step, or follows it.
    fn open(&mut self, omitted: u64, refusal: Option<&Fault>) -> Phase {
        let (name, context) = (self.about.action, self.source.context);
        let mut phase = match refusal.is_some() || name == "publish" {
            true => Phase::always(name, Kind::Server, context, Some(self.began)),
            false => Phase::root_since(name, Kind::Server, context, self.began),
        };
        count_omitted(&mut phase, omitted);
        self.place = phase.place();
        for (name, from, to) in std::mem::take(&mut self.steps) {
            let mut step = Phase::since(name, Kind::Internal, self.place, from);
            let party = name.trim_start_matches("gate.");
            if let Some(fault) = refusal.filter(|fault| fault.kind.starts_with(party)) {
                self.mark(&mut step, fault);
            }
            step.end_at(to);
        }
        phase
    }

    fn event(&self, name: &'static str) -> Phase {
        Phase::child(name, Kind::Server, self.place)
    }

    fn fail(&mut self, fault: &Fault, response: Option<Failed<'_>>) {
        let (now, file) = (Instant::now(), cut(response.map_or("", |it| it.file)));
        let is_repeated = self.last.as_ref().is_some_and(|(kind, before, at)| {
            *kind == fault.kind && before == file && now < *at + REPEATED
        });
        if is_repeated || matches!(self.stage, Stage::Closed) {
            return;
        }
        self.last = Some((fault.kind, file.to_owned(), now));
        let is_first = matches!(self.stage, Stage::Asked | Stage::Granted(_));
        let mut phase = match &mut self.stage {
            Stage::Granted(phase) => std::mem::take(phase),
            Stage::Asked | Stage::Failed | Stage::Answered | Stage::Closed => Phase::default(),
        };
        if is_first {
            self.stage = Stage::Failed;
        }
        if !phase.is_wanted() {
            // Sampling does not apply to failures, but the decision of a client does.
            let is_unsampled = self.source.context.is_some_and(|place| !place.is_sampled());
            let take = || FAULTS.take(self.address(), now);
            let Some(omitted) = (!is_unsampled).then(take).flatten() else {
                return;
            };
            phase = match (is_first, self.place) {
                (true, _) => self.open(0, Some(fault)),
                // Without a parent for a connection, and if the request was not sampled or was beyond the budget.
                (false, parent) => Phase::always(
                    self.error_name(),
                    Kind::Server,
                    parent.and_then(SpanPlace::sampled),
                    None,
                ),
            };
            count_omitted(&mut phase, omitted);
        }
        self.describe(&mut phase);
        self.mark(&mut phase, fault);
        if is_first && self.about.action == "play" {
            phase.set("selvage.play.media", false);
        }
        if let Some(response) = response {
            phase.count("http.response.status_code", response.status.into());
        }
        if !file.is_empty() {
            phase.show("selvage.file", file);
        }
    }

    fn error_name(&self) -> &'static str {
        match self.about.action {
            "connect" => "connect.error",
            "publish" => "publish.error",
            _ => "play.error",
        }
    }

    fn mark(&self, phase: &mut Phase, fault: &Fault) {
        let text = match (fault.is_of_script(), &*fault.text) {
            (true, "") => "The script has turned the client away.".to_owned(),
            (true, why) => format!("The script says: {}", self.about.redaction.apply(why)),
            (false, text) => text.to_owned(),
        };
        phase.set("error.type", fault.kind);
        phase.fail(cut(&text).to_owned());
    }

    /// Every span has all that operators search by: Jaeger finds a trace only if one span has all tags.
    fn describe(&self, phase: &mut Phase) {
        if !phase.is_wanted() {
            return;
        }
        let Self { about, source, .. } = self;
        match (&about.stream, &about.app) {
            (Some(stream), _) => describe_stream(phase, stream),
            (None, Some(app)) if about.action != "connect" => {
                phase.set("selvage.stream.path", format!("{app}/{CONCEALED}"));
            }
            (None, _) => {}
        }
        if let Some(app) = &about.app {
            phase.show("selvage.app", app);
        }
        if let Some(peer) = about.peer.filter(|_| has_client_addresses()) {
            phase.show("client.address", peer.ip());
            if peer.address.port() != 0 {
                phase.count("client.port", peer.address.port().into());
            }
        }
        if let Some(client) = source.client {
            phase.count("selvage.client", client);
        }
        if !source.protocol.is_empty() {
            phase.set("network.protocol.name", source.protocol);
        }
        if let Some(format) = source.format {
            phase.set("selvage.format", format);
        }
        if self.is_recorded {
            phase.set("selvage.recorded", true);
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        if let Stage::Granted(mut phase) = std::mem::replace(&mut self.stage, Stage::Closed) {
            self.describe(&mut phase);
            if self.about.action == "play" {
                phase.set("selvage.play.media", false);
            }
        }
    }
}

impl<F: Fn() -> Fault> Drop for OnLeave<'_, F> {
    fn drop(&mut self) {
        self.0.leave(&self.1);
    }
}

fn describe_stream(phase: &mut Phase, stream: &StreamKey) {
    phase.show("selvage.stream.key", stream);
    phase.set("selvage.stream.path", stream.path());
}

fn count_omitted(phase: &mut Phase, omitted: u64) {
    if omitted > 0 {
        phase.count("selvage.spans.omitted", omitted);
    }
}

fn cut(text: &str) -> &str {
    &text[..text.floor_char_boundary(TRACED_TEXT_MAX)]
}
