//! Takes the requests of an RTMP client to the gate.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use access::Verb;
use access::ask::Question;
use access::gate::{Connecting, ScriptAccess};
use amf::Value;
use jobs::Kind;
use jobs::via::Via;
use model::{RecordMode, StreamKey};
use rtmp::StreamId;
use session::{PlayWindow, Reply, RequestId};
use tracing::info;

use super::requests::LIMITS_LOGGED;
use super::state::State;
use super::{Client, admission};
use crate::neutral::Watched;
use edge_access::{
    AtScript, Caller, Cause, Connect, Details, Grant, Play, Progress, Refusal, Request, Rooms,
};
use edge_observe::trace::{Fault, RequestTrace, Source};
use edge_transport::Transport;

/// What the gate has granted a client, and what it has not decided yet.
#[derive(Default)]
pub(super) struct Grants {
    /// `None` until the client has connected.
    connection: Option<Grant<Connect>>,
    /// What the client said when it connected, for the webhook.
    question: Option<Box<Question>>,
    pub(super) watched: Watched<StreamId>,
    /// Requests for streams that wait at the gate.
    asking: BTreeMap<StreamId, RequestId>,
    /// Requests at the gate, also those that the client has withdrawn.
    undecided: usize,
    /// The other instances whose streams the client uses; `None` until the gate needs them.
    pub(super) rooms: Option<Rooms>,
}

/// A request to publish or play. Its query may contain a key, so it is not logged.
#[derive(Clone)]
pub(super) struct StreamRequest {
    pub(super) request: RequestId,
    pub(super) stream: StreamId,
    pub(super) query: String,
}

/// A [`StreamRequest`] with the further fields that the access webhook receives.
struct Asked {
    about: StreamRequest,
    verb: Verb,
    publish_type: &'static str,
}

impl Grants {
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
                own.watch_grant(self, StreamId::CONNECTION, &grant);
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
        about: StreamRequest,
        key: StreamKey,
        record: Option<RecordMode>,
        now: Instant,
    ) {
        let wanted = Request::publish(self.grants.caller(own, &about.query), key);
        let asked = Asked {
            about: about.clone(),
            verb: Verb::Publish,
            publish_type: super::application::publish_type(record),
        };
        self.admit(own, wanted, asked, now, move |state, own, grant, now| {
            if let Ok(via) = state.admit_job(
                own,
                about.request,
                (Kind::Push, grant.stream(), grant.trace()),
                now,
            ) {
                state.publish(own, about, grant, via, record, now);
            }
        });
    }

    pub(super) fn admit_play(
        &mut self,
        own: &Rc<Client>,
        about: StreamRequest,
        key: StreamKey,
        window: PlayWindow,
        now: Instant,
    ) {
        let wanted = Request::play(self.grants.caller(own, &about.query), key);
        let asked = Asked {
            about: about.clone(),
            verb: Verb::Play,
            publish_type: super::application::publish_type(None),
        };
        self.admit(own, wanted, asked, now, move |state, own, grant, now| {
            let StreamRequest {
                request,
                stream,
                query,
            } = about;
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
        let (request, stream, verb) = (asked.about.request, asked.about.stream, asked.verb);
        let finish = move |state: &mut Self, own: &Rc<Client>, decided, now| match decided {
            Ok(grant) => {
                own.watch_grant(state, stream, &grant);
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
            .filter(|(of, _)| *of == asked.about.stream);
        Details {
            uri: connected.tc_url.clone(),
            slot: replaced.find_map(|(_, watch)| watch.slot()),
            permission: None,
            rooms,
            question: Question {
                verb: asked.verb,
                query: asked.about.query,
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
        if self.limits_logged < LIMITS_LOGGED {
            self.limits_logged += 1;
            own.log_refusal(verb, &refusal);
        }
        let refusal = session::Refusal::Failed {
            description: refusal.text,
        };
        self.reply(request, Reply::Refuse(refusal), now);
    }

    // ----- reviews

    /// The grant of the connection may allow less than before: closes the connection if it does what it may not.
    pub(super) fn apply_connection_grant(&mut self, own: &Rc<Client>, now: Instant) {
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
            let why =
                "No rule, key or token allows this client to read this shared object any more.";
            self.expel(own, Fault::new("not_allowed", why), now);
        } else if !self.may_stay_present(own, &grant) {
            let why = "The key or token of this client's presence is not valid any more.";
            self.expel(own, Fault::new("not_allowed", why), now);
        }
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
