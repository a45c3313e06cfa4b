//! A client of a shared object that records its requests and messages for the
//! [`judge`](crate::judge).
//!
//! It has one request in flight, and waits for the answer before it sends the next.
//!
//! During a write, an edge sends changes of others to the same slots only afterwards, and does
//! not advance the version. So messages received during a write belong to the version of its
//! answer, and are recorded then.
//!
//! A change by another client that crosses a request looks like a refusal, because the format
//! does not distinguish them. In these cases, the member sends a message to all subscribers;
//! when it comes back, the answer has arrived.

mod telling;

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use amf::Value;
use client::{
    Error, NetConnection, ObjectEvent, Options, SharedObject, SharedObjectEvents, SyncEvent, Target,
};
use model::{ObjectKind, SlotName};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use self::telling::{About, is_about, told, written};
use crate::judge::history::Connection;
use crate::judge::{Answer, Ask, Event, History, Object, Op, Record, Recorder, Slots};

/// The timeout for an answer, longer than edges in tests let a write wait.
pub const ANSWER: Duration = Duration::from_secs(30);

/// The configuration of edges whose writes wait almost as long as a member does, so that no write
/// is refused because a busy machine delays an election or a disk.
pub const PATIENT_EDGE: &str = "[objects]\nwrite_wait = '25s'\n";

/// One client with one object.
#[derive(Debug)]
pub struct Member {
    nc: NetConnection,
    so: Arc<SharedObject>,
    desk: Arc<Mutex<Desk>>,
    pen: Connection,
    client: u32,
    object: Object,
}

/// What a member has received.
#[derive(Clone, Debug, Default)]
pub struct Seen {
    /// The newest version.
    pub version: u32,
    /// The slots in that version.
    pub slots: Slots,
    /// Statuses, in order.
    pub statuses: Vec<String>,
    /// Messages to all subscribers, in order.
    pub messages: Vec<String>,
    /// All versions, with the events of each.
    pub events: Vec<(Instant, u32, Vec<Event>)>,
    /// Why the connection ended, if it has.
    pub over: Option<String>,
}

#[derive(Debug, Default)]
struct Desk {
    seen: Seen,
    /// Events received since the current request.
    held: Vec<Event>,
    /// The last recorded version. Messages that arrive during a write belong to it.
    noted: u32,
    asked: Option<Asked>,
    /// The arguments of the fences that may still be refused, the oldest first.
    open_fences: VecDeque<[Value; 2]>,
    fences_sent: u32,
}

#[derive(Debug)]
struct Asked {
    number: u64,
    what: Ask,
    /// The last status, which may be in the same message.
    status: Option<String>,
    /// A possible answer, which may also be a crossing change of another client.
    seeming: Option<Answer>,
    answer: oneshot::Sender<Answer>,
}

/// The method of messages that separate requests.
const FENCE: &str = "fence";

/// How long a member waits after a possible answer before it sends such a message again.
const AGAIN: Duration = Duration::from_secs(3);

/// Sets `slot` to `value`.
pub fn set(slot: &str, value: &str) -> Op {
    Op::Set {
        slot: slot.to_owned(),
        value: value.to_owned(),
    }
}

/// Removes `slot`.
pub fn remove(slot: &str) -> Op {
    Op::Remove {
        slot: slot.to_owned(),
    }
}

/// Whether a write was applied completely.
pub fn is_made(answer: &Answer) -> bool {
    matches!(answer, Answer::Written { refused, .. } if refused.is_empty())
}

impl Member {
    /// Connects to an edge and uses a temporary object of the application `live`.
    ///
    /// # Errors
    /// The connection or the object is refused.
    pub async fn join(
        edge: SocketAddr,
        name: &str,
        client: u32,
        recorder: &Recorder,
    ) -> Result<Self, Error> {
        Self::enter(edge, name, ObjectKind::Temporary, client, recorder, None).await
    }

    /// Like [`Self::join`], with a persistent object.
    ///
    /// # Errors
    /// The connection or the object is refused.
    pub async fn join_kept(
        edge: SocketAddr,
        name: &str,
        client: u32,
        recorder: &Recorder,
    ) -> Result<Self, Error> {
        Self::enter(edge, name, ObjectKind::Persistent, client, recorder, None).await
    }

    /// Continues as the same client, on a new connection to an edge. What the client knows must
    /// not be contradicted.
    ///
    /// # Errors
    /// The connection or the object is refused.
    pub async fn again(
        &self,
        edge: SocketAddr,
        kind: ObjectKind,
        recorder: &Recorder,
    ) -> Result<Self, Error> {
        let name = &self.object.name;
        Self::enter(edge, name, kind, self.client, recorder, Some(&self.pen)).await
    }

    async fn enter(
        edge: SocketAddr,
        name: &str,
        kind: ObjectKind,
        client: u32,
        recorder: &Recorder,
        resumes: Option<&Connection>,
    ) -> Result<Self, Error> {
        let target = Target::connection(&format!("rtmp://{edge}/live"))?;
        let (nc, _unread) = NetConnection::connect(&target, &Options::player()).await?;
        let object = Object {
            name: name.to_owned(),
            incarnation: 0,
        };
        let pen = recorder.open(client, resumes);
        pen.visit(edge);
        let ask = pen.ask(&object, Ask::Use);
        let used = match SharedObject::connect(&nc, name, kind).await {
            Ok(used) => used,
            Err(error) => {
                pen.answer(ask, Answer::Unavailable);
                pen.close();
                return Err(error);
            }
        };
        let (so, mut events) = used;
        let first = loop {
            if let ObjectEvent::Sync(first) = events.next().await? {
                break first;
            }
        };
        let mut seen = Seen::default();
        let told = seen.fold(&first, None);
        seen.events.push((Instant::now(), first.version, told));
        let (version, slots) = (seen.version, seen.slots.clone());
        pen.answer(ask, Answer::Used { version, slots });
        let desk = Arc::new(Mutex::new(Desk {
            noted: version,
            seen,
            ..Desk::default()
        }));
        let reader = Reader {
            desk: Arc::clone(&desk),
            pen: pen.clone(),
            object: object.clone(),
        };
        tokio::spawn(reader.run(events));
        Ok(Self {
            nc,
            so: Arc::new(so),
            desk,
            pen,
            client,
            object,
        })
    }

    /// Requests changes as one batch, based on the client's current version, and waits for the
    /// answer. `Undecided` if the connection ends first.
    ///
    /// # Panics
    /// There is no answer in time.
    pub async fn write(&self, ops: Vec<Op>) -> Answer {
        let (sender, answer) = oneshot::channel();
        let (desk, pen, object) = (
            Arc::clone(&self.desk),
            self.pen.clone(),
            self.object.clone(),
        );
        let text = format!("client {} asked for {ops:?}", self.client);
        let asked = self.so.batch(move |remote| {
            let what = Ask::Write {
                base: Some(remote.version()),
                ops,
            };
            let mut desk = desk.lock();
            assert!(desk.asked.is_none(), "one request at a time");
            let Ask::Write { ops, .. } = &what else {
                return Ok(());
            };
            for op in ops {
                match op {
                    Op::Set { slot, value } => {
                        remote.set(SlotName::new(slot)?, value.as_str().into())?;
                    }
                    Op::Remove { slot } => remote.remove(SlotName::new(slot)?)?,
                    Op::Clear => remote.clear(),
                }
            }
            let number = pen.ask(&object, what.clone());
            desk.asked = Some(Asked {
                number,
                what,
                status: None,
                seeming: None,
                answer: sender,
            });
            Ok(())
        });
        self.settle(&text, asked.await, answer).await
    }

    /// Sets one slot.
    ///
    /// # Panics
    /// There is no answer in time.
    pub async fn set(&self, slot: &str, value: &str) -> Answer {
        self.write(vec![set(slot, value)]).await
    }

    /// Sends a message to all subscribers, and waits until it comes back.
    ///
    /// # Panics
    /// It does not.
    pub async fn send(&self, id: &str) -> Answer {
        let (sender, answer) = oneshot::channel();
        let what = Ask::Send { id: id.to_owned() };
        {
            let mut desk = self.desk.lock();
            assert!(desk.asked.is_none(), "one request at a time");
            let number = self.pen.ask(&self.object, what.clone());
            desk.asked = Some(Asked {
                number,
                what,
                status: None,
                seeming: None,
                answer: sender,
            });
        }
        let asked = self.so.send("said", [Value::from(id)]).await;
        let text = format!("client {} sent {id}", self.client);
        self.settle(&text, asked, answer).await
    }

    /// Locks the object, for up to `lease_ms` milliseconds.
    ///
    /// # Errors
    /// The edge refuses, or the connection fails.
    pub async fn lock(&self, lease_ms: u32) -> Result<Value, Error> {
        let ask = self.pen.ask(&self.object, Ask::Lock { lease_ms });
        let args = [
            Value::from(self.object.name.as_str()),
            f64::from(lease_ms).into(),
        ];
        let result = self.nc.call("selvage.lock", args).await;
        let answer = match &result {
            Ok(_) => Answer::Locked { token: ask },
            Err(_) => Answer::Undecided,
        };
        self.pen.answer(ask, answer);
        result
    }

    /// Unlocks the object.
    ///
    /// # Errors
    /// The edge refuses, or the connection fails.
    pub async fn unlock(&self) -> Result<Value, Error> {
        let ask = self.pen.ask(&self.object, Ask::Unlock);
        let args = [Value::from(self.object.name.as_str())];
        let result = self.nc.call("selvage.unlock", args).await;
        let answer = match &result {
            Ok(Value::Boolean(true)) => Answer::Done,
            Ok(_) => Answer::NotLocked,
            Err(_) => Answer::Undecided,
        };
        self.pen.answer(ask, answer);
        result
    }

    async fn settle(
        &self,
        text: &str,
        asked: Result<(), Error>,
        answer: oneshot::Receiver<Answer>,
    ) -> Answer {
        if asked.is_err() {
            return Answer::Undecided;
        }
        let started = Instant::now();
        let mut answer = answer;
        let mut fenced: Option<Instant> = None;
        while started.elapsed() < ANSWER {
            let look = Duration::from_millis(5);
            if let Ok(answer) = tokio::time::timeout(look, &mut answer).await {
                self.until_fences_are_answered().await;
                return answer.unwrap_or(Answer::Undecided);
            }
            let seems = {
                let desk = self.desk.lock();
                let asked = desk.asked.as_ref().filter(|asked| asked.seeming.is_some());
                asked.map(|asked| asked.number)
            };
            if let Some(number) = seems
                && fenced.is_none_or(|at| at.elapsed() > AGAIN)
            {
                fenced = Some(Instant::now());
                self.send_fence(fence(number)).await;
            }
        }
        panic!(
            "{text} and was not answered for {ANSWER:?}; it has seen {:?}",
            self.look(Clone::clone)
        );
    }

    /// A request can have several fences, so each one also gets a number of its own.
    async fn send_fence(&self, request: Value) {
        let args = {
            let mut desk = self.desk.lock();
            desk.fences_sent += 1;
            let args = [request, f64::from(desk.fences_sent).into()];
            desk.open_fences.push_back(args.clone());
            args
        };
        // If the connection has ended, another error reports it.
        let _ = self.so.send(FENCE, args).await;
    }

    /// A status names no request, so the late refusal of a fence would be taken for that of the next request. A fence can
    /// be lost, or be refused while its request is open. The return of a further fence then ends the wait.
    async fn until_fences_are_answered(&self) {
        let (started, mut fenced) = (Instant::now(), Instant::now());
        let mut looks = tokio::time::interval(Duration::from_millis(5));
        while started.elapsed() < ANSWER && self.over().is_none() {
            let Some([request, _]) = self.desk.lock().open_fences.back().cloned() else {
                return;
            };
            if fenced.elapsed() > AGAIN {
                fenced = Instant::now();
                self.send_fence(request).await;
            }
            looks.tick().await;
        }
    }

    /// Examines everything received so far.
    pub fn look<T>(&self, look: impl FnOnce(&Seen) -> T) -> T {
        look(&self.desk.lock().seen)
    }

    /// The newest version.
    pub fn version(&self) -> u32 {
        self.look(|seen| seen.version)
    }

    /// The value of a slot.
    pub fn slot(&self, slot: &str) -> Option<String> {
        self.look(|seen| seen.slots.get(slot).cloned())
    }

    /// Why its connection ended, if it has.
    pub fn over(&self) -> Option<String> {
        self.look(|seen| seen.over.clone())
    }

    /// The number of the client.
    pub fn client(&self) -> u32 {
        self.client
    }

    /// The name of its object.
    pub fn object(&self) -> &str {
        &self.object.name
    }

    /// Releases the object and disconnects.
    pub async fn leave(self) {
        self.hang_up().await;
    }

    /// The same, but keeps what was received.
    pub async fn hang_up(&self) {
        self.pen.close();
        let _already_over = self.nc.close().await;
    }
}

/// Waits until all members have the same version.
///
/// # Panics
/// They do not in time.
pub async fn until_level(members: &[&Member]) {
    let versions = || -> Vec<u32> { members.iter().map(|member| member.version()).collect() };
    let started = Instant::now();
    loop {
        let versions = versions();
        if versions.windows(2).all(|two| two[0] == two[1]) {
            return;
        }
        assert!(
            started.elapsed() < ANSWER,
            "the clients stay at the versions {versions:?}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Corrects the versions of writes from what others received. After a new attachment, an edge
/// answers with the object's current version, which may be later than that of the write.
#[must_use]
pub fn with_exact_versions(mut history: History) -> History {
    let mut first: BTreeMap<(String, String), u32> = BTreeMap::new();
    let mut asked: BTreeMap<u64, Vec<(String, String)>> = BTreeMap::new();
    for record in &history.records {
        match record {
            Record::Seen {
                version, events, ..
            } => {
                for event in events {
                    if let Event::Set { slot, value, .. } = event {
                        let seen = first.entry((slot.clone(), value.clone()));
                        let seen = seen.or_insert(*version);
                        *seen = (*seen).min(*version);
                    }
                }
            }
            Record::Answer {
                answer: Answer::Used { version, slots },
                ..
            } => {
                for (slot, value) in slots {
                    let seen = first.entry((slot.clone(), value.clone()));
                    let seen = seen.or_insert(*version);
                    *seen = (*seen).min(*version);
                }
            }
            Record::Ask {
                ask,
                what: Ask::Write { ops, .. },
                ..
            } => {
                let sets = ops.iter().filter_map(|op| match op {
                    Op::Set { slot, value } => Some((slot.clone(), value.clone())),
                    Op::Remove { .. } | Op::Clear => None,
                });
                asked.insert(*ask, sets.collect());
            }
            Record::Ask { .. }
            | Record::Answer { .. }
            | Record::Open { .. }
            | Record::Close { .. } => {}
        }
    }
    for record in &mut history.records {
        if let Record::Answer {
            ask,
            answer: Answer::Written { version, .. },
            ..
        } = record
        {
            let sets = asked.get(ask).into_iter().flatten();
            let seen = sets.filter_map(|set| first.get(set)).min();
            *version = seen.copied().unwrap_or(*version).min(*version);
        }
    }
    history
}

/// Identifies the separating message of a request.
fn fence(number: u64) -> Value {
    format!("fence {number}").as_str().into()
}

struct Reader {
    desk: Arc<Mutex<Desk>>,
    pen: Connection,
    object: Object,
}

impl Reader {
    async fn run(self, mut events: SharedObjectEvents) {
        let over = loop {
            match events.next().await {
                Ok(event) => self.hear(event),
                Err(error) => break error.to_string(),
            }
        };
        let mut desk = self.desk.lock();
        desk.seen.over = Some(over);
        // A waiting request is undecided.
        desk.asked = None;
        drop(desk);
        self.pen.close();
    }

    fn hear(&self, event: ObjectEvent) {
        let mut desk = self.desk.lock();
        let desk = &mut *desk;
        match event {
            ObjectEvent::Sync(sync) => {
                let told = desk.seen.fold(&sync, desk.asked.as_ref());
                desk.seen
                    .events
                    .push((Instant::now(), sync.version, told.clone()));
                desk.held.extend(told);
                let Some(mut asked) = desk.asked.take() else {
                    self.note(desk);
                    return;
                };
                match (is_about(&asked.what, &sync), asked.status.take().as_deref()) {
                    (About::Answer, None) => {
                        let answer = written(&asked.what, &sync);
                        self.answer(desk, asked, answer);
                        return;
                    }
                    (About::Slots | About::Answer, Some("SharedObject.Undecided")) => {
                        self.answer(desk, asked, Answer::Undecided);
                        return;
                    }
                    (About::Slots | About::Answer, Some(_)) => {
                        self.answer(desk, asked, Answer::Unavailable);
                        return;
                    }
                    (About::Slots, None) => asked.seeming = Some(written(&asked.what, &sync)),
                    (About::Others, _) => {}
                }
                desk.asked = Some(asked);
            }
            ObjectEvent::Message { handler, args } if handler == FENCE => {
                // Requests are decided in order, so no earlier fence can be refused now.
                if let Some(at) = desk.open_fences.iter().position(|it| it[..] == args[..]) {
                    desk.open_fences.drain(..=at);
                }
                // A message for an earlier request may arrive late.
                let own = |asked: &mut Asked| {
                    asked.seeming.is_some() && args.first() == Some(&fence(asked.number))
                };
                if let Some(asked) = desk.asked.take_if(own) {
                    let answer = asked.seeming.clone().unwrap_or(Answer::Undecided);
                    self.answer(desk, asked, answer);
                }
            }
            ObjectEvent::Message { args, .. } => {
                let id = args.first().and_then(Value::as_str).unwrap_or("?");
                let id = id.to_owned();
                let event = Event::Send { id: id.clone() };
                self.pen.seen(&self.object, desk.noted, vec![event]);
                desk.seen.messages.push(id.clone());
                let own = Ask::Send { id };
                if let Some(asked) = desk.asked.take_if(|asked| asked.what == own) {
                    self.answer(desk, asked, Answer::Done);
                }
            }
            ObjectEvent::Status { code } => {
                desk.seen.statuses.push(code.clone());
                let Some(mut asked) = desk.asked.take() else {
                    desk.open_fences.pop_front();
                    return;
                };
                // The slots of a write follow in the same message.
                let told = matches!(&asked.what, Ask::Write { ops, .. }
                    if ops.iter().any(|op| *op != Op::Clear));
                if told {
                    asked.status = Some(code);
                    desk.asked = Some(asked);
                } else if code == "SharedObject.Undecided" {
                    self.answer(desk, asked, Answer::Undecided);
                } else {
                    self.answer(desk, asked, Answer::Unavailable);
                }
            }
        }
    }

    /// Records the events received during a request.
    fn note(&self, desk: &mut Desk) {
        let held = std::mem::take(&mut desk.held);
        desk.noted = desk.seen.version;
        self.pen.seen(&self.object, desk.seen.version, held);
    }

    fn answer(&self, desk: &mut Desk, asked: Asked, answer: Answer) {
        self.note(desk);
        self.pen.answer(asked.number, answer.clone());
        // The request may have timed out.
        let _ = asked.answer.send(answer);
    }
}

impl Seen {
    /// Applies a message, and returns its events for the history.
    fn fold(&mut self, sync: &SyncEvent, asked: Option<&Asked>) -> Vec<Event> {
        self.version = sync.version;
        let events = sync.list.iter().map(|change| told(change, asked));
        let events: Vec<Event> = events.collect();
        for event in &events {
            match event {
                Event::Clear => self.slots.clear(),
                Event::Set { slot, value, .. } => {
                    self.slots.insert(slot.clone(), value.clone());
                }
                Event::Remove { slot } => {
                    self.slots.remove(slot);
                }
                Event::Send { .. } => {}
            }
        }
        events
    }
}
