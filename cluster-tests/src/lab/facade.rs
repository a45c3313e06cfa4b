//! A client that is connected to several edges at once, and records its requests and messages.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use amf::Value;
use client::{
    MultiConnection, MultiEvent, MultiEvents, MultiOptions, Need, ServerState, SetupStatus,
    SoOutcome, SyncEvent,
};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::crowd::{FACADES_FROM, Shared};
use super::until::SOON;
use crate::dice::Dice;
use crate::judge::history::Connection;
use crate::judge::{Answer, Ask, Event, Object, Op, Slots};

/// The timeout for a request, longer than the facade's own.
const PATIENCE: Duration = Duration::from_secs(45);

/// A facade with all edges.
#[derive(Debug)]
pub struct Facade {
    mc: MultiConnection,
    desk: Arc<Mutex<Desk>>,
    /// The objects that it uses.
    pub objects: Vec<String>,
}

#[derive(Debug, Default)]
struct Desk {
    setup: Option<SetupStatus>,
    /// The edge in use.
    primary: Option<SocketAddr>,
    seats: BTreeMap<String, Seat>,
}

/// What it received about one object.
///
/// During a write, an edge sends the changes of others without a new version, and the facade
/// does not report which of its writes an edge still knows after a failover. So states are not
/// recorded by version. This checks that versions never go back; the test checks that the
/// facade ends with the same state as the others.
#[derive(Debug)]
struct Seat {
    pen: Connection,
    object: Object,
    /// The number of the request to use it, until that is answered.
    used: Option<u64>,
    /// The version of the answer.
    began: u32,
    version: u32,
    /// Two versions in the wrong order, if there were any.
    back: Option<(u32, u32)>,
    /// The times of failovers whose gaps are not recorded yet.
    failovers: Vec<u64>,
}

impl Facade {
    /// Runs until all clients are stopped.
    pub(super) async fn run(
        shared: Arc<Shared>,
        client: usize,
        objects: Vec<String>,
        mut dice: Dice,
    ) -> Self {
        let options = MultiOptions {
            need: Need::One,
            ..MultiOptions::default()
        };
        let desk: Arc<Mutex<Desk>> = Arc::default();
        let mc = loop {
            let (mc, events) = MultiConnection::with(options.clone());
            tokio::spawn(listen(events, shared.edges.clone(), Arc::clone(&desk)));
            let urls: Vec<String> = shared
                .edges
                .iter()
                .map(|edge| format!("rtmp://{edge}/live"))
                .collect();
            mc.connect(&urls).await.expect("the facade is there");
            let set_up = || desk.lock().setup.take();
            let setup = loop {
                if let Some(setup) = set_up() {
                    break setup;
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            };
            if setup.complete || shared.stopped() {
                break mc;
            }
        };
        for name in &objects {
            let object = Object {
                name: name.clone(),
                incarnation: 0,
            };
            let pen = shared.recorder.open(FACADES_FROM + shared.seat(), None);
            let used = Some(pen.ask(&object, Ask::Use));
            let seat = Seat {
                pen,
                object,
                used,
                began: 0,
                version: 0,
                back: None,
                failovers: Vec::new(),
            };
            desk.lock().add(name, seat);
            if let Err(error) = mc.shared_object_setup(name, true).await {
                shared.complain(format!("facade {client} cannot use {name}: {error}"));
            }
        }
        let this = Self { mc, desk, objects };
        let lives = this.objects.iter().enumerate().map(|(place, name)| {
            let dice = Dice::new(dice.roll(), u64::try_from(place).unwrap_or_default());
            this.live(&shared, client, name, dice)
        });
        let recording = async {
            loop {
                this.record_failovers().await;
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        tokio::select! {
            () = join_all(lives.collect()) => {}
            () = recording => {}
        }
        this
    }

    /// Records for each failover since when the next edge delivers messages, if it does by now.
    pub async fn record_failovers(&self) {
        for name in &self.objects {
            let count = self.desk.lock().seats[name].failovers.len();
            if count > 0
                && let Ok(Some(since)) = self.mc.so_subscribed_since(name).await
                && let Some(seat) = self.desk.lock().seats.get_mut(name)
            {
                for at in seat.failovers.drain(..count) {
                    seat.pen.fail_over(at, since);
                }
            }
        }
    }

    async fn live(&self, shared: &Shared, client: usize, name: &str, mut dice: Dice) {
        let mut values = 0;
        while !shared.stopped() {
            values += 1;
            let value = format!("f{client}.{name}.{values}");
            let answer = match dice.below(100) {
                0..50 => self.set(name, &format!("own{client}"), Some(value)).await,
                roll @ 50..80 => {
                    let slot = format!("common{}", dice.below(3));
                    self.set(name, &slot, (roll < 72).then_some(value)).await
                }
                80..85 => self.set(name, &format!("own{client}"), None).await,
                _ => self.send(name, value).await,
            };
            match answer {
                None => shared.complain(format!(
                    "facade {client} was not answered about {name} for {PATIENCE:?}"
                )),
                Some(answer) => {
                    shared.count(&answer);
                    let done = matches!(answer, Answer::Made { .. } | Answer::Done);
                    let done = usize::from(done);
                    shared.tally.faced.fetch_add(done, Ordering::Relaxed);
                }
            }
            shared.think(&mut dice).await;
        }
    }

    async fn set(&self, name: &str, slot: &str, value: Option<String>) -> Option<Answer> {
        let op = match &value {
            Some(value) => Op::Set {
                slot: slot.to_owned(),
                value: value.clone(),
            },
            None => Op::Remove {
                slot: slot.to_owned(),
            },
        };
        // The base version of a write is internal to the facade.
        let what = Ask::Write {
            base: None,
            ops: vec![op],
        };
        let (pen, ask) = self.ask(name, what);
        let path = format!("{name}.data.{slot}");
        let value = value.map_or(Value::Null, |value| value.as_str().into());
        let outcome = timeout(PATIENCE, self.mc.set_so_value(&path, value)).await;
        let answer = match outcome.ok()? {
            // After a failover, the answer has a later version than the write.
            Ok(SoOutcome::Success { version }) => Answer::Made { version },
            Ok(outcome) => other(&outcome),
            Err(_) => Answer::Undecided,
        };
        pen.answer(ask, answer.clone());
        Some(answer)
    }

    async fn send(&self, name: &str, id: String) -> Option<Answer> {
        let (pen, ask) = self.ask(name, Ask::Send { id: id.clone() });
        let sent = self.mc.so_send(name, "said", [Value::from(id.as_str())]);
        let answer = match timeout(PATIENCE, sent).await.ok()? {
            Ok(SoOutcome::Success { .. }) => Answer::Done,
            Ok(outcome) => other(&outcome),
            Err(_) => Answer::Undecided,
        };
        pen.answer(ask, answer.clone());
        Some(answer)
    }

    fn ask(&self, name: &str, what: Ask) -> (Connection, u64) {
        let desk = self.desk.lock();
        let seat = desk.seats.get(name).expect("it is used");
        let ask = seat.pen.ask(&seat.object, what);
        (seat.pen.clone(), ask)
    }

    /// The object that received an older version after a newer one, if there is any.
    pub fn went_back(&self) -> Option<String> {
        let desk = self.desk.lock();
        let mut seats = desk.seats.iter();
        seats.find_map(|(name, seat)| {
            let (from, to) = seat.back?;
            Some(format!("{name} went back from version {from} to {to}"))
        })
    }

    /// The version of an object that it knows.
    pub async fn version(&self, name: &str) -> Option<u32> {
        Some(self.mc.so_data(name).await.ok()?.version)
    }

    /// The slots of an object that it knows.
    pub async fn slots(&self, name: &str) -> Option<Slots> {
        let data = self.mc.so_data(name).await.ok()?;
        let slots = data.slots.iter();
        Some(
            slots
                .map(|(slot, value)| (slot.clone(), text(value)))
                .collect(),
        )
    }

    /// Disconnects.
    pub async fn leave(self) {
        let _gone = timeout(SOON, self.mc.nc_close()).await;
    }
}

fn other(outcome: &SoOutcome) -> Answer {
    match outcome {
        // The version of the refusal is unknown.
        SoOutcome::Reject { .. }
        | SoOutcome::Refused { .. }
        | SoOutcome::Unreachable
        | SoOutcome::Replaced => Answer::Unavailable,
        SoOutcome::Undecided | SoOutcome::Success { .. } => Answer::Undecided,
    }
}

impl Desk {
    fn add(&mut self, name: &str, seat: Seat) {
        if let Some(edge) = self.primary {
            seat.pen.visit(edge);
        }
        self.seats.insert(name.to_owned(), seat);
    }
}

async fn listen(mut events: MultiEvents, edges: Vec<SocketAddr>, desk: Arc<Mutex<Desk>>) {
    while let Some(event) = events.next().await {
        let mut desk = desk.lock();
        match event {
            MultiEvent::OnStatus(status) => desk.setup = Some(status),
            MultiEvent::Sync { name, event } => {
                if let Some(seat) = desk.seats.get_mut(&name) {
                    seat.hear(&event);
                }
            }
            MultiEvent::Message { name, args, .. } => {
                let id = args.first().and_then(Value::as_str);
                if let (Some(seat), Some(id)) = (desk.seats.get_mut(&name), id)
                    // Members send other messages, to detect answers.
                    && id.contains('.')
                {
                    let event = Event::Send { id: id.to_owned() };
                    seat.pen.seen(&seat.object, seat.began, vec![event]);
                }
            }
            MultiEvent::Server {
                server,
                state: ServerState::Primary,
            } => {
                desk.primary = Some(edges[server]);
                for seat in desk.seats.values_mut() {
                    seat.failovers.push(seat.pen.visit(edges[server]));
                }
            }
            MultiEvent::Server { .. }
            | MultiEvent::SoStatus { .. }
            | MultiEvent::NsStatus { .. }
            | MultiEvent::NetStatus { .. }
            | MultiEvent::Call { .. } => {}
        }
    }
}

impl Seat {
    fn hear(&mut self, event: &SyncEvent) {
        if event.version < self.version {
            self.back = Some((self.version, event.version));
        }
        self.version = event.version;
        if let Some(used) = self.used.take() {
            let slots = event.list.iter().filter_map(|change| {
                let value = change.value.as_ref().map(text)?;
                Some((change.name.clone(), value))
            });
            let (version, slots) = (event.version, slots.collect());
            self.began = version;
            self.pen.answer(used, Answer::Used { version, slots });
        }
    }
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| format!("{value:?}"), str::to_owned)
}

async fn join_all<F: Future<Output = ()>>(lives: Vec<F>) {
    let mut lives: Vec<_> = lives.into_iter().map(Box::pin).collect();
    std::future::poll_fn(|context| {
        lives.retain_mut(|life| life.as_mut().poll(context).is_pending());
        if lives.is_empty() {
            std::task::Poll::Ready(())
        } else {
            std::task::Poll::Pending
        }
    })
    .await;
}
