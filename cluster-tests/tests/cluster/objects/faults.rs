//! Origins and edges fail while clients write: every request is answered, acknowledged writes
//! are preserved, and versions never go back.
#![allow(
    clippy::print_stdout,
    reason = "tests fail by panicking, in their helpers too"
)]

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use model::ObjectKind;
use rustix::process::Signal;
use selvage_cluster_tests::judge::{self, Answer, Recorder};
use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::objects::{Member, is_made, set, until_level, with_exact_versions};
use selvage_cluster_tests::lab::origins::leader_of;
use selvage_cluster_tests::lab::{Cadence, Cluster, SOON, Settings, tier, until, until_async};

/// How long the edges in these tests let a write wait.
const WRITE_WAIT: Duration = Duration::from_secs(2);

/// Additional time for an answer, in tests that bound it.
const SLACK: Duration = Duration::from_secs(2);

/// A cluster whose edges let writes wait for [`WRITE_WAIT`].
fn cluster(edges: usize) -> (Cluster, Settings) {
    let file = Settings::new("[objects]\nwrite_wait = '2s'\n");
    (Cluster::start_with(3, edges, &file.args()), file)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_a_write_is_refused_in_time_and_later_writes_are_made() {
    let (mut cluster, _file) = cluster(2);
    let recorder = Recorder::new("no majority", 0);
    let edges = [cluster.edges[0].addr, cluster.edges[1].addr];
    let a = Member::join_kept(edges[0], "minor", 0, &recorder)
        .await
        .unwrap();
    let b = Member::join_kept(edges[1], "minor", 1, &recorder)
        .await
        .unwrap();
    until_made(&a, "slot", "before").await;
    let before = a.slot("slot");

    // The leader and another one, so the remaining origin cannot know at once.
    let leader = leader_of(&cluster.origins);
    let other = (leader + 1) % 3;
    for origin in [leader, other] {
        cluster.origins[origin].process.signal(Signal::KILL);
    }
    for origin in [leader, other] {
        cluster.origins[origin].process.kill();
    }
    for round in 0..4 {
        let asked = Instant::now();
        let value = format!("minority {round}");
        let answers = tokio::join!(a.set("slot", &value), b.set("other", &value));
        let took = asked.elapsed();
        println!("without a majority: {answers:?} after {took:?}");
        for answer in [answers.0, answers.1] {
            assert!(
                matches!(answer, Answer::Unavailable | Answer::Undecided),
                "round {round}: {answer:?} after {took:?}"
            );
        }
        assert_eq!(a.slot("slot"), before, "the current value");
    }
    let told = [&a, &b].map(|member| member.look(|seen| seen.statuses.clone()));
    println!("they were told {told:?}");

    for origin in [leader, other] {
        cluster.origins[origin].start_again();
    }
    until_made(&a, "slot", "after").await;
    until_made(&b, "other", "after").await;
    until_level(&[&a, &b]).await;
    // An undecided write is visible at most once, and either remains or is gone.
    for member in [&a, &b] {
        for round in 0..4 {
            let value = format!("minority {round}");
            let times = member.look(|seen| {
                let events = seen.events.iter().flat_map(|(_, _, events)| events);
                events
                    .filter(|event| {
                        matches!(event, judge::Event::Set { value: v, why: judge::Why::Changed, .. }
                            if *v == value)
                    })
                    .count()
            });
            // Both clients wrote the value, each to a slot of its own.
            assert!(times <= 2, "{value} was told {times} times");
        }
        assert_eq!(member.over(), None);
    }
    judge::demand(&with_exact_versions(recorder.history()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_the_leader_is_killed_under_20_writers_no_acknowledged_write_is_lost() {
    let (mut cluster, _file) = cluster(2);
    let load = Load::start(&cluster, 20, "leader killed").await;
    for round in 0..3 {
        load.until_more(150);
        let leader = leader_of(&cluster.origins);
        println!("round {round}: killing the leader, origin-{leader}");
        cluster.origins[leader].process.kill();
        load.until_more(150);
        cluster.origins[leader].start_again();
    }
    load.until_more(150);
    load.judge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn when_a_follower_or_all_origins_are_killed_under_writers_nothing_is_lost() {
    let (mut cluster, _file) = cluster(2);
    let load = Load::start(&cluster, 12, "followers killed").await;
    load.until_more(100);
    let follower = (leader_of(&cluster.origins) + 1) % 3;
    cluster.origins[follower].process.kill();
    load.until_more(100);
    cluster.origins[follower].start_again();
    load.until_more(100);
    for origin in &mut cluster.origins {
        origin.process.signal(Signal::KILL);
    }
    for origin in &mut cluster.origins {
        origin.process.kill();
    }
    for origin in &mut cluster.origins {
        origin.start_again();
    }
    load.until_more(200);
    // An origin that is frozen and continues later.
    let leader = leader_of(&cluster.origins);
    cluster.origins[leader].process.freeze();
    load.until_more(100);
    cluster.origins[leader].process.thaw();
    load.until_more(100);
    load.judge().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_a_killed_edge_continue_at_another_and_never_see_older_values() {
    let (mut cluster, _file) = cluster(3);
    let load = Load::start(&cluster, 12, "edge killed").await;
    load.until_more(150);
    cluster.edges[2].process.kill();
    load.until_more(300);
    until_async("the edge's four clients are back", SOON, || {
        load.reconnected() >= 4
    })
    .await;
    load.judge().await;
}

/// Clients that write until they are stopped, each to its own slot and sometimes to a common
/// one. A client whose connection ends continues at another edge.
struct Load {
    recorder: Recorder,
    shared: Arc<Shared>,
    writers: Vec<tokio::task::JoinHandle<Writer>>,
}

struct Shared {
    stop: AtomicBool,
    made: std::sync::atomic::AtomicUsize,
    reconnected: std::sync::atomic::AtomicUsize,
    edges: Vec<SocketAddr>,
    recorder: Recorder,
}

#[derive(Default)]
struct Writer {
    member: Option<Member>,
    made: usize,
    refused: usize,
    unavailable: usize,
    undecided: usize,
    slowest: Duration,
    last: Option<String>,
}

impl Load {
    async fn start(cluster: &Cluster, writers: u32, title: &str) -> Self {
        let recorder = Recorder::new(title, 0);
        let shared = Arc::new(Shared {
            stop: AtomicBool::new(false),
            made: 0.into(),
            reconnected: 0.into(),
            edges: cluster.edges.iter().map(|edge| edge.addr).collect(),
            recorder: recorder.clone(),
        });
        let mut handles = Vec::new();
        for client in 0..writers {
            let edge = shared.edges[client as usize % shared.edges.len()];
            let member = Member::join_kept(edge, "loaded", client, &recorder).await;
            let member = member.unwrap_or_else(|error| panic!("client {client}: {error}"));
            handles.push(tokio::spawn(write(member, client, Arc::clone(&shared))));
        }
        Self {
            recorder,
            shared,
            writers: handles,
        }
    }

    fn made(&self) -> usize {
        self.shared.made.load(Ordering::Relaxed)
    }

    fn reconnected(&self) -> usize {
        self.shared.reconnected.load(Ordering::Relaxed)
    }

    /// Waits for this many further writes.
    fn until_more(&self, count: usize) {
        let before = self.made();
        tokio::task::block_in_place(|| {
            until("more writes are made", Duration::from_secs(60), || {
                if let Some(ended) = self.writers.iter().position(|w| w.is_finished()) {
                    panic!("writer {ended} ended; {} writes were made", self.made());
                }
                self.made() >= before + count
            });
        });
    }

    /// Stops the clients, and checks the history. Returns the longest time that an answer took.
    async fn judge(self) -> Duration {
        self.shared.stop.store(true, Ordering::Relaxed);
        let mut done = Vec::new();
        for writer in self.writers {
            done.push(writer.await.expect("no fault"));
        }
        let members: Vec<&Member> = done.iter().filter_map(|w| w.member.as_ref()).collect();
        assert_eq!(members.len(), done.len(), "some could not come back");
        until_level(&members).await;
        let slots = members[0].look(|seen| seen.slots.clone());
        for (client, writer) in done.iter().enumerate() {
            let own = slots.get(&format!("own{client}"));
            // A later undecided write may have been applied as well.
            if writer.undecided == 0 {
                assert_eq!(own, writer.last.as_ref(), "of client {client}");
            }
        }
        let slowest = done.iter().map(|w| w.slowest).max().unwrap_or_default();
        let sum = |count: fn(&Writer) -> usize| done.iter().map(count).sum::<usize>();
        println!(
            "{} writers: {} writes made, {} steps refused, {} unavailable, {} undecided, \
             {} reconnects, the slowest answer after {:?}",
            done.len(),
            sum(|w| w.made),
            sum(|w| w.refused),
            sum(|w| w.unavailable),
            sum(|w| w.undecided),
            self.shared.reconnected.load(Ordering::Relaxed),
            slowest
        );
        judge::demand(&with_exact_versions(self.recorder.history()));
        slowest
    }
}

async fn write(member: Member, client: u32, shared: Arc<Shared>) -> Writer {
    let mut writer = Writer::default();
    let mut member = member;
    let own = format!("own{client}");
    let mut cadence = Cadence::every(Duration::from_millis(30));
    for round in 0_usize.. {
        if shared.stop.load(Ordering::Relaxed) {
            break;
        }
        if member.over().is_some() {
            match come_back(&member, client, &shared).await {
                Some(again) => member = again,
                None => return writer,
            }
            shared.reconnected.fetch_add(1, Ordering::Relaxed);
        }
        let value = format!("{client}.{round}");
        let mut ops = vec![set(&own, &value)];
        if round % 5 == 0 {
            ops.push(set("all", &value));
        }
        let asked = Instant::now();
        let answer = member.write(ops).await;
        writer.slowest = writer.slowest.max(asked.elapsed());
        match answer {
            Answer::Written { refused, .. } => {
                assert!(
                    !refused.contains_key(&0),
                    "nobody else writes {own}, and {value} was refused: {refused:?}"
                );
                writer.made += 1;
                writer.refused += refused.len();
                writer.last = Some(value);
                shared.made.fetch_add(1, Ordering::Relaxed);
            }
            Answer::Unavailable => writer.unavailable += 1,
            Answer::Used { .. }
            | Answer::Made { .. }
            | Answer::Done
            | Answer::Locked { .. }
            | Answer::NotLocked
            | Answer::Undecided => writer.undecided += 1,
        }
        cadence.tick_async().await;
    }
    writer.member = Some(member);
    writer
}

/// Opens a new connection for the client, at the first edge that accepts it.
async fn come_back(member: &Member, client: u32, shared: &Shared) -> Option<Member> {
    let started = Instant::now();
    let first = client as usize;
    for turn in first.. {
        let edge = shared.edges[turn % shared.edges.len()];
        let again = member.again(edge, ObjectKind::Persistent, &shared.recorder);
        match again.await {
            Ok(again) => return Some(again),
            Err(error) if started.elapsed() > SOON => {
                println!("client {client} cannot come back: {error}");
                return None;
            }
            Err(_) => {}
        }
    }
    None
}

/// Writes until it succeeds, with another value each time.
async fn until_made(member: &Member, slot: &str, value: &str) {
    let (mut answers, started) = (Vec::new(), Instant::now());
    for round in (0_u32..).take_while(|_| started.elapsed() < SOON) {
        let answer = member.set(slot, &format!("{value}.{round}")).await;
        let made = is_made(&answer);
        answers.push(answer);
        if made {
            println!("{slot} is written again: {answers:?}");
            return;
        }
    }
    panic!("no write was made: {answers:?}")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_never_reached_an_origin_refuses_a_use_in_time() {
    // No server listens there any more.
    let gone = {
        let mut origin = Node::origin(0);
        origin.process.kill();
        origin.addr
    };
    let edge = Node::edge(0, &[gone], &[]);
    let recorder = Recorder::new("nobody", 0);
    let asked = Instant::now();
    let joined = tokio::time::timeout(SOON, Member::join(edge.addr, "far", 0, &recorder));
    let refused = joined.await.expect("an answer").err();
    let took = asked.elapsed();
    let text = refused.map(|error| error.to_string());
    println!("a use without any origin: {text:?} after {took:?}");
    // The edge cannot know whether the application has a script, so it refuses the connection.
    assert!(
        text.as_deref()
            .is_some_and(|text| text.contains("has not reached an origin")),
        "{text:?}"
    );
}

mod timed {
    use super::*;

    #[weight(light)]
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn writes_are_answered_within_the_write_wait_during_an_election_and_without_a_majority() {
        let (mut cluster, _file) = cluster(2);
        let load = Load::start(&cluster, 8, "timed answers").await;
        load.until_more(50);
        let leader = leader_of(&cluster.origins);
        cluster.origins[leader].process.kill();
        load.until_more(50);
        tier::within("an answer", WRITE_WAIT + SLACK, load.judge().await);

        let recorder = Recorder::new("timed refusal", 0);
        let member = Member::join_kept(cluster.edges[0].addr, "minor", 0, &recorder)
            .await
            .unwrap();
        cluster.origins[(leader + 1) % 3].process.kill();
        let asked = Instant::now();
        let answer = member.set("slot", "minority").await;
        assert!(
            matches!(answer, Answer::Unavailable | Answer::Undecided),
            "{answer:?}"
        );
        tier::within("a refusal", WRITE_WAIT + SLACK, asked.elapsed());
    }
}
