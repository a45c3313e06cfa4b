//! Operations in the ledger: their stored bytes, and the limits of presence.

use bytes::Bytes;
use model::{
    AppInstance, EdgeId, EdgeLife, Epoch, InstanceName, LogIndex, ObjectKey, ObjectKind,
    ObjectName, Policy, SessionId, SlotName, SlotOp, SlotValue, Version, VhostName,
};
use selvage_ledger::limits::{PRESENCE_BYTES_MAX, PRESENT_MAX};
use selvage_ledger::room::{self, Action, Entry, Operation, Verdict};
use selvage_ledger::{Answer, Command, Effect, Ledger, Proposal, Request, edge, object};

/// A ledger with one edge that has one persistent object open.
struct Stage {
    ledger: Ledger,
    seq: u64,
    /// All entries, in hexadecimal.
    log: String,
}

fn life() -> EdgeLife {
    EdgeLife {
        edge: EdgeId::new("e").unwrap(),
        incarnation: 1,
    }
}

fn key() -> ObjectKey {
    let at = AppInstance {
        vhost: VhostName::default_vhost(),
        app: "a".parse().unwrap(),
        instance: InstanceName::default_instance(),
    };
    let name = ObjectName::new("o").unwrap();
    ObjectKey { name, at }
}

fn hex(bytes: &[u8]) -> String {
    bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|digit| char::from_digit(digit.into(), 16).unwrap())
        .collect()
}

impl Stage {
    fn new() -> Self {
        let mut stage = Self::before_enabling();
        stage.apply(&Command::Room(Entry::Enable));
        stage
    }

    fn before_enabling() -> Self {
        let mut stage = Self {
            ledger: Ledger::new(),
            seq: 0,
            log: String::new(),
        };
        stage.propose(edge::Request::Register.into());
        let (key, kind, have) = (key(), ObjectKind::Persistent, None);
        stage.propose(object::Request::Open { key, kind, have }.into());
        stage
    }

    fn apply(&mut self, command: &Command) -> Vec<Effect> {
        let bytes = command.encode();
        assert_eq!(Command::decode(&bytes).as_ref(), Ok(command));
        self.log += &format!("{}\n", hex(&bytes));
        let index = LogIndex(self.ledger.applied().0 + 1);
        let effects = self.ledger.apply(index, command).effects;
        assert_eq!(
            Ledger::restore(self.ledger.snapshot()).as_ref(),
            Ok(&self.ledger)
        );
        effects
    }

    fn propose(&mut self, request: Request) -> Vec<Effect> {
        self.seq += 1;
        self.apply(&Command::Propose(Proposal {
            session: SessionId(1 << 64),
            seq: self.seq,
            edge: life(),
            durable: false,
            trace: Bytes::new(),
            request,
        }))
    }

    /// Each action is the operation `number` of one client.
    fn operate(
        &mut self,
        number: u64,
        actions: impl IntoIterator<Item = (usize, Action)>,
    ) -> Vec<Verdict> {
        let operations = actions.into_iter().map(|(client, action)| Operation {
            key: key(),
            client: SessionId(client as u128),
            number,
            first: Some(number),
            session: None,
            action,
        });
        let effects = self.propose(room::Request::Operate(operations.collect()).into());
        assert!(effects.len() <= 2, "the answer, and one change for all");
        let Effect::Answer {
            answer: Answer::Room(room::Answer::Operated(verdicts)),
            ..
        } = &effects[0]
        else {
            panic!("{effects:?}");
        };
        verdicts.clone()
    }
}

fn enter(bytes: usize) -> Action {
    Action::Enter(SlotValue(vec![5; bytes].into()))
}

/// The file is stored data: entries and states that were written once must keep their meaning.
#[test]
fn entries_and_the_state_have_the_stored_bytes() {
    let mut stage = Stage::new();
    let slot = |name| SlotName::new(name).unwrap();
    let like = || Action::Increment {
        slot: slot("n"),
        by: 1.5.into(),
    };
    let item = SlotValue(Bytes::from_static(b"\x02\0\x01x"));
    let append = Action::Append {
        slot: slot("l"),
        item,
        max: 2,
    };
    let verdicts = stage.operate(
        1,
        [
            (1, like()),
            (1, like()),
            (2, like()),
            (3, append),
            (4, enter(1)),
            (5, enter(1)),
        ],
    );
    let numbers = [1.5, 1.5, 3.0, 1.0].map(|it| Verdict::Number(it.into()));
    assert_eq!(verdicts, [&numbers[..], &[Verdict::Done; 2]].concat());
    stage.operate(
        2,
        [(4, Action::Leave), (5, Action::Adopt), (6, Action::Depart)],
    );
    stage.apply(&Command::EdgeLost(life()));
    let state = hex(&stage.ledger.snapshot());
    assert_eq!(stage.apply(&Command::Room(Entry::Expire(life()))).len(), 1);
    assert!(stage.ledger.orphans().is_empty());
    assert_eq!(format!("{}{state}\n", stage.log), include_str!("rooms.hex"));
}

#[test]
fn presence_leaves_half_of_an_object_to_other_slots() {
    let full = Verdict::Full {
        limit: "presence in the object",
    };
    for (bytes, most) in [(1, PRESENT_MAX), (975, PRESENCE_BYTES_MAX / 1024)] {
        let mut stage = Stage::new();
        for first in (0..most).step_by(256) {
            let clients = (first..most.min(first + 256)).map(|client| (client, enter(bytes)));
            assert!(!stage.operate(1, clients).contains(&full));
        }
        let verdicts = stage.operate(
            2,
            [
                (most, enter(bytes)),
                (0, enter(1)),
                (1, Action::Leave),
                (most + 1, enter(bytes)),
            ],
        );
        assert_eq!(
            verdicts,
            [full, Verdict::Done, Verdict::Done, Verdict::Done]
        );
    }
}

#[test]
fn a_persistent_object_with_nothing_but_presence_ends_with_it() {
    let mut stage = Stage::new();
    stage.operate(1, [(1, enter(1))]);
    stage.apply(&Command::EdgeLost(life()));
    assert_eq!(stage.ledger.counts().objects, 1);
    stage.apply(&Command::Room(Entry::Expire(life())));
    assert_eq!(stage.ledger.counts().objects, 0);
}

#[test]
fn presence_slots_that_an_earlier_edge_has_written_are_removed() {
    let mut stage = Stage::before_enabling();
    let set = |slot| model::SlotOp::Set {
        slot,
        value: SlotValue(vec![5].into()),
    };
    let own = SlotName::new("topic").unwrap();
    stage.propose(
        object::Request::Batch {
            key: key(),
            epoch: model::Epoch(0),
            base: model::Version(0),
            policy: model::Policy::LastWriterWins,
            ops: vec![set(object::presence_slot(SessionId(1))), set(own.clone())],
        }
        .into(),
    );
    assert_eq!(stage.apply(&Command::Room(Entry::Enable)).len(), 1);
    let slots = stage.ledger.sync(&key(), None).unwrap().slots;
    assert_eq!(slots.into_iter().map(|it| it.0).collect::<Vec<_>>(), [own]);
}

fn append(slot: &str, text: &str) -> Action {
    let length = u16::try_from(text.len()).unwrap().to_be_bytes();
    Action::Append {
        slot: SlotName::new(slot).unwrap(),
        item: SlotValue([&[2], &length[..], text.as_bytes()].concat().into()),
        max: 1_000,
    }
}

#[test]
fn a_list_is_decoded_once_and_again_after_another_write() {
    let (mut stage, mut number) = (Stage::new(), 0);
    let mut work_of = |stage: &mut Stage, lines: usize| {
        number += 1;
        let line = |client| (client, append("chat", &format!("{client:050}")));
        let verdicts = stage.operate(number, (0..lines).map(line));
        (stage.ledger.take_work(), verdicts[lines - 1])
    };
    let length = |items: f64| Verdict::Number(items.into());
    let (first, _) = work_of(&mut stage, 1);
    assert_eq!(work_of(&mut stage, 1_000).1, length(1_000.0));
    let (usual, _) = work_of(&mut stage, 1);
    assert!(usual < 5 * first, "{usual:?} and {first:?}");

    stage.ledger = Ledger::restore(stage.ledger.snapshot()).unwrap();
    assert!(work_of(&mut stage, 1).0 > 50 * usual);
    assert_eq!(work_of(&mut stage, 1).0, usual);

    // A list with one item, as Flash writes it.
    let value = SlotValue(Bytes::from_static(b"\x08\0\0\0\x01\0\x010\x05\0\0\x09"));
    let slot = SlotName::new("chat").unwrap();
    let batch = object::Request::Batch {
        key: key(),
        epoch: Epoch(0),
        base: Version(0),
        policy: Policy::LastWriterWins,
        ops: vec![SlotOp::Set { slot, value }],
    };
    stage.propose(batch.into());
    assert_eq!(work_of(&mut stage, 1).1, length(2.0));
}

fn vote(option: &str, voter: u64) -> Action {
    Action::Vote {
        poll: SlotName::new("open").unwrap(),
        slot: SlotName::new(option).unwrap(),
        voter,
    }
}

#[test]
fn a_voter_counts_once_and_only_while_the_poll_is_open() {
    let (mut stage, poll) = (Stage::new(), SlotName::new("open").unwrap());
    let open = Action::Put {
        slot: poll.clone(),
        value: Some(SlotValue(vec![5].into())),
    };
    let actions = [
        vote("yes", 1),
        open,
        vote("yes", 1),
        vote("no", 1),
        vote("yes", 513),
        // The slot has no number, so the voter must stay free to vote.
        vote("open", 2),
        vote("no", 2),
        Action::EndPoll(poll),
        vote("no", 3),
    ];
    let [new, repeated] = [1.0, 0.0].map(|it| Verdict::Number(it.into()));
    let (closed, done) = (Verdict::WrongType, Verdict::Done);
    assert_eq!(
        stage.operate(1, actions.into_iter().enumerate()),
        [closed, done, new, repeated, new, closed, new, done, closed]
    );
    let slots = stage.ledger.sync(&key(), None).unwrap().slots;
    let count = |value: &SlotValue| f64::from_be_bytes(value.0[1..].try_into().unwrap());
    let counts = slots
        .iter()
        .map(|(slot, value, _)| (slot.as_str(), count(value)));
    assert_eq!(Vec::from_iter(counts), [("no", 1.0), ("yes", 2.0)]);
}

#[test]
fn a_poll_holds_100000_voters() {
    let mut stage = Stage::new();
    let open = Action::Put {
        slot: SlotName::new("open").unwrap(),
        value: Some(SlotValue(vec![5; 60_000].into())),
    };
    stage.operate(1, [(0, open)]);
    for entry in 0..100 {
        let voters = (entry * 1_000..).map(|it: u64| it.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 7);
        let votes = voters.take(1_000).map(|it| vote("yes", it)).enumerate();
        let verdicts = stage.operate(2 + entry, votes);
        assert_eq!(verdicts, [Verdict::Number(1.0.into()); 1_000]);
    }
}
