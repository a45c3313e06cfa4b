//! Direct connections between clients: `selvage peer chat` processes, introduced to each other
//! by edges.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::path::Path;
use std::time::{Duration, Instant};

use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{
    Cadence, Cluster, PLAYER, Process, SOON, http, tier, until, until_costly, until_some,
};

/// The interval of messages while an edge is lost.
const SAY_EVERY: Duration = Duration::from_millis(250);

/// Audio and video messages that every client must receive from each publisher: about five
/// seconds.
const FILM: u64 = 300;

/// A participant of a chat.
struct Person {
    name: &'static str,
    id: String,
    process: Process,
}

/// How a participant connects.
#[derive(Clone, Copy, Default)]
struct Coming<'a> {
    to: Option<&'a str>,
    film: Option<&'a Path>,
    max: Option<&'a str>,
    /// Behind the address, with its question mark.
    query: &'a str,
    /// Whether all edges are configured, not only the first one.
    anywhere: bool,
}

impl Person {
    #[track_caller]
    fn comes(name: &'static str, cluster: &mut Cluster, edge: usize, how: Coming<'_>) -> Self {
        let mut command = selvage();
        command.args(["peer", "chat", "--name", name]);
        let count = if how.anywhere { cluster.edges.len() } else { 1 };
        for at in 0..count {
            let edge = (edge + at) % cluster.edges.len();
            let edge = &mut cluster.edges[edge];
            let door = edge.listener("rtmfp");
            command.arg(format!("rtmfp://{door}/chat{}", how.query));
        }
        if let Some(id) = how.to {
            command.args(["--connect", id]);
        }
        if let Some(film) = how.film {
            command.arg("--file").arg(film);
        }
        if let Some(max) = how.max {
            command.args(["--max-peers", max]);
        }
        let process = Process::converse(name, &command);
        let id = until_some(&format!("{name} is told its ID"), SOON, || {
            let said = process.stdout();
            let first = said.lines().find_map(|line| line.strip_prefix("id "));
            first.map(str::to_owned)
        });
        Self { name, id, process }
    }

    fn was_told(&self, line: &str) -> bool {
        self.process.stdout().lines().any(|said| said == line)
    }

    #[track_caller]
    fn is_with(&self, other: &Self) {
        let what = format!("{} has joined {}", self.name, other.name);
        let line = format!("joined {}", other.id);
        until(&what, SOON, || self.was_told(&line));
    }

    #[track_caller]
    fn hears(&self, other: &Self, text: &str) {
        let what = format!("{} hears {} say {text}", self.name, other.name);
        let line = format!("{}: {text}", other.name);
        until(&what, SOON, || self.was_told(&line));
    }

    /// Messages and bytes received of another participant's stream.
    #[track_caller]
    fn sees(&mut self, other: &Self, at_least: u64) -> u64 {
        let prefix = format!("with {} ", other.id);
        let what = format!("{} sees the film of {}", self.name, other.name);
        until_costly(&what, PLAYER, || {
            self.process.say("/who");
            let said = self.process.stdout();
            let mut lines = said.lines().filter_map(|line| line.strip_prefix(&prefix));
            let numbers: Vec<u64> = lines
                .next_back()?
                .split_whitespace()
                .filter_map(|word| word.parse().ok())
                .collect();
            let [messages, bytes] = numbers[..] else {
                return None;
            };
            (messages >= at_least).then_some(bytes)
        })
    }

    #[track_caller]
    fn leaves(mut self) {
        self.process.hang_up();
        self.process.wait(SOON).well(self.name);
    }
}

/// Each participant sends a message, and all others receive it.
#[track_caller]
fn all_talk(room: &mut [Person], text: &str) {
    for (at, person) in room.iter().enumerate() {
        let others = room.iter().enumerate().filter(|(other, _)| *other != at);
        others.for_each(|(_, other)| person.is_with(other));
    }
    for person in &mut *room {
        person.process.say(text);
    }
    for (at, person) in room.iter().enumerate() {
        let others = room.iter().enumerate().filter(|(other, _)| *other != at);
        others.for_each(|(_, other)| person.hears(other, text));
        assert!(!person.process.stdout().contains("failed "));
    }
}

/// Bytes of UDP that all edges have received and sent.
fn carried(cluster: &Cluster) -> u64 {
    let count = |line: &str| {
        let (name, count) = line.split_once(' ')?;
        let counts = name.starts_with("selvage_client_bytes_total{") && name.contains("\"rtmfp\"");
        counts.then(|| count.parse::<u64>().expect("a number"))
    };
    let of_edge = |edge: &Node| {
        let (_, page) = http::get(edge.http, "/metrics").expect("metrics");
        let counts: Vec<u64> = page.lines().filter_map(count).collect();
        assert_eq!(counts.len(), 2, "in and out: {page}");
        counts.iter().sum::<u64>()
    };
    cluster.edges.iter().map(of_edge).sum()
}

#[test]
fn only_clients_with_the_key_are_introduced_if_a_rule_says_so() {
    let rule = "[[access.allow]]\nmay = ['peer']\nkey = 's3cret'\n";
    let mut cluster = Cluster::with_config(1, "", 2, rule);
    let invited = Coming {
        query: "?key=s3cret",
        ..Coming::default()
    };
    let amy = Person::comes("amy", &mut cluster, 0, invited);
    let to_amy = |how| Coming {
        to: Some(&amy.id),
        ..how
    };
    let eve = Person::comes("eve", &mut cluster, 0, to_amy(Coming::default()));
    let bob = Person::comes("bob", &mut cluster, 1, to_amy(invited));
    amy.is_with(&bob);
    bob.is_with(&amy);
    assert!(!eve.was_told(&format!("joined {}", amy.id)));
    until("the edge logs the refusal", SOON, || {
        let said = cluster.edges[0].process.stderr();
        said.contains("not introduced to others")
    });
}

#[test]
fn five_peers_exchange_audio_and_two_exchange_video_without_the_edges() {
    let mut cluster = Cluster::start(2, 3);
    let film = Fixture::H264.path();
    let names = ["amy", "ben", "cat", "dan", "eve"];
    let mut room: Vec<Person> = Vec::new();
    for (at, name) in names.into_iter().enumerate() {
        let to = room.first().map(|first| first.id.clone());
        let how = Coming {
            to: to.as_deref(),
            film: (at < 2).then_some(&*film),
            ..Coming::default()
        };
        room.push(Person::comes(name, &mut cluster, at % 3, how));
    }
    all_talk(&mut room, "hello");

    let before = carried(&cluster);
    let mut shown = 0;
    for film in 0..2 {
        for person in 0..room.len() {
            if person != film {
                let (a, b) = room.split_at_mut(person.max(film));
                let (person, film) = if person > film {
                    (&mut b[0], &a[film])
                } else {
                    (&mut a[person], &b[0])
                };
                shown += person.sees(film, FILM);
            }
        }
    }

    let meanwhile = carried(&cluster) - before;
    println!(
        "{shown} bytes of film went from peer to peer; edges: {before}, then {meanwhile} more"
    );
    assert!(before > 1000, "it was they who introduced them");
    assert!(meanwhile * 50 < shown, "{meanwhile} of {shown} bytes");

    // The sixth is refused, because all others have reached their limit.
    let how = Coming {
        to: Some(&room[1].id),
        ..Coming::default()
    };
    let sixth = Person::comes("fay", &mut cluster, 2, how);
    let refused = format!("failed {}", room[1].id);
    until("the sixth is refused", SOON, || {
        sixth.process.stdout().contains(&refused)
    });
    assert!(
        sixth
            .process
            .stdout()
            .contains("NetStream.Connect.Rejected")
    );
    sixth.leaves();
    // The others are not affected.
    all_talk(&mut room, "still here");

    room.into_iter().for_each(Person::leaves);
}

#[test]
fn six_peers_exchange_audio_with_at_most_twelve_connections() {
    let mut cluster = Cluster::start(1, 2);
    let names = ["amy", "ben", "cat", "dan", "eve", "fay"];
    let mut room: Vec<Person> = Vec::new();
    for (at, name) in names.into_iter().enumerate() {
        // Each connects to the previous one, not all to the same one.
        let to = room.last().map(|last| last.id.clone());
        let how = Coming {
            to: to.as_deref(),
            max: Some("12"),
            ..Coming::default()
        };
        room.push(Person::comes(name, &mut cluster, at % 2, how));
        if let [.., before, new] = &room[..] {
            new.is_with(before);
        }
    }
    all_talk(&mut room, "hello");
    let fay = room.pop().unwrap();
    let left = format!("left {}", fay.id);
    fay.leaves();
    for person in &room {
        until("all notice who leaves", SOON, || {
            person.process.stdout().contains(&left)
        });
    }
    all_talk(&mut room, "five again");
}

#[test]
fn peers_continue_when_an_edge_is_killed_and_keep_their_id_at_another() {
    lose_an_edge();
}

/// Kills the edge of a peer during a chat. Returns the longest delay of a message, and the time
/// until the peer was found at another edge.
fn lose_an_edge() -> (Duration, Duration) {
    let mut cluster = Cluster::start(1, 3);
    let mut room: Vec<Person> = Vec::new();
    for (at, name) in ["amy", "ben", "cat"].into_iter().enumerate() {
        let to = room.first().map(|first| first.id.clone());
        let how = Coming {
            to: to.as_deref(),
            anywhere: true,
            ..Coming::default()
        };
        room.push(Person::comes(name, &mut cluster, at, how));
    }
    all_talk(&mut room, "hello");
    let mut dan = Person::comes("dan", &mut cluster, 1, Coming::default());

    let killed = Instant::now();
    cluster.edges[0].process.kill();
    let (mut longest, mut words) = (Duration::ZERO, 0);
    let mut talk = Cadence::every(SAY_EVERY);
    loop {
        talk.tick();
        let back = room[0].process.stdout().contains("\nrejoined ");
        words += 1;
        let text = format!("word {words}");
        let said = Instant::now();
        room.iter_mut().for_each(|it| it.process.say(&text));
        for (at, person) in room.iter().enumerate() {
            for (_, other) in room.iter().enumerate().filter(|(other, _)| *other != at) {
                let line = format!("{}: {text}", other.name);
                until("a word is heard", SOON, || person.was_told(&line));
            }
        }
        longest = longest.max(said.elapsed());
        if back {
            break;
        }
        assert!(killed.elapsed() < SOON, "amy finds another edge");
    }
    dan.process.say(&format!("/connect {}", room[0].id));
    dan.is_with(&room[0]);
    let found = killed.elapsed();
    // It still introduces the others.
    room.push(dan);
    all_talk(&mut room, "four");
    room.into_iter().for_each(Person::leaves);
    (longest, found)
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn a_peer_is_found_within_five_seconds_after_the_loss_of_its_edge() {
        let (longest, found) = lose_an_edge();
        tier::within("a message between peers", Duration::from_secs(2), longest);
        tier::within("finding the peer", Duration::from_secs(5), found);
    }
}
