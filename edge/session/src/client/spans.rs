//! Spans of a client's calls and writes, from its message to the response.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use amf::Value;
use bytes::Bytes;
use model::ObjectName;
use model::object::{ObjectAsk, ObjectEvent, ObjectUpdate};
use node::telemetry::{Kind, Phase, SpanPlace, is_traced};
use session::RequestId;
use session::object::ObjectRequest;

use edge_config::limits::{TRACED_MESSAGES_MAX, TRACED_WRITES_MAX, UNKNOWN_CALLS_TRACED};

/// The span of a write without a response ends after this time. Broadcasts do not come back to a sender that
/// does not use the object.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// How often one more call of an unknown method is traced.
const UNKNOWN_CALL_EVERY: Duration = Duration::from_millis(100);

/// The command that gives the trace context of the client's next request.
pub(super) const CONTEXT: &str = "traceparent";

/// Known methods. Other names are not used as an attribute with few values.
const METHODS: [&str; 5] = [
    "selvage.lock",
    "selvage.unlock",
    session::room::INCREMENT,
    session::room::APPEND,
    session::room::PRESENCE,
];

/// Bytes kept of the name of an unknown method.
const METHOD_SHOWN: usize = 64;

/// The open spans of one client.
#[derive(Default)]
pub(super) struct Spans {
    /// Whether the client may send a trace context.
    trusted: bool,
    /// The trace context of its next request.
    context: Option<SpanPlace>,
    calls: BTreeMap<RequestId, Phase>,
    writes: VecDeque<Write>,
    /// Token bucket of unknown calls: traced ones, and as of when.
    unknown: (u32, Option<Instant>),
}

/// A write to an object.
struct Write {
    name: ObjectName,
    /// Missing responses.
    left: usize,
    /// Length and hash of each broadcast that has not come back.
    messages: Vec<(usize, u64)>,
    until: Instant,
    phase: Phase,
}

impl Spans {
    pub(super) fn new(trusted: bool) -> Self {
        Self {
            trusted,
            ..Self::default()
        }
    }

    /// Sets the trace context of the next request, if the client may and the context is valid.
    pub(super) fn set_context(&mut self, args: &[Value]) {
        if self.trusted {
            let text = args.first().and_then(Value::as_str);
            self.context = text.and_then(|text| SpanPlace::parse(text.as_bytes()));
        }
    }

    /// The trace context of the request that begins.
    pub(super) const fn take_context(&mut self) -> Option<SpanPlace> {
        self.context.take()
    }

    /// Begins the span of a request.
    fn begin(&mut self, name: &'static str) -> Phase {
        Phase::root(name, Kind::Server, self.context.take())
    }

    /// When [`Self::handle_timeout`] is due.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.writes.front().map(|one| one.until)
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        while self.writes.front().is_some_and(|one| one.until <= now) {
            self.writes.pop_front();
        }
    }

    // ----- calls

    /// Whether one more call of an unknown method is traced.
    fn takes_unknown(&mut self, now: Instant) -> bool {
        let (traced, since) = &mut self.unknown;
        let since = since.get_or_insert(now);
        let steps =
            now.saturating_duration_since(*since).as_millis() / UNKNOWN_CALL_EVERY.as_millis();
        if let Ok(steps) = u32::try_from(steps)
            && steps < *traced
        {
            *traced -= steps;
            *since += UNKNOWN_CALL_EVERY * steps;
        } else {
            (*traced, *since) = (0, now);
        }
        let room = *traced < UNKNOWN_CALLS_TRACED;
        *traced += u32::from(room);
        room
    }

    /// Begins the span of a call of a method that a script may have. Not all are traced.
    pub(super) fn begin_other_call(&mut self, name: &str, now: Instant) -> Phase {
        if !is_traced() || !self.takes_unknown(now) {
            self.context = None;
            return Phase::default();
        }
        self.begin_call(name)
    }

    /// The client called an unknown method.
    pub(super) fn unknown_call(&mut self, name: &str, now: Instant) {
        let mut phase = self.begin_other_call(name, now);
        phase.set("error.type", "not_found");
        phase.fail("no such method");
    }

    /// Begins the span of a call.
    pub(super) fn begin_call(&mut self, name: &str) -> Phase {
        let mut phase = self.begin("call");
        if phase.is_wanted() {
            match METHODS.iter().find(|method| **method == name) {
                Some(method) => phase.set("rpc.method", *method),
                None => {
                    phase.set("rpc.method", "_OTHER");
                    let shown = name.floor_char_boundary(METHOD_SHOWN);
                    let shown = name.get(..shown).unwrap_or_default();
                    phase.set("rpc.method_original", shown.to_owned());
                }
            }
            phase.set("rpc.system.name", "rtmp");
        }
        phase
    }

    /// The call's span ends with its result. The session limits how many wait.
    pub(super) fn await_result(&mut self, request: RequestId, phase: Phase) {
        if phase.is_wanted() {
            self.calls.insert(request, phase);
        }
    }

    /// A call has a result, or an error.
    pub(super) fn end_call(&mut self, request: RequestId, error: Option<&'static str>) {
        if let Some(mut phase) = self.calls.remove(&request)
            && let Some(error) = error
        {
            phase.set("error.type", error);
            phase.fail(error);
        }
    }

    // ----- writes

    /// The client writes to an object, or broadcasts. Returns the trace context of the request; empty if it
    /// is not sampled.
    pub(super) fn begin_write(
        &mut self,
        request: &ObjectRequest,
        key: &model::ObjectKey,
        now: Instant,
    ) -> Bytes {
        let count = |wanted: fn(&ObjectAsk) -> bool| {
            let asks = request.asks.iter();
            asks.filter(|ask| wanted(ask)).count()
        };
        let written = count(|ask| matches!(ask, ObjectAsk::Write(_)));
        let sent = count(|ask| matches!(ask, ObjectAsk::Send(_)));
        let left = written + sent.min(TRACED_MESSAGES_MAX);
        if left == 0 {
            return Bytes::new();
        }
        let mut phase = self.begin("object.write");
        let Some(place) = phase.sampled() else {
            return Bytes::new();
        };
        if phase.is_wanted() {
            let (mut operations, mut bytes) = (0, 0);
            let mut messages = Vec::new();
            for ask in &request.asks {
                match ask {
                    ObjectAsk::Write(ops) => {
                        operations += ops.len();
                        bytes += ops.iter().map(size).sum::<usize>();
                    }
                    ObjectAsk::Send(payload) => {
                        bytes += payload.len();
                        if messages.len() < TRACED_MESSAGES_MAX {
                            messages.push((payload.len(), hash(payload)));
                        }
                    }
                    ObjectAsk::Use | ObjectAsk::Release => {}
                }
            }
            phase.show("selvage.object.key", key);
            phase.count("selvage.object.operations", operations as u64);
            phase.count("selvage.object.messages", sent as u64);
            phase.count("selvage.bytes", bytes as u64);
            if self.writes.len() >= TRACED_WRITES_MAX {
                self.writes.pop_front();
            }
            self.writes.push_back(Write {
                name: request.name.clone(),
                left,
                messages,
                until: now + ANSWER_MAX,
                phase,
            });
        }
        Bytes::from(place.text())
    }

    /// The client got a response about an object: that of its oldest write, unless it opened the object.
    pub(super) fn handle_response(&mut self, update: &ObjectUpdate) {
        let used = |event: &ObjectEvent| matches!(event, ObjectEvent::UseSuccess);
        if self.writes.is_empty() || update.events.iter().any(used) {
            return;
        }
        let status = update.events.iter().find_map(|event| {
            if let ObjectEvent::Status(status) = event {
                Some(*status)
            } else {
                None
            }
        });
        let of = |one: &Write| one.name == update.name && one.left > one.messages.len();
        let any = |one: &Write| one.name == update.name;
        let at = self.writes.iter().position(of);
        if let Some(at) = at.or_else(|| self.writes.iter().position(any)) {
            if let Some(one) = self.writes.get_mut(at) {
                one.phase
                    .count("selvage.object.version", u64::from(update.version.0));
                if let Some(status) = status {
                    let text = format!("{status:?}");
                    one.phase.set("error.type", text.clone());
                    one.phase.fail(text);
                }
            }
            self.count_response(at);
        }
    }

    /// All subscribers of an object got an update, perhaps with the client's broadcast.
    pub(super) fn handle_update(&mut self, update: &ObjectUpdate) {
        if self.writes.is_empty() {
            return;
        }
        for event in &update.events {
            let ObjectEvent::Send(payload) = event else {
                continue;
            };
            let alike = |one: &Write| {
                let mut lengths = one.messages.iter().map(|(length, _)| *length);
                one.name == update.name && lengths.any(|length| length == payload.len())
            };
            if !self.writes.iter().any(alike) {
                continue;
            }
            let received = (payload.len(), hash(payload));
            let own = |one: &Write| one.name == update.name && one.messages.contains(&received);
            if let Some(at) = self.writes.iter().position(own) {
                if let Some(one) = self.writes.get_mut(at)
                    && let Some(sent) = one.messages.iter().position(|sent| *sent == received)
                {
                    one.messages.swap_remove(sent);
                }
                self.count_response(at);
            }
        }
    }

    /// One more response has arrived.
    fn count_response(&mut self, at: usize) {
        if let Some(one) = self.writes.get_mut(at) {
            one.left = one.left.saturating_sub(1);
            if one.left == 0 {
                self.writes.remove(at);
            }
        }
    }
}

/// A collision ends one of the client's own spans early.
fn hash(payload: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    payload.hash(&mut hasher);
    hasher.finish()
}

fn size(op: &model::SlotOp) -> usize {
    match op {
        model::SlotOp::Set { slot, value } => slot.as_str().len() + value.0.len(),
        model::SlotOp::Remove { slot } => slot.as_str().len(),
        model::SlotOp::Clear => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_of_unknown_methods_are_traced_in_a_burst_and_then_rarely() {
        let mut spans = Spans::new(false);
        let start = Instant::now();
        let traced =
            |spans: &mut Spans, now| (0..1000).filter(|_| spans.takes_unknown(now)).count();
        assert_eq!(traced(&mut spans, start), UNKNOWN_CALLS_TRACED as usize);
        assert_eq!(traced(&mut spans, start), 0);
        let later = start + UNKNOWN_CALL_EVERY * 5 / 2;
        assert_eq!(traced(&mut spans, later), 2);
        assert_eq!(
            traced(&mut spans, later + UNKNOWN_CALL_EVERY / 2),
            1,
            "the half is kept"
        );
        let much_later = later + UNKNOWN_CALL_EVERY * 10_000;
        assert_eq!(
            traced(&mut spans, much_later),
            UNKNOWN_CALLS_TRACED as usize
        );
    }
}
