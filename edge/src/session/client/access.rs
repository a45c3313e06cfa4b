//! Takes the requests of a client to the gate, and closes its connection when one of its grants ends.

use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Instant;

use access::ask::Question;
use access::gate::{Connecting, ScriptAccess};
use access::{Network, Verb};
use amf::Value;
use jobs::Kind;
use jobs::via::Via;
use model::{RecordMode, StreamKey};
use relay::limits::IN_TRANSIT;
use rtmp::StreamId;
use session::{PlayWindow, Reply, RequestId};
use tracing::info;

use super::requests::LIMITS_LOGGED;
use super::state::State;
use super::{Client, admission};
use crate::access::{
    AtScript, Caller, Cause, Connect, Details, Grant, Play, Progress, Refusal, Request, Rooms,
    Watch,
};
use crate::observe::trace::{Fault, RequestTrace, Source};
use crate::transport::Transport;

/// What the gate has granted a client, and what it has not decided yet.
#[derive(Default)]
pub(super) struct Grants {
    /// `None` until the client has connected.
    connection: Option<Grant<Connect>>,
    /// What the client said when it connected, for the webhook.
    question: Option<Box<Question>>,
    /// All its grants, with their message streams. Publishes and plays keep them.
    watched: Vec<(StreamId, Watch)>,
    /// When a token or key of one of them ends.
    review_at: Option<Instant>,
    /// Requests for streams that wait at the gate.
    asking: BTreeMap<StreamId, RequestId>,
    /// Requests at the gate, also those that the client has withdrawn.
    undecided: usize,
    /// The other instances whose streams the client uses; `None` until the gate needs them.
    pub(super) rooms: Option<Rooms>,
}

/// Whom an operator disconnects.
pub(crate) enum Target {
    /// The publisher of a stream, as an operator writes it.
    Publisher(String),
    /// All clients from a network.
    Network(Network),
}

/// A request for a stream. Its name may be a key, so it is not logged.
struct Asked {
    request: RequestId,
    stream: StreamId,
    verb: Verb,
    query: String,
    publish_type: &'static str,
}

impl Grants {
    pub(super) const fn review_at(&self) -> Option<Instant> {
        self.review_at
    }

    pub(super) fn is_asking(&self) -> bool {
        !self.asking.is_empty()
    }

    pub(super) const fn undecided(&self) -> usize {
        self.undecided
    }

    /// The client no longer wants what it has asked for on a message stream.
    pub(super) fn withdraw(&mut self, stream: StreamId) {
        self.asking.remove(&stream);
    }

    /// The grant of the connection.
    pub(super) const fn connection(&self) -> Option<&Grant<Connect>> {
        self.connection.as_ref()
    }

    /// The traces of what the client publishes and plays, or else that of its connection.
    pub(super) fn traces(&self) -> Vec<RequestTrace> {
        let streams = self
            .watched
            .iter()
            .filter(|(id, _)| *id != StreamId::CONNECTION);
        let mut traces: Vec<_> = streams.filter_map(|(_, watch)| watch.trace()).collect();
        if traces.is_empty() {
            traces.extend(self.connection.as_ref().map(|grant| grant.trace().clone()));
        }
        traces
    }

    /// The client, with the query of a stream's name. The session passes on no request before `connect`.
    fn caller(&self, own: &Client, query: &str) -> Caller {
        let connected = self.connection.as_ref().map(Grant::caller);
        let mut caller = connected.unwrap_or_else(|| Caller::new(own.peer, ""));
        caller.present_query(query);
        caller
    }
}

impl Client {
    /// An operator disconnects clients: closes this one if it is meant. Returns whether it is.
    pub(crate) fn kick(self: &Rc<Self>, target: &Target) -> bool {
        let is_meant = match target {
            Target::Network(network) => network.has(self.peer.ip()),
            Target::Publisher(stream) => self.state.borrow_mut().is_publisher_of(stream),
        };
        if is_meant {
            self.update(|state, now| {
                let why = "An operator has closed this connection.";
                state.expel(self, Fault::new("kicked", why), now);
            });
        }
        is_meant
    }

    /// Whether the client gives a sign of life when it is asked for one.
    async fn is_alive(this: Weak<Self>) -> bool {
        // What is in transit already says nothing.
        tokio::time::sleep(IN_TRANSIT).await;
        let Some(this) = this.upgrade() else {
            return false;
        };
        let heard = this.heard.notified();
        tokio::pin!(heard);
        heard.as_mut().enable();
        this.is_asked.set(true);
        this.state.borrow_mut().ping();
        this.wake.notify_one();
        let timeout = this.context.settings.ingest.publisher.timeout;
        tokio::time::timeout(timeout, heard).await.is_ok()
    }

    /// What traces say about the client's requests.
    const fn source(&self) -> Source {
        Source {
            protocol: self.protocol.name(),
            client: Some(self.number),
            format: None,
            context: None,
        }
    }

    /// The client, with everything that it presents in `connect`.
    fn present(&self, connect: &session::Connect, is_rtmfp: bool) -> Request<Connect> {
        let settings = &self.context.settings;
        let is_own_member = is_rtmfp && admission::has_key(connect, &settings.pass);
        let mut caller = match self.is_ours {
            true if connect.flash_ver != fabric::RELAY => Caller::script(),
            true => Caller::server(),
            false if is_own_member => Caller::server(),
            false => Caller::new(self.peer, &connect.page_url),
        };
        caller.present_query(&connect.query);
        caller.present_query(model::url::split_query(&connect.tc_url).1);
        for argument in connect.args.iter().filter_map(Value::as_str) {
            caller.present_key(argument);
        }
        let developer_key = settings.developer_key.as_ref().filter(|_| is_rtmfp);
        if developer_key.is_some() {
            caller.present_other(&connect.tc_url);
        }
        let connecting = Connecting {
            at: connect.at.clone(),
            login: connect.query.clone(),
            // Players do not publish, and do not know these logins.
            is_encoder: connect.flash_ver.starts_with("FMLE/"),
            has_developer_key: developer_key.map(|key| admission::has_key(connect, key)),
        };
        Request::connect(caller, connecting)
    }
}

impl State {
    // ----- connect

    pub(super) fn admit_connection(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        connect: Box<session::Connect>,
        now: Instant,
    ) {
        let asked = own.present(&connect, matches!(self.transport, Transport::Flows(_)));
        let progress = own.context.settings.gate.admit(asked, own.source());
        self.go_on_connecting(own, (request, connect), progress, now);
    }

    /// The script of the application has accepted the client.
    pub(super) fn resume_connection(
        &mut self,
        own: &Rc<Client>,
        asked: (RequestId, Box<session::Connect>),
        (pending, access): (AtScript, ScriptAccess),
        now: Instant,
    ) {
        let progress = own.context.settings.gate.resume_connection(pending, access);
        self.go_on_connecting(own, asked, progress, now);
    }

    fn go_on_connecting(
        &mut self,
        own: &Rc<Client>,
        (request, connect): (RequestId, Box<session::Connect>),
        progress: Progress<Connect>,
        now: Instant,
    ) {
        match progress {
            Progress::Decided(Ok(grant)) => {
                self.watch_grant(own, StreamId::CONNECTION, &grant);
                self.grants.connection = Some(grant.clone());
                self.grants.question = Some(Box::new(question(own, &connect)));
                self.accept(own, request, &connect, &grant, now);
            }
            Progress::Decided(Err(refusal)) => {
                let (client, peer) = (own.number, own.peer);
                match refusal.cause {
                    Cause::Challenge => {}
                    Cause::Banned => {
                        info!(client, %peer, "refused by access.refuse or an operator");
                    }
                    Cause::NoLogin => {
                        info!(client, %peer, "access refused: wrong user or password");
                    }
                    Cause::TooOften | Cause::Denied | Cause::Quota | Cause::Unavailable => {
                        info!(client, %peer, why = refusal.text, "access refused");
                    }
                }
                let refusal = session::Refusal::Rejected {
                    description: refusal.text,
                    application: Value::Undefined,
                };
                self.reply(request, Reply::Refuse(refusal), now);
            }
            Progress::Undecided(undecided) => match undecided.into_script() {
                Ok(pending) => self.enter_application(own, request, connect, pending),
                Err(undecided) => {
                    let client = own.clone();
                    node::task::spawn_local(async move {
                        let progress = client.context.settings.gate.wait(undecided).await;
                        client.update(|state, now| {
                            if state.ending.is_none() {
                                state.go_on_connecting(&client, (request, connect), progress, now);
                            }
                        });
                    });
                }
            },
        }
    }

    // ----- streams

    pub(super) fn admit_publish(
        &mut self,
        own: &Rc<Client>,
        (request, stream): (RequestId, StreamId),
        (key, query): (StreamKey, String),
        record: Option<RecordMode>,
        now: Instant,
    ) {
        let wanted = Request::publish(self.grants.caller(own, &query), key);
        let asked = Asked {
            request,
            stream,
            verb: Verb::Publish,
            query: query.clone(),
            publish_type: super::application::publish_type(record),
        };
        self.admit(own, wanted, asked, now, move |state, own, grant, now| {
            if let Ok(via) = state.admit_job(
                own,
                request,
                (Kind::Push, grant.stream(), grant.trace()),
                now,
            ) {
                state.publish(own, (request, stream), (grant, via), (query, record), now);
            }
        });
    }

    pub(super) fn admit_play(
        &mut self,
        own: &Rc<Client>,
        (request, stream): (RequestId, StreamId),
        (key, query): (StreamKey, String),
        window: PlayWindow,
        now: Instant,
    ) {
        let wanted = Request::play(self.grants.caller(own, &query), key);
        let asked = Asked {
            request,
            stream,
            verb: Verb::Play,
            query: query.clone(),
            publish_type: super::application::publish_type(None),
        };
        self.admit(own, wanted, asked, now, move |state, own, grant, now| {
            if state
                .admit_job(
                    own,
                    request,
                    (Kind::Pull, grant.stream(), grant.trace()),
                    now,
                )
                .is_err()
            {
                return;
            }
            state.note_stream(stream, grant.stream());
            state.count_plays(own, grant.trace().session());
            let jobs = own.context.settings.ingest.streams.jobs();
            let grant = grant.of_rendition(jobs.rendition(grant.stream(), &query));
            state.play(own, (request, stream), grant, window, now);
        });
    }

    /// Refuses a granted request if it is that of a push or a pull in a loop.
    fn admit_job(
        &mut self,
        own: &Client,
        request: RequestId,
        (kind, key, trace): (Kind, &StreamKey, &RequestTrace),
        now: Instant,
    ) -> Result<Option<Arc<Via>>, ()> {
        let flash_ver = self.grants.question.as_ref().map_or("", |it| &it.flash_ver);
        let admitted = own
            .context
            .settings
            .ingest
            .streams
            .jobs()
            .admit(kind, key, flash_ver);
        admitted.map_err(|description| {
            trace.close(Fault::new("loop", description.clone()));
            self.reply(
                request,
                Reply::Refuse(session::Refusal::Failed { description }),
                now,
            );
        })
    }

    /// The grant for a question about a stream, if the client has it without the webhook and without a slot.
    pub(super) fn playable(
        &self,
        own: &Client,
        key: StreamKey,
        query: &str,
    ) -> Option<Grant<Play>> {
        let caller = self.grants.caller(own, query);
        own.context.settings.gate.playable(caller, [&key]).pop()
    }

    /// Calls `go_on` if the gate grants a request, and the client has not withdrawn it by then.
    fn admit<A: 'static>(
        &mut self,
        own: &Rc<Client>,
        wanted: Request<A>,
        asked: Asked,
        now: Instant,
        go_on: impl FnOnce(&mut Self, &Rc<Client>, Grant<A>, Instant) + 'static,
    ) {
        let (request, stream, verb) = (asked.request, asked.stream, asked.verb);
        let finish = move |state: &mut Self, own: &Rc<Client>, decided, now| match decided {
            Ok(grant) => {
                state.watch_grant(own, stream, &grant);
                go_on(state, own, grant, now);
            }
            Err(refusal) => state.refuse(own, request, verb, refusal, now),
        };
        let source = Source {
            context: self.spans.take_context(),
            ..own.source()
        };
        let undecided = match own.context.settings.gate.admit(wanted, source) {
            Progress::Decided(decided) => return finish(self, own, decided, now),
            Progress::Undecided(undecided) => undecided,
        };
        let (client, details) = (own.clone(), self.details(own, asked));
        self.grants.asking.insert(stream, request);
        self.grants.undecided += 1;
        node::task::spawn_local(async move {
            let decided = client
                .context
                .settings
                .gate
                .decide(undecided, details)
                .await;
            client.update(|state, now| {
                state.grants.undecided -= 1;
                if state.ending.is_none() && state.grants.asking.get(&stream) == Some(&request) {
                    state.grants.withdraw(stream);
                    finish(state, &client, decided, now);
                }
            });
        });
    }

    fn details(&mut self, own: &Client, asked: Asked) -> Details {
        let connected = self.grants.question.as_deref().cloned();
        let connected = connected.unwrap_or_else(|| Question::new(asked.verb, own.peer.ip()));
        let rooms = self.grants.rooms.get_or_insert_default().clone();
        let mut replaced = self
            .grants
            .watched
            .iter()
            .filter(|(of, _)| *of == asked.stream);
        Details {
            uri: connected.tc_url.clone(),
            slot: replaced.find_map(|(_, watch)| watch.slot()),
            rooms,
            question: Question {
                verb: asked.verb,
                query: asked.query,
                publish_type: asked.publish_type,
                ..connected
            },
        }
    }

    fn refuse(
        &mut self,
        own: &Client,
        request: RequestId,
        verb: Verb,
        refusal: Refusal,
        now: Instant,
    ) {
        let why = refusal.text;
        if self.limits_logged < LIMITS_LOGGED {
            self.limits_logged += 1;
            let hint = own
                .context
                .settings
                .gate
                .hint(verb)
                .filter(|_| refusal.cause == Cause::Denied);
            info!(client = own.number, peer = %own.peer, %verb, why, hint, "access refused");
        }
        let refusal = session::Refusal::Failed { description: why };
        self.reply(request, Reply::Refuse(refusal), now);
    }

    // ----- the ends of grants

    fn watch_grant<A: 'static>(&mut self, own: &Rc<Client>, stream: StreamId, grant: &Grant<A>) {
        let (grants, watch) = (&mut self.grants, grant.watch());
        let ends = [
            grants.review_at,
            watch.review_at(&own.context.settings.gate),
        ];
        grants.review_at = ends.into_iter().flatten().min();
        grants.watched.retain(|(_, watch)| watch.is_kept());
        grants.watched.push((stream, watch));

        let [asked, timed, client] = [(); 3].map(|()| Rc::downgrade(own));
        let is_alive = move || Client::is_alive(asked.clone());
        let media_time = move || {
            timed
                .upgrade()
                .map_or(0, |it| it.state.borrow().media_time(stream))
        };
        if let Some(ended) = grant.conditions(is_alive, media_time) {
            let task = node::task::spawn_local(async move {
                let refusal = ended.await;
                if let Some(client) = client.upgrade() {
                    client.update(|state, now| state.withdraw_grant(&client, refusal, now));
                }
            });
            grant.own_task(task.abort_handle());
        }
    }

    /// Rules, keys or bans have changed, or a token has ended: closes the connection if it does what it may not.
    pub(super) fn review_grants(&mut self, own: &Rc<Client>, now: Instant) {
        let gate = &own.context.settings.gate;
        let watched = || self.grants.watched.iter().map(|(_, watch)| watch);
        let reviewed = watched().try_for_each(|watch| watch.review(gate));
        let review_at = watched().filter_map(|watch| watch.review_at(gate)).min();
        self.grants.review_at = review_at.filter(|_| reviewed.is_ok());
        if let Err(refusal) = reviewed {
            return self.withdraw_grant(own, refusal, now);
        }
        let Some(grant) = self.grants.connection.clone() else {
            return;
        };
        if let Transport::Flows(flows) = &self.transport
            && grant.may_peer().is_err()
        {
            flows.unlist();
        }
        self.limit_objects(own, &grant);
        if !self
            .objects
            .read()
            .all(|name| grant.may_go_on_reading(name))
        {
            let why = "The key or token does not allow to read this shared object any more.";
            self.expel(own, Fault::new("not_allowed", why), now);
        }
    }

    /// A grant has ended. The client is told the refusal's own text, which traces may not have.
    fn withdraw_grant(&mut self, own: &Rc<Client>, refusal: Refusal, now: Instant) {
        self.close_traces(&Fault::from(&refusal));
        self.expel(own, Fault::new(refusal.code, refusal.text), now);
    }

    /// Limits the client to the objects of its grant.
    pub(super) fn limit_objects(&mut self, own: &Client, grant: &Grant<Connect>) {
        if self.objects.is_forbidden {
            return self.session.set_object_access(Vec::new(), Vec::new());
        }
        let objects = &own.context.settings.objects;
        let read = grant.folders(Verb::Read, &objects.read);
        let write = grant.folders(Verb::Write, &objects.write);
        self.session.set_object_access(read, write);
    }
}

/// What the webhook is told about a connection.
fn question(own: &Client, connect: &session::Connect) -> Question {
    Question {
        client: own.number,
        port: own.peer.address.port(),
        protocol: own.protocol.name(),
        tc_url: connect.tc_url.clone(),
        page_url: connect.page_url.clone(),
        swf_url: connect.swf_url.clone(),
        flash_ver: connect.flash_ver.clone(),
        ..Question::new(Verb::Play, own.peer.ip())
    }
}
