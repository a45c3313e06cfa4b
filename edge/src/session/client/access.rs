//! Whether a client may do what it requests.

use std::rc::Rc;
use std::time::{Duration, Instant};

use access::ask::Question;
use access::{Network, Refused, Verb};
use model::{AppInstance, RecordMode, StreamKey};
use relay::limits::IN_TRANSIT;
use rtmp::StreamId;
use session::{PlayWindow, Refusal, Reply, RequestId};
use tokio::task::AbortHandle;
use tracing::info;

use super::Client;
use super::requests::LIMITS_LOGGED;
use super::state::{Role, State};
use crate::access::{Admitted, Allowance, Check, InForce, News, Place};
use crate::transport::Transport;

/// A request for a stream. What it names may be a key, so it is not logged before it is allowed.
#[derive(Clone)]
pub(super) struct Asked {
    pub(super) wish: Wish,
    pub(super) key: StreamKey,
    pub(super) query: String,
    /// Bits per second that may be published.
    pub(super) bitrate: Option<u64>,
}

/// What the client wants to do with the stream.
#[derive(Clone, Copy)]
pub(super) enum Wish {
    /// And maybe a recording.
    Publish(Option<RecordMode>),
    Play(PlayWindow),
}

/// A request that waits for the back end, or for a place.
pub(super) struct Asking {
    request: RequestId,
    asked: Asked,
}

/// A stream that the back end has allowed, or that has a place.
pub(super) struct Allowed {
    allowance: Option<Allowance>,
    /// Finds out when it may not go on.
    checking: Option<AbortHandle>,
}

impl Allowed {
    /// It is a publish that is recorded.
    pub(super) const fn note_recording(&mut self) {
        if let Some(allowance) = &mut self.allowance {
            allowance.note_recording();
        }
    }
}

impl Wish {
    const fn verb(self) -> Verb {
        match self {
            Self::Publish(_) => Verb::Publish,
            Self::Play(_) => Verb::Play,
        }
    }
}

/// The least time until a token's end is checked again.
const RECHECK_AFTER: Duration = Duration::from_secs(1);

/// Whom an operator disconnects.
pub(crate) enum Target {
    /// The publisher of a stream, as an operator writes it.
    Publisher(String),
    /// All clients from a network.
    Network(Network),
}

impl Client {
    /// An operator disconnects clients: closes this one if it is meant. Returns whether it is.
    pub(crate) fn kick(self: &Rc<Self>, target: &Target) -> bool {
        let is_meant = match target {
            Target::Network(network) => network.has(self.peer.ip()),
            Target::Publisher(stream) => self.state.borrow().publishes(stream),
        };
        if is_meant {
            self.update(|state, now| {
                let why = "An operator has closed this connection.";
                state.expel(self, why.to_owned(), now);
            });
        }
        is_meant
    }

    /// Goes on with a request that has waited, unless the client has withdrawn it.
    fn take_up(
        self: &Rc<Self>,
        (request, stream): (RequestId, StreamId),
        go_on: impl FnOnce(&mut State, Asked, Instant),
    ) {
        self.update(|state, now| {
            state.questions -= 1;
            let is_it = |asking: &Asking| asking.request == request;
            if !state.asking.get(&stream).is_some_and(is_it) || state.ending.is_some() {
                return;
            }
            if let Some(Asking { asked, .. }) = state.asking.remove(&stream) {
                go_on(state, asked, now);
            }
        });
    }

    /// The back end has decided.
    fn handle_answer(
        self: &Rc<Self>,
        (request, stream): (RequestId, StreamId),
        answer: Result<(StreamKey, Allowance), String>,
    ) {
        self.take_up((request, stream), |state, asked, now| match answer {
            Ok((key, allowance)) => {
                state.go_on(self, (request, stream), Asked { key, ..asked }, now);
                let checking = allowance.check().map(|check| self.check(stream, check));
                let allowed = Allowed {
                    allowance: Some(allowance),
                    checking,
                };
                state.allowed.insert(stream, allowed);
            }
            Err(why) => state.refuse(self, request, asked.wish.verb(), why, now),
        });
    }

    /// There is a place for a stream, or none.
    fn handle_place(
        self: &Rc<Self>,
        (request, stream): (RequestId, StreamId),
        place: Result<Place, String>,
    ) {
        self.take_up((request, stream), |state, asked, now| match place {
            Ok(place) => {
                state.go_on(self, (request, stream), asked, now);
                let allowed = Allowed {
                    allowance: None,
                    checking: Some(self.keep(place)),
                };
                state.allowed.insert(stream, allowed);
            }
            Err(why) => state.refuse(self, request, asked.wish.verb(), why, now),
        });
    }

    /// Keeps a place, until another client wants it and this one is not alive.
    fn keep(self: &Rc<Self>, mut place: Place) -> AbortHandle {
        let client = Rc::downgrade(self);
        let keeping = node::task::spawn_local(async move {
            loop {
                let news = place.news().await;
                let Some(client) = client.upgrade() else {
                    return;
                };
                let why = match news {
                    News::Challenged if client.is_alive().await => {
                        place.affirm();
                        continue;
                    }
                    News::Challenged => {
                        "Another client has this place, because this one is silent."
                    }
                    News::Lost => "Another client has this place.",
                };
                return client.update(|state, now| state.expel(&client, why.to_owned(), now));
            }
        });
        keeping.abort_handle()
    }

    /// Whether the client gives a sign of life when it is asked for one.
    async fn is_alive(&self) -> bool {
        // What is in transit already says nothing.
        tokio::time::sleep(IN_TRANSIT).await;
        let heard = self.heard.notified();
        tokio::pin!(heard);
        heard.as_mut().enable();
        self.is_asked.set(true);
        self.state.borrow_mut().ping();
        self.wake.notify_one();
        let patience = self.context.settings.publish.timeout;
        tokio::time::timeout(patience, heard).await.is_ok()
    }

    /// Closes the connection when the back end does not allow a stream any more.
    fn check(self: &Rc<Self>, stream: StreamId, check: Check) -> AbortHandle {
        let client = Rc::downgrade(self);
        let checking = node::task::spawn_local(async move {
            let media_time = || {
                let client = client.upgrade();
                client.map_or(0, |client| client.state.borrow().media_time(stream))
            };
            let why = check.refused(media_time).await;
            if let Some(client) = client.upgrade() {
                client.update(|state, now| state.expel(&client, why, now));
            }
        });
        checking.abort_handle()
    }
}

impl Drop for Allowed {
    fn drop(&mut self) {
        if let Some(checking) = &self.checking {
            checking.abort();
        }
    }
}

impl State {
    /// Goes on with a request for a stream if the access rules allow it. Otherwise the back end is asked, if
    /// there is one, or the request is refused.
    pub(super) fn admit(
        &mut self,
        own: &Rc<Client>,
        (request, stream): (RequestId, StreamId),
        mut asked: Asked,
        now: Instant,
    ) {
        self.admitted.remove(&stream);
        if asked.key.at.app.as_str() == recording::film::APP {
            // Some players encode what is not allowed in addresses. Access rules are about the plain name.
            asked.key = asked.key.decoded().unwrap_or(asked.key);
        }
        if own.is_ours {
            return self.go_on(own, (request, stream), asked, now);
        }
        let rules = own.context.settings.access.now();
        let (verb, address) = (asked.wish.verb(), own.peer.ip());
        let rate = &own.context.settings.publish_rate;
        if verb == Verb::Publish && !rate.take(address, now) {
            let why = "This address asks to publish too often: try again in a second.";
            return self.refuse(own, request, verb, why.to_owned(), now);
        }
        let (key, path) = (asked.key.clone(), asked.key.path());
        let why = match self
            .presented
            .admit(&rules, (verb, address), key, &asked.query)
        {
            Ok((public, terms)) => {
                let admitted = Admitted {
                    verb,
                    key: asked.key,
                    query: asked.query.clone(),
                    has_key: self.presented.has_issued_key(&rules, &path, &asked.query),
                    public: public.clone(),
                    until: terms.left.map(|left| now + left),
                };
                self.admitted.insert(stream, admitted);
                let asked = Asked {
                    key: public,
                    bitrate: terms.bitrate,
                    ..asked
                };
                let Some(wanted) = terms.at_once else {
                    return self.go_on(own, (request, stream), asked, now);
                };
                self.wait(stream, Asking { request, asked });
                let (client, places) = (own.clone(), own.context.settings.access.places().clone());
                node::task::spawn_local(async move {
                    let place = places.take_in_time(&wanted).await;
                    client.handle_place((request, stream), place);
                });
                return;
            }
            Err(why) => why,
        };
        let Some(back_end) = rules.back_end(verb).cloned() else {
            return self.refuse(own, request, verb, why.to_string(), now);
        };
        let question = Question {
            client: own.number,
            port: own.peer.port(),
            protocol: own.protocol.name(),
            query: asked.query.clone(),
            ..self.presented.question(verb, address)
        };
        let key = asked.key.clone();
        self.wait(stream, Asking { request, asked });
        let client = own.clone();
        node::task::spawn_local(async move {
            let answer = back_end.ask(key, question).await;
            client.handle_answer((request, stream), answer);
        });
    }

    /// A request waits for an answer.
    fn wait(&mut self, stream: StreamId, asking: Asking) {
        // The client may have had another stream, whose place is free now.
        self.allowed.remove(&stream);
        self.asking.insert(stream, asking);
        self.questions += 1;
    }

    fn go_on(
        &mut self,
        own: &Rc<Client>,
        (request, stream): (RequestId, StreamId),
        asked: Asked,
        now: Instant,
    ) {
        self.allowed.remove(&stream);
        self.note_stream(stream, &asked.key);
        let Asked {
            wish,
            key,
            query,
            bitrate,
        } = asked;
        match wish {
            Wish::Publish(record) => {
                self.publish(own, (request, stream), (key, record), &query, now);
                if let Some(Role::Publishing(publish)) = self.streams.get_mut(&stream) {
                    publish.limit(bitrate);
                }
            }
            Wish::Play(window) => self.play(own, (request, stream), &key, window, now),
        }
    }

    fn refuse(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        verb: Verb,
        why: String,
        now: Instant,
    ) {
        let mut phase = self.spans.begin(match verb {
            Verb::Publish => "publish",
            Verb::Play | Verb::Read | Verb::Write | Verb::Peer => "play",
        });
        phase.fail(why.clone());
        if self.limits_logged < LIMITS_LOGGED {
            self.limits_logged += 1;
            let hint = own.context.settings.access.now().hint(verb);
            info!(client = own.number, peer = %own.peer, %verb, why, hint, "access refused");
        }
        let refusal = Refusal::Failed { description: why };
        self.refuse_slowly(own, request, refusal, now);
    }

    /// Refuses a request. If many from this address were refused, the answer takes longer.
    pub(super) fn refuse_slowly(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        refusal: Refusal,
        now: Instant,
    ) {
        let delay = own.context.settings.access.delay(own.peer.ip(), now);
        if delay.is_zero() {
            return self.reply(request, Reply::Refuse(refusal), now);
        }
        self.questions += 1;
        let client = own.clone();
        node::task::spawn_local(async move {
            tokio::time::sleep(delay).await;
            client.update(|state, now| {
                state.questions -= 1;
                if state.ending.is_none() {
                    // The client may have given up.
                    let _ = state
                        .session
                        .handle_reply(request, Reply::Refuse(refusal), now);
                }
            });
        });
    }

    /// Other access rules are in force: closes the connection if they do not allow what it does.
    pub(super) fn check_access(&mut self, own: &Rc<Client>, now: Instant) {
        let Some(at) = self
            .objects
            .at()
            .cloned()
            .filter(|_| !own.is_ours && !own.is_own_member.get())
        else {
            return;
        };
        let policy = own.context.settings.access.now();
        let address = own.peer.ip();
        if policy.refuses(address) {
            return self.expel(
                own,
                "Clients from this address are refused.".to_owned(),
                now,
            );
        }
        self.limit_objects(own, &policy, &at);
        if let Transport::Flows(flows) = &self.transport
            && self.presented.may_peer(&policy, address, &at).is_err()
        {
            flows.unlist();
        }
        self.admitted
            .retain(|stream, _| self.streams.contains_key(stream));
        let mut refused = None;
        for it in self.admitted.values_mut() {
            let asked = (it.verb, address);
            match self
                .presented
                .admit(&policy, asked, it.key.clone(), &it.query)
            {
                // Its key stands for another name now, or for none.
                Ok((public, _)) if public != it.public => {
                    refused = Some(Refused::WrongKey(it.verb));
                }
                // The system's clock may have been set.
                Ok((_, terms)) => {
                    it.until = terms.left.map(|left| now + left.max(RECHECK_AFTER));
                }
                // A new back end decides about newcomers.
                Err(_) if !policy.governs(it.verb) && !it.has_key => {}
                Err(why) => refused = Some(why),
            }
        }
        if let Some(why) = refused {
            self.expel(own, why.to_string(), now);
        }
    }

    /// Limits the client to the objects that the access rules grant.
    pub(super) fn limit_objects(&mut self, own: &Client, policy: &InForce, at: &AppInstance) {
        let folders = |verb| {
            let asked = (verb, own.peer.ip());
            self.presented.folders(policy, asked, at)
        };
        let (read, write) = (folders(Verb::Read), folders(Verb::Write));
        let objects = &own.context.settings.objects;
        let (read, write) = self.application.narrow(
            read.unwrap_or_else(|| objects.read.clone()),
            write.unwrap_or_else(|| objects.write.clone()),
        );
        self.session.set_object_access(read, write);
    }
}
