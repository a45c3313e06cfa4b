use std::net::Ipv4Addr;
use std::time::Duration;

use access::gate::{Now, Standing};
use ledger::limits::{OBJECT_BYTES_MAX, SLOTS_MAX};
use ledger::room::Action;
use model::object::SlotOp;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::limits::{ADDRESS_BAN, LINES_SHOWN, MUTE, TEXT_MAX};
use crate::{ChatId, Command, Owner, Page, Part, Refusal, Room, Writer};

fn writer(browser: usize, address: u8, standing: Standing) -> Writer {
    let (browser, address) = (format!("{browser:016}"), Ipv4Addr::new(10, 0, 0, address));
    Writer::new(
        (&"main".parse().unwrap(), &[7; 32]),
        standing,
        &browser,
        address.into(),
    )
    .unwrap()
}

fn guest(browser: usize, address: u8) -> Writer {
    writer(browser, address, Standing::default())
}

fn moderator() -> Writer {
    let standing = Standing {
        is_moderator: true,
        ..Standing::default()
    };
    writer(0, 0, standing)
}

fn say(text: &str) -> Command {
    let (name, text) = ("Amy".to_owned(), text.to_owned());
    Command::Say { name, text }
}

fn at(time: Duration) -> Now {
    Now {
        uptime: time,
        unix: time,
    }
}

impl Room {
    fn apply(&mut self, plan: &[(Part, Action)]) {
        for (part, action) in plan {
            if let Action::Put { slot, value } = action {
                self.set(*part, slot, value.as_ref());
            }
        }
    }

    fn run(&mut self, writer: &Writer, command: &Command, time: Duration) -> Result<(), Refusal> {
        let plan = self.decide(writer, command, false, at(time))?;
        self.apply(&plan);
        Ok(())
    }

    fn write(&mut self, part: Part, ops: Vec<SlotOp>) {
        for op in ops {
            if let SlotOp::Remove { slot } = op {
                self.set(part, &slot, None);
            } else if let SlotOp::Set { slot, value } = op {
                self.set(part, &slot, Some(&value));
            }
        }
    }

    fn newest(&self) -> String {
        self.lines().next_back().unwrap().0.to_owned()
    }
}

#[test]
fn the_objects_of_a_chat_name_their_owner() {
    let id = ChatId {
        channel: "A-b_".repeat(10).parse().unwrap(),
        broadcast: u64::MAX,
        tag: 7,
    };
    for part in Part::ALL {
        let owner = match part {
            Part::Rules => Owner::Channel(id.channel.clone()),
            Part::Lines | Part::Polls => Owner::Chat(id.clone()),
        };
        let mut key = id.key(part);
        assert_eq!(
            (Part::of(&key.name), Owner::of(&key)),
            (Some(part), Some(owner))
        );
        key.at.vhost = model::VhostName::default_vhost();
        assert_eq!(Owner::of(&key), None);
    }
}

#[test]
fn a_mute_ends_and_a_ban_covers_the_address_for_a_day_but_no_member_there() {
    let (mut room, now) = (Room::default(), Duration::from_secs(1_000));
    room.run(&guest(1, 1), &say("a"), now).unwrap();
    room.run(&moderator(), &Command::Mute(room.newest()), now)
        .unwrap();
    assert_eq!(
        room.run(&guest(1, 1), &say("b"), now),
        Err(Refusal::Muted(600))
    );
    room.run(&guest(2, 1), &say("c"), now).unwrap();
    let now = now + MUTE;
    for text in ["d", "e"] {
        room.run(&guest(1, 1), &say(text), now).unwrap();
    }
    room.run(&moderator(), &Command::Ban(room.newest()), now)
        .unwrap();
    assert!(room.lines().map(|(_, it)| &it.text).eq(["c"]));
    let member = Standing {
        member: Some("m".to_owned()),
        ..Standing::default()
    };
    for (writer, time, is_banned) in [
        (guest(3, 1), now, true),
        (writer(1, 1, member), now, false),
        (guest(1, 2), now + ADDRESS_BAN, true),
        (guest(3, 1), now + ADDRESS_BAN, false),
    ] {
        let refusal = is_banned.then_some(Refusal::Banned);
        assert_eq!(
            room.run(&writer, &say("f"), time).err(),
            refusal,
            "{writer:?}"
        );
    }
}

#[test]
fn an_answer_follows_its_question_although_its_edge_has_a_slower_clock() {
    let mut room = Room::default();
    for (text, seconds) in [("question", 5_000), ("answer", 1_000), ("thanks", 1_000)] {
        room.run(&moderator(), &say(text), Duration::from_secs(seconds))
            .unwrap();
    }
    assert!(
        room.lines()
            .map(|(_, it)| &it.text)
            .eq(["question", "answer", "thanks"])
    );
}

/// Each edge decides eight lines before it learns of any. The leader saves only in the first rounds.
#[test]
fn a_long_chat_at_eight_edges_loses_no_line_and_refuses_when_nobody_saves() {
    for text in ["a".to_owned(), "😀".repeat(TEXT_MAX)] {
        let mut rooms = Vec::from_iter((0..8).map(|_| Room::default()));
        let (mut saved, mut accepted, mut refused) = (Page::default(), 0, 0);
        for round in 0..140 {
            let now = at(Duration::from_secs(round));
            let mut plan = Vec::new();
            for (edge, room) in rooms.iter_mut().enumerate() {
                let writer = writer(edge, 0, moderator().standing);
                for _ in 0..8 {
                    match room.decide(&writer, &say(&text), false, now) {
                        Ok(actions) => plan.extend(actions),
                        Err(_) => refused += 1,
                    }
                }
            }
            accepted += plan.len();
            rooms.iter_mut().for_each(|room| room.apply(&plan));
            let (slots, bytes) = (rooms[0].lines.len(), rooms[0].line_bytes);
            assert!(
                slots < SLOTS_MAX && bytes < OBJECT_BYTES_MAX,
                "round {round}"
            );
            if round < 80 && Room::overflows(slots, bytes) {
                assert_eq!(refused, 0);
                let page = rooms[0].overflow();
                rooms
                    .iter_mut()
                    .for_each(|room| room.write(Part::Lines, page.leaving(Part::Lines)));
                assert!(rooms[0].lines.len() >= LINES_SHOWN);
                saved.extend(page);
            }
        }
        saved.extend(rooms[0].unsaved());
        assert!(refused > 0 && accepted > 80 * 64);
        assert_eq!(saved.lines().count(), accepted);
    }
}

#[test]
fn removals_and_bans_reach_lines_that_are_saved_already() {
    let (mut room, now) = (Room::default(), Duration::from_secs(1_000));
    let mut ids = Vec::new();
    for (browser, text) in [(1, "spam"), (2, "rude"), (2, "fine")] {
        room.run(&guest(browser, 1), &say(text), now).unwrap();
        ids.push(room.newest());
    }
    let mut saved = room.unsaved();
    assert!(!serde_json::to_string(&saved).unwrap().contains("address"));
    room.write(Part::Lines, saved.leaving(Part::Lines));
    room.run(&guest(1, 1), &say("more spam"), now).unwrap();
    let unblock = Command::Unblock(guest(1, 1).public_id());
    for command in [
        Command::Ban(room.newest()),
        Command::Remove(ids.remove(1)),
        unblock,
    ] {
        room.run(&moderator(), &command, now).unwrap();
    }
    room.run(&guest(1, 1), &say("sorry"), now).unwrap();
    saved.extend(room.unsaved());
    assert!(saved.lines().map(|line| &line.text).eq(["fine", "sorry"]));
}

#[test]
fn readers_get_nothing_by_which_they_could_learn_or_test_a_subject() {
    let standing = Standing {
        member: Some("amy@example.com".to_owned()),
        ..Standing::default()
    };
    let documents = [1, 2].map(|secret| {
        let channel = (&"main".parse().unwrap(), &[secret; 32]);
        let amy = Writer::new(channel, standing.clone(), "", Ipv4Addr::LOCALHOST.into()).unwrap();
        let mut room = Room::default();
        room.run(&amy, &say("Hi"), Duration::ZERO).unwrap();
        let shown = (room.document(false), room.profile(&amy, false, 0));
        let text = serde_json::to_string(&shown).unwrap();
        assert!(
            !text.contains("amy@") && !text.contains(&amy.stored_id()[..8]),
            "{text}"
        );
        text
    });
    assert_ne!(documents[0], documents[1]);
}

#[test]
fn the_hash_of_an_address_is_forgotten_when_its_ban_ends() {
    let (mut room, day_ms) = (Room::default(), 1_000 * ADDRESS_BAN.as_secs());
    room.run(&guest(1, 1), &say("a"), Duration::ZERO).unwrap();
    room.run(&moderator(), &Command::Ban(room.newest()), Duration::ZERO)
        .unwrap();
    assert!(room.forget_addresses(day_ms - 1).is_empty());
    room.write(Part::Rules, room.forget_addresses(day_ms));
    assert!(room.blocks.values().map(|block| &block.address).eq([&None]));
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(88), ..ProptestConfig::default() })]

    #[test]
    fn any_requests_leave_a_readable_chat(
        requests in proptest::collection::vec(
            ("say|vote|remove|mute|ban|unblock|slow|start_poll|end_poll|hide_poll|.{0,3}", any::<String>(), 0_u64..700),
            0..20,
        ),
        bytes in any::<Vec<u8>>(),
    ) {
        let lines = requests.iter().map(|(verb, text, number)| {
            serde_json::json!({
                "do": verb, "browser": "b".repeat(16), "name": "Amy", "text": text, "line": text, "writer": text, "poll": text,
                "question": text, "options": [text, "No"], "option": number, "seconds": number,
            })
            .to_string()
        });
        crate::fuzzing::run(Vec::from_iter(lines).join("\n").as_bytes());
        crate::fuzzing::run(&bytes);
    }

    #[test]
    fn a_line_has_no_control_characters(text in "[a\\s\\x00-\\x1f\u{200b}\u{2028}\u{9b}]{0,8}") {
        let mut room = Room::default();
        let result = room.run(&moderator(), &say(&text), Duration::ZERO);
        prop_assert_eq!(result.is_ok(), text.contains('a'));
        prop_assert!(room.lines().all(|(_, it)| !it.text.contains(|it: char| it.is_control() || it.is_whitespace() && it != ' ')));
    }
}
