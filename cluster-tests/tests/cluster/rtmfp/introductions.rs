//! RTMFP clients are introduced to each other, at the same edge or at different ones.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use selvage_cluster_tests::lab::datagrams::Datagrams;
use selvage_cluster_tests::lab::raw::Raw;
use selvage_cluster_tests::lab::raw::amf::Amf;
use selvage_cluster_tests::lab::{Cluster, SOON, ports, tier};

/// How long peers try to meet that must not be introduced.
const IN_VAIN: Duration = Duration::from_secs(2);

/// The longest wait for one client before the next one's turn.
const TURN: Duration = Duration::from_millis(2);

fn doors(cluster: &Cluster) -> Vec<SocketAddr> {
    cluster
        .edges
        .iter()
        .map(|edge| edge.listener("rtmfp"))
        .collect()
}

/// Runs both clients until they have a session with each other. Returns the time it took, or
/// `None` after `patience`.
fn meet(a: &mut Datagrams, b: &mut Datagrams, patience: Duration) -> Option<Duration> {
    let started = Instant::now();
    let (ids, at) = (
        (a.peer_id(), b.peer_id()),
        (a.local_addr().unwrap(), b.local_addr().unwrap()),
    );
    while started.elapsed() < patience {
        a.turn(TURN).unwrap();
        b.turn(TURN).unwrap();
        let met = (a.is_talking_with(&ids.1), b.is_talking_with(&ids.0));
        if let (Some(there), Some(here)) = met {
            assert_eq!((here, there), at, "they talk directly");
            return Some(started.elapsed());
        }
    }
    None
}

/// Like [`meet`], with repeated attempts, as if waiting for a peer to connect.
#[track_caller]
fn meet_at_last(a: &mut Datagrams, b: &mut Datagrams, via: SocketAddr) -> Duration {
    let (started, peer) = (Instant::now(), b.peer_id());
    while started.elapsed() < SOON {
        a.seek(&peer, via);
        if meet(a, b, Duration::from_millis(700)).is_some() {
            return started.elapsed();
        }
    }
    panic!("they were not introduced in {SOON:?}");
}

#[test]
fn clients_are_introduced_at_one_edge_and_across_edges() {
    let cluster = Cluster::start(2, 2);
    let doors = doors(&cluster);
    // Several of each, so that they use several shards.
    for (here, there) in [(0, 0), (0, 1), (1, 0), (0, 0), (0, 1), (1, 0)] {
        let mut a = Datagrams::connect(doors[here], "live").unwrap();
        let mut b = Datagrams::connect(doors[there], "live").unwrap();
        let at = b.local_addr().unwrap();
        // Nothing listens at its second address.
        b.set_peer_info(&[at, ports::free(1)[0]]).unwrap();
        meet_at_last(&mut a, &mut b, doors[here]);
        // The other way round, with a new client.
        let mut c = Datagrams::connect(doors[there], "other").unwrap();
        meet_at_last(&mut c, &mut a, doors[there]);
    }
}

#[test]
fn unknown_peers_are_not_found_and_clients_without_a_session_are_introduced_too() {
    let cluster = Cluster::start(1, 2);
    let doors = doors(&cluster);
    let mut a = Datagrams::connect(doors[0], "live").unwrap();
    let mut b = Datagrams::connect(doors[1], "live").unwrap();
    a.seek(&[7; 32], doors[0]);
    // It knows the peer's ID, and asks an edge that it is not connected to.
    let mut c = Datagrams::connect(doors[1], "live").unwrap();
    meet_at_last(&mut c, &mut b, doors[0]);
    assert_eq!(meet(&mut a, &mut b, Duration::from_millis(300)), None);
    assert_eq!(a.is_talking_with(&[7; 32]), None);
}

#[test]
fn a_peer_is_lost_with_its_edge_and_found_at_its_next_one() {
    let mut cluster = Cluster::start(2, 3);
    let doors = doors(&cluster);
    let identity = Datagrams::identity().unwrap();
    let connect = |door| Datagrams::connect_as(identity.clone(), door, "live", &[]).unwrap();
    let mut b = connect(doors[1]);
    let mut a = Datagrams::connect(doors[0], "live").unwrap();
    meet_at_last(&mut a, &mut b, doors[0]);

    cluster.edges[1].process.kill();
    let peer = b.peer_id();
    let mut other = Datagrams::connect(doors[0], "live").unwrap();
    other.seek(&peer, doors[0]);
    // The peer still exists, but no edge has a session with it.
    assert_eq!(meet(&mut other, &mut b, IN_VAIN), None);

    let mut b = connect(doors[2]);
    let mut other = Datagrams::connect(doors[0], "live").unwrap();
    meet_at_last(&mut other, &mut b, doors[0]);
}

#[test]
fn a_frozen_edge_does_not_hide_the_new_location_of_its_peer() {
    find_beside_a_frozen_edge();
}

/// Returns how long it takes to find a peer that has left a frozen edge.
fn find_beside_a_frozen_edge() -> Duration {
    let mut cluster = Cluster::start(1, 3);
    let doors = doors(&cluster);
    let identity = Datagrams::identity().unwrap();
    let connect = |door| Datagrams::connect_as(identity.clone(), door, "live", &[]).unwrap();
    let _old = connect(doors[1]);
    cluster.edges[1].process.freeze();
    let mut b = connect(doors[2]);
    let mut a = Datagrams::connect(doors[0], "live").unwrap();
    meet_at_last(&mut a, &mut b, doors[0])
}

#[test]
fn peers_are_found_through_whichever_origin_is_left() {
    let mut cluster = Cluster::start(2, 2);
    let doors = doors(&cluster);
    let mut a = Datagrams::connect(doors[0], "live").unwrap();
    let mut b = Datagrams::connect(doors[1], "live").unwrap();
    // All edges report their clients again to an origin that has restarted without state.
    for (lost, back) in [(0, true), (1, true), (0, false)] {
        cluster.origins[lost].process.kill();
        let mut c = Datagrams::connect(doors[0], "live").unwrap();
        meet_at_last(&mut c, &mut b, doors[0]);
        if back {
            cluster.origins[lost].start_again();
        }
    }
    meet_at_last(&mut a, &mut b, doors[0]);
}

#[test]
fn the_edge_of_a_peer_decides_about_introductions_and_a_key_about_connections() {
    let config = "[rtmfp]\npeers = 'same-app'\ndeveloper_key = 's3cret'\n";
    let cluster = Cluster::with_config(1, "", 2, config);
    let doors = doors(&cluster);
    let connect = |door, app, args: &[Amf]| {
        Datagrams::connect_as(Datagrams::identity().unwrap(), door, app, args)
    };
    for args in [&[][..], &[Amf::text("other")]] {
        let refused = connect(doors[0], "live", args).unwrap_err().to_string();
        let code = "NetConnection.Connect.Rejected";
        assert!(refused.contains(code), "{refused}");
        assert!(refused.contains("developer key"), "{refused}");
    }
    // The key is required for RTMFP only.
    Raw::connect(cluster.edges[0].addr, "live").unwrap();

    let key = [Amf::text("s3cret")];
    let mut b = connect(doors[1], "live", &key).unwrap();
    let mut same = connect(doors[0], "live/s3cret", &[]).unwrap();
    let peer = b.peer_id();
    same.seek(&peer, doors[0]);
    assert_eq!(meet(&mut same, &mut b, IN_VAIN), None, "another instance");
    let mut a = connect(doors[0], "live", &key).unwrap();
    meet_at_last(&mut a, &mut b, doors[0]);
    // A client without a connection has no application.
    let mut c = connect(doors[1], "live", &key).unwrap();
    c.seek(&peer, doors[0]);
    assert_eq!(meet(&mut c, &mut b, IN_VAIN), None);
}

mod timed {
    use super::*;

    #[weight(light)]
    #[test]
    fn a_peer_is_found_soon_at_its_new_edge() {
        tier::within(
            "finding the peer",
            Duration::from_secs(2),
            find_beside_a_frozen_edge(),
        );
    }
}
