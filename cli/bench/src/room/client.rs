//! One client of the room. It has no queues and decodes no updates, so that ten thousand fit on one thread.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use amf::Value;
use bytes::BytesMut;
use model::{ObjectKind, SessionId};
use node::failure::Failure;
use rtmp::{Carrier, MessageKind};
use session::client::{CallId, Event, Output, Setup};
use session::object::{ObjectMessage, WireEvent};
use session::{ClientSession, numbered, room};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep_until};

use super::socket::Socket;
use super::tally::Tally;
use super::{HANDLER, OBJECT, SLOT};

/// When a client increments.
#[derive(Clone, Copy, Debug)]
pub(super) struct Plan {
    pub(super) first: Instant,
    pub(super) every: Duration,
    pub(super) until: Instant,
}

pub(super) struct Client {
    socket: Socket,
    input: BytesMut,
    carrier: Carrier,
    session: ClientSession,
    /// The number of its last increment.
    last: u32,
    /// Increments without an answer: their numbers, and when they were due.
    open: BTreeMap<CallId, (u32, Instant)>,
    /// The number of the last message from each of the two senders, which take turns.
    heard: [Option<u32>; 2],
}

/// An event of the object that the measurement needs.
#[derive(Debug, PartialEq)]
enum Seen {
    Subscribed,
    Count(f64),
    Message(f64),
}

impl Client {
    /// Connects and subscribes.
    pub(super) async fn join(
        edge: SocketAddr,
        index: u32,
        is_plain: bool,
    ) -> Result<Self, Failure> {
        let mut setup = Setup::new("bench", format!("rtmp://{edge}/bench"));
        let mut subscription = ObjectMessage::new(OBJECT, ObjectKind::Persistent, 0);
        if !is_plain {
            setup
                .args
                .push(numbered::announcement(SessionId(u128::from(index) + 1)));
            let (code, level) = (room::FOLLOW.into(), "".into());
            subscription.events.push(WireEvent::Status { code, level });
        }
        subscription.events.push(WireEvent::Use);
        let socket = TcpStream::connect(edge).await?;
        socket.set_nodelay(true)?;
        let mut this = Self {
            socket: Socket::Prompt(socket),
            input: BytesMut::new(),
            carrier: Carrier::client(index.into()),
            session: ClientSession::new(&setup, std::time::Instant::now())?,
            last: 0,
            open: BTreeMap::new(),
            heard: [None; 2],
        };
        while !this.session.is_connected() {
            this.write(None).await?;
            this.read(|_| {}).await?;
        }
        this.session.send_object(&subscription)?;
        let mut is_subscribed = false;
        while !is_subscribed {
            this.write(None).await?;
            this.read(|seen| is_subscribed |= seen == Seen::Subscribed)
                .await?;
        }
        Ok(this)
    }

    /// The client's messages and answers are still counted, but their times are not.
    pub(super) fn read_rarely(self, first: Instant) -> Result<Self, Failure> {
        let socket = self.socket.into_rare(first)?;
        Ok(Self { socket, ..self })
    }

    /// Runs until the connection fails.
    pub(super) async fn run(mut self, index: u32, plan: Option<Plan>, tally: Rc<Tally>) {
        let Err(why) = self.serve(index, plan, &tally).await;
        let mut counts = tally.counts.borrow_mut();
        counts.lost += 1;
        counts.trouble.get_or_insert(why.to_string());
    }

    async fn serve(
        &mut self,
        index: u32,
        mut plan: Option<Plan>,
        tally: &Tally,
    ) -> Result<!, Failure> {
        let timer = sleep_until(plan.map_or(tally.start, |it| it.first));
        tokio::pin!(timer);
        loop {
            plan = plan.filter(|it| timer.deadline() < it.until);
            let (mut heard, mut now) = (self.heard, None);
            let is_prompt = self.socket.is_prompt();
            let note = |seen| {
                let now = is_prompt.then(|| *now.get_or_insert_with(Instant::now));
                note(seen, (index, &mut heard), now, tally);
            };
            tokio::select! {
                biased;
                () = &mut timer, if plan.is_some() => {
                    let due = timer.deadline();
                    self.increment(due, tally)?;
                    timer.as_mut().reset(due + plan.map_or(Duration::ZERO, |it| it.every));
                }
                read = self.read(note) => read?,
            }
            self.heard = heard;
            self.write(Some(tally)).await?;
        }
    }

    fn increment(&mut self, due: Instant, tally: &Tally) -> Result<(), Failure> {
        self.last += 1;
        let first = self.open.values().next().map_or(self.last, |it| it.0);
        let numbers = [1, self.last, first].map(|it| Value::from(f64::from(it)));
        let args = [OBJECT.into(), SLOT.into()].into_iter().chain(numbers);
        let call = self.session.call(room::INCREMENT, args)?;
        self.open.insert(call, (self.last, due));
        tally.counts.borrow_mut().asked += 1;
        Ok(())
    }

    /// Reads once. Cancel-safe.
    async fn read(&mut self, mut note: impl FnMut(Seen)) -> Result<(), Failure> {
        if !self.socket.read(&mut self.input).await? {
            return Err("the edge has closed the connection".into());
        }
        self.carrier.handle_bytes(&mut self.input)?;
        while let Some(message) = self.carrier.poll_message() {
            match message.kind == MessageKind::SharedObjectAmf0 {
                true => scan(&message.payload, &mut note).ok_or("an update is truncated")?,
                false => self.session.handle_message(message)?,
            }
        }
        Ok(())
    }

    /// Counts the answers to increments, and writes what is queued.
    async fn write(&mut self, tally: Option<&Tally>) -> Result<(), Failure> {
        while let Some(output) = self.session.poll_output() {
            let (call, answer) = match output {
                Output::Message(message) => {
                    self.carrier.write_message(&message);
                    continue;
                }
                Output::Event(Event::Rejected(it)) => return Err(it.status.description.into()),
                Output::Event(Event::Result { call, value }) => (call, value),
                Output::Event(Event::Failed { call, status }) => (call, status.info),
                Output::Event(_) => continue,
            };
            let (Some((_, due)), Some(tally)) = (self.open.remove(&call), tally) else {
                continue;
            };
            let mut counts = tally.counts.borrow_mut();
            match answer.get("code").and_then(Value::as_str) {
                None => counts
                    .accepted
                    .note(self.socket.is_prompt().then(|| due.elapsed())),
                Some(code) => {
                    counts.refused += 1;
                    counts.trouble.get_or_insert(code.to_owned());
                }
            }
        }
        while let Some(bytes) = self.carrier.poll_transmit() {
            self.socket.write(&bytes).await?;
        }
        Ok(())
    }
}

#[expect(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "this process has sent the number"
)]
fn note(
    seen: Seen,
    (index, heard): (u32, &mut [Option<u32>; 2]),
    now: Option<Instant>,
    tally: &Tally,
) {
    match seen {
        Seen::Subscribed => {}
        Seen::Count(count) => tally.counts.borrow_mut().seen[index as usize] = count,
        Seen::Message(number) => {
            let (number, sender) = (number as u32, number as u32 % 2);
            let before = heard[sender as usize].replace(number);
            if number != before.map_or(sender, |it| it + 2) {
                tally.counts.borrow_mut().disorders += 1;
            }
            tally.deliver(number, now);
        }
    }
}

/// Walks through the events of a message of type 19. `None` if it is truncated.
///
/// The object has only one slot and one handler, so their names are skipped.
fn scan(body: &[u8], note: &mut impl FnMut(Seen)) -> Option<()> {
    // A name has a length of two bytes, and an AMF0 value has a marker.
    const COUNT_AT: usize = 5 + 2 + SLOT.len() + 1;
    const MESSAGE_AT: usize = 5 + 1 + 2 + HANDLER.len() + 1;
    // The header has the name, the version and the flags.
    let mut at = 2 + OBJECT.len() + 12;
    let number = |at: usize| Some(f64::from_be_bytes(*body.get(at..)?.first_chunk()?));
    while let [kind, l0, l1, l2, l3, ..] = *body.get(at..)? {
        match kind {
            4 => note(Seen::Count(number(at + COUNT_AT)?)),
            6 => note(Seen::Message(number(at + MESSAGE_AT)?)),
            11 => note(Seen::Subscribed),
            _ => {}
        }
        at += 5 + u32::from_be_bytes([l0, l1, l2, l3]) as usize;
    }
    Some(())
}
