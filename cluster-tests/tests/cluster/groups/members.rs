//! Groups: `selvage group` processes, and members of the client library, at several edges.
//!
//! The tests with a partition need the permissions for a netlab (see the documentation of `selvage-netlab`), and
//! fail without them.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{GroupAddress, GroupEvent, GroupSpec, NetConnection, NetGroup, PeerId, PeerKeys};
use netlab::Host;
use parking_lot::{Mutex, MutexGuard};
use selvage_cluster_tests::fixture::Fixture;
use selvage_cluster_tests::lab::field::Field;
use selvage_cluster_tests::lab::peer::{self, Ffmpeg};
use selvage_cluster_tests::lab::process::selvage;
use selvage_cluster_tests::lab::{
    Cluster, PLAYER, Process, SOON, ports, until, until_async, until_some,
};
use tokio::runtime::{Builder, Runtime};

/// A groupspec of `selvage group make`.
fn make(words: &[&str]) -> Vec<String> {
    let mut command = selvage();
    command.args(["group", "make"]).args(words);
    let made = Process::spawn("make", &command).wait(SOON).well("make");
    made.stdout.lines().map(str::to_owned).collect()
}

fn door(cluster: &mut Cluster, edge: usize) -> String {
    let edge = &mut cluster.edges[edge];
    format!("rtmfp://{}/hall", edge.listener("rtmfp"))
}

fn command(cluster: &mut Cluster, edge: usize, words: &[&str]) -> Command {
    let mut command = selvage();
    command.arg("group").args(words).arg(door(cluster, edge));
    command
}

struct Person {
    name: &'static str,
    process: Process,
    id: String,
}

impl Person {
    fn joins(cluster: &mut Cluster, edge: usize, spec: &str, name: &'static str) -> Self {
        let command = command(cluster, edge, &["join", "--name", name, spec]);
        Self::started(name, &command)
    }

    fn started(name: &'static str, command: &Command) -> Self {
        let process = Process::converse(name, command);
        let id = until_some(&format!("{name} is told its ID"), SOON, || {
            let said = process.stdout();
            said.lines()
                .find_map(|line| line.strip_prefix("id "))
                .map(str::to_owned)
        });
        Self { name, process, id }
    }

    fn was_told(&self, line: &str) -> usize {
        self.process
            .stdout()
            .lines()
            .filter(|said| *said == line)
            .count()
    }

    #[track_caller]
    fn meets(&self, other: &Self) {
        let line = format!("neighbour {}", other.id);
        let what = format!("{} meets {}", self.name, other.name);
        until(&what, SOON, || self.was_told(&line) > 0);
    }
}

#[test]
fn members_at_different_edges_meet_and_hear_each_other() {
    let mut cluster = Cluster::start(2, 2);
    let spec = make(&["hall"]).remove(0);
    let mut people = vec![
        Person::joins(&mut cluster, 0, &spec, "amy"),
        Person::joins(&mut cluster, 1, &spec, "bob"),
        Person::joins(&mut cluster, 1, &spec, "cat"),
    ];
    for one in &people {
        people
            .iter()
            .filter(|other| other.id != one.id)
            .for_each(|other| one.meets(other));
    }
    people[0].process.say("hello");
    people[2].process.say("hello");
    people[2].process.say("hello");
    for (at, one) in people.iter().enumerate() {
        let what = format!("{} hears the others", one.name);
        until(&what, SOON, || {
            (one.was_told("amy: hello"), one.was_told("cat: hello"))
                == (usize::from(at != 0), 2 * usize::from(at != 2))
        });
    }
    let (to_bob, to_nobody) = (
        format!("/to {} psst", people[1].id),
        format!("/to {} lost", "7".repeat(64)),
    );
    for line in [
        &to_bob,
        &to_nobody,
        "/next a",
        "/previous a",
        "/neighbours b",
    ] {
        people[0].process.say(line);
    }
    until("directed messages arrive", SOON, || {
        let told = |line: &str| {
            people
                .iter()
                .map(|it| it.was_told(line))
                .collect::<Vec<_>>()
        };
        told("to you, amy: psst") == [0, 1, 0]
            && told("to you, amy: a") == [0, 1, 1]
            && told("to you, amy: b") == [0, 1, 1]
            && told("dropped a message for a member that is not here")
                .iter()
                .sum::<usize>()
                == 1
    });
    let mut visit = command(&mut cluster, 0, &["send", &spec, "short visit"]);
    visit.args(["--name", "eve"]);
    Process::spawn("eve", &visit).wait(SOON).well("eve");
    for one in &people {
        until("the visitor is heard", SOON, || {
            one.was_told("eve: short visit") == 1
        });
    }
    // Another group with the same name, but other properties.
    let other = make(&["hall", "--posting"]).remove(0);
    let alone = command(
        &mut cluster,
        0,
        &["send", &other, "anybody?", "--patience", "5"],
    );
    let alone = Process::spawn("alone", &alone).wait(SOON);
    assert_eq!(alone.status.code(), Some(4), "{}", alone.stderr);
}

#[test]
fn a_member_that_loses_its_edge_stays_and_is_introduced_at_the_next_one() {
    let mut cluster = Cluster::start(2, 2);
    let spec = make(&["hall"]).remove(0);
    let second = door(&mut cluster, 1);
    let mut moving = command(&mut cluster, 0, &["join", "--name", "amy", &spec]);
    moving.arg(second);
    let amy = Person::started("amy", &moving);
    let mut bob = Person::joins(&mut cluster, 1, &spec, "bob");
    amy.meets(&bob);
    bob.meets(&amy);
    cluster.edges[0].process.kill();
    bob.process.say("still there?");
    until("the neighbours are still connected", SOON, || {
        amy.was_told("bob: still there?") == 1
    });
    until("she is at the other edge", SOON, || {
        amy.process.stdout().contains("rejoined")
    });
    drop(bob);
    let cat = Person::joins(&mut cluster, 1, &spec, "cat");
    amy.meets(&cat);
}

#[test]
fn commands_name_what_a_groupspec_does_not_enable() {
    let (talk, files) = (
        make(&["hall", "--posting"]).remove(0),
        make(&["hall", "--objects"]).remove(0),
    );
    let url = format!("rtmfp://{}/hall/film", ports::free(1)[0]);
    let (url, film) = (url.as_str(), Fixture::H264.path());
    let film = film.to_str().unwrap();
    for (words, flag) in [
        (["group", "send", &files, "hello", url], "--posting"),
        (["group", "share", &talk, film, url], "--objects"),
        (["group", "fetch", &talk, "film.flv", url], "--objects"),
        (["publish", film, "--group", &talk, url], "--multicast"),
        (["play", "--quiet", "--group", &talk, url], "--multicast"),
    ] {
        let mut command = selvage();
        let refused = Process::spawn(words[0], command.args(words)).wait(SOON);
        assert_eq!(
            refused.status.code(),
            Some(2),
            "{words:?}: {}",
            refused.stderr
        );
        assert!(
            refused.stderr.contains(flag),
            "{words:?}: {}",
            refused.stderr
        );
    }
}

#[test]
fn a_server_without_groups_refuses_members() {
    let mut cluster = Cluster::with_config(1, "", 1, "[rtmfp]\ngroups = false\n");
    let spec = make(&["hall"]).remove(0);
    let command = command(&mut cluster, 0, &["join", &spec]);
    let refused = Process::converse("refused", &command).wait(SOON);
    assert_eq!(refused.status.code(), Some(4), "{}", refused.stderr);
    assert!(
        refused.stderr.contains("NetGroup.Connect.Rejected"),
        "{}",
        refused.stderr
    );
}

#[test]
fn a_stream_passes_from_member_to_member_unchanged() {
    let mut cluster = Cluster::start(2, 2);
    let folder = tempfile::tempdir().unwrap();
    let [for_publishers, for_all] = &make(&["cinema", "--publish-password", "film"])[..] else {
        panic!("two groupspecs");
    };
    let url = |cluster: &mut Cluster, edge| format!("{}/film", door(cluster, edge));
    let mut players = Vec::new();
    for number in 0..4 {
        let file = folder.path().join(format!("{number}.flv"));
        let mut command = selvage();
        command
            .args(["play", "--group", for_all, "--linger", "1", "-o"])
            .arg(&file);
        command.arg(url(&mut cluster, number % 2));
        players.push((Process::spawn("player", &command), file));
    }
    let mut thief = selvage();
    thief
        .arg("publish")
        .arg(Fixture::H264.path())
        .args(["--group", for_all]);
    let thief = Process::spawn("thief", thief.arg(url(&mut cluster, 0))).wait(PLAYER);
    assert_eq!(thief.status.code(), Some(4), "{}", thief.stderr);
    for (player, _) in &players {
        player.until_waiting();
    }
    let mut publisher = selvage();
    publisher
        .arg("publish")
        .arg(Fixture::H264.path())
        .args(["--group", for_publishers]);
    let publisher = Process::spawn("publisher", publisher.arg(url(&mut cluster, 1)));
    publisher.wait(PLAYER).well("the publisher");
    let source = peer::decode_file(Ffmpeg::Legacy, &Fixture::H264.path());
    for (player, file) in players {
        player.wait(PLAYER).well("a player");
        peer::decode_file(Ffmpeg::Legacy, &file).shows(&source);
    }
}

#[test]
fn a_file_is_fetched_from_several_members() {
    let mut cluster = Cluster::start(1, 2);
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    let bytes: Vec<u8> = (0..3_000_000_u32)
        .flat_map(|n| (n ^ n << 7).to_be_bytes())
        .collect();
    std::fs::write(path("source"), &bytes).unwrap();
    let spec = make(&["files", "--objects"]).remove(0);
    let source = path("source");
    let share = command(&mut cluster, 0, &["share", &spec, source.to_str().unwrap()]);
    let mut share = Process::spawn("share", &share);
    until("the file is shared", SOON, || {
        share.stdout().contains("sharing 12000000 bytes")
    });
    let mut fetching = Vec::new();
    for name in ["a", "b", "c"] {
        let file = path(name);
        let words = ["fetch", "--stay", "600", &spec, file.to_str().unwrap()];
        let command = command(&mut cluster, 1, &words);
        fetching.push((Process::spawn(name, &command), file));
    }
    let is_out = |fetching: &[(Process, _)]| {
        fetching
            .iter()
            .any(|(process, _)| process.stdout().contains("fetched"))
    };
    until("one copy is out", PLAYER, || is_out(&fetching));
    share.kill();
    for (process, file) in &fetching {
        until("the file is fetched", PLAYER, || {
            process.stdout().contains("fetched 12000000 bytes")
        });
        assert!(std::fs::read(file).unwrap() == bytes, "another file");
    }
}

/// What a member was told.
#[derive(Default)]
struct Seen {
    neighbors: BTreeSet<PeerId>,
    /// When posts arrived.
    posts: BTreeMap<[u8; 32], Vec<Instant>>,
}

/// A member of the client library.
struct Member {
    id: PeerId,
    _nc: NetConnection,
    group: NetGroup,
    seen: Arc<Mutex<Seen>>,
}

impl Member {
    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock()
    }
}

async fn join(url: String, spec: GroupSpec) -> Member {
    let nc = super::connect(&url, PeerKeys::default()).await;
    let (group, mut events) = NetGroup::join(&nc, &spec).await.unwrap();
    let member = Member {
        id: nc.near_id().unwrap(),
        _nc: nc,
        group,
        seen: Arc::default(),
    };
    let seen = member.seen.clone();
    tokio::spawn(async move {
        while let Ok(event) = events.next().await {
            let mut seen = seen.lock();
            if let GroupEvent::NeighborConnected(peer) = event {
                seen.neighbors.insert(peer);
            } else if let GroupEvent::NeighborDisconnected(peer) = event {
                seen.neighbors.remove(&peer);
            } else if let GroupEvent::Posted { id, .. } = event {
                seen.posts.entry(id).or_default().push(Instant::now());
            }
        }
    });
    member
}

/// How many members can be reached from the first one.
fn reachable(members: &[Member]) -> usize {
    let all: BTreeMap<_, _> = members.iter().map(|member| (member.id, member)).collect();
    let first = members[0].id;
    let (mut seen, mut open) = (BTreeSet::from([first]), vec![first]);
    while let Some(at) = open.pop() {
        for next in &all[&at].seen().neighbors {
            if all.contains_key(next) && seen.insert(*next) {
                open.push(*next);
            }
        }
    }
    seen.len()
}

async fn until_one_mesh(members: &[Member]) -> Duration {
    let started = Instant::now();
    until_async("all are one mesh", PLAYER, || {
        reachable(members) == members.len()
    })
    .await;
    started.elapsed()
}

/// Waits until every member is connected to the next one on the ring.
async fn until_ring(members: &[Member]) -> Duration {
    let started = Instant::now();
    let address = |member: &'_ Member| GroupAddress::of(&member.id.0);
    let ring: BTreeMap<_, _> = members.iter().map(|it| (address(it), it)).collect();
    until_async("the ring is closed", PLAYER, || {
        let next = ring.values().cycle().skip(1);
        let mut pairs = ring.values().zip(next);
        pairs.all(|(one, next)| one.seen().neighbors.contains(&next.id))
    })
    .await;
    started.elapsed()
}

/// Waits until every third member has lost all the others.
async fn until_apart(members: &[Member]) {
    let numbered = members.iter().enumerate();
    let side: BTreeMap<_, _> = numbered.map(|(at, it)| (it.id, at % 3 == 0)).collect();
    until_async("the sides have lost each other", PLAYER, || {
        members.iter().all(|one| {
            let seen = one.seen();
            let mut others = seen.neighbors.iter();
            others.all(|other| side[other] == side[&one.id])
        })
    })
    .await;
}

/// Lets members post, one after the other. Each post reaches all others once. Returns how long 99 % of them took.
async fn all_hear(members: &[Member], from: &[usize]) -> Duration {
    let mut delays = Vec::new();
    let mut sent = Vec::new();
    for from in from {
        let (text, now) = (format!("from {from}"), Instant::now());
        let id = members[*from].group.post(&text.as_str().into()).await;
        let id = id.unwrap();
        let others = || members.iter().filter(|other| other.id != members[*from].id);
        until_async("the post reaches all", SOON, || {
            others().all(|other| other.seen().posts.contains_key(&id))
        })
        .await;
        let came = |other: &Member| other.seen().posts[&id][0] - now;
        delays.extend(others().map(came));
        sent.push(id);
    }
    for member in members {
        let posts = &member.seen().posts;
        let times = sent.iter().filter_map(|id| posts.get(id));
        assert!(times.map(Vec::len).all(|times| times == 1), "{posts:?}");
    }
    delays.sort_unstable();
    delays[(delays.len() * 99).div_ceil(100) - 1]
}

/// Members: SELVAGE_GROUP_MEMBERS sets another number.
fn members(default: usize) -> usize {
    let number = std::env::var("SELVAGE_GROUP_MEMBERS");
    number
        .ok()
        .and_then(|number| number.parse().ok())
        .unwrap_or(default)
}

#[tokio::test(flavor = "multi_thread")]
async fn members_at_three_edges_are_one_mesh_also_after_the_loss_of_an_edge() {
    let mut cluster = tokio::task::block_in_place(|| Cluster::start(2, 3));
    let spec: GroupSpec = make(&["mesh"]).remove(0).parse().unwrap();
    let doors: Vec<_> = (0..3).map(|edge| door(&mut cluster, edge)).collect();
    let (mut all, started) = (Vec::new(), Instant::now());
    for number in 0..members(45) {
        all.push(join(doors[number % 3].clone(), spec.clone()).await);
    }
    let joined = started.elapsed();
    let connected = until_one_mesh(&all).await;
    let heard = all_hear(&all, &[0, 1, 2]).await;
    println!(
        "{} members joined in {joined:?}, one mesh {connected:?} later; 99 % of the posts took {heard:?} at most",
        all.len(),
    );
    // Its clients lose their server, and not their neighbours. Newcomers find the others.
    cluster.edges[1].process.kill();
    for number in 0..6 {
        all.push(join(doors[number % 2 * 2].clone(), spec.clone()).await);
    }
    let mended = until_one_mesh(&all).await;
    println!(
        "with {} newcomers after the loss of an edge: one mesh after {mended:?}",
        6
    );
}

/// A program on a host: the sockets of its tasks belong to this host.
fn program(host: &Host) -> Runtime {
    let mut program = Builder::new_multi_thread();
    program.worker_threads(1).enable_all();
    host.inside(|| program.build().unwrap()).unwrap()
}

/// What a partition cuts off from the rest.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Cut {
    /// A third of the members with their edge, which has no origin then. On both sides others
    /// join. Afterwards an edge restarts.
    MembersAndEdge,
    /// Only a third of the members, which no server notices.
    Members,
}

/// Members lose their neighbours after 30 s of silence, and find them again.
fn partition(cut: Cut) {
    let mut field = Field::start(1, 3, 41, false);
    let spec: GroupSpec = make(&["mesh"]).remove(0).parse().unwrap();
    let count = members(24);
    // Ten members share an address, as behind a router.
    let homes: Vec<_> = (0..3 * count.div_ceil(30))
        .map(|number| field.lab.host(&format!("home-{number}")).unwrap())
        .collect();
    let programs: Vec<_> = homes.iter().map(program).collect();
    let doors = [0, 1, 2].map(|edge| format!("rtmfp://{}/hall", field.edges[edge].addr));
    let joins = async |number: usize| {
        let joining = join(doors[number % 3].clone(), spec.clone());
        let program = &programs[number % programs.len()];
        program.spawn(joining).await.unwrap()
    };
    let test = async {
        let mut all = Vec::new();
        for number in 0..count {
            all.push(joins(number).await);
        }
        until_ring(&all).await;
        let mut sides = [Vec::new(), Vec::new()];
        let mut hosts: Vec<_> = homes.iter().collect();
        if cut == Cut::MembersAndEdge {
            hosts.extend(field.edges.iter().map(|edge| &edge.host));
            sides[1].push(&field.origins[0].host);
        }
        for (number, host) in hosts.into_iter().enumerate() {
            sides[usize::from(number % 3 != 0)].push(host);
        }
        field.lab.partition(&[&sides[0], &sides[1]]);
        while cut == Cut::MembersAndEdge && all.len() < count + 3 {
            all.push(joins(all.len()).await);
        }
        until_apart(&all).await;
        field.lab.heal();
        let mended = until_one_mesh(&all).await;
        let closed = mended + until_ring(&all).await;
        let heard = all_hear(&all, &[3, 4]).await;
        println!(
            "{} members after a partition ({cut:?}): one mesh after {mended:?}, a closed ring after {closed:?}; \
             99 % of the posts took {heard:?} at most",
            all.len()
        );
        if cut == Cut::Members {
            return;
        }
        field.edges[1].kill();
        field.edges[1].start();
        field.until_ready().unwrap();
        for _ in 0..3 {
            all.push(joins(all.len()).await);
        }
        let mended = until_one_mesh(&all).await;
        let heard = all_hear(&all, &[2, all.len() - 1]).await;
        println!(
            "with 3 newcomers after the restart of an edge: one mesh after {mended:?}; 99 % of the posts took {heard:?} \
             at most"
        );
    };
    Runtime::new().unwrap().block_on(test);
}

mod needs_system {
    use super::*;

    #[test]
    fn members_are_one_mesh_again_after_a_partition_and_the_restart_of_an_edge() {
        partition(Cut::MembersAndEdge);
    }

    #[test]
    fn members_are_one_mesh_again_after_a_partition_that_no_server_notices() {
        partition(Cut::Members);
    }
}
