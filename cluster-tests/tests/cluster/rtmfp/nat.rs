//! RTMFP peers behind NATs, at different edges: if their NATs permit it, the edges introduce
//! them, and they communicate directly.
//!
//! Which peers can connect depends on their NATs (RFC 4787): one that uses another port for
//! each destination cannot be introduced, so its hosts can only connect to peers whose NAT
//! accepts any port of a known address.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use netlab::{Host, Nat};
use rtmfp::session;
use selvage_cluster_tests::lab::datagrams::Datagrams;
use selvage_cluster_tests::lab::field::Field;
use selvage_cluster_tests::lab::{SOON, tier, until};

/// The longest wait of a client for a packet.
const TURN: Duration = Duration::from_millis(2);

/// How long peers that cannot connect try it.
const PATIENCE: Duration = Duration::from_secs(4);

/// Connects a client on this host to an edge.
fn visit(home: &Host, door: SocketAddr, habits: session::Config) -> Datagrams {
    let socket = home
        .inside(|| UdpSocket::bind((home.addr(), 0)))
        .unwrap()
        .unwrap();
    let identity = Datagrams::identity().unwrap();
    let client = Datagrams::connect_from(socket, habits, identity, door, "live", &[]);
    let mut client = client.unwrap();
    // Like real clients, it reports its local address.
    let own = client.local_addr().unwrap();
    client.set_peer_info(&[own]).unwrap();
    client
}

/// Runs both clients on their own threads until they have a session with each other. Returns
/// the time it took, or `None` after `patience`.
fn meet(a: &mut Datagrams, b: &mut Datagrams, patience: Duration) -> Option<Duration> {
    let (started, ids) = (Instant::now(), (a.peer_id(), b.peer_id()));
    let met = AtomicU64::new(0);
    let go_on = |one: &mut Datagrams, other| {
        let mut talks = false;
        while started.elapsed() < patience && met.load(Ordering::Relaxed) < 2 {
            one.turn(TURN).unwrap();
            if !talks && one.is_talking_with(other).is_some() {
                talks = true;
                met.fetch_add(1, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(|| go_on(b, &ids.0));
        go_on(a, &ids.1);
    });
    (met.load(Ordering::Relaxed) == 2).then(|| started.elapsed())
}

/// A reachable client waits until an edge knows the peer.
#[track_caller]
fn until_known(scout: &mut Datagrams, peer: &mut Datagrams, door: SocketAddr) {
    let started = Instant::now();
    let id = peer.peer_id();
    while started.elapsed() < SOON {
        scout.seek(&id, door);
        if meet(scout, peer, Duration::from_millis(300)).is_some() {
            return;
        }
    }
    panic!("the edge does not know the peer after {SOON:?}");
}

const fn can_meet(one: Nat, other: Nat) -> bool {
    !matches!(
        (one, other),
        (Nat::Symmetric, Nat::PortRestricted | Nat::Symmetric)
            | (Nat::PortRestricted, Nat::Symmetric)
    )
}

/// The RTMFP addresses of the edges.
fn doors(field: &Field) -> Vec<SocketAddr> {
    field.edges.iter().map(|edge| edge.addr).collect()
}

/// Settings for clients that quickly notice a lost peer.
fn watchful() -> session::Config {
    session::Config {
        keepalive: Duration::from_secs(1),
        silence_max: Duration::from_secs(3),
        ..session::Config::default()
    }
}

/// The interval of messages between peers.
const SAY_EVERY: Duration = Duration::from_millis(50);

mod needs_system {
    use super::*;

    #[test]
    fn peers_connect_if_their_nats_allow_it() {
        let field = Field::start(1, 3, 11, false);
        let doors = doors(&field);
        let home = |side: &str, kind: Nat| {
            let name = format!("{side}-{}", format!("{kind:?}").to_lowercase());
            field.lab.host(&name).unwrap()
        };
        let homes = Nat::ALL.map(|kind| {
            let homes = (home("a", kind), home("b", kind));
            let outside =
                [&homes.0, &homes.1].map(|home| field.lab.translate(kind, &[home]).unwrap());
            (kind, homes, outside)
        });
        let mut edges = doors.iter().copied().cycle();
        for (one, (home, _), _) in &homes {
            for (other, (_, far_home), outside) in &homes {
                let (here, there) = (edges.next().unwrap(), edges.next().unwrap());
                let mut b = visit(far_home, there, session::Config::default());
                let mut scout = visit(&field.here, here, session::Config::default());
                until_known(&mut scout, &mut b, here);
                let mut a = visit(home, here, session::Config::default());
                a.seek(&b.peer_id(), here);
                if can_meet(*one, *other) {
                    assert!(
                        meet(&mut a, &mut b, SOON).is_some(),
                        "{one:?} never met {other:?}"
                    );
                    let at = a.is_talking_with(&b.peer_id()).unwrap();
                    assert_eq!(at.ip(), IpAddr::from(outside[1]), "{one:?} {other:?}");
                } else {
                    let met = meet(&mut a, &mut b, PATIENCE);
                    assert_eq!(met, None, "{one:?} {other:?}: what let them through?");
                }
            }
        }
    }

    #[test]
    fn peers_behind_one_nat_connect_locally() {
        let field = Field::start(1, 3, 12, false);
        let doors = doors(&field);
        for kind in Nat::ALL {
            let name = |side: &str| format!("{side}-{}", format!("{kind:?}").to_lowercase());
            let (home, next) = (
                field.lab.host(&name("a")).unwrap(),
                field.lab.host(&name("b")).unwrap(),
            );
            field.lab.translate(kind, &[&home, &next]).unwrap();
            let mut b = visit(&next, doors[1], session::Config::default());
            let mut scout = visit(&field.here, doors[0], session::Config::default());
            until_known(&mut scout, &mut b, doors[0]);
            let mut a = visit(&home, doors[0], session::Config::default());
            a.seek(&b.peer_id(), doors[0]);
            assert!(meet(&mut a, &mut b, SOON).is_some(), "behind one {kind:?}");
            let at = a.is_talking_with(&b.peer_id()).unwrap();
            assert_eq!(at.ip(), IpAddr::from(next.addr()), "{kind:?}");
        }
    }

    #[test]
    fn peers_continue_without_their_edges_and_are_found_at_the_next_ones() {
        let mut field = Field::start(1, 3, 13, false);
        let doors = doors(&field);
        let homes = [Nat::PortRestricted, Nat::AddressRestricted].map(|kind| {
            let home = field.lab.host(&format!("{kind:?}").to_lowercase()).unwrap();
            field.lab.translate(kind, &[&home]).unwrap();
            home
        });
        let mut b = visit(&homes[1], doors[1], watchful());
        let mut scout = visit(&field.here, doors[0], watchful());
        until_known(&mut scout, &mut b, doors[0]);
        let mut a = visit(&homes[0], doors[0], watchful());
        let (a_id, b_id) = (a.peer_id(), b.peer_id());
        a.seek(&b_id, doors[0]);
        meet(&mut a, &mut b, SOON).expect("they meet");

        // Both send messages at an interval.
        let over = Arc::new(AtomicBool::new(false));
        let heard = Arc::new([AtomicU64::new(0), AtomicU64::new(0)]);
        let spare = doors[2];
        let talk = |mut one: Datagrams, other, place: usize| {
            let (over, heard) = (over.clone(), heard.clone());
            std::thread::spawn(move || {
                let mut said = Instant::now();
                while !over.load(Ordering::Relaxed) {
                    one.turn(Duration::from_millis(20)).unwrap();
                    if said.elapsed() >= SAY_EVERY {
                        said = Instant::now();
                        one.tell(&other, b"word").unwrap();
                    }
                    while let Some((who, what)) = one.listen() {
                        assert_eq!((who, &what[..]), (other, &b"word"[..]));
                        heard[place].fetch_add(1, Ordering::Relaxed);
                    }
                    if one.is_closed() {
                        one.come_to(spare, "live").unwrap();
                        let own = one.local_addr().unwrap();
                        one.set_peer_info(&[own]).unwrap();
                    }
                }
            })
        };
        let talking = [talk(a, b_id, 0), talk(b, a_id, 1)];
        for (lost, id) in [(0, a_id), (1, b_id)] {
            field.edges[lost].kill();
            let killed = Instant::now();
            // A new client looks for the peer at the remaining edge.
            let mut scout = visit(&field.here, spare, watchful());
            while scout.is_talking_with(&id).is_none() {
                assert!(killed.elapsed() < SOON, "nobody finds it");
                scout.seek(&id, spare);
                let asked = Instant::now();
                while asked.elapsed() < Duration::from_millis(200) {
                    scout.turn(TURN).unwrap();
                }
            }
        }
        let words = || {
            let [a, b] = [0, 1].map(|place| heard[place].load(Ordering::Relaxed));
            (a, b)
        };
        let before = words();
        until("they still talk", SOON, || {
            words().0 >= before.0 + 10 && words().1 >= before.1 + 10
        });
        over.store(true, Ordering::Relaxed);
        for thread in talking {
            thread.join().unwrap();
        }
    }
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn peers_behind_nats_connect_within_a_second() {
        let field = Field::start(1, 2, 14, false);
        let doors = doors(&field);
        let [home, far_home] = ["a", "b"].map(|name| {
            let home = field.lab.host(name).unwrap();
            field.lab.translate(Nat::PortRestricted, &[&home]).unwrap();
            home
        });
        let mut took = [(); 5].map(|()| {
            let mut b = visit(&far_home, doors[1], session::Config::default());
            let mut scout = visit(&field.here, doors[0], session::Config::default());
            until_known(&mut scout, &mut b, doors[0]);
            let mut a = visit(&home, doors[0], session::Config::default());
            a.seek(&b.peer_id(), doors[0]);
            meet(&mut a, &mut b, SOON).expect("they meet")
        });
        took.sort();
        tier::within("four of five meetings", Duration::from_secs(1), took[3]);
    }
}
