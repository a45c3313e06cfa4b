//! A name has one publisher at a time, at any edge.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::cluster::Node;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{Cluster, SOON, Settings, tier, until};

/// Clients that publish the same name.
const RACERS: usize = 200;

/// How often all clients start at once.
const ROUNDS: usize = 5;

const START: &str = "NetStream.Publish.Start";
const BAD_NAME: &str = "NetStream.Publish.BadName";

/// Two origins. A holder that has sent nothing keeps its name, however long the test takes.
fn start(edges: usize) -> (Cluster, Settings) {
    let settings = Settings::new("publish.timeout = '1h'");
    (Cluster::start_with(2, edges, &settings.args()), settings)
}

#[test]
fn of_200_racing_publishers_at_two_edges_one_is_accepted_and_the_rest_get_bad_name() {
    let (cluster, _settings) = start(2);
    let edges: Vec<_> = cluster.edges.iter().map(|edge| edge.addr).collect();
    let line = Arc::new(Barrier::new(RACERS));
    let holders = Arc::new(AtomicUsize::new(0));
    let racers: Vec<_> = (0..RACERS)
        .map(|number| {
            let (edge, line, holders) =
                (edges[number % 2], Arc::clone(&line), Arc::clone(&holders));
            std::thread::spawn(move || {
                let mut accepted = 0;
                for round in 0..ROUNDS {
                    let mut raw = Raw::connect(edge, "live").expect("the edge takes a publisher");
                    let stream = raw.create_stream().expect("the edge gives a stream");
                    line.wait();
                    let name = format!("raced{round}");
                    let code = raw.publish(stream, &name).expect("the edge answers");
                    match code.as_str() {
                        START => {
                            accepted += 1;
                            let before = holders.fetch_add(1, Ordering::SeqCst);
                            assert_eq!(before, 0, "two hold {name} at once");
                        }
                        BAD_NAME => {}
                        other => panic!("{name} was answered with {other}"),
                    }
                    // All clients stay until each has an answer.
                    if line.wait().is_leader() {
                        assert_eq!(holders.swap(0, Ordering::SeqCst), 1, "one holds {name}");
                    }
                    line.wait();
                }
                accepted
            })
        })
        .collect();
    let accepted: usize = racers
        .into_iter()
        .map(|racer| racer.join().expect("no fault"))
        .sum();
    assert_eq!(accepted, ROUNDS);
}

#[test]
fn a_name_never_has_two_publishers_while_it_moves() {
    let (cluster, _settings) = start(2);
    let edges: Vec<_> = cluster.edges.iter().map(|edge| edge.addr).collect();
    let holders = Arc::new(AtomicUsize::new(0));
    let changes = Arc::new(AtomicUsize::new(0));
    let goal = 40;
    let rivals: Vec<_> = (0..16)
        .map(|number| {
            let edge = edges[number % 2];
            let (holders, changes) = (Arc::clone(&holders), Arc::clone(&changes));
            std::thread::spawn(move || {
                while changes.load(Ordering::SeqCst) < goal {
                    let mut raw = Raw::connect(edge, "live").expect("the edge takes a publisher");
                    let stream = raw.create_stream().expect("the edge gives a stream");
                    match raw.publish(stream, "a").expect("the edge answers").as_str() {
                        START => {
                            let before = holders.fetch_add(1, Ordering::SeqCst);
                            assert_eq!(before, 0, "two hold the name at once");
                            changes.fetch_add(1, Ordering::SeqCst);
                            // Once it has sent something, it may lose the name by being slow.
                            holders.fetch_sub(1, Ordering::SeqCst);
                            raw.send(9, stream, 0, &[0x17, 0, 0, 0, 0, 1])
                                .expect("it is open");
                            // Dropping the connection releases the name.
                        }
                        code => assert_eq!(code, BAD_NAME),
                    }
                }
            })
        })
        .collect();
    rivals
        .into_iter()
        .for_each(|rival| rival.join().expect("no fault"));
}

#[test]
fn when_the_holder_leaves_the_name_is_free_at_once() {
    hand_over(12);
}

/// Holders leave in every way. Returns the longest time until a name was free.
fn hand_over(rounds: usize) -> Duration {
    let (cluster, _settings) = start(2);
    let mut longest = Duration::ZERO;
    for (round, how) in [Leave::CloseStream, Leave::DeleteStream, Leave::Disconnect]
        .into_iter()
        .cycle()
        .take(rounds)
        .enumerate()
    {
        let name = format!("held{round}");
        let (here, there) = (
            cluster.edges[round % 2].addr,
            cluster.edges[(round + 1) % 2].addr,
        );
        let mut holder = Raw::connect(here, "live").unwrap();
        let stream = holder.create_stream().unwrap();
        assert_eq!(holder.publish(stream, &name).unwrap(), START);
        let mut next = Raw::connect(there, "live").unwrap();
        let next_stream = next.create_stream().unwrap();
        assert_eq!(next.publish(next_stream, &name).unwrap(), BAD_NAME);
        let left = Instant::now();
        let kept = how.act(holder, stream);
        until("the name is free", SOON, || {
            let stream = next.create_stream().unwrap();
            next.publish(stream, &name).unwrap() == START
        });
        longest = longest.max(left.elapsed());
        drop(kept);
    }
    longest
}

#[test]
fn an_edge_without_an_answer_from_every_origin_does_not_reassign_a_held_name() {
    let (mut cluster, _settings) = start(1);
    // The delayed origin owns some of these names.
    let names: Vec<String> = (0..8).map(|number| format!("held{number}")).collect();
    let holders: Vec<Raw> = names
        .iter()
        .map(|name| {
            let mut holder = Raw::connect(cluster.edges[0].addr, "live").unwrap();
            let stream = holder.create_stream().unwrap();
            assert_eq!(holder.publish(stream, name).unwrap(), START);
            holder
        })
        .collect();
    // After 3 s, the edge places streams without the missing origin. On a busy machine, the
    // first attempts can take that long.
    let in_time = (0..20).any(|_| names_are_refused(&mut cluster, &names));
    assert!(in_time, "the machine is too busy for this test");
    drop(holders);
}

/// Publishes these names at a new edge while an origin delays its answer. Returns false if that
/// took too long to prove anything.
#[track_caller]
fn names_are_refused(cluster: &mut Cluster, names: &[String]) -> bool {
    let origins: Vec<_> = cluster.origins.iter().map(|origin| origin.addr).collect();
    cluster.origins[1].process.freeze();
    let started = Instant::now();
    let young = Node::edge(1, &origins, &[]);
    until("the new edge has a link to one origin", SOON, || {
        young.links() >= 1
    });
    let publish = |name: &String| {
        let mut raw = Raw::connect(young.addr, "live").unwrap();
        let stream = raw.create_stream().unwrap();
        let args = [Amf::Null, Amf::text(name), Amf::text("live")];
        raw.command(stream, "publish", 0.0, &args).unwrap();
        raw
    };
    let mut asking: Vec<Raw> = names.iter().map(publish).collect();
    cluster.origins[1].process.thaw();
    if started.elapsed() > Duration::from_secs(2) {
        return false;
    }
    for (name, raw) in names.iter().zip(&mut asking) {
        let status = raw.next_status().unwrap();
        assert_eq!(status, BAD_NAME, "{name} has two holders");
    }
    true
}

/// How a publisher ends.
#[derive(Clone, Copy, Debug)]
enum Leave {
    CloseStream,
    DeleteStream,
    Disconnect,
}

impl Leave {
    /// Returns what must remain open.
    fn act(self, mut holder: Raw, stream: u32) -> Option<Raw> {
        match self {
            Self::CloseStream => {
                holder
                    .command(stream, "closeStream", 0.0, &[Amf::Null])
                    .unwrap();
                Some(holder)
            }
            Self::DeleteStream => {
                let args = [Amf::Null, Amf::Number(stream.into())];
                holder.command(0, "deleteStream", 0.0, &args).unwrap();
                Some(holder)
            }
            Self::Disconnect => None,
        }
    }
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn a_name_is_free_within_a_second_after_its_holder_has_left() {
        tier::within("freeing a name", Duration::from_secs(1), hand_over(3));
    }
}
