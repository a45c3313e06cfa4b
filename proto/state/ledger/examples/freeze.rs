//! How long the ledger stands still when a state of 900 MB is saved.
//!
//! ```text
//! cargo run --release -p selvage-ledger --example freeze
//! ```
//!
//! 100,000 objects have ten slots each, and 100,000 sessions are remembered. Twenty copies are made
//! of them and all are kept, with writes to 200 objects after each: the first write to what a copy
//! shares has to part from it.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    clippy::disallowed_methods,
    reason = "a tool for people who develop, which measures time"
)]

use std::time::{Duration, Instant};

use bytes::Bytes;
use model::{
    AppInstance, AppName, EdgeId, EdgeLife, Epoch, InstanceName, LogIndex, ObjectKey, ObjectKind,
    ObjectName, Policy, SessionId, SlotName, SlotOp, SlotValue, Version, VhostName,
};
use selvage_ledger::{Command, Ledger, Proposal, Request, edge, object};

const OBJECTS: u32 = 100_000;

struct Load {
    ledger: Ledger,
    index: u64,
    /// The last number of each session.
    seqs: Vec<u64>,
}

impl Load {
    /// What it takes to apply a request.
    fn ask(&mut self, session: u32, request: Request) -> Duration {
        self.index += 1;
        let seq = &mut self.seqs[session as usize];
        *seq += 1;
        let command = Command::Propose(Proposal {
            session: SessionId(session.into()),
            seq: *seq,
            edge: EdgeLife {
                edge: EdgeId::new("edge-0").unwrap(),
                incarnation: 1,
            },
            durable: true,
            trace: Bytes::new(),
            request,
        });
        let began = Instant::now();
        self.ledger.apply(LogIndex(self.index), &command);
        began.elapsed()
    }
}

fn key(number: u32) -> ObjectKey {
    ObjectKey {
        at: AppInstance {
            vhost: VhostName::default_vhost(),
            app: AppName::new(&format!("app{}", number % 6)).unwrap(),
            instance: InstanceName::default_instance(),
        },
        name: ObjectName::new(&format!("object{number}")).unwrap(),
    }
}

fn write(number: u32, with: u8) -> Request {
    let ops = (0..10).map(|slot| SlotOp::Set {
        slot: SlotName::new(&format!("slot{slot}")).unwrap(),
        value: SlotValue(vec![with; 900].into()),
    });
    Request::Object(object::Request::Batch {
        key: key(number),
        epoch: Epoch(0),
        base: Version(0),
        policy: Policy::LastWriterWins,
        ops: ops.collect(),
    })
}

fn main() {
    let mut load = Load {
        ledger: Ledger::new(),
        index: 0,
        seqs: vec![0; OBJECTS as usize + 1],
    };
    load.ask(OBJECTS, Request::Edge(edge::Request::Register));
    for number in 0..OBJECTS {
        let open = Request::Object(object::Request::Open {
            key: key(number),
            kind: ObjectKind::Persistent,
            have: None,
        });
        load.ask(number, open);
        load.ask(number, write(number, 1));
    }
    println!("{:?}", load.ledger.counts());
    let (mut copies, mut copying, mut first, mut others) = (vec![], vec![], vec![], vec![]);
    for round in 0..20 {
        let began = Instant::now();
        copies.push(load.ledger.freeze());
        copying.push(began.elapsed());
        for nth in 0..200 {
            let number = (nth * 499 + round * 7919) % OBJECTS;
            first.push(load.ask(number, write(number, 2)));
            others.push(load.ask(number, write(number, 3)));
        }
    }
    for (what, mut took) in [
        ("copy", copying),
        ("first write", first),
        ("next write", others),
    ] {
        took.sort_unstable();
        let at = |part: usize| {
            took.get(took.len() * part / 100)
                .copied()
                .unwrap_or_default()
        };
        let longest = took.last().copied().unwrap_or_default();
        println!(
            "{what}: p50 {:?}, p99 {:?}, longest {longest:?}",
            at(50),
            at(99)
        );
    }
}
