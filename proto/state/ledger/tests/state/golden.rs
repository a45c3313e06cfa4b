//! The bytes of the log, of the effects and of the state: data folders and clusters with origins
//! of several releases depend on them. These vectors never change.
//!
//! Each file is a log: `>` an entry, `<` what it does as an edge is sent it, `=` the state.

use std::path::Path;

use bytes::Bytes;
use model::{EdgeId, EdgeLife, LogIndex, SessionId};
use selvage_ledger::wire::ToEdge;
use selvage_ledger::{Answer, Command, Effect, Ledger, Proposal, edge};

#[test]
fn entries_effects_and_states_have_the_bytes_that_they_always_had() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let mut files: Vec<_> = std::fs::read_dir(folder)
        .unwrap()
        .map(|file| file.unwrap().path())
        .collect();
    files.sort();
    assert!(files.len() >= 3, "vectors are missing");
    for file in files {
        play(&file);
    }
}

#[test]
fn a_home_in_an_old_log_is_read_and_has_no_effect() {
    let edge = EdgeLife {
        edge: EdgeId::new("edge-a").unwrap(),
        incarnation: 300,
    };
    let register = Command::Propose(Proposal {
        session: SessionId(1),
        seq: 1,
        edge: edge.clone(),
        durable: false,
        trace: Bytes::new(),
        request: edge::Request::Register.into(),
    });
    let mut ledger = Ledger::new();
    ledger.apply(LogIndex(1), &register);
    let bytes = unhex(concat!(
        "0200",                                                 // a proposal
        "00000000000000000000000000000001",                     // session 1
        "02",                                                   // its second request
        "06656467652d61ac02",                                   // edge-a, life 300
        "0000",                                                 // not durable, no trace
        "080e5f64656661756c7456486f73745f046c69766504726f6f6d", // a home for live/room
        "086f726967696e2d31",                                   // at origin-1
    ));
    let home = Command::decode(&bytes).unwrap();
    assert_eq!(home.encode(), bytes);
    let applied = ledger.apply(LogIndex(2), &home);
    let done = Effect::Answer {
        to: edge,
        session: SessionId(1),
        seq: 2,
        answer: Answer::Done,
    };
    assert_eq!(applied.effects, [done]);
}

fn play(file: &Path) {
    let (mut ledger, mut index, mut effects) = (Ledger::new(), LogIndex(0), Bytes::new());
    for (line, text) in (1..).zip(std::fs::read_to_string(file).unwrap().lines()) {
        let (kind, bytes) = text.split_once(' ').unwrap();
        let bytes = Bytes::from(unhex(bytes));
        let place = format!("{}:{line}", file.display());
        match kind {
            ">" => {
                let command = Command::decode(&bytes).expect(&place);
                assert_eq!(command.encode(), bytes, "{place}: {command:?}");
                index.0 += 1;
                effects = ToEdge::Applied(ledger.apply(index, &command)).encode();
            }
            "<" => {
                let told = ToEdge::decode(bytes.clone()).expect(&place);
                assert_eq!(effects, bytes, "{place}: {told:?} was expected");
                assert_eq!(told.encode(), bytes, "{place}: {told:?}");
            }
            "=" => {
                assert!(ledger.snapshot() == bytes, "{place}: another state");
                assert!(Ledger::restore(bytes).expect(&place) == ledger, "{place}");
            }
            other => panic!("{place}: {other}"),
        }
    }
}

fn unhex(text: &str) -> Vec<u8> {
    let digits = text.as_bytes().chunks(2);
    digits
        .map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap())
        .collect()
}
