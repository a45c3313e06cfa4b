//! A client whose application has a script: the script decides about it, calls it, and is called.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

use access::gate::ScriptAccess;
use amf::Value;
use bytes::Bytes;
use fabric::v1::{Answer, Call, to_app};
use model::{AppInstance, RecordMode, StreamKey};
use rtmp::{Message, MessageKind};
use session::numbered::Cause;
use session::{Connect, Notice, Offer, Refusal, Reply, RequestId};
use tracing::info;

use super::Client;
use super::state::State;
use crate::neutral::Adapter as _;
use edge_access::{AtScript, Introduction, Rooms};
use edge_cluster::apps::{Dismissal, Entering, Folders, Request, Wish};
use edge_observe::metrics::Protocol;
use edge_observe::trace::Fault;
use edge_transport::Transport;

/// Calls of scripts have greater numbers than this, which the client's own calls do not reach: some clients take a call with
/// the number of one of theirs for its answer.
const CALLS: u32 = 0x3fff_ffff;

/// The number of a call of `checkBandwidth`, which requests of the client do not reach.
const BANDWIDTH: u64 = 1 << 52;

/// Commands such as `FCPublish` have the numbers after it.
const OFFERS: u64 = BANDWIDTH + 1;

/// Such commands that wait for the script. The session answers further ones itself.
const OFFERS_MAX: usize = 16;

/// What the client has to do with a script.
#[derive(Default)]
pub(super) enum Application {
    /// The application has none.
    #[default]
    None,
    /// The script has not decided yet.
    Asked {
        request: RequestId,
        connect: Box<Connect>,
        pending: AtScript,
    },
    /// The script has accepted the client.
    Member(Member),
}

/// A client that a script has accepted.
#[derive(Default)]
pub(super) struct Member {
    last: u32,
    /// Calls of the script, by the numbers that the client knows.
    calls: BTreeMap<u32, u64>,
    /// Commands that the script has not answered, by the numbers that it knows.
    offers: BTreeMap<u64, Offer>,
    offered: u64,
}

impl Member {
    /// Numbers a call of the script, which `send` passes to the client.
    fn ask<E>(&mut self, request: u64, send: impl FnOnce(u32) -> Result<(), E>) -> Result<(), E> {
        self.last = self.last % CALLS + 1;
        let call = CALLS + self.last;
        send(call)?;
        self.calls.insert(call, request);
        Ok(())
    }
}

impl Application {
    pub(super) const fn is_some(&self) -> bool {
        !matches!(self, Self::None)
    }

    /// Whether the script has not answered a `releaseStream`. The client is not read meanwhile, so that its `publish` comes
    /// after the script has freed the name.
    pub(super) fn is_releasing(&self) -> bool {
        let is_release = |offer: &Offer| offer.name() == "releaseStream";
        matches!(self, Self::Member(member) if member.offers.values().any(is_release))
    }
}

/// The mode of a publish, as scripts and webhooks know it.
pub(super) const fn publish_type(record: Option<RecordMode>) -> &'static str {
    match record {
        None => "live",
        Some(RecordMode::Replace) => "record",
        Some(RecordMode::Append | RecordMode::AppendWithGap) => "append",
    }
}

/// The name of a stream as a script knows it: relative to the instance that the client is connected to.
pub(super) fn name_at(at: &AppInstance, key: &StreamKey) -> String {
    let (path, whole) = (key.path(), key.to_string());
    let instance = format!("{at}/");
    let app = format!("{}/", at.app);
    let name = whole
        .strip_prefix(&instance)
        .or_else(|| path.strip_prefix(&app));
    name.unwrap_or(&path).to_owned()
}

fn write(values: &[Value]) -> Bytes {
    amf::amf0::write_all(values).unwrap_or_default()
}

fn read(values: &[u8]) -> Vec<Value> {
    amf::amf0::read_all(values).unwrap_or_default()
}

fn read_one(value: &[u8]) -> Value {
    read(value).into_iter().next().unwrap_or_default()
}

/// The reply for the value of a failed call: its description, and the code of its cause if the origin sends one.
fn failure(value: &[u8]) -> Reply {
    let values = read(value);
    let text = |at: usize| values.get(at).and_then(Value::as_str);
    let description = text(0).unwrap_or_default().to_owned();
    match text(1) {
        Some(code) => Reply::FailedBy(Cause::from_code(code), description),
        None => Reply::Failed(description),
    }
}

impl Client {
    /// The script wants something.
    pub(crate) fn handle_wish(self: &Rc<Self>, wish: Wish) {
        self.update(|state, now| state.handle_wish(self, wish, now));
    }

    /// The properties of the client that scripts know.
    fn describe(&self, id: &str, connect: &Connect, transport: &Transport) -> Value {
        let protocol = self.protocol.name();
        let is_secure = matches!(self.protocol, Protocol::Rtmps | Protocol::Rtmfp);
        let mut properties = vec![
            ("id", Value::from(id)),
            ("ip", self.peer.ip().to_string().into()),
            ("agent", connect.flash_ver.as_str().into()),
            ("referrer", connect.swf_url.as_str().into()),
            ("pageUrl", connect.page_url.as_str().into()),
            ("uri", connect.tc_url.as_str().into()),
            ("protocol", protocol.into()),
            ("protocolVersion", format!("{protocol}-1.0").into()),
            ("secure", is_secure.into()),
        ];
        if let Transport::Flows(flows) = transport {
            let [near, far] = flows.peer_ids();
            let door = self.context.settings.door;
            properties.extend([
                ("nearID", near.into()),
                ("farID", far.into()),
                ("farAddress", self.peer.to_string().into()),
                (
                    "nearAddress",
                    door.map_or_else(String::new, |door| door.to_string())
                        .into(),
                ),
            ]);
        }
        Value::object(properties)
    }
}

impl State {
    /// A script wants to join a group. Other clients, and the script's own calls, do not learn the pass.
    pub(super) fn tell_door(&mut self, own: &Client, request: Option<RequestId>, now: Instant) {
        let settings = &own.context.settings;
        let reply = match settings.door {
            Some(door) => Reply::Result(Value::object([
                ("address", Value::from(door.to_string())),
                ("pass", settings.pass.expose().into()),
            ])),
            None => Reply::Failed("The edge does not serve RTMFP.".to_owned()),
        };
        if let Some(request) = request {
            self.reply(request, reply, now);
        }
    }

    /// Asks the script whether the client may connect.
    pub(super) fn enter_application(
        &mut self,
        own: &Rc<Client>,
        request: RequestId,
        connect: Box<Connect>,
        pending: AtScript,
    ) {
        let about = own.describe(self.session.client_id(), &connect, &self.transport);
        let (about, args) = (write(&[about]), write(&connect.args));
        let entering = Entering {
            at: connect.at.clone(),
            about: about.clone(),
            args: args.clone(),
        };
        self.grants.rooms = Some(Rooms::of_connection(Introduction { about, args }));
        self.session.offer_commands();
        let enter = Request::Enter(Box::new(entering));
        own.context.apps.send(own.number, enter);
        self.application = Application::Asked {
            request,
            connect,
            pending,
        };
    }

    /// The client is gone.
    pub(super) fn leave_application(&mut self, own: &Client) {
        if self.application.is_some() {
            self.application = Application::None;
            let edge_stops = own.context.is_closing.get();
            self.tell_application(own, to_app::Event::Left(to_app::Left { edge_stops }));
        }
    }

    fn tell_application(&self, own: &Client, event: to_app::Event) {
        own.context.apps.send(own.number, Request::Event(event));
    }

    /// Passes a call to the script, if there is one.
    pub(super) fn call_application(
        &mut self,
        own: &Client,
        (request, method, args): (Option<RequestId>, &str, &[Value]),
        now: Instant,
    ) -> bool {
        if !self.application.is_some() {
            return false;
        }
        let phase = self.spans.begin_other_call(method, now);
        let place = phase.sampled();
        self.tell_application(
            own,
            to_app::Event::Call(Call {
                // 0 stands for a call without a response.
                request: request.map_or(0, |request| request.0 + 1),
                method: method.to_owned(),
                args: write(args),
                traceparent: place.map_or_else(String::new, |place| place.text()),
            }),
        );
        if let Some(request) = request {
            self.spans.await_result(request, phase);
        }
        true
    }

    /// The client wants to know how fast it gets data. Some scripts have a measurement of their own.
    pub(super) fn check_bandwidth(&mut self, own: &Client, now: Instant) {
        if !self.application.is_some() {
            return self.session.measure_bandwidth(now);
        }
        let call = Call {
            request: BANDWIDTH,
            method: "checkBandwidth".to_owned(),
            args: write(&[]),
            ..Call::default()
        };
        self.tell_application(own, to_app::Event::Call(call));
    }

    /// Lets the script answer a command such as `FCPublish`. If it has no such method, the session does.
    pub(super) fn offer_command(&mut self, own: &Client, offer: Offer, now: Instant) {
        let member = match &mut self.application {
            Application::Member(member) if member.offers.len() < OFFERS_MAX => member,
            Application::Member(_) | Application::Asked { .. } | Application::None => {
                return self.session.settle_offer(&offer, None, now);
            }
        };
        let call = Call {
            request: OFFERS + member.offered,
            method: offer.name().to_owned(),
            args: write(offer.args()),
            ..Call::default()
        };
        member.offered += 1;
        member.offers.insert(call.request, offer);
        self.tell_application(own, to_app::Event::Call(call));
    }

    /// The client has answered a call of the script.
    pub(super) fn answer_application(
        &mut self,
        own: &Client,
        call: u32,
        is_result: bool,
        value: Value,
    ) {
        let Application::Member(member) = &mut self.application else {
            return;
        };
        if let Some(request) = member.calls.remove(&call) {
            let answer = Answer {
                request,
                result: is_result,
                value: write(&[value]),
            };
            self.tell_application(own, to_app::Event::Answer(answer));
        }
    }

    /// The client publishes a stream. Returns the name that the script knows.
    pub(super) fn report_publish(
        &self,
        own: &Client,
        key: &StreamKey,
        (query, record): (String, Option<RecordMode>),
    ) -> Option<String> {
        let at = self.objects.at().filter(|_| self.application.is_some())?;
        let name = name_at(at, key);
        let published = to_app::Published {
            name: name.clone(),
            query,
            mode: publish_type(record).to_owned(),
        };
        self.tell_application(own, to_app::Event::Published(published));
        Some(name)
    }

    /// The client does not publish it any more.
    pub(super) fn report_unpublish(&self, own: &Client, name: Option<String>) {
        if let Some(name) = name.filter(|_| self.application.is_some()) {
            let unpublished = to_app::Unpublished { name };
            self.tell_application(own, to_app::Event::Unpublished(unpublished));
        }
    }

    fn handle_wish(&mut self, own: &Rc<Client>, wish: Wish, now: Instant) {
        match wish {
            Wish::Accept(Folders {
                read,
                write,
                forbids_objects,
            }) => {
                self.objects.is_forbidden = forbids_objects;
                self.figures.note_access(&read, &write);
                let member = Application::Member(Member::default());
                let before = std::mem::replace(&mut self.application, member);
                if let Application::Asked {
                    request,
                    connect,
                    pending,
                } = before
                {
                    let at = connect.at.clone();
                    let accepted = (pending, ScriptAccess { at, read, write });
                    self.resume_connection(own, (request, connect), accepted, now);
                }
            }
            Wish::Grant(Folders {
                read,
                write,
                forbids_objects,
            }) => {
                self.objects.is_forbidden = forbids_objects;
                self.figures.note_access(&read, &write);
                if let Some(grant) = self.grants.connection().cloned() {
                    grant.handle_script(read, write);
                    self.limit_objects(own, &grant);
                }
            }
            Wish::Reject {
                dismissal,
                application,
                redirect,
            } => {
                info!(client = own.number, peer = %own.peer, why = dismissal.description, "rejected by the application");
                self.note_dismissal(&dismissal);
                let refusal = if redirect.is_empty() {
                    self.report_rejection(&dismissal);
                    Refusal::Rejected {
                        description: dismissal.description,
                        application: read_one(&application),
                    }
                } else {
                    Refusal::Redirected {
                        url: redirect,
                        application: read_one(&application),
                    }
                };
                match &self.application {
                    Application::Asked { request, .. } => {
                        self.reply(*request, Reply::Refuse(refusal), now);
                    }
                    Application::Member(_) => self.session.close(refusal, now),
                    Application::None => {}
                }
            }
            Wish::Limit(limit) => self.pace.set(limit, now),
            Wish::Close(dismissal) => {
                self.note_dismissal(&dismissal);
                self.report_rejection(&dismissal);
                let description = dismissal.description;
                self.session.close(Refusal::Failed { description }, now);
            }
            Wish::Call {
                request,
                method,
                args,
            } => self.call_client(own, (request, &method), &args, now),
            Wish::Answer {
                request: BANDWIDTH,
                is_result,
                ..
            } => {
                if !is_result {
                    self.session.measure_bandwidth(now);
                }
            }
            Wish::Answer {
                request: request @ OFFERS..,
                is_result,
                value,
            } => {
                if let Application::Member(member) = &mut self.application
                    && let Some(offer) = member.offers.remove(&request)
                {
                    let result = is_result.then(|| read_one(&value));
                    self.session.settle_offer(&offer, result, now);
                }
            }
            Wish::OmitBandwidthDone => self.session.omit_bandwidth_done(),
            Wish::Answer {
                request,
                is_result,
                value,
            } => {
                let reply = if is_result {
                    Reply::Result(read_one(&value))
                } else {
                    failure(&value)
                };
                let request = RequestId(request.saturating_sub(1));
                let error = (!is_result).then_some("failed");
                self.spans.end_call(request, error);
                self.reply(request, reply, now);
            }
            Wish::Insert { name, data } => self.insert_data(own, &name, data, now),
            Wish::Evict(name) => self.evict_publish(own, &name, now),
            Wish::SecondObjects(seconds) => self.session.set_second_objects(seconds),
            Wish::Forget => {
                self.pace.set(0, now);
                if let Application::Member(member) = &mut self.application {
                    member.calls.clear();
                }
            }
        }
    }

    fn note_dismissal(&mut self, dismissal: &Dismissal) {
        if dismissal.cause == Cause::Dismissed {
            self.session.mark_dismissed();
        }
    }

    /// Tells the client's traces that the script has turned it away.
    fn report_rejection(&self, dismissal: &Dismissal) {
        let fault = Fault::new(dismissal.code(), dismissal.description.clone());
        match &self.application {
            Application::Asked { pending, .. } => pending.reject(fault),
            Application::Member(_) => self.close_traces(&fault),
            Application::None => {}
        }
    }

    /// Ends a publish of the client. The session closes a connection that goes on sending media.
    fn evict_publish(&mut self, own: &Rc<Client>, name: &str, now: Instant) {
        let Some(stream) = self.find_told(name) else {
            return;
        };
        info!(client = own.number, name, "the application ends a publish");
        self.session.handle_notice(stream, Notice::Evicted, now);
        self.grants.withdraw(stream);
        if let Some(role) = self.streams.remove(&stream) {
            self.drop_role(own, role);
        }
        self.settle(own, now);
    }

    /// Adds data to a stream that the client publishes, as if it had sent them.
    fn insert_data(&mut self, own: &Rc<Client>, name: &str, data: Bytes, now: Instant) {
        let Some(stream) = self.find_told(name) else {
            return;
        };
        let message = Message {
            kind: MessageKind::DataAmf0,
            stream,
            time: self
                .publication(stream)
                .map_or(0, |it| it.ingest.media_time()),
            payload: data,
        };
        // What cannot be sent is dropped: it is not the client's fault.
        if let Err(error) = self.session.handle_message(message, now) {
            info!(client = own.number, name, %error, "the application cannot send to this stream");
        }
        self.settle(own, now);
        self.pump_publishes(own, now);
    }

    fn call_client(
        &mut self,
        own: &Client,
        (request, method): (u64, &str),
        args: &[u8],
        now: Instant,
    ) {
        let Application::Member(member) = &mut self.application else {
            return;
        };
        let called = if request == 0 {
            self.session.call(method, read(args), now)
        } else {
            member.ask(request, |call| {
                self.session.ask(call, method, read(args), now)
            })
        };
        if let Err(error) = called {
            // A client that knows only AMF0 cannot be sent everything.
            info!(client = own.number, method, %error, "the application cannot call this client");
            if request != 0 {
                let answer = Answer {
                    request,
                    result: false,
                    value: write(&[error.to_string().into()]),
                };
                self.tell_application(own, to_app::Event::Answer(answer));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::VhostName;

    use super::*;

    #[test]
    fn the_numbers_of_a_scripts_calls_wrap_above_those_of_the_client() {
        let mut member = Member {
            last: CALLS - 1,
            ..Member::default()
        };
        for request in [7, 8] {
            member.ask(request, |_| Ok::<_, ()>(())).unwrap();
        }
        assert_eq!(
            member.calls,
            BTreeMap::from([(2 * CALLS, 7), (CALLS + 1, 8)])
        );
    }

    #[test]
    fn a_call_that_cannot_be_sent_awaits_no_answer() {
        let mut member = Member::default();
        assert_eq!(member.ask(7, |_| Err("unwritable")), Err("unwritable"));
        assert!(member.calls.is_empty());
    }

    #[test]
    fn scripts_know_streams_by_their_name_in_the_instance() {
        let vhost = VhostName::default_vhost;
        let at = |path: &str| AppInstance::at_path(vhost(), path).unwrap();
        for (instance, path, name) in [
            ("live", "live/a", "a"),
            ("live", "live/rooms/a", "rooms/a"),
            ("live/rooms", "live/rooms/a", "a"),
            ("live/rooms", "live/rooms/a/b", "a/b"),
        ] {
            let key = StreamKey::at_path(vhost(), path).unwrap();
            assert_eq!(name_at(&at(instance), &key), name, "{instance} {path}");
        }
    }
}
