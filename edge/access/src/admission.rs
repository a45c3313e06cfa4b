//! Takes a request through the steps of the gate, and begins its trace.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use access::AtOnce;
use access::ask::Question;
use access::gate::{Pending, ScriptAccess, Step};
use amf::Value;
use bytes::Bytes;
use model::{AppInstance, StreamKey};
use node::budget::{Need, Payer};

use super::back_end::{Allowance, Permission};
use super::grant::{Announcement, Held, Slot};
use super::players::Player;
use super::{Caller, Cause, Connect, Gate, Grant, Introduction, Play, Refusal, Request, Rooms};
use edge_cluster::apps::{Verdict, Visitor};
use edge_config::prices;
use edge_observe::sessions::About;
use edge_observe::trace::{Fault, RequestTrace, Source};
use node::clock::sleep_until;

/// How far a request has come. Most are decided at once, without a task.
pub enum Progress<A> {
    Decided(Result<Grant<A>, Refusal>),
    Undecided(Undecided<A>),
}

/// A request that waits for something.
pub struct Undecided<A>(Waits<A>, RequestTrace);

/// A connection that waits for the script of its application.
pub struct AtScript {
    pending: Pending<Connect>,
    trace: RequestTrace,
    since: SystemTime,
}

enum Waits<A> {
    /// A token names a key that the signer may have published since the last fetch.
    SigningKeys(Box<Request<A>>),
    Time(Pending<A>, Duration),
    Webhook(Pending<A>),
    Script(Pending<A>),
    Slot(Pending<A>, AtOnce),
}

/// What the webhook and the script are told about a request for a stream.
pub struct Details {
    /// The client. The path is filled in later.
    pub question: Question,
    /// The URL that the script sees as `Client.uri`.
    pub uri: String,
    /// A slot that the client has for the stream that this one replaces.
    pub slot: Option<Slot>,
    /// The instances that the client visits for its other streams.
    pub rooms: Rooms,
    /// What the webhook has answered to another edge. It is then not asked again.
    pub permission: Option<Permission>,
}

/// How long a script may take to accept or reject a client that it cannot call.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(12);

impl Gate {
    /// Decides about a request, as far as that needs nobody else.
    pub fn admit<A>(&self, mut request: Request<A>, source: Source) -> Progress<A> {
        let trace = RequestTrace::begin(source, || self.machine().disclose(&request));
        if self.lacks_signing_key(request.caller_mut()) {
            return Progress::Undecided(Undecided(Waits::SigningKeys(Box::new(request)), trace));
        }
        self.begin(request, &trace)
    }

    /// Waits until a request is decided, or until the webhook, the script or a quota must be asked.
    pub async fn wait<A>(&self, undecided: Undecided<A>) -> Progress<A> {
        // Before the gate is asked, so that no change is missed.
        let mut changes = self.changes();
        changes.mark_changed();
        let Undecided(mut waits, trace) = undecided;
        loop {
            let progress = match waits {
                Waits::SigningKeys(request) => {
                    self.in_force().refresh_keys().await;
                    self.begin(*request, &trace)
                }
                Waits::Time(pending, at) => {
                    tokio::select! {
                        () = sleep_until(self.instant(at)) => {}
                        _ = changes.changed() => {}
                    }
                    self.resume(pending, &mut Held::default(), &trace)
                }
                Waits::Webhook(_) | Waits::Script(_) | Waits::Slot(..) => {
                    return Progress::Undecided(Undecided(waits, trace));
                }
            };
            let Progress::Undecided(Undecided(next, _)) = progress else {
                return progress;
            };
            waits = next;
        }
    }

    /// Finishes the decision about a stream. The future must run to its end, even if the client leaves: otherwise a
    /// wrong guess would not be counted.
    pub async fn decide<A>(
        &self,
        undecided: Undecided<A>,
        details: Details,
    ) -> Result<Grant<A>, Refusal> {
        let mut held = Held::default();
        let mut progress = self.wait(undecided).await;
        let mut player = None;
        loop {
            let Undecided(waits, trace) = match progress {
                Progress::Decided(decided) => {
                    if let (Ok(grant), Some(player)) = (&decided, player) {
                        grant.list(&self.0.players, player);
                    }
                    return decided;
                }
                Progress::Undecided(undecided) => undecided,
            };
            if let (Waits::Webhook(pending) | Waits::Script(pending), None) = (&waits, &player) {
                player = Player::of(stream_of(pending)?, &details.question);
            }
            let since = SystemTime::now();
            let pending = match waits {
                Waits::Webhook(mut pending) => {
                    let answer = self.ask_webhook(stream_of(&pending)?, &details).await;
                    trace.note_step("gate.webhook", since);
                    pending.handle_webhook(answer.map(|(stream, allowance)| {
                        held.allowance = Some(allowance);
                        stream
                    }));
                    pending
                }
                Waits::Script(mut pending) => {
                    let answer = self.ask_script(instance_of(&pending)?, &details).await;
                    trace.note_step("gate.script", since);
                    pending.handle_script(answer.map(|(access, visitor)| {
                        held.visitors.push(visitor);
                        access
                    }));
                    let is_publish = matches!(pending.media(), Some((access::Verb::Publish, _)));
                    if is_publish && !details.rooms.has_connection() {
                        held.announcement = Some(Announcement {
                            visitors: held.visitors.clone(),
                            query: details.question.query.clone(),
                            mode: details.question.publish_type,
                        });
                    }
                    pending
                }
                Waits::Slot(mut pending, wanted) => {
                    let answer = self.take_slot(&wanted, &details).await;
                    trace.note_step("gate.quota", since);
                    pending.handle_slot(answer.map(|slot| {
                        held.slot = Some(slot);
                        wanted
                    }));
                    pending
                }
                waits @ (Waits::SigningKeys(_) | Waits::Time(..)) => {
                    progress = self.wait(Undecided(waits, trace)).await;
                    continue;
                }
            };
            progress = self.resume(pending, &mut held, &trace);
        }
    }

    /// Goes on with a connection after the script of its application has accepted it.
    pub fn resume_connection(
        &self,
        mut asked: AtScript,
        access: ScriptAccess,
    ) -> Progress<Connect> {
        asked.trace.note_step("gate.script", asked.since);
        asked.pending.handle_script(Ok(access));
        self.resume(asked.pending, &mut Held::default(), &asked.trace)
    }

    /// See [`access::gate::Gate::playable`].
    pub fn playable<'a>(
        &self,
        mut caller: Caller,
        streams: impl IntoIterator<Item = &'a StreamKey>,
    ) -> Vec<Grant<Play>> {
        self.verify_tokens(&mut caller);
        let now = self.now();
        let grants = self.machine().playable(&caller, streams, now);
        let account = self.budget().account(Payer::viewer(caller.peer().ip()));
        let charged = |granted| Grant::charged(self, granted, account.empty());
        grants.into_iter().map(charged).collect()
    }

    /// See [`access::gate::Gate::standing`].
    pub fn standing(
        &self,
        mut caller: Caller,
        channel: &access::channel::ChannelName,
    ) -> access::gate::Standing {
        self.verify_tokens(&mut caller);
        let now = self.now();
        self.machine().standing(&caller, channel, now)
    }

    /// Finds a current player that the webhook or a script has admitted with the address, query and credentials of `question`.
    /// Returns that player's stream, which the webhook may have renamed.
    pub fn played(&self, stream: StreamKey, question: &Question) -> Option<StreamKey> {
        self.0.players.stream_of(&Player::of(stream, question)?)
    }

    fn lacks_signing_key(&self, caller: &Caller) -> bool {
        caller
            .tokens()
            .any(|token| self.in_force().lacks_key_for(token))
    }

    fn begin<A>(&self, mut request: Request<A>, trace: &RequestTrace) -> Progress<A> {
        self.verify_tokens(request.caller_mut());
        let now = self.now();
        let step = self.machine().admit(request, now);
        self.progress(step, &mut Held::default(), trace)
    }

    fn resume<A>(
        &self,
        mut pending: Pending<A>,
        held: &mut Held,
        trace: &RequestTrace,
    ) -> Progress<A> {
        self.verify_tokens(pending.caller_mut());
        let now = self.now();
        let step = self.machine().resume(pending, now);
        self.progress(step, held, trace)
    }

    fn progress<A>(&self, step: Step<A>, held: &mut Held, trace: &RequestTrace) -> Progress<A> {
        let waits = match step {
            Step::Granted(grant) => {
                if let Some((access::Verb::Publish, _)) = grant.media()
                    && let Err(refusal) = self.check_log()
                {
                    return self.progress(Step::Refused(refusal), held, trace);
                }
                if let Some((access::Verb::Play, _)) = grant.media() {
                    let caller = grant.caller();
                    let account = self.budget().account(Payer::viewer(caller.peer().ip()));
                    match account.take(prices::PLAY + caller.bytes() as u64, Need::New) {
                        Ok(permit) => held.permit = Some(permit),
                        Err(short) => {
                            let refusal =
                                Refusal::new(Cause::Unavailable, "limit", short.to_string());
                            return self.progress(Step::Refused(refusal), held, trace);
                        }
                    }
                }
                match grant.resource() {
                    Some(stream) if trace.is_on() => {
                        let has_key = self.machine().has_key_in(stream);
                        trace.grant((!has_key).then_some(stream));
                    }
                    Some(_) => {}
                    None => trace.connect(),
                }
                let session = grant.media().map(|(verb, stream)| {
                    let is_publish = verb == access::Verb::Publish;
                    let subject = grant.caller().subject(&stream.path(), self.now().unix);
                    let is_concealed = is_publish && self.has_key_in(stream);
                    let is_preview = self.machine().has_preview(&grant);
                    self.sessions().prepare(About {
                        is_preview,
                        is_publish,
                        is_concealed,
                        subject: subject.map(str::to_owned),
                        stream: stream.clone(),
                        address: grant.caller().peer().ip(),
                        protocol: trace.protocol(),
                        key: self.machine().key_name(&grant),
                    })
                });
                let trace = trace.with_session(session);
                let grant = Grant::new(self, grant, std::mem::take(held), trace);
                return Progress::Decided(Ok(grant));
            }
            Step::Refused(refusal) => {
                // A challenge is a step of every login.
                if trace.is_on() && refusal.cause != Cause::Challenge {
                    trace.close(Fault::from(&refusal));
                }
                return Progress::Decided(Err(refusal));
            }
            Step::Wait(pending, at) => Waits::Time(pending, at),
            Step::Webhook(pending) => Waits::Webhook(pending),
            Step::Script(pending) => Waits::Script(pending),
            Step::Slot(pending, wanted) => Waits::Slot(pending, wanted),
        };
        Progress::Undecided(Undecided(waits, trace.clone()))
    }

    async fn ask_webhook(
        &self,
        stream: StreamKey,
        details: &Details,
    ) -> Result<(StreamKey, Allowance), Refusal> {
        let question = details.question.clone();
        match (&self.in_force().back_end, details.permission.clone()) {
            (Some(back_end), Some(permission)) => back_end.adopt(stream, question, permission),
            (Some(back_end), None) => back_end.ask(stream, question).await,
            (None, _) => Err(Refusal::new(
                Cause::Unavailable,
                "unavailable",
                "The access rules have changed. Try again.",
            )),
        }
    }

    /// Presents a client to an instance that it is not connected to.
    async fn ask_script(
        &self,
        at: AppInstance,
        details: &Details,
    ) -> Result<(ScriptAccess, Arc<Visitor>), Refusal> {
        let visitor = details
            .rooms
            .visit(&self.0.apps, &at, || details.introduce())?;
        match tokio::time::timeout(SCRIPT_TIMEOUT, visitor.verdict()).await {
            Ok(Verdict::Accepted(folders)) => {
                let (read, write) = (folders.read, folders.write);
                Ok((ScriptAccess { at, read, write }, visitor))
            }
            Ok(Verdict::Dismissed(why)) => {
                let cause = match why.cause == session::numbered::Cause::Unreachable {
                    true => Cause::Unavailable,
                    false => Cause::Denied,
                };
                let text = match why.description.as_str() {
                    "" => "The script of the application has rejected this client.",
                    text => text,
                };
                Err(Refusal::new(cause, why.code(), text.to_owned()))
            }
            Err(_) => {
                let why = "The application has neither accepted nor rejected this client.";
                Err(Refusal::new(Cause::Unavailable, "script_timeout", why))
            }
        }
    }

    /// Refuses a request that needs an entry in the Raft log, while none can be written.
    fn check_log(&self) -> Result<(), Refusal> {
        if !self.is_read_only() {
            return Ok(());
        }
        Err(Refusal::new(
            Cause::Unavailable,
            "log_unwritable",
            super::READ_ONLY,
        ))
    }

    async fn take_slot(&self, wanted: &AtOnce, details: &Details) -> Result<Slot, Refusal> {
        if let Some(slot) = details.slot.as_ref().filter(|slot| slot.is_of(wanted)) {
            return Ok(slot.clone());
        }
        self.check_log()?;
        let place = self.0.places.take_in_time(wanted).await;
        let place = place.map_err(|why| Refusal::new(Cause::Quota, "quota", why))?;
        Ok(Slot::new(wanted.clone(), place))
    }
}

impl<A> Undecided<A> {
    /// Refuses the request without asking anybody.
    pub fn refuse(self, refusal: Refusal) -> Refusal {
        self.1.close(Fault::from(&refusal));
        refusal
    }
}

impl AtScript {
    /// The script has rejected the client, or cannot be asked.
    pub fn reject(&self, fault: Fault) {
        self.trace.note_step("gate.script", self.since);
        self.trace.close(fault);
    }
}

impl Undecided<Connect> {
    /// The request, if it waits for the script. A connection is presented by its session, which passes on calls.
    ///
    /// # Errors
    /// It waits for something else: see [`Gate::wait`].
    pub fn into_script(self) -> Result<AtScript, Self> {
        let Waits::Script(pending) = self.0 else {
            return Err(self);
        };
        Ok(AtScript {
            pending,
            trace: self.1,
            since: SystemTime::now(),
        })
    }
}

impl Details {
    /// Describes a client that has not connected to a script.
    fn introduce(&self) -> Introduction {
        let question = &self.question;
        let id = format!("{:016x}", u64::from_be_bytes(client::random_bytes()));
        let version = format!("{}-1.0", question.protocol);
        let about = Value::object([
            ("id", Value::from(id)),
            ("ip", question.address.to_string().into()),
            ("agent", question.flash_ver.as_str().into()),
            ("referrer", question.page_url.as_str().into()),
            ("pageUrl", question.page_url.as_str().into()),
            ("uri", self.uri.as_str().into()),
            ("protocol", question.protocol.into()),
            ("protocolVersion", version.into()),
            ("secure", self.uri.starts_with("https:").into()),
        ]);
        Introduction {
            about: amf::amf0::write_all(&[about]).unwrap_or_default(),
            args: Bytes::new(),
        }
    }
}

fn instance_of<A>(pending: &Pending<A>) -> Result<AppInstance, Refusal> {
    let why = "No script decides about this request.";
    let instance = pending.instance().cloned();
    instance.ok_or_else(|| Refusal::new(Cause::Denied, "not_allowed", why))
}

fn stream_of<A>(pending: &Pending<A>) -> Result<StreamKey, Refusal> {
    let stream = pending.media().map(|(_, stream)| stream.clone());
    stream.ok_or_else(|| {
        Refusal::new(
            Cause::Denied,
            "not_allowed",
            "This request is about no stream.",
        )
    })
}
