//! Increments, appends, presence and missed messages on the wire, with a client that shares no code with the server.

mod members;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use selvage_cluster_tests::lab::access::{SIGNING_SECRET, token};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::objects::PATIENT_EDGE;
use selvage_cluster_tests::lab::process::Launch;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::{self, Amf};
use selvage_cluster_tests::lab::raw::object::Batch;
use selvage_cluster_tests::lab::{Cluster, SOON, Settings, ports, until};

const CHANGE: u8 = 4;
const SEND: u8 = 6;
const STATUS: u8 = 7;
const CLEAR: u8 = 8;
const REMOVE: u8 = 9;
const USED: u8 = 11;
const REQUEST_CLEAR: u8 = 14;

/// A client of the object `room`, and what it has been sent.
struct Guest {
    raw: Raw,
    number: u32,
    slots: Vec<(String, Amf)>,
    messages: Vec<f64>,
    position: String,
    statuses: Vec<String>,
}

fn text(text: &str) -> Vec<u8> {
    let length = u16::try_from(text.len()).unwrap();
    [&length.to_be_bytes(), text.as_bytes()].concat()
}

fn split_text(data: &[u8]) -> (String, &[u8]) {
    let (text, rest) = data[2..].split_at(usize::from(u16::from_be_bytes([data[0], data[1]])));
    (String::from_utf8(text.to_vec()).unwrap(), rest)
}

fn number(value: impl Into<f64>) -> Amf {
    Amf::Number(value.into())
}

impl Guest {
    /// A client like Flash Player.
    fn plain(addr: SocketAddr, app: &str) -> Self {
        let raw = Raw::connect(addr, app).unwrap();
        Self::open(raw, Batch::new("room", 0))
    }

    /// A client with a session, which follows the messages after a position.
    fn following(addr: SocketAddr, session: u8, since: &str) -> Self {
        let mut raw = Raw::open(addr).unwrap();
        let connect = Amf::Object(vec![("app".into(), Amf::text("show"))]);
        let identity = Amf::Object(vec![
            (
                "selvageSession".into(),
                Amf::text(&format!("{session:032x}")),
            ),
            ("selvagePositions".into(), Amf::Boolean(true)),
        ]);
        let result = raw.call(0, "connect", &[connect, identity]).unwrap();
        assert_eq!(result[3].get("selvageRooms"), Some(&number(1)));
        let follow = [text("SharedObject.Follow"), text(since)].concat();
        let mut guest = Self::open(raw, Batch::new("room", 0).with(STATUS, &follow));
        guest.until(|it| it.statuses.iter().any(|code| code == "SharedObject.Passed"));
        guest
    }

    fn open(mut raw: Raw, batch: Batch) -> Self {
        raw.socket()
            .set_read_timeout(Some(Duration::from_secs(60)))
            .unwrap();
        let first = raw.ask(&batch.kept().use_it()).unwrap();
        assert!(first.has(USED), "{first:?}");
        let mut guest = Self {
            raw,
            number: 0,
            slots: Vec::new(),
            messages: Vec::new(),
            position: String::new(),
            statuses: Vec::new(),
        };
        guest.apply(&first);
        guest
    }

    fn apply(&mut self, batch: &Batch) {
        for (kind, data) in &batch.events {
            match *kind {
                CLEAR => self.slots.clear(),
                CHANGE | REMOVE => {
                    let (slot, value) = split_text(data);
                    self.slots.retain(|(other, _)| *other != slot);
                    self.slots
                        .extend(amf::values(value).unwrap().pop().map(|it| (slot, it)));
                }
                SEND => self
                    .messages
                    .extend(amf::values(data).unwrap()[1].as_number()),
                STATUS => {
                    let (code, level) = split_text(data);
                    if code == "SharedObject.Position" || code == "SharedObject.Passed" {
                        self.position = split_text(level).0;
                    }
                    self.statuses.push(code);
                }
                _ => {}
            }
        }
    }

    fn until(&mut self, is_done: impl Fn(&Self) -> bool) {
        while !is_done(self) {
            let batch = self.raw.hear().unwrap();
            self.apply(&batch);
        }
    }

    fn slot(&self, name: &str) -> Option<&Amf> {
        self.slots.iter().find(|it| it.0 == name).map(|it| &it.1)
    }

    fn present(&self) -> Vec<&Amf> {
        let present = self
            .slots
            .iter()
            .filter(|it| it.0.starts_with("selvage.presence:"));
        present.map(|it| &it.1).collect()
    }

    /// The value of an operation under the next number, or its code.
    fn operate(&mut self, method: &str, args: &[Amf]) -> Result<Amf, String> {
        self.number += 1;
        let numbers = [number(self.number), number(self.number)];
        let all = [&[Amf::Null, Amf::text("room")], args, &numbers].concat();
        let (result, heard) = self
            .raw
            .call_hearing(&format!("selvage.{method}"), &all)
            .unwrap();
        for batch in &heard {
            self.apply(batch);
        }
        let code = || {
            result
                .get("code")
                .and_then(Amf::as_text)
                .unwrap()
                .to_owned()
        };
        result.get("value").cloned().ok_or_else(code)
    }

    fn increment(&mut self, slot: &str, by: i32) -> Result<Amf, String> {
        self.operate("increment", &[Amf::text(slot), number(by)])
    }

    fn append(&mut self, slot: &str, item: i32, max: i32) -> Result<Amf, String> {
        self.operate("append", &[Amf::text(slot), number(item), number(max)])
    }

    fn send(&mut self, values: std::ops::Range<i32>, padding: usize) {
        for value in values {
            let call = [
                Amf::text("note"),
                number(value),
                Amf::text(&"x".repeat(padding)),
            ];
            let batch = Batch::new("room", 0).kept().with(SEND, &amf::bytes(&call));
            self.raw.say(&batch).unwrap();
            self.until(|it| it.messages.last() == Some(&value.into()));
        }
    }
}

fn refused(code: &str) -> Result<Amf, String> {
    Err(format!("SharedObject.{code}"))
}

fn cluster(origins: usize, edges: usize, more: &str) -> (Cluster, Settings) {
    let file = Settings::new(&format!("{PATIENT_EDGE}{more}"));
    (Cluster::start_with(origins, edges, &file.args()), file)
}

#[test]
fn operations_are_applied_once_and_look_like_ordinary_changes() {
    let (mut cluster, _file) = cluster(3, 2, "");
    let addrs = [0, 1].map(|edge| cluster.edges[edge].addr);
    let mut flash = Guest::plain(addrs[1], "show");
    let likes: Vec<_> = (0..20)
        .map(|at| {
            std::thread::spawn(move || Guest::plain(addrs[at % 2], "show").increment("likes", 1))
        })
        .collect();
    let results = likes.into_iter().map(|it| it.join().unwrap().unwrap());
    let results: BTreeSet<_> = results.map(|it| format!("{it:?}")).collect();
    assert_eq!(results.len(), 20, "{results:?}");
    flash.until(|it| it.slot("likes") == Some(&number(20)));

    let mut amy = Guest::following(addrs[0], 1, "");
    for item in 1..=5 {
        assert_eq!(amy.append("chat", item, 3), Ok(number(item.min(3))));
    }
    let newest = Amf::Array(vec![number(3), number(4), number(5)]);
    assert_eq!(
        amy.slot("chat"),
        Some(&newest),
        "the change comes before the result"
    );
    assert_eq!(amy.increment("chat", 1), refused("WrongType"));
    assert_eq!(amy.append("likes", 1, 3), refused("WrongType"));
    assert_eq!(amy.append("chat", 1, 0), refused("BadRequest"));
    assert_eq!(amy.increment("likes", 2), Ok(number(22)));

    for origin in &mut cluster.origins {
        origin.process.kill();
    }
    cluster.origins.iter_mut().for_each(Node::start_again);
    let mut again = Guest::following(addrs[1], 1, "");
    again.number = amy.number - 1;
    assert_eq!(again.increment("likes", 2), Ok(number(22)), "a repetition");
    assert_eq!(again.increment("likes", 2), Ok(number(24)));
    flash.until(|it| it.slot("likes") == Some(&number(24)) && it.slot("chat") == Some(&newest));
}

#[test]
fn a_follower_gets_the_messages_that_it_has_missed_or_a_notice() {
    let (mut cluster, _file) = cluster(1, 2, "");
    let addrs = [0, 1].map(|edge| cluster.edges[edge].addr);
    let mut sender = Guest::plain(addrs[1], "show");
    let mut amy = Guest::following(addrs[0], 1, "");
    let mut stays = Guest::following(addrs[0], 2, "");
    sender.send(0..10, 0);
    amy.until(|it| it.messages.len() == 10);
    let all = |range: std::ops::Range<i32>| range.map(f64::from).collect::<Vec<_>>();
    let is_told = |it: &Guest| it.statuses.iter().any(|code| code == "SharedObject.Missed");

    let lock = |raw: &mut Raw| {
        raw.say(&Batch::new("held", 0).use_it()).unwrap();
        let args = [Amf::Null, Amf::text("held"), number(60_000)];
        assert_eq!(
            raw.call_hearing("selvage.lock", &args).unwrap().0,
            Amf::Boolean(true)
        );
    };
    let mut holder = Raw::connect(addrs[0], "show").unwrap();
    lock(&mut holder);
    cluster.edges[0].process.freeze();
    sender.send(10..50, 0);
    let mut moved = Guest::following(addrs[1], 1, &amy.position);
    assert_eq!((&moved.messages, is_told(&moved)), (&all(10..50), false));
    // The lock is free when the log has counted the edge as lost.
    lock(&mut sender.raw);
    sender.send(50..100, 0);
    moved.until(|it| it.messages.len() == 90);
    cluster.edges[0].process.thaw();
    stays.until(|it| it.messages.len() == 100);
    assert_eq!((&stays.messages, is_told(&stays)), (&all(0..100), false));

    // An origin keeps a mebibyte of each object's messages.
    drop((amy, stays));
    sender.send(100..120, 60_000);
    let late = Guest::following(addrs[0], 1, &moved.position);
    assert_eq!((&late.messages, is_told(&late)), (&all(103..120), true));
}

#[test]
fn presence_follows_its_client_to_another_edge_and_ends_with_the_last_one() {
    let (mut cluster, _file) = cluster(1, 3, "");
    let addrs = [0, 1, 2].map(|edge| cluster.edges[edge].addr);
    let mut watcher = Guest::plain(addrs[2], "show");
    let [mut amy, mut bob] = [1, 2].map(|session| Guest::following(addrs[0], session, ""));
    let id = amy.operate("presence", &[Amf::text("amy")]).unwrap();
    bob.operate("presence", &[Amf::text("bob")]).unwrap();
    let slot = format!("selvage.presence:{}", id.as_text().unwrap());
    watcher.until(|it| it.present().len() == 2);
    let value = watcher.slot(&slot).unwrap().clone();
    assert_eq!(value.get("state"), Some(&Amf::text("amy")));

    let write = || Batch::new("room", u32::MAX).kept();
    for forged in [
        write().set(&slot, &number(1)),
        write().remove(&slot),
        write().with(REQUEST_CLEAR, &[]),
    ] {
        let answer = watcher.raw.ask(&forged).unwrap();
        watcher.apply(&answer);
        assert_eq!(watcher.slot(&slot), Some(&value), "{forged:?}");
    }
    assert_eq!(watcher.increment(&slot, 1), refused("BadRequest"));

    let mut eve = Guest::plain(addrs[1], "show");
    eve.operate("presence", &[Amf::text("eve")]).unwrap();
    watcher.until(|it| it.present().len() == 3);
    drop(eve);
    watcher.until(|it| it.present().len() == 2);

    cluster.edges[0].process.kill();
    let mut moved = Guest::following(addrs[1], 1, "");
    moved.number = amy.number;
    assert_eq!(moved.operate("presence", &[Amf::text("amy")]), Ok(id));
    watcher.until(|it| {
        assert_eq!(it.slot(&slot), Some(&value));
        it.present().len() == 1
    });
    moved
        .raw
        .say(&Batch::new("room", 0).kept().release())
        .unwrap();
    watcher.until(|it| it.present().is_empty());
}

#[test]
fn rules_allow_operations_without_other_writes() {
    let secret = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&secret, SIGNING_SECRET).unwrap();
    let rules = format!(
        "[access.tokens]\nabout = ['write']\nkey_file = {:?}
[[access.allow]]\nmay = ['increment']\non = 'show/*/room'\nslots = ['likes']\nstep = 1\nrate = 2
[[access.allow]]\nmay = ['append']\non = 'show'\nkeep = 2\n",
        secret.path()
    );
    let (cluster, _file) = cluster(1, 1, &rules);
    let addr = cluster.edges[0].addr;
    let mut anybody = Guest::plain(addr, "show");
    assert_eq!(anybody.increment("likes", 1), Ok(number(1)));
    for (slot, by) in [("score", 1), ("likes", 2), ("likes", -1)] {
        assert_eq!(anybody.increment(slot, by), refused("NoWriteAccess"));
    }
    assert!((0..100).any(|_| anybody.increment("likes", 1) == refused("TooFast")));
    for item in 1..=3 {
        assert_eq!(anybody.append("chat", item, 1), Ok(number(item.min(2))));
    }
    assert_eq!(
        anybody.operate("presence", &[number(1)]),
        refused("NoWriteAccess")
    );
    let answer = anybody
        .raw
        .ask(&Batch::new("room", 0).kept().set("likes", &number(0)));
    assert_eq!(
        answer.unwrap().status().unwrap(),
        "SharedObject.NoWriteAccess"
    );
    assert_eq!(
        Guest::plain(addr, "other").append("chat", 1, 1),
        refused("NoWriteAccess")
    );

    let token = token(r#"{"on": "show", "may": "presence", "sub": "amy"}"#);
    let mut amy = Guest::plain(addr, &format!("show?token={token}"));
    let claim = Amf::Object(vec![("identity".into(), Amf::text("admin"))]);
    amy.operate("presence", &[claim]).unwrap();
    anybody.until(|it| it.present().len() == 1);
    let named = ["identity", "by"].map(|key| anybody.present()[0].get(key).and_then(Amf::as_text));
    assert_eq!(named, [Some("amy"), Some("token")]);

    std::fs::write(&secret, "another secret, which is long enough for HS256").unwrap();
    anybody.until(|it| it.present().is_empty());
}

#[test]
fn operations_work_between_nodes_of_both_releases() {
    let (addrs, earlier) = (ports::free(3), Launch::earlier());
    let launch = |number| {
        if number == 2 {
            earlier.clone()
        } else {
            Launch::default()
        }
    };
    let origins: Vec<_> = (0..3)
        .map(|it| Node::founding_as(&launch(it), it, &addrs, &[]))
        .collect();
    let edge = Node::edge(0, &addrs, &[]);
    let old_edge = Node::lasting_edge_as(&earlier, 1, &addrs, &[]);
    // The first election may take longer than a write waits.
    for node in origins.iter().chain([&edge, &old_edge]) {
        until("every node is ready", SOON, || node.is_ready());
    }
    let (mut amy, mut flash) = (
        Guest::following(edge.addr, 1, ""),
        Guest::plain(old_edge.addr, "show"),
    );
    assert_eq!(amy.increment("likes", 1), Ok(number(1)));
    let id = amy.operate("presence", &[number(1)]);
    flash.until(|it| it.slot("likes") == Some(&number(1)) && it.present().len() == 1);
    let slot = format!("selvage.presence:{}", id.unwrap().as_text().unwrap());
    let answer = flash
        .raw
        .ask(&Batch::new("room", u32::MAX).kept().remove(&slot))
        .unwrap();
    assert_eq!(
        answer.slots(CHANGE),
        [slot],
        "another client cannot remove the slot"
    );
}
