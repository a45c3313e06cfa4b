//! A client's shared objects: its requests go to the edge's replica of the log, updates come from there.
//!
//! Updates for all subscribers are encoded once per shard and encoding ([`EncodedUpdate`]). If a client's
//! socket does not keep up, updates of each object are merged until there is room ([`Collapse`]), so that a
//! slow client does not delay others.

mod operations;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use access::Verb;
use amf::Value;
use bytes::Bytes;
use ledger::replica::{Access, CallId, Subscriber, SubscriberId};
use model::object::{ObjectAsk, ObjectStatus, ObjectUpdate};
use model::{AppInstance, ObjectKey, ObjectKind, ObjectName, Policy, SessionId};
use session::object::{Collapse, InFlight, ObjectRequest, Position, Pressure, Progress, Resumes};
use session::{Connect, Reply, RequestId};
use tracing::info;

pub use self::updates::EncodedUpdate;
use super::Client;
use super::state::{Ending, State};
use edge_cluster::replica::Request;
use edge_config::limits::{OBJECTS_HIGH_WATER, OUTBOX_MAX};
use edge_config::{self as config, Conflict};
use edge_observe::metrics::ShardMetrics;

/// The shared objects of one client.
pub(super) struct Objects {
    /// Where the client is connected.
    at: Option<AppInstance>,
    policy: Policy,
    session: SessionId,
    /// The client chose its session ID, and continues the session after a reconnect.
    is_durable: bool,
    /// The client has asked for the positions of messages.
    wants_positions: bool,
    /// Its application lets no client use shared objects.
    pub(super) is_forbidden: bool,
    /// Whether the client was told why it lacks access to an object.
    is_told: bool,
    /// The replica knows the client.
    is_known: bool,
    pub(super) requests: InFlight,
    /// Objects that the client has asked to use, without a response. A repeated request gets no response of
    /// its own: a response contains the whole object, and a request is a few bytes.
    opening: BTreeSet<ObjectName>,
    resumes: Resumes,
    /// Objects in use, and what the client may do with them. The session limits how many.
    uses: BTreeMap<ObjectName, Access>,
    /// Updates that wait for room.
    behind: BTreeMap<ObjectName, Collapse>,
    /// The positions that are sent to the client after those updates.
    passed: BTreeMap<ObjectName, (ObjectKind, Position)>,
    operations: operations::Operations,
}

impl Objects {
    /// The objects in use.
    pub(super) fn names(&self) -> impl Iterator<Item = &ObjectName> {
        self.uses.keys()
    }

    /// How many objects the client uses or has asked for.
    pub(super) fn count(&self) -> usize {
        self.uses.len() + self.opening.len()
    }

    pub(super) fn new(session: SessionId) -> Self {
        Self {
            at: None,
            policy: Policy::default(),
            session,
            is_durable: false,
            wants_positions: false,
            is_forbidden: false,
            is_told: false,
            is_known: false,
            requests: InFlight::default(),
            opening: BTreeSet::new(),
            resumes: Resumes::default(),
            uses: BTreeMap::new(),
            behind: BTreeMap::new(),
            passed: BTreeMap::new(),
            operations: operations::Operations::default(),
        }
    }

    /// The application that the client has connected to.
    pub(super) const fn at(&self) -> Option<&AppInstance> {
        self.at.as_ref()
    }

    /// Whether the client has connected to an application.
    pub(super) const fn is_connected(&self) -> bool {
        self.at.is_some()
    }

    /// Whether the client uses an object.
    pub(super) fn are_used(&self) -> bool {
        !self.uses.is_empty()
    }

    /// The objects that the client reads.
    pub(super) fn read(&self) -> impl Iterator<Item = &str> {
        let read = self.uses.iter().filter(|(_, access)| access.read);
        read.map(|(name, _)| name.as_str())
    }

    /// Whether the replica knows the client.
    pub(super) const fn is_known(&self) -> bool {
        self.is_known
    }

    /// Identifies the client as a publisher: by `token`, or by its session if it chose that.
    pub(super) fn token(&self, token: Bytes) -> Bytes {
        if token.is_empty() && self.is_durable {
            return Bytes::copy_from_slice(&self.session.0.to_be_bytes());
        }
        token
    }

    /// Whether the client may continue this session.
    fn may_resume(&mut self, session: SessionId, now: Instant) -> Result<(), &'static str> {
        if self.is_durable && session != self.session {
            return Err("this connection has another session");
        }
        if !self.resumes.take(now) {
            return Err("the client resumes its session too often");
        }
        Ok(())
    }

    /// A request has got its response.
    fn end_request(&mut self, metrics: &ShardMetrics) {
        if let Some(since) = self.requests.handle_response() {
            metrics.requests.observe(since.elapsed().as_secs_f64());
        }
    }
}

/// The default lease of a lock.
const LEASE_MS: u32 = 10_000;

/// The longest lease of a lock: the holder blocks all other writers.
const LEASE_MS_MAX: u32 = 60_000;

/// The call of a client that wants no response.
const NO_RESPONSE: CallId = CallId(u64::MAX);

impl State {
    /// The client has connected to an application.
    pub(super) fn begin_objects(&mut self, connect: &Connect, settings: &config::Objects) {
        let app = connect.at.app.as_str();
        self.objects.at = Some(connect.at.clone());
        self.objects.requests.set_max(settings.under_way);
        self.objects.policy = match settings.policy {
            Conflict::LastWriterWins => Policy::LastWriterWins,
            Conflict::Optimistic if settings.last_writer_wins.iter().any(|a| a == app) => {
                Policy::LastWriterWins
            }
            Conflict::Optimistic => Policy::Optimistic,
        };
        if let Some(session) = connect.session {
            self.objects.wants_positions = session::numbered::asks_for_positions(&connect.args);
            self.objects.session = session;
            self.objects.is_durable = true;
            self.session.number_object_requests();
        }
    }

    /// Says once why the client lacks access, if its token is invalid, or if writing needs a key by default.
    fn explain_access(&mut self, own: &Client, request: &ObjectRequest) {
        let is_write = |ask: &ObjectAsk| matches!(ask, ObjectAsk::Write(_) | ObjectAsk::Send(_));
        let is_use = |ask: &ObjectAsk| matches!(ask, ObjectAsk::Use);
        // A value past the limits is refused like a write without access.
        let access = self.objects.uses.get(&request.name);
        let may_write = request.access.write || access.is_some_and(|it| it.write);
        let lacks_read = !request.access.read && request.asks.iter().any(is_use);
        let lacks_write = !may_write && request.asks.iter().any(is_write);
        if self.objects.is_told || !(lacks_read || lacks_write) {
            return;
        }
        let gate = &own.context.settings.gate;
        let fault = (self.grants.connection()).and_then(|it| it.invalid_token(gate));
        let hint = gate.hint(Verb::Write).filter(|_| lacks_write);
        let (status, why) = match (fault, &hint) {
            (None, None) => return,
            (None, Some(_)) => (
                ObjectStatus::NoWriteAccess,
                "a key is needed to write here: add ?key=KEY to the address".to_owned(),
            ),
            (Some(fault), _) => (
                if lacks_read {
                    ObjectStatus::NoReadAccess
                } else {
                    ObjectStatus::NoWriteAccess
                },
                format!("the token allows nothing: {fault}"),
            ),
        };
        self.objects.is_told = true;
        info!(client = own.number, peer = %own.peer, why, hint, "access to shared objects refused");
        self.session.explain_object(&request.name, status, &why);
    }

    pub(super) fn request_object(
        &mut self,
        own: &Rc<Client>,
        mut request: Box<ObjectRequest>,
        now: Instant,
    ) {
        let Some(at) = self.objects.at.clone() else {
            return;
        };
        let opening = &mut self.objects.opening;
        request.asks.retain(|ask| match ask {
            ObjectAsk::Use => opening.insert(request.name.clone()),
            ObjectAsk::Release => {
                opening.remove(&request.name);
                true
            }
            ObjectAsk::Write(_) | ObjectAsk::Send(_) => true,
        });
        if request.asks.is_empty() {
            return;
        }
        request.follow = request.follow.filter(|_| self.objects.wants_positions);
        self.explain_access(own, &request);
        let is_use = request.asks.iter().any(|it| matches!(it, ObjectAsk::Use));
        let may_operate = is_use && self.may_operate_in(own, &request.name);
        for ask in &request.asks {
            self.objects.requests.handle_ask(ask, now);
            match ask {
                ObjectAsk::Use => {
                    let access = Access {
                        read: request.access.read,
                        write: request.access.write,
                        operate: may_operate,
                    };
                    self.objects.uses.insert(request.name.clone(), access);
                }
                ObjectAsk::Release => {
                    self.objects.uses.remove(&request.name);
                    self.objects.behind.remove(&request.name);
                    self.objects.passed.remove(&request.name);
                    self.objects.operations.present.remove(&request.name);
                }
                ObjectAsk::Write(_) | ObjectAsk::Send(_) => {}
            }
        }
        let key = ObjectKey {
            at,
            name: request.name.clone(),
        };
        let (by, policy) = (self.subscriber(own), self.objects.policy);
        let trace = self.spans.begin_write(&request, &key, now);
        own.context.replica.send(Request::Object {
            by,
            key,
            request,
            may_operate,
            policy,
            trace,
        });
    }

    pub(super) fn resume_objects(
        &mut self,
        own: &Rc<Client>,
        request: Option<RequestId>,
        (session, next): (SessionId, u64),
        now: Instant,
    ) {
        if let Err(why) = self.objects.may_resume(session, now) {
            match request {
                Some(request) => self.reply(request, Reply::Failed(why.to_owned()), now),
                None => self.end(Ending::Broken(why.into())),
            }
            return;
        }
        self.objects.session = session;
        self.objects.is_durable = true;
        self.session.number_object_requests();
        let client = self.subscriber(own).id;
        own.context.replica.send(Request::Resume {
            client,
            session,
            next,
        });
        if let Some(request) = request {
            self.reply(request, Reply::Result(Value::Boolean(true)), now);
        }
    }

    /// Handles `selvage.lock(name, leaseMs)` and `selvage.unlock(name)`. Returns whether the call was one of
    /// them.
    pub(super) fn call_object(
        &mut self,
        own: &Rc<Client>,
        (request, method, args): (Option<RequestId>, &str, &[Value]),
        now: Instant,
    ) -> bool {
        let is_lock = match method {
            "selvage.lock" => true,
            "selvage.unlock" => false,
            _ => return false,
        };
        let object = args.first().and_then(Value::as_str).map(ObjectName::new);
        let (Some(Ok(name)), Some(at)) = (object, self.objects.at.clone()) else {
            return false;
        };
        let name = self.session.object_in_use(name);
        let mut phase = self.spans.begin_call(method);
        // For an object that is not in use the response says so, whatever the access.
        let access = self.objects.uses.get(&name).copied();
        let access = access.unwrap_or(Access::FULL);
        let by = self.subscriber(own);
        let key = ObjectKey { at, name };
        phase.show("selvage.object.key", &key);
        let trace = phase.sampled().map(|place| place.text());
        let trace = trace.map_or_else(Bytes::new, Bytes::from);
        if let Some(request) = request {
            self.spans.await_result(request, phase);
        }
        let call = request.map_or(NO_RESPONSE, |request| CallId(request.0));
        if call == NO_RESPONSE {
            // The session limits only calls that want a response.
            self.objects.requests.handle_call(now);
        }
        own.context.replica.send(if is_lock {
            let lease = args.get(1).and_then(Value::as_f64);
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "saturates, and is bounded"
            )]
            let lease_ms = lease.map_or(LEASE_MS, |ms| (ms as u32).clamp(1, LEASE_MS_MAX));
            Request::Lock {
                by,
                key,
                access,
                lease_ms,
                call,
                trace,
            }
        } else {
            Request::Unlock {
                by,
                key,
                call,
                trace,
            }
        });
        true
    }

    fn subscriber(&mut self, own: &Client) -> Subscriber {
        self.objects.is_known = true;
        Subscriber {
            id: SubscriberId(own.number),
            session: self.objects.session,
            durable: self.objects.is_durable,
        }
    }

    /// Sends merged updates while there is room.
    pub(super) fn flush_objects(&mut self) {
        while !self.objects.behind.is_empty()
            && self.transport.queued() < OBJECTS_HIGH_WATER
            && let Some((name, mut behind)) = self.objects.behind.pop_first()
        {
            let mut positions = behind.take_positions().into_iter();
            for update in behind.take() {
                self.session
                    .handle_object_at(&update, &mut positions, Instant::now());
                self.write_messages();
            }
            if let Some((kind, position)) = self.objects.passed.remove(&name) {
                self.send_mark(&name, kind, Progress::Passed(position));
            }
        }
        self.flush_results();
    }

    /// Whether updates of an object must be merged.
    fn is_behind(&self, name: &ObjectName) -> bool {
        self.transport.queued() >= OBJECTS_HIGH_WATER || self.objects.behind.contains_key(name)
    }

    /// Handles the pressure of merged updates: a client that is too far behind gets the whole object, or is
    /// closed.
    fn relieve(&mut self, own: &Client, update: &ObjectUpdate, pressure: Pressure) {
        let behind = self.objects.behind.values().map(Collapse::bytes);
        if behind.sum::<usize>() > OUTBOX_MAX || pressure == Pressure::Overflow {
            let why = "the client does not receive its objects";
            return self.end(Ending::Broken(why.into()));
        }
        if pressure == Pressure::Resync {
            self.reopen(own, update.name.clone(), update.kind);
        }
    }

    /// Requests the whole object, as if the client began to use it.
    fn reopen(&mut self, own: &Client, name: ObjectName, kind: ObjectKind) {
        let Some(at) = self.objects.at.clone() else {
            return;
        };
        let request = ObjectRequest::to_read(name.clone(), kind);
        own.context.replica.send(Request::Object {
            by: self.subscriber(own),
            key: ObjectKey { at, name },
            request: Box::new(request),
            may_operate: false,
            policy: self.objects.policy,
            trace: Bytes::new(),
        });
    }
}
