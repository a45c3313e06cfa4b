//! Measures how long writes wait while an origin has a large state and saves it.
//!
//! ```text
//! selvage origin --listen 127.0.0.1:9350 --data /tmp/state &
//! cargo run --release -p selvage-origin --example large_state -- 127.0.0.1:9350 1000 60 $!
//! ```
//!
//! It connects like an edge, fills shared objects up to the given number of megabytes, and then
//! overwrites them for the given number of seconds at up to 20 MB/s, so that the state is saved
//! repeatedly. Meanwhile another session makes small writes one after another. The output is the
//! longest durations of these writes, and the memory of the process with the given number.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a tool for people who develop, which ends at the first thing that is wrong"
)]

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use fabric::GRPC_MESSAGE_MAX;
use fabric::v1::shared_client::SharedClient;
use fabric::v1::{ToLedger, ToReplica};
use ledger::wire::{ToEdge, ToOrigin};
use ledger::{Command, Effect, LogName, Proposal, Request, edge, object};
use model::{
    AppInstance, AppName, EdgeId, EdgeLife, Epoch, InstanceName, LogIndex, ObjectKey, ObjectKind,
    ObjectName, Policy, SessionId, SlotName, SlotOp, SlotValue, Version, VhostName,
};
use node::link::Settings;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

/// Below the greatest value.
const VALUE_BYTES: usize = 62_000;

/// Values of one object, which may have a megabyte, and of one write.
const VALUES: [usize; 2] = [16, 4];

/// Objects of one instance, which may have a quarter of everything.
const OBJECTS: usize = 250;

/// Concurrent writes while it fills.
const UNDER_WAY: usize = 16;

/// Between two large writes of 248 kB afterwards.
const PACE: Duration = Duration::from_millis(12);

/// Longer writes are printed with their time, to find them in the origin's log.
const SLOW: Duration = Duration::from_millis(50);

struct Edge {
    life: EdgeLife,
    to: mpsc::Sender<ToLedger>,
    from: tonic::Streaming<ToReplica>,
    /// The last number of each session, and the start times of pending writes.
    seqs: BTreeMap<u128, u64>,
    asked: BTreeMap<(u128, u64), Instant>,
    /// How long the requests of each session took.
    took: BTreeMap<u128, Vec<Duration>>,
}

impl Edge {
    async fn say(&self, message: ToOrigin) {
        let messages = vec![message.encode()];
        self.to.send(ToLedger { messages }).await.unwrap();
    }

    async fn ask(&mut self, session: u128, request: Request) {
        let seq = self.seqs.entry(session).or_default();
        *seq += 1;
        let seq = *seq;
        let command = Command::Propose(Proposal {
            session: SessionId(session),
            seq,
            edge: self.life.clone(),
            durable: false,
            trace: Bytes::new(),
            request,
        });
        self.asked.insert((session, seq), Instant::now());
        self.say(ToOrigin::Propose(command.encode())).await;
    }

    fn waits(&self, session: u128) -> usize {
        self.asked.range((session, 0)..=(session, u64::MAX)).count()
    }

    async fn hear(&mut self) {
        let heard = self.from.message().await.unwrap().unwrap();
        for message in heard.messages {
            let (ToEdge::Applied(applied) | ToEdge::Part(applied)) =
                ToEdge::decode(message).unwrap()
            else {
                continue;
            };
            for effect in applied.effects {
                let Effect::Answer { session, seq, .. } = effect else {
                    continue;
                };
                if let Some(asked) = self.asked.remove(&(session.0, seq)) {
                    let took = asked.elapsed();
                    if took > SLOW {
                        let at = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap();
                        let at = at.as_secs_f64() % 60.0;
                        println!("at {at:.3} s of the minute: {took:?}");
                    }
                    self.took.entry(session.0).or_default().push(took);
                }
            }
        }
    }

    async fn until_answered(&mut self, session: u128, left: usize) {
        while self.waits(session) > left {
            self.hear().await;
        }
    }
}

fn object(number: usize) -> ObjectKey {
    let app = format!("app{}", number / OBJECTS);
    ObjectKey {
        at: AppInstance {
            vhost: VhostName::default_vhost(),
            app: AppName::new(&app).unwrap(),
            instance: InstanceName::default_instance(),
        },
        name: ObjectName::new(&format!("object{number}")).unwrap(),
    }
}

fn open(key: ObjectKey) -> Request {
    Request::Object(object::Request::Open {
        key,
        kind: ObjectKind::Persistent,
        have: None,
    })
}

/// The `nth` part of the values of an object.
fn fill(key: ObjectKey, nth: usize, with: u8) -> Request {
    let slots = nth * VALUES[1]..(nth + 1) * VALUES[1];
    let ops = slots.map(|slot| SlotOp::Set {
        slot: SlotName::new(&format!("slot{slot}")).unwrap(),
        value: SlotValue(vec![with; VALUE_BYTES].into()),
    });
    write(key, ops.collect())
}

fn write(key: ObjectKey, ops: Vec<SlotOp>) -> Request {
    Request::Object(object::Request::Batch {
        key,
        epoch: Epoch(0),
        base: Version(0),
        policy: Policy::LastWriterWins,
        ops,
    })
}

fn memory(process: &str) -> String {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).unwrap_or_default();
    let lines = status.lines();
    let lines = lines.filter(|line| line.starts_with("VmRSS") || line.starts_with("VmHWM"));
    let lines = lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    lines.collect::<Vec<_>>().join(", ")
}

#[tokio::main]
async fn main() {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [at, megabytes, seconds, process] = args.as_slice() else {
        println!("large_state ADDRESS MEGABYTES SECONDS PROCESS");
        return;
    };
    let megabytes: usize = megabytes.parse().unwrap();
    let seconds = Duration::from_secs(seconds.parse().unwrap());
    // As edges connect: their windows hold many large writes.
    let file = node::secrets::LINK_SECRET.files().next();
    let settings = Settings {
        secret_file: file.map(node::link::SecretFile::new),
        ..Settings::default()
    };
    let link = node::link::connect_tls(&at.parse().unwrap(), &settings, None);
    let mut client = SharedClient::new(link.unwrap())
        .max_decoding_message_size(GRPC_MESSAGE_MAX)
        .max_encoding_message_size(GRPC_MESSAGE_MAX);
    let (to, sent) = mpsc::channel(64);
    let now = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap();
    let life = EdgeLife {
        edge: EdgeId::new("filler").unwrap(),
        incarnation: now.as_secs(),
    };
    let attach = ToOrigin::Attach {
        edge: life.clone(),
        log: LogName::default(),
        seen: LogIndex(0),
        objects: Vec::new(),
        streams: Vec::new(),
    };
    let messages = vec![attach.encode()];
    to.send(ToLedger { messages }).await.unwrap();
    let from = client.attach(ReceiverStream::new(sent)).await.unwrap();
    let mut edge = Edge {
        life,
        to,
        from: from.into_inner(),
        seqs: BTreeMap::new(),
        asked: BTreeMap::new(),
        took: BTreeMap::new(),
    };
    let lives = u128::from(now.as_secs()) << 64;
    let [own, large, small] = [lives, lives + 1, lives + 2];
    edge.ask(own, Request::Edge(edge::Request::Register)).await;
    edge.until_answered(own, 0).await;

    let objects = megabytes * 1_000_000 / (VALUES[0] * VALUE_BYTES);
    let parts = VALUES[0] / VALUES[1];
    let began = Instant::now();
    for number in 0..objects {
        edge.ask(large, open(object(number))).await;
        for nth in 0..parts {
            edge.ask(large, fill(object(number), nth, 1)).await;
            edge.until_answered(large, UNDER_WAY).await;
        }
    }
    edge.until_answered(large, 0).await;
    println!("filled in {:?}: {}", began.elapsed(), memory(process));

    let probe = object(objects);
    edge.ask(small, open(probe.clone())).await;
    edge.until_answered(small, 0).await;
    edge.took.clear();
    let mut ticks = tokio::time::interval(PACE);
    let (began, mut turn) = (Instant::now(), 0_usize);
    while began.elapsed() < seconds {
        if edge.waits(small) == 0 {
            let op = SlotOp::Set {
                slot: SlotName::new("probe").unwrap(),
                value: SlotValue(turn.to_string().into()),
            };
            edge.ask(small, write(probe.clone(), vec![op])).await;
        }
        tokio::select! {
            () = edge.hear() => {}
            _ = ticks.tick() => {
                turn += 1;
                if edge.waits(large) < UNDER_WAY {
                    let number = turn / parts * 7 % objects;
                    let with = u8::try_from(turn % 250).unwrap();
                    edge.ask(large, fill(object(number), turn % parts, with)).await;
                }
            }
        }
    }
    for (session, what) in [(small, "small"), (large, "large")] {
        let mut took = edge.took.remove(&session).unwrap_or_default();
        took.sort_unstable();
        let place = |part: usize| took.get(took.len() * part / 1000).copied();
        println!(
            "{} {what} writes: p50 {:?}, p99 {:?}, p99.9 {:?}, longest {:?}",
            took.len(),
            place(500).unwrap_or_default(),
            place(990).unwrap_or_default(),
            place(999).unwrap_or_default(),
            took.last().copied().unwrap_or_default()
        );
    }
    println!("{}", memory(process));
}
